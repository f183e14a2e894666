//! A state store in memory, for tests and simulations: it forgets what was not flushed.
//!
//! Invariant: `crash()` leaves exactly what the last flush made durable, so a test that crashes and goes on sees what
//! a power cut would leave of the real thing at worst.
//!
//! `crash_keeping()` leaves some of the writes after it, too, from the first one on and each as a whole. That is all
//! that a database can leave that flushes when its buffers run full: it does so between two writes, with all columns
//! at once.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow, Range};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{
    BatchOps, Column, ColumnVisitor, PoisonedEntry, StateBatch, StateStore, StorageError, Visitor,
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

type StateImage = BTreeMap<(Column, Vec<u8>), Vec<u8>>;

#[derive(Debug)]
enum StateOp {
    Put(Column, Vec<u8>, Vec<u8>),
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
        Ok(self.inner.lock().current.get(&(column, key.to_vec())).cloned())
    }

    fn scan(
        &self,
        column: Column,
        from: &[u8],
        to: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), StorageError> {
        if from >= to {
            return Ok(());
        }
        let inner = self.inner.lock();
        let bounds =
            (Bound::Included((column, from.to_vec())), Bound::Excluded((column, to.to_vec())));
        for ((_, key), value) in inner.current.range(bounds) {
            if visit(key, value) == ControlFlow::Break(()) {
                break;
            }
        }
        Ok(())
    }

    fn scan_ranges(
        &self,
        column: Column,
        ranges: &mut dyn DoubleEndedIterator<Item = Range<Vec<u8>>>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StorageError> {
        let has_enough = Cell::new(false);
        let mut visit = |key: &[u8], value: &[u8]| {
            let flow = visit(key, value);
            has_enough.set(flow == ControlFlow::Break(()));
            flow
        };
        for Range { start, end } in ranges.take_while(|_| !has_enough.get()) {
            self.scan(column, &start, &end, &mut visit)?;
        }
        Ok(())
    }

    fn scan_ranges_at_hand(
        &self,
        column: Column,
        ranges: &mut dyn DoubleEndedIterator<Item = Range<Vec<u8>>>,
        visit: &mut Visitor<'_>,
    ) -> Result<bool, StorageError> {
        self.scan_ranges(column, ranges, visit).map(|()| true)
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
            for ((of, key), value) in &image {
                if *of == column
                    && in_range(key)
                    && visit(column, key, value) == ControlFlow::Break(())
                {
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

    fn size_bytes(&self, column: Column) -> u64 {
        let inner = self.inner.lock();
        let sizes = inner.current.iter().filter(|((of, _), _)| *of == column);
        sizes.map(|((_, key), value)| (key.len() + value.len()) as u64).sum()
    }

    fn keep_poisoned(&self, _entry: &PoisonedEntry<'_>) {
        self.poisoned.fetch_add(1, Ordering::Relaxed);
    }

    fn poisoned_entries(&self) -> u64 {
        self.poisoned.load(Ordering::Relaxed)
    }
}

fn apply_state_op(image: &mut StateImage, op: &StateOp) {
    match op {
        StateOp::Put(column, key, value) => {
            image.insert((*column, key.clone()), value.clone());
        }
        StateOp::Delete(column, key) => {
            image.remove(&(*column, key.clone()));
        }
        StateOp::DeleteRange(column, range) => {
            image.retain(|(of, key), _| of != column || !range.contains(key));
        }
    }
}

impl BatchOps for MemoryBatch {
    fn put(&mut self, column: Column, key: &[u8], value: &[u8]) {
        self.0.push(StateOp::Put(column, key.to_vec(), value.to_vec()));
    }

    fn delete(&mut self, column: Column, key: &[u8]) {
        self.0.push(StateOp::Delete(column, key.to_vec()));
    }

    fn into_any(self: Box<Self>) -> Box<dyn std::any::Any> {
        self
    }
}
