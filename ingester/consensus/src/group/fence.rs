//! Proposals that are computed from the machine's state, and are valid only if no other leader has changed it since.

use bytes::Bytes;
use model::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Raft, RaftMetrics};

use super::{Group, GroupError, Proposal, READ_TIMEOUT};
use crate::state_machine::StateMachine;
use crate::types::{LeaderId, TypeConfig};

/// The term in which a leader has applied all that was in its log.
pub struct TermFence {
    pub(super) leader: LeaderId,
    /// A restarted core may lead in the same term, with a machine that is behind.
    pub(super) raft: Raft<TypeConfig, StateMachine>,
}

impl TermFence {
    /// The term's number. While it is the same, no other replica has led.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.leader.term.0
    }
}

impl<M: Machine> Group<M> {
    /// Waits until this leader has applied its log, including the entries of earlier leaders. Proposals that have not been
    /// answered yet may be missing. Sends no message.
    ///
    /// # Errors
    /// When it does not lead, or cannot commit.
    pub async fn fence(&self) -> Result<TermFence, GroupError> {
        let (raft, not_leader) = (self.raft(), GroupError::NotLeader { group: self.id });
        let (leads, leader, last) = {
            let metrics = raft.metrics();
            let now = metrics.borrow_watched();
            (now.state.is_leader(), now.vote.leader_id, now.last_log_index)
        };
        if !leads {
            return Err(not_leader);
        }
        // After a change of leader, the fenced proposal fails.
        let is_over = |now: &RaftMetrics<TypeConfig>| {
            now.vote.leader_id != leader || now.last_applied.map(|applied| applied.index) >= last
        };
        tokio::time::timeout(READ_TIMEOUT, self.wait_until(is_over))
            .await
            .map_err(|_| not_leader)??;
        Ok(TermFence { leader, raft })
    }

    /// As [`Group::propose`], but the command enters the log only in the term of `fence`.
    ///
    /// # Errors
    /// When the group has stopped.
    pub async fn propose_fenced(
        &self,
        command: Bytes,
        fence: TermFence,
    ) -> Result<Proposal<M::Reply>, GroupError> {
        self.submit(command, Some(fence)).await
    }
}

impl std::fmt::Debug for TermFence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TermFence").field("leader", &self.leader).finish_non_exhaustive()
    }
}
