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
        let last = std::mem::replace(&mut self.last, Arc::clone(&later.last));
        self.add_values(&last, &later.first, later.sum.as_deref(), later.corrections.as_ref());
        // Numbers of a damaged file may be anything.
        self.count = self.count.saturating_add(later.count);
        self.resets = self.resets.saturating_add(later.resets);
        self.changes = self.changes.saturating_add(later.changes);
        self.last_ms = later.last_ms;
        self.is_stale = later.is_stale;
    }

    /// Adds the sum and the corrections of later samples, and counts a reset or a change between `last` and `next`.
    fn add_values(
        &mut self,
        last: &Arc<Histogram>,
        next: &Histogram,
        sum: Option<&Histogram>,
        corrections: Option<&Arc<Histogram>>,
    ) {
        let is_reset = next.is_reset_after(last);
        self.resets = self.resets.saturating_add(u64::from(is_reset));
        self.changes = self.changes.saturating_add(u64::from(!next.same_bits(last)));
        self.sum = self.sum.take().zip(sum).and_then(|(sum, more)| added(sum, more));
        for lost in is_reset.then_some(last).into_iter().chain(corrections) {
            self.corrections = match self.corrections.take() {
                Some(corrections) => added(corrections, lost),
                None => Some(Arc::clone(lost)),
            };
        }
        if self.sum.is_none() {
            self.corrections = None;
        }
    }
}

impl SampleRollup for HistogramRollup {
    type Sample = Arc<Histogram>;

    fn of_samples(timestamps_ms: &[TimestampMs], values: &[Arc<Histogram>]) -> Self {
        let is_stale = values.last().is_some_and(|last| last.is_stale());
        let mut live = timestamps_ms.iter().zip(values).filter(|(_, value)| !value.is_stale());
        let Some((t, mut last)) = live.next() else { return Self { is_stale, ..Self::default() } };
        let mut rollup = Self::of(*t, last);
        for (t, value) in live {
            rollup.add_values(last, value, Some(value.as_ref()), None);
            (rollup.count, rollup.last_ms, last) = (rollup.count + 1, *t, value);
        }
        Self { last: Arc::clone(last), is_stale, ..rollup }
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
