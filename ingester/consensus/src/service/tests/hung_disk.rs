//! A leader whose follower is connected, but completes no sync.

use model::storage::StorageError;
use parking_lot::Condvar;

use super::*;
use crate::simulation::LogLayer;
use crate::storage::log::LogOp;

/// A log whose syncs wait while it hangs, for at most [`SOON`].
#[derive(Debug)]
struct HangingLog {
    inner: Arc<dyn LogStore>,
    hangs: Mutex<bool>,
    resumed: Condvar,
}

/// Two voters. The follower has received an entry that it cannot sync.
struct Pair {
    leader: Node,
    follower: Node,
    log: Arc<HangingLog>,
}

impl LogLayer for HangingLog {
    fn inner(&self) -> &dyn LogStore {
        &*self.inner
    }
}

impl LogStore for HangingLog {
    fn write(&self, ops: &[LogOp]) -> Result<(), StorageError> {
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
    async fn start() -> Self {
        let disk = Disk::default();
        let log =
            HangingLog { inner: disk.log(), hangs: Mutex::default(), resumed: Condvar::new() };
        let log = Arc::new(log);
        let leader = Node::start(1).await;
        let follower =
            Node::start_through(Arc::<HangingLog>::clone(&log), disk, 2, "127.0.0.1:0").await;
        leader.meet(&follower);
        follower.meet(&leader);
        leader.group.add_learner(2, 2).await.unwrap();
        until("caught up", || leader.group.is_caught_up(2)).await;
        leader.group.set_voters(BTreeSet::from([1, 2]), false).await.unwrap();
        let last = leader.group.status().last_index;
        *log.hangs.lock() = true;
        leader.group.propose(Bytes::from_static(b"a")).await.unwrap();
        until("the entry has arrived", || follower.group.status().last_index > last).await;
        Self { leader, follower, log }
    }

    async fn stop(self) {
        *self.log.hangs.lock() = false;
        self.log.resumed.notify_all();
        self.leader.stop().await;
        self.follower.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_follower_still_answers_heartbeats() {
    let pair = Pair::start().await;
    pair.leader.group.ensure_linearizable().await.unwrap();
    assert_eq!(pair.leader.commands(), "", "the entry is not committed");
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_releases_its_storage_when_it_stops() {
    let pair = Pair::start().await;
    pair.leader.group.stop().await;
    assert!(pair.leader.group.storage_use().has_changed().is_err());
    pair.stop().await;
}
