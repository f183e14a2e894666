//! How a node ends, and that what was moved away from it stays away.

use consensus::GroupId;

use super::*;

impl Node {
    /// The replicas of partitions that run here.
    fn replicas(&self) -> Vec<GroupId> {
        self.ingester.partitions().iter().map(|local| local.group.id()).collect()
    }

    /// Whether the node has one or two of four partitions, nothing on disk of the others, and a vote in the meta
    /// group.
    fn has_its_share(&self) -> bool {
        let mut stored = self.ingester.host().storage().log().groups().unwrap();
        stored.retain(|group| group.partition != GroupId::META_PARTITION);
        let voters = self.ingester.meta().group.members().voters;
        (1..=2).contains(&stored.len()) && stored == self.replicas() && voters.len() == 3
    }

    /// Ends as a kill would have it: no last checkpoint, and nobody is told.
    async fn vanish(self) {
        let Self { context, ingester, .. } = self;
        context.tasks.stop();
        for local in ingester.partitions() {
            local.group.stop().await;
        }
        ingester.meta().group.stop().await;
        ingester.forget_callers();
        drop(ingester);
        context.tasks.drain(SOON).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_moved_away_does_not_come_back_with_a_node_that_was_killed() {
    let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let peers = free_addresses(3);
    let start = |at: usize| {
        let settings = Node::settings(&peers, &peers[at]);
        let settings = ClusterConfig { replication_factor: 1, ..settings };
        Node::start(folders[at].path(), settings)
    };
    let mut nodes = futures::future::join_all((0..3).map(start)).await;
    until("a share for each", || nodes.iter().all(Node::has_its_share)).await;
    let founder = nodes.remove(0);
    let replicas = founder.replicas();
    founder.vanish().await;
    for node in nodes {
        node.stop().await;
    }
    // Without the others it knows only the table that is on its disk.
    let founder = start(0).await;
    assert_eq!(founder.replicas(), replicas);
    founder.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_looks_after_nothing_any_more() {
    let (folder, peers) = (tempfile::tempdir().unwrap(), free_addresses(1));
    let node = Node::start(folder.path(), Node::settings(&peers, &peers[0])).await;
    let running = || {
        // `Debug` omits the names while another task starts or ends.
        let texts = std::iter::repeat_with(|| format!("{:?}", node.context.tasks));
        let tasks = texts.take(1_000_000).find(|text| !text.contains("<locked>")).unwrap();
        ["reconciler", "audit", "disk", "clock"].map(|name| tasks.contains(&format!("{name:?}")))
    };
    assert_eq!(running(), [true; 4]);
    node.ingester.drain().await.unwrap();
    assert_eq!(running(), [false; 4]);
}
