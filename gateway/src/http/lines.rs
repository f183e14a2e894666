//! The routes for Influx lines and pushed Prometheus text, with the responses that their clients rely on.

mod databases;
pub(crate) mod handshake;
mod parameters;

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use chassis::access::Right;
use chassis::{Routes, status, tenant};
use cluster::RejectReason;
use model::{Clock, Failure, FailureKind, TenantId};
use serde_json::json;

use super::rejection_log::Sender;
use super::response::{RequestError, TEXT_BYTES_MAX};
use super::{WriteApi, warnings};
use crate::distribute::WriteOutcome;
use crate::exposition::Format;
use crate::lines::influx::InfluxSource;
use crate::lines::text::TextSource;
use crate::lines::{Push, comments};
use crate::rejections::{MILLISECOND_REMEDY, Reason};
use databases::Databases;
use parameters::Parameters;

/// The base URLs of InfluxDB, VictoriaMetrics and Mimir.
const INFLUX_PREFIXES: [&str; 3] = ["", "/influx", "/api/v1/push/influx"];

/// Some clients require these headers. InfluxDB 1.8 has both write APIs.
const INFLUX_HEADERS: [(&str, &str); 2] =
    [("x-influxdb-version", "1.8.0"), ("x-influxdb-build", "OSS")];

const TEXT_PATH: &str = "/api/v1/import/prometheus";

#[derive(Debug, Clone)]
struct LinesApi {
    writes: Arc<WriteApi>,
    clock: Arc<dyn Clock>,
    databases: Arc<Databases>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Endpoint<'a> {
    InfluxV1,
    InfluxV2,
    Text,
    /// With its grouping key.
    Pushgateway(&'a str),
}

pub(crate) fn router(writes: Arc<WriteApi>, clock: Arc<dyn Clock>) -> Routes {
    let handler = |endpoint: Endpoint<'static>| {
        move |State(api): State<LinesApi>, request: Request| async move {
            api.serve(endpoint, request).await
        }
    };
    // No group is retained, so there is nothing to delete. Many clients do it when they shut down.
    let group = post(push_group).put(push_group).delete(async || StatusCode::ACCEPTED);
    let mut routes = Routes::new()
        .route(TEXT_PATH, Right::Write, post(handler(Endpoint::Text)).put(handler(Endpoint::Text)))
        .route(&format!("{TEXT_PATH}/metrics/{{*path}}"), Right::Write, group);
    for prefix in INFLUX_PREFIXES {
        routes = routes
            .route(&format!("{prefix}/write"), Right::Write, post(handler(Endpoint::InfluxV1)))
            .route(
                &format!("{prefix}/api/v2/write"),
                Right::Write,
                post(handler(Endpoint::InfluxV2)),
            );
    }
    routes
        .with_state(LinesApi { writes, clock, databases: Arc::default() })
        .merge(handshake::routes())
}

async fn push_group(
    State(api): State<LinesApi>,
    Path(key): Path<String>,
    request: Request,
) -> Response {
    api.serve(Endpoint::Pushgateway(&key), request).await
}

impl LinesApi {
    async fn serve(&self, endpoint: Endpoint<'_>, request: Request) -> Response {
        let tenant = tenant::of(&request, self.writes.config.tenancy_enabled);
        let sender = Sender::of(&request, tenant.as_ref().ok().cloned());
        let tenant_warning = self.writes.tenant_warning(&request);
        let mut result = self.store(endpoint, request, tenant).await;
        if let Ok(outcome) = &mut result {
            outcome.warnings.extend(tenant_warning);
        }
        self.writes.log_result(&sender, result.as_ref());
        let headers = result.as_ref().map(|it| warnings::headers(&it.warnings)).unwrap_or_default();
        let mut response = match result.map(|outcome| endpoint.partial_write(&outcome)) {
            Ok(None) => endpoint.success(),
            Ok(Some(failure)) => endpoint.error(status::text(&failure), &failure.message),
            Err(error) => {
                let (_, message) = error.reason().unwrap_or_default();
                endpoint.error(error.into_text(), &message)
            }
        };
        response.headers_mut().extend(headers);
        self.writes.metrics.count_request(response.status());
        response
    }

    async fn store(
        &self,
        endpoint: Endpoint<'_>,
        request: Request,
        tenant: Result<TenantId, Failure>,
    ) -> Result<WriteOutcome, RequestError> {
        let grouping_key = if let Endpoint::Pushgateway(key) = endpoint { Some(key) } else { None };
        let parameters =
            Parameters::parse(request.uri().query().unwrap_or_default(), grouping_key)?;
        let content_type = request.headers().get(header::CONTENT_TYPE).cloned();
        let writes = &*self.writes;
        let mut received = writes.receive(request, tenant, writes.config.sizes()).await?;
        let (tenant, body, partitions, lease) = received.parts();
        let push = Push {
            body: body.as_slice(),
            extra: &parameters.extra,
            default_ms: parameters.timestamp_ms.unwrap_or_else(|| self.clock.now_ms()),
            is_default_now: parameters.timestamp_ms.is_none(),
            limits: writes.request_limits(tenant),
        };
        let comment_warning = comments::check(push.body)?;
        if endpoint.is_influx() {
            let mut source = InfluxSource::new(push, parameters.precision);
            let mut outcome = writes.distribute(tenant, &mut source, partitions, lease).await?;
            outcome.warnings.extend(comment_warning);
            let origins = &writes.distributor.cache().origins;
            outcome.warnings.extend(source.sample(tenant, origins));
            if let Some(name) = parameters.database.as_deref().filter(|_| outcome.samples() > 0) {
                let scope = push.extra.fingerprint(&writes.distributor.cache().hasher(tenant));
                let elsewhere = source.sample_database(tenant, origins, name);
                outcome.warnings.extend(self.databases.note(scope, name).or(elsewhere));
            }
            // A query that follows the response must see all points.
            if let Some(assigned_ms) = source.assigned_ms().filter(|it| *it > push.default_ms) {
                let ahead_ms = assigned_ms - self.clock.now_ms().max(push.default_ms);
                tokio::time::sleep(Duration::from_millis(ahead_ms.max(0).unsigned_abs())).await;
            }
            return Ok(outcome);
        }
        let format = format_of(content_type.as_ref(), push.body);
        let mut source = TextSource::new(push, format, writes.recent_metadata.view());
        let mut outcome = writes.distribute(tenant, &mut source, partitions, lease).await?;
        outcome.warnings.extend(comment_warning);
        source.finish();
        Ok(outcome)
    }
}

/// With any other content type, such as curl's default, the last line decides.
fn format_of(content_type: Option<&HeaderValue>, body: &[u8]) -> Format {
    let content_type = content_type.and_then(|value| value.to_str().ok()).unwrap_or_default();
    let has_end = body.trim_ascii_end().ends_with(b"\n# EOF");
    Format::of(content_type, None).unwrap_or(if has_end {
        Format::OpenMetrics
    } else {
        Format::Text
    })
}

impl Endpoint<'_> {
    const fn is_influx(self) -> bool {
        matches!(self, Self::InfluxV1 | Self::InfluxV2)
    }

    /// Influx clients do not retry after the words "partial write".
    fn partial_write(self, outcome: &WriteOutcome) -> Option<Failure> {
        let first = outcome.rejections.first()?;
        let (rejected, sent) = (outcome.rejections.samples(), outcome.samples());
        let mut text =
            format!("partial write: {rejected} of {sent} samples rejected: {}", first.text);
        if self.is_influx() && first.reason == Reason::Ingester(RejectReason::DuplicateTimestamp) {
            text = format!("{text}; {MILLISECOND_REMEDY}");
        }
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        Some(Failure::new(FailureKind::Invalid, first.reason.id(), text))
    }

    fn success(self) -> Response {
        match self {
            Self::InfluxV1 | Self::InfluxV2 => {
                (StatusCode::NO_CONTENT, INFLUX_HEADERS).into_response()
            }
            Self::Text => StatusCode::NO_CONTENT.into_response(),
            // Its Go client treats 204 as an error.
            Self::Pushgateway(_) => StatusCode::OK.into_response(),
        }
    }

    /// Adapts a plain-text error response.
    fn error(self, mut response: Response, message: &str) -> Response {
        // Telegraf's v1 output drops its batch after any 4xx.
        if self == Self::InfluxV1 && response.status() == StatusCode::TOO_MANY_REQUESTS {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        match self {
            Self::InfluxV1 | Self::InfluxV2 => influx_error(response, message),
            Self::Text | Self::Pushgateway(_) => response,
        }
    }
}

/// Replaces the body with the JSON of both API versions. Without JSON, Telegraf's v1 output retries even a 400 forever.
fn influx_error(response: Response, message: &str) -> Response {
    let (mut parts, _) = response.into_parts();
    parts.headers.remove(header::CONTENT_TYPE);
    parts.headers.remove(header::CONTENT_LENGTH);
    let code = match parts.status {
        StatusCode::FORBIDDEN => "forbidden",
        StatusCode::PAYLOAD_TOO_LARGE => "request too large",
        StatusCode::UNSUPPORTED_MEDIA_TYPE => "unsupported media type",
        StatusCode::TOO_MANY_REQUESTS => "too many requests",
        StatusCode::SERVICE_UNAVAILABLE => "unavailable",
        _ => "invalid",
    };
    (parts, INFLUX_HEADERS, Json(json!({"code": code, "message": message, "error": message})))
        .into_response()
}
