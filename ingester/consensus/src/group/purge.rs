//! How much of its log a replica keeps after a checkpoint.

use std::time::Duration;

use model::machine::Machine;
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Group, GroupError};
use crate::types::TypeConfig;

/// How long a checkpoint waits for the purge, which takes as long as a write.
const PURGE_TIMEOUT: Duration = Duration::from_millis(500);

impl<M: Machine> Group<M> {
    /// Purges the log behind a checkpoint that covers `covered`. A group with other replicas keeps what
    /// the checkpoint before did not cover: a follower that was away for a moment then needs some entries,
    /// not a whole checkpoint. What is needed behind a checkpoint that is on its way is kept, too.
    pub(super) async fn purge(&self, covered: Option<u64>) -> Result<(), GroupError> {
        let before = std::mem::replace(&mut *self.covered.lock(), covered);
        let is_alone = self.may_read();
        let Some(upto) = (if is_alone { covered } else { before }) else { return Ok(()) };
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

    /// Purges the entries that the last checkpoint kept for followers. To be called in place of a checkpoint when nothing was
    /// logged since then. They are kept while there is no leader, and on the leader while a member lacks any of them.
    ///
    /// # Errors
    /// When the replica has stopped.
    pub async fn purge_idle(&self) -> Result<(), GroupError> {
        let upto = {
            let metrics = self.metrics();
            let now = metrics.borrow_watched();
            let is_needed = now.current_leader.is_none()
                || now.replication.iter().flatten().any(|(_, matched)| *matched < now.snapshot);
            now.snapshot.filter(|_| now.purged < now.snapshot && !is_needed)
        };
        let Some(upto) = upto.filter(|_| !self.has_all()) else { return Ok(()) };
        let upto = self.checkpoints.purgeable(upto.index);
        self.raft().trigger().purge_log(upto).await.map_err(|fatal| self.stopped(&fatal))
    }
}
