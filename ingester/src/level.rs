//! Feature levels: what nodes of different versions may send each other.
//!
//! | level | since then nodes know |
//! |---|---|
//! | 1 | everything that is older than levels; a node that tells none has this one |
//! | 2 | splits: `Raise`, `Split`, `AssignSlots` in the meta group's log, the commands of a split in those of partitions |
//! | 3 | misplaced series: frames of what another partition has had until now, and `release`, in the logs of partitions |
//! | 4 | the archive: `close`, `receipt`, `keep window` in the logs of partitions; where it is, in the meta group's table |
//! | 5 | scraping: what is enabled, and which gateways scrape, in the meta group's table |
//! | 6 | records: `write records` in the log of partition 0, by which rulers keep the state of alerts |
//! | 7 | forwarding: `forwarded` in the logs of partitions |
//! | 8 | HA pairs: which replica of each is elected, in the meta group's table |
//! | 9 | eviction: `seal pages` in the logs of partitions |
//! | 10 | readmission: `readmit` and unordered frames in the logs of partitions. Reuse of refs: its steps, frames with their generations, and `RaiseGenerationFrom` |
//! | 11 | blocks in the state store, and so in snapshots |
//! | 12 | imports and restores: receipts with a reach in the logs of partitions, and merge records of format 2 |
//! | 13 | deltas: frames that the leader of a partition sums before the log |
//! | 14 | deletes: their list in the meta group's table, and their commands in the logs of partitions |
//! | 15 | usage: queriers record it. It does not raise the table's level, because older nodes keep its records |
//! | 16 | new clusters start at the level of their founders; `forget archive` in the logs of partitions; `ReturnArchive`, `ReleaseArchive` and `SetDrill` in the log of the meta group |
//!
//! Nodes are upgraded one after the other. A replica that does not know a command skips it, and has another state
//! than the others from then on. So whatever needs a level is refused until every node has it. Each tells its own
//! when it joins, and whenever it is asked what it has ([`crate::status::overview`]).
//!
//! Before something of a level is used for the first time, `MetaCommand::Raise` writes the level into the meta
//! group's table, where it only rises. From then on no older node is taken in, and none can read the table. The
//! levels of single nodes are not there: replicas of the first level would lack them, also after their upgrade.
//!
//! A new cluster has no downgrade to protect, so it starts at the lowest level of its founders ([`start_at_founders`]).
//!
//! Whoever adds a command to a log, or something to a record that other nodes read, adds a level here.

use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use consensus::{FIRST_NODE, Group, GroupError};
use model::Failure;
use model::codec::{CodecError, FieldReader};
use tracing::warn;

use crate::control_plane::admin;
use crate::control_plane::host::Host;
use crate::control_plane::membership::ClusterMembership;
use crate::meta::access::MetaAccess;
use crate::meta::table::{Duty, Table};
use crate::meta::{Meta, MetaCommand};
use crate::role::Ingester;
use crate::status::overview;

/// Everything that is older than levels.
pub(crate) const FIRST: u32 = 1;
/// Partitions can be split.
pub(crate) const SPLITS: u32 = 2;
/// Series can move from one partition to another.
pub(crate) const MISPLACED: u32 = 3;
/// Samples can leave for the archive.
pub(crate) const ARCHIVE: u32 = 4;
/// Gateways can share targets.
pub(crate) const SCRAPING: u32 = 5;
/// Rulers can keep records.
pub(crate) const RECORDS: u32 = 6;
/// Samples can be forwarded to remote storages.
pub(crate) const FORWARDING: u32 = 7;
/// Of senders that scrape the same targets, one can be elected.
pub(crate) const HA_PAIRS: u32 = 8;
/// Series that have ended can be sealed early, to leave memory.
pub(crate) const EVICTION: u32 = 9;
/// Partitions can accept samples again that are older than those that retention has dropped.
pub(crate) const READMISSION: u32 = 10;
/// Partitions can reuse series refs.
pub(crate) const REF_REUSE: u32 = 10;
/// Replicas can store blocks. An older version would not find their samples.
pub(crate) const BLOCKS: u32 = 11;
/// The archive can have samples that no partition has shipped.
pub(crate) const REACH: u32 = 12;
/// Every node that may lead a partition can sum deltas.
pub(crate) const DELTAS: u32 = 13;
/// Samples can be deleted.
pub(crate) const DELETES: u32 = 14;
/// Queriers record which metrics and labels are read.
pub(crate) const USAGE: u32 = 15;
/// A local archive can be given up after empty merges, released, and returned to.
pub(crate) const LOCAL_ARCHIVE: u32 = 16;
/// A new cluster starts at the level of its founders.
pub(crate) const FOUNDERS: u32 = 16;
/// A restored cluster can be a drill. An older version would send its notifications.
pub(crate) const DRILLS: u32 = 16;
/// Nodes announce their writes to the archive, so others need not poll it.
pub(crate) const NOTICES: u32 = 16;
/// What this version knows.
pub(crate) const NEWEST: u32 = FOUNDERS;

/// After a failure to store the level.
const STORE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A node has no place in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster has feature level {cluster} and the node has {node}, so it cannot read what a newer version \
     has written; run the newest version of Varve that this node or its cluster has run"
)]
pub(crate) struct TooOld {
    /// The node's level.
    pub(crate) node: u32,
    /// The level that the cluster has used.
    pub(crate) cluster: u32,
}

/// What belongs to a level cannot be used yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotRaised {
    /// Some node may not know it, or the meta group has no leader.
    #[error(transparent)]
    Refused(#[from] Failure),
    /// The level is not on disk yet.
    #[error(transparent)]
    Group(#[from] GroupError),
}

/// The level at the end of a record, where versions that are older than levels wrote none.
pub(crate) fn take(fields: &mut FieldReader<'_>) -> Result<u32, CodecError> {
    if fields.0.is_empty() { Ok(FIRST) } else { fields.u32() }
}

/// Has the cluster use `level` from now on, once all nodes have it, and puts it on this node's disk, so that no older
/// version opens what is written next.
///
/// # Errors
/// When some node may not know it, or that cannot be stored.
pub(crate) async fn begin(level: u32, ingester: &Ingester) -> Result<(), NotRaised> {
    let group = &ingester.meta().group;
    if group.machine().table().level < level {
        admin::raise(level, &ingester.overview().await, ingester.meta()).await?;
    }
    if group.machine().stored_epoch() < group.machine().table().epoch {
        group.checkpoint().await?;
    }
    Ok(())
}

/// Raises a cluster that this node has just created to the lowest level of this node and its peers.
///
/// # Errors
/// When the meta group has stopped.
pub(crate) async fn start_at_founders(
    group: &Group<Meta>,
    membership: Option<&ClusterMembership>,
) -> Result<(), GroupError> {
    let peers = match membership {
        Some(membership) => membership.peers.ask().await,
        None => Vec::new(),
    };
    let level = peers.iter().flatten().map(|peer| peer.level).fold(NEWEST, u32::min);
    if level > FIRST {
        group.execute(MetaCommand::Raise { level, nodes: vec![FIRST_NODE] }.encode()).await?;
    }
    Ok(())
}

/// The same before the first placement, for founders older than [`FOUNDERS`]: they report their levels only as members.
pub(crate) async fn start_at_older_founders(table: &Table, meta: &MetaAccess, host: &Host) {
    // A recovered cluster is placed again, too.
    let is_new =
        table.founder_level >= FOUNDERS && table.nodes.iter().all(|it| it.duty == Duty::Serves);
    if !is_new || table.level >= FOUNDERS || !host.config().cluster.starts_at_founders_level {
        return;
    }
    let overview = overview::gather(meta, host.node(), &host.partitions().all()).await;
    if overview.nodes.len() >= host.config().cluster.peers.len()
        && let Err(error) = admin::raise(overview.level, &overview, meta).await
    {
        warn!(%error, "failed to set the feature level of the new cluster; it rises when features are used");
    }
}

/// Stores [`BLOCKS`] on this node's disk as soon as any node has raised it. Until then, this node gets no snapshot that may
/// contain blocks ([`consensus::Environment::snapshot_level`]).
pub(crate) fn store_when_raised(meta: &Arc<Group<Meta>>, tasks: &Tasks) {
    let (mut epoch, meta) = (meta.machine().epoch(), Arc::downgrade(meta));
    let storing = async move {
        while let Some(group) = meta.upgrade().filter(|it| it.machine().stored_level() < BLOCKS) {
            if group.machine().with_table(|table| table.level) < BLOCKS {
                drop(group);
                epoch.changed().await.ok();
                continue;
            }
            if let Err(error) = group.checkpoint().await {
                warn!(%error, "failed to store the feature level; will retry");
            }
            drop(group);
            tokio::time::sleep(STORE_RETRY_INTERVAL).await;
        }
    };
    let stopping = tasks.stopping();
    tasks.spawn("feature level", async move {
        futures::future::select(std::pin::pin!(storing), std::pin::pin!(stopping)).await;
    });
}
