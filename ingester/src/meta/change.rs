//! What each command makes of the table. A function of both, so that every replica arrives at the same.

use consensus::FIRST_NODE;
use model::machine::ReplicaLocation;
use model::{Cut, PartitionId, RegionMap};

use super::MetaReply;
use super::command::MetaCommand;
use super::table::{Duty, META_REPLICA, Node, Partition, Table};
use crate::planted::{self, Bug};

/// Whose life the change touches.
pub(crate) enum Change {
    /// Nothing is different.
    None,
    /// Nodes or replicas.
    Topology,
    /// Where series belong, or what refs mean.
    RoutingTable,
}

/// Applies `command`.
pub(crate) fn change(table: &mut Table, command: MetaCommand) -> MetaReply {
    if table.conflicts_with_recovery(&command) {
        return MetaReply::Unchanged;
    }
    let made = match command {
        MetaCommand::Enrol { ident, address, zone, level } => {
            return enrol(table, ident, address, zone, level);
        }
        MetaCommand::Bootstrap { cluster, placement, level } => {
            bootstrap(table, cluster, &placement, level)
        }
        MetaCommand::RaiseGeneration { partition } => raise_generation(table, partition, None),
        MetaCommand::RaiseGenerationFrom { partition, from } => {
            raise_generation(table, partition, Some(from))
        }
        MetaCommand::Locate { node, address, zone } => locate(table, node, address, zone),
        MetaCommand::Place { partition, nodes } => place(table, partition, &nodes),
        MetaCommand::ConfirmReplicas { partition, replicas } => {
            confirm_replicas(table, partition, &replicas)
        }
        MetaCommand::Assign { node, duty } => {
            let known = table.nodes.iter_mut().find(|known| known.id == node && known.duty != duty);
            known.map_or(Change::None, |known| {
                known.duty = duty;
                Change::Topology
            })
        }
        MetaCommand::Replicate { replication } if table.replication != replication => {
            table.replication = replication;
            Change::Topology
        }
        MetaCommand::Replicate { .. } => Change::None,
        MetaCommand::Survive { cluster, node } => survive(table, cluster, node),
        MetaCommand::Split { partition, nodes } => table.split(partition, &nodes, Cut::Slots),
        MetaCommand::SplitAtKey { partition, nodes, key } => {
            table.split(partition, &nodes, Cut::Key(key))
        }
        MetaCommand::Reclaim { partition, newest } => table.reclaim(partition, newest),
        MetaCommand::AssignSlots { partition } => table.assign_slots(partition),
        MetaCommand::Replace { partition, replica } => replace(table, partition, replica),
        MetaCommand::Raise { level, nodes } => raise(table, level, &nodes),
        MetaCommand::FoundArchive { location } => table.found_archive(location),
        MetaCommand::MoveArchive { url } => table.move_archive(url),
        MetaCommand::SwitchArchive { version } => table.switch_archive(version),
        MetaCommand::GiveUpArchive { version } => table.give_up_archive(version),
        MetaCommand::ReturnArchive { version, node } => table.return_archive(version, node),
        MetaCommand::ReleaseArchive => table.release_archive(),
        MetaCommand::BeginRestore { lineage } => table.begin_restore(lineage),
        MetaCommand::EndRestore => table.end_restore(),
        MetaCommand::SetDrill { is_drill } => table.set_drill(is_drill),
        MetaCommand::SetDeletes { basis, list } => table.set_deletes(basis, list),
        MetaCommand::Enable { feature } => table.enable(feature),
        MetaCommand::ScheduleScrapers { lists } => table.schedule_scrapers(lists),
        MetaCommand::ElectHaReplicas { elections, forgotten } => {
            table.elect_ha_replicas(elections, &forgotten)
        }
        MetaCommand::RemoveLost { nodes, staying, partitions } => {
            table.remove_lost(&nodes, &staying, &partitions)
        }
        MetaCommand::ResumePartition(resumption) => table.resume_partition(resumption),
        MetaCommand::EndRecovery { partition, epoch } => table.end_recovery(partition, epoch),
        MetaCommand::RecordEmpty { partition, now_ms } => table.record_empty(partition, now_ms),
    };
    table.end_recoveries_without_copies();
    table.made(&made)
}

fn bootstrap(table: &mut Table, cluster: [u8; 16], placement: &[Vec<u64>], level: u32) -> Change {
    if !table.partitions.is_empty() {
        return Change::None;
    }
    (table.cluster, table.founder_level) = (cluster, level);
    for (id, nodes) in (0..).zip(placement) {
        let replicas = nodes.iter().map(|node| table.replica_on(*node)).collect();
        let (id, leaving) = (PartitionId(id), Vec::new());
        table.partitions.push(Partition { id, generation: 1, replicas, leaving });
    }
    let count = u32::try_from(placement.len()).unwrap_or(u32::MAX);
    table.regions.clone_from(RegionMap::even(1, count).regions());
    Change::RoutingTable
}

fn enrol(
    table: &mut Table,
    ident: [u8; 16],
    address: String,
    zone: String,
    level: u32,
) -> MetaReply {
    let is_it = |known: &&Node| {
        known.ident == ident || planted::has(Bug::OldIdsAgain) && known.address == address
    };
    if let Some(known) = table.nodes.iter().find(is_it) {
        return MetaReply::Enrolled { node: known.id, replica: known.meta_replica };
    }
    if level < table.level {
        return MetaReply::Unchanged;
    }
    for before in table.nodes.iter_mut().filter(|known| known.address == address) {
        before.duty = Duty::Gone;
    }
    let node = table.next_node;
    table.next_node += 1;
    let replica = table.replica_on(node).id;
    let duty = Duty::Serves;
    table.nodes.push(Node { id: node, ident, meta_replica: replica, duty, address, zone });
    table.made(&Change::Topology);
    MetaReply::Enrolled { node, replica }
}

fn raise_generation(table: &mut Table, id: PartitionId, from: Option<u64>) -> Change {
    let Some(partition) = table.partition_mut(id) else { return Change::None };
    if from.is_some_and(|from| from != partition.generation) {
        return Change::None;
    }
    partition.generation += 1;
    Change::RoutingTable
}

fn raise(table: &mut Table, level: u32, nodes: &[u64]) -> Change {
    let has_it = |node: &Node| node.duty == Duty::Gone || nodes.contains(&node.id);
    if table.level >= level || !table.nodes.iter().all(has_it) {
        return Change::None;
    }
    table.level = level;
    Change::Topology
}

fn locate(table: &mut Table, id: u64, address: String, zone: String) -> Change {
    if let Some(node) = table.nodes.iter_mut().find(|known| known.id == id) {
        if node.address == address && node.zone == zone {
            return Change::None;
        }
        (node.address, node.zone) = (address, zone);
        return Change::Topology;
    }
    // The founder was there before there was a list of nodes; everybody else was enrolled.
    if id != FIRST_NODE {
        return Change::None;
    }
    let (ident, duty) = ([0; 16], Duty::Serves);
    table.nodes.insert(0, Node { id, ident, meta_replica: META_REPLICA, duty, address, zone });
    Change::Topology
}

fn place(table: &mut Table, id: PartitionId, nodes: &[u64]) -> Change {
    let Some(at) = table.partitions.iter().position(|known| known.id == id) else {
        return Change::None;
    };
    let before = table.partitions[at].replicas.clone();
    if nodes.is_empty() || !table.partitions[at].leaving.is_empty() {
        return Change::None;
    }
    if table.copied_by(id).is_some() {
        return copy_anew(table, at, nodes);
    }
    let stays = |node: &u64| before.iter().find(|replica| replica.node == *node).copied();
    let after: Vec<ReplicaLocation> =
        nodes.iter().map(|node| stays(node).unwrap_or_else(|| table.replica_on(*node))).collect();
    if after == before {
        return Change::None;
    }
    let leaving = before.into_iter().filter(|replica| !after.contains(replica)).collect();
    let partition = &mut table.partitions[at];
    (partition.replicas, partition.leaving) = (after, leaving);
    Change::Topology
}

/// What a copy has is not worth a move, nor may some of it be used without the rest: all replicas begin anew.
fn copy_anew(table: &mut Table, at: usize, nodes: &[u64]) -> Change {
    let replicas = nodes.iter().map(|node| table.replica_on(*node)).collect();
    table.partitions[at].replicas = replicas;
    Change::Topology
}

/// The old replica stays listed until the group has let it go, and so does what it has on disk.
fn replace(table: &mut Table, id: PartitionId, replica: u64) -> Change {
    let Some(at) = table.partitions.iter().position(|known| known.id == id) else {
        return Change::None;
    };
    let Partition { replicas, leaving, .. } = &table.partitions[at];
    let place = replicas.iter().position(|known| known.id == replica);
    if place.is_some() && table.copied_by(id).is_some() {
        let nodes: Vec<u64> = replicas.iter().map(|known| known.node).collect();
        return copy_anew(table, at, &nodes);
    }
    let Some(place) = place.filter(|_| replicas.len() > 1 && leaving.is_empty()) else {
        return Change::None;
    };
    let before = replicas[place];
    let after = table.replica_on(before.node);
    let partition = &mut table.partitions[at];
    partition.replicas[place] = after;
    partition.leaving.push(before);
    Change::Topology
}

fn confirm_replicas(table: &mut Table, id: PartitionId, replicas: &[u64]) -> Change {
    let Some(partition) = table.partition_mut(id) else { return Change::None };
    let mut wanted: Vec<u64> = partition.replicas.iter().map(|replica| replica.id).collect();
    wanted.sort_unstable();
    if wanted != replicas {
        return Change::None;
    }
    let has_left = !std::mem::take(&mut partition.leaving).is_empty();
    match table.copied_by(id) {
        Some(_) => table.copied(id),
        None if has_left => Change::Topology,
        None => Change::None,
    }
}

/// Partitions that the node has no replica of begin anew. What others have acknowledged, and the refs that
/// they have given out, may be lost.
fn survive(table: &mut Table, cluster: [u8; 16], node: u64) -> Change {
    let before = std::mem::replace(&mut table.cluster, cluster);
    table.keep_archive_of(before);
    table.call_off_copies();
    table.end_recoveries_for_survivor(node);
    for other in table.nodes.iter_mut().filter(|other| other.id != node) {
        other.duty = Duty::Gone;
    }
    for at in 0..table.partitions.len() {
        let own = table.partitions[at].replica_on(node);
        let replica = own.map_or_else(|| table.replica_on(node), |id| ReplicaLocation { id, node });
        let partition = &mut table.partitions[at];
        (partition.replicas, partition.leaving) = (vec![replica], Vec::new());
        partition.generation += 1;
    }
    Change::RoutingTable
}

impl Table {
    pub(super) fn partition_mut(&mut self, id: PartitionId) -> Option<&mut Partition> {
        self.partitions.iter_mut().find(|known| known.id == id)
    }

    /// A new replica on `node`.
    pub(crate) fn replica_on(&mut self, node: u64) -> ReplicaLocation {
        let id = self.next_replica;
        self.next_replica += 1;
        ReplicaLocation { id, node }
    }

    fn made(&mut self, change: &Change) -> MetaReply {
        match change {
            Change::None => return MetaReply::Unchanged,
            Change::Topology => self.epoch += 1,
            Change::RoutingTable => {
                self.epoch += 1;
                self.route_epoch = self.epoch;
            }
        }
        MetaReply::Changed
    }
}
