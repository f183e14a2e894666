//! Prepares a partly downsampled series for a function that reads samples.
//!
//! The source yields the raw samples, all rollups, and each rollup's first and last sample. Here the rollups replace these two
//! wherever more samples have expired, so that nothing counts twice.

use std::ops::Range;

use model::TimestampMs;
use model::rollup::{CutGrid, DetailedRollup, RolledValues, SampleRollup};

use crate::kernel::mixed::AllTimes;
use crate::kernel::widened::{Period, RollupValues};
use crate::source::{SeriesRollups, SeriesSamples};

/// The rollups of one kind whose samples have expired, and the samples outside them.
#[derive(Debug)]
pub(super) struct Divided<'a, R> {
    /// Each rollup, after the positions of the samples that come before it.
    rollups: Vec<(Range<usize>, &'a R)>,
    /// The positions of the samples after the last rollup.
    rest: Range<usize>,
}

/// The floats of a series, as a function of their distribution reads them.
#[derive(Debug, Default)]
pub(super) struct WeightedFloats {
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    rollups: RolledValues<DetailedRollup>,
}

impl<'a, R: SampleRollup> Divided<'a, R> {
    /// `timestamps_ms` are those of the samples in `read`, without stale markers.
    pub(super) fn new(timestamps_ms: &[TimestampMs], rollups: &'a [R], read: Period) -> Self {
        let mut divided = Self { rollups: vec![], rest: 0..timestamps_ms.len() };
        for rollup in rollups {
            let (first_ms, last_ms) = rollup.times_ms();
            let rest = &timestamps_ms[divided.rest.clone()];
            let before = rest.partition_point(|t| *t < first_ms);
            let inside = rest[before..].iter().take_while(|t| **t <= last_ms).count();
            // A retention override keeps the samples of some series. Those outside `read` are not known.
            let is_partly_read = !read.contains(first_ms) || !read.contains(last_ms);
            let mut inner = rest[before..before + inside].iter();
            let is_kept = inside as u64 >= rollup.count()
                || (is_partly_read && inner.any(|t| ![first_ms, last_ms].contains(t)));
            if rollup.count() > 2 && !is_kept {
                let start = divided.rest.start;
                divided.rollups.push((start..start + before, rollup));
                divided.rest.start += before + inside;
            }
        }
        divided
    }

    pub(super) const fn has_rollups(&self) -> bool {
        !self.rollups.is_empty()
    }

    /// Whether a sample in `window` may have expired.
    pub(super) fn overlaps(&self, window: Period) -> bool {
        let next = self.rollups.partition_point(|(_, it)| it.times_ms().1 <= window.after_ms);
        self.rollups.get(next).is_some_and(|(_, it)| it.times_ms().0 <= window.until_ms)
    }

    /// The positions of each run of samples, with the rollup that follows it.
    fn parts(&self) -> impl Iterator<Item = (Range<usize>, Option<&'a R>)> {
        let rolled = self.rollups.iter().map(|(before, rollup)| (before.clone(), Some(*rollup)));
        rolled.chain([(self.rest.clone(), None)])
    }
}

impl<R: RollupValues> Divided<'_, R> {
    /// The whole series as rollups. Its samples are rolled up between `cuts`, with the resets that their start timestamps show.
    pub(super) fn rolled_up(
        &self,
        times: AllTimes<'_>,
        values: &[R::Sample],
        cuts: &CutGrid,
    ) -> RolledValues<R> {
        let t = times.timestamps_ms;
        let of = |positions: Range<usize>| R::of_samples(&t[positions.clone()], &values[positions]);
        let mut rolled = RolledValues { ends_ms: vec![], rollups: vec![] };
        for (mut rest, rollup) in self.parts() {
            while let Some(last) = rest.clone().next_back() {
                let start = rest.start;
                let end_ms = cuts.next(t[start]).map_or(t[last], |cut_ms| cut_ms.min(t[last]));
                let next = (start + 1..rest.end).find(|i| t[*i] > end_ms || times.restarts_at(*i));
                rest.start = next.unwrap_or(rest.end);
                let mut piece = of(start..rest.start);
                // Joining rollups finds a reset only by a decrease.
                if times.restarts_at(start) && of(start - 1..start + 1).counts().resets == 0 {
                    piece.add_reset(&values[start - 1]);
                }
                rolled.push(end_ms, &piece);
            }
            if let Some(rollup) = rollup {
                rolled.push(rollup.times_ms().1, rollup);
            }
        }
        rolled
    }
}

impl WeightedFloats {
    /// `live` has no stale markers. `None` if it needs no change.
    pub(super) fn new(live: &SeriesSamples<'_>, read: Period) -> Option<Self> {
        let divided = Divided::new(live.timestamps_ms, live.rollups.rollups, read);
        if !divided.has_rollups() {
            return None;
        }
        let mut floats = Self::default();
        let mut distributed = live.detailed_rollups.rollups.iter().peekable();
        for (positions, rollup) in divided.parts() {
            floats.timestamps_ms.extend_from_slice(&live.timestamps_ms[positions.clone()]);
            floats.values.extend_from_slice(&live.values[positions]);
            let last_ms = rollup.map_or(TimestampMs::MAX, |it| it.last_ms);
            while let Some(it) = distributed.next_if(|it| it.rollup.last_ms <= last_ms) {
                floats.rollups.push(it.rollup.last_ms, it);
            }
            // The same rollup may have come with its distribution.
            if let Some(rollup) = rollup.filter(|_| floats.rollups.ends_ms.last() != Some(&last_ms))
            {
                floats.rollups.push(last_ms, &DetailedRollup::from(*rollup));
            }
        }
        Some(floats)
    }

    /// `samples` with these floats.
    pub(super) fn instead_of<'a>(&'a self, samples: SeriesSamples<'a>) -> SeriesSamples<'a> {
        let RolledValues { ends_ms, rollups } = &self.rollups;
        SeriesSamples {
            timestamps_ms: &self.timestamps_ms,
            values: &self.values,
            starts_ms: &[],
            detailed_rollups: SeriesRollups { ends_ms, rollups },
            ..samples
        }
    }
}
