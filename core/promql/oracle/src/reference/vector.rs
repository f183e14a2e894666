//! The values that expressions pass to each other at one step.

use std::sync::Arc;

use promql::ast::RangeExtension;

use super::rate::SampleTime;
use crate::engine::SampleValue;
use crate::histogram::FloatHistogram;
use crate::labels::LabelSet;

/// One sample of an instant vector.
#[derive(Debug, Clone)]
pub(super) struct Sample {
    pub(super) labels: LabelSet,
    pub(super) value: SampleValue,
    /// The step's time; a selector's own samples have theirs.
    pub(super) timestamp_ms: i64,
    /// Since when the counter counts; 0 when unknown.
    pub(super) start_ms: i64,
    /// The metric name is only here until the query is done.
    pub(super) drops_name: bool,
}

/// A float of a window.
#[derive(Debug, Clone, Copy)]
pub(super) struct FloatPoint {
    pub(super) t: i64,
    pub(super) v: f64,
    pub(super) start_ms: i64,
}

/// A histogram of a window.
#[derive(Debug, Clone)]
pub(super) struct HistogramPoint {
    pub(super) t: i64,
    pub(super) h: Arc<FloatHistogram>,
    pub(super) start_ms: i64,
}

/// One series of a range vector at one step: what lies in `(start_ms, end_ms]`, and around it if
/// the selector is extended.
#[derive(Debug, Clone)]
pub(super) struct Window {
    pub(super) labels: LabelSet,
    pub(super) floats: Vec<FloatPoint>,
    pub(super) histograms: Vec<HistogramPoint>,
    pub(super) start_ms: i64,
    pub(super) end_ms: i64,
    pub(super) extension: Option<RangeExtension>,
    /// As of a [`Sample`].
    pub(super) drops_name: bool,
}

impl Sample {
    pub(super) const fn new(labels: LabelSet, value: SampleValue, timestamp_ms: i64) -> Self {
        Self { labels, value, timestamp_ms, start_ms: 0, drops_name: false }
    }

    /// A number without labels.
    pub(super) fn scalar(value: f64, timestamp_ms: i64) -> Self {
        Self::new(LabelSet::default(), SampleValue::Float(value), timestamp_ms)
    }

    pub(super) fn name(&self) -> &str {
        self.labels.metric_name()
    }
}

impl FloatPoint {
    pub(super) const fn time(&self) -> SampleTime {
        SampleTime { t: self.t, start_ms: self.start_ms }
    }
}

impl HistogramPoint {
    pub(super) const fn time(&self) -> SampleTime {
        SampleTime { t: self.t, start_ms: self.start_ms }
    }
}

impl Window {
    pub(super) fn name(&self) -> &str {
        self.labels.metric_name()
    }

    /// The width in seconds.
    pub(super) fn seconds(&self) -> f64 {
        seconds(self.end_ms - self.start_ms)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.floats.is_empty() && self.histograms.is_empty()
    }

    /// The times of all floats, then of all histograms.
    pub(super) fn times(&self) -> Vec<SampleTime> {
        let histograms = self.histograms.iter().map(HistogramPoint::time);
        self.floats.iter().map(FloatPoint::time).chain(histograms).collect()
    }

    /// All samples in the order of their times.
    pub(super) fn samples(&self) -> Vec<(SampleTime, SampleValue)> {
        let floats = self.floats.iter().map(|it| (it.time(), SampleValue::Float(it.v)));
        let histograms = self.histograms.iter();
        let histograms =
            histograms.map(|it| (it.time(), SampleValue::Histogram(Arc::clone(&it.h))));
        let mut samples: Vec<(SampleTime, SampleValue)> = floats.chain(histograms).collect();
        samples.sort_by_key(|(time, _)| time.t);
        samples
    }
}

/// Whether a label is about the metric, not about the series: such labels go with the name.
pub(super) fn is_metadata(name: &str) -> bool {
    matches!(name, "__name__" | "__type__" | "__unit__")
}

/// Milliseconds as seconds.
#[expect(clippy::cast_precision_loss, reason = "Prometheus computes with floats, too")]
pub(crate) fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}
