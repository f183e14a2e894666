//! The cluster port of a querier without an ingester. It serves only shards, with the authentication of a node.

use std::sync::Weak;
use std::time::Duration;

use axum::Router;
use chassis::Context;
use chassis::grpc::{Dialer, GrpcServer, MutualTls, mount};
use cluster::TopologyWatch;
use cluster::shards::{QUERIER_ROLE, QuerierId, QuerierService, RegistryClient, ShardRunner};

use crate::config::ClusterConfig;
use crate::control_plane::membership::Advertised;
use crate::error::Error;
use crate::grpc::access::guard;
use crate::metrics::MessageMetrics;

/// Listens for the shards of other queriers, until the process stops.
#[derive(Debug, Clone)]
pub struct ShardListener {
    id: QuerierId,
    service: QuerierService,
    registry: RegistryClient,
}

impl ShardListener {
    /// Listens on `--cluster.listen-address`; `None` if it is not set.
    ///
    /// # Errors
    /// When the address cannot be used or advertised, or the certificate is only for a client.
    pub async fn bind(
        config: &ClusterConfig,
        topology: &TopologyWatch,
        dialer: &Dialer,
        context: &Context,
    ) -> Result<Option<Self>, Error> {
        let Some(address) = config.listen_address else { return Ok(None) };
        let (configured, certificates) =
            (config.advertise_address.as_deref(), dialer.certificates());
        Advertised { configured, bound: address }.resolve(None)?;
        let has_name = |role| certificates.is_none_or(|it| it.has_server_name(role));
        let has_node_certificate = has_name(None);
        if !has_node_certificate && !has_name(Some(QUERIER_ROLE)) {
            let text = "the certificate lacks the DNS name querier.CLUSTER; create a new one with \
                 `varve cluster certificates --target=querier`";
            return Err(Error::Cluster(text.to_owned()));
        }
        let metrics = MessageMetrics::register(&mut context.metrics.lock());
        let refused = metrics.unproven();
        let tls = certificates.cloned().map(|certificates| MutualTls { certificates, refused });
        let server = GrpcServer::bind(address, tls, context).await;
        let server = server.map_err(|error| Error::Cluster(error.to_string()))?;
        let address = Advertised { configured, bound: server.local_address() }.resolve(None)?;
        let service = QuerierService::default();
        service.set_topology(topology.clone());
        server.install(guard(mount(Router::new(), service.server()), &metrics));
        let stopping = context.tasks.stopping();
        context.tasks.spawn("serve-shards", async move {
            stopping.await;
            // Callers compute the shards that are cut off.
            server.drain(Duration::ZERO).await;
        });
        let id = QuerierId::Standalone { address, has_node_certificate };
        let registry = RegistryClient::new(topology.clone(), dialer.clone());
        Ok(Some(Self { id, service, registry }))
    }

    /// How other queriers know this one.
    #[must_use]
    pub fn id(&self) -> QuerierId {
        self.id.clone()
    }

    /// Registers the querier, and passes the shards that others send to `runner` from now on.
    pub fn serve_shards(&self, runner: Weak<dyn ShardRunner>) {
        self.service.serve(runner);
        self.registry.keep_registered(self.id());
    }
}
