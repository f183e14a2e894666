//! The ingesters that all other roles use: the one of this process, or those of the cluster.

use std::sync::Arc;
use std::time::Duration;

use chassis::grpc::Dialer;
use chassis::{Context, Readiness, Routes, jitter};
use cluster::client::{HaPairsClient, RecordsClient, ScrapersClient};
use cluster::deletes::DeleteRegistry;
use cluster::overview::Task;
use cluster::shards::QuerierPeers;
use cluster::{ClusterClient, IngesterClient, TopologyWatch};
use cluster_archive::ProcessArchive;
use ingester::{ClusterConfig, HealthMonitor, Ingester, Observer, ShardListener};
use model::Failure;
use querier::Querier;
use tracing::{info, warn};
use uuid::Uuid;

use super::StartError;
use crate::config::target::{Role, Target};

/// How long a process without an ingester waits before it asks the cluster's members again.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The same during an upgrade, which takes minutes, and where each request reaches all nodes.
const UPGRADE_POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Whoever keeps the samples. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) enum Ingesters {
    /// This process, alone or with others.
    Here(Arc<Ingester>),
    /// Other processes.
    Elsewhere {
        /// Finds whoever leads each partition.
        client: Arc<dyn IngesterClient>,
        /// Tells people how the cluster is.
        observer: Arc<Observer>,
        topology: TopologyWatch,
        /// Finds whoever knows which gateways scrape.
        scrapers: Box<ScrapersClient>,
        /// Finds whoever leads the partition of the records.
        records: RecordsClient,
        /// Finds whoever knows which replicas of HA pairs are stored.
        ha_pairs: Box<HaPairsClient>,
        /// The other queriers.
        queriers: Box<QuerierPeers>,
        /// Takes their shards, if this is a querier with a cluster port.
        listener: Option<Box<ShardListener>>,
    },
}

impl Ingesters {
    /// Waits until a member of the cluster answers. The cluster status shows this process' problems under its `name`.
    pub(super) async fn follow(
        config: &ClusterConfig,
        name: String,
        target: &Target,
        context: &Context,
        readiness: &Readiness,
    ) -> Result<Self, StartError> {
        let dialer = config.dialer(&context.tasks)?;
        dialer.watch_certificates(context);
        let mut is_logged = false;
        loop {
            match cluster::client::follow(&config.peers, &dialer).await {
                Ok((routes, topology)) => {
                    let observer = Observer::new(topology.clone(), dialer.clone());
                    if config.wait_for_upgrade {
                        wait_for_upgrade(&observer, readiness).await;
                    }
                    let observer = observer.reporting(name, context.problems.clone());
                    let observer = Arc::new(observer.with_peers(config.peers.clone()));
                    let scrapers = ScrapersClient::new(topology.clone(), None, dialer.clone());
                    let ha_pairs = HaPairsClient::new(topology.clone(), None, dialer.clone());
                    let listener = match target.has(Role::Querier) {
                        true => listen_for_shards(config, &topology, &dialer, context).await,
                        false => None,
                    };
                    let own = listener.as_ref().map(ShardListener::id);
                    let queriers =
                        QuerierPeers::new(topology.clone(), own.as_ref(), dialer.clone());
                    let client = ClusterClient::new(routes, topology.clone(), None, dialer);
                    let client = client.paced(Arc::clone(&context.clock), config.write_wait_ms_max);
                    let records = client.records();
                    return Ok(Self::Elsewhere {
                        client: Arc::new(client),
                        observer,
                        topology,
                        scrapers: Box::new(scrapers),
                        records,
                        ha_pairs: Box::new(ha_pairs),
                        queriers: Box::new(queriers),
                        listener: listener.map(Box::new),
                    });
                }
                Err(failure) => {
                    if !std::mem::replace(&mut is_logged, true) {
                        info!("waiting for the cluster: {}", failure.message);
                    }
                    readiness.starting(failure.message.into_owned(), 0, 0);
                }
            }
            jitter::sleep(POLL_INTERVAL).await;
        }
    }

    /// What keeps the readiness and the problems of this process up to date.
    pub(super) fn health_monitor(
        &self,
        archive: &ProcessArchive,
        context: &Context,
        readiness: &Readiness,
    ) -> HealthMonitor {
        match self {
            Self::Here(ingester) => ingester.health_monitor(archive, context, readiness),
            Self::Elsewhere { observer, .. } => {
                HealthMonitor::with_observer(Observer::clone(observer), archive, context, readiness)
            }
        }
    }

    /// The one of this process.
    pub(super) const fn own(&self) -> Option<&Arc<Ingester>> {
        match self {
            Self::Here(ingester) => Some(ingester),
            Self::Elsewhere { .. } => None,
        }
    }

    /// What gateway and querier use.
    pub(super) fn client(&self) -> Arc<dyn IngesterClient> {
        match self {
            Self::Here(ingester) => ingester.client(),
            Self::Elsewhere { client, .. } => Arc::clone(client),
        }
    }

    /// What a gateway enlists with that scrapes, and what asks all of them.
    pub(super) fn scrapers(&self) -> ScrapersClient {
        match self {
            Self::Here(ingester) => ingester.scrapers(),
            Self::Elsewhere { scrapers, .. } => ScrapersClient::clone(scrapers),
        }
    }

    /// What a gateway asks which replicas of HA pairs are stored.
    pub(super) fn ha_pairs(&self) -> HaPairsClient {
        match self {
            Self::Here(ingester) => ingester.ha_pairs(),
            Self::Elsewhere { ha_pairs, .. } => HaPairsClient::clone(ha_pairs),
        }
    }

    /// Lets `querier` send shards to other queriers, and take theirs if it `is_served`.
    pub(super) fn share_queries(&self, querier: &Querier, is_served: bool) {
        querier.spread_over(match self {
            Self::Here(ingester) => ingester.querier_peers(),
            Self::Elsewhere { queriers, .. } => QuerierPeers::clone(queriers),
        });
        match self {
            Self::Here(ingester) if is_served => ingester.serve_shards(querier.shard_runner()),
            Self::Elsewhere { listener: Some(it), .. } => it.serve_shards(querier.shard_runner()),
            Self::Here(_) | Self::Elsewhere { .. } => {}
        }
    }

    /// What a ruler keeps its records with, and takes part by.
    pub(super) fn records(&self) -> RecordsClient {
        match self {
            Self::Here(ingester) => ingester.records(),
            Self::Elsewhere { records, .. } => records.clone(),
        }
    }

    /// The cluster's list of deletes.
    pub(super) fn deletes(&self) -> Arc<dyn DeleteRegistry> {
        match self {
            Self::Here(ingester) => ingester.deletes(),
            Self::Elsewhere { observer, .. } => Arc::<Observer>::clone(observer),
        }
    }

    /// What they tell over HTTP.
    pub(super) fn router(&self) -> Routes {
        match self {
            Self::Here(ingester) => ingester.router(),
            Self::Elsewhere { observer, .. } => Observer::clone(observer).router(),
        }
    }

    /// The cluster's id, as people see it.
    pub(super) fn cluster_id(&self) -> String {
        Uuid::from_bytes(self.topology().current().cluster).to_string()
    }

    /// Where the cluster is, and its archive.
    pub(super) fn topology(&self) -> TopologyWatch {
        match self {
            Self::Here(ingester) => ingester.topology(),
            Self::Elsewhere { topology, .. } => topology.clone(),
        }
    }

    /// See [`Ingester::check_import_level`].
    ///
    /// # Errors
    /// When a node is too old for imports.
    pub(crate) async fn check_import_level(&self) -> Result<(), Failure> {
        match self {
            Self::Here(ingester) => ingester.check_import_level().await,
            Self::Elsewhere { observer, .. } => observer.check_import_level().await,
        }
    }

    /// See [`Ingester::announce_merge`].
    ///
    /// # Errors
    /// When a node may be too old for imports, or none responds.
    pub(crate) async fn announce_merge(&self, number: u64) -> Result<bool, Failure> {
        match self {
            Self::Here(ingester) => ingester.announce_merge(number).await,
            Self::Elsewhere { observer, .. } => observer.announce_merge(number).await,
        }
    }

    /// What takes a while in the cluster.
    ///
    /// # Errors
    /// When no node tells.
    pub(crate) async fn tasks(&self) -> Result<Vec<Task>, Failure> {
        match self {
            Self::Here(ingester) => Ok(ingester.tasks().await),
            Self::Elsewhere { observer, .. } => observer.tasks().await,
        }
    }
}

async fn wait_for_upgrade(observer: &Observer, readiness: &Readiness) {
    while let Some(reason) = observer.pending_upgrade().await {
        readiness.starting(reason, 0, 0);
        jitter::sleep(UPGRADE_POLL_INTERVAL).await;
    }
}

/// A failure is not fatal: the querier answers its own queries without the port, and may share its flags with a node.
async fn listen_for_shards(
    config: &ClusterConfig,
    topology: &TopologyWatch,
    dialer: &Dialer,
    context: &Context,
) -> Option<ShardListener> {
    let listener = ShardListener::bind(config, topology, dialer, context).await;
    listener
        .inspect_err(
            |error| warn!(%error, "this querier does not accept shards from other queriers"),
        )
        .ok()?
}
