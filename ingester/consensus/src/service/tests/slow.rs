//! Replicas whose disks are slow.

use super::*;
use crate::simulation::SlowSync;

/// How long each of its syncs takes.
const SYNC: Duration = Duration::from_millis(1_600);
/// The same where it only has to be felt: votes wait for it, too.
const SHORT_SYNC: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_checkpoint_does_not_wait_for_who_only_listens() {
    let (leader, disk) = (Node::start(1).await, Disk::default());
    let slow = Arc::new(SlowSync::new(disk.log(), SYNC));
    let listener = Node::start_through(slow, disk, 2, "127.0.0.1:0").await;
    leader.meet(&listener);
    leader.group.add_learner(2, 2).await.unwrap();
    until("it has caught up", || leader.group.is_caught_up(2)).await;
    leader.group.execute(Bytes::from_static(b"a")).await.unwrap();
    leader.group.checkpoint().await.unwrap();
    let has = leader.group.status().matched.and_then(|matched| *matched.get(&2)?);
    assert!(has.map(|last| last.index) < leader.group.checkpointed_index(), "{has:?}");
    listener.has("a").await;
    leader.stop().await;
    listener.stop().await;
}

/// A group whose replica 2 has just taken over.
async fn with_new_leader() -> Trio {
    let mut nodes = Vec::new();
    for node in 1..=3 {
        let disk = Disk::default();
        // The next leader knows that it is one before the others have stored that.
        let log: Arc<dyn LogStore> =
            if node == 2 { disk.log() } else { Arc::new(SlowSync::new(disk.log(), SHORT_SYNC)) };
        nodes.push(Node::start_through(log, disk, node, "127.0.0.1:0").await);
    }
    let trio = Trio::of(nodes).await;
    assert!(trio.nodes[0].group.transfer_leadership_to(2).await);
    until("it leads", || trio.nodes[1].group.leads()).await;
    trio
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_takes_a_write_that_comes_before_the_others_have_heard_it() {
    let trio = with_new_leader().await;
    trio.nodes[1].group.execute(Bytes::from_static(b"b")).await.unwrap();
    trio.all_have("ab").await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_takes_a_change_of_members_before_it_has_committed_anything() {
    let trio = with_new_leader().await;
    trio.nodes[1].group.add_learner(4, 4).await.unwrap();
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_that_has_received_the_log_has_not_caught_up_until_it_has_applied_it() {
    let trio = Trio::form().await;
    let leader = &trio.leader().await.group;
    let follower = &trio.nodes.iter().find(|node| !node.group.leads()).unwrap().group;
    let replica = follower.id().replica;
    let held = follower.machine().slow.lock().await;
    trio.propose("slow").await;
    let mut last = None;
    for _ in 0..1_100 {
        last = Some(leader.propose(Bytes::from_static(b"x")).await.unwrap());
    }
    last.unwrap().reply().await.unwrap();
    until("it has received the log", || !leader.lagging().contains(&replica)).await;
    until("its heartbeat shows the backlog", || !leader.is_caught_up(replica)).await;
    drop(held);
    until("it has applied the log", || leader.is_caught_up(replica)).await;
    trio.stop().await;
}
