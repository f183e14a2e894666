//! Remote write as a receiver has to take it: the 205 cases of Prometheus' compliance suite, against a real node.
//!
//! Stricter than there: a success is a 204 with the exact numbers of what is written, **and** all of it reads back, bit
//! for bit; of what is refused, nothing does. The suite is content with a 400 where it expects a success.

#[path = "receiver/cases.rs"]
mod cases;
#[path = "receiver/reading.rs"]
mod reading;
#[path = "receiver/series.rs"]
mod series;

use prost::Message;
use proto::remote_write::{Label, Sample, TimeSeries, WriteRequest};
use testkit::clock::this_second_ms;
use testkit::http::HttpResponse;
use testkit::samples::snappy;
use testkit::trio::form;
use testkit::varve::Varve;

use series::{Buckets, Series, histogram, labels, request};

/// Headers of remote write 2.0.
const VERSION_2: &str = "Content-Encoding: snappy\r\n\
    Content-Type: application/x-protobuf;proto=io.prometheus.write.v2.Request\r\n\
    X-Prometheus-Remote-Write-Version: 2.0.0\r\n";

/// Headers of remote write 1.0, as far as the suite sends any.
const VERSION_1: &str = "Content-Encoding: snappy\r\nContent-Type: application/x-protobuf\r\n";

const OTLP: &str = "Content-Type: application/x-protobuf\r\n";

/// Between the times of two requests, so that those that are alike have samples of their own.
const TICK_MS: i64 = 10;

fn write(node: &Varve, headers: &str, body: &[u8]) -> HttpResponse {
    node.request("POST /api/v1/write", headers, body)
}

/// Samples, histograms and exemplars that a sender is told to be written; `None` without the headers.
fn written(answer: &HttpResponse) -> Option<[usize; 3]> {
    let number = |kind| {
        let value = answer.header(&format!("x-prometheus-remote-write-{kind}-written"))?;
        Some(value.parse().expect("a number"))
    };
    Some([number("samples")?, number("histograms")?, number("exemplars")?])
}

#[test]
#[ignore = "slow"]
fn all_that_a_sender_of_version_2_is_told_is_true() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path());
    node.start();
    let (mut requests, mut wrong, start_ms) = (0, Vec::new(), this_second_ms());
    for case in cases::all() {
        let is_valid = case.series.iter().all(|series| !series.is_refused);
        // The suite sends what has to succeed twice: it must get a 2xx, and should get a 204.
        let times = if is_valid && case.name != cases::ONCE { 2 } else { 1 };
        for _ in 0..times {
            requests += 1;
            let now_ms = start_ms + requests * TICK_MS;
            let answer = write(&node, VERSION_2, &snappy(&request(&case.series, now_ms)));
            let expected = case.series.iter().filter(|series| !series.is_refused);
            let expected = expected.fold([0; 3], |[samples, histograms, exemplars], series| {
                let [sample, histogram] = series.kinds();
                [samples + sample, histograms + histogram, exemplars + series.exemplars.len()]
            });
            let status = if is_valid { 204 } else { 400 };
            let seen = (answer.status, written(&answer));
            if seen != (status, Some(expected)) {
                wrong.push(format!("{}: {seen:?}, {}", case.name, answer.text()));
            }
            let unread =
                case.series.iter().filter_map(|series| reading::check(&node, series, now_ms).err());
            wrong.extend(unread.map(|error| format!("{}: {error}", case.name)));
        }
    }
    let unlike: Vec<_> =
        others(&node).into_iter().filter(|(_, seen, expected)| seen != expected).collect();
    assert!(wrong.is_empty() && unlike.is_empty(), "{}\n{unlike:#?}", wrong.join("\n"));
    assert_eq!(requests + 7, 206, "the suite's 205, and a repetition of the lone exemplar");
}

/// Status, and what the sender is told to be written.
type Told = (u16, Option<[usize; 3]>);

/// The cases whose requests are odd, whatever they carry: what was seen, and what was expected.
fn others(node: &Varve) -> Vec<(&'static str, Told, Told)> {
    let now_ms = this_second_ms();
    let up = snappy(&request(&[Series::float(&[("__name__", "up")], 1.0)], now_ms));
    let corrupt = [&b"0"[..], &up[1..]].concat();
    let label =
        |(name, value): (&str, &str)| Label { name: name.to_owned(), value: value.to_owned() };
    let series = |labels: &[(&str, &str)], value| TimeSeries {
        labels: labels.iter().copied().map(label).collect(),
        samples: vec![Sample { value, timestamp: now_ms }],
        ..TimeSeries::default()
    };
    let timeseries = vec![
        series(
            &[("__name__", "version_1"), ("instance", "localhost:9090"), ("job", "testjob")],
            1.0,
        ),
        series(&[("__name__", "version_1_total")], 100.0),
    ];
    let version_1 = WriteRequest { timeseries, metadata: vec![] };
    let version_1 = snappy(&version_1.encode_to_vec());
    let damaged = [&[0xff][..], &version_1[1..]].concat();
    let replaced = |old, new| VERSION_2.replace(old, new);
    let media_type = "application/x-protobuf;proto=io.prometheus.write.v2.Request";
    let nothing = Some([0; 3]);
    let cases = [
        ("JSON", replaced(media_type, "application/json"), &corrupt, (415, nothing)),
        ("an image", replaced(media_type, "image/png"), &corrupt, (415, nothing)),
        ("gzip", replaced("snappy", "gzip"), &corrupt, (415, nothing)),
        ("deflate", replaced("snappy", "deflate"), &corrupt, (415, nothing)),
        ("a corrupt body", VERSION_2.to_owned(), &corrupt, (400, nothing)),
        ("version 1", VERSION_1.to_owned(), &version_1, (204, None)),
        ("version 1, corrupt", VERSION_1.to_owned(), &damaged, (400, nothing)),
    ];
    let seen = cases.map(|(name, headers, body, expected)| {
        let answer = write(node, &headers, body);
        (name, (answer.status, written(&answer)), expected)
    });
    let version_1 = node.client().vector(r#"count({__name__=~"version_1.*"})"#, now_ms);
    assert_eq!(version_1.expect("an answer")[0].value.1, "2", "it reads back");
    seen.to_vec()
}

#[test]
fn a_series_that_no_log_entry_has_room_for_is_refused_by_itself() {
    let folder = tempfile::tempdir().expect("there is room");
    let limit = ("VARVE_LIMITS_LABEL_VALUE_BYTES_MAX", "16777215");
    let mut node = Varve::new(folder.path()).with_variable(limit.0, limit.1);
    node.start();
    let long = "x".repeat(15 << 20);
    let mut huge = Series::float(&[("__name__", "huge"), ("text", &long)], 1.0);
    huge.is_refused = true;
    let now_ms = this_second_ms();
    let series = [Series::float(&[("__name__", "small")], 1.0), huge];
    let answer = write(&node, VERSION_2, &snappy(&request(&series, now_ms)));
    assert_eq!((answer.status, written(&answer)), (400, Some([1, 0, 0])), "{}", answer.text());
    assert_eq!(answer.header("x-varve-error"), Some("err-varve-series-too-large"));
    assert_eq!(reading::check(&node, &series[0], now_ms), Ok(()));
}

/// Prometheus sends each exemplar in its own entry, and a request can end between a sample and its exemplars.
#[test]
fn exemplars_without_samples_are_stored_and_counted() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = Varve::new(folder.path()).started();
    let exemplar = |name: &str, offset_ms: i64| {
        Series { labels: labels(&[("__name__", name)]), offset_ms, ..Series::default() }
            .traced(&[("trace_id", name)])
    };
    let float = |name: &str| Series::float(&[("__name__", name)], 1.0);
    let buckets = Buckets { positive: true, ..Buckets::default() };
    let native = Series::histogram(&[("__name__", "native")], histogram(1.5, buckets));
    let now_ms = this_second_ms();
    for (entries, expected) in [
        (vec![float("hits"), native, exemplar("hits", -9), exemplar("native", -9)], [1, 1, 2]),
        (vec![exemplar("hits", -8), exemplar("native", -8), exemplar("native", -7)], [0, 0, 3]),
        (vec![exemplar("new", -9)], [0, 0, 1]),
        (vec![float("new")], [1, 0, 0]),
    ] {
        let answer = write(&node, VERSION_2, &snappy(&request(&entries, now_ms)));
        assert_eq!((answer.status, written(&answer)), (204, Some(expected)), "{}", answer.text());
        for entry in &entries {
            assert_eq!(reading::check(&node, entry, now_ms), Ok(()));
        }
    }
}

/// Writes a container metric with 115 node labels, and the widest and the largest series, by every protocol.
fn assert_wide_series_are_stored(writer: &Varve, reader: &Varve) {
    let now_ms = this_second_ms();
    for (count, value_bytes) in [(115, 20), (1_022, 240), (1, 250 << 10)] {
        let value = "x".repeat(value_bytes);
        let names: Vec<String> = (0..count).map(|i| format!("node_{i:04}")).collect();
        let metric = format!("container_cpu_{count}");
        let pairs = |protocol| {
            let wide = names.iter().map(|name| (name.as_str(), value.as_str()));
            let pairs = [("__name__", metric.as_str()), ("by", protocol)].into_iter().chain(wide);
            pairs.collect::<Vec<_>>()
        };
        let list = |quote: &str, separator: &str| {
            let pairs = names.iter().map(|name| format!("{name}={quote}{value}{quote}"));
            pairs.collect::<Vec<_>>().join(separator)
        };
        let version_1 = testkit::samples::series(&pairs("v1"), [now_ms]);
        assert_eq!(writer.write(vec![version_1]), (204, String::new()));
        let version_2 = snappy(&request(&[Series::float(&pairs("v2"), 1.0)], now_ms));
        let point =
            format!("gauge name:{metric}\npoint t:{now_ms} int:1 by=otlp {}", list("", " "));
        let line = format!("{metric},by=influx,{} value=1 {now_ms}000000\n", list("", ","));
        let text = format!("{metric}{{by=\"text\",{}}} 1 {now_ms}\n", list("\"", ","));
        for (path, headers, body) in [
            ("/api/v1/write", VERSION_2, version_2),
            ("/v1/metrics", OTLP, testkit::otlp::request(&point)),
            ("/api/v2/write", "", line.into_bytes()),
            ("/api/v1/import/prometheus", "", text.into_bytes()),
        ] {
            let answer = writer.request(&format!("POST {path}"), headers, &body);
            assert_eq!((answer.status / 100, answer.text()), (2, String::new()), "{path}");
        }
        let stored = reader.client().vector(&metric, now_ms).expect("an answer");
        let sizes: Vec<usize> = stored.iter().map(|series| series.metric.len()).collect();
        assert_eq!(sizes, [count + 2; 5]);
    }
}

/// Sends an exponential histogram point with 20 exemplars in the order of an SDK's reservoir.
fn assert_unsorted_exemplars_are_stored(writer: &Varve, reader: &Varve) {
    let now_ms = this_second_ms();
    let exemplar = |i: i64| format!("\nexemplar t:{} int:{i} trace:{i}", now_ms - i * 7 % 10);
    let exemplars: Vec<String> = (1..=20).map(exemplar).collect();
    let text = format!("exponential name:latency\npoint t:{now_ms}{}", exemplars.concat());
    assert_eq!(
        writer.request("POST /v1/metrics", OTLP, &testkit::otlp::request(&text)).status,
        200
    );
    let found = reader.json("/api/v1/query_exemplars?query=latency").to_string();
    assert_eq!(found.matches("trace_id").count(), 20, "{found}");
}

#[test]
fn one_node_stores_wide_series_and_unsorted_exemplars() {
    let folder = tempfile::tempdir().expect("there is room");
    let node = Varve::new(folder.path()).started();
    assert_wide_series_are_stored(&node, &node);
    assert_unsorted_exemplars_are_stored(&node, &node);
}

#[test]
fn three_nodes_store_wide_series_and_unsorted_exemplars() {
    let folder = tempfile::tempdir().expect("there is room");
    let nodes = form(folder.path(), &[]);
    assert_wide_series_are_stored(&nodes[0], &nodes[1]);
    assert_unsorted_exemplars_are_stored(&nodes[1], &nodes[2]);
}
