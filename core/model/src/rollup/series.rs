//! The rollups of one series.

use super::{CutGrid, HistogramRollup, Rollup, SampleRollup};
use crate::time::TimestampMs;

/// The rollups of one series: of its numbers.
pub type RolledSeries = RolledValues<Rollup>;

/// The same of its native histograms.
pub type RolledHistograms = RolledValues<HistogramRollup>;

/// Rollups of the samples of one kind that a series has, in order of time.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct RolledValues<R> {
    /// Where each one ends: at its last sample or later, and before the first sample of the next one. Ascending.
    pub ends_ms: Vec<TimestampMs>,
    /// As many as there are ends.
    pub rollups: Vec<R>,
}

impl<R: SampleRollup> RolledValues<R> {
    /// Forgets all rollups and keeps the buffers.
    pub fn clear(&mut self) {
        self.ends_ms.clear();
        self.rollups.clear();
    }

    /// Appends a rollup, or joins it with the last one if that ends at the same time.
    #[inline]
    pub fn push(&mut self, end_ms: TimestampMs, rollup: &R) {
        match self.rollups.last_mut() {
            Some(last) if self.ends_ms.last() == Some(&end_ms) => *last = last.then(rollup),
            _ => {
                self.ends_ms.push(end_ms);
                self.rollups.push(rollup.clone());
            }
        }
    }

    /// Appends the rollups of samples, each from one cut to the next. The samples of a series may come in several calls.
    /// What is behind the last cut ends with its last sample.
    pub fn roll_up(&mut self, timestamps_ms: &[TimestampMs], values: &[R::Sample], cuts: &CutGrid) {
        self.roll_up_by(R::of_samples, timestamps_ms, values, cuts);
    }

    /// As [`Self::roll_up`], with what `of` makes of samples.
    pub fn roll_up_by(
        &mut self,
        of: impl Fn(&[TimestampMs], &[R::Sample]) -> R,
        timestamps_ms: &[TimestampMs],
        values: &[R::Sample],
        cuts: &CutGrid,
    ) {
        let (mut t, mut v, mut count) = (timestamps_ms, values, 0);
        while let ([first_ms, ..], [.., last_ms]) = (t, t) {
            let end_ms = cuts.next(*first_ms).unwrap_or(*last_ms);
            count = count_until(t, end_ms, count);
            self.push(end_ms, &of(&t[..count], &v[..count]));
            (t, v) = (&t[count..], &v[count..]);
        }
    }
}

/// How many of the first timestamps are not after `end_ms`. Samples are mostly regular, so that it is `expected` again.
#[inline]
fn count_until(t: &[TimestampMs], end_ms: TimestampMs, expected: usize) -> usize {
    let is_inside = |i: usize| t.get(i).is_some_and(|t| *t <= end_ms);
    let is_right = expected > 0 && is_inside(expected - 1) && !is_inside(expected);
    if is_right { expected } else { t.partition_point(|t| *t <= end_ms) }
}
