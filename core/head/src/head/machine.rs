//! A head as the machine of its Raft group: applies commands, writes checkpoints, and loads those of other replicas.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::PartitionId;
use model::machine::{
    BackgroundWork, Checkpointed, CommandLog, GroupId, Machine, PendingCheckpoint,
};
use model::storage::{Column, PoisonedEntry, StateBatch, StorageError};
use parking_lot::{Mutex, RwLockWriteGuard};

use super::Head;
use crate::checkpoint::restore::HeadError;
use crate::command;
use crate::digest::{DigestInput, StateDigest};
use crate::reply::HeadReply;
use crate::sealed_chunks::ChunkKey;
use crate::spill::{Spill, store_spills};
use crate::state::{ApplyError, State};

/// The work that a command leaves to the background.
#[derive(Debug)]
pub(super) struct Deferred {
    /// The index of the command.
    index: u64,
    spill: Option<Arc<Spill>>,
    digest: Option<DigestInput>,
}

impl Head {
    /// Waits until the store has taken enough sealed chunks for the rest to fit into their budget. Readers go on meanwhile.
    fn await_spills(&self) {
        let spills = self.state.write().sealed.unstored.spills_to_await();
        if let Err(error) = store_spills(&spills, &*self.store, self.state_id()) {
            log_failed_spill(self.partition, &error);
        }
        self.state.write().sealed.unstored.forget_stored();
    }

    /// Deletes the windows that a durable checkpoint no longer has. Tests run concurrent work in `before_delete`.
    pub(crate) fn finish_checkpoint(
        &self,
        checkpointed: Checkpointed,
        before_delete: impl FnOnce(),
    ) {
        let mut state = self.state.write();
        let Some(hours) = state.end_epoch(checkpointed) else { return };
        let from = ChunkKey::first(hours.start, 0).encode(self.state_id());
        let to = ChunkKey::first(hours.end, 0).encode(self.state_id());
        // The store flushes, and unlinks a file for each window. That can take seconds, so only a readmission waits for it.
        let deleting = Arc::clone(&state.deleting);
        let _deleting = deleting.lock();
        drop(state);
        before_delete();
        if let Err(error) = self.store.delete_range(Column::Chunks, &from, &to) {
            let partition = self.partition.0;
            tracing::error!(partition, %error, "dropped windows remain on disk until a restart");
        }
    }
}

impl Machine for Head {
    type Reply = HeadReply;

    fn apply(&self, index: u64, command: &[u8]) -> Self::Reply {
        // A caller that takes no background work has it done here.
        if let Some(work) = self.take_background_work() {
            work();
        }
        let mut state = self.state.write();
        state.is_applying = true;
        let applied = state.apply(index, command, &self.store());
        state.is_applying = false;
        self.extent.follow(&state);
        let spill = state.sealed.unstored.next_spill();
        let is_over_budget = state.sealed.unstored.bytes() > state.spill_budget_bytes();
        let series = command::asks_for_digest(command).then(|| state.share_series(|_, _| true));
        let state = RwLockWriteGuard::downgrade(state);
        let digest = series.map(|series| state.digest_input(series));
        drop(state);
        if spill.is_some() || digest.is_some() {
            *self.deferred.lock() = Some(Deferred { index, spill, digest });
        }
        if is_over_budget {
            self.await_spills();
        }
        applied.unwrap_or_else(|error| {
            match error {
                ApplyError::Storage(error) => _ = self.failure.set(error),
                ApplyError::Command(error) => {
                    let partition = self.partition.0;
                    let reason = &error.to_string();
                    self.store.keep_poisoned(&PoisonedEntry { partition, index, command, reason });
                }
            }
            HeadReply::default()
        })
    }

    fn take_background_work(&self) -> Option<BackgroundWork> {
        let Deferred { index, spill, digest } = self.deferred.lock().take()?;
        let partition = self.partition;
        let state_id = self.state_id();
        let store = Arc::clone(&self.store);
        let newest = Arc::clone(&self.digest);
        Some(Box::new(move || {
            if let Some(Err(error)) = spill.map(|spill| spill.store(&*store, state_id)) {
                log_failed_spill(partition, &error);
            }
            if let Some(hash) = digest.map(DigestInput::hash) {
                let mut newest = newest.lock();
                if newest.is_none_or(|newest| newest.index < index) {
                    *newest = Some(StateDigest { index, hash });
                }
            }
        }))
    }

    fn failure(&self) -> Option<&StorageError> {
        self.failure.get()
    }

    fn is_long(&self, command: &[u8]) -> bool {
        command::is_long(command)
    }

    fn needs_checkpoint(&self, command: &[u8]) -> bool {
        command::is_purge(command) && self.read().purge_needs_checkpoint()
    }

    fn uncommitted_max(&self, command: &[u8]) -> Option<usize> {
        command::has_frames(command).then_some(command::FRAME_COMMANDS_IN_FLIGHT_MAX)
    }

    fn has_all_of(&self, group: GroupId) -> bool {
        // Asked for every entry: only a replica that listens elsewhere has to look any further.
        if group.partition == self.partition.0 {
            return false;
        }
        let state = self.read();
        state.ownership.split_to(self.partition).is_some_and(|current| {
            // A later state came as a whole, with entries that are not for this partition.
            current.entry == state.counters.applied
                && current.split.replicas.iter().any(|replica| replica.id == group.replica)
        })
    }

    fn keep_commands(&self, log: &dyn CommandLog) -> Result<(), StorageError> {
        self.keep(log)
    }

    fn checkpoint(&self, batch: &mut StateBatch) -> PendingCheckpoint {
        let state_id = self.state_id();
        let store = Arc::clone(&self.store);
        let mut state = self.state.write();
        let spills = state.sealed.unstored.spill_all();
        let pages = state.changed_pages();
        let state = RwLockWriteGuard::downgrade(state);
        batch.reserve(pages.estimated_bytes());
        state.put_changes(state_id, batch);
        drop(state);
        let checkpointed = self.state.write().begin_epoch();
        PendingCheckpoint::new(move |batch| {
            // The store may block, so the pages are released first.
            pages.put(state_id, batch);
            // Rows that are written before the batch become durable with it, at the latest.
            store_spills(&spills, &*store, state_id)?;
            Ok(checkpointed)
        })
    }

    fn checkpoint_done(&self, checkpointed: Checkpointed) {
        self.finish_checkpoint(checkpointed, || {});
        self.evict();
    }

    fn reload(&self, state_id: u64) -> Result<(), StorageError> {
        /// A partition is in memory twice while it is reloaded, so the heads of a process take turns.
        static RELOADING: Mutex<()> = Mutex::new(());
        let _turn = RELOADING.lock();
        let read = State::restore(self.partition, &self.store_as(state_id), self.budget.as_deref());
        let lacks_memory = matches!(read, Err(HeadError::Storage(StorageError::NoMemory)));
        self.has_lacked_memory.store(lacks_memory, Ordering::Relaxed);
        let new = read.map_err(|error| match error {
            HeadError::Storage(error) => error,
            HeadError::Damaged { .. } => StorageError::Damaged {
                what: format!("the checkpoint that partition {} received", self.partition.0),
                reason: error.to_string(),
            },
        })?;
        let mut state = self.state.write();
        self.state_id.store(state_id, Ordering::Relaxed);
        self.extent.follow(&new);
        *state = new;
        *self.digest.lock() = None;
        *self.deferred.lock() = None;
        Ok(())
    }
}

fn log_failed_spill(PartitionId(partition): PartitionId, error: &StorageError) {
    tracing::error!(partition, %error, "failed to store sealed chunks; keeping them in memory");
}
