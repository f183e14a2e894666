//! Start timestamps of floats that are not sealed yet: since when each of them has been counted.
//!
//! Most series have none, and one that has some keeps the same for hours, so they stand beside the
//! open chunks and not in them: as runs of samples, by time. A sealed chunk carries its runs in front
//! of it (`docs/internals/formats/chunk.md`).

use model::TimestampMs;
use model::codec::FieldReader;
use model::varint::{put_uvarint, put_varint};
use smallvec::SmallVec;

use crate::dirty_pages::DirtyPages;
use crate::ref_map::RefMap;

/// Samples that have been counted since the same moment: those from one timestamp to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StartRun {
    /// The first one's timestamp.
    pub(crate) from_ms: TimestampMs,
    /// The last one's.
    pub(crate) to_ms: TimestampMs,
    /// Since when; never 0, which stands for "not known".
    pub(crate) start_ms: TimestampMs,
}

/// The runs of one series.
#[derive(Debug, Default, Clone)]
pub(crate) struct SeriesStarts {
    /// Of the samples that came in order: those of the open chunk, and of the newest sample once its
    /// chunk is sealed.
    pub(crate) open: SmallVec<StartRun, 1>,
    /// Of the late ones, one run each.
    pub(crate) late: Vec<StartRun>,
}

/// The runs of all series that have some.
#[derive(Debug, Default)]
pub(crate) struct StartTimestamps {
    series: RefMap<SeriesStarts>,
    /// Pages in which runs came or went.
    pub(crate) dirty: DirtyPages,
}

impl StartTimestamps {
    /// Series that have some.
    pub(crate) fn len(&self) -> usize {
        self.series.len()
    }

    /// Whether no series has any.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// The runs of a series.
    pub(crate) fn of(&self, series: u32) -> Option<&SeriesStarts> {
        self.series.get(series)
    }

    /// The runs of the series of one page, ascending.
    pub(crate) fn range(
        &self,
        refs: std::ops::Range<u32>,
    ) -> impl Iterator<Item = (u32, &SeriesStarts)> {
        self.series.range(refs)
    }

    /// The current runs, which later changes do not affect.
    pub(crate) fn share(&mut self) -> RefMap<SeriesStarts> {
        self.series.share()
    }

    /// Takes a series' runs from a checkpoint.
    pub(crate) fn restore(&mut self, series: u32, starts: SeriesStarts) {
        *self.series.get_or_default(series) = starts;
    }

    /// Notes the start of a sample that has just come in order; `before_ms` is the timestamp of the
    /// one before.
    pub(crate) fn note(
        &mut self,
        series: u32,
        before_ms: TimestampMs,
        t: TimestampMs,
        start_ms: TimestampMs,
    ) {
        self.dirty.mark(series);
        let runs = &mut self.series.get_or_default(series).open;
        match runs.last_mut() {
            Some(last) if last.to_ms == before_ms && last.start_ms == start_ms => last.to_ms = t,
            _ => runs.push(StartRun { from_ms: t, to_ms: t, start_ms }),
        }
    }

    /// Notes the start of a late sample.
    pub(crate) fn note_late(&mut self, series: u32, t: TimestampMs, start_ms: TimestampMs) {
        self.dirty.mark(series);
        let runs = &mut self.series.get_or_default(series).late;
        let at = runs.partition_point(|run| run.from_ms < t);
        runs.insert(at, StartRun { from_ms: t, to_ms: t, start_ms });
    }

    /// Takes the runs of an open chunk from `first_ms` to `last_ms` that is being sealed. What is known
    /// of the newest sample stays, and of one that is just coming.
    pub(crate) fn seal_open(
        &mut self,
        series: u32,
        first_ms: TimestampMs,
        last_ms: TimestampMs,
    ) -> Vec<StartRun> {
        let Some(starts) = self.series.get_mut(series) else { return Vec::new() };
        self.dirty.mark(series);
        let mut sealed = std::mem::take(&mut starts.open).into_vec();
        let kept = sealed.iter().filter(|run| run.to_ms >= last_ms);
        starts.open.extend(kept.map(|run| StartRun { from_ms: run.from_ms.max(last_ms), ..*run }));
        sealed.retain(|run| run.to_ms >= first_ms && run.from_ms <= last_ms);
        self.forget_empty(series);
        sealed
    }

    /// Takes the runs of the late samples of a series before `before_ms`, which are being sealed.
    pub(crate) fn seal_late(&mut self, series: u32, before_ms: TimestampMs) -> Vec<StartRun> {
        let Some(starts) = self.series.get_mut(series) else { return Vec::new() };
        self.dirty.mark(series);
        let older = starts.late.partition_point(|run| run.from_ms < before_ms);
        let sealed = starts.late.drain(..older).collect();
        self.forget_empty(series);
        sealed
    }

    /// Forgets those of late samples before `before_ms`.
    pub(crate) fn drop_before(&mut self, before_ms: TimestampMs) {
        let dirty = &mut self.dirty;
        let is_affected = |_, starts: &SeriesStarts| {
            starts.late.first().is_some_and(|run| run.from_ms < before_ms)
        };
        self.series.update(is_affected, |series, starts| {
            dirty.mark(series);
            starts.late.retain(|run| run.from_ms >= before_ms);
            !starts.open.is_empty() || !starts.late.is_empty()
        });
    }

    /// Forgets series that are gone.
    pub(crate) fn remove(&mut self, dead: &[u32]) {
        for series in dead {
            if self.series.remove(*series).is_some() {
                self.dirty.mark(*series);
            }
        }
    }

    fn forget_empty(&mut self, series: u32) {
        let is_empty = |starts: &SeriesStarts| starts.open.is_empty() && starts.late.is_empty();
        if self.series.get(series).is_some_and(is_empty) {
            self.series.remove(series);
        }
    }

    /// Bytes on the heap.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        let runs = |starts: &SeriesStarts| starts.open.capacity() + starts.late.capacity();
        self.series.range(0..u32::MAX).map(|(_, s)| 72 + runs(s) * size_of::<StartRun>()).sum()
    }
}

/// The start of the sample at `t`, 0 when it is not known; `runs` ascend.
pub(crate) fn start_at(runs: &[StartRun], t: TimestampMs) -> TimestampMs {
    let behind = runs.partition_point(|run| run.to_ms < t);
    runs.get(behind).filter(|run| run.from_ms <= t).map_or(0, |run| run.start_ms)
}

/// Appends runs: their number, then each as differences.
pub(crate) fn put_runs(out: &mut Vec<u8>, runs: &[StartRun]) {
    put_uvarint(out, runs.len() as u64);
    let mut before_ms: TimestampMs = 0;
    for run in runs {
        put_varint(out, run.from_ms.wrapping_sub(before_ms));
        put_varint(out, run.to_ms.wrapping_sub(run.from_ms));
        put_varint(out, run.from_ms.wrapping_sub(run.start_ms));
        before_ms = run.to_ms;
    }
}

/// Takes runs off the front.
pub(crate) fn take_runs<'a>(bytes: &'a [u8], runs: &mut Vec<StartRun>) -> Option<&'a [u8]> {
    runs.clear();
    let mut fields = FieldReader(bytes);
    let count = fields.uvarint().ok()?;
    let mut before_ms: TimestampMs = 0;
    let mut next = || fields.varint().ok();
    for _ in 0..count {
        let from_ms = before_ms.wrapping_add(next()?);
        let to_ms = from_ms.wrapping_add(next()?);
        let start_ms = from_ms.wrapping_sub(next()?);
        runs.push(StartRun { from_ms, to_ms, start_ms });
        before_ms = to_ms;
    }
    Some(fields.0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn runs_come_back(
            runs in prop::collection::vec((any::<i64>(), any::<i64>(), any::<i64>()), 0..9),
            tail: Vec<u8>,
        ) {
            let run = |(from_ms, to_ms, start_ms)| StartRun { from_ms, to_ms, start_ms };
            let runs: Vec<_> = runs.into_iter().map(run).collect();
            let mut bytes = Vec::new();
            put_runs(&mut bytes, &runs);
            bytes.extend_from_slice(&tail);
            let mut back = Vec::new();
            prop_assert_eq!(take_runs(&bytes, &mut back), Some(&tail[..]));
            prop_assert_eq!(back, runs);
        }
    }

    #[test]
    fn a_run_grows_with_its_samples_and_outlives_the_chunk() {
        let mut starts = StartTimestamps::default();
        for (before_ms, t, start_ms) in [(0, 10, 5), (10, 20, 5), (30, 40, 5), (40, 50, 45)] {
            starts.note(7, before_ms, t, start_ms);
        }
        let runs = [(10, 20, 5), (40, 40, 5), (50, 50, 45)]
            .map(|(from_ms, to_ms, start_ms)| StartRun { from_ms, to_ms, start_ms });
        assert_eq!(starts.of(7).unwrap().open[..], runs);
        let at = [9, 10, 15, 20, 30, 40, 50, 51].map(|t| start_at(&runs, t));
        assert_eq!(at, [0, 5, 5, 5, 0, 5, 45, 0]);
        assert_eq!(starts.seal_open(7, 10, 50), runs);
        assert_eq!(
            starts.of(7).unwrap().open[..],
            runs[2..],
            "the newest sample's start stays known"
        );
        starts.note(7, 50, 60, 45);
        let newest = StartRun { from_ms: 50, to_ms: 60, start_ms: 45 };
        assert_eq!(starts.seal_open(7, 60, 60), [newest]);
        assert_eq!(starts.seal_open(7, 70, 80), []);
        assert!(starts.is_empty());
    }
}
