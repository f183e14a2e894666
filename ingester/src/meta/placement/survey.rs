//! The load and the free resources of a cluster at one moment, and the nodes that can take a new partition.

use std::collections::{BTreeMap, BTreeSet};

use model::PartitionId;
use proto::meta::LoadReport;

use super::load::{self, Loads, Usage};
use super::tally::TOLERANCE_PERCENT;
use super::{current, lasting, zones};
use crate::meta::table::{Duty, Partition, Table};

/// The memory that the copy of an active series is expected to take.
const SERIES_BYTES: u64 = 1 << 10;

/// What a node has left for replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct NodeRoom {
    pub(crate) cores: usize,
    /// Of all its replicas.
    pub(crate) busy_millicores: u64,
    pub(crate) free_memory_bytes: u64,
    pub(crate) free_disk_bytes: u64,
    /// By the table.
    pub(crate) replicas: usize,
    /// How many of them lead.
    leaders: usize,
    /// The sum of their loads.
    load: f64,
}

/// A cluster as its nodes have reported it.
#[derive(Debug, Clone)]
pub(crate) struct Survey<'a> {
    pub(crate) table: &'a Table,
    /// The nodes that have reported, and take replicas.
    pub(crate) rooms: BTreeMap<u64, NodeRoom>,
    pub(crate) usage: BTreeMap<PartitionId, Usage>,
    pub(crate) loads: Loads,
    /// Nodes that send or receive a copy.
    pub(crate) copying: BTreeSet<u64>,
    /// Nodes that are chosen last.
    pub(crate) slow: BTreeSet<u64>,
    /// Whether a node has joined recently.
    pub(crate) has_grown: bool,
}

impl Usage {
    /// The memory that a copy of the partition needs.
    pub(super) const fn memory_bytes(&self) -> u64 {
        self.active_series.saturating_mul(SERIES_BYTES)
    }
}

impl NodeRoom {
    fn of(report: &LoadReport) -> Option<Self> {
        let resources = report.resources.as_ref()?;
        let replicas = report.replicas.iter();
        let busy =
            replicas.map(|it| u64::from(it.apply_millicores) + u64::from(it.scan_millicores));
        Some(Self {
            cores: resources.cores as usize,
            busy_millicores: busy.sum(),
            free_memory_bytes: resources.free_memory_bytes,
            free_disk_bytes: resources.free_disk_bytes,
            ..Self::default()
        })
    }

    /// Whether the node could not afford a copy for much longer.
    pub(super) const fn is_short_for(&self, usage: &Usage) -> bool {
        self.free_memory_bytes / 2 < usage.memory_bytes()
    }

    /// Whether it refuses new series, or is about to refuse all writes.
    pub(super) const fn is_exhausted(&self) -> bool {
        self.free_memory_bytes == 0 || self.free_disk_bytes == 0
    }

    /// A node that `has_original` gains no memory by the split, so the copy must not take the last of it.
    const fn fits(&self, usage: &Usage, has_original: bool) -> bool {
        self.free_memory_bytes > usage.memory_bytes()
            && !(has_original && self.is_short_for(usage))
            && self.free_disk_bytes > usage.memory_bytes().saturating_add(usage.sealed_bytes)
    }
}

impl<'a> Survey<'a> {
    /// From the `reports` of nodes. It has loads only if there is a `usage` for every partition.
    pub(crate) fn new(
        table: &'a Table,
        reports: &BTreeMap<u64, LoadReport>,
        usage: BTreeMap<PartitionId, Usage>,
    ) -> Self {
        // A node without a cluster address is not in the table.
        let serves = |node: u64| table.node(node).is_none_or(|it| it.duty == Duty::Serves);
        let serving = reports.iter().filter(|(node, _)| serves(**node));
        let mut rooms: BTreeMap<u64, NodeRoom> =
            serving.filter_map(|(node, report)| Some((*node, NodeRoom::of(report)?))).collect();
        let is_complete = table.partitions.iter().all(|it| usage.contains_key(&it.id));
        let loads = if is_complete { load::shares(&usage, rooms.len()) } else { Loads::new() };
        let mut copying = BTreeSet::new();
        for partition in &table.partitions {
            for (at, node) in current(partition).enumerate() {
                rooms.entry(node).and_modify(|room| {
                    room.replicas += 1;
                    room.leaders += usize::from(at == 0);
                    room.load += loads.get(&partition.id).copied().unwrap_or(1.0);
                });
            }
            if table.is_made_by_split(partition.id) || is_moving(table, partition) {
                copying.extend(partition.all_replicas().map(|replica| replica.node));
            } else if table.successor(partition.id).is_some() {
                copying.extend(current(partition).take(1));
            }
        }
        Self { table, rooms, usage, loads, copying, slow: BTreeSet::new(), has_grown: false }
    }

    /// Each partition with the nodes on which a replica of it would not fit, or would take the last of the memory.
    pub(crate) fn without_room(&self) -> BTreeSet<(PartitionId, u64)> {
        let mut pairs = BTreeSet::new();
        for (id, usage) in &self.usage {
            let full = self
                .rooms
                .iter()
                .filter(|(_, room)| !room.fits(usage, false) || room.is_short_for(usage));
            pairs.extend(full.map(|(node, _)| (*id, *node)));
        }
        pairs
    }

    /// The nodes for the part that is split off `partition`, its leader first. They have room and are not copying.
    /// An existing copyset adds no messages, so the least loaded nodes form a new one only if one of them is in none, or if
    /// none has room. `None` if the nodes are too few or less spread over zones than the partition's own, or all copysets are copying.
    ///
    /// After a join, overloaded nodes are avoided even if that means waiting or a new copyset: the part would have to move again.
    pub(crate) fn nodes_for(&self, partition: &Partition) -> Option<Vec<u64>> {
        let usage = self.usage.get(&partition.id)?;
        let own: Vec<u64> = current(partition).collect();
        let fits = |node: &u64| {
            self.rooms.get(node).is_some_and(|room| room.fits(usage, own.contains(node)))
        };
        let mut free: Vec<(&u64, &NodeRoom)> = self.rooms.iter().collect();
        free.retain(|(node, _)| !self.copying.contains(*node) && fits(node));
        free.sort_by(|(left, one), (right, other)| {
            let by_speed = self.slow.contains(*left).cmp(&self.slow.contains(*right));
            by_speed.then(one.load.total_cmp(&other.load))
        });
        let mut nodes = self.alternate_zones(free.into_iter().map(|(node, _)| *node));
        nodes.truncate(own.len());
        if nodes.len() < own.len() || !self.is_as_spread(&nodes, &own) {
            return None;
        }
        let avoided = if self.has_grown { self.overloaded() } else { BTreeSet::new() };
        if nodes.iter().any(|node| avoided.contains(node)) && !self.copying.is_subset(&avoided) {
            return None;
        }
        let copysets = self.copysets();
        if nodes.iter().all(|node| copysets.iter().any(|copyset| copyset.contains(node))) {
            let is_suitable = |copyset: &Vec<u64>| {
                copyset.len() == nodes.len()
                    && copyset.iter().all(|node| fits(node) && !self.slow.contains(node))
                    && copyset.iter().all(|node| nodes.contains(node) || !avoided.contains(node))
                    && self.is_as_spread(copyset, &nodes)
            };
            let found = copysets.into_iter().find(is_suitable);
            if let Some(copyset) = found {
                if self.is_copying(&copyset) {
                    return None;
                }
                nodes = copyset;
                nodes.sort_by_key(|node| (self.rooms.get(node).map(|room| room.leaders), *node));
            }
        }
        if nodes.first() == own.first() {
            nodes.rotate_left(1);
        }
        Some(nodes)
    }

    /// The nodes from which balancing would move load away.
    fn overloaded(&self) -> BTreeSet<u64> {
        let mean = self.rooms.values().map(|room| room.load).sum::<f64>() / self.rooms.len() as f64;
        let load_max = mean * (1.0 + TOLERANCE_PERCENT as f64 / 100.0);
        self.rooms.iter().filter(|(_, room)| room.load > load_max).map(|(node, _)| *node).collect()
    }

    fn zone(&self, node: u64) -> &str {
        self.table.node(node).map_or("", |it| it.zone.as_str())
    }

    /// The first of `nodes` in each zone, then the second in each, and so on.
    fn alternate_zones(&self, nodes: impl Iterator<Item = u64>) -> Vec<u64> {
        let mut counts = BTreeMap::<&str, usize>::new();
        let mut ranked = Vec::new();
        for node in nodes {
            let count = counts.entry(self.zone(node)).or_default();
            *count += 1;
            ranked.push((*count, node));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, node)| node).collect()
    }

    /// Whether `nodes` are in as many zones as `others`, and have a majority in one only if those do.
    fn is_as_spread(&self, nodes: &[u64], others: &[u64]) -> bool {
        let zone_count =
            |nodes: &[u64]| nodes.iter().map(|it| self.zone(*it)).collect::<BTreeSet<_>>().len();
        let has_majority = |nodes: &[u64]| zones::majority(self.table, nodes).is_some();
        zone_count(nodes) >= zone_count(others) && (!has_majority(nodes) || has_majority(others))
    }

    /// The nodes of each partition that has series: the least loaded first, and those that are copying last.
    fn copysets(&self) -> Vec<Vec<u64>> {
        let partitions = self.table.partitions.iter().filter(|it| !self.table.is_isolated(it.id));
        let ranked = partitions.map(|partition| {
            let nodes: Vec<u64> = current(partition).collect();
            let rooms = nodes.iter().filter_map(|node| self.rooms.get(node));
            let load: f64 = rooms.map(|room| room.load).sum();
            (self.is_copying(&nodes), load, nodes)
        });
        let mut ranked: Vec<(bool, f64, Vec<u64>)> = ranked.collect();
        ranked.sort_by(|one, other| one.0.cmp(&other.0).then(one.1.total_cmp(&other.1)));
        ranked.into_iter().map(|(_, _, nodes)| nodes).collect()
    }

    fn is_copying(&self, nodes: &[u64]) -> bool {
        nodes.iter().any(|node| self.copying.contains(node))
    }
}

impl Table {
    /// Whether a split that is not complete creates the partition.
    pub(crate) fn is_made_by_split(&self, id: PartitionId) -> bool {
        self.splits.get(&id).is_some_and(|split| split.origin.is_some())
    }
}

/// Whether a replica of `partition` is to leave its node.
pub(super) fn is_moving(table: &Table, partition: &Partition) -> bool {
    !partition.leaving.is_empty() || lasting(table, partition).len() < partition.replicas.len()
}
