//! Elections right after a lease. The usual ones are switched off here, so no other can take place.

use super::*;

fn switch_timeouts_off(node: &Node) {
    node.raft.replicas.for_each(|_, replica| {
        // Otherwise the end of quiescence would switch them on again.
        replica.liveness.stop();
        replica.raft.runtime_config().elect(false);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_of_a_leader_that_is_gone_do_not_wait_for_the_election_timeout() {
    let mut trio = Trio::form().await;
    trio.all_have("a").await;
    let leader = trio.nodes.iter().position(|node| node.group.leads()).unwrap();
    let leader = trio.nodes.remove(leader);
    trio.nodes.iter().for_each(switch_timeouts_off);
    leader.stop().await;
    trio.leader().await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_that_restart_without_their_leader_do_not_wait_for_the_election_timeout() {
    let mut trio = Trio::form().await;
    trio.all_have("a").await;
    let leader = trio.nodes.iter().position(|node| node.group.leads()).unwrap();
    let leader = trio.nodes.remove(leader);
    let mut disks = Vec::new();
    for node in trio.nodes.drain(..) {
        disks.push((node.raft.id(), node.stop().await));
    }
    leader.stop().await;
    for (id, disk) in disks {
        trio.return_node(id, disk).await;
        trio.nodes.iter().for_each(switch_timeouts_off);
    }
    trio.leader().await;
    trio.stop().await;
}
