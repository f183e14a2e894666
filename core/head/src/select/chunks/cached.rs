//! A cache entry with the verified chunks that a batch of series has in one window.

use std::ops::Range;

use model::{TimeRange, TimestampMs};
use promql::source::capacity_bytes;

use crate::sealed_chunks::{ChunkContent, ChunkOrigin, SealedChunk};

/// The limit for the chunks of an entry. A full batch of noisy values at an interval of 15 seconds takes 2 MiB.
const ENTRY_BYTES_MAX: usize = 3 << 20;

/// Chunks by the place of their series in the batch, including those that are newer than a scan's snapshot.
#[derive(Debug, Default)]
pub(super) struct CachedChunks {
    /// The number of late chunks that the window had. Another one may belong to any series and time.
    pub(super) late_chunks: u64,
    series: Vec<Option<CachedSeries>>,
    chunks: Vec<CachedChunk>,
    bytes: Vec<u8>,
}

#[derive(Debug, Clone)]
struct CachedSeries {
    /// The entry has all in-order chunks that overlap this range, and all late ones that do not end before it.
    covered: TimeRange,
    chunks: Range<usize>,
}

#[derive(Debug)]
struct CachedChunk {
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    origin: ChunkOrigin,
    bytes: Range<usize>,
}

impl CachedChunks {
    pub(super) fn clear(&mut self) {
        self.series.clear();
        self.chunks.clear();
        self.bytes.clear();
    }

    pub(super) const fn heap_bytes(&self) -> usize {
        capacity_bytes(&self.series) + capacity_bytes(&self.chunks) + capacity_bytes(&self.bytes)
    }

    /// Whether the entry has the chunks of a series for `range`.
    pub(super) fn covers(&self, place: usize, range: TimeRange) -> bool {
        self.covered(place)
            .is_some_and(|it| it.start_ms <= range.start_ms && range.end_ms <= it.end_ms)
    }

    /// The chunks of a series, each with its first timestamp.
    pub(super) fn of(&self, place: usize) -> impl Iterator<Item = (TimestampMs, SealedChunk<'_>)> {
        let series = self.series.get(place).and_then(Option::as_ref);
        let positions = series.map_or(0..0, |series| series.chunks.clone());
        self.chunks[positions].iter().map(move |it| {
            let chunk = &self.bytes[it.bytes.clone()];
            (it.first_ms, SealedChunk { origin: it.origin, last_ms: it.last_ms, chunk })
        })
    }

    /// Announces a series whose chunks will be recorded. Places must ascend.
    pub(super) fn begin_series(&mut self, place: usize, covered: TimeRange) {
        self.series.resize(place, None);
        self.series.push(Some(CachedSeries { covered, chunks: 0..0 }));
    }

    /// Adds a chunk if its series was announced. The chunks of a series must be consecutive.
    ///
    /// The series is dropped if the chunk is damaged (`None`), does not fit, or has histograms. Those are large, and decoding
    /// dominates their cost.
    pub(super) fn record(
        &mut self,
        place: usize,
        first_ms: TimestampMs,
        sealed: Option<SealedChunk<'_>>,
    ) {
        let Some(Some(series)) = self.series.get_mut(place) else { return };
        let start = self.bytes.len();
        let sealed = sealed.filter(|it| {
            it.origin.content != ChunkContent::Histograms
                && start + it.chunk.len() <= ENTRY_BYTES_MAX
        });
        let Some(SealedChunk { origin, last_ms, chunk }) = sealed else {
            self.series[place] = None;
            return;
        };
        if last_ms < series.covered.start_ms {
            return;
        }
        series.chunks = self.chunks.len() - series.chunks.len()..self.chunks.len() + 1;
        self.bytes.extend_from_slice(chunk);
        self.chunks.push(CachedChunk { first_ms, last_ms, origin, bytes: start..self.bytes.len() });
    }

    /// Returns an entry with the recorded series and the other series of `older`, or `None` if none was recorded.
    pub(super) fn merge(&self, older: Option<&Self>, late_chunks: u64) -> Option<Self> {
        if self.series.iter().all(Option::is_none) {
            return None;
        }
        let older = older.unwrap_or(self);
        let places = self.series.len().max(older.series.len());
        let source = |place: usize| if self.covered(place).is_some() { self } else { older };
        let chunks = (0..places).flat_map(|place| source(place).of(place));
        let sizes: Vec<usize> = chunks.map(|(_, sealed)| sealed.chunk.len()).collect();
        let mut merged = Self {
            late_chunks,
            series: Vec::with_capacity(places),
            chunks: Vec::with_capacity(sizes.len()),
            bytes: Vec::with_capacity(sizes.iter().sum::<usize>().min(ENTRY_BYTES_MAX)),
        };
        for place in 0..places {
            let Some(covered) = source(place).covered(place) else { continue };
            merged.begin_series(place, covered);
            for (first_ms, sealed) in source(place).of(place) {
                merged.record(place, first_ms, Some(sealed));
            }
        }
        Some(merged)
    }

    fn covered(&self, place: usize) -> Option<TimeRange> {
        self.series.get(place)?.as_ref().map(|series| series.covered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sealed_chunks::ChunkKind;

    #[test]
    fn a_series_with_a_damaged_or_oversized_chunk_is_left_out() {
        let origin =
            ChunkOrigin { kind: ChunkKind::InOrder, content: ChunkContent::Floats, sealed_at: 1 };
        let bytes = vec![0_u8; ENTRY_BYTES_MAX];
        let small = SealedChunk { origin, last_ms: 9, chunk: &bytes[..8] };
        let large = SealedChunk { chunk: &bytes, ..small };
        let mut recorded = CachedChunks::default();
        for (place, second) in [None, Some(large), Some(small)].into_iter().enumerate() {
            recorded.begin_series(place, TimeRange::ALL);
            recorded.record(place, 0, Some(small));
            recorded.record(place, 5, second);
        }
        let entry = recorded.merge(None, 0).unwrap();
        assert_eq!(
            [0, 1, 2].map(|place| entry.covers(place, TimeRange::ALL)),
            [false, false, true]
        );
        assert_eq!(entry.of(2).map(|(first_ms, _)| first_ms).collect::<Vec<_>>(), [0, 5]);
    }
}
