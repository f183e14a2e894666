//! Reads back what was written: samples by remote read, which leaves no bit out, exemplars and metadata by the API.

use prost::Message;
use proto::remote_read::{LabelMatcher, Query, ReadRequest, ReadResponse};
use proto::remote_write::TimeSeries;
use proto::remote_write::histogram::Count;
use serde_json::Value as Json;
use testkit::samples::snappy;
use testkit::varve::Varve;

use super::series::{Labels, Series, Value};

/// Names of the metadata's types, by number.
const KINDS: [&str; 8] =
    ["unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset"];

/// Checks that a series of the request at `now_ms` is there as it was sent, or that nothing of it is if it was refused.
pub(crate) fn check(node: &Varve, series: &Series, now_ms: i64) -> Result<(), String> {
    let found = read(node, &series.labels, now_ms + series.offset_ms);
    if series.is_refused {
        return match found {
            None => Ok(()),
            Some(found) => Err(format!("refused, and there is {found:?}")),
        };
    }
    if matches!(series.value, Value::Nothing) {
        return check_exemplars(node, series, now_ms);
    }
    let found = found.ok_or("a series cannot be read")?;
    let is_same = match &series.value {
        Value::Nothing => false,
        Value::Float(value) => {
            found.samples.iter().map(|sample| sample.value.to_bits()).eq([value.to_bits()])
        }
        // Histograms are stored as floats.
        Value::Histogram(sent) => found.histograms.first().is_some_and(|stored| {
            let count = match (sent.count, stored.count) {
                (Some(sent), Some(Count::CountFloat(stored))) => {
                    format!("{sent:?}") == format!("CountInt({stored:.0})")
                }
                (Some(sent), Some(stored)) => format!("{sent:?}") == format!("{stored:?}"),
                _ => false,
            };
            count
                && stored.sum.to_bits() == sent.sum.to_bits()
                && counts(&stored.positive_deltas, &stored.positive_counts)
                    == counts(&sent.positive_deltas, &[])
                && counts(&stored.negative_deltas, &stored.negative_counts)
                    == counts(&sent.negative_deltas, &[])
                && stored.custom_values == sent.custom_values
        }),
    };
    if !is_same {
        return Err(format!("sent {:?}, found {found:?}", series.value));
    }
    check_exemplars(node, series, now_ms)?;
    check_metadata(node, series)
}

/// Counts of buckets, whether they come as differences or as floats.
fn counts(deltas: &[i64], floats: &[f64]) -> Vec<f64> {
    let mut last = 0;
    let whole = deltas.iter().map(|delta| {
        last += delta;
        last as f64
    });
    whole.chain(floats.iter().copied()).collect()
}

/// What the node has of a series at one time.
fn read(node: &Varve, labels: &Labels, at_ms: i64) -> Option<TimeSeries> {
    let matcher = |(name, value): &(String, String)| LabelMatcher {
        r#type: 0,
        name: name.clone(),
        value: value.clone(),
    };
    let matchers: Vec<_> = labels.iter().map(matcher).collect();
    if matchers.iter().all(|matcher| matcher.value.is_empty()) {
        return None; // Nobody can ask for a series without labels.
    }
    let query = Query { start_timestamp_ms: at_ms, end_timestamp_ms: at_ms, matchers };
    let request = ReadRequest { queries: vec![query], ..ReadRequest::default() };
    let body = snappy(&request.encode_to_vec());
    let mut answer = ureq::post(format!("{}/api/v1/read", node.url()))
        .content_type("application/x-protobuf")
        .send(&body[..])
        .expect("the node answers");
    let body = answer.body_mut().read_to_vec().expect("an answer has an end");
    let body = snap::raw::Decoder::new().decompress_vec(&body).expect("a snappy block");
    let response = ReadResponse::decode(&*body).expect("a response");
    let mut series = response.results.into_iter().flat_map(|result| result.timeseries);
    // Others may have these labels, and more.
    let stored = labels.iter().filter(|(_, value)| !value.is_empty()).count();
    series.find(|series| series.labels.len() == stored)
}

fn check_exemplars(node: &Varve, series: &Series, now_ms: i64) -> Result<(), String> {
    let selector: Vec<_> =
        series.labels.iter().map(|(name, value)| format!("{name:?}={value:?}")).collect();
    let selector = format!("{{{}}}", selector.join(","));
    for exemplar in &series.exemplars {
        let at = format!("{:.3}", (now_ms + exemplar.offset_ms) as f64 / 1000.0);
        let params = [("query", &*selector), ("start", &*at), ("end", &*at)];
        let found: Json = node
            .client()
            .data("/api/v1/query_exemplars", &params)
            .map_err(|error| error.to_string())?;
        let found = found.as_array().into_iter().flatten();
        let mut found =
            found.flat_map(|series| series["exemplars"].as_array().into_iter().flatten());
        let is_same = |found: &Json| {
            let value: Option<f64> = found["value"].as_str().and_then(|value| value.parse().ok());
            let labels =
                exemplar.labels.iter().all(|(name, value)| found["labels"][name] == **value);
            let same_value = value.is_some_and(|value| {
                value == exemplar.value || value.is_nan() && exemplar.value.is_nan()
            });
            same_value && labels
        };
        if !found.any(is_same) {
            return Err(format!("an exemplar cannot be read: {exemplar:?}"));
        }
    }
    Ok(())
}

fn check_metadata(node: &Varve, series: &Series) -> Result<(), String> {
    let name = series.labels.iter().find(|(name, _)| name == "__name__").map(|(_, value)| value);
    let (Some(sent), Some(name)) = (&series.metadata, name) else { return Ok(()) };
    let found: Json = node
        .client()
        .data("/api/v1/metadata", &[("metric", name)])
        .map_err(|error| error.to_string())?;
    let first = &found[name][0];
    let kind = KINDS[usize::try_from(i32::from(sent.kind)).unwrap_or_default()];
    let is_same =
        first["type"] == kind && first["help"] == *sent.help && first["unit"] == *sent.unit;
    if is_same { Ok(()) } else { Err(format!("sent {sent:?}, found {found}")) }
}
