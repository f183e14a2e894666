//! What is wrong with the storage of a node that does not run, and what repairs it.
//!
//! A cut loses what it says and nothing else. What lost entries have stored or promised beside the log is void, and the
//! replica is marked for that ([`crate::storage::log::Mark::Cut`]): whoever opens it next sees to it before it takes a
//! write.

mod records;
mod survivor;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use model::machine::GroupId;
use model::storage::{Column, StateStore, StorageError};

use crate::codec;
use crate::group::members::Members;
use crate::snapshot::read_applied;
use crate::storage::keys::mark_key;
use crate::storage::log::{LogOp, LogRead, LogStore, Mark};
use crate::storage::rocks::{BlockCache, RocksLog, RocksState, Tolerance};
use crate::storage::{LOG_FOLDER, STATE_FOLDER, read_state_id};
use crate::term::ElectionTerm;
use crate::types::{Entry, LeaderId, Payload, StoredMembership, Vote};

pub use crate::identity::may_bootstrap;
pub use crate::integrity::{Damage, ReplicaHealth, inspect, log_is_lost, state_ids};
pub use crate::orphans::delete_orphans;
pub use records::{had_others, restore_records};
pub use survivor::Survivor;
pub(crate) use survivor::take_over;

/// The storage of a node that does not run.
#[derive(Debug)]
pub struct OfflineStorage {
    folder: PathBuf,
    cache: BlockCache,
}

/// A raft log that was opened.
#[derive(Debug)]
pub enum OfflineLog {
    /// It can be read to its end.
    Whole {
        /// The log.
        log: Arc<dyn LogStore>,
        /// What was dropped of its end: a write that was never acknowledged.
        dropped: Option<String>,
    },
    /// It cannot.
    Salvaged(SalvagedLog),
}

/// What is left of a raft log of which some writes are damaged.
#[derive(Debug)]
pub struct SalvagedLog {
    /// The log without them. It may have holes, and marks may be older than they were.
    pub log: Arc<dyn LogStore>,
    /// The engine's words about the damage.
    pub reason: String,
    /// The groups that have entries behind all damage. Whatever they had before shows: these follow it, or there is a gap.
    pub gone_on: BTreeSet<GroupId>,
}

/// What repairs one damage of a replica.
#[derive(Debug)]
pub struct LogCut {
    ops: Vec<LogOp>,
    /// What is lost by it.
    pub lost: String,
    /// Whether the replica's checkpoint goes too.
    pub is_reset: bool,
}

impl OfflineStorage {
    /// The storage in `folder`, if there is some.
    #[must_use]
    pub fn find(folder: &Path) -> Option<Self> {
        let is_there = folder.join(LOG_FOLDER).exists();
        is_there.then(|| Self { folder: folder.to_owned(), cache: BlockCache::new() })
    }

    /// Opens the state store.
    ///
    /// # Errors
    /// When it is in use or cannot be read.
    pub fn open_state(&self) -> Result<Arc<dyn StateStore>, StorageError> {
        Ok(Arc::new(RocksState::open(&self.folder.join(STATE_FOLDER), &self.cache)?))
    }

    /// What can be read of the raft log. Changes nothing.
    ///
    /// # Errors
    /// When it cannot be read at all.
    pub fn peek_log(&self) -> Result<Arc<dyn LogRead>, StorageError> {
        let log = RocksLog::peek(&self.log_folder(), &self.cache)
            .or_else(|_| self.salvage(false).map(|(log, _)| log))?;
        Ok(Arc::new(log))
    }

    /// Opens the raft log. Writes that are damaged in its files are left out; unless that is `is_permanent`, it opens a copy
    /// then, and the files stay as they are.
    ///
    /// # Errors
    /// When it is in use or cannot be read at all, or there is no room for a copy.
    pub fn open_log(&self, is_permanent: bool) -> Result<OfflineLog, StorageError> {
        let reason = match RocksLog::open(&self.log_folder(), &self.cache, Tolerance::TornTail) {
            Err(StorageError::Unreadable { reason, .. }) => reason,
            opened => {
                let log = opened?;
                let dropped = log.dropped_tail().map(ToString::to_string);
                return Ok(OfflineLog::Whole { log: Arc::new(log), dropped });
            }
        };
        let (log, gone_on) = self.salvage(is_permanent)?;
        Ok(OfflineLog::Salvaged(SalvagedLog { log: Arc::new(log), reason, gone_on }))
    }

    fn salvage(&self, is_permanent: bool) -> Result<(RocksLog, BTreeSet<GroupId>), StorageError> {
        RocksLog::salvage(&self.log_folder(), &self.cache, is_permanent)
    }

    fn log_folder(&self) -> PathBuf {
        self.folder.join(LOG_FOLDER)
    }
}

/// Tells the next start that every replica may lack entries.
///
/// # Errors
/// When the log cannot be written.
pub fn mark_all_cut(log: &dyn LogStore) -> Result<(), StorageError> {
    log.write(&log.groups()?.into_iter().filter_map(cut_mark).collect::<Vec<_>>())?;
    log.sync()
}

/// Has a replica begin anew of which nothing is left.
///
/// # Errors
/// When the log cannot be written.
pub fn begin_anew(log: &dyn LogStore, replica: GroupId) -> Result<(), StorageError> {
    // Where only its marks were lost, there are entries that nothing can be made of.
    let rest = LogOp::Remove { group: replica, range: 0..u64::MAX };
    log.write(&std::iter::once(rest).chain(cut_mark(replica)).collect::<Vec<_>>())?;
    log.sync()
}

/// Tells the next start that what lost entries have promised is void. The meta group's never promise anything.
fn cut_mark(group: GroupId) -> Option<LogOp> {
    let is_meta = group.partition == GroupId::META_PARTITION;
    (!is_meta).then(|| codec::put_number(group, Mark::Cut, 1))
}

/// The members of a replica's group, by the newest membership that can still be read. There are none if the replica has
/// heard of none, or cannot tell.
#[must_use]
pub fn last_known_members(log: &dyn LogRead, state: &dyn StateStore, replica: GroupId) -> Members {
    let state_id = read_state_id(log, replica).ok().flatten();
    let applied =
        state_id.and_then(|state_id| read_applied(state, state_id).ok()).unwrap_or_default();
    let mut membership = applied.membership;
    let mut visit = |index: u64, value: &[u8]| {
        // There may be good entries behind a damaged one.
        if let Ok(Entry { log_id, payload: Payload::Membership(members) }) =
            codec::decode_entry(replica, index, value)
        {
            membership = StoredMembership::new(Some(log_id), members);
        }
        ControlFlow::Continue(())
    };
    // Whatever cannot be read tells nothing.
    log.read(replica, 0..u64::MAX, &mut visit).ok();
    Members::of(&membership)
}

/// The commands in a replica's log that its checkpoint lacks, committed or not, up to the first damaged entry.
///
/// # Errors
/// When a store cannot be read.
pub fn commands_after_checkpoint(
    log: &dyn LogRead,
    state: &dyn StateStore,
    replica: GroupId,
) -> Result<Vec<Bytes>, StorageError> {
    let Some(state_id) = read_state_id(log, replica)? else { return Ok(Vec::new()) };
    let first = read_applied(state, state_id)?.log_id.map_or(0, |applied| applied.index + 1);
    let mut commands = Vec::new();
    let mut visit = |index: u64, value: &[u8]| {
        let Ok(entry) = codec::decode_entry(replica, index, value) else {
            return ControlFlow::Break(());
        };
        if let Payload::Normal(command) = entry.payload {
            commands.push(command.0);
        }
        ControlFlow::Continue(())
    };
    log.read(replica, first..u64::MAX, &mut visit)?;
    Ok(commands)
}

impl LogCut {
    /// The cut that repairs `damage`.
    #[must_use]
    pub fn of(health: &ReplicaHealth, damage: &Damage) -> Self {
        let group = health.group;
        let applied = health.applied.log_id.map(|applied| applied.index);
        let all = LogOp::Remove { group, range: 0..u64::MAX };
        match damage {
            Damage::Entry { index, last, .. } if Some(*index) > applied => Self {
                ops: vec![LogOp::Remove { group, range: *index..u64::MAX }],
                lost: format!("entries {index}..={last} of {group} are lost"),
                is_reset: false,
            },
            Damage::Entry { .. } | Damage::Mark { mark: Mark::Purged, .. } => {
                let upto = applied.map_or(0, |applied| applied + 1);
                let mut ops = vec![LogOp::Remove { group, range: 0..upto }];
                ops.extend(purge_to_checkpoint(health));
                Self {
                    ops,
                    lost: format!("nothing; {group} has those entries in its checkpoint"),
                    is_reset: false,
                }
            }
            Damage::EndsEarly { applied, .. } => Self {
                ops: std::iter::once(all).chain(purge_to_checkpoint(health)).collect(),
                lost: format!("anything that {group} logged after {applied}"),
                is_reset: false,
            },
            Damage::BeginsLate { applied: Some(applied), .. } => Self {
                ops: std::iter::once(all).chain(purge_to_checkpoint(health)).collect(),
                lost: format!("everything that {group} logged after {applied}"),
                is_reset: false,
            },
            Damage::VoteBehind { .. } | Damage::Mark { mark: Mark::Vote, .. } => Self {
                ops: vec![vote_like_log(health)],
                lost: "nothing".to_owned(),
                is_reset: false,
            },
            Damage::Mark { .. } | Damage::Checkpoint { .. } | Damage::BeginsLate { .. } => {
                let clear = |mark| LogOp::Clear { group, mark };
                let ops = [Mark::Purged, Mark::Vote, Mark::Replica].map(clear);
                let ops = std::iter::once(all).chain(ops).collect();
                Self { ops, lost: format!("all of {group}"), is_reset: true }
            }
        }
    }

    /// Makes it.
    ///
    /// # Errors
    /// When a store fails.
    pub fn make(
        mut self,
        health: &ReplicaHealth,
        log: &dyn LogStore,
        state: &dyn StateStore,
    ) -> Result<(), StorageError> {
        let group = health.group;
        self.ops.extend(cut_mark(group));
        if self.is_reset {
            let (from, to) = (health.state_id.to_be_bytes(), (health.state_id + 1).to_be_bytes());
            for column in Column::ALL {
                state.delete_range(column, &from, &to)?;
            }
            state.flush()?;
        }
        log.write(&self.ops)?;
        log.sync()
    }
}

/// The log goes on right after the checkpoint.
fn purge_to_checkpoint(health: &ReplicaHealth) -> Option<LogOp> {
    let group = health.group;
    let applied = health.applied.log_id?;
    let value = codec::encode_log_id(&mark_key(group, Mark::Purged), &applied);
    Some(LogOp::Put { group, mark: Mark::Purged, value })
}

/// The least vote that fits the log. A group of one voter elects itself again with the next term.
fn vote_like_log(health: &ReplicaHealth) -> LogOp {
    let group = health.group;
    let term = health.last.map_or(0, |last| last.leader_id.term.0);
    let leader_id = LeaderId { term: ElectionTerm(term), node_id: group.replica };
    let vote = Vote { leader_id, committed: false };
    let value = codec::encode_vote(&mark_key(group, Mark::Vote), &vote);
    LogOp::Put { group, mark: Mark::Vote, value }
}
