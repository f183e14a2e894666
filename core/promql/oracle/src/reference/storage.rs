//! Series in memory, as Prometheus' head would give them back.
//!
//! A head does not keep a histogram's counter reset hint: it starts a new chunk at each reset and
//! at each change of kind, and says `unknown` for the first sample of a chunk and `not reset` for
//! the others (`tsdb/chunkenc/histogram_meta.go`).

use std::collections::BTreeMap;

use crate::engine::{Point, SampleValue, Series, is_stale};
use crate::histogram::{CounterResetHint, FloatHistogram};
use crate::labels::{LabelSet, Matchers};

/// All series, sorted by labels.
#[derive(Debug, Default)]
pub(super) struct Storage {
    series: BTreeMap<LabelSet, Vec<Point>>,
}

impl Storage {
    /// Appends samples to a series.
    pub(super) fn append(&mut self, series: &Series) -> Result<(), String> {
        let points = self.series.entry(series.labels.clone()).or_default();
        for point in &series.points {
            let last = points.last();
            if last.is_some_and(|last| last.timestamp_ms >= point.timestamp_ms) {
                let (labels, t) = (&series.labels, point.timestamp_ms);
                return Err(format!("{labels}: out of order sample at {t} ms"));
            }
            let value = with_hint(last.map(|last| &last.value), &point.value);
            points.push(Point { value, ..point.clone() });
        }
        Ok(())
    }

    /// The series that satisfy all matchers.
    pub(super) fn select(&self, matchers: &Matchers) -> Vec<(&LabelSet, &[Point])> {
        let series = self.series.iter().map(|(labels, points)| (labels, points.as_slice()));
        series.filter(|(labels, _)| matchers.matches(labels)).collect()
    }
}

/// `value` with the hint that a head would return after `last`.
fn with_hint(last: Option<&SampleValue>, value: &SampleValue) -> SampleValue {
    let SampleValue::Histogram(histogram) = value else { return value.clone() };
    if value.is_stale() || histogram.counter_reset_hint == CounterResetHint::Gauge {
        return value.clone();
    }
    let counter_reset_hint = match last {
        Some(SampleValue::Histogram(last)) if continues(last, histogram) => {
            CounterResetHint::NotCounterReset
        }
        _ => CounterResetHint::Unknown,
    };
    FloatHistogram { counter_reset_hint, ..FloatHistogram::clone(histogram) }.into()
}

/// Whether a counter's sample goes into the chunk of the one before it. That it was not reset is not
/// taken on trust.
fn continues(last: &FloatHistogram, next: &FloatHistogram) -> bool {
    let unknown = CounterResetHint::Unknown;
    last.counter_reset_hint != CounterResetHint::Gauge
        && next.counter_reset_hint != CounterResetHint::CounterReset
        && !is_stale(last.sum)
        && last.schema == next.schema
        && last.zero_threshold.to_bits() == next.zero_threshold.to_bits()
        && last.custom_values == next.custom_values
        && !FloatHistogram { counter_reset_hint: unknown, ..next.clone() }.detect_reset(last)
}
