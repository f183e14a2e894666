//! What the API answers about a rule, and the samples that come of it.

use std::collections::{BTreeMap, HashSet};

use alerting::evaluation::{EvaluationError, recorded};
use alerting::group::RecordingRule;
use anyhow::{Context, ensure};
use model::forwarded::{ForwardedSample, ForwardedValue};
use model::labels::METRIC_NAME;
use model::{Labels, TimestampMs};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::commands::server::milliseconds;

/// What the API answers to a range query, or to a range.
#[derive(Debug, Deserialize)]
pub(super) struct Matrix {
    result: Vec<MatrixSeries>,
}

#[derive(Debug, Deserialize)]
struct MatrixSeries {
    metric: BTreeMap<String, String>,
    #[serde(default)]
    values: Vec<(f64, String)>,
    #[serde(default)]
    histograms: Vec<IgnoredAny>,
}

/// A sample that a rule gives.
pub(super) type RecordedSample = ForwardedSample<Labels>;

/// Series with the times of their samples.
#[derive(Debug)]
pub(super) struct StoredSamples(HashSet<(Labels, TimestampMs)>);

impl StoredSamples {
    pub(super) fn new(matrix: Matrix) -> Self {
        let samples =
            matrix.result.into_iter().flat_map(|MatrixSeries { metric, values, .. }| {
                let labels = Labels::from_pairs(metric);
                values.into_iter().map(move |(at, _)| (labels.clone(), milliseconds(at)))
            });
        Self(samples.collect())
    }

    /// Whether there is one of the same series and time.
    pub(super) fn have(&self, sample: &RecordedSample) -> bool {
        self.0.contains(&(sample.series.clone(), sample.timestamp_ms))
    }
}

/// What a rule makes of a result: how many series, and their samples, in the order of time for each series.
pub(super) fn results(
    rule: &RecordingRule,
    matrix: Matrix,
) -> anyhow::Result<(usize, Vec<RecordedSample>)> {
    let mut series: BTreeMap<Labels, BTreeMap<TimestampMs, f64>> = BTreeMap::new();
    for MatrixSeries { metric, values, histograms } in matrix.result {
        ensure!(
            histograms.is_empty(),
            "the result has native histograms, which cannot be backfilled"
        );
        // Series with the same labels are refused only where they meet.
        for (labels, values) in recorded(rule, 0, vec![(Labels::from_pairs(metric), values)])? {
            let known = series.entry(labels).or_default();
            for (at, value) in values {
                let number = value.parse::<f64>();
                let number = number.with_context(|| format!("{value:?} is not a number"))?;
                let before = known.insert(milliseconds(at), number);
                ensure!(before.is_none(), EvaluationError::DuplicateSeries);
            }
        }
    }
    let count = series.len();
    let samples = series.into_iter().flat_map(|(series, values)| {
        values.into_iter().map(move |(timestamp_ms, value)| RecordedSample {
            series: series.clone(),
            timestamp_ms,
            start_ms: 0,
            value: ForwardedValue::Float(value),
            exemplars: vec![],
        })
    });
    Ok((count, samples.collect()))
}

/// Selects all that a rule has stored, and perhaps more.
pub(super) fn selector(rule: &RecordingRule) -> Labels {
    let labels = rule.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    Labels::from_pairs(labels.chain([(METRIC_NAME, rule.name.as_str())]))
}
