//! The votes of a follower that has restarted, and may have promised its leader to vote for nobody else.

use super::*;
use crate::lease::ELECTION_MS;

const LEASE: Duration = Duration::from_millis(ELECTION_MS.end);

/// A follower that has just restarted, while the other nodes are down.
struct Restarted {
    node: Node,
    started: Instant,
    /// The vote of the leader that it followed.
    leader: Vote,
    /// The replica that is neither that leader nor this follower.
    candidate: u64,
}

impl Restarted {
    async fn start() -> Self {
        let mut trio = Trio::form().await;
        let leader = trio.leader().await.group.status().vote;
        let position = trio.nodes.iter().position(|node| node.raft.id() != leader.replica);
        let follower = trio.nodes.remove(position.unwrap());
        let id = follower.raft.id();
        until("it follows", || follower.group.leader_node() == Some(leader.replica)).await;
        let disk = follower.stop().await;
        trio.stop().await;
        let started = Instant::now();
        Self {
            node: Node::start_on(disk, id, "127.0.0.1:0").await,
            started,
            leader: Vote { term: leader.term, leader: leader.replica, committed: true },
            candidate: 1 + 2 + 3 - leader.replica - id,
        }
    }

    async fn grants(&self, is_transfer: bool, transfer_from: Option<Vote>) -> bool {
        let term = self.leader.term + 1_000;
        let vote = Some(Vote { term, leader: self.candidate, committed: false });
        let last = Some(LogId { term, leader: self.candidate, index: term });
        let question = Question::Vote(VoteRequest { vote, last, is_transfer, transfer_from });
        let cluster = CLUSTER.to_vec().into();
        let way = Way { cluster, partition: 0, from: self.candidate, to: self.node.raft.id() };
        let call = Call { way: Some(way), number: 1, question: Some(question) };
        match self.node.raft.replicas.answer(call).await.answer {
            Some(Answer::Vote(answer)) => answer.is_granted,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_follower_grants_no_vote_until_its_leaders_lease_has_ended() {
    let follower = Restarted::start().await;
    let older_leader = Vote { term: follower.leader.term - 1, ..follower.leader };
    let granted = async {
        while !follower.grants(false, None).await
            && !follower.grants(true, Some(older_leader)).await
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(SOON, granted).await.unwrap();
    assert!(follower.started.elapsed() >= LEASE, "{:?}", follower.started.elapsed());
    follower.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_follower_grants_the_vote_of_a_transfer_by_either_version() {
    for names_leader in [true, false] {
        let follower = Restarted::start().await;
        until("it knows its leader", || follower.node.group.leader_node().is_some()).await;
        assert!(follower.grants(true, names_leader.then_some(follower.leader)).await);
        follower.node.stop().await;
    }
}
