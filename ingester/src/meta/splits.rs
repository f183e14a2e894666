//! Who has which series while a partition is split, and after: see [`head::split`].
//!
//! ```text
//!  Split[AtKey]     a new partition is listed; its replicas copy what the old one has
//!  ConfirmReplicas  they have it, and vote: readers ask both, and each answers for its part of the region
//!  AssignSlots      the old one has let the upper part go: the new one takes writes for it
//! ```

use std::collections::BTreeMap;

use archive::copies::lineage;
use archive::restore::first_generation;
use cluster::client::records::RECORDS_PARTITION;
use model::codec::{CodecError, FieldReader};
use model::{Cut, Key, PartitionId, Region};

use crate::level;
use crate::meta::change::Change;
use crate::meta::table::{Partition, Table};

/// What the table says of a partition that has not had the same region since the cluster began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SplitState {
    /// By these routes, and by newer ones, the partition answers only for the series of its region.
    pub(crate) epoch: u64,
    /// Where it comes from, until it owns a region.
    pub(crate) origin: Option<SplitOrigin>,
}

/// A partition that another one is made from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SplitOrigin {
    /// Which.
    pub(crate) partition: PartitionId,
    /// Where its region is divided.
    pub(crate) cut: Cut,
    /// Whether everything is copied. There is no way back from here.
    pub(crate) is_copied: bool,
}

impl Table {
    /// The partition that `id` still copies.
    pub(crate) fn copied_by(&self, id: PartitionId) -> Option<PartitionId> {
        let origin = self.splits.get(&id)?.origin?;
        (!origin.is_copied).then_some(origin.partition)
    }

    /// The partition that is being made from `id`.
    pub(crate) fn successor(&self, id: PartitionId) -> Option<(&Partition, SplitOrigin)> {
        let is_of = |split: &SplitState| split.origin.filter(|origin| origin.partition == id);
        let (new, origin) =
            self.splits.iter().find_map(|(new, split)| Some((*new, is_of(split)?)))?;
        Some((self.partition(new)?, origin))
    }

    /// From which routes on the partition answers only for its region.
    pub(crate) fn ownership_epoch(&self, id: PartitionId) -> u64 {
        self.splits.get(&id).map_or(0, |split| split.epoch)
    }

    /// The region for which the partition answers reads by the newest routes.
    pub(crate) fn region_of(&self, id: PartitionId) -> Region {
        if let Some(origin) = self.splits.get(&id).and_then(|split| split.origin) {
            return self.parts(origin).1;
        }
        match self.successor(id) {
            Some((_, origin)) if origin.is_copied => self.parts(origin).0,
            _ => self.regions.get(&id).cloned().unwrap_or_default(),
        }
    }

    /// What the old partition keeps, and what the new one gets.
    fn parts(&self, origin: SplitOrigin) -> (Region, Region) {
        self.regions.get(&origin.partition).and_then(|it| it.split(origin.cut)).unwrap_or_default()
    }

    /// Whether `id` is the partition of the records, and has given away all keys but 0. It is not split again.
    pub(crate) fn is_isolated(&self, id: PartitionId) -> bool {
        let keys = self.regions.get(&id).and_then(Region::keys);
        id == RECORDS_PARTITION && keys.is_some_and(|keys| keys.last == Key(0))
    }

    /// Lists a new partition that is to get the part of `id` above `cut`, on `nodes`; without any, calls that off.
    pub(crate) fn split(&mut self, id: PartitionId, nodes: &[u64], cut: Cut) -> Change {
        let successor = self.successor(id).map(|(new, origin)| (new.id, origin.is_copied));
        if nodes.is_empty() {
            let Some((new, false)) = successor else { return Change::None };
            self.call_off(new);
            return Change::Topology;
        }
        let is_whole = self.splits.get(&id).is_none_or(|split| split.origin.is_none());
        let last = self.partitions.last().map(|last| last.id);
        let Some(PartitionId(last)) = last.filter(|_| successor.is_none() && is_whole) else {
            return Change::None;
        };
        let is_allowed = (cut == Cut::Slots || self.scales()) && !self.is_isolated(id);
        if !is_allowed || self.region_of(id).split(cut).is_none() {
            return Change::None;
        }
        // Logs from before there were levels have no `Raise`.
        self.level = self.level.max(level::SPLITS);
        let replicas = nodes.iter().map(|node| self.replica_on(*node)).collect();
        let (new, leaving) = (PartitionId(last + 1), Vec::new());
        let generation =
            self.partitions.first().map_or(1, |it| first_generation(lineage(it.generation)));
        self.partitions.push(Partition { id: new, generation, replicas, leaving });
        // Newer than whatever the partition that it copies has let go before.
        let origin = Some(SplitOrigin { partition: id, cut, is_copied: false });
        self.splits.insert(new, SplitState { epoch: self.epoch + 1, origin });
        Change::Topology
    }

    /// Gives up every partition that does not have all that it copies.
    pub(crate) fn call_off_copies(&mut self) {
        let ids: Vec<PartitionId> = self.partitions.iter().map(|partition| partition.id).collect();
        for id in ids {
            if self.copied_by(id).is_some() {
                self.call_off(id);
            }
        }
    }

    pub(super) fn call_off(&mut self, new: PartitionId) {
        self.partitions.retain(|partition| partition.id != new);
        self.splits.remove(&new);
    }

    /// The replicas of a partition that copies another one have everything.
    pub(crate) fn copied(&mut self, id: PartitionId) -> Change {
        // The one that the routes are about to get.
        let epoch = self.epoch + 1;
        let Some(origin) = self.splits.get_mut(&id).and_then(|split| split.origin.as_mut()) else {
            return Change::None;
        };
        origin.is_copied = true;
        let partition = origin.partition;
        self.splits.entry(partition).or_insert(SplitState { epoch, origin: None }).epoch = epoch;
        Change::RoutingTable
    }

    /// Gives a partition its region, which the one that it was made from has let go.
    pub(crate) fn assign_slots(&mut self, id: PartitionId) -> Change {
        let split = self.splits.get_mut(&id);
        let Some(origin) = split.and_then(|split| split.origin.take_if(|it| it.is_copied)) else {
            return Change::None;
        };
        let (lower, upper) = self.parts(origin);
        self.regions.extend([(origin.partition, lower), (id, upper)]);
        Change::RoutingTable
    }

    /// Continues epochs and replica ids after `newest`, and gives `id` a new epoch, so that its leader ends the lost split
    /// with the region of this table.
    pub(crate) fn reclaim(&mut self, id: PartitionId, newest: u64) -> Change {
        if self.partition(id).is_none() {
            return Change::None;
        }
        self.epoch = self.epoch.max(newest);
        self.next_replica = self.next_replica.max(newest + 1);
        let epoch = self.epoch + 1;
        self.splits.entry(id).or_insert(SplitState { epoch, origin: None }).epoch = epoch;
        Change::RoutingTable
    }

    /// Appends `n u16 │ { partition u32 │ region } …`, and then `key u64` for each unfinished split. Key 0 stands for
    /// [`Cut::Slots`], since a cut there would leave the old partition nothing.
    pub(super) fn put_regions(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&crate::meta::count16(self.regions.len()));
        for (id, region) in &self.regions {
            out.extend_from_slice(&id.0.to_le_bytes());
            region.encode(out);
        }
        for origin in self.splits.values().filter_map(|split| split.origin) {
            let key = if let Cut::Key(key) = origin.cut { key } else { Key(0) };
            out.extend_from_slice(&key.0.to_le_bytes());
        }
    }

    /// Reads that back into a table that has its splits.
    pub(super) fn take_regions(&mut self, fields: &mut FieldReader<'_>) -> Result<(), CodecError> {
        for _ in 0..fields.u16()? {
            self.regions.insert(PartitionId(fields.u32()?), Region::decode(fields)?);
        }
        for origin in self.splits.values_mut().filter_map(|split| split.origin.as_mut()) {
            let key = fields.u64()?;
            origin.cut = if key == 0 { Cut::Slots } else { Cut::Key(Key(key)) };
        }
        Ok(())
    }
}

/// Appends `n u16 │ { partition u32 │ epoch u64 │ state u8 │ origin u32 } …`.
pub(crate) fn put_splits(out: &mut Vec<u8>, splits: &BTreeMap<PartitionId, SplitState>) {
    out.extend_from_slice(&crate::meta::count16(splits.len()));
    for (id, SplitState { epoch, origin }) in splits {
        out.extend_from_slice(&id.0.to_le_bytes());
        out.extend_from_slice(&epoch.to_le_bytes());
        let state = origin.map_or(0, |origin| 1 + u8::from(origin.is_copied));
        out.push(state);
        out.extend_from_slice(&origin.map_or(0, |origin| origin.partition.0).to_le_bytes());
    }
}

pub(crate) fn take_splits(
    fields: &mut FieldReader<'_>,
) -> Result<BTreeMap<PartitionId, SplitState>, CodecError> {
    let count = fields.u16()?;
    let split = |_| {
        let (id, epoch) = (PartitionId(fields.u32()?), fields.u64()?);
        let ([state], partition) = (fields.take()?, PartitionId(fields.u32()?));
        let origin = match state {
            0 => None,
            1 | 2 => Some(SplitOrigin { partition, cut: Cut::Slots, is_copied: state == 2 }),
            other => return Err(CodecError::Kind(other)),
        };
        Ok((id, SplitState { epoch, origin }))
    };
    (0..count).map(split).collect()
}
