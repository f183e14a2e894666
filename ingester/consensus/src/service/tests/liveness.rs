//! Groups whose timers are replaced by heartbeats between their nodes.

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};

use super::*;
use crate::types::TypeConfig;

/// Waits until all replicas are quiescent, and openraft has had no response for longer than any default lease or election
/// timeout. Returns the leader's position.
async fn until_idle(trio: &Trio) -> usize {
    let is_silent = |now: &RaftMetrics<TypeConfig>| {
        now.last_quorum_acked.is_some_and(|at| at.elapsed() > Duration::from_millis(1_300))
    };
    let idle_leader = || {
        let are_quiescent = trio.nodes.iter().all(|node| node.raft.quiescent_replicas() == 1);
        let is_idle = |node: &Node| {
            let raft = node.raft.replicas.cores().remove(0);
            let metrics = raft.metrics();
            are_quiescent && is_silent(&metrics.borrow_watched())
        };
        trio.nodes.iter().position(is_idle)
    };
    loop {
        until("the group is idle", || idle_leader().is_some()).await;
        if let Some(leader) = idle_leader() {
            return leader;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_idle_group_sends_nothing_and_stays_healthy_and_writable() {
    let trio = Trio::form().await;
    let leader = &trio.nodes[until_idle(&trio).await].group;
    let followers = || (1..=3).filter(|replica| *replica != leader.id().replica);
    for node in &trio.nodes {
        let raft = node.raft.replicas.cores().remove(0);
        assert!(!raft.runtime_config().is_elect_enabled(), "followers would ask for votes");
    }
    assert!(leader.has_quorum());
    assert!(followers().all(|replica| leader.is_caught_up(replica)));
    leader.execute(Bytes::from_static(b"b")).await.unwrap();
    trio.all_have("ab").await;
    trio.nodes[until_idle(&trio).await].group.ensure_lease().await.unwrap();
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_idle_group_replaces_its_leader_and_is_idle_again_without_that_node() {
    let mut trio = Trio::form().await;
    let leader = trio.nodes.remove(until_idle(&trio).await);
    let (node, disk) = (leader.raft.id(), leader.stop().await);
    trio.propose("b").await;
    until_idle(&trio).await;
    trio.return_node(node, disk).await;
    trio.all_have("ab").await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn followers_wake_when_the_heartbeats_of_a_live_node_omit_their_leader() {
    let mut trio = Trio::form().await;
    let leader = trio.nodes.remove(until_idle(&trio).await);
    leader.group.stop().await;
    trio.propose("b").await;
    trio.all_have("ab").await;
    leader.stop().await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn followers_wake_when_the_raft_core_of_their_leader_panics() {
    let mut trio = Trio::form().await;
    let leader = trio.nodes.remove(until_idle(&trio).await);
    let core = leader.raft.replicas.cores().remove(0);
    core.external_request(|_| panic!("a bug in the core")).await.unwrap();
    drop(core);
    trio.propose("b").await;
    trio.all_have("ab").await;
    leader.stop().await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_idle_leader_notices_a_follower_that_returns_without_its_log() {
    let mut trio = Trio::form().await;
    // Without a log, node 1 would found another group.
    let position = if until_idle(&trio).await == 2 { 1 } else { 2 };
    let follower = trio.nodes.remove(position);
    let node = follower.raft.id();
    follower.stop().await;
    trio.return_node(node, Disk::default()).await;
    trio.all_have("a").await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_member_of_a_group_is_quiescent() {
    let node = Node::start(1).await;
    until("it is quiescent", || node.raft.quiescent_replicas() == 1).await;
    node.group.execute(Bytes::from_static(b"a")).await.unwrap();
    node.stop().await;
}
