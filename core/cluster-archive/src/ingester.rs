//! What the archive's life cycle needs from ingesters: that of its own process, or those of the cluster.

use std::fmt::Debug;
use std::sync::Arc;

use archive::gaps::HandedOver;
use archive::hand_over::FinishedMerge;
use archive::store::ArchiveStore;
use async_trait::async_trait;
use chassis::grpc::Dialer;
use cluster::overview::{LeaseState, Overview};
use cluster::{ArchiveLocation, TopologyWatch};
use model::deletes::DeleteList;
use model::{Day, Failure, PartitionId, TimestampMs};
use serde_json::{Map, Value};
use uuid::Uuid;

/// The cluster as any process sees it, with or without an ingester.
#[async_trait]
pub trait ClusterObserver: Debug + Send + Sync {
    /// Where the cluster is, and its archive.
    fn topology(&self) -> &TopologyWatch;

    /// Reaches its nodes.
    fn dialer(&self) -> &Dialer;

    /// Whether its nodes hold their leases.
    async fn leases(&self) -> LeaseState;
}

/// A change of the archive in the meta group's table. One with a `version` has no effect on any other version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveCommand {
    /// Gives a cluster without an archive this one.
    Found(ArchiveLocation),
    /// Starts a move, or cancels it.
    Move {
        /// The destination.
        url: Option<String>,
    },
    /// Makes the destination of the move the archive's location.
    Switch {
        /// Of the archive when the move began.
        version: u64,
    },
    /// The same for a move to this node's own directory.
    Return {
        /// Of the archive when the move began.
        version: u64,
    },
    /// Lets the nodes delete expired samples that a paused archive lacks.
    Release,
    /// Has the cluster continue without the archive.
    GiveUp {
        /// Of the archive when it was found empty.
        version: u64,
    },
    /// Records that a restore is complete.
    EndRestore,
}

/// The meta group, through this node's replica.
#[async_trait]
pub trait MetaGroup: Debug + Send + Sync {
    /// The id that an archive is claimed for.
    fn cluster_id(&self) -> Uuid;

    /// The current list of deletes.
    fn deletes(&self) -> Arc<DeleteList>;

    /// Whether this node leads the group, as far as it knows.
    fn leads(&self) -> bool;

    /// The same, confirmed by a quorum. Fails if none responds, since another node may lead by now.
    async fn ensure_leads(&self) -> Result<bool, Failure>;

    /// The partitions in the leader's routes, as of this call or later. Fails without a quorum.
    async fn confirmed_partitions(&self) -> Result<Vec<u32>, Failure>;

    /// Returns whether `command` has changed the table. Fails if a node is too old for it, or there is no leader.
    async fn propose(&self, command: ArchiveCommand) -> Result<bool, Failure>;

    /// Raises the feature level that [`ArchiveCommand::Return`] needs, so that a move fails before it has begun.
    async fn allow_return(&self) -> Result<(), Failure>;

    /// Stores the table, so that the node knows the archive's location from its next start on.
    async fn store_table(&self) -> Result<(), Failure>;

    /// The status of the cluster.
    async fn overview(&self) -> Overview;

    /// Where other nodes reach this one, if there are any and that is known.
    async fn address(&self) -> Option<String>;
}

/// Writes what the partitions of this node have to the archive: shipments and recovery copies.
#[async_trait]
pub trait ArchiveWriter: Debug + Send + Sync {
    /// What the archive has had, according to the receipts of the partitions.
    fn handed_over(&self) -> HandedOver;

    /// The lineage of their generations; 0 unless the cluster was restored.
    fn lineage(&self) -> u32;

    /// Up to where retention has deleted samples of any of them.
    fn dropped_before_ms(&self) -> Option<TimestampMs>;

    /// Makes those that this node leads independent of the archive. If it stays, their next receipt undoes that.
    async fn forget_receipts(&self) -> Result<(), Failure>;

    /// Whether this node leads a partition that has never had a receipt from the archive.
    fn awaits_first_receipt(&self) -> bool;

    /// Gives those partitions a receipt for the `newest` merge, so that queries read all archived samples.
    async fn give_first_receipts(&self, newest: &FinishedMerge) -> Result<(), Failure>;

    /// Has them reject writes and reads with `failure`. `None` ends that.
    fn suspend(&self, failure: Option<Failure>);

    /// Sets whether a stop waits for the archive, to write a last copy.
    fn set_awaits_archive(&self, is_awaited: bool);

    /// Lets the copy age grow from now on, even if the archive cannot be opened or this node gets no lease.
    fn expect_copies(&self);

    /// Keeps new recovery copies from superseding those with samples that the logs have lost. Call it before this node
    /// writes to `store`. `is_recovered` says that the store still belongs to the cluster from which this one was recovered.
    async fn prepare(&self, store: &ArchiveStore, is_recovered: bool) -> Result<(), Failure>;

    /// Uses `store` for deletes. Call it before samples leave for the store, which may be newer than some deletes.
    async fn open_deletes(
        &self,
        location: &ArchiveLocation,
        store: &ArchiveStore,
    ) -> Result<(), Failure>;

    /// From now on samples leave for `store`, and for no other.
    fn start(self: Arc<Self>, store: ArchiveStore);

    /// Stops writing to the archive, and abandons a recovery from its copies. [`Self::prepare`] finds that again.
    fn stop(&self);

    /// Stops writing while the node waits for its lease. A recovery stays in progress, so queries still warn of it.
    fn interrupt(&self);

    /// The newest day that the archive has, as far as this node knows.
    fn archived(&self) -> Day;

    /// Whether shipments fail because of the store.
    fn has_store_failure(&self) -> bool;

    /// Why no samples are archived although the store works.
    fn pause_reason(&self) -> Option<String>;

    /// The fields that it adds to `/api/v1/status/archive`.
    fn status(&self) -> Map<String, Value>;

    /// Whether it regularly writes recovery copies to the archive.
    fn copies_continuously(&self) -> bool;

    /// Writes recovery copies for a backup to `target`, or else to the archive. Returns the partitions that it has copied.
    async fn copy_for_backup(
        &self,
        target: Option<&ArchiveStore>,
    ) -> Result<Vec<PartitionId>, Failure>;
}
