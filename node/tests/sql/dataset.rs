//! Samples for the comparison with DuckDB: absent labels, characters that are special in patterns, histograms, staleness
//! markers, and timestamps on the bounds of hours and days.

use std::ops::Range;

use loadtest::identity::mix;
use proto::remote_write::histogram::Count;
use proto::remote_write::{BucketSpan, Histogram, Label, Sample, TimeSeries, WriteRequest};
use serde_json::{Value, json};
use testkit::api::get;
use testkit::http::send;
use testkit::samples::{T0_MS, compressed};
use testkit::varve::Varve;
use testkit::wait::eventually;

use crate::requests::post;

pub(crate) const HOUR_MS: i64 = 3_600_000;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;

/// The first day leaves the ingesters, the second is there and in the archive, and the third is only there.
const SPAN: Range<i64> = T0_MS + HOUR_MS..T0_MS + 66 * HOUR_MS;

const JOBS: [&str; 5] = ["api", "API", "api-2", "db", "web"];
const CODES: [&str; 4] = ["200", "500", "503", ""];
const TEXTS: [&str; 13] = [
    "",
    "/a.b",
    "/aXb",
    "50%",
    "a_b",
    "a|b",
    ".*",
    "it's",
    "back\\slash",
    "line\nbreak",
    "küche",
    "say \"hi\", twice",
    " ",
];

/// Writes the samples, and waits until the first day is only in the archive. Returns the rows that SQL should have.
pub(crate) fn load(node: &Varve) -> Vec<Value> {
    let mut all = Vec::new();
    for i in 0..26 {
        let labels = [("code", CODES[i % 4]), ("job", JOBS[i % 5]), ("path", TEXTS[i % 13])];
        all.push(series("requests_total", &labels, i, 2 * HOUR_MS));
    }
    for i in 0..9 {
        let (job, unit) = (["api", "db", ""][i % 3], ["celsius", ""][i % 2]);
        let labels = [("job", job), ("room.name", TEXTS[i + 4]), ("value", unit)];
        all.push(series("room:Temperature", &labels, i, HOUR_MS));
    }
    for (i, job) in JOBS.into_iter().enumerate() {
        let mut series = series("latency", &[("code", CODES[i % 4]), ("job", job)], i, HOUR_MS);
        if i < 3 {
            series.histograms = series.samples.drain(i * 20..).map(histogram).collect();
        }
        all.push(series);
    }
    // More rows than one batch holds.
    all.push(series("dense", &[("job", "db")], 0, 25_000));
    for day in 0..3 {
        write(node, &all, &(T0_MS + day * DAY_MS..T0_MS + (day + 1) * DAY_MS));
    }
    eventually("the first day to leave the ingesters", || {
        let status = get(&node.url(), "/api/v1/status/cluster", &[]);
        let has_left = |partition: &Value| partition["left_ms"].as_i64() >= Some(T0_MS + DAY_MS);
        let have_left = status["partitions"].as_array().is_some_and(|all| all.iter().all(has_left));
        have_left.then_some(()).ok_or_else(|| status.to_string())
    });
    let late = [series("requests_total", &[("job", "late")], 1, 5 * HOUR_MS)];
    write(node, &late, &SPAN);
    all.iter().chain(&late).flat_map(rows).collect()
}

fn series(name: &str, labels: &[(&str, &str)], number: usize, step_ms: i64) -> TimeSeries {
    let labels = [("__name__", name)].into_iter().chain(labels.iter().copied());
    let labels = labels.filter(|(_, value)| !value.is_empty());
    let span = match number % 7 {
        5 => SPAN.start..T0_MS + DAY_MS,
        6 => T0_MS + 2 * DAY_MS..SPAN.end,
        _ => SPAN,
    };
    let times = (0..).map(|i| T0_MS + i * step_ms + [0, 1, -1, 1_234_567][number % 4]);
    let times = times.skip_while(|t| *t < span.start).take_while(|t| *t < span.end);
    let sample = |timestamp: i64| {
        let draw = mix(timestamp.cast_unsigned() * 100 + number as u64) % 500;
        let value = if draw < 480 { draw as f64 / 8.0 - 10.0 } else { model::sample::stale_nan() };
        Sample { value, timestamp }
    };
    TimeSeries {
        labels: labels
            .map(|(name, value)| Label { name: name.into(), value: value.into() })
            .collect(),
        samples: times.map(sample).collect(),
        ..TimeSeries::default()
    }
}

fn histogram(sample: Sample) -> Histogram {
    Histogram {
        count: Some(Count::CountFloat(3.0)),
        sum: sample.value,
        positive_spans: vec![BucketSpan { offset: 0, length: 2 }],
        positive_counts: vec![1.0, 2.0],
        timestamp: sample.timestamp,
        ..Histogram::default()
    }
}

fn write(node: &Varve, all: &[TimeSeries], span: &Range<i64>) {
    let mut timeseries = all.to_vec();
    timeseries.retain_mut(|series| {
        series.samples.retain(|sample| span.contains(&sample.timestamp));
        series.histograms.retain(|sample| span.contains(&sample.timestamp));
        series.samples.len() + series.histograms.len() > 0
    });
    let body = compressed(&WriteRequest { timeseries, ..WriteRequest::default() });
    let response = eventually("a write", || {
        let response = send(&node.address, &post("/api/v1/write", "application/x-protobuf", &body));
        if response.status == 503 { Err(response.text()) } else { Ok(response) }
    });
    assert_eq!(response.status, 204, "{}", response.text());
}

fn rows(series: &TimeSeries) -> impl Iterator<Item = Value> {
    let floats = series.samples.iter().filter(|it| !it.value.is_nan());
    let floats = floats.map(|it| json!({"time": it.timestamp, "value": it.value}));
    let histograms = series.histograms.iter().filter(|it| !it.sum.is_nan());
    let histograms = histograms.map(|it| json!({"time": it.timestamp, "histogram": "present"}));
    floats.chain(histograms).map(|mut row| {
        for Label { name, value } in &series.labels {
            row[if name == "value" { "label_value" } else { name.as_str() }] = json!(value);
        }
        row
    })
}
