//! What the Raft groups of a node keep on disk: one log for all of them, and one store for their states.
//!
//! ```text
//!  raft    votes and log entries of every group; ordered writes, then one sync for all of them
//!  state   checkpoints; no log of its own: the raft log is its log
//! ```
//!
//! Both are RocksDBs. State machines see the second only, and through [`model::storage`]. For tests there are stores in
//! memory ([`crate::simulation`]).
//!
//! Invariant: the raft log has one writer. Who may write it has a [`log::LogStore`]; everybody else asks [`Storage::write`].

pub(crate) mod keys;
pub mod log;
mod poison;
pub(crate) mod rocks;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chassis::sizing::MachineDefaults;
use chassis::{Context, blocking};
use model::machine::GroupId;
use model::storage::{StateStore, StorageError};
use tracing::warn;

use crate::codec;
use crate::group::GroupError;
use crate::identity::{self, NodeIdentity};
use crate::integrity::{log_is_lost, state_ids};
use crate::log_writer::{DiskLatency, LogWriter};
use crate::metrics::LogMetrics;
use crate::orphans::delete_orphans;
use crate::snapshot::StateIds;
use log::{LogOp, LogRead, Mark};
use rocks::{BlockCache, RocksLog, RocksState, StallMetrics, Tolerance};

pub use crate::codec::{seal, unseal_version};

/// The raft log's folder, under the storage path.
pub const LOG_FOLDER: &str = "raft";
/// The state store's folder, under the storage path.
pub const STATE_FOLDER: &str = "state";

/// The storage of a node that runs. Clones are the same.
#[derive(Debug, Clone)]
pub struct Storage {
    log: Arc<dyn LogRead>,
    state: Arc<dyn StateStore>,
    /// The same store as `state`, unless that is in memory.
    state_on_disk: Option<Arc<RocksState>>,
    writer: LogWriter,
    ids: StateIds,
}

/// Whether the log knows every replica that no other node has. As long as it does not, a state without an owner may be
/// that of a replica whose record is lost, and is not deleted.
pub type LacksNothing = fn(&dyn LogRead, &dyn StateStore) -> Result<bool, StorageError>;

/// Why a node's storage, or a replica in it, cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The storage folder cannot be created.
    #[error("cannot create the directory {}", path.display())]
    Folder {
        /// The folder.
        path: PathBuf,
        /// The system's words.
        #[source]
        source: io::Error,
    },
    /// The system has no thread to give.
    #[error("cannot start the log writer's thread")]
    Thread(#[source] io::Error),
    /// Something that was acknowledged is missing. Says which replica lacks it, and what it has.
    #[error("{0}")]
    Damaged(String),
    /// The replica cannot begin with what it has so far.
    #[error("{0}")]
    NotReady(String),
    /// A store failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The group did not start.
    #[error(transparent)]
    Group(#[from] GroupError),
}

impl Storage {
    /// Opens the databases under `folder`, or makes empty ones, and deletes what belongs to no replica any more.
    ///
    /// # Errors
    /// When the folder is in use or cannot be read, or one of the two is gone.
    pub async fn open(
        folder: &Path,
        context: &Context,
        lacks_nothing: LacksNothing,
    ) -> Result<Self, OpenError> {
        let folder = folder.to_owned();
        let sizes = MachineDefaults::within(context.memory.limit_bytes());
        let opened = blocking::run(move || open_databases(&folder, sizes, lacks_nothing)).await;
        let (log, state) = opened.unwrap_or_else(|_| Err(StorageError::Closed.into()))?;
        let metrics = LogMetrics::register(&mut context.metrics.lock());
        context.metrics.lock().register_collector(Box::new(StallMetrics::new(&log, &state)));
        log.start_reclaiming(&context.tasks);
        let (store, on_fatal) = (Arc::<RocksLog>::clone(&log), LogWriter::abort_process());
        let writer = LogWriter::start(store, &context.tasks, metrics, on_fatal);
        let state_on_disk = Some(Arc::clone(&state));
        let storage = Self::written_by(writer.map_err(OpenError::Thread)?, log, state)?;
        Ok(Self { state_on_disk, ..storage })
    }

    /// Storage whose log `writer` writes.
    ///
    /// # Errors
    /// When a store cannot be read.
    pub(crate) fn written_by(
        writer: LogWriter,
        log: Arc<dyn LogRead>,
        state: Arc<dyn StateStore>,
    ) -> Result<Self, StorageError> {
        let ids = StateIds::from(first_free_id(&*log, &*state)?);
        Ok(Self { log, state, state_on_disk: None, writer, ids })
    }

    /// Votes and log entries, to be read.
    #[must_use]
    pub fn log(&self) -> &dyn LogRead {
        &*self.log
    }

    /// Checkpoints, and whatever else state machines keep.
    #[must_use]
    pub const fn state(&self) -> &Arc<dyn StateStore> {
        &self.state
    }

    /// How long syncs of the log take.
    #[must_use]
    pub fn disk_latency(&self) -> &DiskLatency {
        self.writer.disk_latency()
    }

    /// Who the node is; `None` before it belongs to a cluster.
    ///
    /// # Errors
    /// When that cannot be read, or is gone although the node has replicas.
    pub fn identity(&self) -> Result<Option<NodeIdentity>, StorageError> {
        NodeIdentity::load(&*self.log)
    }

    /// Makes the node the first of its cluster: it may found groups.
    ///
    /// # Errors
    /// When the log cannot be written.
    pub async fn bootstrap(&self, identity: NodeIdentity) -> Result<(), StorageError> {
        self.write(vec![identity.record(), identity::allow_bootstrap()]).await
    }

    /// Makes the node a member of a cluster, in one write with the first replica that it was given there. That one
    /// waits for the leader of its group.
    ///
    /// # Errors
    /// When the log cannot be written.
    pub async fn join(&self, identity: NodeIdentity, replica: GroupId) -> Result<(), StorageError> {
        self.write(vec![
            identity.record(),
            codec::put_number(replica, Mark::Replica, self.ids.next()),
        ])
        .await
    }

    /// Whether the node may found groups: see [`crate::identity`].
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn may_bootstrap(&self) -> Result<bool, StorageError> {
        identity::may_bootstrap(&*self.log)
    }

    /// The node founds no groups any more.
    ///
    /// # Errors
    /// When the log cannot be written.
    pub async fn end_bootstrap(&self) -> Result<(), StorageError> {
        self.write(vec![identity::end_bootstrap()]).await
    }

    /// Changes the log, and waits until the changes are durable.
    ///
    /// # Errors
    /// When they are not.
    pub async fn write(&self, ops: Vec<LogOp>) -> Result<(), StorageError> {
        self.writer.submit_durable(ops).await
    }

    /// Ends the process if a sync of the log has been under way for `timeout`, and had been when this was called last:
    /// what waits for a disk that does not answer cannot be called back.
    pub fn abort_if_sync_hangs(&self, timeout: Duration) {
        self.writer.give_up_after(timeout);
    }

    /// Takes no changes any more. What was queued is still written.
    pub fn close(&self) {
        self.writer.close();
    }

    /// Has the next start find nothing to replay. For storage that is closed.
    ///
    /// # Errors
    /// When the disk refuses.
    pub async fn flush(&self) -> Result<(), StorageError> {
        let writer = self.writer.clone();
        blocking::run(move || writer.flush()).await.unwrap_or(Err(StorageError::Closed))
    }

    /// Ends the compactions of the state store, which can take minutes after a backfill or an upgrade. No checkpoint can be
    /// taken afterwards.
    pub async fn cancel_compactions(&self) {
        if let Some(state) = self.state_on_disk.clone() {
            _ = blocking::run(move || state.cancel_compactions()).await;
        }
    }

    /// What writes the log.
    pub(crate) const fn writer(&self) -> &LogWriter {
        &self.writer
    }

    /// What gives states their ids.
    pub(crate) const fn ids(&self) -> &StateIds {
        &self.ids
    }
}

type Databases = (Arc<RocksLog>, Arc<RocksState>);

fn open_databases(
    folder: &Path,
    sizes: MachineDefaults,
    lacks_nothing: LacksNothing,
) -> Result<Databases, OpenError> {
    std::fs::create_dir_all(folder)
        .map_err(|source| OpenError::Folder { path: folder.to_owned(), source })?;
    let cache = BlockCache::sized(sizes);
    let log = RocksLog::open(&folder.join(LOG_FOLDER), &cache, Tolerance::TornTail)?;
    if let Some(torn) = log.dropped_tail() {
        warn!(
            file = %torn.file.display(),
            offset = torn.offset,
            bytes = torn.bytes,
            "the end of the raft log was torn; writes that were never acknowledged are dropped"
        );
    }
    let state = RocksState::open(&folder.join(STATE_FOLDER), &cache)?;
    if log_is_lost(&log, &state)? {
        let what = "the raft log has no replicas, although the state store has checkpoints";
        return Err(OpenError::Damaged(what.to_owned()));
    }
    delete_orphans(&log, &state, lacks_nothing)?;
    Ok((Arc::new(log), Arc::new(state)))
}

/// The id under which the state store has the state of a replica, if there is one and its record can be read.
///
/// # Errors
/// When the log cannot be read.
pub fn read_state_id(log: &dyn LogRead, replica: GroupId) -> Result<Option<u64>, StorageError> {
    codec::find_number(log, replica, Mark::Replica)
}

/// State ids are never given twice, not even those of replicas that were cut out of a damaged log.
fn first_free_id(log: &dyn LogRead, state: &dyn StateStore) -> Result<u64, StorageError> {
    let mut free = state_ids(state)?.last().map_or(1, |last| last + 1);
    for group in log.groups()? {
        // A damaged record is reported by the replica's own check.
        free = free.max(read_state_id(log, group)?.map_or(0, |state_id| state_id + 1));
    }
    Ok(free)
}
