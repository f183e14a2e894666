//! Inserts blocks into the rows of a window, and removes them.
//!
//! Rows never overlap, like the leaves of a B-tree. A new block rewrites at most one row, without decoding its other blocks,
//! so the cost of a pass follows what it adds, however often the window was compacted before.

use std::collections::BTreeSet;

use model::storage::{Column, ReadMode, StateCursor, StorageError};

use super::compaction::STEP_BYTES_MAX;
use super::encoding::NewBlocks;
use super::keys::{MetricHash, RowKey, WindowKeys};
use super::reader::move_to;
use super::row::{ROW_BYTES_MAX, Row, RowWriter, StoredBlock};
use crate::head::Head;
use crate::sealed_chunks::ChunkKey;
use crate::state::State;

/// What became of new blocks.
#[derive(Debug, Default)]
pub(super) struct MergedBlocks {
    /// Those that are in rows now, ascending. The chunks of the others have to stay.
    pub(super) stored: Vec<usize>,
    /// Those whose row is damaged, or already has samples for their time.
    pub(super) damaged: Vec<ChunkKey>,
    /// Whether the budget ran out before the last block.
    pub(super) is_partial: bool,
}

/// A merge of new blocks with the stored rows.
pub(super) struct Merge<'a> {
    pub(super) new: &'a NewBlocks,
    pub(super) keys: WindowKeys,
    pub(super) writer: &'a mut RowWriter,
    pub(super) merged: MergedBlocks,
}

impl Merge<'_> {
    /// Inserts the blocks in `order`: the key of each one's first sample, and its number; ascending. Rewrites about `budget`
    /// bytes of stored rows at most.
    pub(super) fn insert(
        &mut self,
        cursor: &mut dyn StateCursor,
        mut order: &[(RowKey, usize)],
        budget: usize,
    ) {
        let mut steps = None;
        while let Some((next, _)) = order.first() {
            if self.writer.deleted_bytes > budget as u64 {
                self.merged.is_partial = true;
                return;
            }
            move_to(cursor, &self.keys.encode(*next), steps.replace(1));
            let row = cursor.row().and_then(|raw| Some((self.keys.decode(raw.0)?, raw)));
            let row = row.filter(|(key, _)| key.group() == next.group());
            let here;
            (here, order) = order.split_at(order.partition_point(|(it, _)| {
                it.group() == next.group() && row.is_none_or(|(key, _)| *it <= key)
            }));
            match row {
                Some((key, raw)) => self.insert_into(key, raw, here),
                None => self.write(next.metric, Vec::new(), here),
            }
        }
    }

    /// Adds the shared timestamps of the inserted blocks, which were all sealed by `covered`.
    pub(super) fn finish(mut self, covered: u64) -> MergedBlocks {
        self.merged.stored.sort_unstable();
        let lists = self.merged.stored.iter().map(|at| self.new.blocks[*at].timestamps);
        for list in lists.collect::<BTreeSet<usize>>() {
            if let (Some(key), timestamps) = self.new.timestamps(list) {
                self.writer.put_timestamps(key, covered, timestamps);
            }
        }
        self.merged
    }

    fn insert_into(&mut self, key: RowKey, raw: (&[u8], &[u8]), blocks: &[(RowKey, usize)]) {
        let (new, old) = (self.new, Row::decode(key, raw).and_then(Row::blocks));
        let fits = |block: StoredBlock<'_>| {
            old.as_ref().is_some_and(|old| {
                let next = old.get(old.partition_point(|other| other.is_before(&block)));
                next.is_some_and(|next| block.is_before(next))
            })
        };
        let (fitting, rejected): (Vec<_>, Vec<_>) =
            blocks.iter().copied().partition(|(_, at)| fits(new.stored(*at)));
        let first_chunk = |at: usize| new.chunks[new.blocks[at].chunks.start].key;
        self.merged.damaged.extend(rejected.iter().map(|(_, at)| first_chunk(*at)));
        let Some((mut old, (_, last))) = old.zip(fitting.last()) else { return };
        if raw.1.len() > ROW_BYTES_MAX / 2 && new.stored(*last).is_before(&old[0]) {
            // A separate row costs less than rewriting a large one.
            old.clear();
        } else {
            self.writer.delete(raw);
        }
        self.write(key.metric, old, &fitting);
    }

    fn write(&mut self, metric: MetricHash, old: Vec<StoredBlock<'_>>, new: &[(RowKey, usize)]) {
        let mut blocks = old;
        blocks.extend(new.iter().map(|(_, at)| self.new.stored(*at)));
        blocks.sort_by_key(|block| (block.series, block.first_ms));
        blocks.iter().for_each(|block| self.writer.push(metric, block));
        self.writer.finish_row();
        self.merged.stored.extend(new.iter().map(|(_, at)| at));
    }
}

impl Head {
    /// Keeps the blocks of a window for which `keep` is true, given their series and the entry that sealed them. Damaged rows
    /// and shared timestamps stay.
    ///
    /// The caller holds the compaction lock. Returns `false` if a purge has interfered, and it has to be repeated.
    ///
    /// # Errors
    /// When the store fails.
    pub(crate) fn retain_blocks(
        &self,
        state_id: u64,
        hour: i32,
        keep: &dyn Fn(&State, u32, u64) -> bool,
    ) -> Result<bool, StorageError> {
        let (keys, rewrites) = (WindowKeys { state_id, hour }, self.read().deletes.rewrites);
        let mut cursor = self.store.cursor(Column::Chunks, &keys.end(), ReadMode::Uncached);
        cursor.seek(&keys.record());
        while cursor.row().is_some() {
            let mut writer = RowWriter::new(keys, self.store.batch());
            while let Some(raw) = cursor.row().filter(|_| writer.batch.bytes() < STEP_BYTES_MAX) {
                if let Some(key) = keys.decode(raw.0) {
                    self.retain_in_row(key, raw, keep, &mut writer);
                }
                cursor.advance();
            }
            // Held during the write, which must not restore rows of a deleted window or replica.
            let state = self.read();
            if state.deletes.rewrites != rewrites {
                return Ok(false);
            }
            let is_current = self.state_id() == state_id
                && !self.compaction.is_stopped()
                && state.sealed.windows().contains_key(&hour)
                && state.sealed.blocks.content(hour).has_blocks;
            if !is_current {
                break;
            }
            self.store.write(writer.batch)?;
        }
        cursor.status().map(|_| true)
    }

    fn retain_in_row(
        &self,
        key: RowKey,
        raw: (&[u8], &[u8]),
        keep: &dyn Fn(&State, u32, u64) -> bool,
        writer: &mut RowWriter,
    ) {
        let Some(mut blocks) = Row::decode(key, raw).and_then(Row::blocks) else { return };
        let (before, state) = (blocks.len(), self.read());
        blocks.retain(|block| keep(&state, block.series, block.sealed_at));
        drop(state);
        if blocks.len() < before {
            writer.delete(raw);
            blocks.iter().for_each(|block| writer.push(key.metric, block));
            writer.finish_row();
        }
    }
}
