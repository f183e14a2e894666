//! Compares the totals of one series of a downsampled day with Varve's, and decides whether other data explains a difference.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::calendar::rfc3339;
use model::rollup::{HistogramRollup, SampleRollup as _};
use model::{Day, Rollup, TimestampMs};
use tsdb::ChunkSamples;

use super::compare::{GAP_MS, Value, timestamps, value_at};
use super::{DayOverlap, Yielded};

/// Sums are added in different orders. This is relative to the magnitude of the terms.
const SUM_TOLERANCE: f64 = 1e-9;

/// A series of the source.
#[derive(Debug)]
pub(super) struct Totals {
    pub(super) count: u64,
    /// `None` if PromQL cannot add the samples.
    sum: Option<f64>,
    magnitude: f64,
    /// NaN without floats.
    min: f64,
    max: f64,
    /// The first and last timestamp of each rollup.
    pub(super) windows: Vec<[TimestampMs; 2]>,
    /// The last timestamp and the count of each rollup.
    counts: Vec<(TimestampMs, u64)>,
}

/// What Varve returns for the day; NaN where it returns nothing.
#[derive(Debug, Clone, Copy)]
pub(super) struct StoredTotals {
    pub(super) count: f64,
    pub(super) sum: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

/// How Varve's samples lie among the source's rollups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coverage {
    /// It has nothing for some of them.
    Gap,
    /// It has only the source's timestamps.
    SameTimes,
    /// It has samples of another origin.
    OtherTimes,
}

impl Totals {
    pub(super) fn new(floats: &[Rollup], histograms: &[HistogramRollup]) -> Self {
        let (min, max, windows, counts) = (f64::NAN, f64::NAN, Vec::new(), Vec::new());
        let mut totals =
            Self { count: 0, sum: Some(0.0), magnitude: 0.0, min, max, windows, counts };
        for it in floats.iter().filter(|it| it.count > 0) {
            totals.add(it.count, Some(it.sum), [it.first_ms, it.last_ms]);
            totals.magnitude += it.min.abs().max(it.max.abs());
            (totals.min, totals.max) = (totals.min.min(it.min), totals.max.max(it.max));
        }
        let (has_floats, mut is_custom) = (totals.count > 0, None);
        for it in histograms.iter().filter(|it| it.count > 0) {
            let is_mixed = has_floats
                || *is_custom.get_or_insert(it.first.is_custom()) != it.first.is_custom();
            let sum = it.sum.as_ref().filter(|_| !is_mixed).map(|sum| sum.sum);
            totals.add(it.count, sum, [it.first_ms, it.last_ms]);
        }
        totals
    }

    /// Of raw samples, each of which counts as a window.
    pub(super) fn of_samples(samples: &ChunkSamples) -> Self {
        let histograms: Vec<_> = samples.histograms.iter().cloned().map(Arc::new).collect();
        let totals = Self::new(
            &[Rollup::of_samples(&samples.timestamps_ms, &samples.values)],
            &[HistogramRollup::of_samples(&samples.histogram_timestamps_ms, &histograms)],
        );
        Self { windows: timestamps(samples).into_iter().map(|t| [t, t]).collect(), ..totals }
    }

    fn add(&mut self, count: u64, sum: Option<f64>, window: [TimestampMs; 2]) {
        self.count += count;
        self.sum = self.sum.zip(sum).map(|(a, b)| a + b);
        self.magnitude += sum.unwrap_or(0.0).abs();
        self.windows.push(window);
        self.counts.push((window[1], count));
    }

    /// Describes the first window in which Varve has fewer samples. `stored` has its counts by the end of each window.
    pub(super) fn displaced(
        &self,
        stored: &BTreeMap<TimestampMs, u64>,
        width_ms: i64,
    ) -> Option<String> {
        let mut counts = BTreeMap::<TimestampMs, u64>::new();
        for (last_ms, count) in &self.counts {
            *counts.entry(last_ms + (-last_ms).rem_euclid(width_ms)).or_default() += count;
        }
        counts.into_iter().find_map(|(end_ms, count)| {
            let found = stored.get(&end_ms).copied().unwrap_or(0);
            (found < count).then(|| {
                let end = rfc3339(end_ms);
                format!("the window that ends at {end} has {found} samples in Varve and {count} in the source")
            })
        })
    }

    /// How Varve's totals differ from these.
    pub(super) fn difference(&self, stored: StoredTotals) -> Option<String> {
        let StoredTotals { count, sum, min, max } = stored;
        if self.count == 0 {
            return None;
        }
        if count != self.count as f64 {
            return Some(format!("Varve has {count} samples and the source {}", self.count));
        }
        let differs = |ours: f64, theirs: f64| !ours.is_nan() && ours != theirs;
        let (name, ours, theirs) = match self.sum {
            Some(ours) if !self.has_sum(sum) => ("sum", ours, sum),
            _ if differs(self.min, min) => ("minimum", self.min, min),
            _ if differs(self.max, max) => ("maximum", self.max, max),
            _ => return None,
        };
        Some(format!("the {name} is {theirs} in Varve and {ours} in the source"))
    }

    fn has_sum(&self, theirs: f64) -> bool {
        self.sum.is_none_or(|ours| match ours.is_finite() {
            true => (ours - theirs).abs() <= SUM_TOLERANCE * self.magnitude,
            false => ours == theirs || ours.is_nan() && theirs.is_nan(),
        })
    }

    /// Whether data of another origin explains a difference.
    pub(super) fn is_explained(
        &self,
        stored: StoredTotals,
        coverage: Coverage,
        DayOverlap { has_other_import, yielded, .. }: DayOverlap,
    ) -> bool {
        let (count, has_others) = (self.count as f64, coverage == Coverage::OtherTimes);
        let has_own = has_others && yielded != Yielded::No;
        match coverage {
            Coverage::Gap => false,
            _ if stored.count > count => has_others || yielded == Yielded::Yes,
            _ if stored.count < count => has_own || yielded == Yielded::Yes,
            _ => {
                // The other import may have added the peaks of another replica.
                let is_wider = stored.min <= self.min && stored.max >= self.max;
                has_own || (has_other_import && is_wider && self.has_sum(stored.sum))
            }
        }
    }

    /// `stored` has the first and last sample of each of Varve's rollups.
    pub(super) fn coverage(&self, stored: &ChunkSamples, day: Day, resolution_ms: i64) -> Coverage {
        let (mut stored_ms, mut own_ms) = (timestamps(stored), self.windows.concat());
        stored_ms.retain(|t| !matches!(value_at(stored, *t), Some(Value::Stale)));
        own_ms.sort_unstable();
        let is_covered = |[first_ms, last_ms]: &[TimestampMs; 2]| {
            let start_ms = (first_ms - 1).div_euclid(resolution_ms) * resolution_ms;
            let (from_ms, to_ms) =
                (start_ms.min(last_ms - GAP_MS), (start_ms + resolution_ms).max(first_ms + GAP_MS));
            stored_ms.get(stored_ms.partition_point(|t| *t <= from_ms)).is_some_and(|t| *t <= to_ms)
        };
        if !self.windows.iter().all(is_covered) {
            return Coverage::Gap;
        }
        match stored_ms.iter().any(|t| Day::of(*t) == day && own_ms.binary_search(t).is_err()) {
            true => Coverage::OtherTimes,
            false => Coverage::SameTimes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Coverage::{Gap, OtherTimes, SameTimes};
    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const SAME: StoredTotals = StoredTotals { count: 4.0, sum: 10.0, min: 1.0, max: 4.0 };

    fn two_hours() -> Totals {
        let first = Rollup::of_samples(&[10, HOUR_MS - 10], &[1.0, 4.0]);
        let second = Rollup::of_samples(&[HOUR_MS + 10, 2 * HOUR_MS - 10], &[2.0, 3.0]);
        Totals::new(&[first, second], &[])
    }

    #[test]
    fn count_sum_minimum_and_maximum_are_compared() {
        for (stored, expected) in [
            (StoredTotals { sum: 10.0 + 1e-12, ..SAME }, ""),
            (StoredTotals { count: 8.0, ..SAME }, "Varve has 8 samples and the source 4"),
            (StoredTotals { sum: 11.0, ..SAME }, "the sum is 11 in Varve and 10 in the source"),
            (StoredTotals { min: 2.0, ..SAME }, "the minimum is 2 in Varve and 1 in the source"),
            (StoredTotals { max: 3.0, ..SAME }, "the maximum is 3 in Varve and 4 in the source"),
        ] {
            assert_eq!(two_hours().difference(stored).unwrap_or_default(), expected);
        }
    }

    #[test]
    fn each_window_needs_a_sample() {
        let coverage = |timestamps_ms: Vec<i64>| {
            let values = vec![1.0; timestamps_ms.len()];
            let stored = ChunkSamples { timestamps_ms, values, ..ChunkSamples::default() };
            two_hours().coverage(&stored, Day(0), HOUR_MS)
        };
        assert_eq!(coverage(vec![20, HOUR_MS + 20]), OtherTimes);
        assert_eq!(coverage(vec![20, HOUR_MS - 20]), Gap);
        assert_eq!(coverage(two_hours().windows.concat()), SameTimes);
    }

    #[test]
    fn a_displaced_window_is_found_even_if_varve_has_more_samples_in_all() {
        let displaced = |first: u64, second: u64| {
            two_hours().displaced(&[(HOUR_MS, first), (2 * HOUR_MS, second)].into(), HOUR_MS)
        };
        assert_eq!([displaced(2, 2), displaced(9, 2)], [None, None]);
        let text = displaced(9, 1).unwrap();
        assert!(text.contains("T02:00:00") && text.contains("1 samples in Varve and 2"), "{text}");
    }

    #[test]
    fn own_data_explains_a_difference_but_missing_samples_or_a_lost_peak_do_not() {
        let (fewer, more) =
            (StoredTotals { count: 3.0, ..SAME }, StoredTotals { count: 5.0, ..SAME });
        let (lower, higher) =
            (StoredTotals { max: 3.0, ..SAME }, StoredTotals { max: 9.0, ..SAME });
        for (stored, coverage, expected) in [
            (fewer, OtherTimes, [true, false]),
            (fewer, Gap, [false, false]),
            (more, OtherTimes, [true, true]),
            (lower, OtherTimes, [true, false]),
            (lower, SameTimes, [false, false]),
            (higher, SameTimes, [true, true]),
        ] {
            let found = [Yielded::Yes, Yielded::No].map(|yielded| {
                let overlap = DayOverlap { fills_gaps: true, has_other_import: true, yielded };
                two_hours().is_explained(stored, coverage, overlap)
            });
            assert_eq!(found, expected, "{stored:?} {coverage:?}");
        }
    }
}
