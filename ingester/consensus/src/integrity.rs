//! What has to hold of a replica on disk before it may start.
//!
//! A Raft log that forgot something it acknowledged must not vote, and a machine whose log has a gap
//! must not serve. What the store checks does not prove that nothing synced is gone: nobody knows how long
//! the newest WAL was, and where its end was lost it looks torn. So each start verifies every replica by
//! itself, from its first entry to its last.

use std::fmt;
use std::ops::ControlFlow;

use model::codec::CodecError;
use model::machine::GroupId;
use model::storage::{Column, StateStore, StorageError};

use crate::codec::{self, Applied};
use crate::group::status::EntryId;
use crate::snapshot::read_applied;
use crate::storage::keys::mark_key;
use crate::storage::log::{LogRead, Mark};
use crate::types::{LogId, Vote};

/// What was found of one replica.
#[derive(Debug)]
pub struct ReplicaHealth {
    /// Which replica.
    pub group: GroupId,
    /// Its state id; 0 when it has none yet.
    pub state_id: u64,
    /// What its checkpoint covers.
    pub(crate) applied: Applied,
    /// The last purged entry.
    pub(crate) purged: Option<LogId>,
    /// The last entry that can be reached from the first without a gap; the purged one if none follows.
    pub(crate) last: Option<LogId>,
    /// The term of its vote; 0 when there is none.
    pub(crate) voted_term: u64,
    /// The first thing that is wrong.
    pub damage: Option<Damage>,
}

/// What is wrong with a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Damage {
    /// A small record cannot be read.
    Mark {
        /// Which; [`Mark::Replica`] also stands for the checkpoint that it points to.
        mark: Mark,
        /// What is wrong with it.
        reason: String,
    },
    /// The checkpoint cannot be read.
    Checkpoint {
        /// What is wrong with it.
        reason: String,
    },
    /// An entry is missing or is not what was written.
    Entry {
        /// Its index.
        index: u64,
        /// The last index that the log has.
        last: u64,
        /// What is wrong with it.
        reason: String,
    },
    /// The log ends before what the checkpoint covers.
    EndsEarly {
        /// The last entry; `None` when there is none.
        last: Option<u64>,
        /// What the checkpoint covers.
        applied: u64,
    },
    /// The log begins after what the checkpoint covers.
    BeginsLate {
        /// The last purged entry.
        purged: u64,
        /// What the checkpoint covers; `None` when there is no checkpoint.
        applied: Option<u64>,
    },
    /// The vote is older than the log.
    VoteBehind {
        /// The vote's term; `None` when there is no vote.
        term: Option<u64>,
        /// The term of the last entry.
        last_term: u64,
    },
}

/// The state ids that checkpoints in `state` belong to, ascending.
///
/// # Errors
/// When the store cannot be read.
pub fn state_ids(state: &dyn StateStore) -> Result<Vec<u64>, StorageError> {
    let mut ids = Vec::new();
    state.scan(Column::Meta, &[], &[u8::MAX; 9], &mut |key, _| {
        ids.extend(key.first_chunk().map(|state_id| u64::from_be_bytes(*state_id)));
        ControlFlow::Continue(())
    })?;
    ids.dedup();
    Ok(ids)
}

/// Whether the raft log knows no replica although the state store has checkpoints of some: then the
/// log's folder was emptied or replaced, and with it whatever was acknowledged since.
///
/// # Errors
/// When one of the stores cannot be read.
pub fn log_is_lost(log: &dyn LogRead, state: &dyn StateStore) -> Result<bool, StorageError> {
    // Each start reads all ids, so whoever looks for damage has to, too, also where there is a log.
    let has_checkpoints = !state_ids(state)?.is_empty();
    Ok(has_checkpoints && log.groups()?.is_empty())
}

/// Looks at one replica. Only reads.
///
/// # Errors
/// When a store cannot read one of its files. No cut repairs that: the file would still be in the way when it is
/// merged with others.
pub fn inspect(
    log: &dyn LogRead,
    state: &dyn StateStore,
    group: GroupId,
) -> Result<ReplicaHealth, StorageError> {
    let mut health = ReplicaHealth {
        group,
        state_id: 0,
        applied: Applied::default(),
        purged: None,
        last: None,
        voted_term: 0,
        damage: None,
    };
    let damage = health.fill(log, state)?;
    health.damage = damage;
    Ok(health)
}

impl ReplicaHealth {
    /// The last entry that the replica has, in its log or in its checkpoint; `None` if it never had any.
    #[must_use]
    pub fn last_index(&self) -> Option<u64> {
        self.last.map(|last| last.index)
    }

    /// The ID of the entry at [`Self::last_index`].
    #[must_use]
    pub fn last_entry(&self) -> Option<EntryId> {
        self.last.map(EntryId::from)
    }

    fn fill(
        &mut self,
        log: &dyn LogRead,
        state: &dyn StateStore,
    ) -> Result<Option<Damage>, StorageError> {
        let group = self.group;
        match read_mark(log, group, Mark::Replica, codec::decode_number)? {
            Ok(state_id) => self.state_id = state_id.unwrap_or(0),
            Err(damage) => return Ok(Some(damage)),
        }
        match read_applied(state, self.state_id) {
            Ok(applied) => self.applied = applied,
            Err(StorageError::Damaged { reason, .. }) => {
                return Ok(Some(Damage::Checkpoint { reason }));
            }
            Err(error) => return Err(error),
        }
        match read_mark(log, group, Mark::Purged, codec::decode_log_id)? {
            Ok(purged) => self.purged = purged,
            Err(damage) => return Ok(Some(damage)),
        }
        let damage = self.follow_entries(log)?;
        if damage.is_some() {
            return Ok(damage);
        }
        let vote = match read_mark(log, group, Mark::Vote, codec::decode_vote)? {
            Ok(vote) => vote,
            Err(damage) => return Ok(Some(damage)),
        };
        self.voted_term = vote.map_or(0, |vote| vote.leader_id.term.0);
        Ok(self.compare_ends().or_else(|| self.compare_vote(vote)))
    }

    /// Follows the entries as far as they are whole and contiguous.
    fn follow_entries(&mut self, log: &dyn LogRead) -> Result<Option<Damage>, StorageError> {
        let group = self.group;
        let mut next = self.purged.map_or(0, |purged| purged.index + 1);
        self.last = self.purged;
        let mut broken = None;
        let read = log.read(group, 0..u64::MAX, &mut |index, value| {
            let found = if index == next {
                codec::check_entry(group, index, value).map_err(|error| error.to_string())
            } else {
                Err(format!("it is missing, {index} follows"))
            };
            // One that was overruled is back if the log forgets that it was removed.
            let found = found.and_then(|log_id| match self.last {
                Some(last) if log_id.leader_id.term.0 < last.leader_id.term.0 => {
                    Err(format!("its term is older than that of entry {}", last.index))
                }
                _ => Ok(log_id),
            });
            match found {
                Ok(log_id) => {
                    self.last = Some(log_id);
                    next += 1;
                    ControlFlow::Continue(())
                }
                Err(reason) => {
                    broken = Some(reason);
                    ControlFlow::Break(())
                }
            }
        });
        match read {
            // The next one cannot be read, and nothing beside it is the worse for it.
            Err(StorageError::Damaged { reason, .. }) => broken = Some(reason),
            read => read?,
        }
        let Some(reason) = broken else { return Ok(None) };
        let last = match log.last_index(group) {
            // It is the last one.
            Err(StorageError::Damaged { .. }) => next,
            last => last?.unwrap_or(next).max(next),
        };
        Ok(Some(Damage::Entry { index: next, last, reason }))
    }

    fn compare_ends(&self) -> Option<Damage> {
        let index = |log_id: LogId| log_id.index;
        let (applied, purged, last) =
            (self.applied.log_id.map(index), self.purged.map(index), self.last.map(index));
        if let Some(purged) = purged
            && Some(purged) > applied
        {
            return Some(Damage::BeginsLate { purged, applied });
        }
        let applied = applied?;
        (last < Some(applied)).then_some(Damage::EndsEarly { last, applied })
    }

    fn compare_vote(&self, vote: Option<Vote>) -> Option<Damage> {
        let last_term = self.last?.leader_id.term.0;
        // The entry that founds a group is of term 0 and older than its first vote.
        let term = vote.map(|vote| vote.leader_id.term.0);
        (term.unwrap_or(0) < last_term).then_some(Damage::VoteBehind { term, last_term })
    }
}

impl fmt::Display for ReplicaHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |log_id: Option<LogId>| {
            log_id.map_or_else(|| "-".to_owned(), |id| id.index.to_string())
        };
        write!(
            f,
            "{}: log after {} up to {}, checkpoint at {}",
            self.group,
            show(self.purged),
            show(self.last),
            show(self.applied.log_id)
        )?;
        match &self.damage {
            Some(damage) => write!(f, "; {damage}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mark { mark, reason } => {
                let name = match mark {
                    Mark::Vote => "vote",
                    Mark::Purged => "purge mark",
                    Mark::Replica => "replica record",
                    Mark::Cut => "cut mark",
                    Mark::Discarded => "discard mark",
                    Mark::Node => "node record",
                    Mark::Founds => "permission to create groups",
                };
                write!(f, "its {name} is damaged: {reason}")
            }
            Self::Checkpoint { reason } => write!(f, "its checkpoint is damaged: {reason}"),
            Self::Entry { index, last, reason } => {
                write!(f, "entry {index} of {index}..={last} is damaged: {reason}")
            }
            Self::EndsEarly { last, applied } => {
                let last =
                    last.map_or_else(|| "is empty".to_owned(), |last| format!("ends at {last}"));
                write!(
                    f,
                    "its log {last} although the checkpoint covers {applied}: synced entries are missing"
                )
            }
            Self::BeginsLate { purged, applied: Some(applied) } => write!(
                f,
                "its checkpoint covers {applied} only, but the log begins after {purged}: {}..={purged} are missing",
                applied + 1
            ),
            Self::BeginsLate { purged, applied: None } => {
                write!(f, "its checkpoint is missing, and the log begins after {purged}")
            }
            Self::VoteBehind { term, last_term } => {
                let term = term
                    .map_or_else(|| "is missing".to_owned(), |term| format!("is of term {term}"));
                write!(f, "its vote {term} although the log reaches term {last_term}")
            }
        }
    }
}

type Marked<T> = Result<Option<T>, Damage>;

fn read_mark<T>(
    log: &dyn LogRead,
    group: GroupId,
    mark: Mark,
    decode: impl Fn(&[u8], &[u8]) -> Result<T, CodecError>,
) -> Result<Marked<T>, StorageError> {
    let Some(value) = log.mark(group, mark)? else { return Ok(Ok(None)) };
    let read = decode(&mark_key(group, mark), &value);
    Ok(read.map(Some).map_err(|error| Damage::Mark { mark, reason: error.to_string() }))
}

#[cfg(test)]
mod tests;
