//! The chunks that a batch has in one window of the store, and a cache of them.
//!
//! Chunks are sorted by ref. With churn, the series of a metric are scattered, and a seek for each takes longer than decoding
//! its chunks. So what was read for such a batch is kept until one of its series seals another chunk.

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

use model::storage::StateCursor;
use promql::source::capacity_bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::{Chunks, FiledWindow, Interruption};
use crate::read_cache::{ReadCache, RowsVersion};
use crate::sealed_chunks::ChunkKey;
use crate::select::scan::{ScanSnapshot, SelectedSeries};
use crate::state::State;

/// Chunks that a cursor steps over in the time of one seek.
const SEEK_CHUNKS: u32 = 10;
/// Refs that are farther apart begin another run, which takes a seek.
const RUN_GAP_MAX: u32 = 4;
/// Longer runs are read about as fast from the store as from the cache.
const CACHED_RUN_SERIES_MAX: usize = 8;
/// The most that is cached for one batch and window.
const RECORDED_BYTES_MAX: usize = 1 << 20;

/// Holds an hour of about 20,000 series.
static RECENT_CHUNKS: LazyLock<ReadCache<ChunksKey, StoredChunks>> =
    LazyLock::new(|| ReadCache::new(8 * RECORDED_BYTES_MAX));

/// Everything that the stored chunks of a batch depend on, in a window without late samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ChunksKey {
    /// Changes when chunks are compacted or rewritten.
    version: RowsVersion,
    /// A purge can move the newest sample of a series back.
    rewrites: u64,
    /// Of each series that is read, with the time before which all its samples are sealed.
    series_hash: u128,
}

/// Chunks as the store has them, also those outside a snapshot. They are verified whenever they are used.
#[derive(Debug, Default)]
pub(super) struct StoredChunks {
    values: Vec<u8>,
    /// The place of each one's series in the batch, its key, and where its value ends.
    chunks: Vec<(usize, ChunkKey, usize)>,
}

impl Chunks {
    /// `None` if the window's chunks are not to be cached. The batch must have none of them in memory.
    pub(super) fn chunks_key(
        &self,
        state: &State,
        window: FiledWindow,
        batch: &[SelectedSeries],
    ) -> Option<ChunksKey> {
        let version = window.version.filter(|_| window.content.has_chunks && !window.has_late)?;
        let runs = batch.chunk_by(|a, b| b.series - a.series <= RUN_GAP_MAX).count();
        if batch.len() > runs * CACHED_RUN_SERIES_MAX {
            return None;
        }
        let of_place = |(place, found): (usize, &SelectedSeries)| {
            let is_read = window.may_have(found, self.unanswered[place]);
            let fields = [i64::from(found.series), self.sealed_before_ms[place]];
            if is_read { fields.map(i64::to_le_bytes) } else { [[u8::MAX; 8]; 2] }
        };
        let series: Vec<_> = batch.iter().enumerate().map(of_place).collect();
        let series_hash = xxh3_128(series.as_flattened().as_flattened());
        Some(ChunksKey { version, rewrites: state.deletes.rewrites, series_hash })
    }

    /// Takes the chunks of a window from the cache or the store.
    pub(super) fn take_stored(
        &mut self,
        cursor: &mut dyn StateCursor,
        state_id: u64,
        window: FiledWindow,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
    ) -> Result<(), Interruption> {
        if let Some(cached) = window.chunks_key.and_then(|key| RECENT_CHUNKS.get(key)) {
            let mut start = 0;
            for (place, key, end) in cached.chunks.iter().copied() {
                self.take(snapshot, place, &batch[place], key, &cached.values[start..end])?;
                start = end;
            }
            return Ok(());
        }
        let key = window.chunks_key.filter(|_| self.fills_cache);
        self.recorded = key.map(|_| StoredChunks::default());
        let outcome = self.read_stored(cursor, state_id, window, snapshot, batch);
        if let Some((key, mut recorded)) = key.zip(self.recorded.take())
            && outcome.is_ok()
            && matches!(cursor.status(), Ok(true))
        {
            recorded.values.shrink_to_fit();
            let bytes = capacity_bytes(&recorded.values) + capacity_bytes(&recorded.chunks);
            RECENT_CHUNKS.put(key, &Arc::new(recorded), bytes);
        }
        outcome
    }

    /// Steps over those of other series where that is cheaper than a seek.
    fn read_stored(
        &mut self,
        cursor: &mut dyn StateCursor,
        state_id: u64,
        window: FiledWindow,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
    ) -> Result<(), Interruption> {
        // Whose chunk the cursor is at, and how many chunks the previous series had.
        let (mut cursor_series, mut chunks) = (None, 0);
        for (place, found) in batch.iter().enumerate() {
            if !window.may_have(found, self.unanswered[place]) || cursor_series > Some(found.series)
            {
                continue;
            }
            let between = cursor_series.map(|at| (found.series - at).saturating_mul(chunks.max(1)));
            let first_key = || ChunkKey::first(window.hour, found.series).encode(state_id);
            if between.is_none_or(|between| between > SEEK_CHUNKS) {
                cursor.seek(&first_key());
            }
            let mut skipped = 0;
            chunks = 0;
            cursor_series = loop {
                let Some((key, value)) = cursor.row() else { return Ok(()) };
                // Behind the chunks come the window's blocks, or the next window.
                let key = ChunkKey::decode(key).filter(|key| key.filed_hour() == window.hour);
                let Some(key) = key else { return Ok(()) };
                match key.series.cmp(&found.series) {
                    Ordering::Greater => break Some(key.series),
                    Ordering::Equal => {
                        self.take(snapshot, place, found, key, value)?;
                        self.record(place, key, value);
                        chunks += 1;
                        cursor.advance();
                    }
                    Ordering::Less if skipped > SEEK_CHUNKS => cursor.seek(&first_key()),
                    Ordering::Less => {
                        skipped += 1;
                        cursor.advance();
                    }
                }
            };
        }
        Ok(())
    }

    fn record(&mut self, place: usize, key: ChunkKey, value: &[u8]) {
        self.recorded.take_if(|it| it.values.len() + value.len() > RECORDED_BYTES_MAX);
        if let Some(StoredChunks { values, chunks }) = &mut self.recorded {
            values.extend_from_slice(value);
            chunks.push((place, key, values.len()));
        }
    }
}
