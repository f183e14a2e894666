//! Shares of rollups that a window cuts.
//!
//! ```text
//!  window            (──────────────
//!  rollups     ──────)──│───)──────)──      where samples are no longer kept as finely as a window asks for
//!                     a   b
//! ```
//!
//! What a counter has grown by, its samples and their sum are taken to be spread evenly from the first sample to the last
//! one. Values are not made up: until the last cut the first one counts, since `0.4` is nothing that `up` ever was. So a
//! result is never more than from all rollups that the window touches, and never less than from those inside.
//!
//! Joined again, the shares are the rollup that they were cut from.

mod histograms;

use model::TimestampMs;
use model::rollup::{CutGrid, RolledValues, Rollup, SampleRollup};

/// Rollups that can be cut between their first sample and their last one.
pub(crate) trait Shares: SampleRollup {
    /// What is before a cut, which lies between the first sample and the last one, and what is behind it.
    fn cut_at(&self, cut_ms: TimestampMs) -> (Self, Self);
}

/// What is before a cut, as a share of everything between the first sample and the last one.
#[derive(Debug, Clone, Copy)]
struct Share(f64);

/// Appends `series` until `until_ms` in shares, and what is later as it is: no cut lies inside of that.
pub(crate) fn append<R: Shares>(
    series: &RolledValues<R>,
    cuts: &CutGrid,
    until_ms: TimestampMs,
    out: &mut RolledValues<R>,
) {
    let cut = series.ends_ms.partition_point(|end_ms| *end_ms <= until_ms);
    for (end_ms, rollup) in series.ends_ms[..cut].iter().zip(&series.rollups) {
        append_cut(*end_ms, rollup, cuts, out);
    }
    out.ends_ms.extend_from_slice(&series.ends_ms[cut..]);
    out.rollups.extend_from_slice(&series.rollups[cut..]);
}

/// Appends a rollup that ends at `end_ms`.
fn append_cut<R: Shares>(
    end_ms: TimestampMs,
    rollup: &R,
    cuts: &CutGrid,
    out: &mut RolledValues<R>,
) {
    if rollup.count() == 0 {
        // A stale marker alone, and nobody knows when it came.
        return out.push(end_ms, rollup);
    }
    let mut rest = rollup.clone();
    loop {
        let (first_ms, last_ms) = rest.times_ms();
        match cuts.next(first_ms).filter(|cut_ms| *cut_ms < end_ms) {
            Some(cut_ms) if cut_ms < last_ms => {
                let (before, after) = rest.cut_at(cut_ms);
                out.push(cut_ms, &before);
                rest = after;
            }
            // All samples are before it, although the rollup ends later.
            Some(cut_ms) => return out.push(cut_ms, &rest),
            None => return out.push(end_ms, &rest),
        }
    }
}

impl Share {
    fn before(cut_ms: TimestampMs, (first_ms, last_ms): (TimestampMs, TimestampMs)) -> Self {
        Self((cut_ms - first_ms) as f64 / (last_ms - first_ms) as f64)
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a share of a positive number"
    )]
    fn of(self, all: u64) -> u64 {
        (all as f64 * self.0) as u64
    }

    /// How many of so many samples. The first one is before the cut, and the last one behind it.
    fn of_samples(self, count: u64) -> u64 {
        1 + self.of(count.saturating_sub(2))
    }
}

impl Shares for Rollup {
    fn cut_at(&self, cut_ms: TimestampMs) -> (Self, Self) {
        let Self { last_ms, first, last, .. } = *self;
        let share = Share::before(cut_ms, self.times_ms());
        let count = share.of_samples(self.count);
        let whole = last - first + self.corrections;
        // An imported rollup has negative corrections where its estimated first value looks like a reset. They stay with
        // that value, so that no later share of the counter falls.
        let is_estimate = whole < 0.0 && first >= 0.0 && last >= 0.0;
        let growth = if is_estimate { whole } else { whole * share.0 };
        let sum = self.sum * (count as f64 / self.count as f64);
        let (resets, changes) = (share.of(self.resets), share.of(self.changes));
        let before = Self {
            count,
            last_ms: cut_ms,
            last: first,
            sum,
            corrections: growth,
            resets,
            changes,
            is_stale: false,
            ..*self
        };
        let behind = self.count.saturating_sub(count);
        let after = Self {
            count: behind,
            first_ms: if behind == 1 { last_ms } else { cut_ms + 1 },
            sum: self.sum - sum,
            corrections: self.corrections - growth,
            resets: self.resets - resets,
            changes: self.changes - changes,
            ..*self
        };
        (before, after)
    }
}

#[cfg(test)]
mod tests;
