//! Query results in Prometheus' JSON. Numbers stay text, so that they are printed as the server sent them.

use std::collections::BTreeMap;
use std::fmt;

use model::labels::{METRIC_NAME, is_legacy_name};
use model::{Labels, TimestampMs};
use serde::Deserialize;

use crate::commands::server::milliseconds;

/// The `data` of a response.
#[derive(Debug, Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
pub(super) enum ApiResult {
    // Servers written in Go may send `null` for an empty list.
    Vector(Option<Vec<ApiSeries>>),
    Matrix(Option<Vec<ApiSeries>>),
    Scalar((f64, String)),
    String((f64, String)),
}

/// An element of a vector or a matrix.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ApiSeries {
    metric: BTreeMap<String, String>,
    value: Option<(f64, String)>,
    values: Option<Vec<(f64, String)>>,
    histogram: Option<(f64, ApiHistogram)>,
    histograms: Option<Vec<(f64, ApiHistogram)>>,
}

/// A native histogram.
#[derive(Debug, Deserialize)]
pub(super) struct ApiHistogram {
    pub(super) count: String,
    pub(super) sum: String,
    /// Which bounds are inclusive, the lower and the upper bound, and the count.
    #[serde(default)]
    pub(super) buckets: Vec<(u8, String, String, String)>,
}

/// The value of a series at one time.
#[derive(Debug)]
pub(super) enum PointValue {
    /// A float or a string.
    Text(String),
    Histogram(Box<ApiHistogram>),
}

/// A series of any type of result. A scalar has no labels.
#[derive(Debug)]
pub(super) struct ShownSeries {
    pub(super) labels: Labels,
    pub(super) points: BTreeMap<TimestampMs, PointValue>,
}

impl ApiResult {
    /// In the server's order, which `sort` decides.
    pub(super) fn into_series(self) -> Vec<ShownSeries> {
        let series = match self {
            Self::Vector(series) | Self::Matrix(series) => series.unwrap_or_default(),
            Self::Scalar(point) | Self::String(point) => {
                vec![ApiSeries { value: Some(point), ..ApiSeries::default() }]
            }
        };
        series.into_iter().map(ShownSeries::from).collect()
    }
}

impl From<ApiSeries> for ShownSeries {
    fn from(ApiSeries { metric, value, values, histogram, histograms }: ApiSeries) -> Self {
        let floats = values.into_iter().flatten().chain(value);
        let floats = floats.map(|(at, text)| (milliseconds(at), PointValue::Text(text)));
        let histograms = histograms.into_iter().flatten().chain(histogram);
        let histograms =
            histograms.map(|(at, it)| (milliseconds(at), PointValue::Histogram(Box::new(it))));
        Self { labels: Labels::from_pairs(metric), points: floats.chain(histograms).collect() }
    }
}

impl fmt::Display for PointValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let histogram = match self {
            Self::Text(text) => return f.write_str(text),
            Self::Histogram(histogram) => histogram,
        };
        write!(f, "{{count:{}, sum:{}", histogram.count, histogram.sum)?;
        for (bounds, lower, upper, count) in &histogram.buckets {
            let open = if matches!(bounds, 1 | 3) { '[' } else { '(' };
            let close = if matches!(bounds, 0 | 3) { ']' } else { ')' };
            write!(f, ", {open}{lower},{upper}{close}:{count}")?;
        }
        f.write_str("}")
    }
}

/// A series as a selector: `up{job="api"}`.
pub(super) fn series_name(labels: &Labels) -> String {
    let name = labels.metric_name();
    if !is_legacy_name(&name.replace(':', "_")) {
        return labels.to_string();
    }
    let others = labels.retain(|label| label != METRIC_NAME);
    if others.is_empty() { name.to_owned() } else { format!("{name}{others}") }
}
