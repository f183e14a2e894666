//! A state store that lets nobody read until it is told to, does not delete all that it should, and has no room: what
//! takes long shows in no time, and what fails as well.

use std::sync::Arc;
use std::time::Duration;

use model::storage::{
    Column, ColumnVisitor, PoisonedEntry, ReadMode, StateBatch, StateCursor, StateStore,
    StorageError, Visitor,
};
use parking_lot::{Condvar, Mutex};

/// After this a scan goes on by itself, so that a test that fails ends.
const HOLD_MAX: Duration = Duration::from_secs(60);

/// Holds scans back. Clones are the same.
#[derive(Debug, Clone)]
pub struct HeldState {
    inner: Arc<dyn StateStore>,
    gate: Arc<(Mutex<Gate>, Condvar)>,
}

#[derive(Debug, Default)]
struct Gate {
    is_closed: bool,
    holds_writes: bool,
    waiting: usize,
    /// Deletes that still succeed, if not all do.
    deletes: Option<usize>,
    /// Why flushes fail, if they do.
    flush_failure: Option<StorageError>,
}

impl HeldState {
    /// Lets everything through to `inner`, for now.
    #[must_use]
    pub fn new(inner: Arc<dyn StateStore>) -> Self {
        Self { inner, gate: Arc::default() }
    }

    /// Whether scans have to wait from now on.
    pub fn hold(&self, is_closed: bool) {
        self.gate.0.lock().is_closed = is_closed;
        self.gate.1.notify_all();
    }

    /// Whether writes have to wait from now on.
    pub fn hold_writes(&self, holds_writes: bool) {
        self.gate.0.lock().holds_writes = holds_writes;
        self.gate.1.notify_all();
    }

    /// Has so many deletes succeed, and none after them.
    pub fn break_off_after(&self, deletes: usize) {
        self.gate.0.lock().deletes = Some(deletes);
    }

    /// Has flushes fail like this from now on, or succeed again.
    pub fn fail_flushes(&self, failure: Option<StorageError>) {
        self.gate.0.lock().flush_failure = failure;
    }

    /// As [`HeldState::fail_flushes`], as long as the volume `is_full`.
    pub fn fill(&self, is_full: bool) {
        self.fail_flushes(is_full.then(|| StorageError::Full {
            operation: "a flush",
            path: "here".into(),
            reason: "ENOSPC".to_owned(),
        }));
    }

    /// How many scans and writes wait.
    pub fn waiting(&self) -> usize {
        self.gate.0.lock().waiting
    }

    fn wait_while(&self, is_held: fn(&Gate) -> bool) {
        let (gate, opens) = &*self.gate;
        let mut gate = gate.lock();
        gate.waiting += 1;
        opens.wait_while_for(&mut gate, |gate| is_held(gate), HOLD_MAX);
        gate.waiting -= 1;
    }
}

impl StateStore for HeldState {
    fn batch(&self) -> StateBatch {
        self.inner.batch()
    }

    fn write(&self, batch: StateBatch) -> Result<(), StorageError> {
        self.wait_while(|gate| gate.holds_writes);
        self.inner.write(batch)
    }

    fn flush(&self) -> Result<(), StorageError> {
        let failure = self.gate.0.lock().flush_failure.clone();
        failure.map_or_else(|| self.inner.flush(), Err)
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.inner.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        from: &[u8],
        to: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), StorageError> {
        self.wait_while(|gate| gate.is_closed);
        self.inner.scan(column, from, to, visit)
    }

    fn cursor(&self, column: Column, to: &[u8], mode: ReadMode) -> Box<dyn StateCursor + '_> {
        self.inner.cursor(column, to, mode)
    }

    fn scan_instant(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.inner.scan_instant(from, to, visit)
    }

    fn delete_range(&self, column: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError> {
        if let Some(left) = &mut self.gate.0.lock().deletes {
            *left = left.checked_sub(1).ok_or(StorageError::Closed)?;
        }
        self.inner.delete_range(column, from, to)
    }

    fn reclaim(&self, column: Column, from: &[u8], to: &[u8]) -> Result<(), StorageError> {
        self.inner.reclaim(column, from, to)
    }

    fn size_bytes(&self, column: Column) -> u64 {
        self.inner.size_bytes(column)
    }

    fn keep_poisoned(&self, entry: &PoisonedEntry<'_>) {
        self.inner.keep_poisoned(entry);
    }

    fn poisoned_entries(&self) -> u64 {
        self.inner.poisoned_entries()
    }
}
