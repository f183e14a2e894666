//! Remote read: requests in, decoded messages out.

use model::chunk::xor;
use prost::Message;
use proto::remote_read::label_matcher::Type;
use proto::remote_read::{ChunkedReadResponse, LabelMatcher, Query, ReadRequest, ReadResponse};

use super::*;

const SAMPLES: i32 = 0;
const CHUNKS: i32 = 1;

/// Labels as text, then `timestamp=value` for each sample.
type Lines = Vec<String>;

/// A query for the series of one metric, with a matcher more; times in seconds after T0.
fn query(metric: &str, also: LabelMatcher, start: i64, end: i64) -> Query {
    Query {
        start_timestamp_ms: (T0 + start) * 1000,
        end_timestamp_ms: (T0 + end) * 1000,
        matchers: vec![matcher(Type::Eq, "__name__", metric), also],
    }
}

fn matcher(op: Type, name: &str, value: &str) -> LabelMatcher {
    LabelMatcher { r#type: op.into(), name: name.to_owned(), value: value.to_owned() }
}

/// Matches whatever there is.
fn any() -> LabelMatcher {
    matcher(Type::Eq, "", "")
}

fn request(queries: Vec<Query>, accepted_response_types: Vec<i32>) -> Vec<u8> {
    ReadRequest { queries, accepted_response_types }.encode_to_vec()
}

fn snappy(bytes: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(bytes).unwrap()
}

/// Status, content type and body.
async fn send(fixture: &Fixture, body: Vec<u8>) -> (u16, String, Vec<u8>) {
    let request = Request::post("/api/v1/read").body(Body::from(body)).unwrap();
    let response = fixture.querier.router().oneshot(request).await.unwrap();
    let media_type = response.headers()[header::CONTENT_TYPE].to_str().unwrap().to_owned();
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, media_type, body.to_vec())
}

/// The answers to `queries` as samples.
async fn samples(fixture: &Fixture, queries: Vec<Query>) -> Vec<Lines> {
    let (status, media_type, body) = send(fixture, snappy(&request(queries, vec![]))).await;
    assert_eq!((status, &*media_type), (200, "application/x-protobuf"));
    let body = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
    let response = ReadResponse::decode(&*body).unwrap();
    let line = |series: &proto::remote_write::TimeSeries| {
        let labels = series.labels.iter().map(|label| (&label.name, &label.value));
        let samples = series.samples.iter().map(|sample| (sample.timestamp, sample.value));
        line(&model::Labels::from_pairs(labels), samples)
    };
    response.results.iter().map(|result| result.timeseries.iter().map(line).collect()).collect()
}

/// The answers to `queries` as chunks.
async fn chunks(fixture: &Fixture, queries: Vec<Query>) -> Vec<Lines> {
    let mut lines = vec![vec![]; queries.len()];
    let (status, media_type, body) =
        send(fixture, snappy(&request(queries, vec![7, CHUNKS]))).await;
    let streamed = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";
    assert_eq!((status, &*media_type), (200, streamed));
    let mut rest = &body[..];
    while !rest.is_empty() {
        let len = prost::decode_length_delimiter(&mut rest).unwrap();
        let (checksum, tail) = rest.split_first_chunk().unwrap();
        let (frame, tail) = tail.split_at(len);
        rest = tail;
        assert_eq!(u32::from_be_bytes(*checksum), crc32c::crc32c(frame));
        let frame = ChunkedReadResponse::decode(frame).unwrap();
        let [series] = &frame.chunked_series[..] else { panic!("a frame has one series") };
        let labels = series.labels.iter().map(|label| (&label.name, &label.value));
        let (mut t, mut v) = (vec![], vec![]);
        for chunk in &series.chunks {
            assert_eq!(chunk.r#type, 1);
            xor::decode(&chunk.data, &mut t, &mut v).unwrap();
            assert_eq!(chunk.max_time_ms, t[t.len() - 1]);
        }
        let line = line(&model::Labels::from_pairs(labels), t.into_iter().zip(v));
        lines[usize::try_from(frame.query_index).unwrap()].push(line);
    }
    lines
}

fn line(labels: &model::Labels, samples: impl Iterator<Item = (i64, f64)>) -> String {
    let samples = samples.map(|(t, value)| {
        let value = if model::sample::is_stale(value) { "stale".into() } else { value.to_string() };
        format!(" {}={value}", t - T0 * 1000)
    });
    labels.to_string() + &samples.collect::<String>()
}

#[tokio::test]
async fn each_query_gets_its_samples_and_stale_markers_are_kept() {
    let fixture = Fixture::usual(3);
    let queries = || {
        vec![
            query("up", matcher(Type::Re, "instance", "[a-d]"), 0, 30),
            query("up", any(), 31, 30),
            query("http_total", matcher(Type::Neq, "instance", "a"), 15, 16),
            query("none", any(), 0, 60),
            query("rpc_total", matcher(Type::Nre, "code", "5.."), 30, 30),
        ]
    };
    let expected = [
        &[
            r#"{__name__="up", instance="a"} 0=1"#,
            r#"{__name__="up", instance="b"} 0=1"#,
            r#"{__name__="up", instance="c"} 0=1"#,
            r#"{__name__="up", instance="d"} 0=1 30000=stale"#,
        ][..],
        &[],
        &[
            r#"{__name__="http_total", code="200", instance="b"} 15000=22.5"#,
            r#"{__name__="http_total", code="200", instance="c"} 15000=39.375"#,
            r#"{__name__="http_total", code="200", instance="d"} 15000=2.8125"#,
            r#"{__name__="http_total", code="500", instance="b"} 15000=7.5"#,
            r#"{__name__="http_total", code="500", instance="c"} 15000=13.125"#,
            r#"{__name__="http_total", code="500", instance="d"} 15000=0.9375"#,
        ],
        &[],
        &[r#"{__name__="rpc_total", code="200", instance="a"} 30000=2"#],
    ];
    assert_eq!(samples(&fixture, queries()).await, expected);
    assert_eq!(chunks(&fixture, queries()).await, expected);
}

#[tokio::test]
async fn external_labels_are_there_for_readers_only() {
    let external_labels = labels(&[("instance", "varve"), ("zone", "eu")]);
    let config = Config { external_labels, ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(3, usual_series()), config);
    let queries = || {
        vec![
            query("rpc_total", matcher(Type::Eq, "zone", "eu"), 30, 30),
            query("rpc_total", matcher(Type::Eq, "zone", "us"), 30, 30),
            query("rpc_total", matcher(Type::Neq, "zone", "us"), 30, 30),
            query("up", matcher(Type::Eq, "instance", "a"), 0, 0),
        ]
    };
    let rpc_total = r#"{__name__="rpc_total", code="200", instance="a", zone="eu"} 30000=2"#;
    let expected =
        [&[rpc_total][..], &[], &[rpc_total], &[r#"{__name__="up", instance="a", zone="eu"} 0=1"#]];
    assert_eq!(samples(&fixture, queries()).await, expected);
    assert_eq!(chunks(&fixture, queries()).await, expected);
}

#[tokio::test]
async fn series_stored_with_the_external_labels_are_found_beside_those_without() {
    let config = Config { external_labels: labels(&[("cluster", "eu-1")]), ..Config::default() };
    let stored = |(i, cluster)| {
        let series = labels(&[("__name__", "m"), ("cluster", cluster), ("i", i)]);
        (series, vec![(T0 * 1000, 1.0)])
    };
    let stored = [("1", "eu-1"), ("2", ""), ("3", "us-1")].map(stored);
    let fixture = Fixture::with_config(MemoryIngesters::new(2, stored), config);
    let all = [
        r#"{__name__="m", cluster="eu-1", i="1"} 0=1"#,
        r#"{__name__="m", cluster="eu-1", i="2"} 0=1"#,
        r#"{__name__="m", cluster="us-1", i="3"} 0=1"#,
    ];
    let (ours, theirs) = all.split_at(2);
    for (op, value, expected) in [
        (Type::Eq, "eu-1", ours),
        (Type::Eq, "us-1", theirs),
        (Type::Eq, "", &[][..]),
        (Type::Neq, "eu-1", theirs),
        (Type::Neq, "us-1", ours),
        (Type::Neq, "", &all[..]),
        (Type::Re, "eu-.+", ours),
        (Type::Re, ".+-1", &all[..]),
        (Type::Re, "|us-1", theirs),
        (Type::Nre, "eu-.+", theirs),
        (Type::Nre, "|us-1", ours),
    ] {
        let asked = || vec![query("m", matcher(op, "cluster", value), 0, 30)];
        assert_eq!(samples(&fixture, asked()).await, [expected], "{op:?} {value:?}");
        assert_eq!(chunks(&fixture, asked()).await, [expected], "{op:?} {value:?}");
    }
}

#[tokio::test]
async fn series_that_a_reader_cannot_tell_apart_are_one() {
    let config = Config { external_labels: labels(&[("cluster", "eu-1")]), ..Config::default() };
    let stored = |i: i32, cluster, times: std::ops::Range<i64>| {
        let series = labels(&[("__name__", "m"), ("cluster", cluster), ("i", &format!("{i:03}"))]);
        (series, times.map(|t| ((T0 + t) * 1000, t as f64)).collect::<Vec<_>>())
    };
    // The senders have got the label on the way, and sent two samples again.
    let series = (0..100).flat_map(|i| [stored(i, "", 0..5), stored(i, "eu-1", 3..8)]);
    let fixture = Fixture::with_config(MemoryIngesters::new(3, series), config);
    let expected = |i| {
        let samples: String = (0..8).map(|t| format!(" {}={t}", t * 1000)).collect();
        format!(r#"{{__name__="m", cluster="eu-1", i="{i:03}"}}{samples}"#)
    };
    let expected: Vec<String> = (0..100).map(expected).collect();
    let all = || vec![query("m", matcher(Type::Eq, "cluster", "eu-1"), 0, 60)];
    assert_eq!(samples(&fixture, all()).await, [&expected[..]]);
    assert_eq!(chunks(&fixture, all()).await, [&expected[..]]);
}

#[tokio::test]
async fn many_series_come_in_the_order_of_their_labels() {
    let series = |i: i32| {
        let samples = (0..300).map(|t| (T0 * 1000 + t, f64::from(i))).collect();
        (labels(&[("__name__", "m"), ("i", &i.to_string())]), samples)
    };
    let fixture = Fixture::new(MemoryIngesters::new(4, (0..400).map(series)));
    let all = || vec![query("m", any(), 0, 60)];
    let (samples, chunks) = (samples(&fixture, all()).await, chunks(&fixture, all()).await);
    assert_eq!(samples, chunks);
    let mut expected: Vec<i32> = (0..400).collect();
    expected.sort_by_key(ToString::to_string);
    let order = samples[0].iter().map(|line| line.split('"').nth(3).unwrap().parse().unwrap());
    assert_eq!(order.collect::<Vec<i32>>(), expected);
    assert!(samples[0].iter().all(|line| line.split(' ').count() == 302));
}

#[tokio::test]
async fn the_list_of_series_has_the_memory_of_a_query() {
    let limits = Config { query_memory_bytes_max: 1 << 20, ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(2, wordy_series()), limits);
    for form in [SAMPLES, CHUNKS] {
        let all = request(vec![query("m", any(), 0, 60)], vec![form]);
        let (status, _, text) = send(&fixture, snappy(&all)).await;
        assert_eq!(status, 422);
        assert!(text.starts_with(b"query needs "), "{text:?}");
    }
}

#[tokio::test]
async fn what_is_wrong_is_said_in_a_line_of_text() {
    let fixture = Fixture::with_config(
        MemoryIngesters::new(2, usual_series()),
        Config { samples_max: 4, ..Config::default() },
    );
    let one = |also| snappy(&request(vec![query("up", also, 0, 60)], vec![]));
    let unknown = "server does not support any of the requested response types: [7 9]; supported: \
                   map[SAMPLES:{} STREAMED_XOR_CHUNKS:{}]";
    let cases = [
        (vec![], "snappy: corrupt input"),
        (b"up".to_vec(), "snappy: corrupt input"),
        (vec![0xff, 0xff, 0xff, 0xff, 0x0f], "snappy: decoded block is too large"),
        (one(LabelMatcher { r#type: 4, ..any() }), "invalid matcher type"),
        (snappy(&request(vec![], vec![7, 9])), unknown),
        (one(any()), "exceeded sample limit (4)"),
    ];
    for (body, text) in cases {
        let (status, media_type, answer) = send(&fixture, body).await;
        assert_eq!((status, &*media_type), (400, "text/plain; charset=utf-8"));
        assert_eq!(String::from_utf8(answer).unwrap(), format!("{text}\n"));
    }
    for body in [snappy(b"\xff"), one(matcher(Type::Re, "a", "(")), vec![0; (32 << 20) + 1]] {
        assert_eq!(send(&fixture, body).await.0, 400);
    }
    let too_many = send(&fixture, snappy(&request(vec![query("up", any(), 0, 60)], vec![SAMPLES])));
    assert_eq!(too_many.await.0, 400);
}

#[tokio::test]
async fn a_blocked_selector_rejects_the_whole_request() {
    let fixture = blocked::blocking("{pattern: 'up.*', regex: true, time_range_longer_than: 1m}");
    for (end, expected) in [(60, 200), (61, 400)] {
        let queries = vec![query("http_total", any(), 0, 90), query("up", any(), 0, end)];
        assert_eq!(send(&fixture, snappy(&request(queries, vec![CHUNKS]))).await.0, expected);
    }
}

#[tokio::test]
async fn a_remote_read_counts_as_usage() {
    let fixture = Fixture::usual(1);
    samples(&fixture, vec![query("up", any(), 0, 60)]).await;
    chunks(&fixture, vec![query("up", any(), 0, 60)]).await;
    let expected = [r#"[__name__="up"] AllExcept({}): 2 by remote read"#];
    assert_eq!(recorded_usage::recorded(&fixture).await, expected);
}

#[tokio::test]
async fn series_filters_apply_to_remote_read() {
    let filters = encode(&[
        ("extra_label", "code=200"),
        ("extra_filters[]", r#"{instance="a"}"#),
        ("extra_filters[]", r#"{instance="c"}"#),
    ]);
    let body = snappy(&request(vec![query("http_total", any(), 0, 60)], vec![]));
    let request = Request::post(format!("/api/v1/read?{filters}")).body(Body::from(body)).unwrap();
    let fixture = Fixture::usual(3);
    let response = fixture.querier.router().oneshot(request).await.unwrap();
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
    let body = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
    let response = ReadResponse::decode(&*body).unwrap();
    let labels = response.results[0].timeseries.iter().flat_map(|series| &series.labels);
    let values: Vec<_> = labels.map(|label| label.value.as_str()).collect();
    assert_eq!(values, ["http_total", "200", "a", "http_total", "200", "c"]);
}
