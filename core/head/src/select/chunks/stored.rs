//! Reads the chunks that a batch has in one window of the store, through the cache.
//!
//! Finding and verifying a chunk in the store takes longer than decoding it. A cache entry records the time that it covers
//! of each series. So when a series stores another chunk, only that series is read again, and the entry is replaced.

use std::cmp::Ordering;
use std::sync::Arc;

use model::storage::StateCursor;
use model::{TimeRange, TimestampMs};

use super::cached::CachedChunks;
use super::{Chunks, FiledWindow, Interruption};
use crate::blocks::{RECENT_READS, ReadKey};
use crate::read_cache::RowsVersion;
use crate::sealed_chunks::{ChunkKey, ChunkKind, SealedChunk};
use crate::select::scan::{ScanSnapshot, SelectedSeries};
use crate::state::State;

/// Chunks that a cursor steps over in the time of one seek.
const SEEK_CHUNKS: u32 = 10;
/// Chunks dominate the cost of a scan over so few windows, so it caches them however many series it has.
const SHORT_SCAN_WINDOWS: usize = 2;

/// The state of a window when the cursor was opened, which decides whether cached chunks are current.
#[derive(Debug, Clone, Copy)]
pub(super) struct CacheLookup {
    version: RowsVersion,
    late_chunks: u64,
    /// The window's first position in `Chunks::stored_before_ms`.
    start: usize,
}

/// A sealed chunk of the batch that may not be in the store yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct UnstoredChunk {
    pub(super) place: usize,
    pub(super) first_ms: TimestampMs,
    /// `None` if the chunk is damaged.
    pub(super) kind: Option<ChunkKind>,
}

impl Chunks {
    /// Returns `None` if the window's chunks cannot be cached. `unstored` is the result of [`Self::take_unstored`].
    pub(super) fn prepare_lookup(
        &mut self,
        state: &State,
        window: FiledWindow,
        unstored: &[UnstoredChunk],
    ) -> Option<CacheLookup> {
        let version = window.version.filter(|_| window.content.has_chunks)?;
        // A late chunk is counted when it is sealed, so its arrival in the store would go unnoticed.
        if unstored.iter().any(|chunk| chunk.kind != Some(ChunkKind::InOrder)) {
            return None;
        }
        let late_chunks = state.sealed.windows().get(&window.hour)?.late_chunks;
        let start = self.stored_before_ms.len();
        self.stored_before_ms.extend_from_slice(&self.sealed_before_ms);
        for &UnstoredChunk { place, first_ms, .. } in unstored {
            let before_ms = &mut self.stored_before_ms[start + place];
            *before_ms = first_ms.min(*before_ms);
        }
        Some(CacheLookup { version, late_chunks, start })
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
        self.recorded.clear();
        self.missing.clear();
        let unanswered = &self.unanswered;
        let is_needed = |place: &usize| window.may_have(&batch[*place], unanswered[*place]);
        self.missing.extend((0..batch.len()).filter(is_needed));
        let Some(lookup) = window.lookup else {
            return self.read_stored(cursor, state_id, window, snapshot, batch);
        };
        self.wanted.clear();
        self.wanted.extend(batch.iter().map(|found| found.series.to_le_bytes()));
        let key = ReadKey::chunks(lookup.version, snapshot.rewrites, &self.wanted);
        let cached = key.get::<CachedChunks>().filter(|it| it.late_chunks == lookup.late_chunks);
        let may_add = (self.fills_cache || self.windows.len() <= SHORT_SCAN_WINDOWS)
            && RECENT_READS.has_room_since(snapshot.cache_mark);
        let mut entry_bytes = 0;
        if let Some(cached) = &cached {
            self.take_cached(cached, lookup, window, snapshot, batch)?;
            entry_bytes = cached.heap_bytes();
        }
        if may_add || cached.is_some() {
            for &place in &self.missing {
                let range = self.stored_range(lookup, window, snapshot, place);
                self.recorded.begin_series(place, range);
            }
        }
        self.read_stored(cursor, state_id, window, snapshot, batch)?;
        if matches!(cursor.status(), Ok(true))
            && let Some(entry) = self.recorded.merge(cached.as_deref(), lookup.late_chunks)
        {
            entry_bytes = entry.heap_bytes();
            key.put(Arc::new(entry), entry_bytes);
        }
        RECENT_READS.count_use(entry_bytes);
        Ok(())
    }

    /// The part of the window, from the start of the scan's range, in which the store has all in-order samples of a series.
    fn stored_range(
        &self,
        lookup: CacheLookup,
        window: FiledWindow,
        snapshot: &ScanSnapshot,
        place: usize,
    ) -> TimeRange {
        let last_ms = self.stored_before_ms[lookup.start + place].saturating_sub(1);
        TimeRange {
            start_ms: snapshot.range.start_ms.max(window.range.start_ms),
            end_ms: last_ms.min(window.range.end_ms),
        }
    }

    /// Takes the series that `cached` covers, and removes them from `missing`.
    fn take_cached(
        &mut self,
        cached: &CachedChunks,
        lookup: CacheLookup,
        window: FiledWindow,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
    ) -> Result<(), Interruption> {
        for place in std::mem::take(&mut self.missing) {
            let mut needed = self.stored_range(lookup, window, snapshot, place);
            needed.end_ms = needed.end_ms.min(snapshot.range.end_ms);
            if !cached.covers(place, needed) {
                self.missing.push(place);
                continue;
            }
            let found = &batch[place];
            for (first_ms, sealed) in cached.of(place) {
                let key = ChunkKey { first_ms, ..ChunkKey::first(window.hour, found.series) };
                self.take(snapshot, place, found, key, Some(sealed))?;
            }
        }
        Ok(())
    }

    /// Reads the `missing` series. Steps over the chunks of others where that is cheaper than a seek.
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
        for i in 0..self.missing.len() {
            let place = self.missing[i];
            let found = &batch[place];
            if cursor_series > Some(found.series) {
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
                        let sealed = SealedChunk::decode(key, value);
                        self.take(snapshot, place, found, key, sealed)?;
                        self.recorded.record(place, key.first_ms, sealed);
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
}
