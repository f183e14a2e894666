//! How many silent nodes are given up within an hour.
//!
//! What a node had is made anew on others, which is load for those that are left. If they fall silent under it, one
//! after the other, giving up each would bring down the rest. An operator can remove further nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chassis::telemetry::list;
use cluster::overview::remove_command;
use tokio::time::Instant;
use tracing::warn;

use crate::meta::table::{Duty, Table};

/// One node in so many may be given up at a time, and at least one.
const NODES_A_LOSS: usize = 10;

/// Those that the leader of the meta group has given up. The next leader begins anew.
#[derive(Debug)]
pub(super) struct Losses {
    /// How long one counts.
    memory: Duration,
    given_up: BTreeMap<u64, Instant>,
    /// Nodes that are waited for because of them.
    spared: BTreeSet<u64>,
}

impl Losses {
    /// None yet.
    pub(super) const fn new(memory: Duration) -> Self {
        Self { memory, given_up: BTreeMap::new(), spared: BTreeSet::new() }
    }

    /// Leaves out of those that are `absent` whoever is still waited for, now that others were given up lately.
    pub(super) fn limit(&mut self, now: Instant, table: &Table, absent: &mut BTreeSet<u64>) {
        let has_replicas = |node: &u64| table.has_replicas_on(*node);
        self.given_up.retain(|node, since| {
            absent.contains(node) && has_replicas(node) || now - *since < self.memory
        });
        let mut spared = BTreeSet::new();
        // Those without replicas cost nothing.
        for node in absent.iter().copied().filter(has_replicas) {
            if self.given_up.contains_key(&node) {
                continue;
            }
            if self.given_up.len() < losses_max(table) {
                self.given_up.insert(node, now);
            } else {
                spared.insert(node);
            }
        }
        absent.retain(|node| !spared.contains(node));
        if !spared.is_subset(&self.spared) {
            warn!(
                nodes = list(&spared),
                "waiting for unresponsive nodes, because others were recently declared lost; if they are \
                 permanently lost, run `{}`",
                remove_command(&Vec::from_iter(spared.iter().copied()))
            );
        }
        self.spared = spared;
    }
}

/// How many nodes that have something may be given up.
pub(super) fn losses_max(table: &Table) -> usize {
    let serving = table.nodes.iter().filter(|node| node.duty == Duty::Serves).count();
    serving.div_ceil(NODES_A_LOSS).max(1)
}

#[cfg(test)]
mod tests {
    use model::PartitionId;

    use super::*;
    use crate::meta::table::Partition;
    use model::machine::ReplicaLocation;

    #[test]
    fn one_node_is_given_up_in_an_hour_until_it_has_nothing_left() {
        let partition = |node: u64| Partition {
            id: PartitionId(u32::try_from(node).unwrap()),
            generation: 1,
            replicas: vec![ReplicaLocation { id: 10 + node, node }],
            leaving: Vec::new(),
        };
        let mut table = Table { partitions: (1..=4).map(partition).collect(), ..Table::default() };
        let (mut losses, begin) = (Losses::new(Duration::from_secs(60 * 60)), Instant::now());
        let mut given_up = |minutes: u32, table: &Table, absent: &[u64]| {
            let mut absent = absent.iter().copied().collect();
            losses.limit(begin + minutes * Duration::from_secs(60), table, &mut absent);
            absent.into_iter().collect::<Vec<_>>()
        };
        assert_eq!(given_up(0, &table, &[3]), [3]);
        assert_eq!(given_up(10, &table, &[4]), [0; 0]);
        assert_eq!(given_up(70, &table, &[3]), [3], "its replicas take long");
        table.partitions.remove(2);
        assert_eq!(given_up(71, &table, &[3, 4]), [3, 4], "it was given up more than an hour ago");
    }
}
