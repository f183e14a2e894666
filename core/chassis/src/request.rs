//! Request IDs, which connect a response with the log lines that its request causes on all nodes.
//!
//! ```text
//!  client ─ traceparent, or none ─► span ─ traceparent of a call ─► span on another node
//!         ◄─ x-varve-request-id ──┘    └─ field of a write batch ─► span, only if a frame fails
//! ```
//!
//! The ID is an extension of the request's span, and not a field, which would be formatted for every request. Work that
//! moves to another task or thread must take the span along. Tasks that outlive a request must not.

mod failure_log;
mod trace;

use std::fmt;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use tracing::{Span, dispatcher, error_span};
use tracing_subscriber::registry::{LookupSpan, Registry, Scope};

use crate::jitter;

pub use failure_log::FailureLog;
pub(crate) use trace::RequestTrace;

/// The response header with the ID.
pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-varve-request-id");

/// The request header of W3C Trace Context.
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// Generated IDs start with these bytes, so that every node can tell them from those that a client has chosen.
const GENERATED_PREFIX: [u8; 2] = *b"va";

/// The ID of a request. It is a valid W3C trace ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestId([u8; 16]);

impl RequestId {
    /// The ID of the request whose span is entered.
    #[must_use]
    pub fn current() -> Option<Self> {
        dispatcher::get_default(|dispatch| {
            let registry = dispatch.downcast_ref::<Registry>()?;
            let current = dispatch.current_span();
            Self::in_scope(registry.span(current.id()?)?.scope())
        })
    }

    /// Reads [`Self::as_bytes`]. Returns `None` for a wrong length, or only zeros.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        <[u8; 16]>::try_from(bytes).ok().filter(|id| *id != [0; 16]).map(Self)
    }

    /// The form of the ID in messages between nodes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The ID of the innermost request among `spans`.
    pub(crate) fn in_scope<'a, R: LookupSpan<'a>>(mut spans: Scope<'a, R>) -> Option<Self> {
        spans.find_map(|span| span.extensions().get::<Self>().copied())
    }

    /// The ID for a client's request with these headers.
    pub(crate) fn assign(headers: &HeaderMap) -> Self {
        Self::received(headers).unwrap_or_else(|| {
            let mut bytes = jitter::id_bits().to_be_bytes();
            bytes[..GENERATED_PREFIX.len()].copy_from_slice(&GENERATED_PREFIX);
            Self(bytes)
        })
    }

    /// The trace ID of the `traceparent` header, if there is exactly one and it is valid.
    pub(crate) fn received(headers: &HeaderMap) -> Option<Self> {
        let mut values = headers.get_all(TRACEPARENT).into_iter();
        let mut fields = values.next()?.as_bytes().split(|byte| *byte == b'-');
        let version = parse_hex(fields.next()?, 2)?;
        let trace_id = parse_hex(fields.next()?, 32)?;
        let parent_id = parse_hex(fields.next()?, 16)?;
        let _flags = parse_hex(fields.next()?, 2)?;
        // Only later versions may add fields.
        let fits_version = version != 0xff && (version > 0 || fields.next().is_none());
        let is_valid = fits_version && parent_id != 0 && values.next().is_none();
        Self::from_bytes(&trace_id.to_be_bytes()).filter(|_| is_valid)
    }

    /// A new span whose log lines have this ID. It has the level `error`, so that it exists at every log level.
    pub(crate) fn span(self) -> Span {
        let span = error_span!(parent: None, "request");
        span.with_subscriber(|(id, dispatch)| {
            if let Some(stored) = dispatch.downcast_ref::<Registry>().and_then(|it| it.span(id)) {
                stored.extensions_mut().insert(self);
            }
        });
        span
    }

    /// The value of [`REQUEST_ID`]. Every response needs it, so it avoids the cost of `fmt`.
    fn header_value(self) -> HeaderValue {
        let digit = |nibble: u8| b"0123456789abcdef"[usize::from(nibble)];
        let digits = self.0.map(|byte| [digit(byte >> 4), digit(byte & 0xf)]);
        HeaderValue::from_bytes(digits.as_flattened()).expect("digits are valid in a header")
    }

    fn is_generated(self) -> bool {
        self.0.starts_with(&GENERATED_PREFIX)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Adds the current request's ID, if there is one, to the headers of a request to another Varve process.
pub fn propagate(headers: &mut HeaderMap) {
    let Some(id) = RequestId::current() else { return };
    // Varve exports no spans, so the parent ID only has to be valid.
    let value = HeaderValue::try_from(format!("00-{id}-0000000000000001-00"));
    headers.insert(TRACEPARENT, value.expect("digits are valid in a header"));
}

/// Parses exactly `length` lowercase hexadecimal digits.
fn parse_hex(digits: &[u8], length: usize) -> Option<u128> {
    if digits.len() != length {
        return None;
    }
    digits.iter().try_fold(0_u128, |number, &digit| {
        let value = match digit {
            b'0'..=b'9' => digit - b'0',
            b'a'..=b'f' => digit - b'a' + 10,
            _ => return None,
        };
        Some((number << 4) | u128::from(value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_traceparent_supplies_the_id() {
        let trace = "0123456789abcdef0123456789abcdef";
        for (values, is_valid) in [
            ("00-T-P-01", true),
            ("01-T-P-00-more", true),
            ("00-T-P-01-more", false),
            ("ff-T-P-01", false),
            ("00-T-P", false),
            ("00-T0-P-01", false),
            ("00-T-P-0A", false),
            ("00-T-P-+1", false),
            ("00-ZZ-P-01", false),
            ("00-T-Z-01", false),
            ("00-T-P-01 00-T-P-01", false),
            ("", false),
        ] {
            let values =
                values.replace('T', trace).replace('P', &trace[..16]).replace('Z', &"0".repeat(16));
            let mut headers = HeaderMap::new();
            for value in values.split(' ') {
                headers.append(TRACEPARENT, value.parse().unwrap());
            }
            let id = RequestId::assign(&headers);
            assert_eq!(id.header_value() == trace, is_valid, "{values}");
            assert_eq!(id.is_generated(), !is_valid, "{values}");
            assert_eq!(id.header_value(), id.to_string());
        }
    }

    #[test]
    fn generated_ids_follow_from_the_seed_and_change_no_pause() {
        let generate = || RequestId::assign(&HeaderMap::new());
        jitter::seed(7);
        let first = generate();
        assert_ne!(generate(), first);
        let number = jitter::number();
        jitter::seed(7);
        assert_eq!(jitter::number(), number);
        assert_eq!(generate(), first);
    }
}
