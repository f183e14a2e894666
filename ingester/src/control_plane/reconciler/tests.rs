//! Whole ingesters that form a cluster over real sockets and folders.

mod blocks;
mod erasure;
mod eviction;
mod founding;
mod ha_pairs;
mod hand_over;
mod lonely;
mod lost;
mod memory;
mod moves;
mod quiet;
mod reads;
mod records;
mod ref_reuse;
mod repair;
mod replication;
mod restart;
mod scraping;
mod split;

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};

use bytes::Bytes;
use chassis::memory::ProcessMemory;
use chassis::{Context, Readiness};
use cluster::{FrameBuilder, FrameRef};
use head::testing::{digest, metric_of};
use model::clock::ManualClock;
use model::{Labels, TenantId};
use tempfile::TempDir;

use super::*;
use crate::config::{ClusterConfig, Config};
use crate::gate::{Disk, Measure};
use crate::partitions::LocalPartition;
use crate::role::Ingester;

const NOW_MS: i64 = 1_700_000_000_000;
const SOON: Duration = Duration::from_secs(60);

struct Node {
    context: Context,
    ingester: Arc<Ingester>,
    volume: Volume,
    clock: Arc<ManualClock>,
}

/// A disk that is full once a test says so.
#[derive(Debug, Clone, Default)]
struct Volume(Arc<AtomicBool>);

/// Addresses where nobody listens, and where nobody else will before the nodes do, or while one is away: each has an IP
/// address of its own, from which nobody connects either.
fn free_addresses(count: usize) -> Vec<String> {
    static GIVEN: AtomicU16 = AtomicU16::new(0);
    let next = || {
        // Each test has a process of its own, and each process begins elsewhere.
        let [.., high, low] = std::process::id().wrapping_mul(211).to_be_bytes();
        let given = GIVEN.fetch_add(1, Ordering::Relaxed);
        let [high, low] = u16::from_be_bytes([high, low]).wrapping_add(given).to_be_bytes();
        TcpListener::bind((Ipv4Addr::new(127, 1, high, low), 0)).unwrap()
    };
    (0..count).map(|_| next().local_addr().unwrap().to_string()).collect()
}

async fn until(what: &str, is_so: impl Fn() -> bool + Send + Sync) {
    let wait = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, wait).await.unwrap_or_else(|_| panic!("{what}: not in {SOON:?}"));
}

impl Volume {
    fn fill(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Measure for Volume {
    fn disk(&self) -> Option<Disk> {
        let free_bytes = if self.0.load(Ordering::Relaxed) { 0 } else { 1 << 40 };
        Some(Disk { free_bytes, total_bytes: 1 << 40 })
    }

    fn memory_bytes(&self) -> Option<u64> {
        Some(0)
    }
}

impl Node {
    async fn start(folder: &Path, cluster: ClusterConfig) -> Self {
        Self::start_within(folder, cluster, ProcessMemory::default()).await
    }

    async fn start_within(folder: &Path, cluster: ClusterConfig, memory: ProcessMemory) -> Self {
        let clock = Arc::new(ManualClock::new(NOW_MS));
        let context = Context { memory, ..Context::new(Arc::<ManualClock>::clone(&clock)) };
        // Longer than any test: what was logged since the start is still in the log.
        let checkpoint_interval_ms = 600_000;
        let config = Config { partitions: 4, checkpoint_interval_ms, cluster, ..Config::default() };
        let volume = Volume::default();
        loop {
            let (measure, progress) = (Box::new(volume.clone()), Readiness::new());
            let starting =
                Ingester::start_measured(config.clone(), &context, folder, measure, progress);
            match starting.await {
                Ok(ingester) => return Self { context, ingester, volume, clock },
                // What the last node had begun on another thread ends a moment after it. A process takes such
                // threads along.
                Err(error) if error.to_string().contains("in use by another process") => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    fn settings(peers: &[String], address: &str) -> ClusterConfig {
        ClusterConfig {
            listen_address: Some(address.parse().unwrap()),
            peers: peers.to_vec(),
            insecure_internal: true,
            ..ClusterConfig::default()
        }
    }

    /// Has every partition on three nodes, with a leader that this one knows. All three vote: then one can be lost.
    fn is_whole(&self) -> bool {
        let topology = self.ingester.topology().current();
        let is_placed = |place: &cluster::PartitionReplicas| {
            place.nodes.len() == 3
                && place.leader.is_some_and(|leader| place.nodes.contains(&leader))
        };
        let all_vote = |local: &LocalPartition| {
            let members = local.group.members();
            members.voters.len() == 3 && !members.is_changing && !members.is_proposed
        };
        topology.partitions.len() == 4
            && topology.partitions.iter().all(is_placed)
            && self.ingester.partitions().iter().all(all_vote)
    }

    fn digests(&self) -> Vec<u64> {
        self.ingester.partitions().iter().map(|local| digest(local.group.machine())).collect()
    }

    /// Samples in each partition.
    fn samples(&self) -> Vec<u64> {
        self.ingester
            .partitions()
            .iter()
            .map(|local| local.group.machine().stats().samples)
            .collect()
    }

    async fn append(&self, partition: u32, series: u32) -> bool {
        let routes = self.ingester.routes().current();
        let route = &routes.partitions[partition as usize];
        let frame = frame(&metric_of(&routes.regions, route.id, series));
        self.ingester.service().append(routes.destination(route), frame).await.is_ok()
    }

    async fn stop(self) {
        let Self { context, ingester, .. } = self;
        ingester.drain().await.unwrap();
        drop(ingester);
        context.tasks.drain(SOON).await.unwrap();
    }
}

/// A sample of a series that may be new.
fn frame(series: &Labels) -> Bytes {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let new = builder.add_series(series.encoded());
    builder.push(FrameRef::New(new), NOW_MS, 1.5);
    builder.finish()
}

/// Writes `series` to all partitions, each at whoever leads it.
async fn write(nodes: &[Node], series: u32) {
    for partition in 0..4 {
        tokio::time::timeout(SOON, write_to(nodes, partition, series)).await.unwrap();
    }
}

async fn write_to(nodes: &[Node], partition: u32, series: u32) {
    for node in nodes.iter().cycle() {
        if node.append(partition, series).await {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn all_agree(nodes: &[Node]) {
    until("the same on all nodes", || {
        let first = nodes[0].digests();
        first.len() == 4 && nodes.iter().all(|node| node.digests() == first)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_folder_of_one_node_grows_to_three_and_a_lost_disk_is_made_anew() {
    let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let peers = free_addresses(3);
    let alone = Node::start(folders[0].path(), ClusterConfig::default()).await;
    for partition in 0..4 {
        assert!(alone.append(partition, 0).await);
    }
    alone.stop().await;
    let start = |at: usize| Node::start(folders[at].path(), Node::settings(&peers, &peers[at]));
    let mut nodes = futures::future::join_all((0..3).map(start)).await;
    until("three replicas of everything", || nodes.iter().all(Node::is_whole)).await;
    all_agree(&nodes).await;
    assert_eq!(nodes[2].samples(), [1; 4], "what the one node had");
    write(&nodes, 1).await;
    all_agree(&nodes).await;
    let lost = nodes.remove(1);
    let lost_id = lost.ingester.overview().await.node;
    lost.stop().await;
    write(&nodes, 2).await;
    let empty = tempfile::tempdir().unwrap();
    nodes.push(Node::start(empty.path(), Node::settings(&peers, &peers[1])).await);
    until("the lost replicas made anew", || {
        nodes.iter().all(|node| {
            let topology = node.ingester.topology().current();
            node.is_whole()
                && topology.partitions.iter().all(|place| !place.nodes.contains(&lost_id))
        })
    })
    .await;
    write(&nodes, 3).await;
    all_agree(&nodes).await;
    assert_eq!(nodes[2].samples(), [4; 4]);
    for node in nodes {
        node.stop().await;
    }
    // A replica that is cut would forget what it has promised the others.
    for folder in [&folders[0], &empty] {
        let refused = crate::recover(folder.path(), true).unwrap_err().to_string();
        assert!(refused.contains("shares its partitions with other nodes"), "{refused}");
        assert!(crate::recover(folder.path(), false).is_ok());
    }
    one_goes_on_alone(&folders[2]).await;
}

/// The others are lost for good: what one node has begins another cluster, which grows again.
async fn one_goes_on_alone(folder: &TempDir) {
    let look = crate::survive(folder.path(), false).unwrap().to_string();
    assert!(look.contains("would continue alone after entry"), "{look}");
    let done = crate::survive(folder.path(), true).unwrap().to_string();
    assert!(done.contains("others can join it with empty directories"), "{done}");
    let peers = free_addresses(3);
    let survivor = Node::start(folder.path(), Node::settings(&peers, &peers[0])).await;
    assert_eq!(survivor.samples(), [4; 4]);
    let mut nodes = vec![survivor];
    write(&nodes, 4).await;
    let folders: Vec<TempDir> = (1..3).map(|_| tempfile::tempdir().unwrap()).collect();
    for (folder, address) in folders.iter().zip(&peers[1..]) {
        nodes.push(Node::start(folder.path(), Node::settings(&peers, address)).await);
    }
    until("three replicas of everything", || nodes.iter().all(Node::is_whole)).await;
    write(&nodes, 5).await;
    all_agree(&nodes).await;
    assert_eq!(nodes[2].samples(), [6; 4]);
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_upgrade_is_pending_only_while_an_older_node_runs() {
    let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let peers = free_addresses(3);
    let start = |at: usize| Node::start(folders[at].path(), Node::settings(&peers, &peers[at]));
    let mut nodes = futures::future::join_all((0..3).map(start)).await;
    until("three replicas of everything", || nodes.iter().all(Node::is_whole)).await;
    let dialer = Node::settings(&peers, &peers[0]).dialer(&nodes[0].context.tasks).unwrap();
    let observer = crate::Observer::new(nodes[0].ingester.topology(), dialer);
    let reports = async |is_expected: fn(Option<String>) -> bool| {
        while !is_expected(observer.pending_upgrade().await) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, reports(|it| it.is_none())).await.unwrap();
    let older = nodes.pop().unwrap();
    older.ingester.set_level(crate::level::EVICTION);
    let waiting = reports(|it| it.is_some_and(|it| it.contains("from feature level 9")));
    tokio::time::timeout(SOON, waiting).await.unwrap();
    older.stop().await;
    tokio::time::timeout(SOON, reports(|it| it.is_none())).await.unwrap();
    futures::future::join_all(nodes.into_iter().map(Node::stop)).await;
}
