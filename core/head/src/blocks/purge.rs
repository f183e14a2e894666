//! Rewrites the rows of a window without deleted samples. A block that loses some gets a new rollup and its own timestamps.
//! All other blocks of its row keep their bytes.

use model::TimeRange;
use model::block::{BlockEncoder, BlockTimestamps, BlockValues};
use model::storage::{Column, ReadMode, StateBatch, StateStore, StorageError};

use super::keys::{RowKey, WindowKeys};
use super::reader::move_to;
use super::row::{Row, RowEncoding, RowWriter, StoredBlock, StoredTimestamps};
use crate::closed::left_by;
use crate::deletes::{Floats, PurgedSeries};
use crate::start_timestamps::{put_runs, take_runs};
use crate::state::{State, StoreView};

/// The purge of one window.
struct WindowPurge<'a> {
    store: &'a dyn StateStore,
    keys: WindowKeys,
    /// Blocks that were sealed by this entry have left, and are deleted separately.
    left_by: u64,
    writer: RowWriter,
    encoder: BlockEncoder,
}

impl State {
    /// Adds the changes to the blocks of `batch`, which ascends, to `rows`. Also returns the bytes that they free.
    pub(crate) fn purge_blocks(
        &self,
        hour: i32,
        batch: &mut [&mut PurgedSeries],
        store: &StoreView<'_>,
        rows: StateBatch,
    ) -> Result<(StateBatch, u64), StorageError> {
        if !self.sealed.blocks.content(hour).has_blocks {
            return Ok((rows, 0));
        }
        let (keys, left_by) =
            (WindowKeys { state_id: store.state_id, hour }, left_by(&self.closed, hour));
        let (writer, encoder) = (RowWriter::new(keys, rows), BlockEncoder::default());
        let mut purge = WindowPurge { store: store.store, keys, left_by, writer, encoder };
        let mut wanted: Vec<_> =
            batch.iter().map(|it| RowKey::new(it.metric, it.series, 0)).collect();
        wanted.sort_unstable();
        let mut cursor = store.store.cursor(Column::Chunks, &keys.end(), ReadMode::Uncached);
        let (mut steps, mut last_row) = (None, None);
        for first in wanted {
            move_to(&mut *cursor, &keys.encode(first), steps.replace(0));
            // A row is named after its last block, so the first row of a later series is the last one with this series.
            while last_row < Some(RowKey::new(first.metric, first.series, u32::MAX))
                && let Some(raw) = cursor.row()
                && let Some(key) = keys.decode(raw.0).filter(|key| key.group() == first.group())
            {
                purge.rewrite_row(key, raw, batch)?;
                last_row = Some(key);
                cursor.advance();
            }
        }
        cursor.status()?;
        let RowWriter { batch: rows, added_bytes, deleted_bytes, .. } = purge.writer;
        Ok((rows, deleted_bytes.saturating_sub(added_bytes)))
    }
}

impl WindowPurge<'_> {
    fn rewrite_row(
        &mut self,
        key: RowKey,
        raw: (&[u8], &[u8]),
        batch: &mut [&mut PurgedSeries],
    ) -> Result<(), StorageError> {
        let blocks = Row::decode(key, raw).and_then(Row::blocks).ok_or_else(|| self.damaged())?;
        let remains = blocks.iter().map(|block| self.remains_of(block, batch));
        let remains = remains.collect::<Result<Vec<_>, _>>()?;
        if remains.iter().all(Option::is_none) {
            return Ok(());
        }
        self.writer.delete(raw);
        for (block, remains) in blocks.iter().zip(remains) {
            match remains {
                Some(floats) => self.push(key, block, &floats),
                None => self.writer.push(key.metric, block),
            }
        }
        self.writer.finish_row();
        Ok(())
    }

    /// The samples that a block keeps; `None` if it keeps all.
    fn remains_of(
        &self,
        block: &StoredBlock<'_>,
        batch: &mut [&mut PurgedSeries],
    ) -> Result<Option<Floats>, StorageError> {
        let Ok(at) = batch.binary_search_by_key(&block.series, |it| it.series) else {
            return Ok(None);
        };
        let [first_ms, last_ms] =
            [block.first_ms, block.last_ms].map(|ms| self.keys.start_ms() + i64::from(ms));
        if block.sealed_at <= self.left_by
            || !batch[at].ranges.overlaps(TimeRange::new(first_ms, last_ms))
        {
            return Ok(None);
        }
        let floats = match block.timestamps {
            StoredTimestamps::Inline(timestamps) => self.decode(block, timestamps),
            StoredTimestamps::Shared(key) => {
                let key = self.keys.encode(key);
                let row = self.store.get(Column::Chunks, &key)?;
                row.and_then(|row| {
                    self.decode(block, RowEncoding::Timestamps.decode(&key, &row)?.0)
                })
            }
        };
        let mut floats = floats.ok_or_else(|| self.damaged())?;
        Ok(floats.purge(batch[at]).then_some(floats))
    }

    fn decode(&self, block: &StoredBlock<'_>, timestamps: &[u8]) -> Option<Floats> {
        let timestamps = BlockTimestamps::parse(self.keys.start_ms(), timestamps).ok()?;
        let (count, mut floats) = (timestamps.count(), Floats::default());
        timestamps.decode(0..count, &mut floats.timestamps_ms).ok()?;
        BlockValues::parse(block.values, count).ok()?.decode(0..count, &mut floats.values).ok()?;
        if !block.start_runs.is_empty() {
            take_runs(block.start_runs, &mut floats.runs)?;
        }
        Some(floats)
    }

    /// Adds `floats` in place of the block `old`, unless there are none.
    fn push(&mut self, key: RowKey, old: &StoredBlock<'_>, floats: &Floats) {
        let Some(range) = floats.range() else { return };
        let (mut timestamps, mut values, mut start_runs) = (Vec::new(), Vec::new(), Vec::new());
        self.encoder.put_timestamps(self.keys.start_ms(), &floats.timestamps_ms, &mut timestamps);
        self.encoder.put_values(&floats.values, &mut values);
        if !floats.runs.is_empty() {
            put_runs(&mut start_runs, &floats.runs);
        }
        let block = StoredBlock {
            series: old.series,
            sealed_at: old.sealed_at,
            first_ms: self.keys.offset_ms(range.start_ms),
            last_ms: self.keys.offset_ms(range.end_ms),
            timestamps: StoredTimestamps::Inline(&timestamps),
            start_runs: &start_runs,
            values: &values,
        };
        self.writer.push(key.metric, &block);
    }

    fn damaged(&self) -> StorageError {
        StorageError::Damaged {
            what: format!("a block in the window at hour {}", self.keys.hour),
            reason: "its checksum or encoding is wrong".to_owned(),
        }
    }
}
