//! How an ingester starts: opens the storage, builds the parts from the lowest layer up, and starts their tasks.

use std::path::Path;
use std::sync::Arc;

use archive::copies::SecretsKey;
use chassis::{Context, Readiness};
use cluster::service::{HaPairsService, IngesterService, RecordsService, ScrapersService};
use cluster_archive::{ArchiveNode, ArchiveService, report_restore};
use consensus::Storage;
use consensus::storage::STATE_FOLDER;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::Ingester;
use crate::archiving::Archiver;
use crate::archiving::copies::NodeCopies;
use crate::archiving::hand_over::status::HandOverStatus;
use crate::archiving::meta_group::LocalMetaGroup;
use crate::config::Config;
use crate::control_plane::deletes::{self, DeleteControl};
use crate::control_plane::host::Host;
use crate::control_plane::membership::ClusterMembership;
use crate::control_plane::opening::{self, Opened};
use crate::control_plane::reconciler::Reconciler;
use crate::control_plane::recover::lacks_nothing;
use crate::control_plane::restore::PreparedRestore;
use crate::coordination::ha_pairs::MetaHaPairs;
use crate::coordination::records;
use crate::coordination::scrapers::{self, EnlistedGateways};
use crate::data_path::block_compaction::BlockCompaction;
use crate::data_path::deletes::LocalDeletes;
use crate::data_path::fragments::QueryLimits;
use crate::data_path::idle_series::IdleSeries;
use crate::data_path::node_service::NodeService;
use crate::data_path::readmission::Readmission;
use crate::data_path::{maintenance, misplaced, out_of_order, ref_reuse, relief};
use crate::error::{self, Error};
use crate::gate::{Ballast, Gate, Measure, System};
use crate::local_node::LocalNode;
use crate::metrics::{DiskMetrics, IngesterMetrics};
use crate::partitions::append::Proposer;
use crate::status::levels;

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
        error::check_writable(storage_path)?;
        config.storage_path = Some(storage_path.to_owned());
        let configured = config.partitions;
        let has_others = config.cluster.listen_address.is_some();
        progress.starting("opening the storage", 0, 0);
        let ballast = Ballast::of(storage_path);
        ballast.release();
        let started = async {
            let storage = Storage::open(storage_path, context, lacks_nothing).await?;
            let restore = PreparedRestore::load(storage_path)?;
            Self::start_on(storage, restore, config, context, measure, progress).await
        };
        let ingester = started.await.map_err(|error| error.at(storage_path, has_others))?;
        let partitions = ingester.node.routes.current().partitions.len();
        if (1..configured as usize).contains(&partitions) {
            tracing::warn!(
                partitions,
                "--ingester.partitions has no effect on an existing cluster; use `varve cluster split --to={configured}`"
            );
        }
        let state = Arc::downgrade(ingester.node.raft.storage().state());
        ballast.keep(ingester.node.gate.clone(), state, &context.tasks);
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
        let gate = open_gate(measure, &config, context);
        let opened = opening::open(&config, context, storage, restore, &gate, &progress).await?;
        let Opened { opener, meta, partitions, membership, loopback } = opened;
        let dialer = membership.as_ref().map(|membership| membership.dialer.clone());
        let groups = (opener.raft.clone(), opener.topology.clone());
        let node = Arc::new(LocalNode::new(config, context, groups, meta, dialer, gate));
        let hand_over = HandOverStatus::register(
            &mut context.metrics.lock(),
            node.partitions.view(),
            node.archive.clone(),
            node.config.archive_late_ms(),
        );
        let copies = NodeCopies::register(&mut context.metrics.lock(), context, secrets_key);
        let host = Arc::new(Host::new(opener, &node, progress.clone()));
        let proposer = Proposer::start(&context.tasks);
        for (id, group) in partitions {
            host.publish(id, group);
        }
        host.limit_exemplars(&node.meta.group.machine().table()).await?;
        IngesterMetrics::register(
            &mut context.metrics.lock(),
            node.partitions.view(),
            host.storage().state(),
        );
        let retention = maintenance::start(&node);
        levels::store_when_raised(&node.meta.group, &context.tasks);
        if let Some(membership) = &membership {
            let latency = host.storage().disk_latency().clone();
            membership.service.accept_nodes(node.status.clone(), latency);
        }
        let reconciler_tasks = Reconciler::start(Arc::clone(&host), membership.clone(), loopback);
        if let Some(membership) = &membership {
            membership.await_copies(&node.partitions, &node.meta, &progress).await;
        }
        let (local, status) = (node.partitions.clone(), node.status.clone());
        let records = records::start(local, status, &node.config, &context.tasks);
        let limits = QueryLimits::of(&node.config, context.memory.clone());
        let service = Arc::new(NodeService { node: Arc::clone(&node), proposer, limits, records });
        let archiver = Arc::new(Archiver {
            node: Arc::clone(&node),
            records: service.records.clone(),
            deletes: Arc::new(DeleteControl::new(&service)),
            hand_over,
            copies,
            leaving: Mutex::default(),
            overdue: Mutex::default(),
        });
        let ingester = Arc::new(Self {
            deletes: Arc::clone(&archiver.deletes),
            archive: Arc::new(archive_node(&archiver, membership.clone())),
            gateways: EnlistedGateways::default(),
            ha_pairs: MetaHaPairs::new(node.status.clone()),
            forwarding: Mutex::default(),
            node,
            host,
            membership,
            reconciler_tasks,
            retention,
            service,
            archiver,
        });
        ingester.serve_other_nodes();
        ingester.start_background_tasks();
        Ok(ingester)
    }

    fn serve_other_nodes(&self) {
        let Some(membership) = &self.membership else { return };
        let (service, topology) = (Arc::<NodeService>::clone(&self.service), &self.node.topology);
        membership.querier.set_topology(topology.clone());
        membership.service.accept_deletes(&self.deletes);
        membership.serve_reads_and_writes(
            IngesterService::server(service, self.node.routes.clone(), topology.clone()),
            self.archive.service.server(),
            ScrapersService::server(Arc::new(self.scraper_registry())),
            RecordsService::server(Arc::new(self.service.records.clone()), topology.clone()),
            HaPairsService::server(Arc::new(self.ha_pairs.clone()), topology.clone()),
        );
    }

    fn start_background_tasks(&self) {
        let (node, tasks) = (&self.node, &self.node.context.tasks);
        node.status.add_source(Arc::new(self.host.forwarding.clone()));
        report_restore(&node.topology, &node.context);
        deletes::start(&self.deletes, tasks);
        misplaced::start(&self.service, tasks);
        let (partitions, status) = (|| node.partitions.clone(), || node.status.clone());
        let timeout = node.config.idle_series_timeout;
        IdleSeries { partitions: partitions(), status: status(), gate: node.gate.clone(), timeout }
            .start(tasks);
        relief::start(partitions(), status(), node.gate.clone(), tasks);
        out_of_order::start(status(), self.host.out_of_order.clone(), tasks);
        let local_deletes = LocalDeletes {
            meta: node.meta.clone(),
            partitions: partitions(),
            storage: node.raft.storage().clone(),
            erased: Arc::clone(&node.erased_deletes),
        };
        crate::data_path::deletes::start(local_deletes, tasks);
        tasks.spawn_until_stopping("agree-retention", Arc::clone(&self.retention).run(status()));
        let (retention, archive) = (node.retention.clone(), node.archive.clone());
        let readmission =
            Readmission { partitions: partitions(), status: status(), retention, archive };
        tasks.spawn_until_stopping("readmission", readmission.run(tasks.ticker()));
        ref_reuse::start(partitions(), status(), tasks);
        scrapers::start(status(), self.gateways.clone(), &node.context);
        let compaction = BlockCompaction::new(partitions(), status(), node.gate.clone());
        compaction.start(!node.config.disable_block_compaction, &node.context);
    }
}

fn open_gate(measure: Box<dyn Measure>, config: &Config, context: &Context) -> Gate {
    let gate = Gate::new(measure, config.memory_limit_bytes());
    if config.has_archive {
        let relief = "samples are kept until they are in the archive, which is not open yet; check --archive.url, or enlarge the volume";
        gate.set_relief(relief.to_owned());
    }
    gate.watch(context.memory.clone(), &context.tasks);
    context.metrics.lock().register_collector(Box::new(DiskMetrics(gate.clone())));
    gate
}

fn archive_node(
    archiver: &Arc<Archiver>,
    membership: Option<Arc<ClusterMembership>>,
) -> ArchiveNode {
    let node = &archiver.node;
    ArchiveNode {
        id: node.id,
        state_folder: STATE_FOLDER,
        context: node.context.clone(),
        topology: node.topology.clone(),
        routes: node.routes.clone(),
        dialer: node.any_dialer(),
        archive_use: node.archive.clone(),
        report: node.status.health.archive.clone(),
        service: ArchiveService::new(node.topology.clone()),
        meta: Box::new(LocalMetaGroup { node: node.id, status: node.status.clone(), membership }),
        writer: Arc::<Archiver>::clone(archiver),
    }
}
