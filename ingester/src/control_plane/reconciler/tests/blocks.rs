//! Block compaction during a rolling upgrade.

use super::eviction::write_at;
use super::*;
use crate::data_path::block_compaction::BlockCompaction;
use crate::level;
use crate::local_node::LocalNode;
use crate::partitions::pending_windows;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_node_stores_blocks_until_all_have_the_level() {
    let folders: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let peers = free_addresses(3);
    let start = |at: usize| Node::start(folders[at].path(), Node::settings(&peers, &peers[at]));
    let nodes = futures::future::join_all((0..3).map(start)).await;
    until("three replicas of everything", || nodes.iter().all(Node::is_whole)).await;
    // A node always knows its own true level, so each needs another that seems older.
    nodes.iter().for_each(|node| node.ingester.set_level(level::EVICTION));
    for hours in [4, 2, 0] {
        write_at(&nodes[0], 0..10, NOW_MS - hours * 3_600_000).await;
    }
    all_agree(&nodes).await;
    let state = |node: &Node| {
        let stored = node.ingester.meta().group.machine().stored_level();
        (stored >= level::BLOCKS, pending_windows(&node.ingester.partitions()))
    };
    for node in &nodes {
        node.ingester.partitions()[0].group.checkpoint().await.unwrap();
        let LocalNode { partitions, status, gate, .. } = node.ingester.node();
        let mut compaction = BlockCompaction::new(partitions.clone(), status.clone(), gate.clone());
        assert!(!compaction.has_work().await);
        assert_eq!(state(node), (false, 2));
    }
    nodes.iter().for_each(|node| node.ingester.set_level(level::NEWEST));
    until("blocks on all nodes", || nodes.iter().all(|node| state(node) == (true, 0))).await;
    let raise = MetaCommand::Raise { level: level::KEY_RANGES, nodes: vec![1, 2, 3] };
    nodes[0].ingester.node().status.meta.propose(&raise).await.unwrap();
    let stored = |node: &Node| node.ingester.meta().group.machine().stored_level();
    let is_stored = || nodes.iter().all(|node| stored(node) == level::KEY_RANGES);
    until("the level of scaling on all disks", is_stored).await;
    all_agree(&nodes).await;
    futures::future::join_all(nodes.into_iter().map(Node::stop)).await;
}
