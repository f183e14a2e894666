//! A node goes on without the others, which are gone for good.
//!
//! A group that has lost most of its replicas takes nothing, not even the word that they are lost. So its
//! log gets an entry here that nobody has voted for: this replica is the only one. The cluster gets another id: a node
//! that comes back after all, or two that would be a majority of the old cluster, are then strangers to this one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::storage::StorageError;
use openraft::vote::RaftTerm as _;

use crate::codec;
use crate::identity::{NodeIdentity, allow_bootstrap};
use crate::integrity::ReplicaHealth;
use crate::storage::keys::mark_key;
use crate::storage::log::{LogOp, LogStore, Mark};
use crate::term::ElectionTerm;
use crate::types::{Command, Entry, LeaderId, LogId, Member, Membership, Payload, Vote};

/// The only node that is left of a cluster, as it is going to be. Nothing of it is so before [`Survivor::write`].
#[derive(Debug)]
pub struct Survivor {
    node: u64,
    ops: Vec<LogOp>,
}

impl Survivor {
    /// A node that is the first of a new cluster. Groups that it has nothing of begin anew.
    #[must_use]
    pub fn new(identity: NodeIdentity) -> Self {
        Self { node: identity.node, ops: vec![identity.record(), allow_bootstrap()] }
    }

    /// Makes a replica the only member of its group, under a term that is newer than any that it knows. Its machine then
    /// applies `commands`. One that was never filled stays as it is.
    pub fn take_over(&mut self, health: &ReplicaHealth, commands: impl IntoIterator<Item = Bytes>) {
        if health.last.is_some() {
            self.ops.extend(take_over(self.node, health, commands));
        }
    }

    /// Writes all of it or nothing: a node of which one group is alone, and another is not, would not start.
    ///
    /// # Errors
    /// When the log cannot be written.
    pub fn write(self, log: &dyn LogStore) -> Result<(), StorageError> {
        log.write(&self.ops)?;
        log.sync()
    }
}

/// The changes that make a replica on `node` the only member of its group, and log `commands` after that.
pub(crate) fn take_over(
    node: u64,
    health: &ReplicaHealth,
    commands: impl IntoIterator<Item = Bytes>,
) -> Vec<LogOp> {
    let group = health.group;
    let leader_in = |term| LeaderId { term: ElectionTerm(term), node_id: group.replica };
    let members = BTreeMap::from([(group.replica, Member { node })]);
    let voters = vec![BTreeSet::from([group.replica])];
    let membership = Membership::new(voters, members).expect("the only voter is a member");
    // Every log begins with a membership of term 0.
    let first = LogId { leader_id: leader_in(0), index: 0 };
    let mut entries = Vec::new();
    if health.last.is_none() {
        entries.push(Entry { log_id: first, payload: Payload::Membership(membership.clone()) });
    }
    let last = health.last.unwrap_or(first);
    // A counted term could be one that the lost entries have used.
    let term = last.leader_id.term.max(ElectionTerm(health.voted_term)).next();
    let leader_id = leader_in(term.0);
    let commands = commands.into_iter().map(|command| Payload::Normal(Command(command)));
    let payloads = std::iter::once(Payload::Membership(membership)).chain(commands);
    for (index, payload) in (last.index + 1..).zip(payloads) {
        entries.push(Entry { log_id: LogId { leader_id, index }, payload });
    }
    let records = entries.iter().map(|entry| codec::encode_entry(group, entry)).collect();
    let vote = Vote { leader_id, committed: false };
    let value = codec::encode_vote(&mark_key(group, Mark::Vote), &vote);
    vec![LogOp::Append { group, records }, LogOp::Put { group, mark: Mark::Vote, value }]
}
