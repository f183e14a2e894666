//! Samples that stand for a rollup where only samples can be sent, as in remote read and exports.
//!
//! ```text
//!  max           ○
//!  first    ●               ○              ● are real; ○ are estimated
//!                                    ●     last
//!  min                 ○         ○
//! ```
//!
//! Prometheus adds the value before each decrease to a counter's increase. So the estimates are peaks that add up to the
//! rollup's corrections, and that stay within its extremes. The first and the last sample are real, so the increase across
//! rollups is right, too. Estimates depend only on their rollup, so reads of adjacent ranges fit together.
//!
//! A gauge that falls at every other sample would need as many estimates as it had samples. It keeps only its extremes.

use std::sync::Arc;

use super::{HistogramRollup, Rollup};
use crate::histogram::{Histogram, ResetHint};
use crate::time::TimestampMs;

/// Any series keeps its increase if it has at most so many decreases in a rollup.
const GAUGE_RESETS_MAX: u64 = 4;

/// The same for a counter. It also bounds the work for a damaged rollup.
const COUNTER_RESETS_MAX: u64 = 10_000;

/// A series with fewer samples for each decrease is noise, not a counter.
const SAMPLES_PER_RESET_MIN: u64 = 3;

/// The relative error of corrections that is due to the order of additions.
const TOLERANCE: f64 = 1e-10;

impl Rollup {
    /// Ascending samples between the first and the last one. Together with these two, they have the rollup's minimum and
    /// maximum, and also its increase unless it is a gauge that falls often.
    #[must_use]
    pub fn estimated_samples(&self) -> Vec<(TimestampMs, f64)> {
        let Self { first, last, min, max, .. } = *self;
        let span_ms = self.last_ms.saturating_sub(self.first_ms);
        if span_ms < 2 || min.is_nan() || (first == min && last == max && self.corrections == 0.0) {
            return vec![];
        }
        let room = usize::try_from(span_ms).unwrap_or(usize::MAX);
        let values = match self.values_with_increase().filter(|values| values.len() <= room) {
            Some(values) => values.get(1..values.len() - 1).unwrap_or_default().to_vec(),
            None => {
                let extremes = if first < last { [min, max] } else { [max, min] };
                extremes
                    .into_iter()
                    .filter(|it| *it != first && *it != last)
                    .take(room - 1)
                    .collect()
            }
        };
        let step_ms = span_ms / i64::try_from(values.len() + 1).unwrap_or(i64::MAX);
        values.into_iter().zip(1..).map(|(value, i)| (self.first_ms + i * step_ms, value)).collect()
    }

    /// Whether its decreases are rare, and at least one of them may be a restart from zero.
    fn resembles_counter(&self) -> bool {
        (0.0..=self.max / 2.0).contains(&self.min)
            && self.resets <= self.count / SAMPLES_PER_RESET_MIN
    }

    /// Values from the first to the last one that have the same extremes and corrections.
    fn values_with_increase(&self) -> Option<Vec<f64>> {
        let resets_max = match self.resembles_counter() {
            true => {
                (self.count / SAMPLES_PER_RESET_MIN).clamp(GAUGE_RESETS_MAX, COUNTER_RESETS_MAX)
            }
            false => GAUGE_RESETS_MAX,
        };
        let with = |resets: u64| {
            let least_peak = if self.last == self.max { self.first } else { self.max };
            let plain = || self.values(&[self.first], least_peak, resets);
            // A decrease across NaN is no reset. Only a rollup that had NaN gets one.
            let hidden =
                || self.values(&[self.first, f64::NAN, self.max, f64::NAN], self.min, resets);
            (resets <= resets_max)
                .then(plain)
                .flatten()
                .or_else(|| (resets <= resets_max && self.sum.is_nan()).then(hidden).flatten())
        };
        // The resets of an imported rollup are an estimate, and may be too few.
        let fewest = || (0..=resets_max).find(|it| *it as f64 * self.max >= self.corrections);
        with(self.resets).or_else(|| with(fewest()?))
    }

    /// `start`, so many peaks, the minimum and the last value, if these reproduce the rollup.
    fn values(&self, start: &[f64], least_first_peak: f64, resets: u64) -> Option<Vec<f64>> {
        let Self { min, max, corrections, .. } = *self;
        let (peaks, is_counter) = (resets as f64, self.resembles_counter());
        let mut previous = (corrections / peaks).max(least_first_peak).min(max);
        let mut values = start.to_vec();
        values.extend((resets > 0).then_some(previous));
        // The other peaks of a gauge descend evenly around their mean, so that a falling line stays one.
        let mean = (corrections - previous) / (peaks - 1.0);
        let step = 2.0 * (mean - min).min(max - mean) / peaks;
        let step = if is_counter || !step.is_finite() { 0.0 } else { step };
        for i in 1..resets {
            let peak = (mean + step * (peaks / 2.0 - i as f64)).max(min).min(max);
            values.extend((is_counter || peak >= previous).then_some(min));
            values.push(peak);
            previous = peak;
        }
        values.extend([min, self.last]);
        values.dedup_by(|a, b| a.to_bits() == b.to_bits());
        self.is_reproduced_by(&values).then_some(values)
    }

    fn is_reproduced_by(&self, values: &[f64]) -> bool {
        let Self { first, last, min, max, corrections, .. } = *self;
        let found = values.iter().fold(Self::EMPTY, |before, it| before.then(&Self::of(0, *it)));
        let finite = [first, last, min, max, corrections].into_iter().filter(|it| it.is_finite());
        let tolerance = TOLERANCE * finite.map(f64::abs).fold(0.0, f64::max);
        (found.min, found.max) == (min, max)
            && (found.corrections == corrections
                || (found.corrections - corrections).abs() <= tolerance)
    }
}

impl HistogramRollup {
    /// Ascending samples between the first and the last one, with which a counter has the rollup's increase: all resets become
    /// one, at the time that keeps the rate of observations constant.
    #[must_use]
    pub fn estimated_samples(&self) -> Vec<(TimestampMs, Arc<Histogram>)> {
        let Self { first, last, first_ms, last_ms, corrections: Some(corrections), .. } = self
        else {
            return vec![];
        };
        let span_ms = last_ms.saturating_sub(*first_ms);
        let is_gauge = [first, last, corrections].iter().any(|it| it.hint == ResetHint::Gauge);
        let peak = Histogram { hint: ResetHint::Unknown, ..corrections.compacted() };
        if span_ms < 3 || is_gauge || peak.is_reset_after(first) {
            return vec![];
        }
        let empty = Histogram {
            hint: ResetHint::Reset,
            schema: last.schema,
            zero_threshold: last.zero_threshold,
            custom_bounds: Arc::clone(&last.custom_bounds),
            ..Histogram::default()
        };
        let before = peak.count - first.count;
        #[expect(clippy::cast_possible_truncation, reason = "it saturates, and is clamped")]
        let offset_ms = (span_ms as f64 * before / (before + last.count)) as i64;
        let peak_ms = first_ms + offset_ms.clamp(1, span_ms - 2);
        vec![(peak_ms, Arc::new(peak)), (peak_ms + 1, Arc::new(empty))]
    }
}

#[cfg(test)]
mod tests;
