//! Reads a call: its body, its tenants, and the series that it selects and may see.

use std::borrow::Cow;
use std::io::Read as _;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use chassis::blocking::regex_budget;
use chassis::form::Form;
use model::matcher::RegexBudget;
use model::{Failure, FailureKind, Labels, MatchOp, Matcher, Tenants, TimeRange, TimestampMs};
use proto::thanos as pb;
use proto::thanos::label_matcher::Type;
use tokio::time::timeout;

use crate::federation::global::SourceScope;
use crate::http::QueryApi;
use crate::http::read::external::ExternalLabels;
use crate::http::time::clamp_time;
use crate::storage::selection::StoredSelection;

/// The largest request, before and after decompression: gRPC's default.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The time in which a request's body has to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

const ENCODING: &str = "grpc-encoding";
const TENANT: &str = "x-scope-orgid";

/// The client of a call.
#[derive(Debug)]
pub(super) struct StoreCaller {
    pub(super) tenants: Tenants,
    /// The login's matchers, for the stored labels.
    required: Vec<Matcher>,
    external: Labels,
}

/// The series of a call.
#[derive(Debug)]
pub(super) struct StoreRead {
    pub(super) stored: StoredSelection,
    pub(super) view: LabelView,
    /// Whether the stored matchers may select series that the view hides.
    pub(super) is_inexact: bool,
}

/// Turns stored labels into those that the client sees.
#[derive(Debug, Clone)]
pub(super) struct LabelView {
    pub(super) external: ExternalLabels,
    replica_labels: Vec<String>,
}

/// Receives the body within its limits, and decompresses snappy, which Thanos offers and tonic does not know.
pub(super) async fn read_body(request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let body = match timeout(BODY_TIMEOUT, to_bytes(body, REQUEST_BYTES_MAX)).await {
        Ok(Ok(body)) => decompress(&mut head.headers, body),
        Ok(Err(error)) => Err(malformed(format!("cannot read the request: {error}"))),
        Err(_) => Err(malformed(format!("the request did not arrive within {BODY_TIMEOUT:?}"))),
    };
    match body {
        Ok(body) => next.run(Request::from_parts(head, Body::from(body))).await,
        Err(failure) => chassis::status::text(&failure),
    }
}

fn decompress(headers: &mut HeaderMap, body: Bytes) -> Result<Bytes, Failure> {
    if headers.get(ENCODING).is_none_or(|encoding| encoding != "snappy") {
        return Ok(body);
    }
    headers.remove(ENCODING);
    let [1, _, _, _, _, compressed @ ..] = &body[..] else { return Ok(body) };
    let mut decoder = snap::read::FrameDecoder::new(compressed).take(REQUEST_BYTES_MAX as u64 + 1);
    let mut message = vec![];
    decoder.read_to_end(&mut message).map_err(|error| malformed(error.to_string()))?;
    let len = u32::try_from(message.len()).ok().filter(|_| message.len() <= REQUEST_BYTES_MAX);
    let len = len.ok_or_else(|| malformed("snappy: the decoded request is too large"))?;
    Ok([&[0_u8][..], &len.to_be_bytes(), &message].concat().into())
}

/// Separates the client of a call from its message.
pub(super) fn caller<T>(
    api: &QueryApi,
    request: tonic::Request<T>,
) -> Result<(StoreCaller, T), Failure> {
    let (mut head, message) = split(request);
    // Unlike a sender of writes, a login with several tenants selects one this way: Thanos cannot send another header.
    let named = head.headers().get("thanos-tenant").cloned();
    if let Some(tenant) = named.filter(|tenant| !tenant.is_empty() && tenant != "default-tenant") {
        head.headers_mut().entry(TENANT).or_insert(tenant);
    }
    let tenants = api.tenants(&head)?;
    let required = api.filter(&Form::of_url(&head), SourceScope::Cluster)?.required();
    Ok((StoreCaller { tenants, required, external: api.config.external_labels.clone() }, message))
}

/// Whether the login of a call has matchers.
pub(super) fn is_restricted<T>(request: tonic::Request<T>) -> bool {
    !Form::of_url(&split(request).0).login_matchers().is_empty()
}

/// The metadata and the login as an HTTP request, and the message.
fn split<T>(request: tonic::Request<T>) -> (Request, T) {
    let (metadata, extensions, message) = request.into_parts();
    let mut head = Request::new(Body::empty());
    *head.headers_mut() = metadata.into_headers();
    *head.extensions_mut() = extensions;
    (head, message)
}

impl StoreCaller {
    /// The allowed series that satisfy `matchers` with the external labels, to be shown without `replica_labels`.
    pub(super) fn select(
        &self,
        matchers: &[pb::LabelMatcher],
        times_ms: (TimestampMs, TimestampMs),
        replica_labels: &[String],
    ) -> Result<StoreRead, Failure> {
        let mut budget = regex_budget();
        let matchers = matchers.iter().map(|it| matcher(it, &mut budget));
        let matchers = matchers.collect::<Result<Vec<_>, Failure>>()?;
        self.select_by(&matchers, times_ms, replica_labels)
    }

    /// As [`Self::select`], with parsed matchers.
    pub(super) fn select_by(
        &self,
        asked: &[Matcher],
        (start_ms, end_ms): (TimestampMs, TimestampMs),
        replica_labels: &[String],
    ) -> Result<StoreRead, Failure> {
        let (mut external, mut matchers) = (ExternalLabels::new(self.external.clone()), vec![]);
        let mut budget = regex_budget();
        for matcher in asked {
            let stored = external.stored(matcher.clone(), &mut budget);
            matchers.extend(stored.map_err(|error| malformed(error.to_string()))?);
        }
        matchers.extend_from_slice(&self.required);
        let is_inexact = asked
            .iter()
            .any(|it| it.op() == MatchOp::NotRegex && self.external.get(it.name()).is_some());
        let range = TimeRange::new(clamp_time(start_ms), clamp_time(end_ms));
        Ok(StoreRead {
            stored: StoredSelection { tenants: self.tenants.clone(), matchers, range },
            view: LabelView { external, replica_labels: replica_labels.to_vec() },
            is_inexact,
        })
    }
}

impl LabelView {
    /// `None` for a series that was not requested.
    pub(super) fn show<'a>(&self, stored: &'a Labels) -> Option<Cow<'a, Labels>> {
        let labels = self.external.show(stored)?;
        if !labels.iter().any(|(name, _)| self.hides(name)) {
            return Some(labels);
        }
        Some(Cow::Owned(labels.retain(|name| !self.hides(name))))
    }

    pub(super) fn hides(&self, name: &str) -> bool {
        self.replica_labels.iter().any(|hidden| hidden == name)
    }
}

fn matcher(matcher: &pb::LabelMatcher, budget: &mut RegexBudget) -> Result<Matcher, Failure> {
    let op = match Type::try_from(matcher.r#type) {
        Ok(Type::Eq) => MatchOp::Equal,
        Ok(Type::Neq) => MatchOp::NotEqual,
        Ok(Type::Re) => MatchOp::Regex,
        Ok(Type::Nre) => MatchOp::NotRegex,
        Err(_) => return Err(malformed("invalid matcher type")),
    };
    budget.matcher(&matcher.name, op, &matcher.value).map_err(|error| malformed(error.to_string()))
}

pub(super) fn malformed(why: impl Into<String>) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-not-a-read-request", why.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use axum::http::HeaderValue;

    use super::*;

    fn decompressed(message: &[u8]) -> Result<Bytes, Failure> {
        let mut encoder = snap::write::FrameEncoder::new(vec![1, 0, 0, 0, 0]);
        encoder.write_all(message).unwrap();
        let mut headers = HeaderMap::new();
        headers.insert(ENCODING, HeaderValue::from_static("snappy"));
        let body = decompress(&mut headers, encoder.into_inner().unwrap().into());
        assert!(headers.is_empty());
        body
    }

    #[test]
    fn snappy_is_decompressed_up_to_the_limit() {
        assert_eq!(decompressed(b"abc").unwrap(), b"\0\0\0\0\x03abc"[..]);
        assert_eq!(decompressed(b"").unwrap(), b"\0\0\0\0\0"[..]);
        let failure = decompressed(&vec![0; REQUEST_BYTES_MAX + 1]).unwrap_err();
        assert!(failure.message.contains("too large"), "{failure}");
    }
}
