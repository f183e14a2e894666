//! A raft log that says too early that something is durable: bugs of who writes it, planted where consensus needs to know
//! nothing of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use consensus::simulation::{LogLayer, MemoryLog};
use consensus::storage::log::{LogOp, LogRead as _, LogStore, Mark};
use model::storage::StorageError;

use crate::planted::{self, Bug};

/// Lets everything through to the log behind it. What a planted bug does not sync is synced before the next write.
#[derive(Debug)]
pub(super) struct HastyLog {
    log: Arc<MemoryLog>,
    /// Whether the last write had a vote.
    has_vote: AtomicBool,
    /// Whether the last write had entries of several groups, and only those of the first are synced.
    has_other_groups: AtomicBool,
    /// Whether a sync was said to be done, and was not.
    owes_sync: AtomicBool,
}

impl HastyLog {
    pub(super) fn new(log: Arc<MemoryLog>) -> Self {
        Self {
            log,
            has_vote: AtomicBool::default(),
            has_other_groups: AtomicBool::default(),
            owes_sync: AtomicBool::default(),
        }
    }
}

/// Loses the last entry of each replica, as a start would that reads one too few.
pub(super) fn forget_last_entries(log: &MemoryLog) -> Result<(), StorageError> {
    let mut ops = Vec::new();
    for group in log.groups()? {
        let last = log.last_index(group)?;
        ops.extend(last.map(|last| LogOp::Remove { group, range: last..u64::MAX }));
    }
    log.write(&ops)?;
    log.sync()
}

/// Where the entries of another group than the first begin.
fn second_group(ops: &[LogOp]) -> Option<usize> {
    let appender = |op: &LogOp| match op {
        LogOp::Append { group, .. } => Some(*group),
        LogOp::Put { .. } | LogOp::Clear { .. } | LogOp::Remove { .. } => None,
    };
    let first = ops.iter().find_map(appender)?;
    ops.iter().position(|op| appender(op).is_some_and(|group| group != first))
}

impl LogLayer for HastyLog {
    fn inner(&self) -> &dyn LogStore {
        &*self.log
    }
}

impl LogStore for HastyLog {
    fn write(&self, ops: &[LogOp]) -> Result<(), StorageError> {
        if self.owes_sync.swap(false, Ordering::Relaxed) {
            self.log.sync()?;
        }
        let is_vote = |op: &LogOp| matches!(op, LogOp::Put { mark: Mark::Vote, .. });
        self.has_vote.store(ops.iter().any(is_vote), Ordering::Relaxed);
        let second = second_group(ops).filter(|_| planted::has(Bug::AckWithFirstGroup));
        self.has_other_groups.store(second.is_some(), Ordering::Relaxed);
        let Some(second) = second else { return self.log.write(ops) };
        self.log.write(&ops[..second])?;
        self.log.sync()?;
        self.log.write(&ops[second..])
    }

    fn sync(&self) -> Result<(), StorageError> {
        let is_hasty = planted::has(Bug::AckBeforeSync)
            || self.has_other_groups.load(Ordering::Relaxed)
            || planted::has(Bug::VoteBeforeSync) && self.has_vote.load(Ordering::Relaxed);
        self.owes_sync.store(is_hasty, Ordering::Relaxed);
        if is_hasty { Ok(()) } else { self.log.sync() }
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.log.flush()
    }
}
