//! How far the replicas of a group are, for whoever watches.

use std::sync::atomic::Ordering;
use std::time::Duration;

use model::machine::Machine;
use model::storage::StorageError;
use openraft::async_runtime::watch::WatchReceiver;

use super::Group;
use super::status::EntryId;
use crate::raft_log::commands::LoggedCommands;

/// Entries that a follower may lack although it keeps up: about what a busy group logs in a second.
const LAG_MAX: u64 = 1_000;

impl<M: Machine> Group<M> {
    /// The replicas that lack more than what is just on its way to them. None unless this one leads.
    pub fn lagging(&self) -> Vec<u64> {
        let metrics = self.metrics();
        let now = metrics.borrow_watched();
        let (last, purged) = (now.last_log_index, now.purged.map(|purged| purged.index));
        let progress = now.replication.iter().flatten();
        let lagging = progress.filter(|(replica, matched)| {
            **replica != self.id.replica && lags(matched.map(|it| it.index), last, purged)
        });
        lagging.map(|(replica, _)| *replica).collect()
    }

    /// Bytes that have come of a checkpoint, while the leader sends one.
    pub fn received_bytes(&self) -> Option<u64> {
        self.checkpoints.received_bytes()
    }

    /// The time that the machine has spent on commands since the last call.
    pub fn take_apply_time(&self) -> Duration {
        Duration::from_nanos(self.checkpoints.apply_ns.swap(0, Ordering::Relaxed))
    }

    /// The index of the last applied entry.
    pub fn applied_index(&self) -> Option<u64> {
        self.metrics().borrow_watched().last_applied.map(|applied| applied.index)
    }

    /// The applied entries on both sides of the last 100 leader changes, and the last applied entry. Unlike the log, they are
    /// never purged.
    pub fn term_bounds(&self) -> Vec<EntryId> {
        let applied = self.metrics().borrow_watched().last_applied;
        let bounds = self.checkpoints.term_bounds.lock();
        bounds.iter().copied().chain(applied).map(EntryId::from).collect()
    }

    /// The index of the last entry that a checkpoint on disk covers.
    pub fn checkpointed_index(&self) -> Option<u64> {
        self.checkpoints.latest()?.last_log_id.map(|covered| covered.index)
    }

    /// The size of the last checkpoint; 0 before the first one of this process.
    pub fn checkpoint_bytes(&self) -> u64 {
        self.checkpoints.last_bytes.load(Ordering::Relaxed)
    }

    /// Whether the machine only listened here, to begin a group of its own ([`crate::Fork`]), and has all that it needs
    /// for that. It stands still then, however far the log goes on.
    pub fn has_all(&self) -> bool {
        self.machine.has_all_of(self.id)
    }

    /// What the log has of the commands that the machine has applied, from entry `from` on: about `bytes` of them, and at
    /// least one. Nothing if the log has been cut behind that entry. Blocks.
    ///
    /// # Errors
    /// When an entry cannot be read, or the replica has stopped.
    pub fn commands(&self, from: u64, bytes: usize) -> Result<LoggedCommands, StorageError> {
        self.run.load().commands.read(from, bytes)
    }

    /// Bytes of commands that went to the log since they were last taken, whoever proposed them.
    pub fn logged_bytes(&self) -> u64 {
        self.run.load().logged_bytes.load(Ordering::Relaxed)
    }

    /// As [`Group::logged_bytes`], and counts from zero again.
    pub fn take_logged_bytes(&self) -> u64 {
        self.run.load().logged_bytes.swap(0, Ordering::Relaxed)
    }

    /// Gives back what was taken, as no checkpoint covers it yet.
    pub fn return_logged_bytes(&self, bytes: u64) {
        self.run.load().logged_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// Whether a replica that has everything up to `matched` lacks many entries up to the `last` one, or any that were
/// `purged`: for these it needs a checkpoint.
fn lags(matched: Option<u64>, last: Option<u64>, purged: Option<u64>) -> bool {
    let end = |index: Option<u64>| index.map_or(0, |index| index + 1);
    matched.is_none()
        || end(matched) < end(purged)
        || end(last).saturating_sub(end(matched)) > LAG_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_lags_that_lacks_much_or_what_is_in_no_log() {
        for (matched, last, purged, expected) in [
            (Some(8), Some(9), None, false),
            (Some(8), Some(9), Some(8), false),
            (Some(7), Some(9), Some(8), true),
            (Some(9), Some(1_009), Some(3), false),
            (Some(9), Some(1_010), Some(3), true),
            (None, Some(0), None, true),
        ] {
            assert_eq!(lags(matched, last, purged), expected, "{matched:?} {last:?} {purged:?}");
        }
    }
}
