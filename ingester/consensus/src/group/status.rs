//! What a replica says of itself, in Raft's own terms.

use std::collections::BTreeMap;
use std::fmt;

use model::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;

use super::Group;
use crate::term::ElectionTerm;
use crate::types::{LeaderId, LogId};

/// Who stands for election, or leads: a replica in a term. Whoever is elected later is greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Candidate {
    /// The term.
    pub term: u64,
    /// The replica.
    pub replica: u64,
}

/// An entry of a group's log. Two with the same id are the same entry, whichever replica has them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EntryId {
    /// Who led when it was proposed.
    pub leader: Candidate,
    /// Its place in the log.
    pub index: u64,
}

/// A replica at one moment.
#[derive(Debug, Clone)]
pub struct ReplicaStatus {
    /// Whom it has voted for last, or hears as its leader.
    pub vote: Candidate,
    /// The index of the last entry in its log.
    pub last_index: Option<u64>,
    /// The last entry that it knows to be committed, and has.
    pub committed: Option<EntryId>,
    /// The last entry that its machine has applied.
    pub applied: Option<EntryId>,
    /// The last entry that a checkpoint covers.
    pub checkpointed: Option<EntryId>,
    /// The last entry that is in the log no more.
    pub purged: Option<EntryId>,
    /// While it leads: the last entry that each member is known to have, by replica.
    pub matched: Option<BTreeMap<u64, Option<EntryId>>>,
}

impl<M: Machine> Group<M> {
    /// What the replica says of itself at this moment.
    #[must_use]
    pub fn status(&self) -> ReplicaStatus {
        let metrics = self.metrics();
        let now = metrics.borrow_watched();
        let id = |log_id: Option<LogId>| log_id.map(EntryId::from);
        let matched = now.replication.as_ref().map(|progress| {
            progress.iter().map(|(replica, matched)| (*replica, id(*matched))).collect()
        });
        ReplicaStatus {
            vote: now.vote.leader_id.into(),
            last_index: now.last_log_index,
            committed: id(now.local_committed),
            applied: id(now.last_applied),
            checkpointed: id(now.snapshot),
            purged: id(now.purged),
            matched,
        }
    }
}

impl From<LeaderId> for Candidate {
    fn from(LeaderId { term: ElectionTerm(term), node_id }: LeaderId) -> Self {
        Self { term, replica: node_id }
    }
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "replica {} in term {}", self.replica, self.term)
    }
}

impl From<LogId> for EntryId {
    fn from(LogId { leader_id, index }: LogId) -> Self {
        Self { leader: leader_id.into(), index }
    }
}
