//! A few series with known samples, as a remote-write request.

use prost::Message;
use proto::remote_write::metric_metadata::MetricType;
use proto::remote_write::{Exemplar, Label, MetricMetadata, Sample, TimeSeries, WriteRequest};

/// 1 January 2026: the time of the first sample.
pub const T0_MS: i64 = 1_767_225_600_000;
/// Between two samples of a series.
const STEP_MS: i64 = 15_000;

type Pairs = &'static [(&'static str, &'static str)];

/// Labels, and five values each.
const SERIES: [(Pairs, [f64; 5]); 5] = [
    (&[("__name__", "up"), ("instance", "a:1"), ("job", "node")], [1.0; 5]),
    (&[("__name__", "up"), ("instance", "b:1"), ("job", "node")], [1.0, 1.0, 0.0, 0.0, 0.0]),
    (
        &[
            ("__name__", "http_requests_total"),
            ("code", "200"),
            ("instance", "a:1"),
            ("job", "node"),
        ],
        [0.0, 15.0, 30.0, 45.0, 60.0],
    ),
    (
        &[
            ("__name__", "http_requests_total"),
            ("code", "500"),
            ("instance", "a:1"),
            ("job", "node"),
        ],
        [0.0, 0.0, 3.0, 3.0, 6.0],
    ),
    (&[("__name__", "temperature"), ("room.name", "küche")], [f64::INFINITY; 5]),
];

/// All of it, with an exemplar of each failed request, and metadata.
pub fn write_request() -> WriteRequest {
    let series = |(pairs, values): &(Pairs, [f64; 5])| {
        let sample = |(i, value): (i64, &f64)| {
            let timestamp = T0_MS + i * STEP_MS;
            Sample { value: *value, timestamp }
        };
        let labels = vec![label(("trace_id", "4bf92f35"))];
        let exemplar = Exemplar { labels, value: 0.25, timestamp: T0_MS + 50_000 };
        TimeSeries {
            labels: pairs.iter().copied().map(label).collect(),
            samples: (0..).zip(values).map(sample).collect(),
            exemplars: pairs.contains(&("code", "500")).then_some(exemplar).into_iter().collect(),
            ..TimeSeries::default()
        }
    };
    let metadata = MetricMetadata {
        r#type: MetricType::Counter.into(),
        metric_family_name: "http_requests_total".to_owned(),
        help: "requests".to_owned(),
        ..MetricMetadata::default()
    };
    WriteRequest { timeseries: SERIES.iter().map(series).collect(), metadata: vec![metadata] }
}

/// A request as it travels.
pub fn compressed(request: &WriteRequest) -> Vec<u8> {
    snappy(&request.encode_to_vec())
}

/// A block of Snappy.
#[must_use]
pub fn snappy(message: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(message).expect("it has less than 4 GiB")
}

/// A series with the value 1 at each of `times_ms`.
pub fn series(labels: &[(&str, &str)], times_ms: impl IntoIterator<Item = i64>) -> TimeSeries {
    TimeSeries {
        labels: labels.iter().copied().map(label).collect(),
        samples: times_ms.into_iter().map(|timestamp| Sample { value: 1.0, timestamp }).collect(),
        ..TimeSeries::default()
    }
}

/// A series that is written as `name=value` of each label, then `value@timestamp` of each sample.
pub fn read(text: &str) -> TimeSeries {
    let mut series = TimeSeries::default();
    for word in text.split(' ') {
        if let Some(pair) = word.split_once('=') {
            series.labels.push(label(pair));
            continue;
        }
        let (value, timestamp) = word.split_once('@').expect("value@timestamp");
        let value = if value == "stale" {
            model::sample::stale_nan()
        } else {
            value.parse().expect("a value")
        };
        let timestamp = timestamp.parse().expect("milliseconds");
        series.samples.push(Sample { value, timestamp });
    }
    series
}

fn label((name, value): (&str, &str)) -> Label {
    Label { name: name.to_owned(), value: value.to_owned() }
}
