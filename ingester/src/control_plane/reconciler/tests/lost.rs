//! Partitions are recovered after the loss of their quorum, and the lost nodes return.

use futures::future::join_all;
use head::command::encode_receipt;
use model::Day;
use model::closed_days::Receipt;

use super::*;
use crate::meta::recovery::LostPartition;
use crate::meta::table::Partition;

const FIRST: PartitionId = PartitionId(0);
const PAUSE: Duration = Duration::from_millis(50);
/// Much longer than a write takes, and shorter than a renewal of the lease that waits for a stopped node.
const WRITE_TIME: Duration = Duration::from_secs(3);

struct Cluster {
    folders: Vec<TempDir>,
    peers: Vec<String>,
    /// The node ID of each peer.
    ids: Vec<u64>,
    replication_factor: u16,
    /// The nodes that run.
    nodes: Vec<Node>,
}

impl Cluster {
    /// A cluster in which every node votes in the meta group, and every replica has one sample.
    async fn form(count: usize, replication_factor: u16) -> Self {
        let mut cluster = Self {
            folders: (0..count).map(|_| tempfile::tempdir().unwrap()).collect(),
            peers: free_addresses(count),
            ids: Vec::new(),
            replication_factor,
            nodes: Vec::new(),
        };
        let starts: Vec<_> = (0..count).map(|at| cluster.open(at)).collect();
        let nodes = join_all(starts).await;
        cluster.ids = nodes.iter().map(|node| node.ingester.node_id()).collect();
        cluster.nodes = nodes;
        let takes_part = |node: &Node| {
            let members = node.ingester.meta().group.members();
            let is_agreed = !members.is_changing && !members.is_proposed;
            is_agreed && members.voters.len() == count && !node.samples().is_empty()
        };
        until("all nodes take part", || cluster.nodes.iter().all(takes_part)).await;
        write(&cluster.nodes, 1).await;
        cluster.await_samples([1; 4]).await;
        cluster
    }

    async fn open(&self, at: usize) -> Node {
        let settings = Node::settings(&self.peers, &self.peers[at]);
        let settings = ClusterConfig { replication_factor: self.replication_factor, ..settings };
        Box::pin(Node::start(self.folders[at].path(), settings)).await
    }

    async fn start(&mut self, ids: &[u64]) {
        for id in ids {
            let at = self.ids.iter().position(|it| it == id).unwrap();
            let node = self.open(at).await;
            self.nodes.push(node);
        }
    }

    async fn stop(&mut self, ids: &[u64]) {
        for id in ids {
            let at = self.nodes.iter().position(|it| it.ingester.node_id() == *id).unwrap();
            self.nodes.remove(at).stop().await;
        }
    }

    fn running(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.ingester.node_id()).collect()
    }

    fn node(&self, id: u64) -> &Node {
        self.nodes.iter().find(|node| node.ingester.node_id() == id).unwrap()
    }

    fn table(&self) -> Table {
        self.nodes[0].ingester.meta().group.machine().table()
    }

    fn holders(&self) -> Vec<u64> {
        self.table().partitions[0].replicas.iter().map(|replica| replica.node).collect()
    }

    /// Waits until each partition has all its voters on running nodes, and each of these has so many samples.
    async fn await_samples(&self, expected: [u64; 4]) {
        let count = usize::from(self.replication_factor).min(self.nodes.len());
        let is_whole = |partition: &Partition| {
            let local = self.nodes.iter().filter_map(|node| node.ingester.partition(partition.id));
            let complete = local.filter(|local| {
                local.group.members().voters.len() == count
                    && local.group.machine().stats().samples == expected[partition.id.0 as usize]
            });
            partition.all_replicas().count() == count && complete.count() == count
        };
        until("complete replicas", || self.table().partitions.iter().all(is_whole)).await;
    }

    /// Tells all partitions that the days up to `leaves` have left for an archive.
    async fn archive(&self, leaves: Day) {
        let receipt = Receipt { merge: 7, generation: 1, leaves, ..Receipt::default() };
        for node in &self.nodes {
            for local in node.ingester.node().partitions.led() {
                local.group.execute(encode_receipt(&receipt).into()).await.unwrap();
            }
        }
    }

    /// Stops the nodes, and removes them as lost.
    async fn lose(&mut self, ids: &[u64]) {
        self.stop(ids).await;
        let mut partitions = Vec::new();
        for partition in self.table().partitions {
            let lost = partition.replicas.iter().filter(|it| ids.contains(&it.node)).count();
            if 2 * lost >= partition.replicas.len() {
                partitions.push(LostPartition { id: partition.id, newest_ms: Some(NOW_MS) });
            }
        }
        let command =
            MetaCommand::RemoveLost { nodes: ids.to_vec(), staying: self.running(), partitions };
        let removed = async {
            while !self.table().is_lost(ids[0]) {
                self.nodes[0].ingester.meta().propose(&command).await.ok();
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::time::timeout(SOON, removed).await.unwrap();
    }

    async fn end(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_survivor_continues_despite_a_restart_and_returning_nodes_serve_nothing() {
    let mut cluster = Cluster::form(5, 3).await;
    let holders = cluster.holders();
    cluster.lose(&holders[..2]).await;
    until("the fence", || cluster.node(holders[2]).ingester.partition(FIRST).is_none()).await;
    cluster.stop(&holders[2..]).await;
    cluster.start(&holders[2..]).await;
    write(&cluster.nodes, 2).await;
    cluster.await_samples([2; 4]).await;
    cluster.start(&holders[..2]).await;
    for id in &holders[..2] {
        let node = cluster.node(*id);
        let stored = || node.ingester.host().storage().log().groups().unwrap();
        let before = stored();
        assert!(!node.append(FIRST.0, 3).await);
        until("closed replicas", || node.ingester.partitions().is_empty()).await;
        assert_eq!(stored(), before);
    }
    cluster.await_samples([2; 4]).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_partition_without_survivors_starts_empty_and_its_cut_off_node_acknowledges_nothing() {
    let mut cluster = Cluster::form(3, 1).await;
    let lost = cluster.holders();
    let archived = Day::of(NOW_MS).previous().previous();
    cluster.archive(archived).await;
    cluster.lose(&lost).await;
    write(&cluster.nodes, 2).await;
    let recoveries = cluster.table().recoveries;
    assert_eq!(recoveries[&FIRST].newest_ms, None);
    let expected = [0, 1, 2, 3].map(|id| 2 - u64::from(recoveries.contains_key(&PartitionId(id))));
    cluster.await_samples(expected).await;
    let recovered = cluster.nodes.iter().find_map(|node| node.ingester.partition(FIRST));
    let days = recovered.unwrap().group.machine().closed().days;
    assert_eq!(days.left(), archived, "queries read these days from the archive");
    assert_eq!(days.generation(), 0, "the archive's own receipt is still due");
    let members = cluster.running();
    cluster.stop(&members).await;
    cluster.start(&lost).await;
    let node = cluster.node(lost[0]);
    assert!(node.ingester.partition(FIRST).unwrap().group.leads());
    assert!(tokio::time::timeout(WRITE_TIME, node.append(FIRST.0, 3)).await.is_err());
    cluster.stop(&lost).await;
    cluster.start(&members).await;
    cluster.await_samples(expected).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_first_write_after_a_restart_gets_a_lease_while_another_node_is_down() {
    let mut cluster = Cluster::form(3, 1).await;
    let holder = cluster.holders()[0];
    let other = cluster.running().into_iter().find(|id| *id != holder).unwrap();
    cluster.stop(&[holder, other]).await;
    cluster.start(&[holder]).await;
    assert!(
        tokio::time::timeout(WRITE_TIME, cluster.node(holder).append(FIRST.0, 2)).await.unwrap()
    );
    cluster.end().await;
}
