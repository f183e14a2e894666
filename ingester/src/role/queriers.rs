//! Connects the querier of this process to those of other nodes, through the listener and the dialer of the ingester.

use std::sync::Weak;

use cluster::shards::{QuerierId, QuerierPeers, RegistryClient, ShardRunner};

use super::Ingester;

impl Ingester {
    /// The other queriers.
    #[must_use]
    pub fn querier_peers(&self) -> QuerierPeers {
        let own = QuerierId::Node(self.node_id());
        QuerierPeers::new(self.topology(), Some(&own), self.node.any_dialer())
    }

    /// Registers the querier, and passes the shards that others send to `runner` from now on.
    pub fn serve_shards(&self, runner: Weak<dyn ShardRunner>) {
        if let Some(membership) = &self.membership {
            membership.querier.serve(runner);
            let registry = RegistryClient::new(self.topology(), self.node.any_dialer());
            registry.keep_registered(QuerierId::Node(self.node_id()));
        }
    }
}
