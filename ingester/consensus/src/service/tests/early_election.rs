//! Elections after a connection has broken. The usual ones are switched off here, so no other can take place.

use super::*;

fn switch_timeouts_off(trio: &Trio) {
    for raft in trio.nodes.iter().flat_map(|node| node.raft.replicas.cores()) {
        raft.runtime_config().elect(false);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_of_a_leader_that_is_gone_do_not_wait_for_the_election_timeout() {
    let mut trio = Trio::form().await;
    trio.all_have("a").await;
    switch_timeouts_off(&trio);
    let leader = trio.nodes.iter().position(|node| node.group.leads()).unwrap();
    trio.nodes.remove(leader).stop().await;
    trio.propose("b").await;
    trio.all_have("ab").await;
    trio.stop().await;
}
