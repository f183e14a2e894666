//! Whether a replica still runs, how it restarts, and the cleanup of partial checkpoints.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chassis::{Tasks, blocking};
use model::TimestampMs;
use model::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;

use super::run::{LogParts, Run, RunParts};
use super::stop::RELEASE_TIMEOUT;
use super::{Group, GroupError};
use crate::election::{ElectionTimeout, is_turn};

impl<M: Machine> Group<M> {
    /// Why the replica has stopped although nobody told it to, if it has.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let run = self.run.load();
        match &run.raft.metrics().borrow_watched().running_state {
            Ok(()) => None,
            Err(Fatal::Stopped) if run.is_stop_requested.load(Ordering::Acquire) => None,
            // A core that finds its state machine gone stops before it has received the error.
            Err(Fatal::Stopped) => Some("its state machine has failed; see the log".to_owned()),
            Err(fatal) => Some(fatal.to_string()),
        }
    }

    /// Whether to restart the group ([`crate::RaftNode::restart`]) because its replica needs another [`ElectionTimeout`]
    /// than it was started with. A longer one changes nothing while there is a leader. A shorter one can wait until it is
    /// this replica's turn; without `now_ms` it never is.
    #[must_use]
    pub fn should_restart_for(&self, wanted: ElectionTimeout, now_ms: Option<TimestampMs>) -> bool {
        let own = self.run.load().election;
        if own == wanted || self.leads() {
            return false;
        }
        let voters = self.members().voters;
        let nth = voters.keys().position(|voter| *voter == self.id.replica);
        match (nth, now_ms) {
            (Some(_), _) if wanted > own => self.leader_node().is_none(),
            (Some(nth), Some(now_ms)) => is_turn(now_ms, nth, voters.len()),
            _ => false,
        }
    }

    /// As [`crate::RaftNode::restart`], with the `log` of the node.
    pub(crate) async fn restart(&self, log: LogParts, tasks: &Tasks) -> Result<(), GroupError> {
        self.stop().await;
        if self.storage_use().has_changed().is_ok() {
            let reason = "its last run has not ended yet".to_owned();
            return Err(GroupError::Stopped { group: self.id, reason });
        }
        let following = self.following.lock().take();
        if let Some(following) = following {
            // Its last word is that this replica does not lead.
            tokio::time::timeout(RELEASE_TIMEOUT, following).await.ok();
        }
        let Some(applied) = self.checkpoints.left() else {
            let reason = "its machine has applied an entry by half".to_owned();
            return Err(GroupError::Stopped { group: self.id, reason });
        };
        // Whatever was on its way to the log is there then.
        log.writer.submit_durable(Vec::new()).await?;
        let run = Run::begin(RunParts {
            id: self.id,
            log,
            machine: Arc::<M>::clone(&self.machine),
            applied,
            checkpoints: Arc::clone(&self.checkpoints),
            transport: self.transport.clone(),
        });
        let logged_bytes = self.logged_bytes();
        self.run.store(Arc::new(run.await?));
        self.return_logged_bytes(logged_bytes);
        self.begin(None, false, tasks).await
    }

    /// The followers that lack something that they had acknowledged to this replica, or did since it leads.
    #[must_use]
    pub fn reverted(&self) -> Vec<u64> {
        self.run.load().acknowledged.reverted()
    }

    /// Deletes what came of a checkpoint, also if more of it should come: the replica is closed.
    pub async fn forget_partial(&self) {
        let checkpoints = Arc::clone(&self.checkpoints);
        blocking::run(move || checkpoints.forget_partial()).await.ok();
    }

    /// Deletes what came of a checkpoint that its leader does not send any more.
    pub async fn give_up_partial(&self) {
        if self.checkpoints.has_old_partial() {
            let checkpoints = Arc::clone(&self.checkpoints);
            // What stays is deleted by the next start.
            blocking::run(move || checkpoints.give_up_partial()).await.ok();
        }
    }
}
