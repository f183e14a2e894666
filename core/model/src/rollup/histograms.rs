//! Rollups of native histograms: the numbers of a [`Rollup`](super::Rollup) but the least and the greatest, with
//! histograms as values.
//!
//! Histograms of different layouts add up to one of the coarser layout, as PromQL adds them. With custom buckets and without
//! them they do not, and then nothing is known but single ones.

use std::sync::Arc;

use super::SampleRollup;
use crate::chunk::histogram::BUCKETS_MAX;
use crate::histogram::{Histogram, SCHEMA_MIN};
use crate::time::TimestampMs;

/// What consecutive native histograms of a series come to. Stale markers are no samples, and leave `is_stale` if they come
/// last.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct HistogramRollup {
    /// How many samples there are.
    pub count: u64,
    /// When the first one was taken.
    pub first_ms: TimestampMs,
    /// When the last one was taken.
    pub last_ms: TimestampMs,
    /// The first value.
    pub first: Arc<Histogram>,
    /// The last value.
    pub last: Arc<Histogram>,
    /// All values, added; `None` if some have custom buckets and others do not.
    pub sum: Option<Arc<Histogram>>,
    /// What a counter has lost by resets: the values before them, added; `None` without a reset, and without a sum.
    pub corrections: Option<Arc<Histogram>>,
    /// How often the counter was reset.
    pub resets: u64,
    /// How often a value differs from the one before.
    pub changes: u64,
    /// Whether the series has ended: a stale marker came after all samples.
    pub is_stale: bool,
}

impl HistogramRollup {
    /// Of one sample, which may be a stale marker.
    #[must_use]
    pub fn of(t: TimestampMs, value: &Arc<Histogram>) -> Self {
        if value.is_stale() {
            return Self { is_stale: true, ..Self::default() };
        }
        Self {
            count: 1,
            first_ms: t,
            last_ms: t,
            first: Arc::clone(value),
            last: Arc::clone(value),
            sum: Some(Arc::clone(value)),
            corrections: None,
            resets: 0,
            changes: 0,
            is_stale: false,
        }
    }

    /// Adds what came later. It does not matter which of several are joined first.
    fn append(&mut self, later: &Self) {
        if later.count == 0 {
            self.is_stale |= later.is_stale;
            return;
        }
        if self.count == 0 {
            self.clone_from(later);
            return;
        }
        let is_reset = later.first.is_reset_after(&self.last);
        let is_change = !later.first.same_bits(&self.last);
        self.sum = match (self.sum.take(), &later.sum) {
            (Some(sum), Some(more)) => added(sum, more),
            _ => None,
        };
        let lost = is_reset.then(|| Arc::clone(&self.last));
        for lost in lost.iter().chain(&later.corrections) {
            self.corrections = match self.corrections.take() {
                Some(corrections) => added(corrections, lost),
                None => Some(Arc::clone(lost)),
            };
        }
        if self.sum.is_none() {
            self.corrections = None;
        }
        // Numbers of a damaged file may be anything.
        let add = |a: u64, b: u64, c: bool| a.saturating_add(b).saturating_add(u64::from(c));
        self.count = add(self.count, later.count, false);
        self.resets = add(self.resets, later.resets, is_reset);
        self.changes = add(self.changes, later.changes, is_change);
        self.last_ms = later.last_ms;
        self.last = Arc::clone(&later.last);
        self.is_stale = later.is_stale;
    }
}

impl SampleRollup for HistogramRollup {
    type Sample = Arc<Histogram>;

    fn of_samples(timestamps_ms: &[TimestampMs], values: &[Arc<Histogram>]) -> Self {
        let mut samples = timestamps_ms.iter().zip(values).map(|(t, value)| Self::of(*t, value));
        let Some(mut rollup) = samples.next() else { return Self::default() };
        samples.for_each(|sample| rollup.append(&sample));
        rollup
    }

    fn then(&self, later: &Self) -> Self {
        let mut joined = self.clone();
        joined.append(later);
        joined
    }

    fn count(&self) -> u64 {
        self.count
    }

    fn times_ms(&self) -> (TimestampMs, TimestampMs) {
        (self.first_ms, self.last_ms)
    }
}

/// The sum of two histograms; `None` if they do not add up.
fn added(mut total: Arc<Histogram>, more: &Histogram) -> Option<Arc<Histogram>> {
    let sum = Arc::make_mut(&mut total);
    sum.add(more).ok()?;
    // Each may have as many buckets as can be stored, and others than the one before.
    let is_large = |sum: &Histogram| {
        sum.positive.counts.len().max(sum.negative.counts.len()) > BUCKETS_MAX / 2
    };
    while is_large(sum) && sum.schema > SCHEMA_MIN {
        sum.reduce_resolution(sum.schema - 1).ok()?;
    }
    Some(total)
}

#[cfg(test)]
mod tests;
