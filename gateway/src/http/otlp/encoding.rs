//! The encodings of OTLP. A response has the encoding of its request.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use cluster::RejectReason;
use model::varint::put_uvarint;
use model::{Failure, FailureKind};
use serde_json::json;

use crate::distribute::WriteOutcome;
use crate::http::response::{RequestError, TEXT_BYTES_MAX};
use crate::http::warnings;
use crate::rejections::Reason;
use crate::warnings::WarningKind;

/// For duplicates whose cause is unknown, for example because the other sender uses another gateway.
const DUPLICATE_REMEDY: &str = "if several resources or processes send this series, add an attribute that differs to \
                                otlp.promote_resource_attributes in prometheus.yml, or give each its own service.instance.id; \
                                if different metrics or point attributes translate to these labels, rename them; if this is a \
                                delta from before a restart or leader change, it may have been counted already";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Protobuf,
    Json,
    /// Protobuf, but errors stay text, which the server converts to a gRPC status.
    Grpc,
}

impl Encoding {
    /// The one of `accepted` that `Content-Type` names.
    pub(super) fn of(headers: &HeaderMap, accepted: &[Self]) -> Result<Self, Failure> {
        let value = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok()).unwrap_or_default();
        let name = value.split(';').next().unwrap_or_default().trim();
        let name = if name == "application/grpc+proto" { Self::Grpc.media_type() } else { name };
        let found = accepted.iter().find(|it| it.media_type().eq_ignore_ascii_case(name));
        found.copied().ok_or_else(|| {
            let names: Vec<_> = accepted.iter().map(|it| it.media_type()).collect();
            let text =
                format!("unsupported Content-Type \"{value:.100}\"; use {}", names.join(" or "));
            Failure::new(FailureKind::Unsupported, "err-varve-unsupported-media-type", text)
        })
    }

    const fn media_type(self) -> &'static str {
        match self {
            Self::Protobuf => "application/x-protobuf",
            Self::Json => "application/json",
            Self::Grpc => "application/grpc",
        }
    }

    /// An `ExportMetricsServiceResponse`, which has a `partial_success` only for rejections and warnings.
    pub(super) fn success(self, rejected_points: u64, outcome: &WriteOutcome) -> Response {
        let body = match (self, partial_message(outcome)) {
            (Self::Json, None) => b"{}".to_vec(),
            (Self::Json, Some(text)) => {
                let points = rejected_points.to_string();
                let partial = json!({"rejectedDataPoints": points, "errorMessage": text});
                json!({"partialSuccess": partial}).to_string().into_bytes()
            }
            (_, None) => Vec::new(),
            (_, Some(text)) => {
                // Field 1, a varint.
                let mut partial = vec![1 << 3];
                put_uvarint(&mut partial, rejected_points);
                partial.extend(delimited(2, text.as_bytes()));
                delimited(1, &partial)
            }
        };
        let mut response = Response::default();
        *response.headers_mut() = warnings::headers(&outcome.warnings);
        self.with_body(response, body)
    }

    /// A `google.rpc.Status`. OTLP/HTTP uses only its message.
    pub(super) fn error(self, error: RequestError) -> Response {
        let text = error.reason().map(|(id, text)| message(id, &text)).unwrap_or_default();
        let body = match self {
            Self::Protobuf => delimited(2, text.as_bytes()),
            Self::Json => json!({"message": text}).to_string().into_bytes(),
            Self::Grpc => text.into_bytes(),
        };
        self.with_body(error.into_text(), body)
    }

    fn with_body(self, mut response: Response, body: Vec<u8>) -> Response {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(self.media_type()));
        *response.body_mut() = body.into();
        response
    }
}

/// The first rejection and the warnings, if there are any.
fn partial_message(outcome: &WriteOutcome) -> Option<String> {
    let first = outcome.rejections.first();
    let mut parts: Vec<String> = first.iter().map(|it| message(it.reason.id(), &it.text)).collect();
    let causes = [WarningKind::ResourcesMerged, WarningKind::PointsMerged];
    if first.is_some_and(|it| it.reason == Reason::Ingester(RejectReason::DuplicateTimestamp))
        && outcome.warnings.iter().all(|it| !causes.contains(&it.kind))
    {
        parts.push(DUPLICATE_REMEDY.to_owned());
    }
    parts.extend(outcome.warnings.iter().map(|it| it.text.clone()));
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Exporters log the message but no headers, so it includes the error ID.
fn message(id: &str, text: &str) -> String {
    format!("{} ({id})", &text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
}

/// A length-delimited protobuf field.
fn delimited(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![(number << 3) | 2];
    put_uvarint(&mut field, bytes.len() as u64);
    field.extend_from_slice(bytes);
    field
}
