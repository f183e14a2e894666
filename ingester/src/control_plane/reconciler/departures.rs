//! Which nodes are forgotten without a command: those that have been silent and without replicas for a day.
//!
//! One leader of the meta group must have seen both for all that time. A new leader restarts the count.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::ArchiveLocation;
use tokio::time::Instant;

use crate::meta::table::{Node, Table};

const FORGET_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// What the meta group's leader has seen in one term.
#[derive(Debug, Default)]
pub(super) struct Departures {
    term: u64,
    /// Since when each member has had no replica.
    empty: BTreeMap<u64, Instant>,
}

impl Departures {
    /// A node to forget, if there is one. `silence` is how long a node has not answered this leader.
    pub(super) fn next(
        &mut self,
        term: u64,
        now: Instant,
        table: &Table,
        silence: impl Fn(&Node) -> Duration,
    ) -> Option<u64> {
        let mut before = std::mem::take(&mut self.empty);
        if std::mem::replace(&mut self.term, term) != term {
            before.clear();
        }
        if !table.scales() {
            return None;
        }
        let empty = table.members().filter(|node| !table.has_replicas_on(node.id));
        self.empty = empty.map(|node| (node.id, before.remove(&node.id).unwrap_or(now))).collect();
        // A move of the archive may end in the directory of any node.
        let may_have_archive = |node: &Node| {
            table.archive.moves_to.is_some()
                || table.archive.location == Some(ArchiveLocation::Node(node.id))
        };
        let is_due = |node: &&Node| {
            self.empty.get(&node.id).is_some_and(|since| now - *since >= FORGET_AFTER)
                && silence(node) >= FORGET_AFTER
                && !may_have_archive(node)
        };
        table.members().find(is_due).map(|node| node.id)
    }
}

#[cfg(test)]
mod tests {
    use model::PartitionId;
    use model::machine::ReplicaLocation;

    use super::*;
    use crate::meta::scrapers::ClusterFeature;
    use crate::meta::table::{Duty, Partition};

    /// Two nodes, of which `holder` has the only replica.
    fn table(holder: u64) -> Table {
        let node = |id| Node {
            id,
            ident: [0; 16],
            meta_replica: id,
            duty: Duty::Serves,
            address: String::new(),
            zone: String::new(),
        };
        let replicas = vec![ReplicaLocation { id: 9, node: holder }];
        let partition =
            Partition { id: PartitionId(0), generation: 1, replicas, leaving: Vec::new() };
        Table {
            nodes: vec![node(1), node(2)],
            partitions: vec![partition],
            enabled: [ClusterFeature::Scaling].into(),
            ..Table::default()
        }
    }

    /// Whom the last of these looks forgets. Each has an hour, a term and a table. Node 2 has been silent for so many hours.
    fn forgotten(looks: &[(u32, u64, &Table)], silent_hours: u32) -> Option<u64> {
        let (mut departures, begin) = (Departures::default(), Instant::now());
        let hour = Duration::from_secs(60 * 60);
        let silence = |node: &Node| if node.id == 2 { silent_hours * hour } else { Duration::ZERO };
        let mut last = None;
        for &(at, term, table) in looks {
            last = departures.next(term, begin + at * hour, table, silence);
        }
        last
    }

    #[test]
    fn one_leader_must_see_a_node_silent_and_empty_for_a_day() {
        let (empty, used) = (&table(1), &table(2));
        assert_eq!(forgotten(&[(0, 1, empty), (24, 1, empty)], 24), Some(2));
        assert_eq!(forgotten(&[(0, 1, empty), (24, 1, empty)], 23), None);
        assert_eq!(forgotten(&[(0, 1, empty), (23, 1, empty)], 99), None);
        assert_eq!(forgotten(&[(0, 1, empty), (24, 2, empty)], 99), None);
        assert_eq!(forgotten(&[(0, 1, empty), (1, 1, used), (24, 1, empty)], 99), None);
        assert_eq!(forgotten(&[(0, 1, used), (24, 1, used)], 99), None);
    }

    #[test]
    fn a_node_stays_without_scaling_and_if_it_may_have_the_archive() {
        let mut tables = [table(1), table(1), table(1)];
        tables[0].enabled.clear();
        tables[1].archive.location = Some(ArchiveLocation::Node(2));
        tables[2].archive.moves_to = Some("/archive".to_owned());
        for table in &tables {
            assert_eq!(forgotten(&[(0, 1, table), (24, 1, table)], 99), None);
        }
    }
}
