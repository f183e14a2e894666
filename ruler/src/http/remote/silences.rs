//! Silences on a process without a ruler, and the lists of alerts that they apply to. The server has checked the caller's
//! permission and origin, and the tenant is checked here; then a ruler handles the request.
//!
//! Every ruler hears every question. So a request names the one that handles it, and that one ignores a POST that it has
//! seen: each attempt could create another silence.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use chassis::access::Right;
use chassis::audit::AuditDetail;
use chassis::routes::RouteAccess;
use chassis::status::json_text;
use chassis::{Routes, jitter, tenant};
use cluster::records::RulerLease;
use model::{Failure, FailureKind, TenantId};
use serde_json::Value;
use tower::ServiceExt;

use super::{NO_RULER, RemoteAnswer, TENANT, answer, unavailable};
use crate::http::{RulesApi, alertmanager};
use crate::question::{ForwardedRequest, RulerQuestion};
use crate::records::packed::{pack, unpack};

/// The largest body of a request, in bytes. The record of a silence is far smaller.
const BODY_BYTES_MAX: usize = 1 << 20;

/// How many POSTs a ruler remembers. A repeat comes within seconds.
const REMEMBERED_POSTS_MAX: usize = 256;

/// The routes of [`alertmanager::forwarded_router`], with the permissions that a ruler demands.
pub(super) fn router(rulers: Arc<dyn RulerLease>, tenancy_enabled: bool) -> Routes {
    let handler = move |request: Request| async move {
        let forwarded = forward(&*rulers, request, tenancy_enabled).await;
        forwarded.unwrap_or_else(|failure| json_text(&failure))
    };
    let (list, access) = (get(handler.clone()), RouteAccess::by_method(Right::Read, Right::Rules));
    Routes::new()
        .route("/api/v2/alerts", access.without_audit(), list.clone().post(reject_alerts))
        .route("/api/v2/alerts/groups", Right::Read, list.clone())
        .route("/api/v2/silences", access, list.clone().post(handler.clone()))
        .route("/api/v2/silence/{id}", access, list.delete(handler))
}

async fn reject_alerts() -> Response {
    let text = "this process accepts no alerts; send them to one whose --target includes ruler";
    json_text(&Failure::new(FailureKind::NotFound, "err-varve-no-such-path", text))
}

async fn forward(
    rulers: &dyn RulerLease,
    request: Request,
    tenancy_enabled: bool,
) -> Result<Response, Failure> {
    let tenant = tenant::of(&request, tenancy_enabled)?;
    let (parts, body) = request.into_parts();
    let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|_| {
        let text = format!("the body is larger than {BODY_BYTES_MAX} bytes");
        Failure::new(FailureKind::TooLarge, "err-varve-bad-alertmanager-request", text)
    })?;
    // The first by name: a list that follows a change comes from the ruler that has made it.
    let ruler: Option<String> = answer(rulers, &RulerQuestion::Name).await?;
    let content_type = parts.headers.get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let question = pack(&RulerQuestion::Forward(ForwardedRequest {
        id: jitter::number(),
        ruler: ruler.ok_or_else(|| unavailable(NO_RULER.to_owned()))?,
        method: parts.method.to_string(),
        uri: parts.uri.path_and_query().map(ToString::to_string).unwrap_or_default(),
        tenant: tenant.to_string(),
        content_type: content_type.unwrap_or_default().to_owned(),
        body: String::from_utf8_lossy(&body).into_owned(),
    }));
    let mut answers = rulers.ask(question).await.into_iter();
    let handled = answers.find_map(|(_, it)| unpack::<Option<RemoteAnswer>>(&it.ok()?).ok()?);
    let handled = handled.ok_or_else(|| {
        let text = "the ruler did not respond, but may have applied a change; list the silences before you retry";
        unavailable(text.to_owned())
    })?;
    let detail = audit_detail(&handled, &tenant);
    let mut response = handled.into_response();
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(AuditDetail::of(detail, response))
}

/// As a ruler logs it. Only the answer to a POST is an object with `silenceID`; lists are not parsed.
fn audit_detail(answer: &RemoteAnswer, tenant: &TenantId) -> String {
    let object = answer.body.starts_with('{').then(|| serde_json::from_str::<Value>(&answer.body));
    let object = object.and_then(Result::ok).unwrap_or_default();
    match object["silenceID"].as_str() {
        Some(id) => format!("silence {id} of tenant {tenant}"),
        None => format!("tenant {tenant}"),
    }
}

impl RulesApi {
    /// Handles a request if it names this ruler.
    pub(super) async fn handle(&self, forwarded: ForwardedRequest) -> Option<RemoteAnswer> {
        let ForwardedRequest { id, ruler, method, uri, tenant, content_type, body } = forwarded;
        if *ruler != *self.dispatcher.name || (method == "POST" && !self.is_new_post(id)) {
            return None;
        }
        // The header would be ignored, and the caller would reach the silences of another tenant.
        if !self.config.tenancy_enabled && tenant != TenantId::anonymous().as_str() {
            let text = format!("ruler {ruler} has no tenants; start it with --tenancy.enabled");
            return RemoteAnswer::read(json_text(&unavailable(text))).await;
        }
        let request = Request::builder().method(method.as_str()).uri(uri).header(TENANT, tenant);
        let request = request.header(header::CONTENT_TYPE, content_type).body(Body::from(body));
        let request = request.ok()?;
        let routes = alertmanager::forwarded_router(&self.dispatcher);
        RemoteAnswer::read(routes.oneshot(request).await.into_response()).await
    }

    /// Remembers `id`.
    fn is_new_post(&self, id: u64) -> bool {
        let mut known = self.forwarded_posts.lock();
        let is_new = !known.contains(&id);
        known.push_front(id);
        known.truncate(REMEMBERED_POSTS_MAX);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::RulerSite;

    const SILENCE: &str = r#"{"comment": "c", "createdBy": "m", "startsAt": "2020-01-01T00:00:00Z",
        "endsAt": "2100-01-01T00:00:00Z", "matchers": [{"name": "a", "value": "b", "isRegex": false}]}"#;

    #[tokio::test(start_paused = true)]
    async fn only_the_named_ruler_handles_a_request_once_and_only_for_silences() {
        let site = RulerSite::start("groups: []");
        site.at(1).await;
        for (id, ruler, tenant, call, expected) in [
            (1, "ruler:9009", "anonymous", "POST /api/v2/silences", Some(200)),
            (1, "ruler:9009", "anonymous", "POST /api/v2/silences", None),
            (2, "other:9009", "anonymous", "POST /api/v2/silences", None),
            (3, "ruler:9009", "a", "POST /api/v2/silences", Some(503)),
            (4, "ruler:9009", "anonymous", "POST /api/v2/alerts", Some(405)),
            (5, "ruler:9009", "anonymous", "GET /api/v2/status", Some(404)),
            (6, "ruler:9009", "anonymous", "GET /alerting/api/v1/alerts", Some(404)),
        ] {
            let (method, uri) = call.split_once(' ').unwrap();
            let question = RulerQuestion::Forward(ForwardedRequest {
                id,
                ruler: ruler.to_owned(),
                method: method.to_owned(),
                uri: uri.to_owned(),
                tenant: tenant.to_owned(),
                content_type: "application/json".to_owned(),
                body: SILENCE.to_owned(),
            });
            let answer = site.ruler.answer(pack(&question)).await.unwrap();
            let answer: Option<RemoteAnswer> = unpack(&answer).unwrap();
            assert_eq!(answer.map(|it| it.status), expected, "{ruler} {tenant} {call}");
        }
        let (_, silences) = site.ask("GET", "/api/v2/silences", "").await;
        assert_eq!(silences.matches("createdBy").count(), 1, "{silences}");
    }
}
