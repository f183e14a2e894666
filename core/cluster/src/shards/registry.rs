//! Which queriers take shards: each registers with the same few nodes, which keep the list in memory.
//!
//! The list is only a hint. A querier that is missing gets no shards, and one that is gone costs a local retry. So it is not
//! replicated, and only a query that is large enough to be spread asks for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use chassis::Backoff;
use chassis::grpc::{Dialer, describe};
use futures::future::{join_all, ready};
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use proto::ingester as pb;
use proto::ingester::querier_client::QuerierClient;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tracing::debug;

use crate::topology::TopologyWatch;

/// The nodes with the lowest ids keep the list.
const REGISTRIES: usize = 3;

/// A list is the union of so many, so that one of them may be down or have just restarted.
const REPLIES_WANTED: usize = 2;

/// The time between registrations is short at first, while the cluster may still form.
const INTERVALS: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(20));

/// How long a registration is valid.
const TTL: Duration = Duration::from_secs(60);

/// How long a call to a registry may take, including the connection.
const TIMEOUT: Duration = Duration::from_secs(2);

/// These two bound the memory of a registry.
const QUERIERS_MAX: usize = 4_096;
const ADDRESS_BYTES_MAX: usize = 300;

/// A querier that takes shards.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuerierId {
    /// The one in the process of this node.
    Node(u64),
    /// A process without an ingester.
    Standalone {
        /// Where it listens: `host:port`.
        address: String,
        /// Whether its certificate has the DNS name of the cluster, rather than that of the querier role.
        has_node_certificate: bool,
    },
}

/// The queriers that have registered with this node, and when each expires.
#[derive(Debug, Default)]
pub(super) struct Registry(Mutex<BTreeMap<QuerierId, Instant>>);

/// Calls the registries. Connections are not kept, because their pings would cost more than these calls.
#[derive(Debug, Clone)]
pub struct RegistryClient {
    pub(super) topology: TopologyWatch,
    pub(super) dialer: Dialer,
}

impl std::fmt::Display for QuerierId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Node(node) => write!(f, "node {node}"),
            Self::Standalone { address, .. } => f.write_str(address),
        }
    }
}

impl QuerierId {
    pub(super) fn encode(self) -> pb::QuerierId {
        match self {
            Self::Node(node) => pb::QuerierId { node, ..pb::QuerierId::default() },
            Self::Standalone { address, has_node_certificate } => {
                pb::QuerierId { node: 0, address, has_node_certificate }
            }
        }
    }

    pub(super) fn decode(id: pb::QuerierId) -> Option<Self> {
        let pb::QuerierId { node, address, has_node_certificate } = id;
        match address.len() {
            0 => Some(Self::Node(node)),
            1..=ADDRESS_BYTES_MAX => Some(Self::Standalone { address, has_node_certificate }),
            _ => None,
        }
    }
}

impl Registry {
    pub(super) fn register(&self, querier: QuerierId) {
        let (mut queriers, now) = (self.0.lock(), Instant::now());
        queriers.retain(|_, expiry| now < *expiry);
        if queriers.len() < QUERIERS_MAX || queriers.contains_key(&querier) {
            queriers.insert(querier, now + TTL);
        }
    }

    pub(super) fn list(&self) -> Vec<QuerierId> {
        let (mut queriers, now) = (self.0.lock(), Instant::now());
        queriers.retain(|_, expiry| now < *expiry);
        queriers.keys().cloned().collect()
    }
}

impl RegistryClient {
    /// Calls nodes of `topology`.
    #[must_use]
    pub const fn new(topology: TopologyWatch, dialer: Dialer) -> Self {
        Self { topology, dialer }
    }

    /// Registers `querier` periodically, until the process stops.
    pub fn keep_registered(&self, querier: QuerierId) {
        self.dialer.tasks().spawn_until_stopping("register-querier", self.clone().renew(querier));
    }

    async fn renew(self, querier: QuerierId) {
        let mut intervals = INTERVALS;
        loop {
            self.register(&querier).await;
            intervals.sleep().await;
        }
    }

    /// Registers `querier` once, with every registry that responds.
    pub async fn register(&self, querier: &QuerierId) {
        let querier = Some(querier.clone().encode());
        let request = pb::RegisterQuerierRequest { cluster: self.cluster(), querier };
        let mut calls = vec![];
        for mut registry in self.registries() {
            let request = request.clone();
            calls.push(timeout(TIMEOUT, async move {
                if let Err(status) = registry.register_querier(request).await {
                    debug!(error = describe(&status), "cannot register the querier with a node");
                }
            }));
        }
        join_all(calls).await;
    }

    /// The registered queriers; none if no registry responds.
    pub(super) async fn list(&self) -> BTreeSet<QuerierId> {
        let calls = FuturesUnordered::new();
        for mut registry in self.registries() {
            let request = pb::ListQueriersRequest { cluster: self.cluster() };
            calls.push(async move {
                let reply = timeout(TIMEOUT, registry.list_queriers(request)).await;
                Some(reply.ok()?.ok()?.into_inner().queriers)
            });
        }
        let lists: Vec<Vec<pb::QuerierId>> =
            calls.filter_map(ready).take(REPLIES_WANTED).collect().await;
        lists.into_iter().flatten().filter_map(QuerierId::decode).collect()
    }

    fn cluster(&self) -> Bytes {
        Bytes::copy_from_slice(&self.topology.current().cluster)
    }

    fn registries(&self) -> Vec<QuerierClient<Channel>> {
        let topology = self.topology.current();
        let nodes = topology.nodes.values().take(REGISTRIES);
        let channels = nodes.filter_map(|node| self.dialer.channel(&node.address).ok());
        channels.map(QuerierClient::new).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_registration_expires_unless_it_is_renewed() {
        let (registry, both) = (Registry::default(), [QuerierId::Node(1), QuerierId::Node(2)]);
        both.iter().for_each(|querier| registry.register(querier.clone()));
        tokio::time::advance(TTL / 2).await;
        registry.register(QuerierId::Node(2));
        assert_eq!(registry.list(), both);
        tokio::time::advance(TTL / 2).await;
        assert_eq!(registry.list(), [QuerierId::Node(2)]);
    }
}
