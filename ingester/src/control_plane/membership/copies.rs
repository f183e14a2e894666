//! When a new cluster takes its first write: once that would be on most of the disks that are to have it.
//!
//! For a second or two, whoever founds a cluster is the only one that has anything, and what it acknowledged then would
//! be lost with its disk. So no node is ready before the first copies are there. Where there are series already,
//! nobody waits: one node that becomes three serves all along.

use std::time::Duration;

use chassis::{Readiness, jitter};
use consensus::FIRST_NODE;
use futures::future::join_all;

use super::ClusterMembership;
use crate::config::ClusterConfig;
use crate::meta::access::MetaAccess;
use crate::meta::table::{Duty, Table};
use crate::partitions::{LocalPartition, LocalPartitions};
use crate::status::overview;

/// Between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl ClusterMembership {
    /// Waits until the cluster may take its first write, unless it has taken some.
    pub(crate) async fn await_copies(
        &self,
        partitions: &LocalPartitions,
        meta: &MetaAccess,
        progress: &Readiness,
    ) {
        let mut awaited = None;
        if !self.lacks_copies(partitions, meta, &mut awaited).await {
            return;
        }
        progress.starting("waiting for the first copies of all partitions", 0, 0);
        while self.lacks_copies(partitions, meta, &mut awaited).await {
            jitter::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether nobody has written anything, and some partition has too few replicas for that. The others are told what
    /// is so here. `awaited` is as in [`others_lack`].
    async fn lacks_copies(
        &self,
        partitions: &LocalPartitions,
        meta: &MetaAccess,
        awaited: &mut Option<u64>,
    ) -> bool {
        let (local, table) = (partitions.all(), meta.group.machine().table());
        let is_new = local.iter().all(|local| local.group.machine().stats().series == 0);
        let voters_min = voters_min(&self.config, &table);
        let lacks_voters = |local: &LocalPartition| {
            local.group.leads() && local.group.members().voters.len() < voters_min
        };
        let is_here = is_new && local.iter().any(lacks_voters);
        self.service.set_lacks_copies(is_here);
        is_here || is_new && voters_min > 1 && others_lack(meta, &table, awaited).await
    }
}

/// How many replicas of a partition have to vote before anybody writes to it: most of those that the peers can have.
fn voters_min(config: &ClusterConfig, table: &Table) -> usize {
    let has_said = table.node(FIRST_NODE).is_some();
    let replication = if has_said { table.replication } else { config.replication_factor };
    // Those that are lost for good are not waited for.
    let gone = table.nodes.iter().filter(|node| node.duty == Duty::Gone).count();
    usize::from(replication).min(config.peers.len().saturating_sub(gone)) / 2 + 1
}

/// Whether another node still waits for copies of what it leads. `awaited` keeps that node between calls.
async fn others_lack(meta: &MetaAccess, table: &Table, awaited: &mut Option<u64>) -> bool {
    let own = meta.group.id().replica;
    let others: Vec<u64> =
        table.members().filter(|node| node.meta_replica != own).map(|node| node.id).collect();
    let lacks = |node: u64| async move {
        let answer = overview::ask_briefly(&meta.transport, node).await;
        answer.is_some_and(|answer| answer.lacks_copies)
    };
    *awaited = find_lacking(&others, *awaited, lacks).await;
    awaited.is_some()
}

/// One of `nodes` that `lacks` copies. While the `last` one still does, no other is asked: all nodes of a new cluster wait
/// together, so each poll of all others would cost calls in the square of their number.
async fn find_lacking<F: Future<Output = bool> + Send>(
    nodes: &[u64],
    last: Option<u64>,
    lacks: impl Fn(u64) -> F + Send + Sync,
) -> Option<u64> {
    if let Some(node) = last
        && nodes.contains(&node)
        && lacks(node).await
    {
        return last;
    }
    let answers: Vec<F> = nodes.iter().copied().map(lacks).collect();
    let answers = join_all(answers).await;
    answers.into_iter().position(|is_lacking| is_lacking).map(|at| nodes[at])
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use crate::meta::table::Node;

    /// Which of the nodes 1 to 3 is found, and which are asked.
    async fn find(last: Option<u64>, lacking: &[u64]) -> (Option<u64>, Vec<u64>) {
        let asked = Mutex::new(Vec::<u64>::new());
        let lacks = |node: u64| {
            asked.lock().push(node);
            std::future::ready(lacking.contains(&node))
        };
        let found = find_lacking(&[1, 2, 3], last, lacks).await;
        (found, asked.into_inner())
    }

    #[tokio::test]
    async fn all_nodes_are_asked_unless_the_last_one_still_lacks_copies() {
        assert_eq!(find(None, &[2, 3]).await, (Some(2), vec![1, 2, 3]));
        assert_eq!(find(Some(2), &[2, 3]).await, (Some(2), vec![2]));
        assert_eq!(find(Some(2), &[3]).await, (Some(3), vec![2, 1, 2, 3]));
        assert_eq!(find(Some(3), &[]).await, (None, vec![3, 1, 2, 3]));
        assert_eq!(find(Some(4), &[4]).await, (None, vec![1, 2, 3]), "it is no member any more");
    }

    #[test]
    fn most_of_the_replicas_that_there_can_be_have_to_vote() {
        let voters_min = |replication_factor, peers: usize, table: &Table| {
            let peers = vec![String::new(); peers];
            let config = ClusterConfig { replication_factor, peers, ..ClusterConfig::default() };
            voters_min(&config, table)
        };
        let new = Table::default();
        for (replication, peers, expected) in
            [(3, 0, 1), (3, 1, 1), (1, 3, 1), (3, 2, 2), (2, 3, 2), (3, 5, 2), (5, 5, 3)]
        {
            assert_eq!(voters_min(replication, peers, &new), expected, "{replication} of {peers}");
        }
        let node = |id, duty| Node {
            id,
            ident: [0; 16],
            meta_replica: id,
            duty,
            address: String::new(),
            zone: String::new(),
        };
        let nodes = vec![node(1, Duty::Serves), node(2, Duty::Gone), node(3, Duty::Gone)];
        let mut table = Table { replication: 3, nodes, ..Table::default() };
        assert_eq!(voters_min(1, 3, &table), 1, "the others are lost");
        table.nodes.truncate(1);
        assert_eq!(voters_min(1, 3, &table), 2, "the founder has said how many it wants");
    }
}
