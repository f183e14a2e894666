//! The ingester of a node. It wires the parts together, and passes each call from outside on to one of them.

mod queriers;
mod shutdown;
mod start;

use std::sync::Arc;

use archive::select::ArchiveReader;
use archive::store::ArchiveStore;
use chassis::{Context, Readiness, Routes};
use cluster::client::node::IngesterNode;
use cluster::client::{HaPairsClient, RecordsClient, ScrapersClient};
use cluster::deletes::DeleteRegistry;
use cluster::overview::Task;
use cluster::{IngesterClient, TopologyWatch};
use cluster_archive::{ArchiveNode, ArchiveWriter as _, ProcessArchive};
use config::RequestedRetention;
use forward::ForwardSettings;
use model::Failure;
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

use crate::archiving::Archiver;
use crate::archiving::hand_over::ShipmentProgress;
use crate::control_plane::deletes::DeleteControl;
use crate::control_plane::host::Host;
use crate::control_plane::membership::ClusterMembership;
use crate::control_plane::reconciler::ReconcilerTasks;
use crate::coordination::ha_pairs::MetaHaPairs;
use crate::coordination::scrapers::{EnlistedGateways, MetaScrapers};
use crate::data_path::forwarding::{self, ForwardingTask};
use crate::data_path::node_service::NodeService;
use crate::data_path::retention_agreement::{ClusterRetention, PendingLimits, RetentionAgreement};
use crate::health::{CheckedNode, HealthMonitor};
use crate::http;
use crate::local_node::LocalNode;
use crate::partitions::retention::RawRetention;

/// Keeps recent series for one node.
#[derive(Debug)]
pub struct Ingester {
    node: Arc<LocalNode>,
    host: Arc<Host>,
    /// Only in a cluster.
    membership: Option<Arc<ClusterMembership>>,
    reconciler_tasks: ReconcilerTasks,
    retention: Arc<RetentionAgreement>,
    service: Arc<NodeService>,
    deletes: Arc<DeleteControl>,
    archiver: Arc<Archiver>,
    archive: Arc<ArchiveNode>,
    gateways: EnlistedGateways,
    ha_pairs: MetaHaPairs,
    forwarding: Mutex<Option<ForwardingTask>>,
}

impl Ingester {
    /// The cluster's id, which an archive is claimed for. Only `varve cluster recover` changes it.
    #[must_use]
    pub fn cluster_id(&self) -> Uuid {
        self.node.cluster_id()
    }

    /// This node's id in the cluster.
    #[must_use]
    pub fn node_id(&self) -> u64 {
        self.node.id
    }

    /// Where the cluster is, and its archive.
    #[must_use]
    pub fn topology(&self) -> TopologyWatch {
        self.node.topology.clone()
    }

    /// What gateways and queriers of this process ask.
    #[must_use]
    pub fn client(&self) -> Arc<dyn IngesterClient> {
        self.service.client()
    }

    /// The reads and writes of this node's own partitions.
    #[must_use]
    pub fn service(&self) -> Arc<dyn IngesterNode> {
        Arc::<NodeService>::clone(&self.service)
    }

    /// What the ruler of this process keeps its records with.
    #[must_use]
    pub fn records(&self) -> RecordsClient {
        self.service.records_client()
    }

    /// What the gateway of this process enlists with, if it scrapes.
    #[must_use]
    pub fn scrapers(&self) -> ScrapersClient {
        let local = Some((self.node.id, Arc::new(self.scraper_registry()) as _));
        ScrapersClient::new(self.topology(), local, self.node.any_dialer())
    }

    fn scraper_registry(&self) -> MetaScrapers {
        MetaScrapers::new(self.node.meta.clone(), self.gateways.clone(), self.membership.is_some())
    }

    /// What the gateway of this process asks which replicas of HA pairs are stored.
    #[must_use]
    pub fn ha_pairs(&self) -> HaPairsClient {
        let local = Some((self.node.id, Arc::new(self.ha_pairs.clone()) as _));
        HaPairsClient::new(self.topology(), local, self.node.any_dialer())
    }

    /// The cluster's list of deletes.
    #[must_use]
    pub fn deletes(&self) -> Arc<dyn DeleteRegistry> {
        Arc::<DeleteControl>::clone(&self.deletes)
    }

    /// What the ingester itself answers over HTTP.
    pub fn router(&self) -> Routes {
        http::router(http::Api {
            partitions: self.node.partitions.clone(),
            status: self.node.status.clone(),
            storage: self.node.raft.storage().clone(),
            hand_over: self.archiver.hand_over.clone(),
            archive: Arc::clone(&self.archive),
        })
    }

    /// What keeps the readiness and the problems of this process up to date.
    #[must_use]
    pub fn health_monitor(
        &self,
        archive: &ProcessArchive,
        context: &Context,
        readiness: &Readiness,
    ) -> HealthMonitor {
        let checked = CheckedNode {
            status: self.node.status.clone(),
            partitions: self.node.partitions.clone(),
            gate: self.node.gate.clone(),
            membership: self.membership.clone(),
            archiver: Arc::clone(&self.archiver),
            records: self.service.records.clone(),
        };
        HealthMonitor::with_ingester(checked, archive, context, readiness)
    }

    /// What takes a while in the cluster: drains, splits and copies.
    #[chassis::boxed]
    pub async fn tasks(&self) -> Vec<Task> {
        self.node.status.overview().await.tasks()
    }

    /// Has what this node's partitions store forwarded as `settings` say, also when these change. Once a process.
    pub fn forward(&self, settings: watch::Receiver<Arc<ForwardSettings>>) {
        let task = forwarding::start(&self.service, self.host.forwarding.clone(), settings);
        *self.forwarding.lock() = Some(task);
    }

    /// This node's part in the life cycle of the archive.
    #[must_use]
    pub const fn archive(&self) -> &Arc<ArchiveNode> {
        &self.archive
    }

    /// From now on samples leave for `store`, which is the cluster's, and for no other.
    pub fn hand_over(&self, store: ArchiveStore) {
        Arc::clone(&self.archiver).start(store);
    }

    /// What is being shipped to the archive, if anything.
    #[must_use]
    pub fn shipment(&self) -> Option<ShipmentProgress> {
        self.archiver.hand_over.shipment()
    }

    /// Compares samples of days that have left the partitions with what `reader` finds.
    pub fn set_archive_reader(&self, reader: ArchiveReader) {
        self.host.archived.set_reader(reader);
    }

    /// Checks that the feature level of imports can be raised, without raising it.
    ///
    /// # Errors
    /// When a node may lack the level.
    #[chassis::boxed]
    pub async fn check_import_level(&self) -> Result<(), Failure> {
        self.node.status.check_import_level().await
    }

    /// Raises the feature level that imports need, and announces `merge` to all leaders, unless it is 0. Returns whether
    /// every partition has its receipt, and does not wait for that.
    ///
    /// # Errors
    /// When a node may lack the level, or the meta group has no leader to raise it.
    #[chassis::boxed]
    pub async fn announce_merge(&self, merge: u64) -> Result<bool, Failure> {
        self.node.status.announce_merge(merge).await
    }

    /// Keeps and accepts samples by the archive's `retention` from now on.
    pub fn set_retention(&self, retention: RawRetention) {
        self.node.retention.set(retention);
    }

    /// Replaces the retention that the flags and files of this node request.
    pub fn request_retention(&self, requested: RequestedRetention) {
        self.retention.request(requested);
    }

    /// The retention of the nodes, and its changes.
    #[must_use]
    pub fn cluster_retention(&self) -> watch::Receiver<ClusterRetention> {
        self.retention.subscribe()
    }

    /// Applies the nodes' pending retention now, and returns it.
    ///
    /// # Errors
    /// When no majority of the nodes responds.
    #[chassis::boxed]
    pub async fn apply_retention(&self) -> Result<Option<PendingLimits>, Failure> {
        self.retention.apply(&self.node.status).await
    }
}

#[cfg(test)]
mod testing;
#[cfg(test)]
pub(crate) mod tests;
