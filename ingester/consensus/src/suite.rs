//! openraft's own storage tests, over both storages.
//!
//! The tests write entries that are openraft's own, since they cannot make commands. So the machine has applied
//! one before they begin: what they checkpoint, send and install is not empty.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use chassis::Tasks;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use model::machine::GroupId;
use model::storage::memory::MemoryState;
use model::storage::{StateStore, StorageError};
use openraft::storage::{
    EntryResponder, IOFlushed, RaftLogReader, RaftLogStorage, RaftStateMachine,
};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{OptionalSend, Snapshot, StorageError as RaftStorageError};

use crate::log_writer::LogWriter;
use crate::metrics::LogMetrics;
use crate::raft_log::unapplied::UnappliedCommands;
use crate::raft_log::{AppliedEnd, CacheBudget, GroupLog};
use crate::simulation::MemoryLog;
use crate::snapshot::builder::SnapshotBuilder;
use crate::snapshot::{Checkpoints, SnapshotView, StateIds};
use crate::state_machine::{AnyMachine, StateMachine};
use crate::storage::log::LogStore;
use crate::storage::rocks::{BlockCache, RocksLog, RocksState, Tolerance};
use crate::term::ElectionTerm;
use crate::testing::Journal;
use crate::types::{
    Command, Entry, LeaderId, LogId, Membership, Payload, SnapshotMeta, StoredMembership,
    TypeConfig,
};

const ID: GroupId = GroupId { partition: 3, replica: 7 };

/// Makes replicas of one group on one state store: what one of them has checkpointed, another may install.
struct Memory(Replicas);

struct Rocks(Replicas);

/// Applies entries wherever they begin: some of the tests leave out those before.
struct Patient(StateMachine, AppliedEnd);

struct Replicas {
    state: Arc<dyn StateStore>,
    ids: StateIds,
}

impl Replicas {
    fn new(state: impl StateStore) -> Self {
        Self { state: Arc::new(state), ids: StateIds::from(1) }
    }

    fn open(&self, log: impl LogStore) -> (GroupLog, Patient) {
        let fatal = Box::new(|failure: &StorageError| panic!("{failure}"));
        let metrics = LogMetrics::unregistered();
        let (held, _) = tokio::sync::watch::channel(());
        let writer = LogWriter::start(Arc::new(log), &Tasks::new(), metrics, fatal).unwrap();
        let budget = Arc::new(CacheBudget::default());
        let log = GroupLog::open(ID, writer, budget, held.clone()).unwrap();
        let (state_id, state) = (self.ids.next(), Arc::clone(&self.state));
        let machine = Arc::new(Journal::restore(state_id, Arc::clone(&state)).unwrap());
        AnyMachine::apply(&*machine, 0, b"a command");
        let (checkpoints, applied) = Checkpoints::open(state, state_id, self.ids.clone()).unwrap();
        let machine = StateMachine::new(machine, checkpoints, applied, log.clone(), held);
        let machine = Patient(machine, log.applied_end());
        (log, machine)
    }
}

impl RaftStateMachine<TypeConfig> for Patient {
    type SnapshotData = SnapshotView;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.0.applied_state().await
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let Some(first) = entries.try_next().await? else { return Ok(()) };
        if let Some(before) = first.0.log_id.index.checked_sub(1) {
            self.1.set(before);
        }
        self.0.apply(stream::iter([Ok(first)]).chain(entries)).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        self.0.try_create_snapshot_builder(force).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.0.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        view: SnapshotView,
    ) -> io::Result<()> {
        self.0.install_snapshot(meta, view).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<Snapshot<LeaderId, Membership, SnapshotView>>> {
        self.0.get_current_snapshot().await
    }
}

impl StoreBuilder<TypeConfig, GroupLog, Patient> for Memory {
    async fn build(&self) -> Result<((), GroupLog, Patient), RaftStorageError<TypeConfig>> {
        let (log, machine) = self.0.open(MemoryLog::default());
        Ok(((), log, machine))
    }
}

impl StoreBuilder<TypeConfig, GroupLog, Patient, tempfile::TempDir> for Rocks {
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, GroupLog, Patient), RaftStorageError<TypeConfig>> {
        let folder = tempfile::tempdir().unwrap();
        let log = RocksLog::open(folder.path(), &BlockCache::new(), Tolerance::TornTail).unwrap();
        let (log, machine) = self.0.open(log);
        Ok((folder, log, machine))
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replica_in_memory_passes_openrafts_suite() {
    Suite::test_all(Memory(Replicas::new(MemoryState::default()))).await.unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replica_on_rocks_passes_openrafts_suite() {
    let folder = tempfile::tempdir().unwrap();
    let state = RocksState::open(folder.path(), &BlockCache::new()).unwrap();
    Suite::test_all(Rocks(Replicas::new(state))).await.unwrap();
}

#[tokio::test]
async fn neither_log_nor_machine_takes_an_entry_when_one_before_it_is_missing() {
    let replicas = Replicas::new(MemoryState::default());
    let (mut log, Patient(mut machine, _)) = replicas.open(MemoryLog::default());
    let entry = |index| Entry {
        log_id: LogId { leader_id: LeaderId { term: ElectionTerm(1), node_id: 7 }, index },
        payload: Payload::Blank,
    };
    let text = |error: io::Error| error.to_string();
    let expected = |index, next| {
        Err(format!(
            "entry {index} of partition 3 (replica 7) arrived where {next} was expected; stopping the replica \
             before the entry is used"
        ))
    };
    let mut append =
        async |index| log.append([entry(index)], IOFlushed::noop()).await.map_err(text);
    assert_eq!(append(0).await, Ok(()));
    assert_eq!(append(2).await, expected(2, 1));
    assert_eq!(append(1).await, Ok(()));
    let mut apply =
        async |index| machine.apply(stream::iter([Ok((entry(index), None))])).await.map_err(text);
    assert_eq!(apply(1).await, expected(1, 0));
    assert_eq!(apply(0).await, Ok(()));
    assert_eq!(apply(2).await, expected(2, 1));
    assert_eq!(apply(0).await, expected(0, 1));
}

#[tokio::test]
async fn openraft_holds_no_commands_while_a_long_log_is_applied() {
    let (mut log, _machine) = Replicas::new(MemoryState::default()).open(MemoryLog::default());
    let log_id = |index| LogId { leader_id: LeaderId { term: ElectionTerm(1), node_id: 7 }, index };
    // Some batches end by their size, and the others by their number of entries.
    let command =
        |index: u64| Bytes::from(index.to_string().repeat(if index < 20 { 100_000 } else { 1 }));
    let entry = |index: u64| {
        let is_blank = index.is_multiple_of(7);
        let payload =
            if is_blank { Payload::Blank } else { Payload::Normal(Command(command(index))) };
        Entry { log_id: log_id(index), payload }
    };
    log.append((0..200).map(entry), IOFlushed::noop()).await.unwrap();
    log.save_committed(Some(log_id(199))).await.unwrap();
    let held: Vec<Entry> = log.entries_stream(0..200).await.try_collect().await.unwrap();
    assert!(held.iter().map(|entry| entry.log_id).eq((0..200).map(log_id)));
    let mut commands = UnappliedCommands::default();
    for Entry { log_id, payload } in held {
        let Payload::Normal(Command(omitted)) = payload else { continue };
        assert_eq!(omitted.len(), 0);
        assert!(commands.take(&log, log_id).unwrap() == command(log_id.index), "{log_id}");
    }
    assert!(commands.take(&log, log_id(200)).is_err());
}
