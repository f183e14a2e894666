//! The first placement of a new cluster: all partitions at once, away from the node that has created them.
//!
//! The nodes form a circle in which zones alternate. They lead in turn, and each is followed by the next ones in the
//! circle, so a leader has the same followers in all its partitions, and every node has as many replicas.
//! With scaling, a circle that divides into disjoint copysets keeps to those.

use std::collections::BTreeMap;

use consensus::FIRST_NODE;
use model::PartitionId;

use super::balance::Copies;
use super::{Nodes, current, is_unplaced, replica_count};
use crate::meta::table::{Partition, Table};

impl Nodes<'_> {
    /// The plan for all partitions. `None` unless all partitions are small and on the founder, and
    /// enough nodes are there, none of them slow.
    pub(super) fn lay_out(&self, table: &Table) -> Option<Vec<(PartitionId, Vec<u64>)>> {
        let is_small = |partition: &Partition| self.presence.small.contains(&partition.id);
        let is_new = is_unplaced(table) && table.splits.is_empty();
        if !is_new || !table.partitions.iter().all(is_small) || !self.presence.slow.is_empty() {
            return None;
        }
        // Additional replicas of partition 0 follow with the next plan.
        let count = table.partitions.iter().map(|it| replica_count(table, it.id)).min()?;
        let circle = self.circle();
        if circle.len() < count || circle.first() != Some(&FIRST_NODE) {
            return None;
        }
        let homes =
            leader_order(circle.len(), count).cycle().map(|at| self.copyset(&circle, at, count));
        let mut wanted: Vec<(&Partition, Vec<u64>)> = table.partitions.iter().zip(homes).collect();
        // Zones of different sizes leave the circle uneven.
        self.even_out(&mut wanted, Copies::default());
        let mut plan = Vec::new();
        for (partition, mut home) in wanted {
            self.arrange(&mut home);
            let founder = current(partition).find(|node| !home.contains(node));
            home.extend(founder);
            if !current(partition).eq(home.iter().copied()) {
                plan.push((partition.id, home));
            }
        }
        Some(plan)
    }

    /// The nodes that answer: the first of each zone, then the second of each, and so on.
    fn circle(&self) -> Vec<u64> {
        // The number of each zone, and of its nodes so far.
        let mut zones = BTreeMap::<&str, (usize, usize)>::new();
        let mut circle = Vec::new();
        for node in self.serving.values().filter(|it| self.presence.answering.contains(&it.id)) {
            let next = zones.len();
            let (zone, rank) = zones.entry(&node.zone).or_insert((next, 0));
            circle.push((*rank, *zone, node.id));
            *rank += 1;
        }
        circle.sort_unstable();
        circle.into_iter().map(|(_, _, node)| node).collect()
    }

    /// The node at this place in the circle, and those that follow it: in other zones, as long as there are any.
    fn copyset(&self, circle: &[u64], at: usize, count: usize) -> Vec<u64> {
        let mut home = vec![circle[at]];
        let is_divided = self.scales && circle.len().is_multiple_of(count);
        let part = if is_divided { &circle[at - at % count..][..count] } else { circle };
        let (before, after) = part.split_at(at % part.len());
        while home.len() < count {
            let next = after.iter().chain(before).chain(circle).copied();
            let free = next.filter(|node| !home.contains(node));
            let Some(node) = free.min_by_key(|node| self.crowding(*node, &home)) else { break };
            home.push(node);
        }
        home
    }
}

/// Each place in a circle of `nodes` once. Each copyset begins where the one before ends, so that replicas are even
/// after any number of them.
fn leader_order(nodes: usize, count: usize) -> impl Iterator<Item = usize> + Clone {
    // After so many steps, the order is back at its start, and goes on one place further.
    let period = (1..nodes).find(|steps| (steps * count).is_multiple_of(nodes)).unwrap_or(nodes);
    (0..nodes).map(move |step| (step * count + step / period) % nodes)
}
