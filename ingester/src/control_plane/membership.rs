//! A node among others: how it is reached, how it gets into a cluster, and how it finds the others again.
//!
//! ```text
//!  listen ─► has the disk a cluster? ─ yes ─► serve the replicas ─► look around until somebody leads
//!                  └─ no ─► peers: found one, or ask to be taken in ─┘
//! ```
//!
//! A new cluster takes its first write when there are [`copies`].

mod copies;
pub(crate) mod peers;
pub(crate) mod service;
pub(crate) mod standalone_querier;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use chassis::grpc::{Dialer, GrpcServer, MutualTls, mount};
use chassis::{Context, Readiness, Ticker, jitter};
use cluster::service::{HaPairsService, IngesterService, RecordsService, ScrapersService};
use cluster::shards::QuerierService;
use cluster::{NodeLocation, TopologyWatch};
use cluster_archive::ArchiveService;
use consensus::{Group, GroupId, NodeIdentity, RaftService, Storage};
use model::storage::StorageError;
use parking_lot::Mutex;
use proto::archive::archive_server::ArchiveServer;
use proto::ha_pairs::ha_pairs_server::HaPairsServer;
use proto::ingester::ingester_server::IngesterServer;
use proto::raft::raft_server::RaftServer;
use proto::records::records_server::RecordsServer;
use proto::scrapers::scrapers_server::ScrapersServer;
use tracing::warn;

use crate::config::ClusterConfig;
use crate::error::Error;
use crate::grpc::access::guard;
use crate::meta::Meta;
use crate::metrics::MessageMetrics;
use peers::{Formed, Peers};
use service::MembershipService;

/// Between two looks around while nobody leads.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// This node's side of a cluster of several.
#[derive(Debug)]
pub(crate) struct ClusterMembership {
    pub(crate) config: ClusterConfig,
    /// Reaches other nodes.
    pub(crate) dialer: Dialer,
    server: GrpcServer,
    metrics: MessageMetrics,
    /// What is served whatever else is.
    services: Mutex<Router>,
    /// The nodes of `--cluster.peers`.
    pub(crate) peers: Peers,
    /// Who this node is, for whoever asks.
    pub(crate) service: MembershipService,
    /// Serves the querier of this process, if it has one, and the list of queriers.
    pub(crate) querier: QuerierService,
    /// Whether it was said that the others cannot be told where this node is.
    is_warned: AtomicBool,
}

/// Where other nodes reach this one, by what is known of it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Advertised<'a> {
    /// What a person said.
    pub(crate) configured: Option<&'a str>,
    /// Where the node listens.
    pub(crate) bound: SocketAddr,
}

impl ClusterMembership {
    /// Listens for other nodes, if there are to be any. `known` is who the node is by its disk: it has to say so
    /// from its first answer on, or a node that lost its disk might take it for one without a cluster, and found
    /// another.
    ///
    /// # Errors
    /// When flags contradict each other, or an address cannot be used.
    pub(crate) async fn listen(
        config: &ClusterConfig,
        known: Option<NodeIdentity>,
        context: &Context,
        metrics: &MessageMetrics,
    ) -> Result<Option<Self>, Error> {
        let Some(address) = config.listens()? else { return Ok(None) };
        if config.peers.is_empty() {
            // Nobody will tell later, either.
            let configured = config.advertise_address.as_deref();
            Advertised { configured, bound: address }.resolve(None)?;
        }
        let dialer = config.dialer(&context.tasks)?.through(context.network.clone());
        dialer.watch_certificates(context);
        let tls = dialer.certificates().map(|certificates| MutualTls {
            certificates: certificates.clone(),
            refused: metrics.unproven(),
        });
        let server = GrpcServer::bind(address, tls, context).await;
        let server = server.map_err(|error| Error::Cluster(error.to_string()))?;
        let boot = uuid::Uuid::new_v4().as_u64_pair().0;
        let service = MembershipService::new(boot, config.peers.clone(), dialer.clone());
        if let Some(identity) = known {
            service.set_identity(identity);
        }
        server.install(guard(mount(Router::new(), service.server()), metrics));
        let peers = Peers::new(config, boot, &dialer)?;
        let (config, metrics, services) = (config.clone(), metrics.clone(), Mutex::default());
        let (querier, is_warned) = (QuerierService::default(), AtomicBool::new(false));
        Ok(Some(Self {
            config,
            dialer,
            server,
            metrics,
            services,
            peers,
            service,
            querier,
            is_warned,
        }))
    }

    /// Gets a node with an empty disk into a cluster.
    ///
    /// # Errors
    /// When the peers contradict each other, or the disk fails.
    pub(crate) async fn form(
        &self,
        storage: &Storage,
        progress: &Readiness,
    ) -> Result<NodeIdentity, Error> {
        let formed = self.peers.form(&self.config, &self.advertised(), progress).await?;
        match formed {
            Formed::Founder => {
                let founder = NodeIdentity::founder();
                storage.bootstrap(founder).await?;
                Ok(founder)
            }
            Formed::Member { identity, replica } => {
                let replica = GroupId { partition: GroupId::META_PARTITION, replica };
                storage.join(identity, replica).await?;
                Ok(identity)
            }
        }
    }

    /// Takes messages for this node's replicas from now on.
    pub(crate) fn serve(&self, raft: RaftServer<RaftService>) {
        let services = mount(Router::new(), self.service.server());
        let services = mount(services, raft);
        *self.services.lock() = services.clone();
        self.server.install(guard(services, &self.metrics));
    }

    /// Also takes calls of other nodes' gateways, queriers and rulers.
    pub(crate) fn serve_reads_and_writes(
        &self,
        ingester: IngesterServer<IngesterService>,
        archive: ArchiveServer<ArchiveService>,
        scrapers: ScrapersServer<ScrapersService>,
        records: RecordsServer<RecordsService>,
        ha_pairs: HaPairsServer<HaPairsService>,
    ) {
        let services = mount(mount(self.services.lock().clone(), ingester), archive);
        let services = mount(mount(mount(services, scrapers), records), ha_pairs);
        let services = mount(services, self.querier.server());
        self.server.install(guard(services, &self.metrics));
    }

    /// Where this node is to be reached; `None` as long as that depends on an answer that does not come.
    pub(crate) async fn address(&self) -> Option<String> {
        let advertised = self.advertised();
        if let Some(address) = advertised.configured {
            return Some(address.to_owned());
        }
        let answers = self.peers.ask().await;
        let address = advertised.resolve(self.peers.own_name(&answers));
        // As long as one of them is silent, it could still turn out to be this node.
        if let Err(error) = &address
            && answers.iter().all(Option::is_some)
            && !self.is_warned.swap(true, Ordering::Relaxed)
        {
            warn!(%error, "failed to notify the other nodes of this node's address");
        }
        address.ok()
    }

    /// Waits until this node's replica of the meta group knows the cluster, and writes down what it knows:
    /// without it the node would not find the others again.
    ///
    /// # Errors
    /// When the group stops.
    pub(crate) async fn exchange_addresses(
        self: &Arc<Self>,
        meta: &Arc<Group<Meta>>,
        topology: &TopologyWatch,
        context: &Context,
        progress: &Readiness,
    ) -> Result<(), Error> {
        let looking = Arc::clone(self).look_around(
            Arc::clone(meta),
            topology.clone(),
            context.tasks.ticker(),
        );
        context.tasks.spawn_until_stopping("look-around", looking);
        let mut epoch = meta.machine().epoch();
        if *epoch.borrow() == 0 {
            progress.starting("waiting for the leader of the meta group", 0, 0);
            epoch.wait_for(|epoch| *epoch > 0).await.map_err(|_| StorageError::Closed)?;
        }
        Ok(meta.checkpoint().await?)
    }

    /// Looks for the members of this node's cluster among the peers as long as the meta group has no
    /// leader: after a move of all nodes, or a crash before the first checkpoint, nothing on disk tells
    /// where they are.
    async fn look_around(
        self: Arc<Self>,
        meta: Arc<Group<Meta>>,
        topology: TopologyWatch,
        ticker: Ticker,
    ) {
        loop {
            if meta.leader_node().is_none() {
                self.find_members(meta.machine(), &topology).await;
                jitter::sleep(POLL_INTERVAL).await;
            } else {
                ticker.next(POLL_INTERVAL).await;
            }
        }
    }

    /// Notes where the peers are that belong to this node's cluster.
    async fn find_members(&self, meta: &Meta, topology: &TopologyWatch) {
        let answers = self.peers.ask().await;
        let cluster = topology.current().cluster;
        let lost_nodes = meta.with_table(|table| table.lost_nodes.clone());
        topology.update(|topology| {
            for (name, answer) in self.peers.named(&answers) {
                if *answer.cluster != cluster || lost_nodes.contains(&answer.node) {
                    continue;
                }
                let place = NodeLocation { address: String::new(), zone: String::new() };
                topology.nodes.entry(answer.node).or_insert(place).address = name.to_owned();
            }
        });
    }

    /// Ends the calls of other nodes, after at most `deadline`, and lets go of what served them.
    pub(crate) async fn leave(&self, deadline: Duration) {
        self.server.drain(deadline).await;
        self.server.install(Router::new());
    }

    /// Lets go of what serves other nodes, as the end of the process would.
    #[cfg(test)]
    pub(crate) fn forget_callers(&self) {
        *self.services.lock() = Router::new();
        self.server.install(Router::new());
    }

    fn advertised(&self) -> Advertised<'_> {
        let configured = self.config.advertise_address.as_deref();
        Advertised { configured, bound: self.server.local_address() }
    }
}

impl Advertised<'_> {
    /// The address to tell others; `own_name` is the node's entry among the peers.
    ///
    /// # Errors
    /// When nothing tells.
    pub(crate) fn resolve(&self, own_name: Option<&str>) -> Result<String, Error> {
        if let Some(address) = self.configured.or(own_name) {
            return Ok(address.to_owned());
        }
        if self.bound.ip().is_unspecified() {
            return Err(Error::Cluster(format!(
                "the node listens on {} and is not among --cluster.peers, so the others do not \
                 know how to reach it; set --cluster.advertise-address",
                self.bound
            )));
        }
        Ok(self.bound.to_string())
    }
}

#[cfg(test)]
mod tests;
