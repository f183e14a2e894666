//! Alertmanager's API v2, for amtool, Grafana and every Prometheus that sends its alerts here. Any ruler answers, from the
//! records that all of them follow.
//!
//! Answers to what is wrong have Alertmanager's statuses and texts, since tools look for these; the header `x-varve-error` says
//! where `docs/errors.md` explains them.

mod alerts;
mod answer;
mod date;
mod groups;
mod posted;
mod query;
mod silences;
mod status;

use std::sync::Arc;

use axum::extract::{OriginalUri, Request};
use axum::http::{HeaderValue, Method, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any, get, post};
use chassis::access::Right;
use chassis::routes::RouteAccess;
use chassis::server::{check_web_page, redirect_to_clean_path};
use chassis::{Routes, tenant};
use model::{Failure, TenantId};

use self::answer::Refusal;
use crate::dispatch::Dispatcher;

/// Where clients look for it: Alertmanager's own path and Mimir's, also beside the configuration API.
///
/// Grafana's health check fails for a URL below which both paths respond. So `/alertmanager` must have only Alertmanager's
/// path, and `/alerting/grafana` only Mimir's.
const ROOTS: [&str; 5] = [
    "/api/v2",
    "/alertmanager/api/v2",
    "/alerting/api/v2",
    "/alerting/alertmanager/api/v2",
    "/alerting/grafana/alertmanager/api/v2",
];

/// The largest body of a request, in bytes.
const BODY_BYTES_MAX: usize = 8 << 20;

/// The routes of the API.
pub(crate) fn router(dispatcher: &Arc<Dispatcher>) -> Routes {
    let access = RouteAccess::by_method(Right::Read, Right::Rules);
    // Every Prometheus sends its alerts again and again.
    let posted = access.without_audit();
    let (nothing, read) = (RouteAccess::ANY_LOGIN, Right::Read.into());
    let routes: [(&str, RouteAccess, &'static str, MethodRouter<Arc<Dispatcher>>); 6] = [
        ("status", read, "GET", get(status::status)),
        ("receivers", read, "GET", get(status::receivers)),
        ("alerts", posted, "GET,POST", get(alerts::list).post(posted::post)),
        ("alerts/groups", read, "GET", get(groups::list)),
        ("silences", access, "GET,POST", get(silences::list).post(silences::set)),
        ("silence/{id}", access, "DELETE,GET", get(silences::show).delete(silences::expire)),
    ];
    let mut router = Routes::new().route("/api/v1/alerts", read, post(removed));
    for root in ROOTS {
        for unknown in ["", "{*path}"] {
            router = router.route(&format!("{root}/{unknown}"), nothing, any(unknown_path));
        }
        for &(path, access, methods, ref handlers) in &routes {
            let refuse = move |method: Method| async move { Refusal::method(&method, methods) };
            let handlers = handlers.clone().fallback(refuse);
            // Alertmanager ignores a trailing slash. A redirect would lose the alerts of senders that follow none.
            for slash in ["", "/"] {
                router = router.route(&format!("{root}/{path}{slash}"), access, handlers.clone());
            }
        }
    }
    router.layer(map_response(not_stored)).with_state(Arc::clone(dispatcher))
}

/// What a process without a ruler may forward. It can neither read the configuration nor post alerts.
pub(super) fn forwarded_router(dispatcher: &Arc<Dispatcher>) -> Routes {
    let access = RouteAccess::by_method(Right::Read, Right::Rules);
    Routes::new()
        .route("/api/v2/alerts", Right::Read, get(alerts::list))
        .route("/api/v2/alerts/groups", Right::Read, get(groups::list))
        .route("/api/v2/silences", access, get(silences::list).post(silences::set))
        .route("/api/v2/silence/{id}", access, get(silences::show).delete(silences::expire))
        .with_state(Arc::clone(dispatcher))
}

/// Whoever asks wants to know how things are now.
async fn not_stored(mut response: Response) -> Response {
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

async fn unknown_path(OriginalUri(uri): OriginalUri, request: Request) -> Response {
    let redirect = redirect_to_clean_path(&uri, &request);
    redirect.unwrap_or_else(|| Refusal::path(uri.path()).into_response())
}

/// Version 1 has gone with Alertmanager 0.27. Its path is Prometheus' for reading alerts.
async fn removed() -> Refusal {
    Refusal::removed()
}

/// Whose alerts a request is about.
fn tenant_of(dispatcher: &Dispatcher, request: &Request) -> Result<TenantId, Failure> {
    tenant::of(request, dispatcher.config.tenancy_enabled)
}

/// The same for a request that changes something. Pages of other sites could silence everything.
pub(super) fn writer_of(dispatcher: &Dispatcher, request: &Request) -> Result<TenantId, Failure> {
    check_web_page(request.headers(), dispatcher.config.cors_origin.as_ref())?;
    tenant_of(dispatcher, request)
}

#[cfg(test)]
mod tests;
