//! The client against literal bytes. Their field numbers are from Thanos' own definitions, so that a mistake in ours cannot
//! agree with itself.

use std::future::ready;

use axum::body::Body;
use axum::response::{Html, IntoResponse, Redirect};
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::{BodyExt, Full};
use model::FailureKind;
use promql::op::{OpError, OperatorRuntime};

use super::*;

const INFO: &str = "/thanos.info.Info/Info";
const GRPC: [(&str, &str); 1] = [("content-type", "application/grpc")];

/// `region="eu"` as a label and as a matcher, and `__name__=~".+"`.
const LABEL: &[u8] = b"\x0a\x06region\x12\x02eu";
const MATCHER: &[u8] = b"\x12\x06region\x1a\x02eu";
const ANY_NAME: &[u8] = b"\x08\x02\x12\x08__name__\x1a\x02.+";

/// An XOR chunk with the value 1 at 5 ms.
const XOR: &[u8] = b"\x00\x01\x0a\x3f\xf0\0\0\0\0\0\0";

/// A length-delimited field.
fn field(number: u8, parts: &[&[u8]]) -> Vec<u8> {
    let (mut bytes, content) = (vec![number << 3 | 2], parts.concat());
    prost::encode_length_delimiter(content.len(), &mut bytes).unwrap();
    [bytes, content].concat()
}

fn message(parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [&[0][..], &u32::try_from(content.len()).unwrap().to_be_bytes(), &content].concat()
}

fn matchers(number: u8) -> Vec<u8> {
    [field(number, &[ANY_NAME]), field(number, &[MATCHER])].concat()
}

fn success(body: Vec<u8>) -> impl IntoResponse {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    (GRPC, Body::new(Full::new(Bytes::from(body)).with_trailers(ready(Some(Ok(trailers))))))
}

/// A method that accepts only one request.
fn exchange(request: &[&[u8]], response: Vec<u8>) -> MethodRouter {
    let expected = Bytes::from(message(request));
    post(move |headers: HeaderMap, body: Bytes| {
        assert_eq!(body, expected);
        let sent = ["authorization", "thanos-tenant", "te"].map(|name| &headers[name]);
        assert_eq!(sent, ["Bearer secret", "team", "trailers"]);
        ready(success(response))
    })
}

/// A sidecar that has the times from 1 to 100, metadata and exemplars.
fn sidecar() -> Router {
    let labels = field(1, &[&field(1, &[LABEL])]);
    let info =
        message(&[&labels, b"\x12\x07sidecar\x1a\x06\x08\x01\x10\x64\x18\x01\x2a\x00\x3a\x00"]);
    Router::new().route(INFO, exchange(&[], info))
}

/// A series whose chunk is in the field `column`, with a hash.
fn encoded_series(column: u8) -> Vec<u8> {
    let chunk = field(column, &[&field(2, &[XOR]), b"\x18\x07"]);
    field(1, &[&field(1, &[LABEL]), &field(2, &[b"\x08\x05\x10\x05", &chunk])])
}

#[tokio::test]
async fn series_have_the_field_numbers_of_thanos() {
    for series in [encoded_series(3), field(4, &[&encoded_series(3)])] {
        let response = [message(&[&series]), message(&[b"\x12\x01w"]), message(&[b"\x1a\x00"])];
        let method = exchange(
            &[b"\x08\x01\x10\x64", &matchers(3), b"\x30\x01\x38\x01\x80\x01\x10"],
            response.concat(),
        );
        let fetched =
            Reader::of(sidecar().route(SERIES, method)).await.fetch("eu", 1, 100).await.unwrap();
        let block = decoded(&fetched, 0);
        assert_eq!((block.timestamps_ms, block.values), (vec![5], vec![1.0]));
        assert_eq!(fetched.warnings, ["w"]);
    }
}

#[tokio::test]
async fn an_old_store_gateway_has_the_field_numbers_of_thanos() {
    let info = message(&[b"\x10\x01\x18\x64\x20\x04", &field(5, &[&field(1, &[LABEL])])]);
    let series = async |request: Bytes| {
        let hours = b"\x20\x80\xdd\xdb\x01\x2a\x05\x01\x02\x03\x04\x05\x30\x01\x38\x01\x80\x01\x10";
        // Count, sum, minimum, maximum and counter; the last byte of each value differs.
        let aggregate =
            |(number, byte): (u8, u8)| field(number, &[&field(2, &[&XOR[..10], &[byte]])]);
        let aggregates = [(4, 0), (5, 3), (6, 1), (7, 2), (8, 2)].map(aggregate).concat();
        let chunk = field(2, &[b"\x08\x05\x10\x05", &aggregates]);
        let series = field(1, &[&field(1, &[LABEL]), &chunk]);
        success(if request.ends_with(hours) { message(&[&series]) } else { vec![] })
    };
    let router = Router::new()
        .route(INFO, post(async || (GRPC, [("grpc-status", "12")], ())))
        .route("/thanos.Store/Info", exchange(&[], info))
        .route(SERIES, post(series));
    let reader = Reader::of(router).await;
    let (fetched, mut windows) =
        (reader.fetch("eu", 1, 100).await.unwrap(), DownsampledSeries::default());
    fetched.decode_windows(0, Tier::OneHour, &mut windows).unwrap();
    let window = windows.rolled.rollups[0];
    let last_bytes = [window.sum, window.min, window.max].map(|it| it.to_le_bytes()[0]);
    assert_eq!((window.count, last_bytes), (1, [3, 1, 2]));
    let Advertised { label_sets, range, component, .. } =
        Arc::unwrap_or_clone(reader.endpoint.advertised().unwrap());
    assert_eq!(component, "store");
    assert_eq!(
        (label_sets, range),
        (vec![Labels::from_pairs([("region", "eu")])], TimeRange::new(1, 100))
    );
}

#[tokio::test]
async fn lists_have_the_field_numbers_of_thanos() {
    let texts = message(&[b"\x0a\x01b\x0a\x01a\x12\x01w"]);
    let names =
        exchange(&[b"\x08\x01\x10\x01\x18\x01\x20\x64", &matchers(6), b"\x40\x03"], texts.clone());
    let values = exchange(
        &[b"\x0a\x03job\x10\x01\x18\x01\x20\x01\x28\x64", &matchers(7), b"\x48\x03"],
        texts,
    );
    let series = exchange(
        &[b"\x08\x01\x10\x64", &matchers(3), b"\x20\x80\xdd\xdb\x01\x30\x01\x38\x01\x40\x01"],
        message(&[&field(1, &[&field(1, &[LABEL])])]),
    );
    let descriptions = field(2, &[&field(2, &[b"\x0a\x05gauge\x12\x01h\x1a\x01u"])]);
    let metadata = exchange(
        &[b"\x0a\x02up\x10", &[0xff; 9], b"\x01\x18\x01"],
        message(&[&field(1, &[&field(1, &[b"\x0a\x02up", &descriptions])])]),
    );
    let labels = field(1, &[&field(1, &[LABEL])]);
    let exemplar = field(2, &[&labels, b"\x11\0\0\0\0\0\0\xf0\x3f\x18\x05"]);
    let exemplars = exchange(
        &[&field(1, &[br#"{__name__=~".+"}"#]), b"\x10\x01\x18\x64\x20\x01"],
        // The second series does not match.
        [message(&[&field(1, &[&labels, &exemplar])]), message(&[&field(1, &[&exemplar])])]
            .concat(),
    );
    let router = sidecar()
        .route(SERIES, series)
        .route("/thanos.Store/LabelNames", names)
        .route("/thanos.Store/LabelValues", values)
        .route("/thanos.Metadata/MetricMetadata", metadata)
        .route("/thanos.Exemplars/Exemplars", exemplars);
    let reader = Reader::of(router).await;
    for subject in [IndexQueryKind::LabelNames, IndexQueryKind::LabelValues("job".to_owned())] {
        let listed = reader.list(subject).await;
        assert_eq!(listed.answer.texts, ["a", "b"]);
        assert_eq!(listed.warnings, ["w"]);
    }
    assert_eq!(reader.list(IndexQueryKind::Series).await.answer.series.len(), 1);
    let listed = reader.list(IndexQueryKind::Metadata(Some("up".to_owned()))).await;
    let up = &listed.answer.families[0];
    assert_eq!([&*up.family, up.kind, &up.help, &up.unit], ["up", "gauge", "h", "u"]);
    let listed = reader.list(IndexQueryKind::Exemplars).await.answer.exemplars;
    let found = listed.iter().flat_map(|series| &series.exemplars);
    let found: Vec<_> =
        found.map(|it| (it.labels.get("region"), it.value, it.timestamp_ms)).collect();
    assert_eq!(found, [(Some("eu"), 1.0, 5)]);
}

#[tokio::test]
async fn damaged_responses_fail() {
    let body = |bytes: &[u8]| {
        let bytes = [&message(&[&encoded_series(3)])[..], bytes].concat();
        post(move || ready(success(bytes)))
    };
    for (method, expected) in [
        (post(async || Html("<html>")), "not a gRPC response"),
        (post(async || Redirect::temporary(INFO)), "307"),
        (post(async || (GRPC, message(&[&encoded_series(3)]))), "missing grpc-status"),
        (body(b"\0\0\0\0\x09\x0a"), "Unexpected EOF"),
        (body(b"\0\xff\xff\xff\xff"), "too large"),
        (body(b"\x01\0\0\0\0"), "compressed"),
        (body(&message(&[b"\x0a\x7f"])), "longer than its message"),
        // The chunks of a series are outside its batch.
        (body(&message(&[b"\x22\x02\x0a\x04\x12\x00\x12\x00"])), "longer than its message"),
        (body(&message(&[b"\x0a\x01\x0a"])), "failed to decode"),
        (body(&message(&[b"\x7a\x00"])), "unknown kind of message"),
    ] {
        let error = Reader::of(sidecar().route(SERIES, method)).await.error().await;
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

/// Rejects reservations of more than 4 MiB.
#[derive(Debug)]
struct SmallQuery;

impl OperatorRuntime for SmallQuery {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        let error = OpError::new(FailureKind::Internal, "err-varve-internal", "no memory");
        if bytes > 4 << 20 { Err(error) } else { Ok(()) }
    }

    fn release(&self, _: usize) {}

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }
}

#[tokio::test]
async fn a_small_message_of_many_chunks_is_charged_before_it_is_decoded() {
    let response = message(&[&field(1, &[&b"\x12\x00".repeat(100_000)])]);
    let mut reader =
        Reader::of(sidecar().route(SERIES, post(move || ready(success(response))))).await;
    reader.account = Account::of(Arc::new(SmallQuery));
    assert!(matches!(reader.fetch("eu", 1, 9).await, Err(SourceError::Query(_))));
}
