//! What stands in the log of a replica, for whoever holds replicas against each other, or makes up one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use model::machine::GroupId;
use model::storage::StorageError;

use crate::codec;
use crate::group::status::{Candidate, EntryId};
use crate::storage::keys::mark_key;
use crate::storage::log::{LogOp, LogRead, Mark};
use crate::term::ElectionTerm;
use crate::types::{Command, Entry, LeaderId, LogId, Member, Membership, Payload, Vote};

/// An entry, as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// Which it is.
    pub id: EntryId,
    /// The command for the machine; `None` for an entry of Raft's own.
    pub command: Option<Bytes>,
}

/// Visits the entries that the log of `replica` has, in order.
///
/// # Errors
/// When one of them cannot be read.
pub fn read_entries(
    log: &dyn LogRead,
    replica: GroupId,
    visit: &mut dyn FnMut(LogEntry) -> ControlFlow<()>,
) -> Result<(), StorageError> {
    let mut outcome = Ok(());
    log.read(replica, 0..u64::MAX, &mut |index, value| match codec::decode_entry(
        replica, index, value,
    ) {
        Ok(entry) => {
            let command = match entry.payload {
                Payload::Normal(command) => Some(command.0),
                Payload::Blank | Payload::Membership(_) => None,
            };
            visit(LogEntry { id: entry.log_id.into(), command })
        }
        Err(error) => {
            let what = format!("entry {index} of {replica}");
            outcome = Err(StorageError::Damaged { what, reason: error.to_string() });
            ControlFlow::Break(())
        }
    })?;
    outcome
}

/// For whom `replica` has voted last, if its vote can be read.
#[must_use]
pub fn last_vote(log: &dyn LogRead, replica: GroupId) -> Option<Candidate> {
    let vote = log.mark(replica, Mark::Vote).ok()??;
    let vote = codec::decode_vote(&mark_key(replica, Mark::Vote), &vote).ok()?;
    Some(vote.leader_id.into())
}

/// Up to where `replica` has stored its log, with what is purged.
#[must_use]
pub fn stored_last_index(log: &dyn LogRead, replica: GroupId) -> Option<u64> {
    let purged =
        log.mark(replica, Mark::Purged).ok().flatten().and_then(|purged| {
            codec::decode_log_id(&mark_key(replica, Mark::Purged), &purged).ok()
        });
    log.last_index(replica).ok().flatten().max(purged.map(|purged| purged.index))
}

/// What an entry of a log that is made up carries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// A command for the machine.
    Command(Bytes),
    /// The voters from there on. Each is on the node of the same number.
    Voters(Vec<u64>),
}

/// Writes the log of `replica` from entry `first` on, as if it had led since its first term.
///
/// # Panics
/// When a group would have no voters.
#[must_use]
pub fn log_of(replica: GroupId, first: u64, contents: Vec<Content>) -> Vec<LogOp> {
    let leader_id = LeaderId { term: ElectionTerm(1), node_id: replica.replica };
    let records = (first..).zip(contents).map(|(index, content)| {
        let payload = match content {
            Content::Command(command) => Payload::Normal(Command(command)),
            Content::Voters(voters) => {
                let nodes: BTreeMap<u64, Member> =
                    voters.iter().map(|voter| (*voter, Member { node: *voter })).collect();
                let voters = vec![BTreeSet::from_iter(voters)];
                Payload::Membership(Membership::new(voters, nodes).expect("there are voters"))
            }
        };
        codec::encode_entry(replica, &Entry { log_id: LogId { leader_id, index }, payload })
    });
    let records = records.collect();
    let vote = Vote { leader_id, committed: true };
    let value = codec::encode_vote(&mark_key(replica, Mark::Vote), &vote);
    vec![
        LogOp::Append { group: replica, records },
        LogOp::Put { group: replica, mark: Mark::Vote, value },
    ]
}

/// Says that `replica` has its state under `state_id`.
#[must_use]
pub fn replica_record(replica: GroupId, state_id: u64) -> LogOp {
    codec::put_number(replica, Mark::Replica, state_id)
}
