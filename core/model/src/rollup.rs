//! Rollups: what consecutive samples of a series come to, in the few numbers from which most functions of PromQL
//! follow.
//!
//! ```text
//!  samples      · · · ·│· · · ·│· · · ·│· ·
//!  rollups            ▪       ▪       ▪   ▪     each stands at its end, as a sample stands at its timestamp
//!                      └─ then ┘                one of both, and so of days from hours from minutes
//! ```
//!
//! A sample is a rollup, too. So whoever adds rollups up may be given them in any widths, as long as none lies across an
//! end of the window that is asked for: [`CutGrid`] says where that is.
//!
//! Rules for NaN and for equal values are those of PromQL's functions (`promql/functions.go`), so that results have the
//! same bits wherever nothing is added. What is added depends on the order: such numbers agree within 1e-9.

mod cuts;
mod detailed;
mod distribution;
mod estimated_samples;
mod histograms;
mod late_samples;
mod replicas;
mod samples;
mod series;

pub use cuts::CutGrid;
pub use detailed::DetailedRollup;
pub use distribution::{BUCKETS_MAX, Distribution, SketchBucket, variance};
pub use histograms::HistogramRollup;
pub use replicas::{ReplicaRollup, add_replica};
pub use series::{RolledHistograms, RolledSeries, RolledValues};

use crate::sample::is_stale;
use crate::time::TimestampMs;

/// What consecutive samples of one kind come to: a [`Rollup`] or a [`DetailedRollup`] of numbers, or a [`HistogramRollup`].
pub trait SampleRollup: Clone + Default {
    /// The value of a sample.
    type Sample;

    /// Of samples in ascending order of time, stale markers among them. There are as many values as timestamps.
    #[must_use]
    fn of_samples(timestamps_ms: &[TimestampMs], values: &[Self::Sample]) -> Self;

    /// Of the samples of both, all of `later` being later. It does not matter which of several are joined first.
    #[must_use]
    fn then(&self, later: &Self) -> Self;

    /// How many samples there are.
    fn count(&self) -> u64;

    /// When the first sample and the last one were taken.
    fn times_ms(&self) -> (TimestampMs, TimestampMs);
}

/// What consecutive samples of a series come to. Stale markers are no samples, and leave `is_stale` if they come last.
///
/// Without samples all numbers are 0.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub struct Rollup {
    /// How many samples there are.
    pub count: u64,
    /// When the first one was taken.
    pub first_ms: TimestampMs,
    /// When the last one was taken.
    pub last_ms: TimestampMs,
    /// The first value.
    pub first: f64,
    /// The last value.
    pub last: f64,
    /// All values, added.
    pub sum: f64,
    /// The least value; NaN only when there is nothing else.
    pub min: f64,
    /// The greatest value; NaN only when there is nothing else.
    pub max: f64,
    /// What a counter has lost by resets: the sum of the values before them.
    pub corrections: f64,
    /// How often a value is less than the one before.
    pub resets: u64,
    /// How often a value differs from the one before; NaN equals NaN.
    pub changes: u64,
    /// Whether the series has ended: a stale marker came after all samples.
    pub is_stale: bool,
}

impl Rollup {
    /// Of nothing.
    pub const EMPTY: Self = Self {
        count: 0,
        first_ms: 0,
        last_ms: 0,
        first: 0.0,
        last: 0.0,
        sum: 0.0,
        min: 0.0,
        max: 0.0,
        corrections: 0.0,
        resets: 0,
        changes: 0,
        is_stale: false,
    };

    /// Of one sample, which may be a stale marker.
    #[must_use]
    #[inline]
    pub const fn of(t: TimestampMs, value: f64) -> Self {
        if is_stale(value) {
            return Self { is_stale: true, ..Self::EMPTY };
        }
        Self {
            count: 1,
            first_ms: t,
            last_ms: t,
            first: value,
            last: value,
            // As PromQL adds: the sum of a negative zero is 0.
            sum: value + 0.0,
            min: value,
            max: value,
            ..Self::EMPTY
        }
    }

    /// Of samples in ascending order of time, stale markers among them. There are as many values as timestamps.
    #[must_use]
    #[inline]
    pub fn of_samples(timestamps_ms: &[TimestampMs], values: &[f64]) -> Self {
        samples::roll_up(timestamps_ms, values)
    }

    /// Of the samples of both, all of `later` being later. It does not matter which of several are joined first.
    #[must_use]
    #[inline]
    pub fn then(&self, later: &Self) -> Self {
        if later.count == 0 {
            return Self { is_stale: self.is_stale | later.is_stale, ..*self };
        }
        if self.count == 0 {
            return *later;
        }
        let is_reset = later.first < self.last;
        let is_change = later.first != self.last && !(later.first.is_nan() && self.last.is_nan());
        let corrections = if is_reset { self.corrections + self.last } else { self.corrections };
        let is_less = later.min < self.min || self.min.is_nan();
        let is_more = later.max > self.max || self.max.is_nan();
        // Numbers of a damaged file may be anything.
        let add = |a: u64, b: u64, c: bool| a.saturating_add(b).saturating_add(u64::from(c));
        Self {
            count: add(self.count, later.count, false),
            first_ms: self.first_ms,
            last_ms: later.last_ms,
            first: self.first,
            last: later.last,
            sum: self.sum + later.sum,
            min: if is_less { later.min } else { self.min },
            max: if is_more { later.max } else { self.max },
            corrections: corrections + later.corrections,
            resets: add(self.resets, later.resets, is_reset),
            changes: add(self.changes, later.changes, is_change),
            is_stale: later.is_stale,
        }
    }

    /// The mean of all values; of equal values, exactly that.
    #[must_use]
    pub fn mean(&self) -> f64 {
        let mean = self.sum / self.count as f64;
        if mean < self.min {
            self.min
        } else if mean > self.max {
            self.max
        } else {
            mean
        }
    }

    /// Whether `sum` can replace the compensated sum of the samples: it is finite, and cancellation has cost it at most
    /// ten bits.
    #[must_use]
    #[inline]
    pub fn has_accurate_sum(&self) -> bool {
        // At most this much cancels for each sample. It is not positive if all values have the same sign.
        let cancelled = self.max.min(-self.min);
        self.sum.is_finite() && cancelled * (self.count as f64 / 512.0) <= self.sum.abs()
    }

    /// Whether both have the same numbers, NaN and zeros bit by bit.
    #[must_use]
    pub fn same_bits(&self, other: &Self) -> bool {
        let floats = |it: &Self| {
            [it.first, it.last, it.sum, it.min, it.max, it.corrections].map(f64::to_bits)
        };
        let others =
            |it: &Self| (it.count, it.first_ms, it.last_ms, it.resets, it.changes, it.is_stale);
        floats(self) == floats(other) && others(self) == others(other)
    }
}

impl SampleRollup for Rollup {
    type Sample = f64;

    #[inline]
    fn of_samples(timestamps_ms: &[TimestampMs], values: &[f64]) -> Self {
        Self::of_samples(timestamps_ms, values)
    }

    #[inline]
    fn then(&self, later: &Self) -> Self {
        self.then(later)
    }

    fn count(&self) -> u64 {
        self.count
    }

    fn times_ms(&self) -> (TimestampMs, TimestampMs) {
        (self.first_ms, self.last_ms)
    }
}

#[cfg(test)]
mod tests;
