//! Takes one checkpoint: begins it in log order, and writes and flushes it beside later applies.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chassis::blocking;
use model::machine::{CommandLog, PendingCheckpoint};
use model::storage::{Column, StateBatch, StorageError, keys};
use openraft::Snapshot;
use openraft::storage::RaftSnapshotBuilder;
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::Instant;

use super::{Checkpoints, SnapshotView, meta};
use crate::codec::{self, Applied};
use crate::log_writer::LogWriter;
use crate::state_machine::AnyMachine;
use crate::types::{LeaderId, Membership, SnapshotMeta, TypeConfig};

/// How long other replicas should lead after a checkpoint has failed. It spans several retries.
const LEAD_ELSEWHERE_FOR: Duration = Duration::from_secs(60);

/// A checkpoint whose content is fixed.
pub(crate) struct BegunCheckpoint {
    batch: StateBatch,
    pending: PendingCheckpoint,
    /// Keeps the replica from beginning another checkpoint, and from replacing its state.
    _turn: OwnedMutexGuard<()>,
}

/// Completes a checkpoint.
pub(crate) struct SnapshotBuilder {
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) machine: Arc<dyn AnyMachine>,
    pub(crate) applied: Applied,
    /// In a mutex only because openraft requires a builder to be `Sync`.
    pub(crate) begun: Mutex<Result<BegunCheckpoint, StorageError>>,
    pub(crate) writer: LogWriter,
    /// Stopping the group waits until this sender is dropped.
    pub(crate) held: watch::Sender<()>,
}

impl BegunCheckpoint {
    /// Begins a checkpoint as of the last applied entry. Blocks.
    ///
    /// # Errors
    /// When the store does not take the commands that the machine keeps.
    pub(crate) fn begin(
        machine: &dyn AnyMachine,
        checkpoints: &Checkpoints,
        log: &dyn CommandLog,
        turn: OwnedMutexGuard<()>,
    ) -> Result<Self, StorageError> {
        machine.keep_commands(log)?;
        let mut batch = checkpoints.store.batch();
        let pending = machine.checkpoint(&mut batch);
        Ok(Self { batch, pending, _turn: turn })
    }

    /// Writes and flushes it, and returns its size. Blocks.
    fn finish(
        mut self,
        checkpoints: &Checkpoints,
        machine: &dyn AnyMachine,
        applied: &Applied,
    ) -> Result<u64, StorageError> {
        let checkpointed = self.pending.complete(&mut self.batch)?;
        let key = keys::applied_key(checkpoints.state_id());
        self.batch.put(Column::Meta, &key, &codec::encode_applied(&key, applied));
        let bytes = self.batch.bytes() as u64;
        checkpoints.store.write(self.batch)?;
        checkpoints.store.flush()?;
        machine.checkpoint_done(checkpointed);
        checkpoints.last_bytes.store(bytes, Ordering::Relaxed);
        Ok(bytes)
    }
}

impl SnapshotBuilder {
    /// Makes the checkpoint durable without publishing it. openraft has not requested it, so a purge of the log would
    /// wait for it indefinitely.
    ///
    /// # Errors
    /// When there is no checkpoint.
    pub(crate) async fn complete_unpublished(mut self) -> Result<(), StorageError> {
        self.finish(|_, _| {}).await.map(drop)
    }

    /// Makes the checkpoint durable, and notifies its waiters.
    ///
    /// # Errors
    /// When there is no checkpoint.
    pub(crate) async fn complete(&mut self) -> Result<SnapshotMeta, StorageError> {
        let outcome = self.finish(Checkpoints::end).await;
        if let Err(failure) = &outcome {
            self.writer.disk_latency().avoid_leading_until(Instant::now() + LEAD_ELSEWHERE_FOR);
            if matches!(failure, StorageError::Io { .. }) {
                // RocksDB takes no more writes until it is opened again.
                self.writer.give_up(failure);
            }
        }
        outcome
    }

    async fn finish(
        &mut self,
        publish: fn(&Checkpoints, &Result<SnapshotMeta, StorageError>),
    ) -> Result<SnapshotMeta, StorageError> {
        let begun = std::mem::replace(self.begun.get_mut(), Err(StorageError::Closed));
        let checkpoints = Arc::clone(&self.checkpoints);
        let machine = Arc::clone(&self.machine);
        let applied = self.applied.clone();
        let metrics = self.writer.metrics().checkpoints.clone();
        let held = self.held.clone();
        let finish = move || {
            let began_at = Instant::now();
            let bytes = begun.and_then(|begun| begun.finish(&checkpoints, &*machine, &applied));
            let counted = bytes.map(|bytes| metrics.completed(bytes, began_at.elapsed()));
            let outcome = counted.map(|()| meta(&applied));
            publish(&checkpoints, &outcome);
            drop((checkpoints, machine, held));
            outcome
        };
        blocking::run(finish).await.unwrap_or(Err(StorageError::Closed))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotView;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot<LeaderId, Membership, SnapshotView>> {
        let covered = match self.complete().await {
            Ok(covered) => covered,
            // On an error, openraft would stop the group. It ignores a snapshot that covers nothing.
            Err(StorageError::Full { .. } | StorageError::Unreadable { .. }) => {
                meta(&Applied::default())
            }
            Err(failure) => return Err(io::Error::other(failure)),
        };
        Ok(Snapshot { meta: covered, snapshot: self.checkpoints.view() })
    }
}
