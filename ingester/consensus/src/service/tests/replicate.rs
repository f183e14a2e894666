//! Several groups on one pair of nodes, and the `Append` call of older nodes.

use futures::future::join_all;
use openraft::raft::AppendEntriesRequest;

use super::*;
use crate::term::ElectionTerm;
use crate::types::{self, Command, Entry, LeaderId, Payload};

/// The replica of `partition` on `node`; node 1 founds the group.
async fn open(node: &Node, partition: u32) -> Arc<Group<Journal>> {
    let id = GroupId { partition, replica: node.raft.id() };
    let restore = |state_id, state| Journal::restore(state_id, state).map_err(OpenError::from);
    node.raft.open(id, id.replica == 1, restore).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_share_one_stream_and_outlive_one_that_stops() {
    let (first, second) = (Node::start(1).await, Node::start(2).await);
    first.meet(&second);
    let (mut leaders, mut followers) = (Vec::new(), Vec::new());
    for partition in 1..=4 {
        let leader = open(&first, partition).await;
        followers.push(open(&second, partition).await);
        leader.add_learner(2, 2).await.unwrap();
        leaders.push(leader);
    }
    for (command, expected) in [("a", "a"), ("b", "ab"), ("c", "abc")] {
        let writes = leaders.iter().map(|leader| leader.execute(command.into()));
        assert!(join_all(writes).await.iter().all(Result::is_ok));
        until(expected, || followers.iter().all(|group| group.machine().text() == expected)).await;
        followers.remove(0).stop().await;
    }
    assert_eq!(first.context.tasks.running().get("raft-entries"), Some(&1));
    for group in leaders.into_iter().chain(followers) {
        group.stop().await;
    }
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_leader_replicates_on_a_call_of_its_own() {
    let follower = Node::start(2).await;
    let dialer = Dialer::new(follower.context.tasks.clone(), None);
    let mut client = RaftClient::new(dialer.channel(&follower.address()).unwrap());
    let leader_id = LeaderId { term: ElectionTerm(1), node_id: 1 };
    let log_id = types::LogId { leader_id, index: 0 };
    let request = AppendEntriesRequest {
        vote: types::Vote { leader_id, committed: true },
        prev_log_id: None,
        entries: vec![Entry { log_id, payload: Payload::Normal(Command("a".into())) }],
        leader_commit: Some(log_id),
    };
    let way = Way { cluster: CLUSTER.to_vec().into(), partition: 0, from: 1, to: 2 };
    let answers = client.append(stream::iter([message::put_append(way, &request)])).await;
    let answers: Vec<_> = answers.unwrap().into_inner().try_collect().await.unwrap();
    assert_eq!(answers, [message::put_appended(&Ok(Some(log_id)))]);
    follower.has("a").await;
    follower.stop().await;
}
