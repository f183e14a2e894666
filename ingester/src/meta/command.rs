//! What can be proposed to the meta group, and its encoding, described in `docs/internals/formats/raft_log.md`.

use std::sync::Arc;

use bytes::Bytes;
use cluster::ArchiveLocation;
use cluster::ha_pairs::{HaElection, HaPair};
use cluster::scrapers::ScraperList;
use model::codec::{CodecError, FieldReader};
use model::deletes::DeleteList;
use model::{Key, PartitionId};

use super::archive::{put_location, take_location, take_url};
use super::count16;
use super::deletes::{DeleteBasis, put_deletes, take_deletes};
use super::ha_pairs::{put_elections, put_forgotten, take_elections, take_forgotten};
use super::recovery::{
    LostPartition, Resumption, put_empty, put_removal, take_empty, take_removal,
};
use super::scrapers::{ClusterFeature, put_lists, take_feature, take_lists};
use super::table::{Duty, put_text, take_text};
use crate::level;

const VERSION: u8 = 1;
const BOOTSTRAP: u8 = 1;
const RAISE_GENERATION: u8 = 2;
const ENROL: u8 = 3;
const LOCATE: u8 = 4;
const PLACE: u8 = 5;
const CONFIRM_REPLICAS: u8 = 6;
const ASSIGN: u8 = 7;
const REPLICATE: u8 = 8;
const SURVIVE: u8 = 9;
const SPLIT: u8 = 10;
const ASSIGN_SLOTS: u8 = 11;
const REPLACE: u8 = 12;
const RAISE: u8 = 13;
const FOUND_ARCHIVE: u8 = 14;
const MOVE_ARCHIVE: u8 = 15;
const SWITCH_ARCHIVE: u8 = 16;
const GIVE_UP_ARCHIVE: u8 = 17;
const ENABLE: u8 = 18;
const SCHEDULE_SCRAPERS: u8 = 19;
const ELECT_HA_REPLICAS: u8 = 20;
const RAISE_GENERATION_FROM: u8 = 21;
const BEGIN_RESTORE: u8 = 22;
const END_RESTORE: u8 = 23;
const SET_DELETES: u8 = 24;
const RETURN_ARCHIVE: u8 = 25;
const RELEASE_ARCHIVE: u8 = 26;
const SET_DRILL: u8 = 28;
const SPLIT_AT_KEY: u8 = 29;
const RECLAIM: u8 = 30;
const REMOVE_LOST: u8 = 31;
const RESUME_PARTITION: u8 = 32;
const END_RECOVERY: u8 = 33;
const RECORD_EMPTY: u8 = 34;

/// A change of the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MetaCommand {
    /// Founds the cluster; without effect once it exists.
    Bootstrap {
        /// The cluster's id, chosen at random by the proposer.
        cluster: [u8; 16],
        /// For each partition, the nodes of its replicas.
        placement: Vec<Vec<u64>>,
        /// The proposer's feature level.
        level: u32,
    },
    /// Refs of the partition that were given out before are void.
    RaiseGeneration {
        /// Which partition.
        partition: PartitionId,
    },
    /// The same, without effect unless the generation is `from`: the proposer then knows which one it has begun.
    RaiseGenerationFrom {
        /// Which partition.
        partition: PartitionId,
        /// The generation that ends.
        from: u64,
    },
    /// Takes a new node in and gives it its ids; the same ids when it asks again. A node that was known
    /// at its address is gone. Without effect if the cluster's level has risen above that of the node.
    Enrol {
        /// What it calls itself, chosen at random.
        ident: [u8; 16],
        /// Where it is.
        address: String,
        /// Its zone.
        zone: String,
        /// A feature level that it has.
        level: u32,
    },
    /// A node is somewhere else, or in another zone, than it was.
    Locate {
        /// Which node.
        node: u64,
        /// Where it is.
        address: String,
        /// Its zone.
        zone: String,
    },
    /// The partition should live on these nodes. Without effect while replicas are leaving it.
    Place {
        /// Which partition.
        partition: PartitionId,
        /// The nodes, most preferred leader first.
        nodes: Vec<u64>,
    },
    /// The partition's group consists of exactly these replicas: what left it may be deleted, and what was
    /// to be copied is there.
    ConfirmReplicas {
        /// Which partition.
        partition: PartitionId,
        /// Its voters, ascending.
        replicas: Vec<u64>,
    },
    /// Says what a node is there for.
    Assign {
        /// Which node.
        node: u64,
        /// Its duty from now on.
        duty: Duty,
    },
    /// Says how many replicas a partition should have.
    Replicate {
        /// So many.
        replication: u16,
    },
    /// A node is all that is left. The cluster goes on as another one, to which the others are strangers.
    Survive {
        /// The cluster's new id.
        cluster: [u8; 16],
        /// Which node.
        node: u64,
    },
    /// Half of the slots of the partition are to become another one.
    Split {
        /// Which partition.
        partition: PartitionId,
        /// Where the other one is to live, its first voter first. Without any, that is called off, unless
        /// everything is copied already.
        nodes: Vec<u64>,
    },
    /// The partition's keys from `key` on are to become another one. Without effect unless scaling is enabled.
    SplitAtKey {
        /// Which partition.
        partition: PartitionId,
        /// As for [`Self::Split`].
        nodes: Vec<u64>,
        /// The lowest key of the new partition.
        key: Key,
    },
    /// The partition takes back what it gave away in a split that the table lost with the other nodes.
    Reclaim {
        /// Which partition.
        partition: PartitionId,
        /// The highest epoch or replica id that the partition has from the lost table.
        newest: u64,
    },
    /// The partition owns its region from now on: the one that it was made from has let it go.
    AssignSlots {
        /// The new partition.
        partition: PartitionId,
    },
    /// What a replica has is not to be trusted: a new one on the same node takes its place. Without effect
    /// on the only replica, and while replicas are leaving the partition. One that only copies another one
    /// begins anew.
    Replace {
        /// Which partition.
        partition: PartitionId,
        /// Which replica.
        replica: u64,
    },
    /// Something of a feature level is about to be used, which all nodes have. Without effect if one has joined
    /// that nobody has asked.
    Raise {
        /// The level.
        level: u32,
        /// Whoever has it.
        nodes: Vec<u64>,
    },
    /// The cluster has its archive there. Without effect if it has one already.
    FoundArchive {
        /// Where.
        location: ArchiveLocation,
    },
    /// The archive is to be copied, and to be there then.
    MoveArchive {
        /// Where; `None` if it stays after all.
        url: Option<String>,
    },
    /// The archive is copied. Without effect if the place has been changed since the copy began.
    SwitchArchive {
        /// The archive's version from then.
        version: u64,
    },
    /// The archive has nothing, and is not needed any more. Without effect if its place has changed meanwhile.
    GiveUpArchive {
        /// The archive's version.
        version: u64,
    },
    /// The archive is in the directory of a node again. Without effect if its version has changed.
    ReturnArchive {
        /// The archive's version.
        version: u64,
        /// Which node.
        node: u64,
    },
    /// Nodes may delete expired samples that the paused archive of a node lacks, until it moves.
    ReleaseArchive,
    /// The cluster replaces a lost one. Without effect if its generations are in this lineage already.
    BeginRestore {
        /// Higher than any that the archive names.
        lineage: u32,
    },
    /// The archive has all samples of the lost cluster.
    EndRestore,
    /// Begins or ends a drill.
    SetDrill {
        /// Whether the cluster is one from now on.
        is_drill: bool,
    },
    /// Replaces the list of deletes. Without effect if the table no longer matches `basis`.
    SetDeletes {
        /// What the proposer has assumed.
        basis: DeleteBasis,
        /// The new list.
        list: Arc<DeleteList>,
    },
    /// The cluster does by itself from now on what belongs to a feature.
    Enable {
        /// Which one.
        feature: ClusterFeature,
    },
    /// From the first of these lists on, they say which gateways scrape. Without effect before that is enabled.
    ScheduleScrapers {
        /// In the order of time.
        lists: Vec<ScraperList>,
    },
    /// The samples of these replicas of HA pairs are stored from now on. Each without effect unless it is the next election
    /// of its pair.
    ElectHaReplicas {
        /// The replicas.
        elections: Vec<(HaPair, HaElection)>,
        /// Pairs of which nobody has heard for long, each with the term of its last election.
        forgotten: Vec<(HaPair, u64)>,
    },
    /// Marks `nodes` as lost, and fences `partitions`. Without effect unless `staying` lists exactly the other members.
    RemoveLost { nodes: Vec<u64>, staying: Vec<u64>, partitions: Vec<LostPartition> },
    /// Continues a fenced partition from one replica.
    ResumePartition(Resumption),
    /// Ends the recovery that was resumed at `epoch`: the recovery copies are orphans now.
    EndRecovery { partition: PartitionId, epoch: u64 },
    /// Records that `varve cluster recover` has started a partition empty.
    RecordEmpty { partition: PartitionId, now_ms: i64 },
}

impl MetaCommand {
    /// The command as the log carries it: version u8, kind u8, fields in little endian.
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![VERSION, self.kind()];
        match self {
            Self::Bootstrap { cluster, placement, level } => {
                put_bootstrap(&mut out, cluster, placement, *level);
            }
            Self::RaiseGeneration { partition } | Self::AssignSlots { partition } => {
                out.extend_from_slice(&partition.0.to_le_bytes());
            }
            Self::Enrol { ident, address, zone, level } => {
                out.extend_from_slice(ident);
                put_text(&mut out, address);
                put_text(&mut out, zone);
                put_level(&mut out, *level);
            }
            Self::Locate { node, address, zone } => {
                out.extend_from_slice(&node.to_le_bytes());
                put_text(&mut out, address);
                put_text(&mut out, zone);
            }
            Self::Place { partition, nodes: ids }
            | Self::ConfirmReplicas { partition, replicas: ids }
            | Self::Split { partition, nodes: ids } => put_numbered(&mut out, partition.0, ids),
            Self::SplitAtKey { partition, nodes, key } => {
                put_numbered(&mut out, partition.0, nodes);
                out.extend_from_slice(&key.0.to_le_bytes());
            }
            Self::Assign { node, duty } => {
                out.extend_from_slice(&node.to_le_bytes());
                out.push(duty.number());
            }
            Self::Replicate { replication } => out.extend_from_slice(&replication.to_le_bytes()),
            Self::Survive { cluster, node } => {
                out.extend(cluster.iter().copied().chain(node.to_le_bytes()));
            }
            Self::Replace { partition, replica: number }
            | Self::Reclaim { partition, newest: number }
            | Self::EndRecovery { partition, epoch: number }
            | Self::RaiseGenerationFrom { partition, from: number } => {
                out.extend_from_slice(&partition.0.to_le_bytes());
                out.extend_from_slice(&number.to_le_bytes());
            }
            Self::Raise { level, nodes } => put_numbered(&mut out, *level, nodes),
            Self::FoundArchive { location } => put_location(&mut out, location),
            Self::MoveArchive { url } => put_text(&mut out, url.as_deref().unwrap_or_default()),
            Self::SwitchArchive { version } | Self::GiveUpArchive { version } => {
                out.extend_from_slice(&version.to_le_bytes());
            }
            Self::BeginRestore { lineage } => out.extend_from_slice(&lineage.to_le_bytes()),
            Self::ReturnArchive { version, node } => {
                out.extend([version, node].into_iter().flat_map(|number| number.to_le_bytes()));
            }
            Self::EndRestore | Self::ReleaseArchive => {}
            Self::SetDrill { is_drill } => out.push(u8::from(*is_drill)),
            Self::SetDeletes { basis, list } => {
                basis.put(&mut out);
                put_deletes(&mut out, list);
            }
            Self::Enable { feature } => put_text(&mut out, feature.name()),
            Self::ScheduleScrapers { lists } => put_lists(&mut out, lists),
            Self::ElectHaReplicas { elections, forgotten } => {
                put_elections(&mut out, elections.iter().map(|(pair, election)| (pair, election)));
                put_forgotten(&mut out, forgotten);
            }
            Self::RemoveLost { nodes, staying, partitions } => {
                put_removal(&mut out, nodes, staying, partitions);
            }
            Self::ResumePartition(resumption) => resumption.put(&mut out),
            Self::RecordEmpty { partition, now_ms } => put_empty(&mut out, *partition, *now_ms),
        }
        out.into()
    }

    const fn kind(&self) -> u8 {
        match self {
            Self::Bootstrap { .. } => BOOTSTRAP,
            Self::RaiseGeneration { .. } => RAISE_GENERATION,
            Self::RaiseGenerationFrom { .. } => RAISE_GENERATION_FROM,
            Self::Enrol { .. } => ENROL,
            Self::Locate { .. } => LOCATE,
            Self::Place { .. } => PLACE,
            Self::ConfirmReplicas { .. } => CONFIRM_REPLICAS,
            Self::Assign { .. } => ASSIGN,
            Self::Replicate { .. } => REPLICATE,
            Self::Survive { .. } => SURVIVE,
            Self::Split { .. } => SPLIT,
            Self::SplitAtKey { .. } => SPLIT_AT_KEY,
            Self::Reclaim { .. } => RECLAIM,
            Self::AssignSlots { .. } => ASSIGN_SLOTS,
            Self::Replace { .. } => REPLACE,
            Self::Raise { .. } => RAISE,
            Self::FoundArchive { .. } => FOUND_ARCHIVE,
            Self::MoveArchive { .. } => MOVE_ARCHIVE,
            Self::SwitchArchive { .. } => SWITCH_ARCHIVE,
            Self::GiveUpArchive { .. } => GIVE_UP_ARCHIVE,
            Self::ReturnArchive { .. } => RETURN_ARCHIVE,
            Self::ReleaseArchive => RELEASE_ARCHIVE,
            Self::BeginRestore { .. } => BEGIN_RESTORE,
            Self::EndRestore => END_RESTORE,
            Self::SetDrill { .. } => SET_DRILL,
            Self::SetDeletes { .. } => SET_DELETES,
            Self::Enable { .. } => ENABLE,
            Self::ScheduleScrapers { .. } => SCHEDULE_SCRAPERS,
            Self::ElectHaReplicas { .. } => ELECT_HA_REPLICAS,
            Self::RemoveLost { .. } => REMOVE_LOST,
            Self::ResumePartition(_) => RESUME_PARTITION,
            Self::EndRecovery { .. } => END_RECOVERY,
            Self::RecordEmpty { .. } => RECORD_EMPTY,
        }
    }

    /// Reads a command back.
    ///
    /// # Errors
    /// When a newer version proposed it, or it is no command at all.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut fields = FieldReader(bytes);
        let [version, kind] = fields.take()?;
        if version != VERSION {
            return Err(CodecError::Version(version));
        }
        Ok(match kind {
            BOOTSTRAP => take_bootstrap(&mut fields)?,
            RAISE_GENERATION => Self::RaiseGeneration { partition: take_id(&mut fields)? },
            RAISE_GENERATION_FROM => {
                Self::RaiseGenerationFrom { partition: take_id(&mut fields)?, from: fields.u64()? }
            }
            ENROL => Self::Enrol {
                ident: fields.take()?,
                address: take_text(&mut fields)?,
                zone: take_text(&mut fields)?,
                level: level::take(&mut fields)?,
            },
            LOCATE => Self::Locate {
                node: fields.u64()?,
                address: take_text(&mut fields)?,
                zone: take_text(&mut fields)?,
            },
            PLACE => {
                Self::Place { partition: take_id(&mut fields)?, nodes: take_ids(&mut fields)? }
            }
            CONFIRM_REPLICAS => Self::ConfirmReplicas {
                partition: take_id(&mut fields)?,
                replicas: take_ids(&mut fields)?,
            },
            ASSIGN => Self::Assign { node: fields.u64()?, duty: Duty::numbered(fields.take()?)? },
            REPLICATE => Self::Replicate { replication: fields.u16()? },
            SURVIVE => Self::Survive { cluster: fields.take()?, node: fields.u64()? },
            SPLIT => {
                Self::Split { partition: take_id(&mut fields)?, nodes: take_ids(&mut fields)? }
            }
            SPLIT_AT_KEY => take_split_at_key(&mut fields)?,
            RECLAIM => Self::Reclaim { partition: take_id(&mut fields)?, newest: fields.u64()? },
            ASSIGN_SLOTS => Self::AssignSlots { partition: take_id(&mut fields)? },
            REPLACE => Self::Replace { partition: take_id(&mut fields)?, replica: fields.u64()? },
            RAISE => Self::Raise { level: fields.u32()?, nodes: take_ids(&mut fields)? },
            FOUND_ARCHIVE => Self::FoundArchive {
                location: take_location(&mut fields)?.ok_or(CodecError::Kind(kind))?,
            },
            MOVE_ARCHIVE => Self::MoveArchive { url: take_url(&mut fields)? },
            SWITCH_ARCHIVE => Self::SwitchArchive { version: fields.u64()? },
            GIVE_UP_ARCHIVE => Self::GiveUpArchive { version: fields.u64()? },
            RETURN_ARCHIVE => Self::ReturnArchive { version: fields.u64()?, node: fields.u64()? },
            RELEASE_ARCHIVE => Self::ReleaseArchive,
            BEGIN_RESTORE => Self::BeginRestore { lineage: fields.u32()? },
            END_RESTORE => Self::EndRestore,
            SET_DRILL => Self::SetDrill { is_drill: fields.take::<1>()? != [0] },
            SET_DELETES => Self::SetDeletes {
                basis: DeleteBasis::take(&mut fields)?,
                list: take_deletes(&mut fields)?,
            },
            ENABLE => Self::Enable { feature: take_feature(&mut fields)? },
            SCHEDULE_SCRAPERS => Self::ScheduleScrapers { lists: take_lists(&mut fields)? },
            ELECT_HA_REPLICAS => Self::ElectHaReplicas {
                elections: take_elections(&mut fields)?,
                forgotten: take_forgotten(&mut fields)?,
            },
            REMOVE_LOST => take_removal(&mut fields)?,
            RESUME_PARTITION => Self::ResumePartition(Resumption::take(&mut fields)?),
            END_RECOVERY => {
                Self::EndRecovery { partition: take_id(&mut fields)?, epoch: fields.u64()? }
            }
            RECORD_EMPTY => take_empty(&mut fields)?,
            kind => return Err(CodecError::Kind(kind)),
        })
    }
}

/// Nodes of the first level know no other.
fn put_level(out: &mut Vec<u8>, level: u32) {
    if level > level::FIRST {
        out.extend_from_slice(&level.to_le_bytes());
    }
}

fn put_numbered(out: &mut Vec<u8>, number: u32, ids: &[u64]) {
    out.extend_from_slice(&number.to_le_bytes());
    put_ids(out, ids);
}

fn put_bootstrap(out: &mut Vec<u8>, cluster: &[u8; 16], placement: &[Vec<u64>], level: u32) {
    out.extend_from_slice(cluster);
    out.extend_from_slice(&count16(placement.len()));
    placement.iter().for_each(|nodes| put_ids(out, nodes));
    put_level(out, level);
}

fn take_bootstrap(fields: &mut FieldReader<'_>) -> Result<MetaCommand, CodecError> {
    let (cluster, partitions) = (fields.take()?, fields.u16()?);
    let placement = (0..partitions).map(|_| take_ids(fields)).collect::<Result<_, _>>()?;
    Ok(MetaCommand::Bootstrap { cluster, placement, level: level::take(fields)? })
}

fn take_split_at_key(fields: &mut FieldReader<'_>) -> Result<MetaCommand, CodecError> {
    let partition = take_id(fields)?;
    let nodes = take_ids(fields)?;
    Ok(MetaCommand::SplitAtKey { partition, nodes, key: Key(fields.u64()?) })
}

fn take_id(fields: &mut FieldReader<'_>) -> Result<PartitionId, CodecError> {
    fields.u32().map(PartitionId)
}

pub(super) fn put_ids(out: &mut Vec<u8>, ids: &[u64]) {
    out.extend_from_slice(&count16(ids.len()));
    ids.iter().for_each(|id| out.extend_from_slice(&id.to_le_bytes()));
}

pub(super) fn take_ids(fields: &mut FieldReader<'_>) -> Result<Vec<u64>, CodecError> {
    let count = fields.u16()?;
    (0..count).map(|_| fields.u64()).collect()
}
