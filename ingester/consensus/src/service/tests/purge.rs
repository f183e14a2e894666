//! The log of an idle group.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_leader_keeps_its_log_only_until_a_restarted_follower_has_caught_up() {
    let mut trio = Trio::form().await;
    let state_id = trio.nodes[2].state_id();
    let away = trio.nodes.remove(2).stop().await;
    trio.propose("b").await;
    let group = &trio.leader().await.group;
    group.checkpoint().await.unwrap();
    group.purge_idle().await.unwrap();
    let covered = group.status().applied;
    trio.return_node(3, away).await;
    trio.all_have("ab").await;
    assert_eq!(trio.nodes[2].state_id(), state_id, "it needed a snapshot");
    for Node { group, .. } in &trio.nodes {
        assert_eq!(group.status().purged, None);
        until("the entry is applied", || group.status().applied >= covered).await;
        if group.checkpointed_index().is_none() {
            group.checkpoint().await.unwrap();
        }
        until("all members have what the checkpoint covers", || {
            let now = group.status();
            now.checkpointed >= covered
                && now.matched.iter().flatten().all(|(_, matched)| *matched >= now.checkpointed)
        })
        .await;
        group.purge_idle().await.unwrap();
        until("the log is purged", || group.status().purged >= covered).await;
    }
    trio.stop().await;
}
