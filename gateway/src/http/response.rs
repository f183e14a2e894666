//! The response to a write that is not stored, or not all of it.

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use chassis::status::{ERROR_ID, text};
use cluster::Written;
use model::{Failure, FailureKind};

use super::rate::{TOO_FAST, TooFast};
use super::{permanent, warnings};
use crate::distribute::WriteOutcome;
use crate::remote_write::Version;

/// Bytes of an error text. Prometheus reads only the first 1,024 of an answer.
pub(super) const TEXT_BYTES_MAX: usize = 1_000;

/// How many samples, histograms and exemplars of a request are stored.
///
/// Remote write 2.0 has them in every answer; a 503 says that nothing is, because the sender adds them to what its next
/// attempt stores. Of 1.0 they are no part. But without them Prometheus counts all of a failed request as lost, and
/// nothing of a successful one, so they are there when something was left out, and never beside a 503.
const WRITTEN: [HeaderName; 3] = [
    HeaderName::from_static("x-prometheus-remote-write-samples-written"),
    HeaderName::from_static("x-prometheus-remote-write-histograms-written"),
    HeaderName::from_static("x-prometheus-remote-write-exemplars-written"),
];

/// What a sender may say instead of what got 415 (RFC 7694).
const ACCEPTED: [(HeaderName, &str); 2] = [
    (
        header::ACCEPT,
        "application/x-protobuf;proto=io.prometheus.write.v2.Request, \
         application/x-protobuf;proto=prometheus.WriteRequest",
    ),
    (header::ACCEPT_ENCODING, "snappy"),
];

/// Why nothing of a request is stored, or why that is unknown.
#[derive(Debug)]
pub(super) enum RequestError {
    /// It is no POST.
    Method,
    /// Its tenant writes more than it may.
    TooFast(TooFast),
    /// Anything else. [`permanent`] decides whether a retry can help, not the failure's kind.
    Failure(Failure),
}

impl RequestError {
    /// The response in plain text, without the headers of remote write.
    pub(super) fn into_text(self) -> Response {
        match self {
            Self::Method => {
                let headers = [
                    (header::ALLOW, HeaderValue::from_static("POST")),
                    (ERROR_ID, HeaderValue::from_static("err-varve-method-not-allowed")),
                ];
                (StatusCode::METHOD_NOT_ALLOWED, headers, "Method not allowed\n").into_response()
            }
            Self::TooFast(too_fast) => {
                let failure = Failure::new(FailureKind::TooMany, TOO_FAST, too_fast.to_string());
                let headers = [(header::RETRY_AFTER, HeaderValue::from(too_fast.wait_s))];
                (headers, text(&failure)).into_response()
            }
            Self::Failure(failure) => of_failure(failure),
        }
    }

    /// The immutable id, and the text for the sender; `None` when it was not a write.
    pub(super) fn reason(&self) -> Option<(&'static str, String)> {
        match self {
            Self::Method => None,
            Self::TooFast(too_fast) => Some((TOO_FAST, too_fast.to_string())),
            Self::Failure(failure) => Some((failure.id, failure.message.to_string())),
        }
    }
}

impl From<Failure> for RequestError {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

/// The answer to a request that is stored, except for what was rejected of it. The text begins with the count and the
/// first reason, because a sender logs only the beginning.
pub(super) fn of_outcome(outcome: &WriteOutcome, version: Version) -> Response {
    let WriteOutcome { sent, written, rejections, .. } = outcome;
    let mut response = match rejections.first() {
        None => StatusCode::NO_CONTENT.into_response(),
        Some(first) => {
            let mut line = match rejections.samples() {
                0 => first.text.clone(),
                n => format!("{n} of {} samples refused: {}", outcome.samples(), first.text),
            };
            line.truncate(line.floor_char_boundary(TEXT_BYTES_MAX));
            text(&Failure::new(FailureKind::Invalid, first.reason.id(), line))
        }
    };
    let written = match version {
        Version::V1 => written.filter(|_| !rejections.is_empty()),
        // Nodes of older versions do not say what they have stored, and it is all unless they say otherwise.
        Version::V2 if rejections.is_empty() => Some(written.unwrap_or(*sent)),
        Version::V2 => Some(written.unwrap_or_default()),
    };
    if let Some(written) = written {
        put_written(response.headers_mut(), written);
    }
    response.headers_mut().extend(warnings::headers(&outcome.warnings));
    response
}

/// The answer to a request of which nothing is stored, as far as that is known.
pub(super) fn of_error(error: RequestError, version: Version) -> Response {
    let mut response = error.into_text();
    if response.status() == StatusCode::METHOD_NOT_ALLOWED {
        return response;
    }
    if response.status() == StatusCode::UNSUPPORTED_MEDIA_TYPE {
        let accepted = ACCEPTED.map(|(name, value)| (name, HeaderValue::from_static(value)));
        response.headers_mut().extend(accepted);
    }
    let is_final =
        response.status().is_client_error() && response.status() != StatusCode::TOO_MANY_REQUESTS;
    if is_final || version == Version::V2 {
        put_written(response.headers_mut(), Written::default());
    }
    response
}

fn of_failure(failure: Failure) -> Response {
    let passes_soon = failure.is_retryable();
    let kind = permanent::kind(failure.id);
    let mut response = text(&Failure { kind, ..failure });
    if kind == FailureKind::Unavailable && !passes_soon {
        // Without a time the sender waits longer after each attempt.
        response.headers_mut().remove(header::RETRY_AFTER);
    }
    response
}

fn put_written(headers: &mut HeaderMap, written: Written) {
    let Written { samples, histograms, exemplars } = written;
    for (name, number) in WRITTEN.into_iter().zip([samples, histograms, exemplars]) {
        headers.insert(name, HeaderValue::from(number));
    }
}
