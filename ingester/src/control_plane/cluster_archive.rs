//! The cluster's archive, whose location is in the meta group's table.
//!
//! This file has what an ingester does about it: proposing a location, sharing its own folder, and switching to a new
//! store. [`process_archive`] starts the tasks that call these, [`follower`] and [`mover`], and [`status`] reports their state.
//! [`founding`] proposes the first location, and [`local`] handles an archive in the directory of one of several nodes.
//! [`pause`] reports that nothing is archived, and [`emptied`] begins a new archive after a loss.
//! [`audit`] reports what the archive has lost. [`backup`] serves backups and snapshots.
//! [`lease`] keeps a started copy of the data folder from writing to the archive.
//! [`fence`] does the same for a cluster that a restore has replaced. [`watch`] polls the bucket for the whole cluster.
//! [`older_data`] has queries warn after a start from a copy, or after a recovery.

mod audit;
pub(crate) mod backup;
mod emptied;
mod fence;
mod follower;
mod founding;
mod lease;
mod local;
mod mover;
mod older_data;
mod pause;
mod process_archive;
mod status;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use archive::store::{ArchiveStore, Member, check_url, is_same_place};
use chassis::grpc::Dialer;
use cluster::{ArchiveLocation, Topology, TopologyWatch};
use futures::FutureExt as _;
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use proto::meta::ArchiveCopy;
use uuid::Uuid;

use crate::archiving::copies;
use crate::archiving::hand_over::{self, ShipmentProgress};
use crate::config::Config;
use crate::control_plane::admin;
use crate::level::{self, NotRaised};
use crate::meta::{MetaCommand, MetaReply};
use crate::partitions::LocalPartition;
use crate::partitions::retention::RetentionLimits;
use crate::role::Ingester;

/// A new cluster is ready a moment before it has agreed on its archive. The command line waits five seconds for a response.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(3);

pub use process_archive::{ArchiveUsers, ProcessArchive};
pub(crate) use status::ArchiveStatus;

/// Whether samples leave this node for an archive. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct ArchiveUse {
    is_configured: bool,
    topology: TopologyWatch,
}

/// How far the archive's move is, if this node does it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MoveProgress {
    /// Bytes that are in the new place.
    pub(crate) done_bytes: u64,
    /// Bytes of the whole archive.
    pub(crate) total_bytes: u64,
    /// Why it does not go on at the moment.
    pub(crate) failure: Option<String>,
}

/// The last [`MoveProgress`]. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct MoveStatus(Arc<Mutex<Option<MoveProgress>>>);

impl ArchiveUse {
    pub(crate) const fn new(config: &Config, topology: TopologyWatch) -> Self {
        Self { is_configured: config.has_archive, topology }
    }

    /// Whether they do, or will when its store can be used. Until then nothing may be deleted. They do not leave for the
    /// only copy in the folder of one of several nodes.
    pub(crate) fn is_on(&self) -> bool {
        let topology = self.topology.current();
        (self.is_configured || topology.archive.location.is_some())
            && topology.lone_archive_node().is_none()
    }

    /// Whether archiving is paused, and the nodes keep expired samples until it resumes.
    pub(crate) fn is_holding(&self) -> bool {
        let topology = self.topology.current();
        topology.lone_archive_node().is_some() && !topology.archive.is_released
    }

    /// The part of `limits` by which samples are deleted: only the size, while [`Self::is_holding`].
    pub(crate) fn hold(&self, limits: RetentionLimits) -> RetentionLimits {
        RetentionLimits { age_ms: if self.is_holding() { 0 } else { limits.age_ms }, ..limits }
    }

    /// Whether the cluster has an archive or will have one, even if no samples leave for it.
    pub(crate) fn exists(&self) -> bool {
        self.is_on() || self.topology.current().archive.location.is_some()
    }
}

impl MoveStatus {
    /// What a node reports of the move that it does.
    pub(crate) fn report(&self) -> Option<ArchiveCopy> {
        self.0.lock().clone().map(|progress| ArchiveCopy {
            done_bytes: progress.done_bytes,
            total_bytes: progress.total_bytes,
            failure: progress.failure.unwrap_or_default(),
        })
    }
}

/// Who a process without an ingester is to an archive.
fn cluster_member(topology: &Topology) -> Member {
    let former_clusters = topology.archive.former_clusters.iter();
    Member {
        cluster: Uuid::from_bytes(topology.cluster),
        former_clusters: former_clusters.map(|id| Uuid::from_bytes(*id)).collect(),
        node: None,
        nodes: topology.nodes.keys().copied().collect(),
        has_handed_over: false,
    }
}

impl Ingester {
    /// This node's id.
    pub(crate) fn node(&self) -> u64 {
        self.host().node()
    }

    /// Where the cluster is, and its archive.
    #[must_use]
    pub fn topology(&self) -> TopologyWatch {
        self.topology.clone()
    }

    /// Who this node is to an archive.
    pub(crate) fn member(&self) -> Member {
        let heard = |local: &LocalPartition| local.group.machine().closed().days.merge() > 0;
        let member = cluster_member(&self.topology.current());
        Member {
            cluster: self.cluster_id(),
            node: Some(self.node()),
            has_handed_over: self.partitions().iter().any(heard),
            ..member
        }
    }

    /// From now on samples leave for `store`, which is the cluster's, and for no other.
    pub fn hand_over(self: &Arc<Self>, store: ArchiveStore) {
        copies::start(self, store.clone());
        self.set_awaits_archive(false);
        *self.leaving.lock() = Some(hand_over::start(self, store));
    }

    /// Whether the cluster reaches this process as its node, and another node of it holds a lease in the archive.
    async fn is_accepted(&self) -> bool {
        let Some(membership) = &self.membership else { return false };
        let Some(address) = membership.address().await else { return false };
        self.overview().await.accepts(&address)
    }

    /// From now on no samples leave.
    pub(crate) fn keep_samples(&self) {
        self.meta().deletes.close_archive();
        self.host().copies.stop();
        *self.leaving.lock() = None;
    }

    /// What is being shipped to the archive, if anything.
    #[must_use]
    pub fn shipment(&self) -> Option<ShipmentProgress> {
        self.host().hand_over.shipment()
    }

    /// Lets other processes of the cluster read the archive that is in this node's folder.
    pub(crate) fn share_archive(&self, store: ArchiveStore) {
        self.shared_folder.set(store);
    }

    /// What reaches other nodes, if there are any.
    pub(crate) fn dialer(&self) -> Dialer {
        let dialer = self.membership.as_ref().map(|membership| membership.dialer.clone());
        dialer.unwrap_or_else(|| Dialer::new(self.host().context().tasks.clone(), None))
    }

    /// Has the cluster agree on an archive, if it has none. Another node may have been faster: the topology tells.
    ///
    /// # Errors
    /// When some node is too old to know it, or the meta group has no leader.
    pub(crate) async fn found_archive(&self, location: ArchiveLocation) -> Result<(), Failure> {
        self.begin_level(level::ARCHIVE).await?;
        admin::propose(self.meta(), &MetaCommand::FoundArchive { location }).await.map(drop)
    }

    async fn begin_level(&self, level: u32) -> Result<(), Failure> {
        Box::pin(level::begin(level, self)).await.map_err(|error| match error {
            NotRaised::Refused(failure) => failure,
            NotRaised::Group(error) => {
                Failure::new(FailureKind::Unavailable, "err-varve-no-leader", error.to_string())
            }
        })
    }

    /// Has this node know where the archive is from its next start on, before it hears of others.
    ///
    /// # Errors
    /// When that cannot be written.
    pub(crate) async fn remember_archive(&self) -> Result<(), Failure> {
        let group = &self.meta().group;
        if group.machine().stored_epoch() >= group.machine().table().epoch {
            return Ok(());
        }
        group.checkpoint().await.map_err(|error| {
            Failure::new(FailureKind::Unavailable, "err-varve-storage", error.to_string())
        })
    }

    /// Whether this node does what is to be done once in the cluster.
    ///
    /// # Errors
    /// When a majority of the nodes does not answer, so that another one may do it.
    pub(crate) async fn ensure_leads(&self) -> Result<bool, Failure> {
        let group = &self.meta().group;
        if !group.leads() {
            return Ok(false);
        }
        group.ensure_linearizable().await.map(|()| true).map_err(|error| {
            Failure::new(FailureKind::Unavailable, "err-varve-no-leader", error.to_string())
        })
    }

    /// Has the cluster do without the archive, which has nothing. `version` is that of the archive when this was seen.
    ///
    /// # Errors
    /// When the meta group has no leader.
    pub(crate) async fn give_up_archive(&self, version: u64) -> Result<(), Failure> {
        admin::propose(self.meta(), &MetaCommand::GiveUpArchive { version }).await.map(drop)
    }

    /// Starts moving the archive to `url`, or cancels a move. Returns whether that has changed anything.
    ///
    /// # Errors
    /// When the URL names no store, there is no archive, or the meta group has no leader.
    pub(crate) async fn move_archive(&self, url: Option<String>) -> Result<bool, Failure> {
        let invalid = |error| Failure { kind: FailureKind::Invalid, ..Failure::from(error) };
        url.as_deref().map_or(Ok(()), check_url).map_err(invalid)?;
        if self.host().config().has_archive {
            let mut topology = self.topology.subscribe();
            let founded = topology.wait_for(|it| it.archive.location.is_some()).map(drop);
            // A cluster that has given up its archive may never get another one.
            if tokio::time::timeout(FOUNDING_TIMEOUT, founded).await.is_err()
                && self.topology.current().archive.version == 0
            {
                let text = "the cluster has not opened its archive yet; varve cluster status shows why. If \
                            --archive.url is wrong, restart the nodes with another one";
                return Err(Failure::new(FailureKind::Unavailable, "err-varve-archive-away", text));
            }
        }
        let archive = self.topology.current().archive.clone();
        let refused =
            |text| Err(Failure::new(FailureKind::Invalid, "err-varve-order-refused", text));
        match (&archive.location, &url) {
            (None, _) => refused(
                "the cluster has no archive to move; start its nodes with a working --archive.url",
            ),
            (Some(ArchiveLocation::Url(now)), Some(url)) if is_same_place(now, url) => Ok(false),
            (Some(location), _) => {
                if let Some(url) = &url {
                    self.check_move(location, self.shared_folder.path(), url)?;
                }
                let command = MetaCommand::MoveArchive { url };
                Ok(admin::propose(self.meta(), &command).await? == MetaReply::Changed)
            }
        }
    }

    /// Tells people how far the move is that this node does; `None` if it does none.
    pub(crate) fn set_move_progress(&self, progress: Option<MoveProgress>) {
        *self.meta().archive_move.0.lock() = progress;
    }
}
