//! Merges the windows of two replicas, which have scraped the same target at different times.
//!
//! Rollups cannot be deduplicated sample by sample, so each window comes from the replica that has more samples in it. A
//! peak that only the other one has seen is a real value of the target, so it is kept too.

use std::sync::Arc;

use super::{HistogramRollup, RolledValues, Rollup, SampleRollup};
use crate::histogram::{Histogram, ResetHint};
use crate::time::TimestampMs;

/// Two single samples that are no further apart may be one scrape as two replicas have seen it.
const PAIR_MS_MAX: u64 = 150_000;

/// A rollup that can be merged with another replica's.
pub trait ReplicaRollup: SampleRollup {
    /// Takes over the peaks of a rollup of the same window that is dropped.
    fn keep_peaks(&mut self, dropped: &Self);

    /// Adjusts an estimated first value to a `previous` window of another replica, so that no reset is invented or lost.
    fn follow(&mut self, previous: &Self);
}

/// Merges the windows of `other` into those of the same width in `ends_ms` and `rollups`, which win a tie. Returns by how
/// many samples their count has grown. Adding the same windows again changes nothing.
pub fn add_replica<R: ReplicaRollup>(
    ends_ms: &mut Vec<TimestampMs>,
    rollups: &mut Vec<R>,
    other: (&[TimestampMs], &[R]),
) -> u64 {
    let (mut added, mut taken) = (0, Vec::new());
    for (end_ms, candidate) in other.0.iter().zip(other.1) {
        let at = ends_ms.partition_point(|it| it < end_ms);
        if ends_ms.get(at) != Some(end_ms) {
            ends_ms.insert(at, *end_ms);
            rollups.insert(at, candidate.clone());
            added += candidate.count();
            taken.push(at);
            continue;
        }
        let (own, count) = (&mut rollups[at], candidate.count());
        if let Some(both) = joined(own, candidate) {
            (*own, added) = (both, added + count);
        } else if count > own.count() {
            let dropped = std::mem::replace(own, candidate.clone());
            own.keep_peaks(&dropped);
            added += count - dropped.count();
            taken.push(at);
        } else {
            own.keep_peaks(candidate);
        }
    }
    for at in 1..rollups.len() {
        if taken.binary_search(&(at - 1)).is_ok() != taken.binary_search(&at).is_ok() {
            let (earlier, later) = rollups.split_at_mut(at);
            later[0].follow(&earlier[at - 1]);
        }
    }
    added
}

/// Both rollups of a window as one, if one ends before the other begins.
fn joined<R: SampleRollup>(one: &R, other: &R) -> Option<R> {
    let (earlier, later) =
        if one.times_ms() < other.times_ms() { (one, other) } else { (other, one) };
    let (last_ms, first_ms) = (earlier.times_ms().1, later.times_ms().0);
    let near_ms = match (one.count(), other.count()) {
        (0, _) | (_, 0) => return None,
        (1, 1) => PAIR_MS_MAX,
        _ => 0,
    };
    (last_ms < first_ms && last_ms.abs_diff(first_ms) > near_ms).then(|| earlier.then(later))
}

impl<R: ReplicaRollup> RolledValues<R> {
    /// Merges another replica's windows of the same width, as [`add_replica`] does.
    pub fn add_replica(&mut self, other: &Self) {
        add_replica(&mut self.ends_ms, &mut self.rollups, (&other.ends_ms[..], &other.rollups[..]));
    }
}

impl ReplicaRollup for Rollup {
    fn keep_peaks(&mut self, dropped: &Self) {
        // A different constant is no peak, and a single sample cannot have one.
        let is_constant = dropped.count == self.count && dropped.min == dropped.max;
        if self.count < 2 || dropped.count == 0 || is_constant {
            return;
        }
        // On a slope, the extreme of one replica is further out only because of the time of its scrapes.
        let is_slope = |own: f64, theirs: f64| {
            let ends = [(self.first, dropped.first), (self.last, dropped.last)];
            self.min < self.max && ends.contains(&(own, theirs))
        };
        let min = if is_slope(self.min, dropped.min) { self.min } else { dropped.min };
        let max = if is_slope(self.max, dropped.max) { self.max } else { dropped.max };
        (self.min, self.max) = (self.min.min(min), self.max.max(max));
    }

    fn follow(&mut self, previous: &Self) {
        // The first value of a window with a reset is taken from the replica's own previous window.
        let is_estimate = self.resets > 0 && self.first > self.min;
        if is_estimate && previous.count > 0 && (self.first..=self.max).contains(&previous.last) {
            self.first = previous.last;
        }
    }
}

impl ReplicaRollup for HistogramRollup {
    fn keep_peaks(&mut self, _dropped: &Self) {}

    /// The replicas may have noticed one reset in different windows.
    fn follow(&mut self, previous: &Self) {
        if self.first.hint != ResetHint::NotReset || previous.count == 0 {
            return;
        }
        if 2.0 * self.first.count < previous.last.count {
            let first = Arc::new(Histogram { hint: ResetHint::Unknown, ..(*self.first).clone() });
            if self.count == 1 {
                *self = Self { is_stale: self.is_stale, ..Self::of(self.first_ms, &first) };
            }
            self.first = first;
            return;
        }
        let Some(corrections) = self.corrections.as_deref().filter(|_| self.count > 1) else {
            return;
        };
        // The window keeps its own increase, from the other replica's last value.
        let mut moved = corrections.clone();
        if moved.add(&previous.last).is_ok() && moved.sub(&self.first).is_ok() {
            self.corrections = Some(Arc::new(moved));
            let first = Histogram { hint: ResetHint::NotReset, ..(*previous.last).clone() };
            self.first = Arc::new(first);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rollup::RolledSeries;

    const HOUR_MS: i64 = 3_600_000;

    /// The hours of a replica that scrapes in these minutes.
    fn hours(
        minutes: impl IntoIterator<Item = i64>,
        offset_ms: i64,
        value: impl Fn(i64) -> i64,
    ) -> RolledSeries {
        let mut rolled = RolledSeries::default();
        for t in minutes.into_iter().map(|minute| minute * 60_000 + offset_ms) {
            rolled.push((t / HOUR_MS + 1) * HOUR_MS, &Rollup::of(t, value(t / 1000) as f64));
        }
        rolled
    }

    fn merged(one: &RolledSeries, other: &RolledSeries) -> RolledSeries {
        let mut all = one.clone();
        all.add_replica(other);
        all
    }

    #[test]
    fn the_fuller_window_wins_in_either_order_and_keeps_the_peak_of_the_other() {
        let value = |s| if s == 305 { 100 } else { 1 };
        let (partial, full) =
            (hours((0..10).chain(170..180), 5_000, value), hours(0..180, 9_000, value));
        let mut expected = full.clone();
        expected.rollups[0].max = 100.0;
        assert_eq!(
            [merged(&partial, &full), merged(&full, &partial)],
            [expected.clone(), expected]
        );
    }

    #[test]
    fn a_slope_is_no_peak_and_separate_parts_of_a_window_are_joined() {
        let of = |minutes: std::ops::Range<i64>, offset_ms| hours(minutes, offset_ms, |s| s);
        assert_eq!(merged(&of(0..60, 5_000), &of(0..60, 9_000)), of(0..60, 5_000));
        assert_eq!(merged(&of(30..60, 1), &of(0..30, 1)), of(0..60, 1));
    }

    #[test]
    fn a_change_of_the_replica_invents_no_reset() {
        let value = |s| s % 5_400;
        let mut other = hours(60..120, 9_000, value);
        other.rollups[0].first = 600.0;
        let both = merged(&hours(0..60, 5_000, value), &other);
        let all = both.rollups[0].then(&both.rollups[1]);
        assert_eq!((all.resets, all.corrections), (1, 5_349.0));
    }

    #[test]
    fn a_reset_of_a_histogram_counts_once_in_whichever_window_the_replicas_have_it() {
        let increase = |one: [f64; 2], other: [f64; 2]| {
            let window = |t, counts: [f64; 2]| {
                let mut values = counts.map(|count| Histogram { count, ..Histogram::default() });
                values[0].hint = ResetHint::NotReset;
                HistogramRollup::of_samples(&[t, t + 1], &values.map(Arc::new))
            };
            let (previous, mut next) = (window(1, one), window(3, other));
            next.follow(&previous);
            let all = previous.then(&next);
            all.last.count - all.first.count + all.corrections.map_or(0.0, |it| it.count)
        };
        assert_eq!(increase([90.0, 1.0], [95.0, 7.0]), 8.0);
        assert_eq!(increase([90.0, 95.0], [2.0, 7.0]), 12.0);
    }

    proptest! {
        #[test]
        fn no_window_shrinks_and_adding_again_changes_nothing(
            sides in prop::array::uniform2(prop::collection::btree_set(0_i64..300, 0..60)),
        ) {
            let [one, other] = sides.map(|minutes| hours(minutes, 1, |s| s % 700));
            let both = merged(&one, &other);
            for side in [&one, &other] {
                for (end_ms, own) in side.ends_ms.iter().zip(&side.rollups) {
                    let at = both.ends_ms.binary_search(end_ms).unwrap();
                    prop_assert!(both.rollups[at].count >= own.count);
                }
            }
            prop_assert_eq!(merged(&both, &other), both);
        }
    }
}
