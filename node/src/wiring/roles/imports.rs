//! `/api/v1/admin/imports`: the routes that `varve import` calls.
//!
//! Requests that wait for a compactor or the partitions are held for some seconds, so that the command needs no timer.

use std::sync::Arc;
use std::time::Duration;

use archive::imports::{ImportTarget, PieceId, PieceManifest, PieceState, PieceStatus, invalid};
use axum::extract::{Path, Request, State};
use axum::response::Response;
use axum::routing::{get, put};
use chassis::form::{Form, bad_parameter};
use chassis::routes::AdminScope;
use chassis::{Routes, status, tenant};
use compactor::ImportService;
use futures::{StreamExt as _, TryStreamExt as _};
use model::{Day, Failure, FailureKind, TenantId};
use tokio::time::Instant;

use super::ingesters::Ingesters;
use crate::config::Config;
use crate::config::target::Role;

/// How long a request is held.
const HOLD_TIME: Duration = Duration::from_secs(5);

/// The shortest pause between two checks of a held request.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The size of a manifest.
const MANIFEST_BYTES_MAX: usize = 8 << 20;

/// What the flags of a process mean for imports.
#[derive(Debug)]
pub(super) struct ImportAccess {
    /// Why this process accepts none.
    refusal: Option<Failure>,
    tenancy_enabled: bool,
}

/// The state of the routes.
#[derive(Debug)]
pub(super) struct ImportApi {
    pub(super) access: Arc<ImportAccess>,
    pub(super) service: ImportService,
    pub(super) config: compactor::Config,
    pub(super) ingesters: Ingesters,
}

type Api = State<Arc<ImportApi>>;

impl ImportAccess {
    pub(super) fn of(config: &Config) -> Self {
        let refusal = if !config.web.web_enable_admin_api {
            let text = "admin APIs disabled; start Varve with --web.enable-admin-api to import";
            Some(Failure::new(FailureKind::Disabled, "err-varve-admin-disabled", text))
        } else if config.target.is_only(Role::Gateway) {
            let text = "a process that is only a gateway has no access to the archive; set --url to a querier";
            Some(Failure::new(FailureKind::Invalid, "err-varve-import-no-archive", text))
        } else if config.archive.is_off() {
            let text = "imports need an archive, but --archive.url is off; set it to a directory or a bucket";
            Some(Failure::new(FailureKind::Invalid, "err-varve-import-no-archive", text))
        } else {
            None
        };
        Self { refusal, tenancy_enabled: config.tenancy_enabled }
    }

    fn tenant(&self, request: &Request) -> Result<TenantId, Failure> {
        self.refusal.clone().map_or_else(|| tenant::of(request, self.tenancy_enabled), Err)
    }
}

impl ImportApi {
    pub(super) fn router(self) -> Routes {
        Routes::new()
            .route("/api/v1/admin/imports", AdminScope::Tenant, get(get_target))
            .route(
                "/api/v1/admin/imports/{day}/{id}",
                AdminScope::Tenant,
                get(get_day).put(put_day),
            )
            .route("/api/v1/admin/imports/{day}/{id}/{file}", AdminScope::Tenant, put(put_file))
            .with_state(Arc::new(self))
    }

    async fn target(&self, request: Request) -> Result<ImportTarget, Failure> {
        let tenant = self.access.tenant(&request)?;
        let newest = match Form::read(request).await?.first("newest") {
            "" => Day::NONE,
            text => parse_day("newest", text)?,
        };
        // A node is ready before it has joined the archive.
        let began = Instant::now();
        while !self.service.has_store() && pause(began).await {}
        Box::pin(self.ingesters.check_import_level()).await?;
        let target = Box::pin(self.service.target(&tenant, newest, &self.config)).await?;
        Ok(ImportTarget { has_tenants: self.access.tenancy_enabled, ..target })
    }

    async fn store(
        &self,
        day: &str,
        id: &str,
        file: &str,
        request: Request,
    ) -> Result<(), Failure> {
        let tenant = self.access.tenant(&request)?;
        parse_path(day, id)?;
        let body = request.into_body().into_data_stream().map_err(|error| {
            let text = format!("the upload was interrupted: {error}");
            Failure::new(FailureKind::Unavailable, "err-varve-import-interrupted", text)
        });
        self.service.put_file(&tenant, file, body.boxed()).await
    }

    async fn submit(&self, day: &str, id: &str, request: Request) -> Result<PieceStatus, Failure> {
        let tenant = self.access.tenant(&request)?;
        let (day, id) = parse_path(day, id)?;
        let body = axum::body::to_bytes(request.into_body(), MANIFEST_BYTES_MAX).await;
        let body =
            body.map_err(|error| invalid(format!("its manifest cannot be read: {error}")))?;
        let manifest: PieceManifest = serde_json::from_slice(&body)
            .map_err(|error| invalid(format!("its manifest cannot be parsed: {error}")))?;
        // Raises the feature level. Older nodes could not read the record of the merge.
        self.ingesters.announce_merge(0).await?;
        let began = Instant::now();
        while let Err(failure) = self.service.submit(&tenant, day, id, &manifest).await {
            if failure.kind != FailureKind::TooMany || !pause(began).await {
                return Err(failure);
            }
        }
        self.service.status(&tenant, day, id).await
    }

    async fn status(&self, day: &str, id: &str, request: Request) -> Result<PieceStatus, Failure> {
        let tenant = self.access.tenant(&request)?;
        let (day, id) = parse_path(day, id)?;
        let wait = Form::read(request).await?.take("wait");
        let held: &[PieceState] = match wait.as_str() {
            "" => &[],
            "merged" => &[PieceState::Waiting],
            "queryable" => &[PieceState::Waiting, PieceState::Merged],
            _ => return Err(bad_parameter("wait", "expected merged or queryable")),
        };
        let began = Instant::now();
        loop {
            let mut status = self.service.status(&tenant, day, id).await?;
            if let (PieceState::Merged, Some(merge)) = (status.state, status.merge)
                && wait != "merged"
                && self.ingesters.announce_merge(merge).await?
            {
                status.state = PieceState::Queryable;
            }
            if !held.contains(&status.state) || !pause(began).await {
                return Ok(status);
            }
        }
    }
}

async fn get_target(State(api): Api, request: Request) -> Response {
    status::api(api.target(request).await)
}

async fn put_file(
    State(api): Api,
    Path((day, id, file)): Path<(String, String, String)>,
    request: Request,
) -> Response {
    let stored = Box::pin(api.store(&day, &id, &file, request)).await;
    status::api(stored.map(|()| serde_json::Map::new()))
}

async fn put_day(
    State(api): Api,
    Path((day, id)): Path<(String, String)>,
    request: Request,
) -> Response {
    status::api(Box::pin(api.submit(&day, &id, request)).await)
}

async fn get_day(
    State(api): Api,
    Path((day, id)): Path<(String, String)>,
    request: Request,
) -> Response {
    status::api(Box::pin(api.status(&day, &id, request)).await)
}

/// Pauses for a fraction of the time waited so far. Returns `false` once the request has been held long enough.
async fn pause(began: Instant) -> bool {
    let waited = began.elapsed();
    if waited < HOLD_TIME {
        tokio::time::sleep((waited / 8).max(PAUSE_MIN)).await;
    }
    waited < HOLD_TIME
}

fn parse_day(name: &str, text: &str) -> Result<Day, Failure> {
    Day::parse(text).ok_or_else(|| bad_parameter(name, "expected a day such as 2026-11-22"))
}

fn parse_path(day: &str, id: &str) -> Result<(Day, PieceId), Failure> {
    Ok((parse_day("day", day)?, id.parse::<PieceId>().map_err(|why| bad_parameter("id", why))?))
}
