//! What followers lack that they should have: entries that their disks have lost, and some that nobody took.

use std::sync::atomic::Ordering;

use super::*;

/// The disk of node 3 with writes that the next [`Trio`] lacks, as if that were restored from before its first election.
async fn disk_with_lost_writes(count: usize) -> Disk {
    let mut trio = Trio::form().await;
    for _ in 0..count {
        trio.propose("x").await;
    }
    trio.all_have(&format!("a{}", "x".repeat(count))).await;
    let node = trio.nodes.remove(2);
    let last = trio.nodes[0].group.status().applied;
    until("the entry is applied", || node.group.status().applied >= last).await;
    node.group.checkpoint().await.unwrap();
    let disk = node.stop().await;
    trio.stop().await;
    disk
}

fn has_conflict(trio: &Trio) -> bool {
    trio.nodes.iter().any(|node| node.surroundings.has_conflict.load(Ordering::SeqCst))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_write_is_reported_although_the_same_election_was_repeated() {
    let (disk, mut trio) = (disk_with_lost_writes(1).await, Trio::form().await);
    trio.nodes.remove(2).stop().await;
    trio.propose("b").await;
    trio.return_node(3, disk).await;
    until("the loss is reported", || has_conflict(&trio)).await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_snapshot_is_reported_only_if_it_replaces_a_committed_write() {
    for lost in [None, Some(disk_with_lost_writes(1).await)] {
        let (is_lost, mut trio) = (lost.is_some(), Trio::form().await);
        trio.nodes[2].group.checkpoint().await.unwrap();
        let outdated = trio.outdate().await;
        trio.return_node(3, lost.unwrap_or(outdated)).await;
        trio.all_have("abcd").await;
        assert_eq!(has_conflict(&trio), is_lost);
        trio.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_snapshot_that_is_shorter_than_the_lost_writes_is_refused() {
    let (disk, mut trio) = (disk_with_lost_writes(20).await, Trio::form().await);
    trio.nodes[2].group.checkpoint().await.unwrap();
    drop(trio.outdate().await);
    trio.return_node(3, disk).await;
    until("it refuses", || trio.nodes[2].surroundings.refused("malformed") > 0).await;
    assert_eq!((has_conflict(&trio), trio.nodes[2].surroundings.refused("stopped")), (true, 0));
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_lost_what_it_acknowledged_is_known_for_it_and_gets_it_again() {
    let mut trio = Trio::form().await;
    trio.propose("b").await;
    trio.all_have("ab").await;
    let reverted = |trio: &Trio| trio.nodes[0].group.reverted();
    assert_eq!(reverted(&trio), [0; 0]);
    trio.nodes.remove(2).stop().await;
    trio.propose("c").await;
    trio.return_node(3, Disk::default()).await;
    trio.all_have("abc").await;
    assert_eq!(reverted(&trio), [3]);
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_the_first_release_took_and_no_follower_did_is_replicated() {
    let trio = Trio::form().await;
    let large: &str = "b".repeat(20 << 20).leak();
    trio.propose(large).await;
    trio.all_have(&format!("a{large}")).await;
    trio.stop().await;
}
