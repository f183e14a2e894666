//! Moves of replicas out of a zone whose loss would cost their partition its quorum.
//!
//! Each such move lowers the sum of the squares of a partition's replicas per zone, and no move for balance raises it. So
//! the two kinds never undo each other. Nodes without a zone neither give nor take, because their location is unknown.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::balance::Copies;
use super::survey::is_moving;
use super::{Nodes, Presence, current, replica_count, tally};
use crate::meta::table::{Duty, Node, Partition, Table};

/// With fewer zones or fewer replicas, no placement survives the loss of every zone.
const SPREAD_MIN: usize = 3;

/// Whether `nodes` are in at least three zones.
pub(crate) fn are_enough<'a>(nodes: impl Iterator<Item = &'a Node>) -> bool {
    let zones = nodes.map(|node| node.zone.as_str()).filter(|zone| !zone.is_empty());
    zones.collect::<BTreeSet<_>>().len() >= SPREAD_MIN
}

/// The zone with most of `nodes`, if the group and the cluster are large enough to avoid that.
pub(crate) fn majority<'a>(table: &'a Table, nodes: &[u64]) -> Option<&'a str> {
    let known = nodes.iter().filter_map(|node| table.node(*node));
    let zones: Vec<&str> = known.map(|node| node.zone.as_str()).collect();
    let count = |zone: &str| zones.iter().filter(|other| **other == zone).count();
    let zone = zones.iter().copied().find(|it| !it.is_empty() && 2 * count(it) > nodes.len())?;
    let serving = table.nodes.iter().filter(|node| node.duty == Duty::Serves);
    (nodes.len() >= SPREAD_MIN && are_enough(serving)).then_some(zone)
}

/// The zone with most voters of `partition`. During a move, its oldest replicas are still the voters.
pub(crate) fn partition_majority<'a>(table: &'a Table, partition: &Partition) -> Option<&'a str> {
    let mut replicas = partition.replicas.clone();
    replicas.sort_by_key(|replica| replica.id);
    replicas.truncate(replica_count(table, partition.id));
    majority(table, &replicas.iter().map(|replica| replica.node).collect::<Vec<_>>())
}

/// Whether a partition has a majority in one zone, and no node can take a replica from there.
pub(crate) fn is_repair_blocked(table: &Table, presence: &Presence) -> bool {
    let nodes = Nodes::new(table, presence);
    table.partitions.iter().any(|partition| {
        let home: Vec<u64> = current(partition).collect();
        !is_moving(table, partition)
            && majority(table, &home).is_some()
            && (!nodes.all_answer() || nodes.zone_move(partition, &home).is_none())
    })
}

impl Nodes<'_> {
    /// Moves one replica of each partition that depends on a zone, within the limits of [`Self::even_out`]. Returns whether
    /// any has moved.
    pub(super) fn spread_over_zones(
        &mut self,
        wanted: &mut [(&Partition, Vec<u64>)],
        copies: &Copies,
    ) -> bool {
        let mut busy = copies.nodes.clone();
        let mut has_moved = false;
        for (partition, home) in wanted {
            let Some((at, to)) = self.zone_move(partition, home) else { continue };
            let is_large = !self.presence.small.contains(&partition.id);
            let is_busy = busy.contains(&to)
                || home.iter().any(|node| busy.contains(node))
                || (has_moved && !self.scales);
            if copies.partitions.contains(&partition.id) || (is_large && is_busy) {
                continue;
            }
            if is_large {
                busy.extend(home.iter().copied().chain([to]));
            }
            let from = std::mem::replace(&mut home[at], to);
            let weight = tally::weight(&self.presence.loads, partition.id);
            self.loads.entry(from).and_modify(|load| *load = load.saturating_sub(weight));
            self.replicas.entry(from).and_modify(|count| *count = count.saturating_sub(1));
            *self.loads.entry(to).or_default() += weight;
            *self.replicas.entry(to).or_default() += 1;
            has_moved = true;
        }
        has_moved
    }

    /// The index in `home` of a replica whose zone has at least half of them, and a node for it in a zone with fewer.
    fn zone_move(&self, partition: &Partition, home: &[u64]) -> Option<(usize, u64)> {
        let is_crowded =
            |node: u64| !self.zone(node).is_empty() && 2 * self.crowding(node, home) >= home.len();
        let mut givers: Vec<usize> = (0..home.len()).filter(|at| is_crowded(home[*at])).collect();
        if givers.is_empty()
            || home.len() < SPREAD_MIN
            || !are_enough(self.serving.values().copied())
        {
            return None;
        }
        // Among equally loaded nodes, the leader is last.
        givers.sort_by_key(|at| {
            let node = home[*at];
            Reverse((self.loads.get(&node).copied(), self.replicas.get(&node).copied(), *at))
        });
        let mut takers: Vec<u64> = self.serving.keys().copied().collect();
        takers.retain(|node| {
            !self.zone(*node).is_empty()
                && !self.presence.slow.contains(node)
                && !self.presence.without_room.contains(&(partition.id, *node))
        });
        givers.into_iter().find_map(|at| {
            let mut others = home.to_vec();
            let from = others.remove(at);
            let to = self.another(&takers, &others)?;
            let helps = self.crowding(to, &others) < self.crowding(from, &others);
            (helps && self.are_well(partition, &others)).then_some((at, to))
        })
    }
}
