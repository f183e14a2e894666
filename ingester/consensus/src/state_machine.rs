//! A group's state machine, as openraft asks for it: hands committed commands to the [`Machine`] in
//! order, and remembers how far it got.

use std::fmt::Debug;
use std::io;
use std::iter;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chassis::blocking;
use futures::{Stream, TryStreamExt};
use model::machine::{
    BackgroundWork, Checkpointed, CommandLog, GroupId, Machine, PendingCheckpoint,
};
use model::storage::{PoisonedEntry, StateBatch, StorageError};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, Snapshot};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::codec::Applied;
use crate::raft_log::unapplied::UnappliedCommands;
use crate::raft_log::{AppliedEnd, GroupLog, ReplacedState};
use crate::snapshot::builder::{BegunCheckpoint, SnapshotBuilder};
use crate::snapshot::{Checkpoints, SnapshotView};
use crate::storage::log::order::in_order;
use crate::types::{
    LeaderId, LogId, MachineReply, Membership, Payload, SnapshotMeta, StoredMembership, TypeConfig,
};

/// A [`Machine`] whose replies are type-erased.
pub(crate) trait AnyMachine: Debug + Send + Sync + 'static {
    /// [`Machine::apply`].
    fn apply(&self, index: u64, command: &[u8]) -> MachineReply;
    /// [`Machine::failure`].
    fn failure(&self) -> Option<&StorageError>;
    /// [`Machine::take_background_work`].
    fn take_background_work(&self) -> Option<BackgroundWork>;
    /// [`Machine::is_long`].
    fn is_long(&self, command: &[u8]) -> bool;
    /// [`Machine::needs_checkpoint`].
    fn needs_checkpoint(&self, command: &[u8]) -> bool;
    /// [`Machine::uncommitted_max`].
    fn uncommitted_max(&self, command: &[u8]) -> Option<usize>;
    /// [`Machine::has_all_of`].
    fn has_all_of(&self, group: GroupId) -> bool;
    /// [`Machine::keep_commands`].
    fn keep_commands(&self, log: &dyn CommandLog) -> Result<(), StorageError>;
    /// [`Machine::checkpoint`].
    fn checkpoint(&self, batch: &mut StateBatch) -> PendingCheckpoint;
    /// [`Machine::checkpoint_done`].
    fn checkpoint_done(&self, checkpointed: Checkpointed);
    /// [`Machine::reload`].
    fn reload(&self, state_id: u64) -> Result<(), StorageError>;
}

/// One replica's state.
#[derive(Debug)]
pub(crate) struct StateMachine {
    machine: Arc<dyn AnyMachine>,
    checkpoints: Arc<Checkpoints>,
    applied: Applied,
    /// Whether the machine has applied exactly this, and nothing more by half.
    is_whole: bool,
    log: GroupLog,
    applied_end: AppliedEnd,
    /// Stopping the group waits until this sender is dropped.
    held: watch::Sender<()>,
    /// Locked from the start of a checkpoint until it is complete or has failed.
    checkpoint_turn: Arc<tokio::sync::Mutex<()>>,
    /// Each piece of the machine's background work holds a receiver.
    background: watch::Sender<()>,
}

impl<M: Machine> AnyMachine for M {
    fn apply(&self, index: u64, command: &[u8]) -> MachineReply {
        MachineReply::new(Machine::apply(self, index, command))
    }

    fn failure(&self) -> Option<&StorageError> {
        Machine::failure(self)
    }

    fn take_background_work(&self) -> Option<BackgroundWork> {
        Machine::take_background_work(self)
    }

    fn is_long(&self, command: &[u8]) -> bool {
        Machine::is_long(self, command)
    }

    fn needs_checkpoint(&self, command: &[u8]) -> bool {
        Machine::needs_checkpoint(self, command)
    }

    fn uncommitted_max(&self, command: &[u8]) -> Option<usize> {
        Machine::uncommitted_max(self, command)
    }

    fn has_all_of(&self, group: GroupId) -> bool {
        Machine::has_all_of(self, group)
    }

    fn keep_commands(&self, log: &dyn CommandLog) -> Result<(), StorageError> {
        Machine::keep_commands(self, log)
    }

    fn checkpoint(&self, batch: &mut StateBatch) -> PendingCheckpoint {
        Machine::checkpoint(self, batch)
    }

    fn checkpoint_done(&self, checkpointed: Checkpointed) {
        Machine::checkpoint_done(self, checkpointed);
    }

    fn reload(&self, state_id: u64) -> Result<(), StorageError> {
        Machine::reload(self, state_id)
    }
}

impl StateMachine {
    /// The state of `machine`, which was restored from the last of `checkpoints`, covering
    /// `applied`; `log` learns what it has applied since. `held` is dropped with it and with the
    /// checkpoints that it still makes.
    pub(crate) fn new(
        machine: Arc<dyn AnyMachine>,
        checkpoints: Arc<Checkpoints>,
        applied: Applied,
        log: GroupLog,
        held: watch::Sender<()>,
    ) -> Self {
        let applied_end = log.applied_end();
        if let Some(last) = applied.log_id {
            applied_end.set(last.index);
        }
        Self {
            machine,
            checkpoints,
            applied,
            is_whole: true,
            log,
            applied_end,
            held,
            checkpoint_turn: Arc::default(),
            background: watch::Sender::default(),
        }
    }

    /// Applies a command where it holds up nobody.
    async fn execute(&self, index: u64, command: Bytes) -> io::Result<MachineReply> {
        let entry = LogPosition { group: self.log.group(), index };
        if !self.machine.is_long(&command) {
            return apply(&*self.machine, &self.checkpoints, entry, &command);
        }
        let (machine, checkpoints) = (Arc::clone(&self.machine), Arc::clone(&self.checkpoints));
        let apply = move || apply(&*machine, &checkpoints, entry, &command);
        blocking::run(apply).await.map_err(io::Error::other)?
    }

    /// Starts the work that the last command has left, if any.
    fn start_background_work(&self) {
        let Some(work) = self.machine.take_background_work() else { return };
        if blocking::is_in_turn() {
            return work();
        }
        let running = self.background.subscribe();
        let held = self.held.clone();
        blocking::start(move || {
            work();
            drop((running, held));
        });
    }
}

impl Drop for StateMachine {
    fn drop(&mut self) {
        self.checkpoints.leave(self.is_whole.then(|| self.applied.clone()));
    }
}

/// An entry in the log of a replica.
#[derive(Debug, Clone, Copy)]
struct LogPosition {
    group: GroupId,
    index: u64,
}

/// Has `machine` apply a command. Should it panic, nobody knows what it has changed, and the other replicas panic,
/// too: this one stops, and the node goes on with its other groups. It stops as well if its disk fails it.
fn apply(
    machine: &dyn AnyMachine,
    checkpoints: &Checkpoints,
    LogPosition { group, index }: LogPosition,
    command: &[u8],
) -> io::Result<MachineReply> {
    let started = Instant::now();
    let applied = catch_unwind(AssertUnwindSafe(|| machine.apply(index, command)));
    let took_ns = u64::try_from(started.elapsed().as_nanos()).unwrap_or_default();
    checkpoints.apply_ns.fetch_add(took_ns, Ordering::Relaxed);
    let reply = applied.map_err(|_| {
        let (partition, reason) = (group.partition, "the replica panicked");
        checkpoints.store().keep_poisoned(&PoisonedEntry { partition, index, command, reason });
        io::Error::other(format!("entry {index} of {group} caused a panic"))
    })?;
    match machine.failure() {
        Some(why) => {
            Err(io::Error::other(format!("entry {index} of {group} was not applied: {why}")))
        }
        None => Ok(reply),
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotView;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied.log_id, self.applied.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let group = self.log.group();
        let mut has_all = self.machine.has_all_of(group);
        let mut commands = UnappliedCommands::default();
        while let Some((entry, responder)) = entries.try_next().await? {
            let index = entry.log_id.index;
            in_order(group, Some(self.applied_end.get()), iter::once(index))
                .map_err(io::Error::other)?;
            if has_all {
                // It only listens: nobody waits for a reply.
                self.applied_end.set(index);
                continue;
            }
            let reply = match entry.payload {
                Payload::Normal(_) => {
                    let command =
                        commands.take(&self.log, entry.log_id).map_err(io::Error::other)?;
                    if self.machine.needs_checkpoint(&command) {
                        let builder = self.get_snapshot_builder().await;
                        builder.complete_unpublished().await.map_err(io::Error::other)?;
                    }
                    self.is_whole = false;
                    let reply = self.execute(index, command).await?;
                    self.is_whole = true;
                    self.start_background_work();
                    reply
                }
                Payload::Blank => MachineReply::none(),
                Payload::Membership(membership) => {
                    self.applied.membership = StoredMembership::new(Some(entry.log_id), membership);
                    MachineReply::none()
                }
            };
            self.applied.advance(entry.log_id);
            if self.applied.term_bounds.last() == Some(&entry.log_id) {
                self.checkpoints.term_bounds.lock().clone_from(&self.applied.term_bounds);
            }
            self.applied_end.set(index);
            has_all = self.machine.has_all_of(group);
            if has_all {
                // On disk as it stands here, it can go on without the group.
                let mut builder = self.get_snapshot_builder().await;
                builder.complete().await.map_err(io::Error::other)?;
            }
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<SnapshotBuilder> {
        Some(self.get_snapshot_builder().await)
    }

    // Applies wait only for this call. The builder encodes the series, and writes the checkpoint, beside them.
    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let turn = Arc::clone(&self.checkpoint_turn).lock_owned().await;
        // What is applied may so far be on the disks of others only. The next flush of the store, whoever asks for
        // it, makes the checkpoint durable: a log that ends before it would be taken for damaged after a crash.
        let settled = self.log.await_durable().await;
        let machine = Arc::clone(&self.machine);
        let checkpoints = Arc::clone(&self.checkpoints);
        let log = self.log.clone();
        let begin = move || BegunCheckpoint::begin(&*machine, &checkpoints, &log, turn);
        let begun = match settled {
            Ok(()) => blocking::run(begin).await.unwrap_or(Err(StorageError::Closed)),
            Err(failure) => Err(failure),
        };
        SnapshotBuilder {
            checkpoints: Arc::clone(&self.checkpoints),
            machine: Arc::clone(&self.machine),
            applied: self.applied.clone(),
            begun: begun.into(),
            writer: self.log.writer().clone(),
            held: self.held.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        view: SnapshotView,
    ) -> io::Result<()> {
        if self.machine.has_all_of(self.log.group()) {
            return Err(io::Error::other(
                "the replica is leaving the group with its current state",
            ));
        }
        // Nothing may be written under the old state ID after its rows are deleted.
        let _turn = Arc::clone(&self.checkpoint_turn).lock_owned().await;
        self.background.closed().await;
        let applied = Applied {
            log_id: meta.last_log_id,
            membership: meta.last_membership.clone(),
            term_bounds: view.term_bounds.clone(),
        };
        let (checkpoints, state_id, covers) =
            (Arc::clone(&self.checkpoints), view.state_id(), applied.clone());
        let complete = move || checkpoints.complete(state_id, &covers);
        blocking::run(complete).await.map_err(io::Error::other)?.map_err(io::Error::other)?;
        self.is_whole = false;
        if let Some(covered) = applied.log_id {
            self.log
                .continue_from(
                    covered,
                    ReplacedState { before: self.checkpoints.state_id(), now: state_id },
                )
                .await?;
            self.applied_end.set(covered.index);
        }
        let (checkpoints, machine) = (Arc::clone(&self.checkpoints), Arc::clone(&self.machine));
        let covers = applied.clone();
        let replace = move || checkpoints.replace(&*machine, &view, &covers);
        blocking::run(replace).await.map_err(io::Error::other)?.map_err(io::Error::other)?;
        self.checkpoints.term_bounds.lock().clone_from(&applied.term_bounds);
        (self.applied, self.is_whole) = (applied, true);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<Snapshot<LeaderId, Membership, SnapshotView>>> {
        let latest = self.checkpoints.latest();
        Ok(latest.map(|meta| {
            let covers = meta.last_log_id.map_or(0, |covered| covered.index);
            Snapshot { meta, snapshot: self.checkpoints.view_to_send(covers) }
        }))
    }
}
