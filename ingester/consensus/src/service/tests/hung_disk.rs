//! Replicas that are connected, but complete no sync.

use model::storage::StorageError;
use parking_lot::Condvar;

use super::*;
use crate::simulation::LogLayer;
use crate::storage::log::{LogOp, Mark};

/// A log whose syncs wait while it hangs, for at most [`SOON`]. It begins to hang when a snapshot is installed.
#[derive(Debug)]
struct HangingLog {
    inner: Arc<dyn LogStore>,
    hangs: Mutex<bool>,
    resumed: Condvar,
}

struct Pair {
    leader: Node,
    follower: Node,
    log: Arc<HangingLog>,
}

impl HangingLog {
    fn of(disk: &Disk) -> Arc<Self> {
        Arc::new(Self { inner: disk.log(), hangs: Mutex::default(), resumed: Condvar::new() })
    }

    fn resume(&self) {
        *self.hangs.lock() = false;
        self.resumed.notify_all();
    }
}

impl LogLayer for HangingLog {
    fn inner(&self) -> &dyn LogStore {
        &*self.inner
    }
}

impl LogStore for HangingLog {
    fn write(&self, ops: &[LogOp]) -> Result<(), StorageError> {
        if ops.iter().any(|op| matches!(op, LogOp::Put { mark: Mark::Discarded, .. })) {
            *self.hangs.lock() = true;
        }
        self.inner.write(ops)
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.resumed.wait_while_for(&mut self.hangs.lock(), |hangs| *hangs, SOON);
        self.inner.sync()
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.inner.flush()
    }
}

impl Pair {
    /// Two nodes that know each other, before the second is a member.
    async fn start() -> Self {
        let disk = Disk::default();
        let log = HangingLog::of(&disk);
        let leader = Node::start(1).await;
        let follower =
            Node::start_through(Arc::<HangingLog>::clone(&log), disk, 2, "127.0.0.1:0").await;
        leader.meet(&follower);
        follower.meet(&leader);
        Self { leader, follower, log }
    }

    /// Two voters. The follower has received an entry that it cannot sync.
    async fn with_unsynced_entry() -> Self {
        let pair = Self::start().await;
        let leader = &pair.leader.group;
        leader.add_learner(2, 2).await.unwrap();
        until("caught up", || leader.is_caught_up(2)).await;
        leader.set_voters(BTreeSet::from([1, 2]), false).await.unwrap();
        let last = leader.status().last_index;
        *pair.log.hangs.lock() = true;
        leader.propose(Bytes::from_static(b"a")).await.unwrap();
        until("the entry has arrived", || pair.follower.group.status().last_index > last).await;
        pair
    }

    async fn stop(self) {
        self.log.resume();
        self.leader.stop().await;
        self.follower.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_follower_still_answers_heartbeats() {
    let pair = Pair::with_unsynced_entry().await;
    pair.leader.group.ensure_linearizable().await.unwrap();
    assert_eq!(pair.leader.commands(), "", "the entry is not committed");
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_releases_its_storage_when_it_stops() {
    let pair = Pair::with_unsynced_entry().await;
    pair.leader.group.stop().await;
    assert!(pair.leader.group.storage_use().has_changed().is_err());
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_follower_answers_heartbeats_while_it_installs_a_snapshot() {
    let pair = Pair::start().await;
    let leader = &pair.leader.group;
    leader.execute(Bytes::from_static(b"a")).await.unwrap();
    leader.checkpoint().await.unwrap();
    leader.add_learner(2, 2).await.unwrap();
    until("it installs the snapshot", || *pair.log.hangs.lock()).await;
    let vote = Vote { term: leader.status().vote.term, leader: 1, committed: true };
    let heartbeat = AppendRequest { vote: Some(vote), ..AppendRequest::default() };
    let way = Way { cluster: CLUSTER.to_vec().into(), partition: 0, from: 1, to: 2 };
    let call = Call { way: Some(way), number: 1, question: Some(Question::Heartbeat(heartbeat)) };
    let answer = pair.follower.raft.replicas.answer(call).await.answer;
    assert_eq!(answer, Some(Answer::Heartbeat(message::put_appended(&Ok(None)))));
    assert_eq!(pair.follower.commands(), "", "the installation has not ended");
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_whose_disk_hangs_still_finds_that_its_followers_have_caught_up() {
    /// Followers send their last heartbeat to such a leader after 1.5 s.
    const HANG_TIME: Duration = Duration::from_secs(3);
    let disk = Disk::default();
    let log = HangingLog::of(&disk);
    let first = Node::start_through(Arc::<HangingLog>::clone(&log), disk, 1, "127.0.0.1:0").await;
    let trio = Trio::of(vec![first, Node::start(2).await, Node::start(3).await]).await;
    let leader = &trio.nodes[0].group;
    *log.hangs.lock() = true;
    let hung_at = Instant::now();
    let mut commands = "a".to_owned();
    // A busy machine may cause an election, after which the hung replica needs no successor.
    while hung_at.elapsed() < HANG_TIME && leader.propose(Bytes::from_static(b"x")).await.is_ok() {
        commands.push('x');
        until("the entry is applied", || trio.nodes[1].commands() == commands || !leader.leads())
            .await;
    }
    let has_successors = || (2..=3).all(|replica| leader.is_caught_up(replica));
    until("both have caught up", || has_successors() || !leader.leads()).await;
    assert!(hung_at.elapsed() < SOON, "the disk no longer hangs");
    log.resume();
    trio.stop().await;
}
