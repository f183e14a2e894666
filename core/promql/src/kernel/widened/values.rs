//! What widened windows need of a rollup, whether it holds floats or native histograms.

use std::sync::Arc;

use model::histogram::ResetHint;
use model::rollup::{HistogramRollup, SampleRollup};
use model::{Histogram, Rollup};

use crate::row::Value;

/// A rollup whose values can be scaled and added. Where one is `None`, its histograms cannot be added.
pub(in crate::kernel) trait RollupValues: SampleRollup {
    /// Its counts and times. Its values are valid only if it holds floats.
    fn counts(&self) -> Rollup;

    /// Its first and last sample.
    fn samples(&self) -> [Self::Sample; 2];

    /// A sample as the value of a step.
    fn value(sample: Self::Sample) -> Value;

    /// The sum of its samples.
    fn sum(&self) -> Option<Value>;

    /// The last sample less the first one, plus what resets have taken if it is a counter.
    fn difference(&self, is_counter: bool) -> Option<Value>;

    /// Counts a reset of a counter that was at `lost`.
    fn add_reset(&mut self, lost: &Self::Sample);
}

impl RollupValues for Rollup {
    fn counts(&self) -> Rollup {
        *self
    }

    fn samples(&self) -> [f64; 2] {
        [self.first, self.last]
    }

    fn value(sample: f64) -> Value {
        Value::Number(sample)
    }

    fn sum(&self) -> Option<Value> {
        Some(Value::Number(self.sum))
    }

    fn difference(&self, is_counter: bool) -> Option<Value> {
        let corrections = if is_counter { self.corrections } else { 0.0 };
        Some(Value::Number(self.last - self.first + corrections))
    }

    fn add_reset(&mut self, lost: &f64) {
        self.resets += 1;
        self.corrections += lost;
    }
}

impl RollupValues for HistogramRollup {
    fn counts(&self) -> Rollup {
        let Self { count, first_ms, last_ms, resets, changes, is_stale, .. } = *self;
        Rollup { count, first_ms, last_ms, resets, changes, is_stale, ..Rollup::EMPTY }
    }

    fn samples(&self) -> [Arc<Histogram>; 2] {
        [Arc::clone(&self.first), Arc::clone(&self.last)]
    }

    fn value(sample: Arc<Histogram>) -> Value {
        Value::Histogram(sample)
    }

    fn sum(&self) -> Option<Value> {
        self.sum.clone().map(Value::Histogram)
    }

    fn difference(&self, is_counter: bool) -> Option<Value> {
        let mut difference = Histogram::clone(&self.last);
        difference.sub(&self.first).ok()?;
        if is_counter {
            // Without a sum, the corrections are unknown.
            self.sum.as_ref()?;
            if let Some(corrections) = &self.corrections {
                difference.add(corrections).ok()?;
            }
        }
        difference.hint = ResetHint::Gauge;
        difference.compact(0);
        Some(Value::Histogram(Arc::new(difference)))
    }

    fn add_reset(&mut self, lost: &Arc<Histogram>) {
        self.resets += 1;
        let mut corrections = Histogram::clone(lost);
        if self.corrections.as_ref().is_some_and(|earlier| corrections.add(earlier).is_err()) {
            self.sum = None;
        }
        self.corrections = Some(Arc::new(corrections));
    }
}

/// The sum of `terms`, each multiplied by its weight, divided by `divisor`. `None` if they cannot be added.
pub(super) fn weighted_sum(
    terms: impl Iterator<Item = (Option<Value>, f64)>,
    divisor: f64,
) -> Option<Value> {
    let (mut number, mut histogram) = (0.0, None::<Histogram>);
    for (value, weight) in terms {
        match value? {
            Value::Number(term) => number += term * weight,
            Value::Histogram(term) => {
                let mut term = Arc::unwrap_or_clone(term);
                term.mul(weight);
                if let Some(earlier) = &histogram {
                    term.add(earlier).ok()?;
                }
                histogram = Some(term);
            }
        }
    }
    let Some(mut histogram) = histogram else { return Some(Value::Number(number / divisor)) };
    histogram.div(divisor);
    Some(Value::Histogram(Arc::new(histogram)))
}
