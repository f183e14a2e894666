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

/// Which message a request has, after its media type and encoding.
pub(super) fn version(headers: &HeaderMap) -> Result<Version, Failure> {
    let version = match text(headers, &CONTENT_TYPE) {
        Some(content_type) => version_of(content_type.trim())?,
        None => Version::V1,
    };
    match text(headers, &CONTENT_ENCODING) {
        Some(got) if !got.eq_ignore_ascii_case(SNAPPY) && !declares_zstd(headers) => {
            let text = format!(
                "{got} encoding (compression) is not accepted by this server; only {SNAPPY} is acceptable"
            );
            Err(Failure::new(FailureKind::Unsupported, "err-varve-unsupported-encoding", text))
        }
        _ => Ok(version),
    }
}

pub(super) fn declares_zstd(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_ENCODING).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"zstd"))
}

fn version_of(got: &str) -> Result<Version, Failure> {
    let unsupported = |text: String| {
        Err(Failure::new(FailureKind::Unsupported, "err-varve-unsupported-media-type", text))
    };
    let mut parts = got.split(';');
    if parts.next().map(str::trim_end) != Some(PROTOBUF) {
        return unsupported(format!(
            "expected {PROTOBUF} as the first (media) part, got {got} content-type"
        ));
    }
    for parameter in parts {
        let mut pair = parameter.split('=');
        let (Some(key), Some(message), None) = (pair.next(), pair.next(), pair.next()) else {
            return unsupported(format!(
                "as per https://www.rfc-editor.org/rfc/rfc9110#parameter expected parameters to be \
                 key-values, got {parameter} in {got} content-type"
            ));
        };
        // Names in any case, values in quotes or without (RFC 9110, section 5.6.6).
        if key.trim().eq_ignore_ascii_case("proto") {
            let message = message.trim().trim_matches('"');
            return match message {
                MESSAGE_V1 => Ok(Version::V1),
                MESSAGE_V2 => Ok(Version::V2),
                _ => unsupported(format!(
                    "got {got} content type; unknown type for remote write protobuf message {message}, \
                     supported: {MESSAGE_V1}, {MESSAGE_V2}"
                )),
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
