//! A follower whose checkpoints do not fit into its memory at first.

use std::sync::atomic::AtomicU64;

use super::repair::Trio;
use super::*;

/// Far above the real memory of the test, at which a start would end the process.
const LIMIT_BYTES: u64 = 1 << 40;
const SERIES: u32 = 4_000;

impl Trio {
    /// Gives a partition 3 MB of open chunks.
    async fn fill(&self, partition: usize) {
        let routes = self.nodes[0].ingester.routes().current();
        let route = &routes.partitions[partition];
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        for series in 0..SERIES {
            let new = builder.add_series(metric_of(&routes.regions, route.id, series).encoded());
            for tick in 0..100 {
                let noise = f64::from(series * 100 + tick).sqrt();
                builder.push(FrameRef::New(new), NOW_MS - 100 + i64::from(tick), noise);
            }
        }
        let frame = builder.finish();
        for node in self.nodes.iter().cycle().take(1_000) {
            let service = node.ingester.service();
            if service.append(routes.destination(route), frame.clone()).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("no node takes the samples of partition {partition}");
    }

    async fn checkpoint(&self) {
        for local in self.nodes.iter().flat_map(|node| node.ingester.partitions()) {
            local.group.checkpoint().await.unwrap();
        }
    }

    /// Has the running nodes purge what partition 0 has logged so far, so that a returning node needs a snapshot.
    async fn purge_logs(&self) {
        all_agree(&self.nodes).await;
        let applied = self.nodes[0].ingester.partitions()[0].group.applied_index();
        for series in SERIES..SERIES + 100 {
            write(&self.nodes, series).await;
            self.checkpoint().await;
            for node in &self.nodes {
                node.ingester.partitions()[0].group.purge_upto(applied.unwrap()).await.unwrap();
            }
            let purged = futures::future::join_all(self.nodes.iter().map(purged_index)).await;
            if purged.iter().all(|purged| *purged >= applied) {
                return;
            }
        }
        panic!("the logs are not purged");
    }

    async fn start_last(&mut self, resident_bytes: fn() -> Option<u64>) {
        let memory = ProcessMemory::measured_by(LIMIT_BYTES, resident_bytes);
        let settings = self.settings(2);
        self.nodes.push(Node::start_within(self.folders[2].path(), settings, memory).await);
    }
}

/// The last entry of partition 0 that the node has purged. Only the description of a replica has it.
async fn purged_index(node: &Node) -> Option<u64> {
    let id = node.ingester.partitions()[0].group.id();
    let health = node.ingester.host().opener.raft.inspect(id).await.ok()?.to_string();
    health.split_once("log after ")?.1.split([' ', ',']).next()?.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_that_starts_too_full_has_the_leader_seal_before_it_loads_the_next_partition() {
    let mut trio = Trio::empty().await;
    trio.fill(0).await;
    trio.fill(1).await;
    all_agree(&trio.nodes).await;
    trio.nodes[2].ingester.host().status.begin_level(crate::level::EVICTION).await.unwrap();
    trio.checkpoint().await;
    trio.nodes.pop().unwrap().stop().await;
    let open_bytes = |node: &Node| {
        node.ingester.partitions()[0].group.machine().open_chunks(usize::MAX).floats.bytes
    };
    let before = open_bytes(&trio.nodes[0]);

    trio.start_last(|| Some(LIMIT_BYTES - 1)).await;
    assert!(open_bytes(&trio.nodes[2]) < before * 3 / 4, "{before}");
    all_agree(&trio.nodes).await;
    assert_eq!(trio.nodes[2].samples(), [400_000, 400_000, 0, 0]);
    trio.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_snapshot_that_does_not_fit_closes_its_replica_until_there_is_memory() {
    static RESIDENT_BYTES: AtomicU64 = AtomicU64::new(LIMIT_BYTES);
    let mut trio = Trio::empty().await;
    let replica = trio.nodes[2].ingester.partitions()[0].group.id();
    trio.nodes.pop().unwrap().stop().await;
    trio.fill(0).await;
    trio.purge_logs().await;

    trio.start_last(|| Some(RESIDENT_BYTES.load(Ordering::Relaxed))).await;
    until("a closed replica", || trio.nodes[2].ingester.partitions().len() == 3).await;
    write(&trio.nodes, 2 * SERIES).await;
    RESIDENT_BYTES.store(0, Ordering::Relaxed);
    all_agree(&trio.nodes).await;
    assert_eq!(trio.nodes[2].ingester.partitions()[0].group.id(), replica);
    assert!(trio.nodes[2].samples()[0] > 400_000);
    trio.stop().await;
}
