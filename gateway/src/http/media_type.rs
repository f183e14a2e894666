//! Which bodies are understood: `application/x-protobuf` with a message of remote write, in snappy, or in zstd as vmagent
//! sends it. The parameter `proto` of the media type names the message.
//!
//! What a sender leaves out is taken to be remote write 1.0 in snappy, as `client_golang` does.

use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName};
use model::{Failure, FailureKind};

use crate::remote_write::{MESSAGE_V1, MESSAGE_V2, Version};

const PROTOBUF: &str = "application/x-protobuf";
const SNAPPY: &str = "snappy";

/// Why a body is not even read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum MediaError {
    #[error("expected {PROTOBUF} as the first (media) part, got {got} content-type")]
    NotProtobuf { got: String },
    #[error(
        "as per https://www.rfc-editor.org/rfc/rfc9110#parameter expected parameters to be \
         key-values, got {parameter} in {got} content-type"
    )]
    Parameter { parameter: String, got: String },
    #[error(
        "got {got} content type; unknown type for remote write protobuf message {message}, \
         supported: {MESSAGE_V1}, {MESSAGE_V2}"
    )]
    UnknownMessage { message: String, got: String },
    #[error(
        "{got} encoding (compression) is not accepted by this server; only {SNAPPY} is acceptable"
    )]
    Encoding { got: String },
}

impl MediaError {
    pub(super) fn failure(&self) -> Failure {
        let id = match self {
            Self::Encoding { .. } => "err-varve-unsupported-encoding",
            _ => "err-varve-unsupported-media-type",
        };
        Failure::new(FailureKind::Unsupported, id, self.to_string())
    }
}

/// Which message a request has, after its media type and encoding.
pub(super) fn version(headers: &HeaderMap) -> Result<Version, MediaError> {
    let version = match text(headers, &CONTENT_TYPE) {
        Some(content_type) => version_of(content_type.trim())?,
        None => Version::V1,
    };
    match text(headers, &CONTENT_ENCODING) {
        Some(got) if !got.eq_ignore_ascii_case(SNAPPY) && !declares_zstd(headers) => {
            Err(MediaError::Encoding { got })
        }
        _ => Ok(version),
    }
}

pub(super) fn declares_zstd(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_ENCODING).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"zstd"))
}

fn version_of(content_type: &str) -> Result<Version, MediaError> {
    let got = || content_type.to_owned();
    let mut parts = content_type.split(';');
    if parts.next().map(str::trim_end) != Some(PROTOBUF) {
        return Err(MediaError::NotProtobuf { got: got() });
    }
    for parameter in parts {
        let mut pair = parameter.split('=');
        let (Some(key), Some(message), None) = (pair.next(), pair.next(), pair.next()) else {
            return Err(MediaError::Parameter { parameter: parameter.to_owned(), got: got() });
        };
        // Names in any case, values in quotes or without (RFC 9110, section 5.6.6).
        if key.trim().eq_ignore_ascii_case("proto") {
            let message = message.trim().trim_matches('"');
            return match message {
                MESSAGE_V1 => Ok(Version::V1),
                MESSAGE_V2 => Ok(Version::V2),
                _ => Err(MediaError::UnknownMessage { message: message.to_owned(), got: got() }),
            };
        }
    }
    Ok(Version::V1)
}

/// The first header of this name; an empty one counts as none, as in Go.
fn text(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    let value = headers.get(name)?;
    Some(String::from_utf8_lossy(value.as_bytes()).into_owned()).filter(|text| !text.is_empty())
}
