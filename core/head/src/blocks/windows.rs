//! What this replica has compacted of each window, and what is due.
//!
//! None of it is in a checkpoint. Each window has a record beside its rows, written in the same batches, from which a
//! restart or the receiver of a snapshot rebuilds it. A missing or damaged record only causes another pass.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use model::TimestampMs;
use model::storage::{Column, ReadMode, StateBatch};

use super::keys::{SEGMENT_REFS, WindowKeys};
use super::row::RowEncoding;
use crate::head::Head;
use crate::pages::REF_LIMIT;
use crate::read_cache::RowsVersion;
use crate::sealed_chunks::{ChunkKey, ChunkOrigin, window_hour};
use crate::split::ownership::proportion;
use crate::state::{State, StoreView};

/// How long after its end a window counts as filled. By then, each active series has sealed its last chunk there.
const FILLED_AFTER_MS: i64 = 5 * 60_000;
/// Stands for all segments of a restored window.
const ALL_SEGMENTS: u32 = u32::MAX;

/// Filled windows that have chunks to compact.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct CompactionBacklog {
    /// Windows that can be compacted now.
    pub due: usize,
    /// Windows that will be due after the next checkpoint.
    pub awaiting_checkpoint: usize,
}

/// What a window may have; `false` is certain. Holds for a cursor that is opened under the same guard of the state.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WindowContent {
    /// Sealed chunks, in memory or in the store.
    pub(crate) has_chunks: bool,
    pub(crate) has_blocks: bool,
}

/// The compaction state of the windows from which nothing has left for the archive.
#[derive(Debug, Default)]
pub(crate) struct BlockWindows {
    pub(super) windows: BTreeMap<i32, WindowProgress>,
    /// Removing it cancels the step that is running.
    pub(super) pass: Option<Pass>,
    /// The checkpoint that is being written, with its epoch.
    written: Option<(u64, Coverage)>,
    durable: Coverage,
}

/// What a checkpoint covers.
#[derive(Debug, Default, Clone, Copy)]
struct Coverage {
    entry: u64,
    /// Windows before this hour were filled.
    filled_before: i32,
}

#[derive(Debug, Default)]
pub(super) struct WindowProgress {
    pub(super) content: WindowContent,
    pub(super) record: WindowRecord,
    version: RowsVersion,
    /// By segment, so that a later pass reads only where chunks were added.
    pub(super) pending: BTreeMap<u32, PendingChunks>,
}

/// Bounds of the chunks that no pass has read yet.
#[derive(Debug)]
pub(super) struct PendingChunks {
    refs: Range<u32>,
    first_entry: u64,
    last_entry: u64,
}

/// What the store keeps about a window's compaction.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct WindowRecord {
    /// The window's sealed bytes when a pass left nothing pending; otherwise 0.
    pub(super) completed_bytes: u64,
    /// Bytes of the chunks that were replaced.
    pub(super) chunk_bytes: u64,
    /// Bytes of the rows that replace them.
    pub(super) block_bytes: u64,
    /// Bytes that were deleted since the window's space was last reclaimed.
    pub(super) garbage_bytes: u64,
}

/// A pass over the pending chunks of one window.
#[derive(Debug)]
pub(super) struct Pass {
    pub(super) hour: i32,
    /// It takes the chunks that were sealed by this entry.
    pub(super) covered: u64,
    /// The keys that it has yet to read.
    pub(super) ranges: VecDeque<Range<ChunkKey>>,
    /// Series with chunks that may reach the store during the current step, unseen by it.
    pub(super) unsettled: BTreeSet<u32>,
}

impl WindowRecord {
    pub(super) fn put(self, keys: WindowKeys, batch: &mut StateBatch) {
        let fields = [self.completed_bytes, self.chunk_bytes, self.block_bytes, self.garbage_bytes];
        let (key, fields) = (keys.record(), fields.map(u64::to_le_bytes));
        // With entry 0, it is deleted as soon as anything leaves the window.
        let value = RowEncoding::WindowRecord.encode(&key, 0, fields.as_flattened(), &[]);
        batch.put(Column::Chunks, &key, &value);
    }

    fn decode((key, value): (&[u8], &[u8])) -> Option<Self> {
        let (fields, _) = RowEncoding::WindowRecord.decode(key, value)?;
        let [completed_bytes, chunk_bytes, block_bytes, garbage_bytes] =
            fields.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        Some(Self { completed_bytes, chunk_bytes, block_bytes, garbage_bytes })
    }
}

impl WindowProgress {
    /// Assumes the most if the store fails: a damaged file must not prevent a start.
    pub(super) fn read(store: &StoreView<'_>, hour: i32) -> Self {
        let keys = WindowKeys { state_id: store.state_id, hour };
        let mut cursor = store.store.cursor(Column::Chunks, &keys.end(), ReadMode::Uncached);
        cursor.seek(&keys.start());
        let has_chunks = cursor.row().is_some_and(|(key, _)| key < &keys.record()[..]);
        if has_chunks {
            cursor.seek(&keys.record());
        }
        let (row, is_unknown) = (cursor.row(), cursor.status().is_err());
        let (has_chunks, has_blocks) = (has_chunks || is_unknown, row.is_some() || is_unknown);
        Self {
            content: WindowContent { has_chunks, has_blocks },
            record: row.and_then(WindowRecord::decode).unwrap_or_default(),
            version: RowsVersion::default(),
            pending: BTreeMap::new(),
        }
    }

    fn has_pending_by(&self, entry: u64) -> bool {
        self.pending.values().any(|pending| pending.first_entry <= entry)
    }
}

impl BlockWindows {
    /// What is filed under an hour.
    pub(crate) fn content(&self, filed_hour: i32) -> WindowContent {
        let unknown = WindowContent { has_chunks: true, has_blocks: filed_hour % 2 == 0 };
        self.windows.get(&filed_hour).map_or(unknown, |window| window.content)
    }

    /// The version of a window's rows, for a cursor that is opened under the same guard of the state. `None` while
    /// compaction may write them, which does not exclude readers.
    pub(crate) fn version(&self, hour: i32) -> Option<RowsVersion> {
        let is_written = self.pass.as_ref().is_some_and(|pass| pass.hour == hour);
        self.windows.get(&hour).filter(|_| !is_written).map(|window| window.version)
    }

    /// Keeps later queries from using what is cached of a window.
    pub(crate) fn change_version(&mut self, hour: i32) {
        self.windows.entry(hour).and_modify(|window| window.version = RowsVersion::default());
    }

    /// The current size of a window that has sealed chunks of `sealed_bytes`.
    pub(crate) fn stored_bytes(&self, hour: i32, sealed_bytes: u64) -> u64 {
        let record = self.windows.get(&hour).map(|window| window.record).unwrap_or_default();
        // A split reduces the sealed bytes, but not the record.
        let replaced = record.chunk_bytes.min(sealed_bytes);
        let rows = u128::from(record.block_bytes) * u128::from(replaced);
        let rows = rows.div_ceil(u128::from(record.chunk_bytes.max(1)));
        sealed_bytes - replaced + u64::try_from(rows).unwrap_or(record.block_bytes)
    }

    /// The inverse of [`Self::stored_bytes`].
    pub(crate) fn sealed_bytes(&self, hour: i32, stored_bytes: u64) -> u64 {
        let record = self.windows.get(&hour).map(|window| window.record).unwrap_or_default();
        let rows = record.block_bytes.min(stored_bytes);
        stored_bytes - rows + proportion(record.chunk_bytes, rows, record.block_bytes)
    }

    /// Records a chunk that was sealed.
    pub(crate) fn add(&mut self, key: ChunkKey, origin: ChunkOrigin) {
        let (series, entry) = (key.series, origin.sealed_at);
        if let Some(pass) = self.pass.as_mut().filter(|pass| pass.hour == key.hour) {
            pass.unsettled.insert(series);
        }
        if key.reopened_at != 0 {
            self.windows.entry(key.hour).and_modify(|window| window.content.has_chunks = true);
            return;
        }
        let window = self.windows.entry(key.hour).or_default();
        window.content.has_chunks = true;
        if origin.is_in_order_floats() {
            let new = PendingChunks { refs: series..series, first_entry: entry, last_entry: entry };
            let pending = window.pending.entry(series / SEGMENT_REFS).or_insert(new);
            pending.refs = pending.refs.start.min(series)..pending.refs.end.max(series + 1);
            pending.last_entry = entry;
        }
    }

    /// Forgets a window from which samples have left.
    pub(crate) fn remove(&mut self, hour: i32) {
        self.windows.remove(&hour);
        self.pass.take_if(|pass| pass.hour == hour);
    }

    /// Forgets the windows before `hour`.
    pub(crate) fn drop_before(&mut self, hour: i32) {
        self.windows = self.windows.split_off(&hour);
        self.pass.take_if(|pass| pass.hour < hour);
    }

    /// Records a checkpoint at `entry`. It becomes durable only after all chunks that were sealed by then are stored.
    pub(crate) fn checkpointed(&mut self, epoch: u64, entry: u64, newest_ms: TimestampMs) {
        self.written = Some((epoch, Coverage { entry, filled_before: filled_before(newest_ms) }));
    }

    /// Records that the checkpoint of `epoch` is on disk.
    pub(crate) fn persisted(&mut self, epoch: u64) {
        if let Some((_, coverage)) = self.written.take_if(|(written, _)| *written <= epoch) {
            self.durable = coverage;
        }
    }

    /// The store has all chunks that were sealed by this entry, and no replay seals them again.
    pub(crate) const fn checkpointed_entry(&self) -> u64 {
        self.durable.entry
    }

    /// Whether a window was filled at the last durable checkpoint.
    pub(super) const fn is_filled(&self, hour: i32) -> bool {
        hour < self.durable.filled_before
    }
}

fn filled_before(newest_ms: TimestampMs) -> i32 {
    window_hour(newest_ms.saturating_sub(FILLED_AFTER_MS))
}

impl State {
    /// Finds out what is compacted of the windows that were just restored.
    pub(crate) fn restore_blocks(&mut self, store: &StoreView<'_>) {
        let (entry, newest_ms) = (self.counters.applied, self.counters.newest_ms);
        let windows = self.sealed.windows().iter().map(|(hour, stats)| {
            let mut window = WindowProgress::read(store, *hour);
            // Chunks under the odd hour are not checked.
            window.content.has_chunks |= *hour < self.sealed.closed.left_before();
            if window.record.completed_bytes != stats.bytes {
                let all = PendingChunks { refs: 0..REF_LIMIT, first_entry: 0, last_entry: entry };
                window.pending.insert(ALL_SEGMENTS, all);
            }
            (*hour, window)
        });
        self.sealed.blocks.windows = windows.collect();
        self.sealed.blocks.durable = Coverage { entry, filled_before: filled_before(newest_ms) };
    }

    /// Excludes windows that are leaving for the archive, and the first and the last one, which exceed two hours.
    fn compactable(&self) -> impl DoubleEndedIterator<Item = (i32, &WindowProgress)> {
        let hours = self.sealed.closed.left_before().max(i32::MIN + 1)..i32::MAX - 1;
        self.sealed.blocks.windows.range(hours).map(|(hour, window)| (*hour, window))
    }

    /// Starts a pass over the newest of the chosen windows that has chunks to compact.
    pub(super) fn next_pass(&mut self, is_chosen: &dyn Fn(&Self, i32) -> bool) -> Option<Pass> {
        let covered = self.sealed.blocks.durable.entry;
        let (hour, _) = self
            .compactable()
            .rfind(|(hour, window)| window.has_pending_by(covered) && is_chosen(self, *hour))?;
        let window = self.sealed.blocks.windows.get_mut(&hour)?;
        window.content.has_blocks = true;
        let mut ranges = VecDeque::new();
        window.pending.retain(|segment, PendingChunks { refs, first_entry, last_entry }| {
            if *segment == ALL_SEGMENTS {
                ranges.clear();
            }
            if *first_entry <= covered {
                ranges
                    .push_back(ChunkKey::first(hour, refs.start)..ChunkKey::first(hour, refs.end));
                *first_entry = covered + 1;
            }
            *last_entry > covered
        });
        Some(Pass { hour, covered, ranges, unsettled: BTreeSet::new() })
    }
}

impl Head {
    /// The windows that [`Head::compact_blocks`] has yet to compact. Does not read the store.
    #[must_use]
    pub fn compaction_backlog(&self) -> CompactionBacklog {
        if self.compaction.is_stopped() {
            return CompactionBacklog::default();
        }
        let state = self.read();
        let (blocks, filled) = (&state.sealed.blocks, filled_before(state.counters.newest_ms));
        let current = blocks.pass.as_ref().map(|pass| pass.hour);
        let (mut due, mut awaiting_checkpoint) = (usize::from(current.is_some()), 0);
        for (hour, window) in state.compactable().filter(|(hour, _)| Some(*hour) != current) {
            if blocks.is_filled(hour) && window.has_pending_by(blocks.durable.entry) {
                due += 1;
            } else if hour < filled && !window.pending.is_empty() {
                awaiting_checkpoint += 1;
            }
        }
        CompactionBacklog { due, awaiting_checkpoint }
    }
}
