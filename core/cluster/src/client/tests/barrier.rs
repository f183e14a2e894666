//! Reads whose leaders the client confirms by the votes that the nodes report.

use super::*;
use crate::client::cluster_client::everything;
use crate::client::read_proof::SavedVote;

impl Cluster {
    /// Has `nodes` report that they have voted for the leaders in the topology.
    fn vote(&self, nodes: &[u64]) {
        let topology = self.topology.current();
        for node in nodes {
            let votes = topology.partitions.iter().map(|place| {
                (place.id, SavedVote { term: place.term, candidate: place.leader.unwrap() })
            });
            *self.nodes[node].votes.lock() = Some((*node, votes.collect()));
        }
    }

    fn elect_for_all(&self, node: u64) {
        (0..PARTITIONS).for_each(|partition| self.elect(partition, node));
    }

    /// How many partitions each node has confirmed by itself.
    fn read_indexes(&self) -> Vec<usize> {
        self.nodes.values().map(|node| node.read_indexes.swap(0, Ordering::SeqCst)).collect()
    }

    async fn series_count(&self) -> usize {
        self.client.series(everything(&TenantId::anonymous())).await.unwrap().len()
    }
}

#[tokio::test]
async fn a_read_is_one_call_per_node_and_no_read_index() {
    let cluster = Cluster::start().await;
    cluster.vote(&[1, 2, 3]);
    let one_each = [[[0, 3]], [[1, 4]], [[2, 5]]];
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    assert_eq!(cluster.calls(), one_each);
    assert_eq!(cluster.series_count().await, 24);
    assert_eq!(cluster.calls(), one_each);
    assert_eq!(cluster.read_indexes(), [0, 0, 0]);
    cluster.stop().await;
}

#[tokio::test]
async fn the_answer_of_a_leader_that_was_replaced_is_not_used() {
    let cluster = Cluster::start().await;
    cluster.vote(&[1, 2, 3]);
    // Node 2 and the client do not know that node 3 leads partition 4 now.
    for node in [1, 3] {
        let mut votes = cluster.nodes[&node].votes.lock();
        votes.as_mut().unwrap().1.insert(PartitionId(4), SavedVote { term: 2, candidate: 3 });
    }
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    assert_eq!(cluster.calls()[1], [[1, 4], [1, 4]]);
    assert_eq!(cluster.read_indexes(), [0, 2, 0]);
    assert_eq!(cluster.series_count().await, 24);
    assert_eq!(cluster.read_indexes(), [0, 2, 0]);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn voters_that_are_not_heard_in_time_are_replaced_by_read_index() {
    let cluster = Cluster::start().await;
    cluster.elect_for_all(1);
    cluster.vote(&[1]);
    cluster.set_mood(2, Mood::Hanging);
    cluster.set_mood(3, Mood::Hanging);
    assert_eq!(cluster.series_count().await, 24);
    assert_eq!((cluster.calls()[0].len(), cluster.read_indexes()[0]), (2, 6));
    // The next read does not wait for them again.
    assert_eq!(cluster.series_count().await, 24);
    assert_eq!((cluster.calls()[0].len(), cluster.read_indexes()[0]), (1, 6));
    tokio::time::resume();
    cluster.stop().await;
}

#[tokio::test]
async fn a_leader_among_nodes_of_an_older_version_uses_read_index() {
    let cluster = Cluster::start().await;
    cluster.vote(&[2]);
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    assert_eq!(cluster.read_indexes(), [2, 2, 2]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_voter_that_leads_nothing_is_asked_for_its_votes() {
    let cluster = Cluster::start().await;
    cluster.elect_for_all(2);
    cluster.vote(&[1, 2, 3]);
    assert_eq!(cluster.hear(&cluster.client).await.unwrap(), expected(&[]));
    assert_eq!(cluster.calls(), [vec![vec![]], vec![vec![0, 1, 2, 3, 4, 5]], vec![]]);
    assert_eq!(cluster.read_indexes(), [0, 0, 0]);
    cluster.stop().await;
}
