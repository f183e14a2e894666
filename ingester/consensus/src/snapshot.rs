//! Snapshots: a flushed checkpoint is the snapshot, so building one writes nothing twice.
//!
//! ```text
//!  in log order, by the applying task      by another task, beside later applies
//!  machine.checkpoint(batch) ──────────►   complete + `applied` ──► write ──► flush ──► checkpoint_done ──► purge the log
//! ```
//!
//! A checkpoint that fails is none: its group goes on, and the log has what it would have covered.
//!
//! What another replica sends ([`transfer`]) is written under a state id of its own. It takes the place
//! of the old state at once, when all of it is there. If it breaks off, most of it is kept ([`partial`]).
//!
//! Invariant: the log is purged only behind a checkpoint whose flush has returned, and never behind one that is on its
//! way to another replica ([`outgoing`]).

pub(crate) mod builder;
mod outgoing;
mod partial;
pub(crate) mod progress;
mod spans;
pub(crate) mod transfer;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use model::storage::{Column, StateStore, StorageError, keys};
use openraft::SnapshotMeta as Meta;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::warn;

use crate::codec::{self, Applied};
use crate::group::lagging_voters::LaggingVoters;
use crate::state_machine::AnyMachine;
use crate::types::{LogId, SnapshotMeta};
use outgoing::OutgoingSnapshot;
use partial::PartialSnapshot;

/// Gives out state ids of a node; none is ever given twice. Clones share the count.
#[derive(Debug, Clone)]
pub(crate) struct StateIds(Arc<AtomicU64>);

/// The checkpoints of one replica, shared by whoever makes, reads or waits for them.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    pub(super) store: Arc<dyn StateStore>,
    ids: StateIds,
    /// The state ID under which they are stored. Locked while the state is replaced.
    state_id: Mutex<u64>,
    latest: Mutex<Option<SnapshotMeta>>,
    /// What came of a checkpoint that broke off.
    partial: Mutex<Option<PartialSnapshot>>,
    /// Once set, partial snapshots are discarded.
    is_closed: AtomicBool,
    /// What has come of the one that is on its way.
    received_bytes: Mutex<Option<u64>>,
    /// Those that are on their way to others.
    outgoing: Mutex<Vec<Weak<OutgoingSnapshot>>>,
    /// What the machine had applied when openraft let go of it; `None` also if it has applied something by half.
    left: Mutex<Option<Applied>>,
    /// The [`Applied::term_bounds`] of the running machine.
    pub(super) term_bounds: Mutex<Vec<LogId>>,
    /// The time that it has spent on commands since that was last taken.
    pub(super) apply_ns: AtomicU64,
    /// The size of the last completed checkpoint; 0 before the first one of this process.
    pub(super) last_bytes: AtomicU64,
    /// The log that other voters still need.
    pub(super) lagging: LaggingVoters,
    ended: watch::Sender<EndedCheckpoints>,
}

/// The checkpoints that this replica has made since it was opened, or has failed to make.
#[derive(Debug)]
pub(crate) struct EndedCheckpoints {
    /// How many they are.
    pub(crate) count: u64,
    /// How the last one ended.
    pub(crate) last: Result<(), StorageError>,
}

/// A checkpoint as another replica would read it.
#[derive(Clone)]
pub(crate) struct SnapshotView {
    store: Arc<dyn StateStore>,
    state_id: u64,
    /// [`Applied::term_bounds`] of a received checkpoint. openraft's metadata has no place for them.
    pub(crate) term_bounds: Vec<LogId>,
    /// Has the log kept for whoever it is sent to.
    _outgoing: Option<Arc<OutgoingSnapshot>>,
}

impl StateIds {
    /// Gives out `first` next.
    pub(crate) fn from(first: u64) -> Self {
        Self(Arc::new(AtomicU64::new(first)))
    }

    /// An id that was never given before.
    pub(crate) fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }
}

impl Checkpoints {
    /// The checkpoints of the replica whose state id is `state_id`, and what the last one covers. `ids`
    /// gives an id to each state that other replicas send.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(crate) fn open(
        store: Arc<dyn StateStore>,
        state_id: u64,
        ids: StateIds,
    ) -> Result<(Arc<Self>, Applied), StorageError> {
        let applied = read_applied(&*store, state_id)?;
        let latest = applied.log_id.map(|_| meta(&applied));
        let checkpoints = Self {
            store,
            ids,
            state_id: Mutex::new(state_id),
            latest: Mutex::new(latest),
            partial: Mutex::default(),
            is_closed: AtomicBool::new(false),
            received_bytes: Mutex::default(),
            outgoing: Mutex::default(),
            left: Mutex::default(),
            term_bounds: Mutex::new(applied.term_bounds.clone()),
            apply_ns: AtomicU64::new(0),
            last_bytes: AtomicU64::new(0),
            lagging: LaggingVoters::default(),
            ended: watch::Sender::new(EndedCheckpoints { count: 0, last: Ok(()) }),
        };
        Ok((Arc::new(checkpoints), applied))
    }

    /// What the last completed checkpoint covers.
    pub(crate) fn latest(&self) -> Option<SnapshotMeta> {
        self.latest.lock().clone()
    }

    /// Follows how checkpoints end.
    pub(crate) fn ended(&self) -> watch::Receiver<EndedCheckpoints> {
        self.ended.subscribe()
    }

    /// What it is stored in.
    pub(crate) fn store(&self) -> &dyn StateStore {
        &*self.store
    }

    /// Where the state is.
    pub(crate) fn state_id(&self) -> u64 {
        *self.state_id.lock()
    }

    /// Notes what the machine has applied that openraft lets go of.
    pub(super) fn leave(&self, applied: Option<Applied>) {
        *self.left.lock() = applied;
    }

    /// What [`Checkpoints::leave`] was told last.
    pub(super) fn left(&self) -> Option<Applied> {
        self.left.lock().clone()
    }

    /// A handle to the state as of the last checkpoint.
    pub(super) fn view(&self) -> SnapshotView {
        SnapshotView {
            store: Arc::clone(&self.store),
            state_id: self.state_id(),
            term_bounds: Vec::new(),
            _outgoing: None,
        }
    }

    /// Makes durable what has come from another replica under `state_id`, and what it covers: a start may find it from now on.
    pub(super) fn complete(&self, state_id: u64, applied: &Applied) -> Result<(), StorageError> {
        let (mut batch, key) = (self.store.batch(), keys::applied_key(state_id));
        batch.put(Column::Meta, &key, &codec::encode_applied(&key, applied));
        self.store.write(batch)?;
        self.store.flush()
    }

    /// Has `machine` go on from the state that `view` shows, which is complete and this replica's own
    /// from now on. What was there before is deleted, if there is room for that.
    pub(super) fn replace(
        &self,
        machine: &dyn AnyMachine,
        view: &SnapshotView,
        applied: &Applied,
    ) -> Result<(), StorageError> {
        let before = {
            let mut state_id = self.state_id.lock();
            machine.reload(view.state_id)?;
            std::mem::replace(&mut *state_id, view.state_id)
        };
        *self.latest.lock() = Some(meta(applied));
        if let Err(error) = delete_state(&*self.store, before) {
            warn!(state_id = before, %error, "old replica state remains on disk until the next start");
        }
        Ok(())
    }

    fn end(&self, outcome: &Result<SnapshotMeta, StorageError>) {
        if let Ok(meta) = outcome {
            let mut latest = self.latest.lock();
            let covered = latest.as_ref().and_then(|latest| latest.last_log_id);
            if meta.last_log_id >= covered {
                *latest = Some(meta.clone());
            }
        }
        let last = outcome.as_ref().map(|_| ()).map_err(Clone::clone);
        self.ended.send_modify(|ended| {
            *ended = EndedCheckpoints { count: ended.count + 1, last };
        });
    }
}

/// Deletes everything that stands under `state_id`. Should that break off, the next start finds the rest: what says that it
/// is complete goes first, and what else is in `meta` last.
///
/// # Errors
/// When the store fails.
pub(crate) fn delete_state(store: &dyn StateStore, state_id: u64) -> Result<(), StorageError> {
    let mut batch = store.batch();
    batch.delete(Column::Meta, &keys::applied_key(state_id));
    store.write(batch)?;
    let (from, to) = (state_id.to_be_bytes(), (state_id + 1).to_be_bytes());
    let others = Column::ALL.into_iter().filter(|column| *column != Column::Meta);
    let mut columns = others.chain([Column::Meta]);
    columns.try_for_each(|column| store.delete_range(column, &from, &to))
}

/// What the last checkpoint of `state_id` covers; nothing before the first one.
///
/// # Errors
/// When the record cannot be read.
pub(crate) fn read_applied(store: &dyn StateStore, state_id: u64) -> Result<Applied, StorageError> {
    let key = keys::applied_key(state_id);
    let Some(value) = store.get(Column::Meta, &key)? else { return Ok(Applied::default()) };
    codec::decode_applied(&key, &value).map_err(|error| StorageError::Damaged {
        what: format!("the checkpoint of state {state_id}"),
        reason: error.to_string(),
    })
}

pub(super) fn meta(applied: &Applied) -> SnapshotMeta {
    Meta { last_log_id: applied.log_id, last_membership: applied.membership.clone() }
}

impl fmt::Debug for SnapshotView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotView").field("state_id", &self.state_id).finish_non_exhaustive()
    }
}
