//! The chunks and blocks of a batch of series, gathered from memory and store.
//!
//! Memory is copied and the store's cursor is opened under the same lock. So a sample that compaction moves meanwhile is
//! seen exactly once: in its chunk or in its block.

use std::ops::Range;
use std::sync::Arc;

use model::chunk::XorChunk;
use model::storage::{Column, ReadMode, StateCursor};
use model::{Failure, FailureKind, SeriesRef, TimeRange, TimestampMs};
use promql::op::OpError;
use promql::source::capacity_bytes;

use crate::blocks::{BlockReader, BlockWindow, ReadKey, WindowBlocks, WindowContent};
use crate::closed::left_by;
use crate::head::Head;
use crate::read_cache::RowsVersion;
use crate::sealed_chunks::{
    ChunkContent, ChunkKey, ChunkKind, SealedChunk, WINDOW_HOURS, WINDOW_MS, window_hour,
};
use crate::select::decode::EncodedChunk;
use crate::select::evicted::unreadable;
use crate::select::pieces::{self, Piece};
use crate::select::scan::{ScanSnapshot, SelectedSeries, has_moved};
use crate::start_timestamps::put_runs;
use crate::state::State;
use cached::CachedChunks;
use stored::{CacheLookup, UnstoredChunk};

mod cached;
mod stored;

/// Refs this close are read in one go, which passes over those between.
pub(crate) const GAP_MAX: u32 = 32;
/// Chunks and rows of blocks that may be read for an answer at once. Each takes about a microsecond.
const AT_HAND_READS_MAX: usize = 384;

/// Chunks and blocks of the current batch; buffers are kept from batch to batch.
#[derive(Debug, Default)]
pub(crate) struct Chunks {
    bytes: Vec<u8>,
    found: Vec<Chunk>,
    /// Per series of the batch, its chunks in `found`.
    of: Vec<Range<usize>>,
    reader: BlockReader,
    /// The blocks of one window after the other, also those outside the snapshot's range.
    blocks: Vec<Arc<WindowBlocks>>,
    /// For each of them and each place, the position of that series in it, if it was read.
    positions: Vec<Option<u32>>,
    /// The refs in the current cache key.
    wanted: Vec<[u8; 4]>,
    /// Series that the open chunk does not answer alone, by place in the batch.
    unanswered: Vec<bool>,
    /// For each place, the time before which all samples that came in order are sealed.
    sealed_before_ms: Vec<TimestampMs>,
    /// The hours that sealed chunks in the snapshot are filed under by now, with whether some hold late samples.
    filed_hours: Vec<(i32, bool)>,
    /// Those of them that the batch needs.
    windows: Vec<FiledWindow>,
    /// How many more chunks and rows may be read.
    reads_left: usize,
    /// Whether what is read enters the caches.
    fills_cache: bool,
    /// For each window with a [`CacheLookup`] and each place, the time before which all in-order samples are in the store.
    stored_before_ms: Vec<TimestampMs>,
    /// The places whose chunks in the current window must be read from the store, ascending.
    missing: Vec<usize>,
    /// The chunks of those places, for the cache.
    recorded: CachedChunks,
}

/// What is filed under one hour.
#[derive(Debug, Clone, Copy)]
struct FiledWindow {
    hour: i32,
    range: TimeRange,
    has_late: bool,
    content: WindowContent,
    version: Option<RowsVersion>,
    lookup: Option<CacheLookup>,
}

/// A chunk of a series of the batch.
#[derive(Debug, Clone)]
struct Chunk {
    /// The series' place in the batch.
    place: usize,
    range: TimeRange,
    kind: ChunkKind,
    content: ChunkContent,
    bytes: Range<usize>,
}

/// Why gathering ends early.
#[derive(Debug)]
enum Interruption {
    TooManyReads,
    Damaged(ChunkKey),
}

impl FiledWindow {
    fn new(state: &State, hour: i32, has_late: bool) -> Self {
        let start_ms = i64::from(hour.div_euclid(WINDOW_HOURS)) * WINDOW_MS;
        // The outermost windows also hold all times beyond them.
        let is_outermost = hour <= i32::MIN + 1 || hour >= i32::MAX - 1;
        let range = if is_outermost {
            TimeRange::ALL
        } else {
            TimeRange::new(start_ms, start_ms + WINDOW_MS - 1)
        };
        let blocks = &state.sealed.blocks;
        let (content, version) = (blocks.content(hour), blocks.version(hour));
        Self { hour, range, has_late, content, version, lookup: None }
    }

    /// Whether it may have samples of a series that the open chunk does not have.
    const fn may_have(&self, found: &SelectedSeries, is_unanswered: bool) -> bool {
        (is_unanswered || self.has_late)
            && found.first_hour <= self.hour
            && self.range.start_ms <= found.last_ms
    }
}

impl Chunks {
    /// Gathers what may have samples in the snapshot, for at least one series. `false` when `mode` is
    /// [`ReadMode::AtHand`] and that is too much, or not in memory: what was gathered is of no use then.
    pub(crate) fn gather(
        &mut self,
        head: &Head,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
        mode: ReadMode,
    ) -> Result<bool, OpError> {
        self.bytes.clear();
        self.found.clear();
        self.blocks.clear();
        self.positions.clear();
        self.fills_cache = mode != ReadMode::Uncached;
        self.reads_left = if mode == ReadMode::AtHand { AT_HAND_READS_MAX } else { usize::MAX };
        let state = head.read();
        if state.deletes.sweeps != snapshot.sweeps {
            return Err(has_moved());
        }
        let store = head.store();
        let mut outcome = self.take_from_memory(&state, snapshot, batch);
        let cursor = self.windows.last().filter(|_| outcome.is_ok()).map(|last| {
            let end = if last.content.has_blocks {
                ChunkKey::first(last.hour + 1, 0)
            } else {
                ChunkKey::first(last.hour, batch[batch.len() - 1].series + 1)
            };
            store.store.cursor(Column::Chunks, &end.encode(store.state_id), mode)
        });
        drop(state);
        if let Some(mut cursor) = cursor {
            outcome = self.take_from_store(&mut *cursor, store.state_id, snapshot, batch);
            let status = cursor.status().inspect_err(|error| store.note(error));
            if !status.map_err(|error| unreadable(&error))? {
                return Ok(false);
            }
        }
        match outcome {
            Ok(()) => self.sort(batch.len()),
            Err(Interruption::TooManyReads) => return Ok(false),
            Err(Interruption::Damaged(key)) => return Err(damaged(head, key)),
        }
        Ok(true)
    }

    fn sort(&mut self, series: usize) {
        // A chunk that is being written to the store may be both there and in memory.
        self.found.sort_by_key(|chunk| (chunk.place, chunk.range.start_ms));
        self.found.dedup_by_key(|chunk| (chunk.place, chunk.range.start_ms));
        self.of.clear();
        let mut start = 0;
        for place in 0..series {
            let end = start + self.found[start..].iter().take_while(|it| it.place == place).count();
            self.of.push(start..end);
            start = end;
        }
    }

    /// What was gathered for the series at `place`, ascending by first timestamp.
    pub(super) fn pieces(&self, place: usize) -> impl Iterator<Item = Piece<'_>> {
        let chunks = self.found[self.of[place].clone()].iter().map(|found| {
            let chunk = EncodedChunk {
                first_ms: found.range.start_ms,
                is_late: found.kind == ChunkKind::OutOfOrder,
                content: found.content,
                bytes: &self.bytes[found.bytes.clone()],
            };
            Piece::Chunk { chunk, last_ms: found.range.end_ms }
        });
        let windows = self.blocks.iter().zip(self.positions.chunks_exact(self.of.len()));
        let blocks = windows
            .filter_map(move |(window, positions)| Some(window.of(positions[place]? as usize)))
            .flatten();
        pieces::merge(chunks, blocks.map(Piece::Block))
    }

    /// Whether all of that is floats that came in order.
    pub(super) fn has_only_ordered_floats(&self, place: usize) -> bool {
        let mut chunks = self.found[self.of[place].clone()].iter();
        chunks.all(|it| it.kind == ChunkKind::InOrder && it.content != ChunkContent::Histograms)
    }

    /// Releases the blocks, and returns about how much memory the buffers take.
    pub(super) fn recycle(&mut self) -> usize {
        self.blocks.clear();
        self.recorded = CachedChunks::default();
        let blocks = capacity_bytes(&self.stored_before_ms)
            + capacity_bytes(&self.positions)
            + self.reader.heap_bytes();
        capacity_bytes(&self.bytes) + capacity_bytes(&self.found) + blocks
    }

    fn count_reads(&mut self, reads: usize) -> Result<(), Interruption> {
        self.reads_left = self.reads_left.checked_sub(reads).ok_or(Interruption::TooManyReads)?;
        Ok(())
    }

    /// Takes the chunks in memory, and notes which windows have to be read from the store.
    fn take_from_memory(
        &mut self,
        state: &State,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
    ) -> Result<(), Interruption> {
        self.unanswered.clear();
        self.sealed_before_ms.clear();
        self.stored_before_ms.clear();
        state.pages.prefetch_open_chunks(batch.iter().map(|found| found.series));
        for (place, found) in batch.iter().enumerate() {
            let first_ms = self.take_open(state, snapshot, place, found);
            self.unanswered
                .push(first_ms.is_none_or(|first_ms| first_ms > snapshot.range.start_ms));
            self.sealed_before_ms.push(first_ms.unwrap_or(found.last_ms.saturating_add(1)));
        }
        let hours = window_hour(snapshot.range.start_ms)..=window_hour(snapshot.range.end_ms);
        self.filed_hours.clear();
        self.windows.clear();
        if !snapshot.range.is_empty() {
            state.sealed.put_filed_hours(hours, snapshot.applied, &mut self.filed_hours);
        }
        for i in 0..self.filed_hours.len() {
            let (hour, has_late) = self.filed_hours[i];
            let mut window = FiledWindow::new(state, hour, has_late);
            if !snapshot.plan.needs(window.range) {
                continue;
            }
            let unstored = self.take_unstored(state, hour, snapshot, batch)?;
            if batch.iter().zip(&self.unanswered).any(|(found, is)| window.may_have(found, *is)) {
                // After a purge, `sealed_before_ms` may include times that can be written again.
                if state.deletes.rewrites == snapshot.rewrites {
                    window.lookup = self.prepare_lookup(state, window, &unstored);
                }
                self.windows.push(window);
            }
        }
        Ok(())
    }

    /// Takes the sealed chunks of a window that are still in memory, and lists them.
    fn take_unstored(
        &mut self,
        state: &State,
        hour: i32,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
    ) -> Result<Vec<UnstoredChunk>, Interruption> {
        let chunks_of = |run: &[SelectedSeries]| {
            let (first, last) = (run[0].series, run[run.len() - 1].series);
            state.sealed.in_memory(ChunkKey::first(hour, first), ChunkKey::first(hour, last + 1))
        };
        if chunks_of(batch).next().is_none() {
            return Ok(Vec::new());
        }
        let mut start = 0;
        let mut unstored = Vec::new();
        for run in batch.chunk_by(|a, b| b.series - a.series <= GAP_MAX) {
            for (key, value) in chunks_of(run) {
                if let Ok(at) = run.binary_search_by_key(&key.series, |found| found.series) {
                    let sealed = SealedChunk::decode(*key, value);
                    self.take(snapshot, start + at, &run[at], *key, sealed)?;
                    let kind = sealed.map(|it| it.origin.kind);
                    unstored.push(UnstoredChunk {
                        place: start + at,
                        first_ms: key.first_ms,
                        kind,
                    });
                }
            }
            start += run.len();
        }
        Ok(unstored)
    }

    /// Takes a series' open chunk, of whichever kind it has one, and returns its first timestamp.
    fn take_open(
        &mut self,
        state: &State,
        snapshot: &ScanSnapshot,
        place: usize,
        found: &SelectedSeries,
    ) -> Option<TimestampMs> {
        let start = self.bytes.len();
        let is_wanted =
            |first_ms: TimestampMs| first_ms <= snapshot.range.end_ms.min(found.last_ms);
        let open = state.pages.find(found.series).map(|(page, at)| page.open(at));
        let (first_ms, content) = match open.and_then(XorChunk::first_ms) {
            Some(first_ms) if !is_wanted(first_ms) => return Some(first_ms),
            Some(first_ms) => {
                let content = match state.starts.of(found.series) {
                    Some(starts) if !starts.open.is_empty() => {
                        put_runs(&mut self.bytes, &starts.open);
                        ChunkContent::StartedFloats
                    }
                    _ => ChunkContent::Floats,
                };
                open?.write_to(&mut self.bytes);
                (first_ms, content)
            }
            None => {
                let histograms = state.histograms.of(found.series)?;
                let (first_ms, chunk) = histograms.open()?;
                self.bytes.extend_from_slice(chunk);
                (first_ms, ChunkContent::Histograms)
            }
        };
        if is_wanted(first_ms) {
            let bytes = start..self.bytes.len();
            let range = TimeRange::new(first_ms, found.last_ms);
            self.found.push(Chunk { place, range, kind: ChunkKind::InOrder, content, bytes });
        }
        Some(first_ms)
    }

    fn take_from_store(
        &mut self,
        cursor: &mut dyn StateCursor,
        state_id: u64,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
    ) -> Result<(), Interruption> {
        for i in 0..self.windows.len() {
            let window = self.windows[i];
            if window.content.has_chunks {
                self.take_stored(cursor, state_id, window, snapshot, batch)?;
            }
            if window.content.has_blocks {
                self.take_blocks(cursor, state_id, window, snapshot, batch)?;
            }
        }
        Ok(())
    }

    /// Takes the blocks of a whole window, so that they also serve later queries with other ranges.
    fn take_blocks(
        &mut self,
        cursor: &mut dyn StateCursor,
        state_id: u64,
        window: FiledWindow,
        snapshot: &ScanSnapshot,
        batch: &[SelectedSeries],
    ) -> Result<(), Interruption> {
        let (hour, left_by) = (window.hour, left_by(&snapshot.closed, window.hour));
        let (start, mut count) = (self.positions.len(), 0);
        self.wanted.clear();
        for (found, is_unanswered) in batch.iter().zip(&self.unanswered) {
            let is_wanted = *is_unanswered && window.may_have(found, true);
            self.positions.push(is_wanted.then_some(count));
            if is_wanted {
                self.wanted.push(found.series.to_le_bytes());
                count += 1;
            }
        }
        let key = window.version.map(|version| ReadKey::blocks(version, left_by, &self.wanted));
        if let Some(blocks) = key.and_then(ReadKey::get::<WindowBlocks>) {
            self.blocks.push(blocks);
            return Ok(());
        }
        self.reader.begin(batch.iter().map(|found| (found.series, found.metric)));
        let whole = BlockWindow { state_id, hour, range: window.range, left_by };
        let positions = &self.positions[start..];
        let is_wanted = |place: usize| positions[place].is_some();
        let rows = self.reader.read(cursor, whole, is_wanted);
        if let Some(key) = self.reader.damaged().first() {
            return Err(Interruption::Damaged(*key));
        }
        let places = (0..batch.len()).filter(|place| is_wanted(*place));
        let blocks = Arc::new(self.reader.copy_blocks(whole, places));
        if let Some(key) = key.filter(|_| self.fills_cache && matches!(cursor.status(), Ok(true))) {
            key.put(Arc::clone(&blocks), blocks.heap_bytes());
        }
        self.blocks.push(blocks);
        self.count_reads(rows)
    }

    /// Takes a sealed chunk, if it is in the snapshot and needed. `sealed` is `None` if the chunk is damaged.
    fn take(
        &mut self,
        snapshot: &ScanSnapshot,
        place: usize,
        found: &SelectedSeries,
        key: ChunkKey,
        sealed: Option<SealedChunk<'_>>,
    ) -> Result<(), Interruption> {
        self.count_reads(1)?;
        if key.first_ms > snapshot.range.end_ms.min(found.last_ms) {
            return Ok(());
        }
        let sealed = sealed.ok_or(Interruption::Damaged(key))?;
        let origin = sealed.origin;
        let is_newer = origin.kind == ChunkKind::OutOfOrder && origin.sealed_at > snapshot.applied;
        let has_left = origin.sealed_at <= left_by(&snapshot.closed, key.hour);
        let range = TimeRange::new(key.first_ms, sealed.last_ms);
        // A late histogram between the windows still affects the reset hint of the next one.
        let is_needed = origin.content == ChunkContent::Histograms || snapshot.plan.needs(range);
        if sealed.last_ms >= snapshot.range.start_ms && is_needed && !is_newer && !has_left {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(sealed.chunk);
            let bytes = start..self.bytes.len();
            self.found.push(Chunk {
                place,
                range,
                kind: origin.kind,
                content: origin.content,
                bytes,
            });
        }
        Ok(())
    }
}

/// The id of damage in stored chunks.
const DAMAGED: &str = "err-varve-chunk-damaged";

/// The error for a chunk or block that has the right checksum and cannot be decoded.
pub(super) fn undecodable(series: u32, first_ms: TimestampMs) -> OpError {
    let key = ChunkKey::new(series, first_ms);
    OpError::new(FailureKind::Corrupt, DAMAGED, format!("{key:?} cannot be decoded"))
}

pub(crate) fn damaged(head: &Head, key: ChunkKey) -> OpError {
    head.note_damage();
    let labels = head.labels(SeriesRef(key.series));
    let series = labels.map_or_else(|| format!("number {}", key.series), |l| l.to_string());
    let failure = Failure::new(
        FailureKind::Corrupt,
        DAMAGED,
        format!(
            "partition {}, series {series}: the chunk that begins at {} ms is damaged on disk; \
             queries outside the two hours from hour {} on are not affected",
            head.partition().0,
            key.first_ms,
            key.hour
        ),
    );
    failure.into()
}
