//! How a group begins with what another one has.
//!
//! Its replicas first listen to the other group, under that group's name, each with a machine that says when it has all
//! that it needs ([`Machine::has_all_of`]). That is after the same entry for all of them, so they are alike, and nothing
//! is copied while anybody waits. Then one write gives what such a replica has on disk to the new group, with a log that
//! goes on from the entry where they part. So it is one or the other whenever the node stops.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::machine::{GroupId, Machine, ReplicaLocation};
use tracing::info;

use crate::codec;
use crate::group::{Group, GroupParts};
use crate::node::RaftNode;
use crate::snapshot::Checkpoints;
use crate::storage::keys::mark_key;
use crate::storage::log::{LogOp, Mark};
use crate::storage::{OpenError, read_state_id};
use crate::types::{Entry, LogId, Member, Membership, Payload, Vote};

/// Where a new group parts from the one that it comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fork {
    /// The replica, as it listens to the old group.
    pub from: GroupId,
    /// The same replica in the new group.
    pub to: GroupId,
    /// The last entry of the old group that the new one has.
    pub at: u64,
    /// The members of the new group. The first one is the only voter until it takes in the others.
    pub members: Vec<ReplicaLocation>,
}

impl RaftNode {
    /// Begins a group with what the replica `fork.from` has, which does not run any more: `machine` is its own, and its
    /// last checkpoint covers exactly the entry where the groups part.
    ///
    /// # Errors
    /// When a store fails, or the checkpoint is another one.
    pub async fn fork<M: Machine>(
        &self,
        fork: &Fork,
        machine: Arc<M>,
    ) -> Result<Arc<Group<M>>, OpenError> {
        let Fork { from, to, at, .. } = *fork;
        let storage = self.storage();
        let lacks =
            || OpenError::NotReady(format!("{from} has no checkpoint at the start of {to}"));
        let state_id = read_state_id(storage.log(), from)?.ok_or_else(lacks)?;
        let state = Arc::clone(storage.state());
        let (checkpoints, applied) = Checkpoints::open(state, state_id, storage.ids().clone())?;
        let parts_at = applied.log_id.filter(|covered| covered.index == at).ok_or_else(lacks)?;
        let mut ops = fork.first_log(parts_at);
        ops.push(codec::put_number(to, Mark::Replica, state_id));
        ops.push(LogOp::Remove { group: from, range: 0..u64::MAX });
        let marks = [Mark::Vote, Mark::Purged, Mark::Replica, Mark::Cut];
        ops.extend(marks.map(|mark| LogOp::Clear { group: from, mark }));
        storage.write(ops).await?;
        info!(%from, %to, at, "starting a new group");
        let parts = GroupParts {
            id: to,
            founder: None,
            log: self.log.clone(),
            transport: self.transport.clone(),
            replicas: self.replicas.clone(),
            checkpoints,
            applied,
            machine,
        };
        self.start(parts).await
    }
}

impl Fork {
    /// The log with which each replica of the new group begins, byte for byte alike: after the entry
    /// `parts_at` of the old group comes one that makes the first replica the only voter. The others have it
    /// too, so they need no copy from it before they vote.
    fn first_log(&self, parts_at: LogId) -> Vec<LogOp> {
        let LogId { leader_id, index } = parts_at;
        let id = self.to;
        let members = self.members.iter().map(|each| (each.id, Member { node: each.node }));
        let members: BTreeMap<u64, Member> = members.collect();
        let voters: BTreeSet<u64> = self.members.iter().take(1).map(|first| first.id).collect();
        let membership = Membership::new(vec![voters], members).expect("the first one is a member");
        let log_id = LogId { leader_id, index: index + 1 };
        let entry = Entry { log_id, payload: Payload::Membership(membership) };
        // As old as the log: the first voter wins the next term.
        let vote = Vote { leader_id, committed: false };
        let put = |mark, value| LogOp::Put { group: id, mark, value };
        vec![
            put(Mark::Purged, codec::encode_log_id(&mark_key(id, Mark::Purged), &parts_at)),
            put(Mark::Vote, codec::encode_vote(&mark_key(id, Mark::Vote), &vote)),
            LogOp::Append { group: id, records: vec![codec::encode_entry(id, &entry)] },
        ]
    }
}

#[cfg(test)]
mod tests {
    use model::storage::keys::applied_key;
    use model::storage::memory::MemoryState;
    use model::storage::{Column, StateStore};

    use super::*;
    use crate::codec::Applied;
    use crate::integrity::inspect;
    use crate::simulation::MemoryLog;
    use crate::storage::log::LogStore;
    use crate::term::ElectionTerm;
    use crate::types::LeaderId;

    #[test]
    fn a_new_group_begins_with_a_log_that_a_start_finds_whole() {
        let (log, state) = (MemoryLog::default(), MemoryState::default());
        let parts_at =
            LogId { leader_id: LeaderId { term: ElectionTerm(3), node_id: 2 }, index: 70 };
        let applied = Applied { log_id: Some(parts_at), ..Applied::default() };
        let (mut batch, key) = (state.batch(), applied_key(4));
        batch.put(Column::Meta, &key, &codec::encode_applied(&key, &applied));
        state.write(batch).unwrap();
        let members = [(8, 1), (9, 2)].map(|(id, node)| ReplicaLocation { id, node });
        for replica in [8, 9] {
            let (from, to) = (GroupId { partition: 1, replica }, GroupId { partition: 5, replica });
            let fork = Fork { from, to, at: 70, members: members.to_vec() };
            let mut ops = fork.first_log(parts_at);
            ops.push(codec::put_number(to, Mark::Replica, 4));
            log.write(&ops).unwrap();
            let health = inspect(&log, &state, to).unwrap();
            assert_eq!(health.damage, None, "{health}");
            assert_eq!(health.last.map(|last| last.index), Some(71));
        }
    }
}
