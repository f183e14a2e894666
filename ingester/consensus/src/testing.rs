//! What the tests of this crate have in common: a machine that keeps a journal, and surroundings that a test controls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use chassis::Tasks;
use chassis::grpc::Dialer;
use model::machine::{Checkpointed, Machine, PendingCheckpoint};
use model::storage::{Column, StateBatch, StateStore, StorageError};
use parking_lot::Mutex;
use uuid::Uuid;

use crate::environment::Environment;
use crate::identity::NodeIdentity;
use crate::node::RaftNode;
use crate::storage::Storage;

/// The cluster that all nodes of a test belong to.
pub(crate) const CLUSTER: [u8; 16] = [5; 16];

/// Remembers every command, in order.
#[derive(Debug)]
pub(crate) struct Journal {
    state_id: AtomicU64,
    store: Arc<dyn StateStore>,
    commands: Mutex<Vec<u8>>,
    /// A test that locks it holds up the command `slow`.
    pub(crate) slow: tokio::sync::Mutex<()>,
}

/// Where the nodes of a test are, and how one of them is.
#[derive(Debug, Default)]
pub(crate) struct Surroundings {
    pub(crate) addresses: Mutex<BTreeMap<u64, String>>,
    /// Whether each node is in a zone of its own.
    pub(crate) has_zones: AtomicBool,
    /// Whether the disk has room for small things only.
    pub(crate) is_full: AtomicBool,
    /// Whether the log is kept for lagging voters while the disk has room.
    pub(crate) keeps_log: AtomicBool,
    pub(crate) snapshot_level: AtomicU32,
    /// How often that level was read.
    pub(crate) level_reads: AtomicU32,
    /// Whether a conflict of committed entries was reported.
    pub(crate) has_conflict: AtomicBool,
    /// How often a leader was reported.
    pub(crate) leader_reports: AtomicU32,
    refused: Mutex<BTreeMap<&'static str, u64>>,
}

/// The key of the journal in the state store.
pub(crate) fn journal_key(state_id: u64) -> Vec<u8> {
    [&state_id.to_be_bytes()[..], &[0x10]].concat()
}

/// Node `node`, on `storage`, in `surroundings`.
pub(crate) fn raft_node(
    node: u64,
    storage: Storage,
    surroundings: &Arc<Surroundings>,
    tasks: &Tasks,
) -> RaftNode {
    let identity = NodeIdentity { cluster: Uuid::from_bytes(CLUSTER), node };
    let environment = Arc::<Surroundings>::clone(surroundings);
    RaftNode::new(identity, storage, environment, Dialer::new(tasks.clone(), None))
}

impl Journal {
    /// The one that stands under `state_id`.
    pub(crate) fn restore(state_id: u64, store: Arc<dyn StateStore>) -> Result<Self, StorageError> {
        let commands = Mutex::new(Self::read(state_id, &*store)?);
        Ok(Self {
            state_id: AtomicU64::new(state_id),
            store,
            commands,
            slow: tokio::sync::Mutex::default(),
        })
    }

    /// Where it stands.
    pub(crate) fn state_id(&self) -> u64 {
        self.state_id.load(Ordering::Relaxed)
    }

    /// All commands.
    pub(crate) fn text(&self) -> String {
        String::from_utf8(self.commands.lock().clone()).unwrap()
    }

    fn read(state_id: u64, store: &dyn StateStore) -> Result<Vec<u8>, StorageError> {
        Ok(store.get(Column::Meta, &journal_key(state_id))?.unwrap_or_default())
    }
}

impl Machine for Journal {
    type Reply = usize;

    fn apply(&self, _index: u64, command: &[u8]) -> usize {
        if self.is_long(command) {
            drop(self.slow.blocking_lock());
        }
        let mut commands = self.commands.lock();
        commands.extend_from_slice(command);
        commands.len()
    }

    fn is_long(&self, command: &[u8]) -> bool {
        command == b"slow"
    }

    fn checkpoint(&self, batch: &mut StateBatch) -> PendingCheckpoint {
        batch.put(Column::Meta, &journal_key(self.state_id()), &self.commands.lock());
        Checkpointed(0).into()
    }

    fn checkpoint_done(&self, _checkpointed: Checkpointed) {}

    fn reload(&self, state_id: u64) -> Result<(), StorageError> {
        *self.commands.lock() = Self::read(state_id, &*self.store)?;
        self.state_id.store(state_id, Ordering::Relaxed);
        Ok(())
    }
}

impl Surroundings {
    /// How many messages were refused for a reason.
    pub(crate) fn refused(&self, reason: &str) -> u64 {
        self.refused.lock().get(reason).copied().unwrap_or_default()
    }
}

impl Environment for Surroundings {
    fn address(&self, node: u64) -> Option<String> {
        self.addresses.lock().get(&node).cloned()
    }

    fn crosses_zones(&self, from: u64, to: u64) -> bool {
        from != to && self.has_zones.load(Ordering::SeqCst)
    }

    fn has_room(&self, bytes: usize) -> bool {
        bytes <= 4 << 10 || self.has_snapshot_room()
    }

    fn keeps_log_for(&self, _log_bytes: u64) -> Duration {
        let keeps = self.keeps_log.load(Ordering::SeqCst) && self.has_snapshot_room();
        if keeps { Duration::from_secs(900) } else { Duration::ZERO }
    }

    fn commits_conflict(&self, _group: model::machine::GroupId) {
        self.has_conflict.store(true, Ordering::SeqCst);
    }

    fn leader_elected(&self, _group: model::machine::GroupId, _node: u64, _term: u64) {
        self.leader_reports.fetch_add(1, Ordering::SeqCst);
    }

    fn has_snapshot_room(&self) -> bool {
        !self.is_full.load(Ordering::SeqCst)
    }

    fn snapshot_level(&self) -> u32 {
        self.level_reads.fetch_add(1, Ordering::SeqCst);
        self.snapshot_level.load(Ordering::SeqCst)
    }

    fn message_refused(&self, reason: &'static str) {
        *self.refused.lock().entry(reason).or_default() += 1;
    }
}
