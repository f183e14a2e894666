//! The ingester of a node: its partitions opened, written to, read from, and closed.

mod queriers;
mod shutdown;

use std::path::Path;
use std::sync::{Arc, OnceLock};

use archive::copies::SecretsKey;
use archive::select::ArchiveReader;
use chassis::{Context, Readiness, Routes};
use cluster::client::{HaPairsClient, RecordsClient, ScrapersClient};
use cluster::overview::{Overview, Task};
use cluster::service::{HaPairsService, IngesterService, RecordsService, ScrapersService};
use cluster::{ClusterClient, IngesterClient, RoutingTableWatch, TopologyWatch};
use consensus::Storage;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::storage::StateStore;
use model::{Failure, FailureKind, PartitionId};
use parking_lot::Mutex;
use tracing::info;
use uuid::Uuid;

use crate::archiving::copies::last_start;
use crate::archiving::hand_over::HandOverTask;
use crate::config::Config;
use crate::control_plane::admin::AdminCommand;
use crate::control_plane::cluster_archive::backup::staging::BackupStaging;
use crate::control_plane::host::Host;
use crate::control_plane::lost_writes;
use crate::control_plane::membership::ClusterMembership;
use crate::control_plane::opening::{self, Opened};
use crate::control_plane::reconciler::{Reconciler, ReconcilerTasks};
use crate::control_plane::recover::lacks_nothing;
use crate::control_plane::restore::{self, PreparedRestore};
use crate::coordination::ha_pairs::MetaHaPairs;
use crate::coordination::records::{self, LocalRecords};
use crate::coordination::scrapers::{self, MetaScrapers};
use crate::data_path::forwarding::ForwardingTask;
use crate::data_path::fragments::QueryLimits;
use crate::data_path::retention_agreement::RetentionAgreement;
use crate::data_path::{
    block_compaction, idle_series, maintenance, misplaced, out_of_order, readmission, ref_reuse,
};
use crate::error::{self, Error};
use crate::gate::{Ballast, Gate, Measure, System};
use crate::grpc::archive::{ArchiveService, SharedFolder};
use crate::level;
use crate::meta::MetaReply;
use crate::meta::access::MetaAccess;
use crate::metrics::IngesterMetrics;
use crate::partitions::LocalPartition;
use crate::partitions::retention::RawRetention;
use crate::status::overview;

/// Keeps recent series for one node.
#[derive(Debug)]
pub struct Ingester {
    meta: MetaAccess,
    host: Arc<Host>,
    pub(crate) membership: Option<Arc<ClusterMembership>>,
    /// Only in a cluster.
    reconciler_tasks: Option<ReconcilerTasks>,
    routes: RoutingTableWatch,
    pub(crate) topology: TopologyWatch,
    limits: QueryLimits,
    /// How long samples are kept, as the nodes have agreed.
    pub(crate) retention: Arc<RetentionAgreement>,
    state: Arc<dyn StateStore>,
    /// What hands samples over to the archive.
    pub(crate) leaving: Mutex<Option<HandOverTask>>,
    /// The archive that other nodes read here.
    pub(crate) shared_folder: SharedFolder,
    /// Recovery copies for backups that are being taken.
    pub(crate) backup_staging: BackupStaging,
    /// What is kept beside samples.
    pub(crate) records: OnceLock<LocalRecords>,
    /// What forwards samples to remote storages.
    pub(crate) forwarding: Mutex<Option<ForwardingTask>>,
}

impl Ingester {
    /// Opens the storage under `storage_path`, replays what the last checkpoints do not hold, and
    /// takes reads and writes from then on.
    ///
    /// # Errors
    /// When a setting or the folder cannot be used, or something acknowledged is missing.
    // Boxed, so that all of Raft is compiled here, and not a second time in the crate that awaits it.
    pub fn start<'a>(
        config: Config,
        context: &'a Context,
        storage_path: &'a Path,
        progress: Readiness,
    ) -> BoxFuture<'a, Result<Arc<Self>, Error>> {
        let measure = Box::new(System::new(storage_path.to_owned()));
        Self::start_measured(config, context, storage_path, measure, progress).boxed()
    }

    /// As [`Ingester::start`], with figures of `measure` for memory and disk.
    pub(crate) async fn start_measured(
        mut config: Config,
        context: &Context,
        storage_path: &Path,
        measure: Box<dyn Measure>,
        progress: Readiness,
    ) -> Result<Arc<Self>, Error> {
        config.validate()?;
        error::check_writable_mount(storage_path)?;
        config.storage_path = Some(storage_path.to_owned());
        let configured = config.partitions;
        let has_others = config.cluster.listen_address.is_some();
        progress.starting("opening the storage", 0, 0);
        let ballast = Ballast::of(storage_path);
        ballast.release();
        let mut previous_start_ms = i64::MIN;
        let started = async {
            let storage = Storage::open(storage_path, context, lacks_nothing).await?;
            previous_start_ms = last_start::replace(storage_path, context.clock.now_ms());
            let restore = PreparedRestore::load(storage_path)?;
            Self::start_on(storage, restore, config, context, measure, progress).await
        };
        let ingester = started.await.map_err(|error| error.at(storage_path, has_others))?;
        ingester.host.copies.set_previous_start(previous_start_ms);
        let partitions = ingester.routes.current().partitions.len();
        if (1..configured as usize).contains(&partitions) {
            tracing::warn!(
                partitions,
                "--ingester.partitions has no effect on an existing cluster; use `varve cluster split --to={configured}`"
            );
        }
        lost_writes::start(storage_path, context);
        ballast.keep(ingester.host.gate().clone(), Arc::downgrade(&ingester.state), &context.tasks);
        Ok(ingester)
    }

    /// As [`Ingester::start`], on `storage` that is open.
    pub(crate) async fn start_on(
        storage: Storage,
        restore: Option<PreparedRestore>,
        config: Config,
        context: &Context,
        measure: Box<dyn Measure>,
        progress: Readiness,
    ) -> Result<Arc<Self>, Error> {
        let secrets_key =
            config.archive_secrets_key_file.as_deref().map(SecretsKey::read).transpose()?;
        let gate = Gate::new(measure, config.memory_limit_bytes());
        if config.has_archive {
            let relief = "samples are kept until they are in the archive, which is not open yet";
            gate.set_relief(relief.to_owned());
        }
        gate.watch(&context.tasks);
        let opened = opening::open(&config, context, storage, restore, &gate, &progress).await?;
        let Opened { opener, meta, partitions, membership } = opened;
        let routes = meta.group.machine().routes();
        let state = Arc::clone(opener.raft.storage().state());
        let topology = opener.topology.clone();
        let mut host = Host::new(opener, routes.clone(), gate, &config, context, progress.clone());
        host.copies.secrets_key = secrets_key;
        let host = Arc::new(host);
        for (id, group) in partitions {
            host.publish(id, group);
        }
        host.limit_exemplars(&meta.group.machine().table()).await?;
        let local = host.partitions();
        IngesterMetrics::register(&mut context.metrics.lock(), local.view(), &state);
        let retention = maintenance::start(&host, &meta);
        level::store_when_raised(&meta.group, &context.tasks);
        let reconciler_tasks = membership.as_ref().map(|membership| {
            let latency = host.storage().disk_latency().clone();
            membership.service.accept_nodes(meta.clone(), local.view(), latency);
            let (host, meta) = (Arc::clone(&host), meta.clone());
            Reconciler::start(host, meta, Arc::clone(membership), &context.tasks)
        });
        if let Some(membership) = &membership {
            membership.await_copies(local, &meta, &progress).await;
        }
        let ingester = Arc::new(Self {
            meta,
            host,
            membership,
            reconciler_tasks,
            routes,
            topology,
            limits: QueryLimits::of(&config, context.memory.clone()),
            retention,
            state,
            leaving: Mutex::default(),
            shared_folder: SharedFolder::default(),
            backup_staging: BackupStaging::default(),
            records: OnceLock::new(),
            forwarding: Mutex::default(),
        });
        ingester.note_opened_logs();
        let records = records::start(&ingester, &context.tasks);
        let records = ingester.records.get_or_init(|| records);
        if let Some(membership) = &ingester.membership {
            let node: Arc<Self> = Arc::clone(&ingester);
            let (routes, topology) = (ingester.routes.clone(), ingester.topology.clone());
            let archive = ArchiveService::server(&ingester);
            let service = IngesterService::server(node, routes, topology);
            let scrapers = Arc::new(MetaScrapers::new(ingester.meta.clone(), true));
            let scrapers = ScrapersService::server(scrapers);
            let records =
                RecordsService::server(Arc::new(records.clone()), ingester.topology.clone());
            let ha_pairs = Arc::new(MetaHaPairs::new(&ingester));
            let ha_pairs = HaPairsService::server(ha_pairs, ingester.topology.clone());
            membership.querier.set_topology(ingester.topology.clone());
            membership.serve_reads_and_writes(service, archive, scrapers, records, ha_pairs);
        }
        ingester.start_background_tasks();
        Ok(ingester)
    }

    fn start_background_tasks(self: &Arc<Self>) {
        self.meta.gateways.register(&mut self.host.context().metrics.lock());
        let tasks = &self.host.context().tasks;
        restore::report(&self.topology, self.host.context());
        crate::control_plane::deletes::start(self, tasks);
        misplaced::start(self, tasks);
        idle_series::start(self, self.host.config().idle_series_timeout, tasks);
        out_of_order::start(self, tasks);
        crate::data_path::deletes::start(self, tasks);
        self.retention.start(self);
        readmission::start(self, tasks);
        ref_reuse::start(self, tasks);
        scrapers::start(self, tasks);
        block_compaction::start(self, tasks);
    }

    /// Keeps and accepts samples by the archive's `retention` from now on.
    pub fn set_retention(&self, retention: RawRetention) {
        self.host.retention.set(retention);
    }

    /// Compares samples of days that have left the partitions with what `reader` finds.
    pub fn set_archive_reader(&self, reader: ArchiveReader) {
        self.host.archived.set_reader(reader);
    }

    /// What gateways and queriers of this process ask.
    #[must_use]
    pub fn client(self: &Arc<Self>) -> Arc<dyn IngesterClient> {
        Arc::new(self.cluster_client())
    }

    /// What the ruler of this process keeps its records with.
    #[must_use]
    pub fn records(self: &Arc<Self>) -> RecordsClient {
        self.cluster_client().records()
    }

    fn cluster_client(self: &Arc<Self>) -> ClusterClient {
        let (routes, local) = (self.routes.clone(), Arc::<Self>::clone(self));
        match &self.membership {
            None => ClusterClient::of_one(routes, local),
            Some(membership) => {
                let (topology, dialer) = (self.topology.clone(), membership.dialer.clone());
                ClusterClient::new(routes, topology, Some((self.host.node(), local)), dialer)
            }
        }
    }

    /// What the gateway of this process enlists with, if it scrapes.
    #[must_use]
    pub fn scrapers(&self) -> ScrapersClient {
        let registry = MetaScrapers::new(self.meta.clone(), self.membership.is_some());
        let local = Some((self.host.node(), Arc::new(registry) as _));
        ScrapersClient::new(self.topology.clone(), local, self.dialer())
    }

    /// What the gateway of this process asks which replicas of HA pairs are stored.
    #[must_use]
    pub fn ha_pairs(self: &Arc<Self>) -> HaPairsClient {
        let local = Some((self.host.node(), Arc::new(MetaHaPairs::new(self)) as _));
        HaPairsClient::new(self.topology.clone(), local, self.dialer())
    }

    /// The cluster's id, which an archive is claimed for. Only `varve cluster recover` changes it.
    #[must_use]
    pub fn cluster_id(&self) -> Uuid {
        Uuid::from_bytes(self.meta.group.machine().table().cluster)
    }

    /// This node's id in the cluster.
    #[must_use]
    pub fn node_id(&self) -> u64 {
        self.host().node()
    }

    /// What the ingester itself answers over HTTP.
    pub fn router(self: &Arc<Self>) -> Routes {
        crate::http::router(self)
    }

    /// Breaks the ring of this and what serves it to others, for a process that is gone without a word.
    #[cfg(test)]
    pub(crate) fn forget_callers(&self) {
        if let Some(membership) = &self.membership {
            membership.forget_callers();
        }
    }

    /// Has the node tell others that it has this feature level.
    #[cfg(test)]
    pub(crate) fn set_level(&self, level: u32) {
        let membership = self.membership.as_ref().expect("there are others");
        membership.service.set_level(level);
    }

    /// The meta group.
    pub(crate) const fn meta(&self) -> &MetaAccess {
        &self.meta
    }

    /// What keeps the replicas.
    pub(crate) const fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// Who owns what, always current.
    pub(crate) const fn routes(&self) -> &RoutingTableWatch {
        &self.routes
    }

    /// Whether replicas move, and partitions are split. On a single node they are not.
    pub(crate) const fn has_reconciler(&self) -> bool {
        self.reconciler_tasks.is_some()
    }

    /// The cluster, as far as its nodes answer within a moment.
    pub(crate) async fn overview(&self) -> Overview {
        overview::gather(&self.meta, self.host.node(), &self.partitions()).await
    }

    /// What takes a while in the cluster: drains, splits and copies.
    pub async fn tasks(&self) -> Vec<Task> {
        self.overview().await.tasks()
    }

    /// Has the cluster do what a person wants. Tells whether anything is different now.
    ///
    /// # Errors
    /// When that cannot be, or the meta group has no leader.
    pub(crate) async fn execute(&self, order: AdminCommand) -> Result<bool, Failure> {
        let reply = order.give(&self.overview().await, &self.meta).await?;
        info!(?order, ?reply, "admin command");
        Ok(reply == MetaReply::Changed)
    }

    /// The partitions, for the status page.
    pub(crate) fn partitions(&self) -> Vec<LocalPartition> {
        self.host.partitions().all()
    }

    /// The state store, for the status page.
    pub(crate) fn state(&self) -> &dyn StateStore {
        &*self.state
    }

    /// What a query may use here.
    pub(crate) fn limits(&self) -> QueryLimits {
        self.limits.clone()
    }

    /// One of the partitions.
    ///
    /// # Errors
    /// When it is not on this node.
    pub(crate) fn partition(&self, id: PartitionId) -> Result<LocalPartition, Failure> {
        self.host.partitions().get(id).ok_or_else(|| {
            Failure::new(
                FailureKind::Unavailable,
                "err-varve-stale-routes",
                format!("partition {} is not on this node; retry with fresh routes", id.0),
            )
        })
    }
}

#[cfg(test)]
pub(crate) mod tests;
