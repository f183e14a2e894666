//! Frames and reads for a partition without a quorum fail at once, and only while it has none. The clock is paused.

use futures::FutureExt;
use futures::future::{join, join_all};
use tokio::time::advance;

use super::*;
use crate::client::cluster_client::everything;

type Outcome = Result<(), (FailureKind, &'static str)>;

const FAILED: Outcome = Err((FailureKind::Unavailable, "err-varve-no-leader"));

/// A client of one node in the same process, which has all partitions.
struct Site {
    node: Arc<MemoryNode>,
    topology: TopologyWatch,
    client: ClusterClient,
}

impl Site {
    /// Partition 1 has no leader.
    fn new() -> Self {
        let place = |id| PartitionReplicas {
            id: PartitionId(id),
            leader: Some(1),
            term: 1,
            nodes: vec![1],
        };
        let partitions = (0..PARTITIONS).map(place).collect();
        let topology = TopologyWatch::new(Topology { partitions, ..Topology::default() });
        let node = Arc::new(MemoryNode::default());
        node.partitions.lock().extend((0..PARTITIONS).map(|id| (PartitionId(id), partition(id))));
        let local: Arc<dyn IngesterNode> = Arc::<MemoryNode>::clone(&node);
        let dialer = dialer(&Context::system());
        let client = ClusterClient::new(routes(), topology.clone(), Some((1, local)), dialer);
        let site = Self { node, topology, client };
        site.set_mood(Mood::Refusing(not_leader(None)));
        site
    }

    /// A frame has waited for partition 1 in vain.
    async fn in_outage() -> Self {
        let site = Self::new();
        assert_eq!(site.append(&[1]).await, [FAILED]);
        site
    }

    fn set_mood(&self, mood: Mood) {
        self.node.partition_moods.lock().insert(PartitionId(1), mood);
    }

    async fn append(&self, partitions: &[usize]) -> Vec<Outcome> {
        let routes = routes().current();
        let frame = |at: &usize| (routes.destination(&routes.partitions[*at]), Bytes::new());
        let outcomes = self.client.append_all(partitions.iter().map(frame).collect()).await;
        outcomes.into_iter().map(|it| it.map(drop).map_err(|it| (it.kind, it.id))).collect()
    }

    async fn read(&self, options: ReadOptions) -> Outcome {
        let reader = self.client.reading(options).unwrap();
        let names = reader.label_names(everything(&TenantId::anonymous())).await;
        names.map(drop).map_err(|it| (it.kind, it.id))
    }
}

#[tokio::test(start_paused = true)]
async fn all_frames_wait_for_an_election() {
    let site = Site::new();
    let elect = async {
        advance(Duration::from_secs(3)).await;
        let mut late = Box::pin(site.append(&[0, 1]));
        assert_eq!(late.as_mut().now_or_never(), None);
        site.set_mood(Mood::Good);
        late.await
    };
    let (early, late) = join(join_all((0..10).map(|_| site.append(&[0, 1]))), elect).await;
    assert_eq!(early, vec![vec![Ok(()); 2]; 10]);
    assert_eq!(late, [Ok(()); 2]);
}

#[tokio::test(start_paused = true)]
async fn one_frame_waits_for_a_lost_partition_and_the_others_are_not_sent() {
    let site = Site::in_outage().await;
    for _ in 0..3 {
        let mut probe = Box::pin(site.append(&[1]));
        assert_eq!(probe.as_mut().now_or_never(), None);
        site.node.calls.lock().clear();
        let outcomes = site.append(&[0, 1, 2]).now_or_never();
        assert_eq!(outcomes, Some(vec![Ok(()), FAILED, Ok(())]));
        assert_eq!(*site.node.calls.lock(), [[0], [2]]);
        assert_eq!(probe.await, [FAILED]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_is_stored_ends_the_outage() {
    let site = Site::in_outage().await;
    let mut probe = Box::pin(site.append(&[1]));
    assert_eq!(probe.as_mut().now_or_never(), None);
    site.set_mood(Mood::Good);
    assert_eq!(timeout(Duration::from_millis(500), probe).await.unwrap(), [Ok(())]);
    assert_eq!(site.append(&[1, 1]).await, [Ok(()); 2]);
    assert_eq!(site.node.batches.lock().last(), Some(&2));
}

#[tokio::test(start_paused = true)]
async fn an_election_ends_the_outage_while_the_probe_hangs() {
    let site = Site::in_outage().await;
    site.set_mood(Mood::Hanging);
    let mut probe = Box::pin(site.append(&[1]));
    assert_eq!(probe.as_mut().now_or_never(), None);
    site.set_mood(Mood::Good);
    assert_eq!(site.append(&[1]).await, [FAILED]);
    site.topology.update(|it| it.learn_leader(PartitionId(1), Leader { node: 1, term: 2 }));
    assert_eq!(site.append(&[1]).await, [Ok(())]);
}

#[tokio::test(start_paused = true)]
async fn a_canceled_probe_makes_way_for_the_next() {
    let site = Site::in_outage().await;
    assert_eq!(site.append(&[1]).now_or_never(), None);
    site.set_mood(Mood::Good);
    assert_eq!(site.append(&[1]).await, [Ok(())]);
}

#[tokio::test(start_paused = true)]
async fn one_read_waits_for_a_lost_partition_and_the_others_go_without_it() {
    let site = Site::new();
    site.set_mood(Mood::Good);
    let set_nodes = |nodes: &[u64]| {
        site.topology.update(|topology| {
            let place = &mut topology.partitions[1];
            (place.leader, place.nodes) = (None, nodes.to_vec());
        });
    };
    set_nodes(&[]);
    let strong = || site.read(ReadOptions::default());
    assert_eq!(strong().await, FAILED);
    let mut probe = Box::pin(strong());
    assert_eq!(probe.as_mut().now_or_never(), None);
    assert_eq!(strong().now_or_never(), Some(FAILED));

    let omissions = Arc::new(Omissions::default());
    let partial = ReadOptions { omissions: Some(Arc::clone(&omissions)), ..ReadOptions::default() };
    assert_eq!(site.read(partial).now_or_never(), Some(Ok(())));
    assert!(omissions.warning().unwrap().contains("series of partition 1 are missing"));

    set_nodes(&[1]);
    let stale = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    assert_eq!(site.read(stale).await, Ok(()));
    assert_eq!(probe.await, Ok(()));
    assert_eq!(join(strong(), strong()).await, (Ok(()), Ok(())));
}
