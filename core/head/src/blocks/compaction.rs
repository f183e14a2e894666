//! Compaction in bounded steps, each of which replaces chunks by rows in one batch.
//!
//! A step reads and encodes without the state's lock. It takes the lock for its write, which excludes commands but not
//! queries, and writes nothing if its pass is gone: retention, a receipt or a snapshot has then removed the window.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use model::storage::{Column, ReadMode, StateBatch, StorageError};
use parking_lot::{Mutex, MutexGuard, RwLockUpgradableReadGuard};

use super::encoding::{ChunkRules, NewBlocks, SourceChunk};
use super::keys::{MetricHashes, RowKey, SEGMENT_REFS, WindowKeys};
use super::merge::{Merge, MergedBlocks};
use super::row::RowWriter;
use super::windows::{Pass, WindowProgress, WindowRecord};
use crate::dirty_pages::PAGE_LEN;
use crate::evicted::PairReader;
use crate::head::Head;
use crate::read_cache::RowsVersion;
use crate::sealed_chunks::ChunkKey;
use crate::state::State;

/// The most bytes of chunks that a step reads, samples that it encodes, and bytes of rows that it rewrites.
pub(crate) const STEP_BYTES_MAX: usize = 4 << 20;
/// Fewer consecutive chunks are deleted one by one: many range deletions slow down all reads.
const RANGE_CHUNKS_MIN: usize = 64;
/// Reclaiming rewrites a window, so it waits until the window is at most this many times its garbage.
const RECLAIM_RATIO_MAX: u64 = 4;

/// What one step of compaction did.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct CompactionStep {
    /// Samples that it moved into blocks.
    pub samples: u64,
    /// Chunks that it deleted.
    pub chunks: u64,
    /// Their size.
    pub chunk_bytes: u64,
    /// The size of what replaces them.
    pub block_bytes: u64,
    /// Damaged chunks, rows and files that it skipped.
    pub damaged: u64,
    /// Whether it completed a pass over a window.
    pub ends_window: bool,
}

/// The start of a window, for the log.
fn start_time(hour: i32) -> String {
    model::calendar::rfc3339(i64::from(hour) * 3_600_000)
}

/// Serializes the background work that rewrites or deletes rows.
#[derive(Debug, Default)]
pub(crate) struct CompactionLock {
    running: Mutex<()>,
    is_stopped: AtomicBool,
}

/// What a step has to do.
#[derive(Debug)]
struct StepPlan {
    keys: WindowKeys,
    rules: ChunkRules,
    /// The chunks to read; `None` in the last step of a pass.
    range: Option<Range<ChunkKey>>,
    record: WindowRecord,
    stored_bytes: u64,
    /// If a purge rewrites rows meanwhile, the step is repeated.
    rewrites: RowsVersion,
}

/// A step that is ready to be written.
#[derive(Debug)]
struct PreparedStep {
    writer: RowWriter,
    /// The chunks that its rows replace, ascending.
    chunks: Vec<SourceChunk>,
    /// Where the next step continues in the same range.
    next: Option<ChunkKey>,
    step: CompactionStep,
}

impl CompactionLock {
    /// Taken before the state's lock.
    pub(crate) fn lock(&self) -> MutexGuard<'_, ()> {
        self.running.lock()
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }
}

impl Head {
    /// Compacts the next few megabytes of chunks, newest window first; `None` if nothing is due. Blocks. Older versions do
    /// not read the result, so the caller checks the feature level.
    ///
    /// # Errors
    /// When the store fails; the next call retries. Damage is not an error: it is reported by [`Head::take_damage`] and skipped.
    pub fn compact_blocks(&self) -> Result<Option<CompactionStep>, StorageError> {
        self.compact_step(&|state, hour| state.sealed.blocks.is_filled(hour), STEP_BYTES_MAX, || {})
    }

    /// Ends compaction permanently, and waits for a write that is in progress. Call it before the head's state is deleted or
    /// opened again.
    pub fn stop_compaction(&self) {
        let _state = self.state.upgradable_read();
        self.compaction.is_stopped.store(true, Ordering::Relaxed);
    }

    /// As [`Head::compact_blocks`], for the chosen windows. Tests run concurrent work in `before_write`.
    pub(crate) fn compact_step(
        &self,
        is_chosen: &dyn Fn(&State, i32) -> bool,
        budget: usize,
        before_write: impl FnOnce(),
    ) -> Result<Option<CompactionStep>, StorageError> {
        let _running = self.compaction.lock();
        let Some(plan) = self.plan_step(is_chosen) else { return Ok(None) };
        let Some(range) = &plan.range else {
            let content = WindowProgress::read(&self.store(), plan.keys.hour).content;
            before_write();
            return self.end_pass_and_reclaim(&plan, content.has_chunks).map(Some);
        };
        let prepared = match self.prepare_step(&plan, range, budget) {
            Err(error) if error.is_damage() => self.skip_segment(plan.keys, range, &error),
            prepared => prepared?,
        };
        before_write();
        self.write_step(&plan, prepared).map(Some)
    }

    fn plan_step(&self, is_chosen: &dyn Fn(&State, i32) -> bool) -> Option<StepPlan> {
        if self.compaction.is_stopped() {
            return None;
        }
        let mut state = self.state.write();
        let mut pass = state.sealed.blocks.pass.take().or_else(|| state.next_pass(is_chosen))?;
        let (hour, sealed) = (pass.hour, &state.sealed);
        let in_memory = sealed.in_memory(ChunkKey::first(hour, 0), ChunkKey::first(hour + 1, 0));
        pass.unsettled = in_memory.map(|(key, _)| key.series).collect();
        // Without latecomers, all chunks precede the window's first closing.
        let has_latecomers = sealed.closed.latecomers().any(|(late, _)| late == hour);
        let closed_at = if has_latecomers { state.closed.last().entry } else { 0 };
        let plan = StepPlan {
            keys: WindowKeys { state_id: self.state_id(), hour },
            rules: ChunkRules { covered: pass.covered, closed_at },
            range: pass.ranges.front().cloned(),
            rewrites: state.deletes.rewrites,
            record: sealed.blocks.windows.get(&hour)?.record,
            stored_bytes: sealed.blocks.stored_bytes(hour, sealed.windows().get(&hour)?.bytes),
        };
        state.sealed.blocks.change_version(hour);
        state.sealed.blocks.pass = Some(pass);
        Some(plan)
    }

    fn prepare_step(
        &self,
        plan: &StepPlan,
        range: &Range<ChunkKey>,
        budget: usize,
    ) -> Result<PreparedStep, StorageError> {
        let keys = plan.keys;
        let open = |to: &[u8]| self.store.cursor(Column::Chunks, to, ReadMode::Uncached);
        let mut cursor = open(&range.end.encode(keys.state_id));
        cursor.seek(&range.start.encode(keys.state_id));
        let (mut new, next) = NewBlocks::read(&mut *cursor, keys, plan.rules, budget);
        cursor.status()?;
        cursor = open(&keys.end());
        new.claim_timestamp_keys(&mut *cursor, keys);
        let mut writer = RowWriter::new(keys, self.store.batch());
        let merged = MergedBlocks::default();
        let mut merge = Merge { new: &new, keys, writer: &mut writer, merged };
        merge.insert(&mut *cursor, &self.row_order(&new)?, budget);
        cursor.status()?;
        let merged = merge.finish(plan.rules.covered);
        let damaged = (new.damaged.len() + merged.damaged.len()) as u64;
        if let Some(first) = new.damaged.first().or(merged.damaged.first()) {
            let partition = self.partition().0;
            let (series, first_ms) = (first.series, first.first_ms);
            tracing::error!(
                partition,
                damaged,
                series,
                first_ms,
                "compaction skips damaged samples"
            );
        }
        let stored = merged.stored.iter().map(|at| &new.blocks[*at]);
        let chunks = stored.clone().flat_map(|block| &new.chunks[block.chunks.clone()]);
        let chunks: Vec<SourceChunk> = chunks.copied().collect();
        let step = CompactionStep {
            samples: stored.map(|block| block.samples as u64).sum(),
            chunks: chunks.len() as u64,
            chunk_bytes: chunks.iter().map(|chunk| chunk.bytes as u64).sum(),
            block_bytes: writer.added_bytes.saturating_sub(writer.deleted_bytes),
            damaged,
            ends_window: false,
        };
        let next = if merged.is_partial { Some(range.start) } else { next };
        Ok(PreparedStep { writer, chunks, next, step })
    }

    /// Sorts blocks by their keys. Omits series that moved to another partition: running queries still read their chunks.
    fn row_order(&self, new: &NewBlocks) -> Result<Vec<(RowKey, usize)>, StorageError> {
        let (mut order, mut reader) = (Vec::with_capacity(new.blocks.len()), PairReader::new(self));
        let mut numbers = 0..;
        for page in new.blocks.chunk_by(|a, b| a.series / PAGE_LEN == b.series / PAGE_LEN) {
            let (state, mut metrics) = (self.read(), MetricHashes::default());
            for (block, at) in page.iter().zip(&mut numbers) {
                let pairs = reader.pairs(&state, block.series)?;
                if !pairs.is_empty() {
                    let metric = metrics.of(&state.index, pairs);
                    order.push((RowKey::new(metric, block.series, new.stored(at).first_ms), at));
                }
            }
        }
        order.sort_unstable();
        Ok(order)
    }

    /// A step that continues with the next segment that has series, because a file or an evicted page is damaged.
    fn skip_segment(
        &self,
        keys: WindowKeys,
        range: &Range<ChunkKey>,
        error: &StorageError,
    ) -> PreparedStep {
        let (partition, hour) = (self.partition().0, keys.hour);
        let window = start_time(hour);
        tracing::error!(partition, %window, %error, "compaction skips chunks that it cannot read");
        let from = (range.start.series + 1).next_multiple_of(SEGMENT_REFS);
        let (_, page) = self.read().next_pages(from / PAGE_LEN, 0);
        let next = page.map(|page| ChunkKey::first(hour, page * PAGE_LEN));
        PreparedStep {
            writer: RowWriter::new(keys, self.store.batch()),
            chunks: Vec::new(),
            next: next.filter(|next| *next < range.end),
            step: CompactionStep { damaged: 1, ..CompactionStep::default() },
        }
    }

    /// The pass of the running step, unless it was canceled.
    fn current_pass<'a>(&self, state: &'a State) -> Option<&'a Pass> {
        state.sealed.blocks.pass.as_ref().filter(|_| !self.compaction.is_stopped())
    }

    fn write_step(
        &self,
        StepPlan { keys, record, rewrites, .. }: &StepPlan,
        PreparedStep { mut writer, chunks, next, step }: PreparedStep,
    ) -> Result<CompactionStep, StorageError> {
        let record = WindowRecord {
            completed_bytes: 0,
            chunk_bytes: record.chunk_bytes + step.chunk_bytes,
            block_bytes: record.block_bytes + step.block_bytes,
            garbage_bytes: record.garbage_bytes + step.chunk_bytes + writer.deleted_bytes,
        };
        let state = self.state.upgradable_read();
        let Some(pass) = self.current_pass(&state) else { return Ok(CompactionStep::default()) };
        if state.deletes.rewrites != *rewrites {
            return Ok(CompactionStep::default());
        }
        if step.damaged > 0 {
            self.note_damage();
        }
        if !chunks.is_empty() {
            delete_chunks(&chunks, &pass.unsettled, keys.state_id, &mut writer.batch);
            record.put(*keys, &mut writer.batch);
            self.store.write(writer.batch)?;
        }
        let blocks = &mut RwLockUpgradableReadGuard::upgrade(state).sealed.blocks;
        blocks.windows.entry(keys.hour).and_modify(|window| window.record = record);
        if let Some(pass) = &mut blocks.pass
            && let Some((range, next)) = pass.ranges.pop_front().zip(next)
        {
            pass.ranges.push_front(next..range.end);
        }
        Ok(step)
    }

    /// Also frees the space of the window's deleted chunks, if there are enough. That comes last, because a row that is
    /// written later gets a file of its own. If it is interrupted, the store's own compactions free the space.
    fn end_pass_and_reclaim(
        &self,
        StepPlan { keys, record, stored_bytes, .. }: &StepPlan,
        has_stored_chunks: bool,
    ) -> Result<CompactionStep, StorageError> {
        // A damaged file would fail the store's compaction, and all flushes after it.
        if self.has_damage() || record.garbage_bytes <= stored_bytes / RECLAIM_RATIO_MAX {
            return self.end_pass(*keys, *record, has_stored_chunks);
        }
        let record = WindowRecord { garbage_bytes: 0, ..*record };
        let step = self.end_pass(*keys, record, has_stored_chunks)?;
        if let Err(error) = self.store.reclaim(Column::Chunks, &keys.start(), &keys.end())
            && !self.compaction.is_stopped()
        {
            let partition = self.partition().0;
            let window = start_time(keys.hour);
            tracing::warn!(partition, %window, %error, "failed to free the space of compacted chunks");
        }
        Ok(step)
    }

    fn end_pass(
        &self,
        keys: WindowKeys,
        mut record: WindowRecord,
        has_stored_chunks: bool,
    ) -> Result<CompactionStep, StorageError> {
        let (state, hour) = (self.state.upgradable_read(), keys.hour);
        let Some(pass) = self.current_pass(&state) else { return Ok(CompactionStep::default()) };
        let sealed = &state.sealed;
        let has_chunks =
            has_stored_chunks || !pass.unsettled.is_empty() || hour < sealed.closed.left_before();
        let is_complete = sealed.blocks.windows.get(&hour).is_some_and(|it| it.pending.is_empty());
        let completed = sealed.windows().get(&hour).filter(|_| is_complete);
        record.completed_bytes = completed.map_or(0, |window| window.bytes);
        let mut batch = self.store.batch();
        record.put(keys, &mut batch);
        self.store.write(batch)?;
        let blocks = &mut RwLockUpgradableReadGuard::upgrade(state).sealed.blocks;
        blocks.pass = None;
        if let Some(window) = blocks.windows.get_mut(&hour) {
            (window.record, window.content.has_chunks) = (record, has_chunks);
        }
        Ok(CompactionStep { ends_window: true, ..CompactionStep::default() })
    }
}

/// Deletes exactly these chunks. A range includes no key that was skipped, and no series that may have new chunks.
fn delete_chunks(
    chunks: &[SourceChunk],
    unsettled: &BTreeSet<u32>,
    state_id: u64,
    batch: &mut StateBatch,
) {
    let is_adjacent = |one: &SourceChunk, next: &SourceChunk| {
        one.position + 1 == next.position
            && unsettled.range(one.key.series..=next.key.series).next().is_none()
    };
    for run in chunks.chunk_by(is_adjacent) {
        if run.len() < RANGE_CHUNKS_MIN {
            run.iter().for_each(|chunk| batch.delete(Column::Chunks, &chunk.key.encode(state_id)));
            continue;
        }
        let (first, last) = (run[0].key, run[run.len() - 1].key);
        let end = ChunkKey { first_ms: last.first_ms + 1, ..last };
        batch.delete_range(Column::Chunks, &first.encode(state_id), &end.encode(state_id));
    }
}
