//! Claims of leaders, and the saved votes that confirm or refute them.

use std::collections::BTreeMap;
use std::pin::pin;

use super::*;
use crate::{Candidate, LeaderClaim};

/// The first claim of any replica whose vote is later than `after`.
async fn next_claim(trio: &Trio, after: Option<Candidate>) -> LeaderClaim {
    let wait = async {
        loop {
            for node in &trio.nodes {
                let claim = node.group.claim_leadership().await;
                if let Some(claim) = claim.filter(|claim| Some(claim.vote) > after) {
                    assert_eq!(claim.vote.replica, node.group.id().replica);
                    return claim;
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(SOON, wait).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_has_no_quorum_of_saved_votes_once_there_is_a_later_leader() {
    let mut trio = Trio::form().await;
    let old = next_claim(&trio, None).await;
    assert_eq!(old.voters, BTreeMap::from([(1, 1), (2, 2), (3, 3)]));
    let leader = trio.nodes.iter().position(|node| node.raft.id() == old.vote.replica).unwrap();
    let leader = trio.nodes.remove(leader);
    assert!(leader.group.saved_vote() >= Some(old.vote));
    leader.group.stop().await;
    until("the log is released", || leader.group.saved_vote().is_none()).await;
    assert_eq!(leader.group.claim_leadership().await, None);
    leader.stop().await;

    // Both of the others are needed to commit it.
    trio.propose("b").await;
    for node in &trio.nodes {
        assert!(node.group.saved_vote() > Some(old.vote));
    }
    next_claim(&trio, Some(old.vote)).await;
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_makes_no_claim_while_one_voter_is_added() {
    assert_no_claim_while_adding(&[2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_makes_no_claim_during_a_joint_membership() {
    assert_no_claim_while_adding(&[2, 3]).await;
}

/// The added nodes do not exist, so the change never ends.
async fn assert_no_claim_while_adding(added: &[u64]) {
    let node = Node::start(1).await;
    let claim = node.group.claim_leadership().await.unwrap();
    assert_eq!(Some(claim.vote), node.group.saved_vote());
    let mut voters = BTreeSet::from([1]);
    for &id in added {
        node.group.add_learner(id, id).await.unwrap();
        voters.insert(id);
    }
    {
        let changing = pin!(node.group.set_voters(voters, false));
        let has_begun = pin!(until("the change", || node.group.members().is_changing));
        futures::future::select(changing, has_begun).await;
    }
    let wait = async {
        // The members are published a moment before the other metrics.
        while node.group.claim_leadership().await.is_some() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(SOON, wait).await.unwrap();
    node.stop().await;
}
