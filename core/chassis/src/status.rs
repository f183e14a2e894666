//! From failure to HTTP answer: the only table in the tree.
//!
//! Writers get one line of text; readers get Prometheus' JSON envelope. Both carry the failure's
//! immutable id in the header [`ERROR_ID`], so that texts stay comparable with Prometheus'.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use model::failure::FailureCause;
use model::{Failure, FailureKind};
use serde::Serialize;

/// The header with the failure's immutable id (`err-varve-…`).
pub const ERROR_ID: HeaderName = HeaderName::from_static("x-varve-error");

/// The header with a warning about a write or an SQL result. It can be repeated.
pub const WARNING: HeaderName = HeaderName::from_static("x-varve-warning");

/// The same for an info.
pub const INFO: HeaderName = HeaderName::from_static("x-varve-info");

/// The longest [`error_marker`].
pub const ERROR_MARKER_BYTES_MAX: usize = 4096;

const ERROR_MARKER_START: &str = "\n\"VARVE ERROR ";

/// What a sender is asked to wait before it tries again, in seconds. Short, because what answers 503
/// here (a leader election, a full queue) mostly passes in about that time.
pub const RETRY_AFTER_S: u32 = 1;

/// Errors that last until an operator acts. Their answers have no `Retry-After`: with one, a Prometheus retries at
/// that pace for ever; without, it doubles its own wait after each attempt.
const LASTING: [FailureCause; 6] = [
    FailureCause::ArchiveForeign,
    FailureCause::DiskFull,
    FailureCause::ForeignCluster,
    FailureCause::MemoryFull,
    FailureCause::RoleNotAllowed,
    FailureCause::TenantDeleted,
];

/// The only invalid request that gets 409: it was valid in an earlier state.
const CONFLICT: FailureCause = FailureCause::DeleteState;

/// Prometheus' non-standard status for a caller that went away.
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// Prometheus' envelope around an answer.
#[derive(Debug, Serialize)]
pub struct Success<'a, T> {
    status: &'static str,
    data: T,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    warnings: &'a [String],
}

impl<'a, T> Success<'a, T> {
    /// The envelope of `data`, with `warnings` if there are any.
    pub const fn new(data: T, warnings: &'a [String]) -> Self {
        Self { status: "success", data, warnings }
    }
}

/// Prometheus' error envelope, in its field order.
#[derive(Serialize)]
struct Envelope<'a> {
    status: &'static str,
    #[serde(rename = "errorType")]
    error_type: &'static str,
    error: &'a str,
}

/// The status for a kind of failure.
#[must_use]
pub fn http_status(kind: FailureKind) -> StatusCode {
    match kind {
        FailureKind::Invalid => StatusCode::BAD_REQUEST,
        FailureKind::NotFound => StatusCode::NOT_FOUND,
        FailureKind::Forbidden => StatusCode::FORBIDDEN,
        FailureKind::TooMany => StatusCode::TOO_MANY_REQUESTS,
        FailureKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        FailureKind::Unsupported => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        FailureKind::Execution => StatusCode::UNPROCESSABLE_ENTITY,
        FailureKind::Unavailable | FailureKind::Timeout => StatusCode::SERVICE_UNAVAILABLE,
        FailureKind::Canceled => {
            StatusCode::from_u16(CLIENT_CLOSED_REQUEST).expect("499 lies between 100 and 999")
        }
        // Prometheus has no better status for what is switched off.
        FailureKind::Disabled | FailureKind::Corrupt | FailureKind::Internal => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}

/// Prometheus' `errorType` for a kind of failure.
#[must_use]
pub const fn error_type(kind: FailureKind) -> &'static str {
    match kind {
        FailureKind::Invalid | FailureKind::TooLarge | FailureKind::Unsupported => "bad_data",
        FailureKind::NotFound => "not_found",
        FailureKind::Forbidden => "forbidden",
        FailureKind::TooMany => "too_many_requests",
        FailureKind::Execution => "execution",
        FailureKind::Unavailable | FailureKind::Disabled => "unavailable",
        FailureKind::Timeout => "timeout",
        FailureKind::Canceled => "canceled",
        FailureKind::Corrupt | FailureKind::Internal => "internal",
    }
}

/// One line of plain text, as remote-write senders log it.
#[must_use]
pub fn text(failure: &Failure) -> Response {
    // A sender logs the first line only; a message over several lines would lose its remedy.
    let mut line = failure.message.replace(['\n', '\r'], " ");
    line.push('\n');
    answer(failure, "text/plain; charset=utf-8", line.into())
}

/// Prometheus' JSON around an answer, `{"status":"success","data":…}`, or [`api_error`].
#[must_use]
pub fn api<T: Serialize>(answer: Result<T, Failure>) -> Response {
    match answer {
        Ok(data) => Json(Success::new(data, &[])).into_response(),
        Err(failure) => api_error(&failure),
    }
}

/// Prometheus' JSON: `{"status":"error","errorType":…,"error":…}`.
#[must_use]
pub fn api_error(failure: &Failure) -> Response {
    let envelope =
        Envelope { status: "error", error_type: error_type(failure.kind), error: &failure.message };
    let json = serde_json::to_vec(&envelope).expect("three strings are always JSON");
    answer(failure, "application/json", json.into())
}

/// A JSON text alone, as Alertmanager's API answers.
#[must_use]
pub fn json_text(failure: &Failure) -> Response {
    let json = serde_json::to_vec(&failure.message).expect("a text is always JSON");
    answer(failure, "application/json", json.into())
}

/// The last line of a body that fails after its status was sent. Its quote is never closed, so no valid JSON or CSV ends
/// like this.
#[must_use]
pub fn error_marker(failure: &Failure) -> String {
    let message = failure.message.replace(['\n', '\r'], " ").replace('"', "'");
    let mut marker = format!("{ERROR_MARKER_START}{}: {message}", failure.id);
    marker.truncate(marker.floor_char_boundary(ERROR_MARKER_BYTES_MAX - 1));
    marker + "\n"
}

/// The id and message of the [`error_marker`] that `body` ends with.
#[must_use]
pub fn marked_error(body: &[u8]) -> Option<String> {
    let end = String::from_utf8_lossy(&body[body.len().saturating_sub(ERROR_MARKER_BYTES_MAX)..]);
    let (_, error) = end.strip_suffix('\n')?.rsplit_once(ERROR_MARKER_START)?;
    (!error.contains('"')).then(|| error.to_owned())
}

fn answer(failure: &Failure, content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() =
        if failure.is(CONFLICT) { StatusCode::CONFLICT } else { http_status(failure.kind) };
    // The server logs it with the request's ID.
    response.extensions_mut().insert(failure.clone());
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(ERROR_ID, HeaderValue::from_static(failure.id));
    let is_unavailable = response.status() == StatusCode::SERVICE_UNAVAILABLE;
    if is_unavailable && !failure.is_any(&LASTING) {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(RETRY_AFTER_S));
    }
    response
}

/// `text` as a header value: truncated, and with `?` for everything but printable ASCII.
#[must_use]
pub fn printable(text: &str, bytes_max: usize) -> HeaderValue {
    let ascii = text.chars().map(|it| if it.is_ascii_graphic() || it == ' ' { it } else { '?' });
    HeaderValue::try_from(ascii.take(bytes_max).collect::<String>())
        .expect("printable ASCII is a valid header value")
}

#[cfg(test)]
mod tests;
