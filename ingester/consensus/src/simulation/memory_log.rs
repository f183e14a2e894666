//! The raft log in memory, for tests and simulations: it forgets what was not synced.
//!
//! As [`MemoryState`](model::storage::memory::MemoryState) does, `crash()` leaves exactly what the last sync made durable, and `crash_keeping()` some of the
//! writes after it, too, from the first one on and each as a whole: RocksDB syncs a log in order.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use model::machine::GroupId;
use model::storage::StorageError;
use parking_lot::Mutex;

use crate::storage::log::{EntryVisitor, LogOp, LogRead, LogStore, Mark};

/// A raft log in memory.
#[derive(Debug, Default)]
pub struct MemoryLog {
    inner: Mutex<LogInner>,
}

#[derive(Debug, Default)]
struct LogInner {
    current: LogImage,
    durable: LogImage,
    /// Written since the last sync: each write reaches the disk as a whole or not at all.
    unsynced: Vec<Vec<LogOp>>,
    /// How often each mark was put.
    puts: BTreeMap<Mark, u64>,
}

#[derive(Debug, Clone, Default)]
struct LogImage {
    entries: BTreeMap<(GroupId, u64), Vec<u8>>,
    marks: BTreeMap<(GroupId, Mark), Vec<u8>>,
}

impl MemoryLog {
    /// Loses everything that was written after the last sync.
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// As [`MemoryLog::crash`], but the first `kept` unsynced writes had reached the disk anyway.
    pub fn crash_keeping(&self, kept: usize) {
        let mut inner = self.inner.lock();
        let unsynced = std::mem::take(&mut inner.unsynced);
        for op in unsynced.iter().take(kept).flatten() {
            inner.durable.apply(op);
        }
        inner.current = inner.durable.clone();
    }

    /// A copy of what is durable, like a snapshot of its volume.
    #[must_use]
    pub fn durable_copy(&self) -> Self {
        let durable = self.inner.lock().durable.clone();
        let inner = LogInner { current: durable.clone(), durable, ..LogInner::default() };
        Self { inner: Mutex::new(inner) }
    }

    /// How often a mark was put, by all groups together, whether it is still there or not.
    pub fn puts(&self, mark: Mark) -> u64 {
        self.inner.lock().puts.get(&mark).copied().unwrap_or_default()
    }
}

impl LogRead for MemoryLog {
    fn read(
        &self,
        group: GroupId,
        range: Range<u64>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), StorageError> {
        if range.is_empty() {
            return Ok(());
        }
        let inner = self.inner.lock();
        let entries = inner.current.entries.range((group, range.start)..(group, range.end));
        for ((_, index), value) in entries {
            if visit(*index, value) == ControlFlow::Break(()) {
                break;
            }
        }
        Ok(())
    }

    fn last_index(&self, group: GroupId) -> Result<Option<u64>, StorageError> {
        let inner = self.inner.lock();
        let mut entries = inner.current.entries.range((group, 0)..=(group, u64::MAX));
        Ok(entries.next_back().map(|((_, index), _)| *index))
    }

    fn mark(&self, group: GroupId, mark: Mark) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(self.inner.lock().current.marks.get(&(group, mark)).cloned())
    }

    fn groups(&self) -> Result<Vec<GroupId>, StorageError> {
        let inner = self.inner.lock();
        let mut groups: Vec<GroupId> =
            inner.current.marks.keys().map(|(group, _)| *group).collect();
        groups.dedup();
        Ok(groups)
    }
}

impl LogStore for MemoryLog {
    fn write(&self, ops: &[LogOp]) -> Result<(), StorageError> {
        let mut inner = self.inner.lock();
        for op in ops {
            inner.current.apply(op);
            if let LogOp::Put { mark, .. } = op {
                *inner.puts.entry(*mark).or_default() += 1;
            }
        }
        inner.unsynced.push(ops.to_vec());
        Ok(())
    }

    fn sync(&self) -> Result<(), StorageError> {
        let mut inner = self.inner.lock();
        for op in std::mem::take(&mut inner.unsynced).iter().flatten() {
            inner.durable.apply(op);
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.sync()
    }
}

impl LogImage {
    fn apply(&mut self, op: &LogOp) {
        match op {
            LogOp::Append { group, records } => {
                for record in records {
                    let value = [&record.header[..], &record.payload[..]].concat();
                    self.entries.insert((*group, record.index), value);
                }
            }
            LogOp::Put { group, mark, value } => {
                self.marks.insert((*group, *mark), value.clone());
            }
            LogOp::Clear { group, mark } => {
                self.marks.remove(&(*group, *mark));
            }
            LogOp::Remove { group, range } => {
                self.entries.retain(|(of, index), _| of != group || !range.contains(index));
            }
        }
    }
}
