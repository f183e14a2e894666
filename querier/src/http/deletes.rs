//! The routes of deletes: Prometheus' `delete_series` and `clean_tombstones`, receipts, and Mimir's tenant deletion.
//!
//! The querier serves them because a preview is a query, and only the archive shows whether a range cuts a rollup.

mod parameters;
mod receipt;

use std::sync::Arc;

use axum::Json;
use axum::extract::{OriginalUri, Path, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use chassis::access::Login;
use chassis::form::{Form, bad_data, bad_parameter};
use chassis::routes::AdminScope;
use chassis::{Routes, status, tenant};
use cluster::deletes::{DeleteAction, DeleteReceipts, DeleteRegistry};
use model::deletes::{Delete, DeleteRefusal, DeleteState};
use model::tenant::ANONYMOUS;
use model::{Failure, FailureKind, TenantId, TimeRange};
use serde_json::json;

use self::parameters::{flag, read_form, series_delete, tenant_delete};
use self::receipt::receipt;
use super::QueryApi;

#[derive(Debug)]
struct DeleteApi {
    queries: Arc<QueryApi>,
    /// `None` while the admin API is disabled.
    registry: Option<Arc<dyn DeleteRegistry>>,
}

/// The tenant and the login of a request.
struct Caller<'a> {
    registry: &'a dyn DeleteRegistry,
    tenant: TenantId,
    user: String,
    /// What precedes the route in the path of the request.
    prefix: String,
}

/// A failure in Prometheus' envelope.
struct Rejection(Failure);

type Api = State<Arc<DeleteApi>>;
type Outcome = Result<Response, Rejection>;

pub(crate) fn router(queries: Arc<QueryApi>, registry: Option<Arc<dyn DeleteRegistry>>) -> Routes {
    Routes::new()
        .route(
            "/api/v1/admin/tsdb/delete_series",
            AdminScope::Tenant,
            post(delete_series).put(delete_series),
        )
        .route(
            "/api/v1/admin/tsdb/clean_tombstones",
            AdminScope::Tenant,
            post(purge_all).put(purge_all),
        )
        .route("/api/v1/admin/tsdb/delete_tenant", AdminScope::Tenant, post(delete_tenant))
        .route("/api/v1/admin/tsdb/deletes", AdminScope::Tenant, get(list))
        .route("/api/v1/admin/tsdb/deletes/{id}", AdminScope::Tenant, get(show).delete(undo))
        .route("/api/v1/admin/tsdb/deletes/{id}/purge", AdminScope::Tenant, post(purge))
        .route("/compactor/delete_tenant", AdminScope::Tenant, post(mimir_delete_tenant))
        .route("/compactor/delete_tenant_status", AdminScope::Tenant, get(mimir_tenant_status))
        .with_state(Arc::new(DeleteApi { queries, registry }))
}

impl DeleteApi {
    fn caller(&self, request: &Request) -> Result<Caller<'_>, Failure> {
        let disabled = || {
            Failure::new(FailureKind::Disabled, "err-varve-admin-disabled", "admin APIs disabled")
        };
        let registry = self.registry.as_deref().ok_or_else(disabled)?;
        for named in request.headers().get_all("x-scope-orgid") {
            self.check_named(named.as_bytes())?;
        }
        if !self.queries.config.tenancy_enabled
            && let Some(text) = tenant::ignored_header(request, false)
        {
            return Err(Failure::new(FailureKind::Invalid, "err-varve-invalid-tenant", text));
        }
        let login = request.extensions().get::<Arc<Login>>();
        let original = request.extensions().get::<OriginalUri>();
        let prefix = original.and_then(|uri| uri.0.path().strip_suffix(request.uri().path()));
        Ok(Caller {
            prefix: prefix.unwrap_or_default().to_owned(),
            registry,
            tenant: tenant::of(request, self.queries.config.tenancy_enabled)?,
            user: login.map(|login| login.name.to_string()).unwrap_or_default(),
        })
    }

    /// Other routes ignore the tenant while tenancy is disabled. Here that would delete the data of all senders.
    fn check_named(&self, tenant: &[u8]) -> Result<(), Failure> {
        if self.queries.config.tenancy_enabled
            || tenant.is_empty()
            || tenant == ANONYMOUS.as_bytes()
        {
            return Ok(());
        }
        let text = format!(
            "the request names tenant {:?}, but tenancy is disabled, so all senders share the same series; check \
             the URL of the cluster, and its --tenancy.enabled",
            String::from_utf8_lossy(tenant)
        );
        Err(Failure::new(FailureKind::Invalid, "err-varve-invalid-tenant", text))
    }

    /// Previews or adds `delete`, as `dry_run` and `widen` request.
    async fn submit(&self, caller: &Caller<'_>, form: &Form, delete: Delete) -> Outcome {
        let (engine, may_widen) = (&self.queries.engine, flag(form, "widen")?);
        let (tenant, selectors, mut range) = (&delete.tenant, &delete.selectors, delete.range);
        if flag(form, "dry_run")? {
            return Ok(status::api(
                Box::pin(engine.preview_delete(tenant, selectors, range)).await,
            ));
        }
        if range != TimeRange::ALL {
            range = Box::pin(engine.widened_delete(tenant, selectors, range)).await?;
        }
        if range != delete.range && !may_widen {
            return Err(cuts_rollup(delete.range, range).into());
        }
        caller.add(Delete { range, ..delete }, StatusCode::NO_CONTENT).await
    }
}

impl Caller<'_> {
    async fn perform(&self, action: DeleteAction) -> Result<DeleteReceipts, Failure> {
        self.registry.perform(&self.tenant, action).await
    }

    async fn add(&self, delete: Delete, status: StatusCode) -> Outcome {
        let delete = Delete { user: self.user.clone(), ..delete };
        let added = self.perform(DeleteAction::Add(Arc::new(delete))).await?;
        let id = added.deletes.first().map_or(0, |delete| delete.id);
        Ok((
            status,
            [(header::LOCATION, format!("{}/api/v1/admin/tsdb/deletes/{id}", self.prefix))],
        )
            .into_response())
    }

    /// Performs an action that has no parameters.
    async fn change(&self, action: DeleteAction, request: Request) -> Outcome {
        read_form(request, &[]).await?;
        self.perform(action).await?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }

    /// The delete of everything, if the request has named its tenant in `place`. A login's default tenant is not enough.
    fn whole_tenant(&self, named: &[u8], place: &str) -> Result<Delete, Failure> {
        let tenant = &self.tenant;
        if named != tenant.as_str().as_bytes() {
            return Err(bad_data(format!(
                "this request would affect all series of tenant {tenant}; to confirm, set {place} to that name"
            )));
        }
        Ok(Delete::new(tenant.clone(), vec![Vec::new()], TimeRange::ALL))
    }
}

async fn delete_series(State(api): Api, request: Request) -> Outcome {
    let caller = api.caller(&request)?;
    let form = read_form(request, &["match[]", "start", "end", "dry_run", "widen"]).await?;
    let delete = series_delete(&form, &caller.tenant, api.queries.clock.now_ms())?;
    api.submit(&caller, &form, delete).await
}

async fn delete_tenant(State(api): Api, request: Request) -> Outcome {
    let caller = api.caller(&request)?;
    let form = read_form(request, &["tenant", "start", "end", "dry_run", "widen"]).await?;
    api.check_named(form.first("tenant").as_bytes())?;
    let delete =
        caller.whole_tenant(form.first("tenant").as_bytes(), "the parameter \"tenant\"")?;
    let delete = tenant_delete(&form, delete, api.queries.clock.now_ms())?;
    api.submit(&caller, &form, delete).await
}

async fn mimir_delete_tenant(State(api): Api, request: Request) -> Outcome {
    let caller = api.caller(&request)?;
    let named = request.headers().get("x-scope-orgid").map(|value| value.as_bytes().to_vec());
    let delete = caller.whole_tenant(&named.unwrap_or_default(), "the header X-Scope-OrgID")?;
    read_form(request, &[]).await?;
    caller.add(delete, StatusCode::OK).await
}

async fn mimir_tenant_status(State(api): Api, request: Request) -> Outcome {
    let caller = api.caller(&request)?;
    let all = caller.perform(DeleteAction::List).await?;
    let newest = all.deletes.iter().rfind(|delete| delete.is_whole_tenant());
    let is_deleted =
        newest.is_some_and(|it| matches!(it.state, DeleteState::Ended | DeleteState::Erased));
    Ok(Json(json!({ "tenant_id": caller.tenant.as_str(), "blocks_deleted": is_deleted }))
        .into_response())
}

async fn list(State(api): Api, request: Request) -> Outcome {
    let caller = api.caller(&request)?;
    let all = caller.perform(DeleteAction::List).await?;
    let receipts: Vec<_> = all.deletes.iter().map(|delete| receipt(delete, &all)).collect();
    Ok(status::api(Ok(receipts)))
}

async fn show(State(api): Api, Path(id): Path<String>, request: Request) -> Outcome {
    let (caller, id) = (api.caller(&request)?, parse_id(&id)?);
    let all = caller.perform(DeleteAction::List).await?;
    let found =
        all.deletes.iter().find(|delete| delete.id == id).map(|delete| receipt(delete, &all));
    Ok(status::api(found.ok_or_else(|| DeleteRefusal::NotFound(id).into())))
}

async fn undo(State(api): Api, Path(id): Path<String>, request: Request) -> Outcome {
    let caller = api.caller(&request)?;
    caller.change(DeleteAction::Undo(parse_id(&id)?), request).await
}

async fn purge(State(api): Api, Path(id): Path<String>, request: Request) -> Outcome {
    let caller = api.caller(&request)?;
    caller.change(DeleteAction::Purge(parse_id(&id)?), request).await
}

async fn purge_all(State(api): Api, request: Request) -> Outcome {
    let caller = api.caller(&request)?;
    caller.change(DeleteAction::PurgeAll, request).await
}

fn parse_id(text: &str) -> Result<u64, Failure> {
    text.parse().map_err(|_| bad_parameter("id", "expected the number of a delete"))
}

fn cuts_rollup(requested: TimeRange, widened: TimeRange) -> Failure {
    let ends = [
        ("start", requested.start_ms, widened.start_ms),
        ("end", requested.end_ms, widened.end_ms),
    ];
    let moved = ends.iter().filter(|(_, from, to)| from != to);
    let moved: Vec<_> =
        moved.map(|(name, _, ms)| format!("{name}={:.3}", *ms as f64 / 1e3)).collect();
    let text = format!(
        "the range cuts downsampled data whose raw samples have expired; set {}, or add widen=true",
        moved.join(" and ")
    );
    Failure::new(FailureKind::Invalid, "err-varve-delete-cuts-rollup", text)
}

impl From<Failure> for Rejection {
    fn from(failure: Failure) -> Self {
        Self(failure)
    }
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        status::api_error(&self.0)
    }
}
