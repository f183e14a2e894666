//! The meta group: who the cluster is, which nodes and partitions it has, and where their replicas live.
//!
//! It is a Raft group like any other, with a replica on every node; its machine is one small table that
//! is written whole by each checkpoint. What follows from the table for everybody else, routes and places,
//! is published after each apply.
//!
//! Invariant: a node id and a replica id are given once and never again, whatever becomes of them; a
//! partition's generation only grows.

pub(crate) mod access;
mod archive;
pub(crate) mod change;
pub(crate) mod clock;
pub(crate) mod command;
pub(crate) mod deletes;
pub(crate) mod ha_pairs;
pub(crate) mod placement;
pub(crate) mod recovery;
mod register;
pub(crate) mod scrapers;
pub(crate) mod splits;
pub(crate) mod table;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use cluster::scrapers::ScraperSchedule;
use cluster::{
    NodeLocation, PartitionReplicas, PartitionRoute, RoutingTable, RoutingTableWatch, Topology,
    TopologyWatch,
};
use consensus::GroupId;
use model::codec::CodecError;
use model::deletes::DeleteList;
use model::machine::{Checkpointed, Machine, PendingCheckpoint};
use model::storage::{Column, PoisonedEntry, StateBatch, StateStore, StorageError};
use model::{PartitionId, RegionMap};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use crate::level::{self, TooOld};
use ha_pairs::HaElections;
use scrapers::ClusterFeature;
use table::{Duty, Node, Table};

pub(crate) use command::MetaCommand;

/// The last byte of the table's key.
const TABLE_TAG: u8 = 0x10;

/// What became of a command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MetaReply {
    /// It changed the table.
    Changed,
    /// It was understood and changed nothing.
    #[default]
    Unchanged,
    /// This build does not know it; a newer one proposed it.
    Unknown,
    /// A node belongs to the cluster now, or did already.
    Enrolled {
        /// Its id.
        node: u64,
        /// Its replica of the meta group.
        replica: u64,
    },
}

/// The meta group's machine.
#[derive(Debug)]
pub(crate) struct Meta {
    state_id: AtomicU64,
    store: Arc<dyn StateStore>,
    table: RwLock<Table>,
    routes: RoutingTableWatch,
    topology: TopologyWatch,
    /// The table's epoch.
    epoch: watch::Sender<u64>,
    /// The epoch of the table on disk.
    stored_epoch: AtomicU64,
    /// The feature level of the table on disk.
    stored_level: AtomicU32,
    /// Epoch and feature level of the last checkpoint, which may not be on disk yet.
    written: Mutex<(u64, u32)>,
}

impl Meta {
    /// The table as the last checkpoint of `state_id` has it. Publishes to `topology`.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(crate) fn restore(
        state_id: u64,
        store: Arc<dyn StateStore>,
        topology: TopologyWatch,
    ) -> Result<Self, StorageError> {
        let table = read_table(state_id, &*store)?;
        let (routes, epoch) =
            (RoutingTableWatch::new(routes(&table)), watch::Sender::new(table.epoch));
        topology.update(|topology| update_places(topology, &table));
        let stored_epoch = AtomicU64::new(table.epoch);
        let (stored_level, written) = (AtomicU32::new(table.level), Mutex::default());
        let (state_id, table) = (AtomicU64::new(state_id), RwLock::new(table));
        Ok(Self {
            state_id,
            store,
            table,
            routes,
            topology,
            epoch,
            stored_epoch,
            stored_level,
            written,
        })
    }

    /// Follows who owns what.
    pub(crate) fn routes(&self) -> RoutingTableWatch {
        self.routes.clone()
    }

    /// The cluster's id.
    pub(crate) fn cluster(&self) -> [u8; 16] {
        self.table.read().cluster
    }

    /// Which gateways scrape.
    pub(crate) fn scrapers(&self) -> ScraperSchedule {
        self.table.read().scrapers.clone()
    }

    /// Which replica of each HA pair is elected.
    pub(crate) fn ha_elections(&self) -> Arc<HaElections> {
        Arc::clone(&self.table.read().ha_elections)
    }

    /// The list of deletes.
    pub(crate) fn deletes(&self) -> Arc<DeleteList> {
        Arc::clone(&self.table.read().deletes)
    }

    /// The table of this moment.
    pub(crate) fn table(&self) -> Table {
        self.table.read().clone()
    }

    /// Reads the table without copying it.
    pub(crate) fn with_table<T>(&self, read: impl FnOnce(&Table) -> T) -> T {
        read(&self.table.read())
    }

    /// Completes each time the table changes; shows its epoch.
    pub(crate) fn epoch(&self) -> watch::Receiver<u64> {
        self.epoch.subscribe()
    }

    /// The epoch of the table that a restart begins with, until it hears of a newer one.
    pub(crate) fn stored_epoch(&self) -> u64 {
        self.stored_epoch.load(Ordering::Relaxed)
    }

    /// A version with a lower feature level than this rejects the data directory.
    pub(crate) fn stored_level(&self) -> u32 {
        self.stored_level.load(Ordering::Acquire)
    }

    /// Whether a replica that answers for its region only since the routes of `answers_since` may answer by
    /// those of `epoch`. `false` also while this node does not know these yet.
    pub(crate) fn has_ended_split(&self, id: PartitionId, epoch: u64, answers_since: u64) -> bool {
        let table = self.table.read();
        table.route_epoch >= epoch && table.ownership_epoch(id) <= answers_since
    }

    /// Whether no partition was ever split, as far as the routes of `epoch` tell, which this node has: then each replica
    /// answers for all of its series.
    pub(crate) fn is_unsplit(&self, epoch: u64) -> bool {
        let table = self.table.read();
        table.route_epoch >= epoch && table.splits.is_empty()
    }

    /// Whether a partition is being made from another one.
    pub(crate) fn is_splitting(&self) -> bool {
        self.table.read().splits.values().any(|split| split.origin.is_some())
    }

    /// Whether the cluster does what belongs to a feature, and whether it was founded to do so.
    pub(crate) fn has_feature(&self, feature: ClusterFeature) -> (bool, bool) {
        let table = self.table.read();
        (table.enabled.contains(&feature), table.is_founded_with(feature))
    }

    /// The partition that `id` still copies.
    pub(crate) fn copied_by(&self, id: PartitionId) -> Option<PartitionId> {
        self.table.read().copied_by(id)
    }

    fn publish(&self, table: &Table, has_new_routes: bool) {
        let previous_epoch = self.routes.current().regions.epoch();
        if has_new_routes {
            self.routes.publish(routes(table));
        }
        self.topology.update(|topology| {
            update_places(topology, table);
            forget_fenced_leaders(topology, table, previous_epoch);
        });
        self.epoch.send_replace(table.epoch);
    }
}

impl Machine for Meta {
    type Reply = MetaReply;

    fn apply(&self, index: u64, payload: &[u8]) -> MetaReply {
        let command = match MetaCommand::decode(payload) {
            Ok(command) => command,
            Err(error) => {
                let (partition, reason) = (GroupId::META_PARTITION, &error.to_string());
                let entry = PoisonedEntry { partition, index, command: payload, reason };
                self.store.keep_poisoned(&entry);
                return MetaReply::Unknown;
            }
        };
        let mut table = self.table.write();
        let (epoch, route_epoch) = (table.epoch, table.route_epoch);
        let reply = change::change(&mut table, command);
        if table.epoch != epoch {
            self.publish(&table, table.route_epoch != route_epoch);
        }
        reply
    }

    fn checkpoint(&self, batch: &mut StateBatch) -> PendingCheckpoint {
        let key = table_key(self.state_id.load(Ordering::Relaxed));
        let table = self.table.read();
        batch.put(Column::Meta, &key, &table.encode(&key));
        *self.written.lock() = (table.epoch, table.level);
        Checkpointed(table.epoch).into()
    }

    fn checkpoint_done(&self, Checkpointed(epoch): Checkpointed) {
        let (written_epoch, level) = *self.written.lock();
        if written_epoch == epoch {
            self.stored_level.fetch_max(level, Ordering::Release);
        }
        self.stored_epoch.fetch_max(epoch, Ordering::Relaxed);
    }

    fn reload(&self, state_id: u64) -> Result<(), StorageError> {
        let new = read_table(state_id, &*self.store)?;
        let mut table = self.table.write();
        self.state_id.store(state_id, Ordering::Relaxed);
        self.stored_epoch.store(new.epoch, Ordering::Relaxed);
        self.stored_level.store(new.level, Ordering::Release);
        *table = new;
        self.publish(&table, true);
        Ok(())
    }
}

/// The table as the last checkpoint of `state_id` has it.
///
/// # Errors
/// When it is damaged, or of a newer version.
pub(crate) fn read_table(state_id: u64, store: &dyn StateStore) -> Result<Table, StorageError> {
    let key = table_key(state_id);
    let Some(value) = store.get(Column::Meta, &key)? else { return Ok(Table::default()) };
    Table::decode(&key, &value).map_err(|error| match error {
        CodecError::Version(version) => {
            let levels = TooOld { node: level::NEWEST, cluster: table::level_of(version) };
            StorageError::TooNew { reason: levels.to_string() }
        }
        error => StorageError::Damaged {
            what: "the meta group's table".to_owned(),
            reason: error.to_string(),
        },
    })
}

fn routes(table: &Table) -> RoutingTable {
    let regions = RegionMap::new(table.route_epoch, table.regions.clone());
    let partitions = table
        .partitions
        .iter()
        .filter(|known| table.copied_by(known.id).is_none())
        .map(|known| PartitionRoute { id: known.id, generation: known.generation })
        .collect();
    RoutingTable { regions: regions.unwrap_or_else(|| RegionMap::even(0, 1)), partitions }
}

/// Who leads a partition is not in the table, and stays what it was.
fn update_places(topology: &mut Topology, table: &Table) {
    for node in &table.nodes {
        if is_reached(node, table) {
            let place = NodeLocation { address: node.address.clone(), zone: node.zone.clone() };
            topology.nodes.insert(node.id, place);
        } else {
            topology.nodes.remove(&node.id);
        }
    }
    let before = std::mem::take(&mut topology.partitions);
    let partitions = table.partitions.iter().map(|partition| {
        let (id, before) = (partition.id, before.iter().find(|place| place.id == partition.id));
        let (leader, term) = before.map_or((None, 0), |place| (place.leader, place.term));
        let nodes = partition.all_replicas().map(|replica| replica.node).collect();
        PartitionReplicas { id, leader, term, nodes }
    });
    topology.partitions = partitions.collect();
    topology.archive.clone_from(&table.archive);
    topology.scrapers.clone_from(&table.scrapers);
    topology.has_recovered_partition = table.awaits_copies();
}

/// Forgets the leaders of the partitions that were fenced or resumed after the routes of `previous_epoch`. The old group's
/// terms may be higher than the new one's.
fn forget_fenced_leaders(topology: &mut Topology, table: &Table, previous_epoch: u64) {
    for place in &mut topology.partitions {
        if table.recoveries.get(&place.id).is_some_and(|it| it.epoch > previous_epoch) {
            place.leader = None;
            place.term = 0;
        }
    }
}

/// Whether others should know where `node` is. One that was given up may be alive, and lead partitions: until they have
/// left it, nobody else takes their writes.
fn is_reached(node: &Node, table: &Table) -> bool {
    if table.is_lost(node.id) {
        return false;
    }
    let takes_its_place = |other: &Node| other.duty != Duty::Gone && other.address == node.address;
    node.duty != Duty::Gone
        || table.has_replicas_on(node.id) && !table.nodes.iter().any(takes_its_place)
}

fn table_key(state_id: u64) -> [u8; 9] {
    let mut key = [TABLE_TAG; 9];
    key[..8].copy_from_slice(&state_id.to_be_bytes());
    key
}

pub(crate) fn count16(len: usize) -> [u8; 2] {
    u16::try_from(len).unwrap_or(u16::MAX).to_le_bytes()
}

#[cfg(test)]
mod tests;
