//! A one-voter group on a store that loses its unsynced tail.

use std::ops::ControlFlow;
use std::sync::OnceLock;
use std::time::Duration;

use model::machine::{Checkpointed, PendingCheckpoint};
use model::storage::memory::MemoryState;
use model::storage::{Column, StateBatch, StateStore};
use parking_lot::Mutex;

use super::*;
use crate::log_writer::{LogWriter, OnFatal};
use crate::metrics::LogMetrics;
use crate::node::RaftNode;
use crate::simulation::{HeldState, MemoryLog};
use crate::storage::log::{LogRead as _, LogStore};
use crate::storage::{OpenError, Storage};
use crate::testing::raft_node;

const ID: GroupId = GroupId { partition: 0, replica: 1 };
/// The first state id that a node gives out.
const STID: u64 = 1;
/// What a machine cannot apply.
const POISON: &[u8] = b"poison";

/// Counts commands and remembers the last one.
#[derive(Debug, Default)]
struct Tally {
    inner: Mutex<(u64, Vec<u8>)>,
    failure: OnceLock<StorageError>,
}

/// A node's two stores, which outlive its processes.
#[derive(Debug, Default, Clone)]
struct Disk {
    log: Arc<MemoryLog>,
    state: Arc<MemoryState>,
}

struct Node {
    group: Arc<Group<Tally>>,
    raft: RaftNode,
    tasks: Tasks,
}

fn tally_key() -> Vec<u8> {
    [&STID.to_be_bytes()[..], &[0x10]].concat()
}

impl Machine for Tally {
    type Reply = u64;

    fn apply(&self, _index: u64, command: &[u8]) -> u64 {
        assert_ne!(command, POISON, "a bug");
        let mut inner = self.inner.lock();
        inner.0 += 1;
        inner.1 = command.to_vec();
        inner.0
    }

    fn failure(&self) -> Option<&StorageError> {
        self.failure.get()
    }

    fn checkpoint(&self, batch: &mut StateBatch) -> PendingCheckpoint {
        let inner = self.inner.lock();
        let value = [&inner.0.to_le_bytes()[..], &inner.1].concat();
        batch.put(Column::Pages, &tally_key(), &value);
        Checkpointed(inner.0).into()
    }

    fn checkpoint_done(&self, _checkpointed: Checkpointed) {}

    fn reload(&self, _state_id: u64) -> Result<(), StorageError> {
        Err(StorageError::Closed)
    }
}

impl Tally {
    fn restore(state: &dyn StateStore) -> Self {
        let Some(value) = state.get(Column::Pages, &tally_key()).unwrap() else {
            return Self::default();
        };
        let (count, last) = value.split_first_chunk::<8>().unwrap();
        Self { inner: Mutex::new((u64::from_le_bytes(*count), last.to_vec())), ..Self::default() }
    }
}

impl Disk {
    async fn boot(&self) -> Node {
        let state: Arc<dyn StateStore> = Arc::<MemoryState>::clone(&self.state);
        self.boot_through(state, Box::new(|failure| panic!("{failure}"))).await
    }

    /// Reaches its state through `state`.
    async fn boot_through(&self, state: Arc<dyn StateStore>, on_fatal: OnFatal) -> Node {
        let tasks = Tasks::new();
        let log: Arc<dyn LogStore> = Arc::clone(&self.log) as Arc<_>;
        let metrics = LogMetrics::unregistered();
        let writer = LogWriter::start(Arc::clone(&log), &tasks, metrics, on_fatal).unwrap();
        let storage = Storage::written_by(writer, log, state).unwrap();
        let raft = raft_node(1, storage, &Arc::default(), &tasks);
        let restore = |_, state: Arc<dyn StateStore>| Ok::<_, OpenError>(Tally::restore(&*state));
        Node { group: raft.open(ID, true, restore).await.unwrap(), raft, tasks }
    }

    fn crash(&self) {
        self.log.crash();
        self.state.crash();
    }

    /// The entries that the log has.
    fn entries(&self) -> Vec<u64> {
        let mut entries = Vec::new();
        let mut visit = |index: u64, _: &[u8]| {
            entries.push(index);
            ControlFlow::Continue(())
        };
        self.log.read(ID, 0..u64::MAX, &mut visit).unwrap();
        entries
    }
}

impl Node {
    async fn execute(&self, command: &'static [u8]) -> u64 {
        self.group.execute(Bytes::from_static(command)).await.unwrap()
    }

    /// Has the group run again once it has stopped by itself.
    async fn restart(&self) -> Result<(), GroupError> {
        let stopped = async {
            while self.group.failure().is_none() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), stopped).await.unwrap();
        self.raft.restart(&self.group).await
    }

    async fn stop(self) {
        let Self { group, raft, tasks } = self;
        group.stop().await;
        drop((group, raft));
        tasks.drain(Duration::from_secs(10)).await.unwrap();
    }
}

#[tokio::test]
async fn what_was_acknowledged_is_there_after_a_crash() {
    let disk = Disk::default();
    let node = disk.boot().await;
    assert!(node.group.may_read());
    for expected in 1..=20 {
        assert_eq!(node.execute(b"x").await, expected);
    }
    node.stop().await;
    disk.crash();
    let node = disk.boot().await;
    assert_eq!(node.execute(b"y").await, 21);
    node.stop().await;
}

#[tokio::test]
async fn a_checkpoint_cuts_the_log_and_is_restored() {
    let disk = Disk::default();
    let node = disk.boot().await;
    for _ in 0..5 {
        node.execute(b"x").await;
    }
    node.group.checkpoint().await.unwrap();
    assert_eq!(node.execute(b"after").await, 6);
    node.stop().await;
    disk.crash();
    let stored = disk.entries();
    assert_eq!(stored.len(), 1, "entries behind the checkpoint remained: {stored:?}");
    let node = disk.boot().await;
    assert_eq!(node.execute(b"y").await, 7);
    assert_eq!(node.group.machine().inner.lock().1, b"y");
    node.stop().await;
}

#[tokio::test]
async fn the_log_stays_behind_a_checkpoint_that_is_on_its_way_however_many_come_after_it() {
    let disk = Disk::default();
    let node = disk.boot().await;
    node.execute(b"x").await;
    node.group.checkpoint().await.unwrap();
    let sent = node.group.raft().get_snapshot().await.unwrap().unwrap();
    let covered = sent.meta.last_log_id.unwrap().index;
    for _ in 0..3 {
        node.execute(b"y").await;
        node.group.checkpoint().await.unwrap();
    }
    // Comes to the store after whatever was purged before.
    node.execute(b"z").await;
    assert_eq!(disk.entries(), (covered + 1..=covered + 4).collect::<Vec<_>>());
    drop(sent);
    node.group.checkpoint().await.unwrap();
    node.execute(b"z").await;
    assert_eq!(disk.entries(), [covered + 5]);
    node.stop().await;
}

#[tokio::test]
async fn a_checkpoint_that_was_not_flushed_did_not_happen() {
    let disk = Disk::default();
    let node = disk.boot().await;
    node.execute(b"x").await;
    node.group.checkpoint().await.unwrap();
    node.execute(b"y").await;
    let mut batch = disk.state.batch();
    Machine::checkpoint(node.group.machine().as_ref(), &mut batch).complete(&mut batch).unwrap();
    disk.state.write(batch).unwrap();
    node.stop().await;
    disk.crash();
    let node = disk.boot().await;
    assert_eq!(node.execute(b"z").await, 3);
    node.stop().await;
}

#[tokio::test]
async fn a_replica_that_panics_on_an_entry_stops_and_names_it() {
    let disk = Disk::default();
    let node = disk.boot().await;
    node.execute(b"x").await;
    assert!(node.group.execute(Bytes::from_static(POISON)).await.is_err());
    let stopped = node.group.wait_until(|_| false).await.unwrap_err().to_string();
    assert!(stopped.contains("of partition 0 (replica 1) caused a panic"), "{stopped}");
    assert_eq!(node.group.failure().map(|reason| stopped.contains(&reason)), Some(true));
    assert_eq!(disk.state.poisoned_entries(), 1);
    let refused = node.restart().await.unwrap_err().to_string();
    assert!(refused.contains("has applied an entry by half"), "{refused}");
    node.stop().await;
}

#[tokio::test]
async fn a_core_that_stops_without_an_error_has_failed_unless_it_was_asked_to() {
    let node = Disk::default().boot().await;
    node.group.raft().shutdown().await.unwrap();
    assert!(node.group.failure().is_some());
    node.group.stop().await;
    assert_eq!(node.group.failure(), None);
    node.stop().await;
}

#[tokio::test]
async fn a_replica_that_cannot_read_what_an_entry_needs_stops_and_applies_it_when_it_is_opened() {
    let disk = Disk::default();
    let node = disk.boot().await;
    node.execute(b"x").await;
    let damage =
        StorageError::Damaged { what: "a page".to_owned(), reason: "it is cut".to_owned() };
    node.group.machine().failure.set(damage).unwrap();
    assert!(node.group.execute(Bytes::from_static(b"y")).await.is_err());
    let stopped = node.group.wait_until(|_| false).await.unwrap_err().to_string();
    assert!(stopped.contains("was not applied: a page is damaged"), "{stopped}");
    assert_eq!(disk.state.poisoned_entries(), 0, "nothing is wrong with the entry");
    node.stop().await;
    let node = disk.boot().await;
    assert_eq!(node.execute(b"z").await, 3);
    node.stop().await;
}

#[tokio::test]
async fn a_group_that_has_stopped_by_itself_goes_on_from_what_it_has_in_memory() {
    let disk = Disk::default();
    let state = HeldState::new(Arc::<MemoryState>::clone(&disk.state));
    let on_fatal: OnFatal = Box::new(|failure| panic!("{failure}"));
    let node = disk.boot_through(Arc::new(state.clone()), on_fatal).await;
    node.execute(b"x").await;
    node.group.checkpoint().await.unwrap();
    node.execute(b"y").await;
    state.fail_flushes(Some(StorageError::Closed));
    node.group.checkpoint().await.unwrap_err();
    node.restart().await.unwrap();
    state.fail_flushes(None);
    assert!(node.group.may_read());
    assert_eq!(node.execute(b"z").await, 3, "its machine cannot be restored");
    node.group.checkpoint().await.unwrap();
    node.stop().await;
    disk.crash();
    let node = disk.boot().await;
    assert_eq!(node.execute(b"x").await, 4);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_acknowledged_while_the_store_blocks_a_checkpoint() {
    let disk = Disk::default();
    let state = HeldState::new(Arc::<MemoryState>::clone(&disk.state));
    let on_fatal: OnFatal = Box::new(|failure| panic!("{failure}"));
    let node = disk.boot_through(Arc::new(state.clone()), on_fatal).await;
    node.execute(b"x").await;
    state.hold_writes(true);
    let write = async {
        while state.waiting() == 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(node.execute(b"y").await, 2);
        assert_eq!(state.waiting(), 1, "the checkpoint is still blocked");
        state.hold_writes(false);
    };
    let (checkpointed, ()) = tokio::join!(node.group.checkpoint(), write);
    checkpointed.unwrap();
    assert_eq!(Tally::restore(&*disk.state).inner.lock().0, 1, "it has only the first command");
    node.stop().await;
    disk.crash();
    let node = disk.boot().await;
    assert_eq!(node.execute(b"z").await, 3);
    node.stop().await;
}

#[tokio::test]
async fn a_group_goes_on_without_checkpoints_while_its_volume_is_full() {
    let disk = Disk::default();
    let state = HeldState::new(Arc::<MemoryState>::clone(&disk.state));
    let on_fatal: OnFatal = Box::new(|failure| panic!("{failure}"));
    let node = disk.boot_through(Arc::new(state.clone()), on_fatal).await;
    node.execute(b"x").await;
    state.fill(true);
    for expected in 2..=3 {
        let refused = node.group.checkpoint().await.unwrap_err().to_string();
        assert!(refused.contains("has no space for a flush"), "{refused}");
        assert_eq!(node.execute(b"y").await, expected);
    }
    assert_eq!(node.group.failure(), None);
    assert!(disk.entries().len() >= 3, "the log has what no checkpoint covers");
    state.fill(false);
    node.group.checkpoint().await.unwrap();
    assert_eq!(node.execute(b"z").await, 4);
    assert_eq!(disk.entries().len(), 1);
    node.stop().await;
    disk.crash();
    let node = disk.boot().await;
    assert_eq!(node.execute(b"x").await, 5);
    node.stop().await;
}

#[tokio::test]
async fn a_state_store_that_has_failed_permanently_ends_the_process() {
    static GIVEN_UP: Mutex<Option<String>> = Mutex::new(None);
    let disk = Disk::default();
    let state = HeldState::new(Arc::<MemoryState>::clone(&disk.state));
    let on_fatal: OnFatal = Box::new(|failure| *GIVEN_UP.lock() = Some(failure.to_string()));
    let node = disk.boot_through(Arc::new(state.clone()), on_fatal).await;
    node.execute(b"x").await;
    state.fail_flushes(Some(StorageError::Io {
        operation: "a flush",
        path: "here".into(),
        reason: "EIO".to_owned(),
    }));
    node.group.checkpoint().await.unwrap_err();
    let given_up = async {
        while GIVEN_UP.lock().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), given_up).await.unwrap();
    assert_eq!(GIVEN_UP.lock().as_deref(), Some("a flush in here failed: EIO"));
    node.stop().await;
}

#[tokio::test]
async fn a_replica_whose_state_store_has_a_damaged_file_goes_on_until_another_node_has_it() {
    let disk = Disk::default();
    let state = HeldState::new(Arc::<MemoryState>::clone(&disk.state));
    let on_fatal: OnFatal = Box::new(|failure| panic!("{failure}"));
    let node = disk.boot_through(Arc::new(state.clone()), on_fatal).await;
    assert_eq!(node.group.stragglers(), [0; 0]);
    state.fail_flushes(Some(StorageError::Unreadable {
        operation: "a flush",
        path: "here".into(),
        reason: "Corruption".to_owned(),
    }));
    node.group.checkpoint().await.unwrap_err();
    assert_eq!(node.execute(b"x").await, 1);
    assert_eq!(node.group.stragglers(), [ID.replica]);
    node.stop().await;
}

#[tokio::test]
async fn applied_commands_can_be_read_until_the_log_is_cut_behind_them() {
    let node = Disk::default().boot().await;
    for command in [b"a", b"b"] {
        node.group.execute(Bytes::from_static(command)).await.unwrap();
    }
    let read = node.group.commands(1, usize::MAX).unwrap();
    let commands: Vec<&[u8]> = read.commands.iter().map(|(_, command)| &**command).collect();
    assert_eq!(commands, [b"a", b"b"]);
    node.group.checkpoint().await.unwrap();
    let cut = node.group.commands(1, 1).unwrap();
    assert_eq!((cut.commands, cut.next), (vec![], 1));
    assert!(cut.first > 1, "{}", cut.first);
    let rest = node.group.commands(read.next, 1).unwrap();
    assert_eq!((rest.commands, rest.next), (vec![], read.next), "all of it is read");
}

#[tokio::test]
async fn a_fenced_command_is_not_logged_in_another_term() {
    let node = Disk::default().boot().await;
    let mut replies = Vec::new();
    for terms_ago in [1, 0] {
        let mut fence = node.group.fence().await.unwrap();
        fence.leader.term.0 -= terms_ago;
        let proposal = node.group.propose_fenced(Bytes::from_static(b"sum"), fence).await.unwrap();
        replies.push(proposal.reply().await.ok());
    }
    assert_eq!(replies, [None, Some(1)]);
    node.stop().await;
}
