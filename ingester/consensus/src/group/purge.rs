//! How much of its log a replica keeps after a checkpoint.

use std::time::Duration;

use model::machine::Machine;
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::{Group, GroupError};
use crate::types::TypeConfig;

/// How long a checkpoint waits for the purge, which takes as long as a write.
const PURGE_TIMEOUT: Duration = Duration::from_millis(500);

impl<M: Machine> Group<M> {
    /// Purges the log behind a checkpoint that covers `covered`. A group with other replicas keeps what
    /// the checkpoint before did not cover: a follower that was away for a moment then needs some entries,
    /// not a whole checkpoint. Entries that other replicas are known to need are kept, too.
    pub(super) async fn purge(&self, covered: Option<u64>) -> Result<(), GroupError> {
        let before = std::mem::replace(&mut *self.covered.lock(), covered);
        let is_alone = self.may_read();
        let Some(upto) = (if is_alone { covered } else { before }) else { return Ok(()) };
        let Some(upto) = (if is_alone { Some(upto) } else { self.unneeded(upto) }) else {
            return Ok(());
        };
        let upto = self.checkpoints.purgeable(upto);
        // openraft purges nothing that it does not know to be in a checkpoint.
        self.wait_until(|now| now.snapshot.is_some_and(|known| known.index >= upto)).await?;
        self.raft().trigger().purge_log(upto).await.map_err(|fatal| self.stopped(&fatal))?;
        if is_alone {
            let is_purged = |now: &RaftMetrics<TypeConfig>| {
                now.purged.is_some_and(|purged| purged.index >= upto)
            };
            let purged = tokio::time::timeout(PURGE_TIMEOUT, self.wait_until(is_purged)).await;
            // openraft cuts it later if a replica that only listens is still getting what is there.
            return purged.unwrap_or(Ok(()));
        }
        Ok(())
    }

    /// Purges the entries that the last checkpoint kept for followers. Takes the place of a checkpoint that fails, or has
    /// nothing to write. The entries are kept while there is no leader, while a learner lacks any of them, and for lagging voters.
    ///
    /// # Errors
    /// When the replica has stopped.
    pub async fn purge_idle(&self) -> Result<(), GroupError> {
        let upto = {
            let metrics = self.metrics();
            let now = metrics.borrow_watched();
            let is_learner =
                |replica: &u64| now.membership_config.voter_ids().all(|it| it != *replica);
            let mut learners = now.replication.iter().flatten().filter(|(it, _)| is_learner(it));
            let is_needed = now.current_leader.is_none()
                || learners.any(|(_, matched)| *matched < now.snapshot);
            now.snapshot.filter(|_| now.purged < now.snapshot && !is_needed)
        };
        match upto.and_then(|upto| self.unneeded(upto.index)) {
            Some(upto) => self.purge_upto(upto).await,
            None => Ok(()),
        }
    }

    /// Purges the entries up to `upto` that a checkpoint covers, even if a member then needs a copy of all data.
    ///
    /// # Errors
    /// When the replica has stopped.
    pub async fn purge_upto(&self, upto: u64) -> Result<(), GroupError> {
        if self.has_all() {
            return Ok(());
        }
        let upto = self.checkpoints.purgeable(upto);
        self.raft().trigger().purge_log(upto).await.map_err(|fatal| self.stopped(&fatal))
    }

    /// Whether entries are kept for other voters.
    #[cfg(test)]
    pub(crate) fn keeps_log(&self) -> bool {
        self.unneeded(u64::MAX) != Some(u64::MAX)
    }

    /// Whether some of those are covered by the last checkpoint.
    #[cfg(test)]
    pub(crate) fn keeps_checkpointed_log(&self) -> bool {
        self.unneeded(u64::MAX) < self.checkpointed_index()
    }

    /// The last entry up to `upto` that is not kept for a [lagging voter](super::lagging_voters).
    fn unneeded(&self, upto: u64) -> Option<u64> {
        let first = self.metrics().borrow_watched().purged.map_or(0, |purged| purged.index + 1);
        let log_bytes = self.run.load().commands.log_bytes();
        let kept_for = self.transport.environment().keeps_log_for(log_bytes);
        match self.checkpoints.lagging.first_needed(first, kept_for, Instant::now()) {
            Some(needed) => needed.checked_sub(1).map(|last| last.min(upto)),
            None => Some(upto),
        }
    }
}
