//! Which replicas have long been behind, by the word of those who lead their partitions.
//!
//! The leader of the meta group asks now and then, if there is a node to spare, and has another node take such a
//! replica, one at a time ([`crate::meta::placement`]). It remembers the slow node for a while: having fewer
//! replicas than the others, that one would get the next at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chassis::telemetry::list;
use tokio::time::Instant;
use tracing::warn;

use super::sizes::reports;
use crate::control_plane::host::Host;
use crate::meta::placement::Presence;
use crate::meta::table::{Duty, Partition, Table};

/// Between two questions.
const INTERVAL: Duration = Duration::from_secs(10);
/// How long a node is remembered for its last straggler.
const MEMORY: Duration = Duration::from_secs(60 * 60);

/// What the meta group's leader has heard.
#[derive(Debug, Default)]
pub(super) struct Stragglers {
    asked: Option<Instant>,
    replicas: BTreeSet<u64>,
    /// When each node was last said to have one.
    nodes: BTreeMap<u64, Instant>,
}

impl Stragglers {
    /// Adds to `presence` who is behind.
    pub(super) async fn find(&mut self, table: &Table, presence: &mut Presence, host: &Host) {
        let serving = table.nodes.iter().filter(|node| node.duty == Duty::Serves).count();
        if serving <= usize::from(table.replication) {
            return;
        }
        let now = Instant::now();
        if self.asked.is_none_or(|asked| now - asked >= INTERVAL) {
            self.asked = Some(now);
            let reports = reports(&presence.answering, host).await;
            let told = reports.into_iter().flat_map(|report| report.stragglers).collect();
            self.update(now, told, table);
        }
        presence.stragglers = self.replicas.clone();
        presence.slow = self.nodes.keys().copied().collect();
    }

    /// Takes note of all stragglers that there are.
    fn update(&mut self, now: Instant, replicas: BTreeSet<u64>, table: &Table) {
        if !replicas.is_subset(&self.replicas) {
            warn!(
                replicas = list(&replicas),
                "replicas have been lagging for a long time; they should move to other nodes"
            );
        }
        let all = table.partitions.iter().flat_map(Partition::all_replicas);
        let slow = all.filter(|replica| replicas.contains(&replica.id));
        self.nodes.extend(slow.map(|replica| (replica.node, now)));
        self.nodes.retain(|_, heard| now - *heard < MEMORY);
        self.replicas = replicas;
    }
}

#[cfg(test)]
mod tests {
    use model::PartitionId;

    use super::*;
    use model::machine::ReplicaLocation;

    #[test]
    fn a_slow_node_is_remembered_when_its_replica_has_gone() {
        let replicas = vec![ReplicaLocation { id: 7, node: 1 }, ReplicaLocation { id: 8, node: 3 }];
        let (id, leaving) = (PartitionId(0), Vec::new());
        let partitions = vec![Partition { id, generation: 1, replicas, leaving }];
        let table = Table { partitions, ..Table::default() };
        let (mut stragglers, now) = (Stragglers::default(), Instant::now());
        let mut slow_after = |minutes: u32, told: &[u64]| {
            let later = now + minutes * Duration::from_secs(60);
            stragglers.update(later, told.iter().copied().collect(), &table);
            stragglers.nodes.keys().copied().collect::<Vec<_>>()
        };
        assert_eq!(slow_after(0, &[]), [0; 0]);
        assert_eq!(slow_after(1, &[8]), [3]);
        assert_eq!(slow_after(2, &[8]), [3]);
        assert_eq!(slow_after(61, &[]), [3]);
        assert_eq!(slow_after(62, &[]), [0; 0]);
    }
}
