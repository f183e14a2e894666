//! A state store that forgets what is written to it: bugs of heads and of Raft, planted where their own crates need to know
//! nothing of them.

use std::any::Any;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use model::storage::memory::MemoryState;
use model::storage::{
    BatchOps, Column, ColumnVisitor, PoisonedEntry, ReadMode, StateBatch, StateCursor, StateStore,
    StorageError,
};

use crate::planted::{self, Bug};

/// Where the next ref stands in the record of a head's counters: behind the version and the last entry.
const NEXT_REF: Range<usize> = 9..13;

/// Lets everything through to the store behind it, but for what a planted bug changes.
#[derive(Debug)]
pub(super) struct ForgetfulState(pub(super) Arc<MemoryState>);

/// A batch of the store behind, and the store.
struct ForgetfulBatch {
    batch: StateBatch,
    state: Arc<MemoryState>,
}

impl StateStore for ForgetfulState {
    fn batch(&self) -> StateBatch {
        let (batch, state) = (self.0.batch(), Arc::clone(&self.0));
        StateBatch::new(Box::new(ForgetfulBatch { batch, state }))
    }

    fn write(&self, batch: StateBatch) -> Result<(), StorageError> {
        let ops = batch.into_ops().into_any().downcast::<ForgetfulBatch>();
        self.0.write(ops.expect("a batch is written to the store that made it").batch)
    }

    fn flush(&self) -> Result<(), StorageError> {
        if planted::has(Bug::PurgeBeforeFlush) { Ok(()) } else { self.0.flush() }
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        let mut value = self.0.get(column, key)?;
        if planted::has(Bug::RefsGivenTwice) && column == Column::Meta {
            value.iter_mut().for_each(|record| forget_last_ref(record));
        }
        Ok(value)
    }

    fn cursor(&self, column: Column, to: &[u8], mode: ReadMode) -> Box<dyn StateCursor + '_> {
        self.0.cursor(column, to, mode)
    }

    fn scan_instant(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.0.scan_instant(from, to, &mut |column, key, value| {
            // Whoever has no such record is not even asked what it covers.
            if column != Column::Meta && planted::has_by_chance(Bug::PartialCheckpoint) {
                return ControlFlow::Continue(());
            }
            visit(column, key, value)
        })
    }

    fn delete_range(&self, column: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError> {
        self.0.delete_range(column, from, to)
    }

    fn reclaim(&self, column: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError> {
        self.0.reclaim(column, from, to)
    }

    fn size_bytes(&self, column: Column) -> u64 {
        self.0.size_bytes(column)
    }

    fn keep_poisoned(&self, entry: &PoisonedEntry<'_>) {
        self.0.keep_poisoned(entry);
    }

    fn poisoned_entries(&self) -> u64 {
        self.0.poisoned_entries()
    }
}

impl BatchOps for ForgetfulBatch {
    fn put(&mut self, column: Column, key: &[u8], value: &[u8]) {
        let is_known = || self.state.get(column, key).is_ok_and(|known| known.is_some());
        if planted::has(Bug::PageForgotten) && column == Column::Pages && is_known() {
            return;
        }
        self.batch.put(column, key, value);
    }

    fn delete(&mut self, column: Column, key: &[u8]) {
        self.batch.delete(column, key);
    }

    fn delete_range(&mut self, column: Column, from: &[u8], to: &[u8]) {
        self.batch.delete_range(column, from, to);
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// Makes one less of the next ref. Records of others have another checksum, and stay as they are.
fn forget_last_ref(record: &mut [u8]) {
    let Some((content, crc)) = record.split_last_chunk_mut::<4>() else { return };
    if crc32c::crc32c(content) != u32::from_le_bytes(*crc) {
        return;
    }
    let Some(next_ref) = content.get_mut(NEXT_REF) else { return };
    let next = next_ref.iter().rev().fold(0_u32, |next, byte| next << 8 | u32::from(*byte));
    next_ref.copy_from_slice(&next.saturating_sub(1).to_le_bytes());
    *crc = crc32c::crc32c(content).to_le_bytes();
}
