//! The meta group's table and its encoding, described in `docs/internals/formats/rocksdb_keys.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::ClusterArchive;
use cluster::scrapers::ScraperSchedule;
use consensus::storage::{seal, unseal_version};
use consensus::{FIRST_NODE, Members};
use model::codec::{CodecError, FieldReader};
use model::deletes::DeleteList;
use model::machine::ReplicaLocation;
use model::{PartitionId, Region, RegionMap};

use super::archive::{put_archive, take_archive};
use super::deletes::{put_deletes, take_deletes};
use super::ha_pairs::{HaElections, put_elections, take_elections};
use super::recovery::PartitionRecovery;
use super::scrapers::{ClusterFeature, put_features, put_schedule, take_features, take_schedule};
use crate::level;
use crate::meta::splits::{SplitState, put_splits, take_splits};

/// The first replica id that the table gives out; the meta group's first replica has the one before.
pub(crate) const FIRST_REPLICA: u64 = META_REPLICA + 1;
/// The replica id of the meta group's first voter.
pub(crate) const META_REPLICA: u64 = 1;
/// Without names of nodes; its checksum covers the whole key. Each later version is that of a feature level, 2 that of
/// the first: whoever is too old for a cluster cannot read its table. Their checksum covers the key without the state
/// id, so that another replica can read them.
const VERSION_ALONE: u8 = 1;
/// Bytes of the state id before the key's tag.
const STID_BYTES: usize = 8;

/// Everything that the cluster agrees on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Table {
    /// The cluster's id; zero before there is one.
    pub(crate) cluster: [u8; 16],
    /// Grows with every change.
    pub(crate) epoch: u64,
    /// The epoch of the last change that made series, or refs, belong elsewhere.
    pub(crate) route_epoch: u64,
    /// The next replica id to be given out.
    pub(crate) next_replica: u64,
    /// The next node id to be given out.
    pub(crate) next_node: u64,
    /// The feature level that all nodes have, and new ones have to have: see [`level`]. Never falls.
    pub(crate) level: u32,
    /// How many replicas a partition should have.
    pub(crate) replication: u16,
    /// In order of id.
    pub(crate) nodes: Vec<Node>,
    /// In order of id.
    pub(crate) partitions: Vec<Partition>,
    /// What each partition takes writes for. A new partition is listed at the end of its split.
    pub(crate) regions: BTreeMap<PartitionId, Region>,
    /// What is to be known of partitions that were split, or came of that.
    pub(crate) splits: BTreeMap<PartitionId, SplitState>,
    /// Where old samples are.
    pub(crate) archive: ClusterArchive,
    /// What the cluster does by itself, as far as that is not so in every cluster.
    pub(crate) enabled: BTreeSet<ClusterFeature>,
    /// Which gateways scrape.
    pub(crate) scrapers: ScraperSchedule,
    /// Which replica of each HA pair is elected. Shared, because the table is often cloned.
    pub(crate) ha_elections: Arc<HaElections>,
    /// The deletes of all tenants.
    pub(crate) deletes: Arc<DeleteList>,
    /// The nodes that an operator has confirmed to be permanently stopped. They are also [`Duty::Gone`].
    pub(crate) lost_nodes: BTreeSet<u64>,
    /// The last recovery of each partition that has had one.
    pub(crate) recoveries: BTreeMap<PartitionId, PartitionRecovery>,
    /// The feature level of the founder. A hint, which replicas on older nodes do not have: no command may depend on it.
    pub(crate) founder_level: u32,
}

/// One node that has, or had, part in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    /// Its id, never given twice.
    pub(crate) id: u64,
    /// What it called itself when it asked to join, so that asking twice does no harm.
    pub(crate) ident: [u8; 16],
    /// Its replica of the meta group.
    pub(crate) meta_replica: u64,
    /// What it is there for.
    pub(crate) duty: Duty,
    /// Where other nodes reach it: `host:port`.
    pub(crate) address: String,
    /// What it shares with nodes of the same name, such as a rack; may be empty.
    pub(crate) zone: String,
}

/// What a node is there for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Duty {
    /// It takes replicas.
    Serves,
    /// It gives its replicas to others and takes none.
    Drains,
    /// It has left, or lost its disk: its replicas are made anew elsewhere.
    Gone,
}

/// One partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Partition {
    /// Its id.
    pub(crate) id: PartitionId,
    /// Grows whenever refs given out before are void.
    pub(crate) generation: u64,
    /// Where it should live. Behind as many as there should be come those that only stay until the others have
    /// everything: see [`crate::meta::placement`].
    pub(crate) replicas: Vec<ReplicaLocation>,
    /// Where it may still live: replicas that the group has not let go yet.
    pub(crate) leaving: Vec<ReplicaLocation>,
}

impl Table {
    /// Whether it is as new as the admission of each of `members`. Replica ids are given in order, by the
    /// command that lists them: one that it has not given out shows that it is old.
    pub(crate) fn knows(&self, members: &Members) -> bool {
        let mut replicas = members.voters.keys().chain(members.learners.keys());
        replicas.all(|replica| *replica < self.next_replica)
    }

    /// The table as the record at `key`.
    pub(crate) fn encode(&self, key: &[u8]) -> Vec<u8> {
        let mut out = vec![version_of(self.level)];
        out.extend_from_slice(&self.cluster);
        for number in [self.epoch, self.route_epoch, self.next_replica, self.next_node] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&self.replication.to_le_bytes());
        out.extend_from_slice(&super::count16(self.nodes.len()));
        for node in &self.nodes {
            out.extend_from_slice(&node.id.to_le_bytes());
            out.extend_from_slice(&node.ident);
            out.extend_from_slice(&node.meta_replica.to_le_bytes());
            out.push(node.duty.number());
            put_text(&mut out, &node.address);
            put_text(&mut out, &node.zone);
        }
        out.extend_from_slice(&super::count16(self.partitions.len()));
        for partition in &self.partitions {
            out.extend_from_slice(&partition.id.0.to_le_bytes());
            out.extend_from_slice(&partition.generation.to_le_bytes());
            ReplicaLocation::encode_all(&partition.replicas, &mut out);
            ReplicaLocation::encode_all(&partition.leaving, &mut out);
        }
        put_slots(&mut out, self);
        if self.level >= level::SPLITS {
            put_splits(&mut out, &self.splits);
        }
        if self.level >= level::ARCHIVE {
            put_archive(&mut out, &self.archive);
        }
        if self.level >= level::SCRAPING {
            put_features(&mut out, &self.enabled);
            put_schedule(&mut out, &self.scrapers);
        }
        if self.level >= level::HA_PAIRS {
            put_elections(&mut out, self.ha_elections.iter());
        }
        if self.level >= level::REACH {
            out.push(u8::from(self.archive.is_restoring));
        }
        if self.level >= level::DELETES {
            put_deletes(&mut out, &self.deletes);
        }
        if self.level >= level::DRILLS {
            out.push(u8::from(self.archive.is_drill));
        }
        if self.scales() {
            self.put_regions(&mut out);
        }
        if self.level >= level::PARTITION_RECOVERY {
            self.put_recoveries(&mut out);
        }
        // At the end, where older versions do not look.
        if self.founder_level > level::FIRST {
            out.extend_from_slice(&self.founder_level.to_le_bytes());
        }
        seal(key.get(STID_BYTES..).unwrap_or_default(), out)
    }

    /// Reads the table back.
    ///
    /// # Errors
    /// [`CodecError::Version`] when the cluster has a level that this version does not know.
    pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<Self, CodecError> {
        if value.first() == Some(&VERSION_ALONE) {
            return Self::decode_alone(&mut unseal_version(VERSION_ALONE, key, value)?);
        }
        let key = key.get(STID_BYTES..).unwrap_or_default();
        let version = value.first().copied().unwrap_or_default();
        // Its checksum first: a damaged version is not a newer one.
        let mut fields = unseal_version(version, key, value)?;
        let level = level_of(version);
        if !(level::FIRST..=level::NEWEST).contains(&level) {
            return Err(CodecError::Version(version));
        }
        let mut table = Self {
            level,
            cluster: fields.take()?,
            epoch: fields.u64()?,
            route_epoch: fields.u64()?,
            next_replica: fields.u64()?,
            next_node: fields.u64()?,
            replication: fields.u16()?,
            ..Self::default()
        };
        for _ in 0..fields.u16()? {
            table.nodes.push(Node {
                id: fields.u64()?,
                ident: fields.take()?,
                meta_replica: fields.u64()?,
                duty: Duty::numbered(fields.take()?)?,
                address: take_text(&mut fields)?,
                zone: take_text(&mut fields)?,
            });
        }
        for _ in 0..fields.u16()? {
            table.partitions.push(Partition {
                id: PartitionId(fields.u32()?),
                generation: fields.u64()?,
                replicas: ReplicaLocation::decode_all(&mut fields)?,
                leaving: ReplicaLocation::decode_all(&mut fields)?,
            });
        }
        table.regions = take_slots(&mut fields)?;
        if level >= level::SPLITS {
            table.splits = take_splits(&mut fields)?;
        }
        if level >= level::ARCHIVE {
            table.archive = take_archive(&mut fields)?;
        }
        if level >= level::SCRAPING {
            table.enabled = take_features(&mut fields)?;
            table.scrapers = take_schedule(&mut fields)?;
        }
        if level >= level::HA_PAIRS {
            table.ha_elections = Arc::new(take_elections(&mut fields)?.into_iter().collect());
        }
        if level >= level::REACH {
            table.archive.is_restoring = fields.take::<1>()? != [0];
        }
        if level >= level::DELETES {
            table.deletes = take_deletes(&mut fields)?;
        }
        if level >= level::DRILLS {
            table.archive.is_drill = fields.take::<1>()? != [0];
        }
        if table.scales() {
            table.take_regions(&mut fields)?;
        }
        if level >= level::PARTITION_RECOVERY {
            table.take_recoveries(&mut fields)?;
        }
        table.founder_level = level::take(&mut fields)?;
        Ok(table)
    }

    /// The fields of version 1, which a node wrote that had never heard of others.
    fn decode_alone(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let (cluster, epoch) = (fields.take()?, fields.u64()?);
        let next_replica = fields.u64()?;
        let mut table =
            Self { cluster, epoch, route_epoch: epoch, next_replica, ..Self::default() };
        for _ in 0..fields.u16()? {
            table.partitions.push(Partition {
                id: PartitionId(fields.u32()?),
                generation: fields.u64()?,
                replicas: ReplicaLocation::decode_all(fields)?,
                leaving: Vec::new(),
            });
        }
        table.regions = take_slots(fields)?;
        Ok(table)
    }

    /// A node by its id.
    pub(crate) fn node(&self, id: u64) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// The partition `id`, if it is known.
    pub(crate) fn partition(&self, id: PartitionId) -> Option<&Partition> {
        self.partitions.iter().find(|partition| partition.id == id)
    }

    /// The nodes that are not gone.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.duty != Duty::Gone)
    }

    /// The ids of all members except `own`.
    pub(crate) fn other_nodes(&self, own: u64) -> Vec<u64> {
        self.members().map(|node| node.id).filter(|id| *id != own).collect()
    }

    /// Whether a plan for a partition still holds that was made `before`: it is unchanged and not fenced, and the nodes are the same.
    pub(crate) fn is_as_planned(&self, id: PartitionId, before: &Self) -> bool {
        let known = |table: &Self| (table.partition(id).cloned(), table.copied_by(id));
        self.replication == before.replication
            && self.nodes == before.nodes
            && known(self) == known(before)
            && !self.is_fenced(id)
    }

    /// Whether a partition has a replica on `node`, or is still leaving one there.
    pub(crate) fn has_replicas_on(&self, node: u64) -> bool {
        self.partitions.iter().any(|partition| partition.replica_on(node).is_some())
    }
}

impl Default for Table {
    fn default() -> Self {
        Self {
            cluster: [0; 16],
            epoch: 0,
            route_epoch: 0,
            next_replica: FIRST_REPLICA,
            next_node: FIRST_NODE + 1,
            level: level::FIRST,
            replication: 1,
            nodes: Vec::new(),
            partitions: Vec::new(),
            regions: BTreeMap::new(),
            splits: BTreeMap::new(),
            archive: ClusterArchive::default(),
            enabled: BTreeSet::new(),
            scrapers: ScraperSchedule::default(),
            ha_elections: Arc::default(),
            deletes: Arc::default(),
            lost_nodes: BTreeSet::new(),
            recoveries: BTreeMap::new(),
            founder_level: level::FIRST,
        }
    }
}

impl Duty {
    /// Its number on disk and in commands.
    pub(crate) const fn number(self) -> u8 {
        match self {
            Self::Serves => 0,
            Self::Drains => 1,
            Self::Gone => 2,
        }
    }

    /// The duty of a number.
    pub(crate) const fn numbered([number]: [u8; 1]) -> Result<Self, CodecError> {
        match number {
            0 => Ok(Self::Serves),
            1 => Ok(Self::Drains),
            2 => Ok(Self::Gone),
            other => Err(CodecError::Kind(other)),
        }
    }
}

impl Partition {
    /// The replica that belongs on `node`.
    pub(crate) fn replica_on(&self, node: u64) -> Option<u64> {
        self.all_replicas().find(|replica| replica.node == node).map(|replica| replica.id)
    }

    /// Every replica that may exist, with those that should.
    pub(crate) fn all_replicas(&self) -> impl Iterator<Item = &ReplicaLocation> {
        self.replicas.iter().chain(&self.leaving)
    }
}

/// The level of the clusters whose tables have this version.
pub(super) fn level_of(version: u8) -> u32 {
    u32::from(version.saturating_sub(VERSION_ALONE))
}

fn version_of(level: u32) -> u8 {
    u8::try_from(level).map_or(u8::MAX, |level| level.saturating_add(VERSION_ALONE))
}

/// A text behind its length.
pub(crate) fn put_text(out: &mut Vec<u8>, text: &str) {
    let text = text.get(..text.len().min(usize::from(u16::MAX))).unwrap_or_default();
    out.extend_from_slice(&super::count16(text.len()));
    out.extend_from_slice(text.as_bytes());
}

pub(crate) fn take_text(fields: &mut FieldReader<'_>) -> Result<String, CodecError> {
    let len = usize::from(fields.u16()?);
    fields.text(len).map(str::to_owned)
}

/// Appends the owners of all slots as runs; none if the table has regions instead.
fn put_slots(out: &mut Vec<u8>, table: &Table) {
    let map = (!table.scales()).then(|| RegionMap::new(0, table.regions.clone())).flatten();
    let runs = map.and_then(|map| map.slot_runs()).unwrap_or_default();
    out.extend_from_slice(&u32::try_from(runs.len()).unwrap_or(u32::MAX).to_le_bytes());
    for (owner, count) in runs {
        out.extend_from_slice(&owner.0.to_le_bytes());
        out.extend_from_slice(&count.to_le_bytes());
    }
}

fn take_slots(fields: &mut FieldReader<'_>) -> Result<BTreeMap<PartitionId, Region>, CodecError> {
    let runs = (0..fields.u32()?).map(|_| Ok((PartitionId(fields.u32()?), fields.u32()?)));
    let runs = runs.collect::<Result<Vec<_>, CodecError>>()?;
    if runs.is_empty() {
        return Ok(BTreeMap::new());
    }
    Ok(RegionMap::from_slot_runs(0, runs).ok_or(CodecError::Cut)?.regions().clone())
}
