//! Moves of replicas from nodes with many to nodes with few.

use super::{IMBALANCE_MAX, Nodes};
use crate::meta::table::Partition;

/// One replica that changes its node.
#[derive(Debug, Clone, Copy)]
struct Move {
    /// The partition's place among those that are planned.
    at: usize,
    from: u64,
    to: u64,
}

impl Nodes<'_> {
    /// Moves as many replicas of small partitions as help, or else one of another partition. That is worth its copy
    /// only from the node with the most to the node with the fewest.
    pub(super) fn even_out(&mut self, wanted: &mut [(&Partition, Vec<u64>)]) {
        let small = &self.presence.small;
        let mut has_moved = false;
        let is_small = |partition: &Partition| small.contains(&partition.id);
        while let Some(next) = self.next_move(wanted, &is_small, usize::MAX) {
            self.apply(next, wanted);
            has_moved = true;
        }
        if !has_moved && let Some(next) = self.next_move(wanted, &|_| true, 1) {
            self.apply(next, wanted);
        }
    }

    /// A move between the two nodes that differ most, of the `candidates` with the most and the fewest replicas.
    /// Partitions whose leader already sends to the new node come first. The one with the newest replica comes last: a
    /// person may just have moved it.
    fn next_move(
        &self,
        wanted: &[(&Partition, Vec<u64>)],
        may_move: &dyn Fn(&Partition) -> bool,
        candidates: usize,
    ) -> Option<Move> {
        let mut counts: Vec<(usize, u64)> =
            self.replicas.iter().map(|(node, count)| (*count, *node)).collect();
        counts.sort_unstable();
        let mut takers = counts.clone();
        takers.retain(|(_, node)| {
            self.presence.answering.contains(node) && !self.presence.slow.contains(node)
        });
        takers.truncate(candidates);
        let lowest = takers.first()?.0;
        let newest = |partition: &Partition| partition.replicas.iter().map(|it| it.id).max();
        let newest_of_all = wanted.iter().filter_map(|(partition, _)| newest(partition)).max();
        let givers = counts.into_iter().rev().take(candidates);
        for (high, from) in givers.take_while(|(high, _)| *high > lowest + IMBALANCE_MAX) {
            let is_own = |at: &usize| wanted[*at].1.contains(&from) && may_move(wanted[*at].0);
            let own: Vec<usize> = (0..wanted.len()).filter(is_own).collect();
            for (_, to) in takers.iter().take_while(|(low, _)| high > low + IMBALANCE_MAX) {
                let moves = own.iter().map(|at| Move { at: *at, from, to: *to });
                let best = moves.filter(|it| self.is_allowed(*it, wanted)).min_by_key(|it| {
                    let (partition, home) = &wanted[it.at];
                    (
                        newest(partition) == newest_of_all,
                        home[0] == from,
                        self.is_new_pair(it.to, home),
                    )
                });
                if best.is_some() {
                    return best;
                }
            }
        }
        None
    }

    /// Whether the move can end, and leaves the partition in as many zones.
    fn is_allowed(&self, Move { at, from, to }: Move, wanted: &[(&Partition, Vec<u64>)]) -> bool {
        let (partition, home) = &wanted[at];
        let others: Vec<u64> = home.iter().copied().filter(|node| *node != from).collect();
        let keeps_zones = self.is_new_zone(to, &others) || !self.is_new_zone(from, &others);
        !home.contains(&to) && keeps_zones && self.are_well(partition, &others)
    }

    fn apply(&mut self, Move { at, from, to }: Move, wanted: &mut [(&Partition, Vec<u64>)]) {
        wanted[at].1.iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
        *self.replicas.entry(from).or_default() -= 1;
        *self.replicas.entry(to).or_default() += 1;
    }
}
