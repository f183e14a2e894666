//! Moves of replicas from nodes that carry much to nodes that carry little.
//!
//! Single moves suffice. When none helps, two nodes differ by little more than one partition, and splits keep a
//! partition below a quarter of a node's mean load.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::PartitionId;

use super::tally::{Measure, Tally};
use super::{Nodes, current, set};
use crate::meta::table::{Partition, Table};

/// The moves by load of so many nodes with the most are compared. It bounds the time that a plan takes.
const GIVERS_COMPARED: usize = 8;

/// One replica that changes its node.
#[derive(Debug, Clone, Copy)]
struct Move {
    /// The partition's place among those that are planned.
    at: usize,
    from: u64,
    to: u64,
}

/// The order of moves that help, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "each is a criterion of the order")]
struct MoveRank {
    /// Whether the partition has the newest replica: a person may just have moved it.
    is_newest: bool,
    /// See [`SharedPartitions::scatter`].
    scatter: i64,
    taker_total: u64,
    moves_leader: bool,
    is_new_pair: bool,
    gain: Reverse<u64>,
}

/// How many partitions each pair of nodes has in common.
struct SharedPartitions(BTreeMap<(u64, u64), i64>);

/// What is being copied, for a move, a repair or a split.
#[derive(Debug, Default)]
pub(super) struct Copies {
    pub(super) partitions: BTreeSet<PartitionId>,
    /// All nodes of those that are not small: the table does not tell which of them sends.
    pub(super) nodes: BTreeSet<u64>,
}

/// Which moves are considered.
struct Choice<'a> {
    may_move: &'a dyn Fn(&Partition, &[u64]) -> bool,
    /// Nodes that neither give nor take.
    busy: &'a BTreeSet<u64>,
    /// How many of the nodes with the most give, and how many of those with the least take.
    candidates: usize,
}

impl Nodes<'_> {
    /// The copies that are under way, or that `wanted` begins.
    pub(super) fn copies(&self, table: &Table, wanted: &[(&Partition, Vec<u64>)]) -> Copies {
        let mut copies = Copies::default();
        let splits = table.splits.iter().filter_map(|(id, split)| Some((*id, split.origin?)));
        // Without scaling, only the copy of a split counts, not its last steps.
        for (id, origin) in splits.filter(|(_, origin)| self.scales || !origin.is_copied) {
            copies.partitions.extend([id, origin.partition]);
        }
        for (partition, home) in wanted {
            if !partition.leaving.is_empty()
                || current(partition).collect::<BTreeSet<_>>() != set(home)
            {
                copies.partitions.insert(partition.id);
            }
            let origin = table.splits.get(&partition.id).and_then(|split| split.origin);
            let source = origin.map_or(partition.id, |origin| origin.partition);
            if copies.partitions.contains(&partition.id) && !self.presence.small.contains(&source) {
                copies.nodes.extend(partition.all_replicas().map(|replica| replica.node));
                copies.nodes.extend(home);
            }
        }
        copies
    }

    /// Moves as many replicas of small partitions as help, or else replicas of other partitions that share no node.
    /// Without scaling that is only one, from the node with the most to the node with the fewest.
    pub(super) fn even_out(&self, wanted: &mut [(&Partition, Vec<u64>)], copies: Copies) {
        let Copies { partitions: copied, nodes: mut busy } = copies;
        let is_small = |partition: &Partition, _: &[u64]| {
            self.presence.small.contains(&partition.id) && !copied.contains(&partition.id)
        };
        let small = Choice { may_move: &is_small, busy: &BTreeSet::new(), candidates: usize::MAX };
        let mut has_moved = false;
        for measure in Measure::ALL {
            let mut tally = self.tally(measure, wanted, usize::MAX);
            while let Some(next) = self.next_move(wanted, &tally, &small) {
                next.apply(wanted, &mut tally);
                has_moved = true;
            }
        }
        if has_moved {
            return;
        }
        let candidates = if self.scales { usize::MAX } else { 1 };
        for measure in Measure::ALL {
            let mut tally = self.tally(measure, wanted, usize::MAX);
            loop {
                let is_free = |partition: &Partition, home: &[u64]| {
                    !copied.contains(&partition.id) && home.iter().all(|node| !busy.contains(node))
                };
                let large = Choice { may_move: &is_free, busy: &busy, candidates };
                let Some(next) = self.next_move(wanted, &tally, &large) else { break };
                next.apply(wanted, &mut tally);
                if !self.scales {
                    return;
                }
                busy.extend(&wanted[next.at].1);
                busy.insert(next.from);
            }
        }
    }

    /// The best of the moves that help. By count, only those between the two nodes that differ most are compared, which
    /// needs the fewest moves.
    fn next_move(
        &self,
        wanted: &[(&Partition, Vec<u64>)],
        tally: &Tally,
        choice: &Choice<'_>,
    ) -> Option<Move> {
        let mut ranking = tally.ranking();
        ranking.retain(|(_, node)| !choice.busy.contains(node));
        let mut takers = ranking.clone();
        takers.retain(|(_, node)| {
            self.serving.contains_key(node)
                && self.presence.answering.contains(node)
                && !self.presence.slow.contains(node)
        });
        takers.truncate(choice.candidates);
        let lowest = takers.first()?.0;
        let newest = |partition: &Partition| partition.replicas.iter().map(|it| it.id).max();
        let newest_of_all = wanted.iter().filter_map(|(partition, _)| newest(partition)).max();
        let givers = ranking.into_iter().rev().take(choice.candidates);
        let givers = givers.take_while(|(high, _)| tally.helps(*high, lowest, 1));
        let shared = tally.is_by_load().then(|| SharedPartitions::new(wanted));
        let mut best: Option<(MoveRank, Move)> = None;
        for (place, (high, from)) in givers.enumerate() {
            let own = wanted.iter().enumerate().filter(|(_, (partition, home))| {
                home.contains(&from) && (choice.may_move)(partition, home)
            });
            let own: Vec<(usize, u64)> =
                own.filter_map(|(at, _)| Some((at, tally.weight(at)?))).collect();
            for &(low, to) in takers.iter().take_while(|(low, _)| tally.helps(high, *low, 1)) {
                let moves = own.iter().copied().filter(|&(at, weight)| {
                    tally.helps(high, low, weight) && self.is_allowed(Move { at, from, to }, wanted)
                });
                let ranked = moves.map(|(at, weight)| {
                    let (partition, home) = &wanted[at];
                    let rank = MoveRank {
                        is_newest: newest(partition) == newest_of_all,
                        scatter: shared.as_ref().map_or(0, |it| it.scatter(home, from, to)),
                        taker_total: low,
                        moves_leader: home[0] == from,
                        is_new_pair: self.is_new_pair(to, home),
                        gain: Reverse(weight.min(high - low - weight)),
                    };
                    (rank, Move { at, from, to })
                });
                best = best.into_iter().chain(ranked).min_by_key(|(rank, _)| *rank);
                if best.is_some() && shared.is_none() {
                    return best.map(|(_, next)| next);
                }
            }
            if best.is_some() && place + 1 >= GIVERS_COMPARED {
                break;
            }
        }
        best.map(|(_, next)| next)
    }

    /// Whether the move can end, and leaves the partition spread over zones as well as it is.
    fn is_allowed(&self, Move { at, from, to }: Move, wanted: &[(&Partition, Vec<u64>)]) -> bool {
        let (partition, home) = &wanted[at];
        let others: Vec<u64> = home.iter().copied().filter(|node| *node != from).collect();
        !home.contains(&to)
            && self.crowding(to, &others) <= self.crowding(from, &others)
            && self.are_well(partition, &others)
    }
}

impl SharedPartitions {
    fn new(wanted: &[(&Partition, Vec<u64>)]) -> Self {
        let mut counts = BTreeMap::<(u64, u64), i64>::new();
        for (_, home) in wanted {
            for one in home {
                for other in home.iter().filter(|other| *other != one) {
                    *counts.entry((*one, *other)).or_default() += 1;
                }
            }
        }
        Self(counts)
    }

    /// How many more partitions the rest of `home` shares with `from` than with `to`. Unlike the number of pairs, it also
    /// favors a move after which only a later one removes a pair.
    fn scatter(&self, home: &[u64], from: u64, to: u64) -> i64 {
        let count = |one: u64, other: u64| self.0.get(&(one, other)).copied().unwrap_or_default();
        let rest = home.iter().filter(|node| **node != from);
        rest.map(|node| count(from, *node) - count(to, *node)).sum()
    }
}

impl Copies {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }
}

impl Move {
    fn apply(self, wanted: &mut [(&Partition, Vec<u64>)], tally: &mut Tally) {
        let Self { at, from, to } = self;
        wanted[at].1.iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
        tally.shift(at, from, to);
    }
}
