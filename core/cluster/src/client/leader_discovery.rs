//! Who leads now: what other replicas are asked while a node does not answer.
//!
//! ```text
//!  call ─► leader ── no answer ──┐
//!            ▲                   ▼
//!            └─── places ◄── the other replicas: who leads?   every half second
//! ```
//!
//! A node that hangs, or that can no longer be reached, keeps its connections for some seconds, and another one leads
//! after about one. A node with a replica hears of that from the partition's group; everybody else hears it here. The
//! call goes on meanwhile: it may be one that takes long.

use std::collections::BTreeMap;
use std::time::Duration;

use chassis::jitter;
use futures::FutureExt;
use futures::future::join_all;
use model::PartitionId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::nodes::Nodes;
use crate::topology::{Topology, TopologyWatch};

/// How long an answer may take until others are asked who leads, how often they are, and how long they have.
pub(super) const DISCOVERY_INTERVAL: Duration = Duration::from_millis(500);

/// Asks about each partition once at a time, however many calls wait for it.
#[derive(Debug, Default)]
pub(super) struct LeaderDiscovery {
    /// When to ask again, by partition.
    next: Mutex<BTreeMap<PartitionId, Instant>>,
}

impl LeaderDiscovery {
    /// Asks the other replicas of `partitions` who leads them, and updates `topology`, until that `is_enough`. `silent`
    /// is the node that does not answer.
    pub(super) async fn ask_until(
        &self,
        is_enough: &(impl Fn(&Topology) -> bool + Sync),
        silent: u64,
        partitions: &[PartitionId],
        topology: &TopologyWatch,
        nodes: &Nodes,
    ) {
        loop {
            jitter::sleep(DISCOVERY_INTERVAL).await;
            if is_enough(&topology.current()) {
                return;
            }
            let due = self.take_due(partitions, Instant::now());
            let others = by_node(&due, &topology.current());
            let others = others.into_iter().filter(|(node, _)| *node != silent);
            join_all(others.map(|(node, partitions)| ask(node, partitions, topology, nodes))).await;
        }
    }

    /// Those of `partitions` about which no call has asked for a while. This call asks about them now.
    fn take_due(&self, partitions: &[PartitionId], now: Instant) -> Vec<PartitionId> {
        let (mut next, mut due) = (self.next.lock(), partitions.to_vec());
        due.retain(|id| {
            let next = next.entry(*id).or_insert(now);
            let is_due = *next <= now;
            if is_due {
                *next = now + DISCOVERY_INTERVAL;
            }
            is_due
        });
        due
    }
}

/// The nodes that have replicas, each with the partitions of these.
fn by_node(partitions: &[PartitionId], topology: &Topology) -> BTreeMap<u64, Vec<PartitionId>> {
    let mut by_node = BTreeMap::<u64, Vec<PartitionId>>::new();
    for place in partitions.iter().filter_map(|id| topology.partition(*id)) {
        for node in &place.nodes {
            by_node.entry(*node).or_default().push(place.id);
        }
    }
    by_node
}

/// Asks one node, unless it is this one, whose answer is in `topology` already.
async fn ask(node: u64, partitions: Vec<PartitionId>, topology: &TopologyWatch, nodes: &Nodes) {
    let peer = nodes.get(node, &topology.current());
    let Some(remote) = peer.as_ref().and_then(|peer| peer.remote.as_ref()) else { return };
    // Boxed, to keep it out of the type of every call's future.
    let asked = remote.leaders(&partitions).boxed();
    // A node that gives no answer is asked again soon.
    let Ok(Ok(leaders)) = tokio::time::timeout(DISCOVERY_INTERVAL, asked).await else { return };
    topology.update(|topology| {
        for (id, leader) in leaders {
            topology.learn_leader(id, leader);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_asked_about_once_at_a_time() {
        let (inquiry, now) = (LeaderDiscovery::default(), Instant::now());
        let [one, two] = [1, 2].map(PartitionId);
        assert_eq!(inquiry.take_due(&[one], now), [one]);
        assert_eq!(inquiry.take_due(&[one, two], now), [two]);
        assert!(inquiry.take_due(&[one, two], now + DISCOVERY_INTERVAL / 2).is_empty());
        assert_eq!(inquiry.take_due(&[one, two], now + DISCOVERY_INTERVAL), [one, two]);
    }
}
