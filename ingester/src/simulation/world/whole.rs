//! When a simulated cluster is as it should be.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use head::testing::digest;
use model::{PartitionId, RegionMap};

use super::{Life, World};
use crate::meta::table::{Duty, Partition, Table};
use crate::partitions::LocalPartition;
use crate::simulation::site::Site;

/// Of a partition that has only records.
const ISOLATED_REPLICAS: usize = 5;
/// A new cluster is balanced once its table has not changed for this long.
const BALANCED_AFTER: Duration = Duration::from_secs(3);

impl World<'_> {
    /// What the cluster has agreed on, as far as a node that runs knows.
    pub(super) fn table(&self) -> Table {
        // A table can be large: only the newest is copied.
        let newest = self.sites.iter().max_by_key(|site| site.epoch());
        let ingester = newest.and_then(|site| site.ingester());
        ingester.map(|ingester| ingester.meta().group.machine().table()).unwrap_or_default()
    }

    /// The owners of all series, by the newest table.
    pub(super) fn regions(&self) -> RegionMap {
        let table = self.table();
        RegionMap::new(table.route_epoch, table.regions).expect("each position has one owner")
    }

    /// Waits until no replica is about to move. A cluster is also whole between two moves.
    pub(super) fn await_balance(&mut self) -> turmoil::Result {
        let epoch = Cell::new(0);
        let since = Cell::new(Duration::ZERO);
        Ok(self.until("balance its replicas", |world| {
            let newest = world.table().epoch;
            if epoch.replace(newest) != newest {
                since.set(world.sim.elapsed());
            }
            world.sim.elapsed() >= since.get() + BALANCED_AFTER && world.is_whole()
        })?)
    }

    /// The replicas of one partition, with the places of their nodes. A removed node that keeps running has none.
    pub(super) fn replicas(&self, partition: PartitionId) -> Vec<(usize, LocalPartition)> {
        let of = |site: &Arc<Site>| {
            site.ingester()?.partitions().into_iter().find(|local| local.id == partition)
        };
        let members = self.sites.iter().enumerate().filter(|(at, _)| self.lives[*at] != Life::Gone);
        members.filter_map(|(at, site)| Some((at, of(site)?))).collect()
    }

    /// The nodes that are to have replicas. `None` as long as one that should run does not, or has no place in the
    /// cluster yet.
    fn serving(&self, table: &Table) -> Option<BTreeSet<u64>> {
        let mut serving = BTreeSet::new();
        for (site, life) in self.sites.iter().zip(&self.lives) {
            if matches!(life, Life::Runs | Life::Down) {
                let node = site.ingester()?.host().node();
                let is_serving = table.node(node)?.duty == Duty::Serves;
                serving.extend(is_serving.then_some(node));
            }
        }
        Some(serving)
    }

    /// Whether all nodes run that have not gone, no partition is being split, and each is where it should be.
    pub(super) fn is_whole(&self) -> bool {
        let table = self.table();
        let Some(serving) = self.serving(&table) else { return false };
        let is_splitting = table.splits.values().any(|split| split.origin.is_some());
        let splits: usize = self.sites.iter().map(|site| site.splits()).sum();
        let wanted = self.shape.partitions as usize + splits.saturating_sub(self.regrets);
        !is_splitting
            && table.partitions.len() >= wanted
            && table.partitions.iter().all(|partition| self.is_served(&table, partition, &serving))
    }

    /// Whether a partition is on as many of the nodes that serve as it can be, and on no others; whether these
    /// replicas vote, and one of them leads.
    fn is_served(&self, table: &Table, partition: &Partition, serving: &BTreeSet<u64>) -> bool {
        let nodes: BTreeSet<u64> = partition.replicas.iter().map(|replica| replica.node).collect();
        let has_more = table.is_isolated(partition.id)
            && self.shape.replication >= 3
            && serving.len() >= ISOLATED_REPLICAS;
        let least = if has_more { ISOLATED_REPLICAS } else { 1 };
        let wanted = usize::from(self.shape.replication).max(least).min(serving.len());
        if nodes.len() != wanted || !nodes.is_subset(serving) || !partition.leaving.is_empty() {
            return false;
        }
        let listed: BTreeSet<u64> = partition.replicas.iter().map(|replica| replica.id).collect();
        let replicas = self.replicas(partition.id);
        let ids: BTreeSet<u64> =
            replicas.iter().map(|(_, local)| local.group.id().replica).collect();
        let leader = replicas.iter().find(|(_, local)| local.group.leads());
        leader.is_some_and(|(_, leader)| {
            let members = leader.group.members();
            !members.is_changing && members.voters.keys().eq(&ids) && ids == listed
        })
    }

    /// Whether the cluster is whole, and all replicas of each partition have the same state, which is final. Equal
    /// states alone may all lack the last acknowledged entry, until a new leader has committed its log.
    pub(super) fn agrees(&self) -> bool {
        let leads_and_has_applied = |(_, local): &(usize, LocalPartition)| {
            let status = local.group.status();
            local.group.leads() && status.applied.map(|last| last.index) == status.last_index
        };
        self.is_whole()
            && self.table().partitions.iter().all(|partition| {
                let replicas = self.replicas(partition.id);
                let mut digests = replicas.iter().map(|(_, local)| digest(local.group.machine()));
                let first = digests.next();
                replicas.iter().any(leads_and_has_applied)
                    && digests.all(|digest| Some(digest) == first)
            })
    }
}
