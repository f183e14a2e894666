//! What each node carries, and whether a move is worth making.
//!
//! Partitions with load are spread by load, and idle ones so that nodes have about as many partitions. Without known
//! loads, all are idle.
//!
//! Moves end, because each lowers the sum of the squares of one tally and changes no earlier one: replicas by load,
//! replicas by count, leaders by load, leaders by count.

use std::collections::BTreeMap;

use model::PartitionId;

use super::Nodes;
use super::load::Loads;
use crate::meta::table::Partition;

/// The weight of the whole cluster's load.
const WHOLE: f64 = 1e9;
/// A partition with less than this part of the mean partition's load is idle.
const IDLE_BELOW: f64 = 0.05;
/// A partition's load may change by this part before plans follow it.
const NOISE: f64 = 0.08;
/// A node may differ so much from the mean before load moves from it or to it.
pub(super) const TOLERANCE_PERCENT: u64 = 15;
/// After a move, the node that takes the load has so much less than the other had, as a part of the mean.
const GAIN_MIN_PERCENT: u64 = 4;

/// What is evened out.
#[derive(Debug, Clone, Copy)]
pub(super) enum Measure {
    Load,
    Count,
}

impl Measure {
    /// In the order in which they are evened out.
    pub(super) const ALL: [Self; 2] = [Self::Load, Self::Count];
}

/// The replicas or the leaders of each node, by one measure.
#[derive(Debug)]
pub(super) struct Tally {
    /// By place among the planned partitions. `None` for one that does not move for this measure.
    weights: Vec<Option<u64>>,
    totals: BTreeMap<u64, u64>,
    /// The mean load of a node. Zero for counts, which are exact and need no tolerance.
    mean: u64,
}

impl Tally {
    /// What the partition at this place weighs, if it may move.
    pub(super) fn weight(&self, at: usize) -> Option<u64> {
        self.weights[at]
    }

    pub(super) const fn is_by_load(&self) -> bool {
        self.mean > 0
    }

    pub(super) fn total(&self, node: u64) -> u64 {
        self.totals.get(&node).copied().unwrap_or_default()
    }

    /// Each total with its node, the lowest first.
    pub(super) fn ranking(&self) -> Vec<(u64, u64)> {
        let mut ranking: Vec<_> = self.totals.iter().map(|(node, total)| (*total, *node)).collect();
        ranking.sort_unstable();
        ranking
    }

    /// Whether `weight` should go from a node with the total `high` to one with `low`.
    pub(super) const fn helps(&self, high: u64, low: u64, weight: u64) -> bool {
        let tolerance = self.mean * TOLERANCE_PERCENT / 100;
        let is_uneven = high > self.mean + tolerance || low + tolerance < self.mean;
        is_uneven && high > low + weight + self.mean * GAIN_MIN_PERCENT / 100
    }

    /// Keeps the partition at this place where it is.
    pub(super) fn pin(&mut self, at: usize) {
        self.weights[at] = None;
    }

    /// Counts the partition at this place for another node.
    pub(super) fn shift(&mut self, at: usize, from: u64, to: u64) {
        let weight = self.weight(at).unwrap_or_default();
        *self.totals.entry(from).or_default() -= weight;
        *self.totals.entry(to).or_default() += weight;
    }
}

impl Nodes<'_> {
    /// Counts each partition for so many of its first nodes.
    pub(super) fn tally(
        &self,
        measure: Measure,
        wanted: &[(&Partition, Vec<u64>)],
        holders: usize,
    ) -> Tally {
        let loads = &self.presence.loads;
        let mut totals: BTreeMap<u64, u64> = self.serving.keys().map(|node| (*node, 0)).collect();
        let mut weights = Vec::new();
        for (partition, home) in wanted {
            let load = weight(loads, partition.id);
            // One that has not been measured yet may be of either kind.
            let is_idle = load == 0 && (loads.is_empty() || loads.contains_key(&partition.id));
            let (weight, may_move) = match measure {
                Measure::Load => (load, load > 0),
                Measure::Count => (1, is_idle),
            };
            weights.push((may_move && !self.presence.defers_balancing).then_some(weight));
            for node in home.iter().take(holders) {
                *totals.entry(*node).or_default() += weight;
            }
        }
        let mean = match measure {
            Measure::Load => totals.values().sum::<u64>() / totals.len().max(1) as u64,
            Measure::Count => 0,
        };
        Tally { weights, totals, mean }
    }
}

/// The load of a partition; zero if it is idle or unknown.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a share is between 0 and 1"
)]
pub(super) fn weight(loads: &Loads, id: PartitionId) -> u64 {
    let share = loads.get(&id).copied().unwrap_or_default();
    if share * (loads.len() as f64) < IDLE_BELOW { 0 } else { (share.min(1.0) * WHOLE) as u64 }
}

/// Replaces the loads that plans are made by, except for those that differ only by noise. Any threshold alone would
/// let noise move a replica of a node that is close to it.
pub(crate) fn update_loads(held: &mut Loads, mut new: Loads) {
    let idle_below = IDLE_BELOW / new.len().max(1) as f64;
    for (id, now) in &mut new {
        let is_noise = |before: &f64| (*now - before).abs() <= (before * NOISE).max(idle_below);
        *now = held.get(id).copied().filter(is_noise).unwrap_or(*now);
    }
    *held = new;
}
