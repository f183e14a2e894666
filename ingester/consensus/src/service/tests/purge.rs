//! The log of an idle group.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_leader_keeps_its_log_only_until_a_restarted_follower_has_caught_up() {
    let mut trio = Trio::form().await;
    let state_id = trio.nodes[2].state_id();
    trio.nodes.iter().for_each(|node| node.surroundings.keeps_log.store(true, Ordering::SeqCst));
    let away = trio.nodes.remove(2).stop().await;
    trio.propose("b").await;
    let group = &trio.leader().await.group;
    until("the leader knows its voters", || group.keeps_log()).await;
    group.checkpoint().await.unwrap();
    group.purge_idle().await.unwrap();
    let covered = group.status().applied;
    trio.return_node(3, away).await;
    trio.all_have("ab").await;
    assert_eq!(trio.nodes[2].state_id(), state_id, "it needed a snapshot");
    for Node { group, .. } in &trio.nodes {
        assert!(group.status().purged < covered);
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
        until("the leader has reported that", || !group.keeps_checkpointed_log()).await;
        group.purge_idle().await.unwrap();
        until("the log is purged", || group.status().purged >= covered).await;
    }
    trio.stop().await;
}

/// Stops node 3, and has the others take three checkpoints without it. Returns its disk.
async fn checkpoint_without_third(trio: &mut Trio) -> Disk {
    trio.all_have("a").await;
    trio.nodes.iter().for_each(|node| node.surroundings.keeps_log.store(true, Ordering::SeqCst));
    let away = trio.nodes.remove(2).stop().await;
    let mut commands = "a".to_owned();
    for command in ["b", "c", "d"] {
        trio.propose(command).await;
        commands.push_str(command);
        trio.all_have(&commands).await;
        for node in &trio.nodes {
            until("the leader has reported its voters", || node.group.keeps_log()).await;
            node.group.checkpoint().await.unwrap();
            node.group.purge_idle().await.unwrap();
        }
    }
    away
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_keeps_the_log_for_an_absent_voter_also_after_a_change_of_leader() {
    let mut trio = Trio::form().await;
    let state_id = trio.nodes[2].state_id();
    let away = checkpoint_without_third(&mut trio).await;
    // The former follower is the only node that is left to send the entries.
    let leader = trio.nodes.iter().position(|node| node.group.leads()).unwrap();
    trio.nodes.remove(leader).stop().await;
    trio.return_node(3, away).await;
    trio.all_have("abcd").await;
    assert_eq!(trio.nodes[1].state_id(), state_id, "it needed a snapshot");
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_and_an_erasure_win_over_an_absent_voter() {
    let mut trio = Trio::form().await;
    let state_id = trio.nodes[2].state_id();
    let away = checkpoint_without_third(&mut trio).await;
    let covered = trio.nodes[0].group.checkpointed_index();
    trio.nodes[0].surroundings.is_full.store(true, Ordering::SeqCst);
    trio.nodes[0].group.checkpoint().await.unwrap();
    trio.nodes[1].group.purge_upto(covered.unwrap()).await.unwrap();
    for Node { group, .. } in &trio.nodes {
        until("the log is purged", || group.status().purged.map(|it| it.index) >= covered).await;
    }
    trio.return_node(3, away).await;
    trio.all_have("abcd").await;
    assert_ne!(trio.nodes[2].state_id(), state_id);
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_of_an_absent_voter_is_purged_even_if_no_checkpoint_fits_on_the_disk() {
    let mut trio = Trio::form().await;
    checkpoint_without_third(&mut trio).await;
    trio.propose("e").await;
    trio.all_have("abcde").await;
    let Node { group, surroundings, state, .. } = &trio.nodes[0];
    let covered = group.checkpointed_index();
    surroundings.is_full.store(true, Ordering::SeqCst);
    state.fill(true);
    // Nothing is purged while the replica knows no leader.
    let purged = async {
        while group.status().purged.map(|it| it.index) < covered {
            group.checkpoint().await.unwrap_err();
        }
    };
    tokio::time::timeout(SOON, purged).await.unwrap();
    state.fill(false);
    trio.stop().await;
}
