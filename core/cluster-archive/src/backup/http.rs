//! `/api/v1/admin/backups/…`, which `varve backup` calls, and Prometheus' `/api/v1/admin/tsdb/snapshot`.

use std::str::FromStr;
use std::sync::Arc;

use archive::backup::OBJECT_HEADER;
use archive::store::ArchiveStore;
use archive::store::remote::{ListQuery, ObjectPart};
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use chassis::access::{Login, Right, Scope};
use chassis::form::{Form, bad_data, bad_parameter};
use chassis::{Routes, status};
use model::{Failure, FailureKind};
use serde_json::json;
use uuid::Uuid;

use super::{Backups, incomplete, rejected};

/// The most of an object that one response has.
const PART_BYTES_MAX: u64 = 8 << 20;
/// The most objects that one response lists. It is large, since a bucket is listed from the start for each response.
const LISTED_MAX: usize = 50_000;

#[derive(Debug, Clone)]
struct Api {
    /// `None` in a process without an ingester.
    backups: Option<Arc<Backups>>,
    is_enabled: bool,
}

pub(super) fn router(backups: Option<Arc<Backups>>, is_enabled: bool) -> Routes {
    Routes::new()
        .route("/api/v1/admin/tsdb/snapshot", Right::Admin, post(snapshot).put(snapshot))
        .route("/api/v1/admin/backups/{id}", Right::Admin, post(prepare).delete(release))
        .route("/api/v1/admin/backups/{id}/list", Right::Admin, get(list))
        .route("/api/v1/admin/backups/{id}/object", Right::Admin, get(object))
        .with_state(Api { backups, is_enabled })
}

impl Api {
    /// Checks that the request is allowed here, and reads its parameters.
    async fn admit(self, request: Request) -> Result<(Arc<Backups>, Form), Failure> {
        if !self.is_enabled {
            let (kind, id) = (FailureKind::Disabled, "err-varve-admin-disabled");
            return Err(Failure::new(kind, id, "admin APIs disabled"));
        }
        let login = request.extensions().get::<Arc<Login>>();
        if login.is_some_and(|login| login.scope != Scope::All || !login.may(Right::Read)) {
            let text = "a backup has the data of all tenants; use a login with the permissions admin and read that is not restricted to tenants";
            return Err(Failure { kind: FailureKind::Forbidden, ..rejected(text.to_owned()) });
        }
        let backups = self.backups.ok_or_else(|| {
            rejected(
                "this process has no ingester; send the request to a process that has one"
                    .to_owned(),
            )
        })?;
        Ok((backups, Form::read(request).await?))
    }

    /// The temporary directory on the node that the request names, or else the archive.
    async fn store(self, id: &str, request: Request) -> Result<(ArchiveStore, Form), Failure> {
        let (backups, form) = self.admit(request).await?;
        let store = match form.first("node") {
            "" => backups.archive()?.ok_or_else(|| {
                incomplete("the archive's location is not known yet; please retry".to_owned())
            })?,
            node => backups.staged(parse("id", id)?, parse("node", node)?)?,
        };
        Ok((store, form))
    }
}

async fn snapshot(State(api): State<Api>, request: Request) -> Response {
    let taken = async {
        let (backups, form) = api.admit(request).await?;
        let skips_head = match form.first("skip_head") {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => true,
            "" | "0" | "f" | "F" | "false" | "FALSE" | "False" => false,
            other => {
                return Err(bad_data(format!(
                    "invalid parameter \"skip_head\": unable to parse boolean: strconv.ParseBool: parsing {other:?}: invalid syntax"
                )));
            }
        };
        // In a task, so that a client that disconnects leaves no partial snapshot.
        let tasks = backups.ingester.context.tasks.clone();
        let stop = tasks.stop_token();
        let taking = async move { stop.run_until_cancelled(backups.snapshot(skips_head)).await };
        let name = tasks.spawn("snapshot", Box::pin(taking)).await.ok().flatten();
        let name = name.ok_or_else(|| incomplete("the node is stopping".to_owned()))??;
        Ok(json!({ "name": name }))
    };
    status::api(taken.await)
}

async fn prepare(State(api): State<Api>, Path(id): Path<String>, request: Request) -> Response {
    status::api(async { api.admit(request).await?.0.prepare(parse("id", &id)?).await }.await)
}

async fn release(State(api): State<Api>, Path(id): Path<String>, request: Request) -> Response {
    let released = async {
        api.admit(request).await?.0.release(parse::<Uuid>("id", &id)?).await;
        Ok(json!({}))
    };
    status::api(released.await)
}

async fn list(State(api): State<Api>, Path(id): Path<String>, request: Request) -> Response {
    let listed = async {
        let (store, form) = api.store(&id, request).await?;
        let (prefix, after) = (form.first("prefix").to_owned(), form.first("after").to_owned());
        let query = ListQuery { prefix, after, is_flat: form.first("flat") == "true" };
        Ok(store.list_up_to(&query, LISTED_MAX).await?)
    };
    status::api(listed.await)
}

async fn object(State(api): State<Api>, Path(id): Path<String>, request: Request) -> Response {
    let read = async {
        let (store, form) = api.store(&id, request).await?;
        let range = parse("start", form.first("start"))?..parse("end", form.first("end"))?;
        Ok::<_, Failure>(store.read_up_to(form.first("path"), range, PART_BYTES_MAX).await?)
    };
    match read.await {
        Ok(Some(ObjectPart { object, bytes })) => {
            ([(OBJECT_HEADER, format!("{} {}", object.bytes, object.modified_ms))], bytes)
                .into_response()
        }
        // Not 404, which a proxy or an older node would also send.
        Ok(None) => StatusCode::NO_CONTENT.into_response(),
        Err(failure) => status::api_error(&failure),
    }
}

fn parse<T: FromStr<Err: std::fmt::Display>>(name: &str, text: &str) -> Result<T, Failure> {
    text.parse().map_err(|error| bad_parameter(name, error))
}
