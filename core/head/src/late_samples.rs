//! Late samples: a small sorted buffer for each series that has some.
//!
//! A sample that is older than its series' newest cannot join the open chunk. It waits here until
//! 32 have gathered, which are then sealed as chunks of their own, one a window, and merged with
//! the others when they are read. What has a timestamp already never gets here.

use model::TimestampMs;
use model::chunk::XorChunk;

use crate::ref_map::RefMap;
use crate::sealed_chunks::{
    ChunkContent, ChunkKey, ChunkKind, ChunkOrigin, SealedChunks, window_hour,
};
use crate::start_timestamps::{StartRun, StartTimestamps, put_runs};

/// Late samples that a series gathers before they are sealed.
const BUFFER_SAMPLES: usize = 32;

/// A late sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LateSample {
    /// Its timestamp.
    pub(crate) t: TimestampMs,
    /// Its value's bits.
    pub(crate) bits: u64,
}

/// Late samples by ref, each list ascending by timestamp.
#[derive(Debug, Default)]
pub(crate) struct LateSamples {
    buffers: RefMap<Vec<LateSample>>,
}

impl LateSamples {
    /// The late samples of a series.
    pub(crate) fn of(&self, series: u32) -> &[LateSample] {
        self.buffers.get(series).map_or(&[], Vec::as_slice)
    }

    /// Late samples of the series `from..to`, ascending by ref.
    pub(crate) fn range(
        &self,
        refs: std::ops::Range<u32>,
    ) -> impl Iterator<Item = (u32, &[LateSample])> {
        self.buffers.range(refs).map(|(series, late)| (series, late.as_slice()))
    }

    /// The current late samples, which later changes do not affect.
    pub(crate) fn share(&mut self) -> RefMap<Vec<LateSample>> {
        self.buffers.share()
    }

    /// The bits of the sample at `t`, if there is one.
    pub(crate) fn find(&self, series: u32, t: TimestampMs) -> Option<u64> {
        let late = self.of(series);
        late.binary_search_by_key(&t, |sample| sample.t).ok().map(|at| late[at].bits)
    }

    /// Adds a sample whose timestamp the series does not have; a full buffer is sealed.
    pub(crate) fn add(
        &mut self,
        series: u32,
        sample: LateSample,
        index: u64,
        sealed: &mut SealedChunks,
        starts: &mut StartTimestamps,
    ) {
        let late = self.buffers.get_or_default(series);
        let at = late.partition_point(|other| other.t < sample.t);
        late.insert(at, sample);
        if late.len() >= BUFFER_SAMPLES {
            seal(series, late, &starts.seal_late(series, TimestampMs::MAX), index, sealed);
            self.buffers.remove(series);
        }
    }

    /// Takes a series' samples from a checkpoint.
    pub(crate) fn restore(&mut self, series: u32, late: Vec<LateSample>) {
        *self.buffers.get_or_default(series) = late;
    }

    /// Seals the buffers of series for which `is_idle` says yes, and returns these series.
    pub(crate) fn seal_idle(
        &mut self,
        index: u64,
        sealed: &mut SealedChunks,
        starts: &mut StartTimestamps,
        is_idle: impl Fn(u32) -> bool,
    ) -> Vec<u32> {
        let mut changed = Vec::new();
        let is_affected = |series, _: &_| is_idle(series);
        self.buffers.update(is_affected, |series, late| {
            changed.push(series);
            seal(series, late, &starts.seal_late(series, TimestampMs::MAX), index, sealed);
            false
        });
        changed
    }

    /// Seals the samples before `before_ms`, and returns the series that had some.
    pub(crate) fn seal_before(
        &mut self,
        before_ms: TimestampMs,
        index: u64,
        sealed: &mut SealedChunks,
        starts: &mut StartTimestamps,
    ) -> Vec<u32> {
        let mut changed = Vec::new();
        let is_affected = |_, late: &Vec<_>| has_before(late, before_ms);
        self.buffers.update(is_affected, |series, late| {
            let older = late.partition_point(|sample| sample.t < before_ms);
            changed.push(series);
            seal(series, &late[..older], &starts.seal_late(series, before_ms), index, sealed);
            late.drain(..older);
            !late.is_empty()
        });
        changed
    }

    /// Forgets the samples before `before_ms`, and returns the series that had some.
    pub(crate) fn drop_before(&mut self, before_ms: TimestampMs) -> Vec<u32> {
        let mut changed = Vec::new();
        let is_affected = |_, late: &Vec<_>| has_before(late, before_ms);
        self.buffers.update(is_affected, |series, late| {
            changed.push(series);
            late.retain(|sample| sample.t >= before_ms);
            !late.is_empty()
        });
        changed
    }

    /// Forgets all samples of some series, given in order of ref.
    pub(crate) fn remove(&mut self, dead: &[u32]) {
        for series in dead {
            self.buffers.remove(*series);
        }
    }

    /// Bytes on the heap.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        let buffers = self.buffers.range(0..u32::MAX);
        buffers.map(|(_, late)| 64 + late.capacity() * size_of::<LateSample>()).sum()
    }
}

fn has_before(late: &[LateSample], before_ms: TimestampMs) -> bool {
    late.first().is_some_and(|sample| sample.t < before_ms)
}

/// Seals sorted samples with the starts that some of them have, one chunk a window.
pub(crate) fn seal(
    series: u32,
    late: &[LateSample],
    starts: &[StartRun],
    index: u64,
    sealed: &mut SealedChunks,
) {
    for window in late.chunk_by(|a, b| window_hour(a.t) == window_hour(b.t)) {
        let (first_ms, last_ms) = (window[0].t, window[window.len() - 1].t);
        let mut chunk = XorChunk::default();
        for LateSample { t, bits } in window {
            chunk.append(*t, f64::from_bits(*bits));
        }
        let key = ChunkKey::new(series, first_ms);
        let from = starts.partition_point(|run| run.from_ms < first_ms);
        let to = starts.partition_point(|run| run.from_ms <= last_ms);
        let runs = &starts[from..to];
        let content =
            if runs.is_empty() { ChunkContent::Floats } else { ChunkContent::StartedFloats };
        let origin = ChunkOrigin { kind: ChunkKind::OutOfOrder, content, sealed_at: index };
        sealed.add(key, origin, last_ms, |out| {
            if !runs.is_empty() {
                put_runs(out, runs);
            }
            chunk.write_to(out);
        });
    }
}
