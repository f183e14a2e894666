//! A leader's claim and the saved votes that confirm it: ReadIndex without a message between replicas.
//!
//! A replica saves a vote before it grants it, and before it accepts entries under it. If a quorum of a leader's voters
//! still has its vote saved at any time after a read began, no later leader was elected before the read began. The leader
//! then has every write that was acknowledged by that time. The votes may be read before or after the leader's state,
//! so the reader can collect both in one round.
//!
//! Neither involves the Raft core, so an idle group stays idle.

use std::collections::BTreeMap;

use model::machine::Machine;
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;

use super::members::Members;
use super::status::Candidate;
use super::{Group, READ_TIMEOUT};
use crate::types::{LogId, TypeConfig};

/// A replica's claim to lead its group. It proves nothing until a majority of the voters confirms it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderClaim {
    /// The vote by which it leads.
    pub vote: Candidate,
    /// The nodes of the voters, by replica.
    pub voters: BTreeMap<u64, u64>,
}

impl<M: Machine> Group<M> {
    /// The vote that this replica has on disk; it has granted no later one. `None` if it has none, or has stopped.
    #[must_use]
    pub fn saved_vote(&self) -> Option<Candidate> {
        // openraft's metrics may report a vote only after it was granted.
        self.run.load().commands.saved_vote().map(|vote| vote.leader_id.into())
    }

    /// Waits until this leader has applied what it has committed. A read of its machine is then linearizable if a
    /// majority of the claim's voters has the claim's vote as [`Group::saved_vote`] after the read began.
    ///
    /// `None` if only [`Group::ensure_linearizable`] can decide: the replica does not lead, has committed no entry of
    /// its own term, or its voters are being changed.
    pub async fn claim_leadership(&self) -> Option<LeaderClaim> {
        let metrics = self.metrics();
        let (claim, unapplied) = claim_of(&metrics.borrow_watched())?;
        if let Some(committed) = unapplied {
            let applied = self.wait_until(|now| now.last_applied >= Some(committed));
            tokio::time::timeout(READ_TIMEOUT, applied).await.ok()?.ok()?;
        }
        Some(claim)
    }
}

/// The claim, and the last committed entry unless it is applied.
fn claim_of(now: &RaftMetrics<TypeConfig>) -> Option<(LeaderClaim, Option<LogId>)> {
    let leader = now.vote.leader_id;
    if !now.state.is_leader() || leader.node_id != now.id {
        return None;
    }
    // Until then, it may not know of everything that earlier leaders have committed.
    let committed = now.local_committed.filter(|committed| committed.leader_id == leader)?;
    let Members { voters, is_changing, .. } =
        Members::after(&now.committed_membership_config, &now.membership_config);
    let unapplied = (now.last_applied < Some(committed)).then_some(committed);
    (!is_changing).then_some((LeaderClaim { vote: leader.into(), voters }, unapplied))
}
