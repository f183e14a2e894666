//! An ingester as the archive's life cycle sees it.

use std::sync::Arc;
use std::time::Duration;

use archive::deletes::ArchiveDeletes;
use archive::store::{ArchiveStore, Member, check_url, is_same_place};
use async_trait::async_trait;
use chassis::Context;
use chassis::grpc::Dialer;
use cluster::overview::LeaseState;
use cluster::{ArchiveLocation, RoutingTableWatch, Topology, TopologyWatch};
use futures::FutureExt as _;
use model::{Failure, FailureKind};
use uuid::Uuid;

use crate::{
    ArchiveCommand, ArchiveReport, ArchiveService, ArchiveUse, ArchiveWriter, ClusterObserver,
    MetaGroup,
};

/// A new cluster is ready a moment before it has agreed on its archive. The command line waits five seconds for a response.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(3);

/// What the archive's life cycle uses of the ingester in its process.
#[derive(Debug)]
pub struct ArchiveNode {
    /// The node's id.
    pub id: u64,
    /// The subdirectory of its data directory that its first start has created.
    pub state_folder: &'static str,
    /// Its clock, problems and tasks.
    pub context: Context,
    /// Where the cluster is, and its archive.
    pub topology: TopologyWatch,
    /// The cluster's partitions.
    pub routes: RoutingTableWatch,
    /// Reaches the other nodes.
    pub dialer: Dialer,
    /// Whether samples leave the node.
    pub archive_use: ArchiveUse,
    /// What the node reports to others.
    pub report: ArchiveReport,
    /// What it serves to others.
    pub service: ArchiveService,
    /// Stores the archive's location.
    pub meta: Box<dyn MetaGroup>,
    /// Writes the samples of its partitions to the archive.
    pub writer: Arc<dyn ArchiveWriter>,
}

/// Who a process without an ingester is to an archive.
pub(crate) fn cluster_member(topology: &Topology) -> Member {
    let former_clusters = topology.archive.former_clusters.iter();
    Member {
        cluster: Uuid::from_bytes(topology.cluster),
        former_clusters: former_clusters.map(|id| Uuid::from_bytes(*id)).collect(),
        node: None,
        nodes: topology.nodes.keys().copied().collect(),
        has_handed_over: false,
    }
}

impl ArchiveNode {
    /// Who this node is to an archive.
    pub(crate) fn member(&self) -> Member {
        let member = cluster_member(&self.topology.current());
        Member {
            cluster: self.meta.cluster_id(),
            node: Some(self.id),
            has_handed_over: self.writer.handed_over().merge > 0,
            ..member
        }
    }

    /// Whether the cluster reaches this process as its node, and another node of it holds a lease in the archive.
    pub(crate) async fn is_accepted(&self) -> bool {
        let Some(address) = self.meta.address().await else { return false };
        self.meta.overview().await.accepts(&address)
    }

    /// Writes the list of deletes to `store`, unless that has it or a newer one.
    pub(crate) async fn publish_deletes(&self, store: &ArchiveStore) -> Result<(), Failure> {
        let list = self.meta.deletes();
        if list.version == 0 {
            return Ok(());
        }
        Box::pin(ArchiveDeletes::new(store.clone()).publish(&list)).await
    }

    /// Starts moving the archive to `url`, or cancels a move. Returns whether that has changed anything.
    ///
    /// # Errors
    /// When the URL names no store, there is no archive, or the meta group has no leader.
    #[chassis::boxed]
    pub async fn move_archive(&self, url: Option<String>) -> Result<bool, Failure> {
        let invalid = |error| Failure { kind: FailureKind::Invalid, ..Failure::from(error) };
        url.as_deref().map_or(Ok(()), check_url).map_err(invalid)?;
        if self.archive_use.is_configured {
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
                    let own_place = self.service.folder.get().map(ToString::to_string);
                    self.check_move(location, own_place, url)?;
                }
                self.meta.propose(ArchiveCommand::Move { url }).await
            }
        }
    }
}

#[async_trait]
impl ClusterObserver for ArchiveNode {
    fn topology(&self) -> &TopologyWatch {
        &self.topology
    }

    fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    async fn leases(&self) -> LeaseState {
        self.meta.overview().await.leases()
    }
}
