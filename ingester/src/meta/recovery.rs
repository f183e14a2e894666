//! The table's part in recovering a partition that has lost its quorum.
//!
//! ```text
//!  RemoveLost       the partition is fenced: every member closes its replicas, and reports their last entries
//!  ResumePartition  the furthest replica continues as the only voter, and the other survivors are replaced
//!  EndRecovery      its leader has made orphans of the recovery copies
//! ```
//!
//! Invariant: each fence is resumed at most once, and no other replica from before it is ever opened again, unless a later
//! recovery chooses it. "Lost partitions" in `docs/internals/decisions/recovery.md` has the whole argument.

use std::collections::BTreeSet;

use cluster::ArchiveLocation;
use model::PartitionId;
use model::codec::{CodecError, FieldReader};
use model::machine::ReplicaLocation;

use super::change::Change;
use super::command::{MetaCommand, put_ids, take_ids};
use super::count16;
use super::table::{Duty, Partition, Table};
use crate::level;

/// The fewest voters of which one may fail.
const TOLERANT_VOTERS: usize = 3;
/// The status reports a loss for this long.
const REPORT_DURATION_MS: i64 = 24 * 3_600_000;

/// The last recovery of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionRecovery {
    pub(crate) stage: RecoveryStage,
    /// The epoch of the routes that have fenced or resumed it, whichever came last; 0 if it was never fenced.
    pub(crate) epoch: u64,
    /// The time of the survivors' newest sample; `None` if they had none, or it is unknown.
    pub(crate) newest_ms: Option<i64>,
    /// The last entry that was kept; an upper bound while it is fenced.
    pub(crate) last_index: u64,
    /// The time of the resumption; 0 while it is fenced.
    pub(crate) resumed_ms: i64,
}

/// The progress of a recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecoveryStage {
    /// No replica may run.
    Fenced,
    /// The partition serves, but must not supersede its recovery copies.
    AwaitsCopies,
    /// Only the record of the loss remains.
    Ended,
}

/// A partition to fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LostPartition {
    pub(crate) id: PartitionId,
    /// As [`PartitionRecovery::newest_ms`].
    pub(crate) newest_ms: Option<i64>,
}

/// The replica from which a fenced partition continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Resumption {
    pub(crate) partition: PartitionId,
    /// The epoch of the fence.
    pub(crate) epoch: u64,
    pub(crate) replica: u64,
    /// The replica's last entry before it took over; 0 if it was empty.
    pub(crate) last_index: u64,
    /// The proposer's time.
    pub(crate) now_ms: i64,
}

impl Table {
    /// Whether an operator has confirmed that `node` is permanently stopped.
    pub(crate) fn is_lost(&self, node: u64) -> bool {
        self.lost_nodes.contains(&node)
    }

    /// Whether all replicas of the partition must stay closed.
    pub(crate) fn is_fenced(&self, id: PartitionId) -> bool {
        self.fence_epoch(id).is_some()
    }

    /// The epoch at which the partition was fenced, while it is.
    pub(crate) fn fence_epoch(&self, id: PartitionId) -> Option<u64> {
        self.recoveries.get(&id).filter(|it| it.stage == RecoveryStage::Fenced).map(|it| it.epoch)
    }

    /// The last time that a recovery has emptied the partition, or one from which it may have been split. The table keeps no
    /// origins of finished splits, so every lower ID counts as a possible origin.
    pub(crate) fn emptied_ms(&self, id: PartitionId) -> Option<i64> {
        let first = if self.splits.contains_key(&id) { PartitionId(0) } else { id };
        let emptied = self.recoveries.range(first..=id).filter(|(_, it)| it.last_index == 0);
        emptied.map(|(_, it)| it.resumed_ms).max()
    }

    /// Whether a recovered partition serves, and its recovery has not ended.
    pub(crate) fn awaits_copies(&self) -> bool {
        self.recoveries.values().any(|it| it.stage == RecoveryStage::AwaitsCopies)
    }

    /// Whether any partition was ever fenced.
    pub(crate) fn has_fenced_any(&self) -> bool {
        self.recoveries.values().any(|it| it.epoch > 0)
    }

    /// Whether `command` would change a fenced partition, or use a lost node again.
    pub(super) fn conflicts_with_recovery(&self, command: &MetaCommand) -> bool {
        match command {
            MetaCommand::Assign { node, .. } | MetaCommand::Locate { node, .. } => {
                self.is_lost(*node)
            }
            MetaCommand::Place { partition, nodes } => {
                let known = self.partition(*partition);
                let is_new = |node: u64| known.and_then(|it| it.replica_on(node)).is_none();
                self.is_fenced(*partition)
                    || nodes.iter().any(|it| self.is_lost(*it) && is_new(*it))
            }
            MetaCommand::Split { partition, nodes }
            | MetaCommand::SplitAtKey { partition, nodes, .. } => {
                self.is_fenced(*partition) || nodes.iter().any(|node| self.is_lost(*node))
            }
            MetaCommand::Replace { partition, .. }
            | MetaCommand::ConfirmReplicas { partition, .. }
            | MetaCommand::RaiseGeneration { partition }
            | MetaCommand::RaiseGenerationFrom { partition, .. } => self.is_fenced(*partition),
            _ => false,
        }
    }

    pub(super) fn remove_lost(
        &mut self,
        nodes: &[u64],
        staying: &[u64],
        partitions: &[LostPartition],
    ) -> Change {
        // The proposer has checked the feature level of exactly the staying nodes.
        let checked: BTreeSet<u64> = staying.iter().copied().collect();
        let others = self.members().map(|node| node.id).filter(|id| !nodes.contains(id));
        if checked.is_empty()
            || !others.eq(checked)
            || nodes.iter().any(|id| self.node(*id).is_none())
        {
            return Change::None;
        }
        let has_new_loss = nodes.iter().any(|node| !self.is_lost(*node));
        self.lost_nodes.extend(nodes);
        let fences: Vec<LostPartition> =
            self.partitions.iter().filter_map(|it| self.fence_for(it, partitions)).collect();
        if !has_new_loss && fences.iter().all(|it| self.is_fenced(it.id)) {
            return Change::None;
        }
        self.level = self.level.max(level::PARTITION_RECOVERY);
        for node in self.nodes.iter_mut().filter(|node| nodes.contains(&node.id)) {
            node.duty = Duty::Gone;
        }
        for lost in fences {
            self.fence(lost);
        }
        let copies = self.partitions.iter().filter(|it| self.copied_by(it.id).is_some());
        let broken: Vec<PartitionId> =
            copies.filter(|it| self.has_lost_replica(it)).map(|it| it.id).collect();
        for id in broken {
            self.call_off(id);
        }
        Change::RoutingTable
    }

    fn has_lost_replica(&self, partition: &Partition) -> bool {
        partition.all_replicas().any(|replica| self.is_lost(replica.node))
    }

    /// A fenced partition is fenced again, because the reports for its fence say nothing about the newly lost nodes.
    fn fence_for(&self, partition: &Partition, named: &[LostPartition]) -> Option<LostPartition> {
        let id = partition.id;
        if self.is_fenced(id) {
            // Closed replicas report no time, and the recorded one may be that of a replica which is lost now.
            let recorded_ms = self.recoveries.get(&id)?.newest_ms;
            let newest_ms = recorded_ms.filter(|_| !self.has_lost_replica(partition));
            return Some(LostPartition { id, newest_ms });
        }
        let named = named.iter().find(|it| it.id == id).copied();
        named.filter(|_| self.copied_by(id).is_none() && self.has_lost_replica(partition))
    }

    fn fence(&mut self, LostPartition { id, newest_ms }: LostPartition) {
        let Some(partition) = self.partition(id) else { return };
        let mut survivors = self.survivors(partition);
        if let Some((copy, _)) = self.successor(id).filter(|(_, origin)| !origin.is_copied) {
            if survivors.is_empty() {
                // They are learners of this partition's group, and stored under its ID.
                survivors = self.survivors(copy);
            }
            let copy = copy.id;
            self.call_off(copy);
        }
        self.add_replicas(&mut survivors, 1);
        self.begin_generation(id, survivors, Vec::new());
        // The new record must cover the loss of the one that it replaces, while that is being restored or reported.
        let previous = self.recoveries.get(&id).copied();
        let unfinished = previous.filter(|it| it.stage != RecoveryStage::Ended);
        let recent = previous
            .filter(|it| newest_ms < Some(it.resumed_ms.saturating_add(REPORT_DURATION_MS)));
        let recovery = PartitionRecovery {
            stage: RecoveryStage::Fenced,
            epoch: self.epoch + 1,
            newest_ms: unfinished.or(recent).map_or(newest_ms, |it| it.newest_ms.min(newest_ms)),
            last_index: unfinished.map_or(u64::MAX, |it| it.last_index),
            resumed_ms: 0,
        };
        self.recoveries.insert(id, recovery);
    }

    fn survivors(&self, partition: &Partition) -> Vec<ReplicaLocation> {
        partition.all_replicas().filter(|it| !self.is_lost(it.node)).copied().collect()
    }

    /// Adds new replicas on the least used members, until there are `count` or every member has one.
    fn add_replicas(&mut self, replicas: &mut Vec<ReplicaLocation>, count: usize) {
        let held = |node: u64| self.partitions.iter().filter_map(|it| it.replica_on(node)).count();
        let free = self.members().filter(|node| replicas.iter().all(|it| it.node != node.id));
        let ranked: BTreeSet<(bool, usize, u64)> =
            free.map(|node| (node.duty == Duty::Drains, held(node.id), node.id)).collect();
        for (.., node) in ranked.into_iter().take(count.saturating_sub(replicas.len())) {
            replicas.push(self.replica_on(node));
        }
    }

    fn begin_generation(
        &mut self,
        id: PartitionId,
        replicas: Vec<ReplicaLocation>,
        leaving: Vec<ReplicaLocation>,
    ) {
        if let Some(partition) = self.partition_mut(id) {
            *partition = Partition { id, generation: partition.generation + 1, replicas, leaving };
        }
    }

    pub(super) fn resume_partition(&mut self, resumption: Resumption) -> Change {
        let Resumption { partition: id, epoch, replica, last_index, now_ms } = resumption;
        let fenced = self.partition(id).filter(|_| self.fence_epoch(id) == Some(epoch));
        let mut leaving = fenced.map(|it| self.survivors(it)).unwrap_or_default();
        let Some(at) = leaving.iter().position(|it| it.id == replica) else { return Change::None };
        let mut replicas = vec![leaving.remove(at)];
        // Only a new replica on the same node keeps an old one closed, and a forgotten node gets none.
        leaving.retain(|old| self.members().any(|node| node.id == old.node));
        for old in &leaving {
            if replicas.iter().all(|it| it.node != old.node) {
                replicas.push(self.replica_on(old.node));
            }
        }
        if !leaving.is_empty() {
            // The placement cannot change until these vote, so that must be possible if one of them fails.
            self.add_replicas(&mut replicas, TOLERANT_VOTERS);
        }
        self.begin_generation(id, replicas, leaving);
        // A survivor that lacks the start of a confirmed split would accept writes that the end of the split drops.
        if let Some(successor) = self.successor(id).map(|(new, _)| new.id) {
            self.assign_slots(successor);
        }
        let recorded = self.recoveries.get(&id);
        let newest_ms = recorded.and_then(|it| it.newest_ms);
        let last_index = recorded.map_or(last_index, |it| it.last_index.min(last_index));
        let recovery = PartitionRecovery {
            stage: RecoveryStage::AwaitsCopies,
            epoch: self.epoch + 1,
            newest_ms: newest_ms.filter(|_| last_index > 0),
            last_index,
            resumed_ms: now_ms,
        };
        self.recoveries.insert(id, recovery);
        Change::RoutingTable
    }

    pub(super) fn end_recovery(&mut self, id: PartitionId, epoch: u64) -> Change {
        match self.recoveries.get_mut(&id) {
            Some(recovery)
                if recovery.stage == RecoveryStage::AwaitsCopies && recovery.epoch == epoch =>
            {
                recovery.stage = RecoveryStage::Ended;
                Change::Topology
            }
            _ => Change::None,
        }
    }

    /// Only an archive at a URL has recovery copies to wait for.
    pub(super) fn end_recoveries_without_copies(&mut self) {
        let has_copies = matches!(self.archive.location, Some(ArchiveLocation::Url(_)));
        for recovery in self.recoveries.values_mut() {
            if !has_copies && recovery.stage == RecoveryStage::AwaitsCopies {
                recovery.stage = RecoveryStage::Ended;
            }
        }
    }

    /// `varve cluster recover` takes over every group on `node`, and protects the copies itself.
    pub(super) fn end_recoveries_for_survivor(&mut self, node: u64) {
        self.lost_nodes.remove(&node);
        self.recoveries.values_mut().for_each(|recovery| recovery.stage = RecoveryStage::Ended);
    }

    /// The record serves the status, and reads of archived days. Nothing is fenced, so its epoch does not advance.
    pub(super) fn record_empty(&mut self, id: PartitionId, now_ms: i64) -> Change {
        // Version 0.4.0 would apply a separate `Raise`, and then store a table that no version can read.
        self.level = self.level.max(level::PARTITION_RECOVERY);
        let recovery = PartitionRecovery {
            stage: RecoveryStage::Ended,
            epoch: self.recoveries.get(&id).map_or(0, |it| it.epoch),
            newest_ms: None,
            last_index: 0,
            resumed_ms: now_ms,
        };
        self.recoveries.insert(id, recovery);
        Change::Topology
    }

    /// Appends the lost nodes and the recoveries.
    pub(super) fn put_recoveries(&self, out: &mut Vec<u8>) {
        let lost_nodes: Vec<u64> = self.lost_nodes.iter().copied().collect();
        put_ids(out, &lost_nodes);
        out.extend_from_slice(&count16(self.recoveries.len()));
        for (id, recovery) in &self.recoveries {
            LostPartition { id: *id, newest_ms: recovery.newest_ms }.put(out);
            out.push(match recovery.stage {
                RecoveryStage::Fenced => 0,
                RecoveryStage::AwaitsCopies => 1,
                RecoveryStage::Ended => 2,
            });
            out.extend_from_slice(&recovery.epoch.to_le_bytes());
            out.extend_from_slice(&recovery.last_index.to_le_bytes());
            out.extend_from_slice(&recovery.resumed_ms.to_le_bytes());
        }
    }

    pub(super) fn take_recoveries(
        &mut self,
        fields: &mut FieldReader<'_>,
    ) -> Result<(), CodecError> {
        self.lost_nodes = take_ids(fields)?.into_iter().collect();
        for _ in 0..fields.u16()? {
            let LostPartition { id, newest_ms } = LostPartition::take(fields)?;
            let stage = match fields.u8()? {
                0 => RecoveryStage::Fenced,
                1 => RecoveryStage::AwaitsCopies,
                2 => RecoveryStage::Ended,
                other => return Err(CodecError::Kind(other)),
            };
            let recovery = PartitionRecovery {
                stage,
                epoch: fields.u64()?,
                newest_ms,
                last_index: fields.u64()?,
                resumed_ms: fields.i64()?,
            };
            self.recoveries.insert(id, recovery);
        }
        Ok(())
    }
}

impl LostPartition {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.0.to_le_bytes());
        out.extend_from_slice(&self.newest_ms.unwrap_or(i64::MIN).to_le_bytes());
    }

    fn take(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let id = PartitionId(fields.u32()?);
        let newest_ms = fields.i64()?;
        Ok(Self { id, newest_ms: (newest_ms != i64::MIN).then_some(newest_ms) })
    }
}

impl Resumption {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.partition.0.to_le_bytes());
        for number in [self.epoch, self.replica, self.last_index] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&self.now_ms.to_le_bytes());
    }

    pub(super) fn take(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        Ok(Self {
            partition: PartitionId(fields.u32()?),
            epoch: fields.u64()?,
            replica: fields.u64()?,
            last_index: fields.u64()?,
            now_ms: fields.i64()?,
        })
    }
}

/// Appends the fields of [`MetaCommand::RemoveLost`].
pub(super) fn put_removal(
    out: &mut Vec<u8>,
    nodes: &[u64],
    staying: &[u64],
    partitions: &[LostPartition],
) {
    put_ids(out, nodes);
    put_ids(out, staying);
    out.extend_from_slice(&count16(partitions.len()));
    partitions.iter().for_each(|partition| partition.put(out));
}

pub(super) fn take_removal(fields: &mut FieldReader<'_>) -> Result<MetaCommand, CodecError> {
    let nodes = take_ids(fields)?;
    let staying = take_ids(fields)?;
    let count = fields.u16()?;
    let partitions = (0..count).map(|_| LostPartition::take(fields)).collect::<Result<_, _>>()?;
    Ok(MetaCommand::RemoveLost { nodes, staying, partitions })
}

pub(super) fn put_empty(out: &mut Vec<u8>, partition: PartitionId, now_ms: i64) {
    out.extend_from_slice(&partition.0.to_le_bytes());
    out.extend_from_slice(&now_ms.to_le_bytes());
}

pub(super) fn take_empty(fields: &mut FieldReader<'_>) -> Result<MetaCommand, CodecError> {
    Ok(MetaCommand::RecordEmpty { partition: PartitionId(fields.u32()?), now_ms: fields.i64()? })
}

#[cfg(test)]
mod tests;
