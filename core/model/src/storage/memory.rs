//! A state store in memory, for tests and simulations: it forgets what was not flushed.
//!
//! Invariant: `crash()` leaves exactly what the last flush made durable, so a test that crashes and goes on sees what
//! a power cut would leave of the real thing at worst.
//!
//! `crash_keeping()` leaves some of the writes after it, too, from the first one on and each as a whole. That is all
//! that a database can leave that flushes when its buffers run full: it does so between two writes, with all columns
//! at once.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{
    BatchOps, Column, ColumnVisitor, PoisonedEntry, ReadMode, StateBatch, StateCursor, StateStore,
    StorageError,
};

/// A state store in memory.
#[derive(Debug, Default)]
pub struct MemoryState {
    inner: Mutex<StateInner>,
    poisoned: AtomicU64,
}

#[derive(Debug, Default)]
struct StateInner {
    current: StateImage,
    durable: StateImage,
    /// Written since the last flush: each write reaches the disk as a whole or not at all.
    unflushed: Vec<Vec<StateOp>>,
}

/// The rows of each column. A write copies a column while a cursor shares it.
type StateImage = [Arc<Rows>; Column::ALL.len()];
type Rows = BTreeMap<Shared, Shared>;
type Shared = Arc<[u8]>;

struct MemoryCursor {
    rows: Arc<Rows>,
    to: Vec<u8>,
    row: Option<(Shared, Shared)>,
}

#[derive(Debug)]
enum StateOp {
    Put(Column, Shared, Shared),
    Delete(Column, Vec<u8>),
    DeleteRange(Column, Range<Vec<u8>>),
}

#[derive(Debug, Default)]
struct MemoryBatch(Vec<StateOp>);

impl MemoryState {
    /// Loses everything that was written after the last flush.
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// As [`MemoryState::crash`], but the first `kept` writes after the last flush had reached the disk anyway. A
    /// range that was deleted counts as one.
    pub fn crash_keeping(&self, kept: usize) {
        let mut inner = self.inner.lock();
        let unflushed = std::mem::take(&mut inner.unflushed);
        for op in unflushed.iter().take(kept).flatten() {
            apply_state_op(&mut inner.durable, op);
        }
        inner.current = inner.durable.clone();
    }

    /// A copy of what is durable, like a snapshot of its volume.
    #[must_use]
    pub fn durable_copy(&self) -> Self {
        let durable = self.inner.lock().durable.clone();
        let inner = StateInner { current: durable.clone(), durable, unflushed: Vec::new() };
        Self { inner: Mutex::new(inner), poisoned: AtomicU64::default() }
    }

    fn write_ops(&self, ops: Vec<StateOp>) {
        let mut inner = self.inner.lock();
        for op in &ops {
            apply_state_op(&mut inner.current, op);
        }
        inner.unflushed.push(ops);
    }
}

impl StateStore for MemoryState {
    fn batch(&self) -> StateBatch {
        StateBatch::new(Box::new(MemoryBatch::default()))
    }

    fn write(&self, batch: StateBatch) -> Result<(), StorageError> {
        let ops = batch.into_ops().into_any().downcast::<MemoryBatch>();
        self.write_ops(ops.expect("a batch is written to the store that made it").0);
        Ok(())
    }

    fn flush(&self) -> Result<(), StorageError> {
        let mut inner = self.inner.lock();
        for op in std::mem::take(&mut inner.unflushed).iter().flatten() {
            apply_state_op(&mut inner.durable, op);
        }
        Ok(())
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(self.inner.lock().current[column as usize].get(key).map(|value| value.to_vec()))
    }

    fn cursor(&self, column: Column, to: &[u8], _mode: ReadMode) -> Box<dyn StateCursor + '_> {
        let rows = Arc::clone(&self.inner.lock().current[column as usize]);
        Box::new(MemoryCursor { rows, to: to.to_vec(), row: None })
    }

    fn scan_instant(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<(), StorageError> {
        let image = self.inner.lock().current.clone();
        let in_range = |key: &[u8]| from <= key && key < to;
        for column in Column::ALL {
            for (key, value) in &*image[column as usize] {
                if in_range(key) && visit(column, key, value) == ControlFlow::Break(()) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn delete_range(&self, column: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError> {
        self.write_ops(vec![StateOp::DeleteRange(column, from.to_vec()..to.to_vec())]);
        Ok(())
    }

    fn reclaim(&self, _column: Column, _from: &[u8], _to: &[u8]) -> Result<(), StorageError> {
        Ok(())
    }

    fn size_bytes(&self, column: Column) -> u64 {
        let rows = &self.inner.lock().current[column as usize];
        rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }

    fn keep_poisoned(&self, _entry: &PoisonedEntry<'_>) {
        self.poisoned.fetch_add(1, Ordering::Relaxed);
    }

    fn poisoned_entries(&self) -> u64 {
        self.poisoned.load(Ordering::Relaxed)
    }
}

fn apply_state_op(image: &mut StateImage, op: &StateOp) {
    let (StateOp::Put(column, ..) | StateOp::Delete(column, _) | StateOp::DeleteRange(column, _)) =
        op;
    let rows = Arc::make_mut(&mut image[*column as usize]);
    match op {
        StateOp::Put(_, key, value) => drop(rows.insert(Arc::clone(key), Arc::clone(value))),
        StateOp::Delete(_, key) => drop(rows.remove(&key[..])),
        StateOp::DeleteRange(_, Range { start, end }) => {
            rows.retain(|key, _| **key < **start || **key >= **end);
        }
    }
}

impl MemoryCursor {
    fn move_to(&mut self, from: Bound<&[u8]>) {
        let next = self.rows.range::<[u8], _>((from, Bound::Unbounded)).next();
        let next = next.filter(|(key, _)| key[..] < self.to[..]);
        self.row = next.map(|(key, value)| (Arc::clone(key), Arc::clone(value)));
    }
}

impl StateCursor for MemoryCursor {
    fn seek(&mut self, key: &[u8]) {
        self.move_to(Bound::Included(key));
    }

    fn advance(&mut self) {
        if let Some((key, _)) = self.row.take() {
            self.move_to(Bound::Excluded(&key));
        }
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        self.row.as_ref().map(|(key, value)| (&**key, &**value))
    }

    fn status(&self) -> Result<bool, StorageError> {
        Ok(true)
    }
}

impl BatchOps for MemoryBatch {
    fn put(&mut self, column: Column, key: &[u8], value: &[u8]) {
        self.0.push(StateOp::Put(column, key.into(), value.into()));
    }

    fn delete(&mut self, column: Column, key: &[u8]) {
        self.0.push(StateOp::Delete(column, key.to_vec()));
    }

    fn delete_range(&mut self, column: Column, from: &[u8], to: &[u8]) {
        self.0.push(StateOp::DeleteRange(column, from.to_vec()..to.to_vec()));
    }

    fn into_any(self: Box<Self>) -> Box<dyn std::any::Any> {
        self
    }
}
