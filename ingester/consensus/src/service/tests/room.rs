//! A node whose disk is full: the others go on without it, and it does not break.

use std::sync::atomic::Ordering;

use super::*;

/// More than a follower takes without room.
const LARGE_BYTES: usize = 8 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_disk_is_full_takes_only_what_is_small() {
    let trio = Trio::form().await;
    trio.leader().await;
    let follower = trio.nodes.iter().find(|node| !node.group.leads()).unwrap();
    follower.surroundings.is_full.store(true, Ordering::SeqCst);
    trio.propose("b").await;
    follower.has("ab").await;
    let large: &str = "c".repeat(LARGE_BYTES).leak();
    trio.propose(large).await;
    until("it refuses", || follower.surroundings.refused("full") > 0).await;
    assert_eq!(follower.commands(), "ab");
    follower.surroundings.is_full.store(false, Ordering::SeqCst);
    trio.all_have(&format!("ab{large}")).await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_checkpoint_comes_to_a_disk_that_is_full() {
    let (leader, newcomer) = (Node::start(1).await, Node::start(2).await);
    leader.meet(&newcomer);
    leader.group.execute(Bytes::from_static(b"a")).await.unwrap();
    // What is in no log any more has to be sent as a checkpoint.
    leader.group.checkpoint().await.unwrap();
    newcomer.surroundings.is_full.store(true, Ordering::SeqCst);
    leader.group.add_learner(2, 2).await.unwrap();
    until("it refuses", || newcomer.surroundings.refused("full") > 0).await;
    assert_eq!(newcomer.state_id(), 1, "it has gone on from a checkpoint");
    newcomer.surroundings.is_full.store(false, Ordering::SeqCst);
    newcomer.has("a").await;
    assert_ne!(newcomer.state_id(), 1, "it has got no checkpoint");
    leader.stop().await;
    newcomer.stop().await;
}
