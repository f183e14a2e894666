//! The problems of placement. The meta leader reports them, because only it knows why a move does not start.

use std::collections::BTreeMap;

use chassis::problems::{ProblemHandle, ProblemKind, Problems};
use consensus::Members;

use crate::meta::placement::{self, Presence, zones};
use crate::meta::table::Table;
use crate::status::reported::partitions;

const DEFERRED: &str = "balancing is deferred until the largest partitions are split, which normally starts within ten \
                        minutes; wait for it to finish";

/// The handles of the problems.
#[derive(Debug)]
pub(super) struct PlacementProblems {
    zone: ProblemHandle,
    deferral: ProblemHandle,
}

impl PlacementProblems {
    pub(super) fn new(problems: &Problems) -> Self {
        Self {
            zone: problems.handle(ProblemKind::ZoneMajority).logged(),
            deferral: problems.handle(ProblemKind::BalancingDeferred),
        }
    }

    /// Reports the state after a plan. Its `presence` counts full nodes as not answering, so the `silent` ones are separate.
    pub(super) fn update(&self, table: &Table, presence: Presence, meta: &Members, silent: &[u64]) {
        let voters: Vec<u64> = meta.voters.values().copied().collect();
        self.zone.report(zone_message(table, &presence, &voters, silent));
        self.deferral.report(is_deferred(table, presence).then(|| DEFERRED.to_owned()));
    }

    pub(super) fn clear(&self) {
        self.zone.clear();
        self.deferral.clear();
    }
}

fn zone_message(
    table: &Table,
    presence: &Presence,
    voters: &[u64],
    silent: &[u64],
) -> Option<String> {
    let mut by_zone = BTreeMap::<&str, Vec<u32>>::new();
    for partition in &table.partitions {
        if let Some(zone) = zones::partition_majority(table, partition) {
            by_zone.entry(zone).or_default().push(partition.id.0);
        }
    }
    let of_meta = zones::majority(table, voters).map(|zone| (zone, "the meta group".to_owned()));
    let groups = by_zone.into_iter().map(|(zone, ids)| (zone, partitions(&ids))).chain(of_meta);
    let facts: Vec<String> =
        groups.map(|(zone, group)| format!("zone {zone} has a majority of {group}")).collect();
    if facts.is_empty() {
        return None;
    }
    let next_step = match silent.first() {
        Some(node) => format!("start node {node}, or if it is lost, run varve cluster remove {node}"),
        None if zones::is_repair_blocked(table, presence) => {
            "the other zones have no healthy node with room; add a node to the zone with the fewest replicas, or give its \
             nodes more memory and disk space".to_owned()
        }
        None => "the cluster is moving replicas to other zones; wait for it to finish".to_owned(),
    };
    Some(format!("{}, so losing one zone can cost a quorum; {next_step}", facts.join(", and ")))
}

/// Whether a split that is due holds up balancing.
fn is_deferred(table: &Table, mut presence: Presence) -> bool {
    if !presence.defers_balancing || presence.loads.is_empty() || table.members().count() < 2 {
        return false;
    }
    // Passes are frequent during a split, and its busy nodes would hide the moves.
    if table.splits.values().any(|split| split.origin.is_some()) {
        return true;
    }
    // The first moves decide, so the others are not planned.
    presence.small.clear();
    let deferred = placement::plan(table, &presence);
    presence.defers_balancing = false;
    placement::plan(table, &presence) != deferred
}

#[cfg(test)]
mod tests {
    use model::PartitionId;

    use super::*;
    use crate::meta::MetaCommand;
    use crate::meta::change::change;
    use crate::meta::table::{Duty, Node};

    /// Nodes in the zones of these letters, which all respond, and partitions on these nodes.
    fn cluster(letters: &str, placement: Vec<Vec<u64>>) -> (Table, Presence) {
        let nodes = (1..).zip(letters.chars()).map(|(id, zone)| Node {
            id,
            ident: [0; 16],
            meta_replica: id,
            duty: Duty::Serves,
            address: String::new(),
            zone: zone.to_string(),
        });
        let mut table = Table { replication: 3, nodes: nodes.collect(), ..Table::default() };
        change(&mut table, MetaCommand::Bootstrap { cluster: [7; 16], placement, level: 1 });
        let answering = table.nodes.iter().map(|node| node.id).collect();
        (table, Presence { answering, ..Presence::default() })
    }

    #[test]
    fn a_zone_is_named_with_the_next_step_until_the_move_is_complete() {
        let (mut table, mut presence) = cluster("aabc", vec![vec![1, 2, 3]]);
        let partition = PartitionId(0);
        let text = zone_message(&table, &presence, &[1, 2, 3], &[]).unwrap();
        let facts =
            "zone a has a majority of partition 0, and zone a has a majority of the meta group,";
        assert!(text.starts_with(facts) && text.ends_with("wait for it to finish"), "{text}");
        presence.without_room.insert((partition, 4));
        let message =
            |table: &Table, silent: &[u64]| zone_message(table, &presence, &[1, 3, 4], silent);
        assert!(message(&table, &[]).unwrap().contains("add a node"));
        assert!(message(&table, &[4]).unwrap().contains("start node 4"));
        change(&mut table, MetaCommand::Place { partition, nodes: vec![1, 4, 3, 2] });
        assert!(message(&table, &[]).unwrap().ends_with("wait for it to finish"));
        change(&mut table, MetaCommand::Place { partition, nodes: vec![1, 4, 3] });
        assert_eq!(message(&table, &[]), None);
    }

    #[test]
    fn a_deferral_is_reported_only_if_something_would_move() {
        for (letters, expected) in [("aaa", false), ("aaaa", true)] {
            let (table, presence) = cluster(letters, vec![vec![1, 2, 3], vec![2, 3, 1]]);
            let loads = [(PartitionId(0), 0.5), (PartitionId(1), 0.5)].into();
            let presence = Presence { loads, defers_balancing: true, ..presence };
            assert_eq!(is_deferred(&table, presence), expected, "{letters}");
        }
    }
}
