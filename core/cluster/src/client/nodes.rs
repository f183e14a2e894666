//! The nodes of a cluster as one of them knows them: each with a connection that is kept.

use std::collections::BTreeMap;
use std::sync::Arc;

use chassis::grpc::Dialer;
use parking_lot::Mutex;

use super::node::IngesterNode;
use super::remote::RemoteNode;
use super::retry::CircuitBreaker;
use crate::topology::Topology;

/// All nodes that were called so far.
#[derive(Debug)]
pub(super) struct Nodes {
    local: Option<(u64, Arc<Peer>)>,
    dialer: Dialer,
    remotes: Mutex<BTreeMap<u64, Arc<Peer>>>,
}

/// One node.
#[derive(Debug)]
pub(super) struct Peer {
    /// What answers.
    pub(super) node: Arc<dyn IngesterNode>,
    /// The same, if it is another node.
    pub(super) remote: Option<RemoteNode>,
    /// Whether it is worth a call.
    pub(super) breaker: CircuitBreaker,
    /// Where it is; empty for this node.
    address: String,
}

impl Nodes {
    pub(super) fn new(local: Option<(u64, Arc<dyn IngesterNode>)>, dialer: Dialer) -> Self {
        let local = local.map(|(id, node)| {
            let (breaker, address) = (CircuitBreaker::default(), String::new());
            (id, Arc::new(Peer { node, remote: None, breaker, address }))
        });
        Self { local, dialer, remotes: Mutex::default() }
    }

    /// Whether `id` is this node.
    pub(super) fn is_local(&self, id: u64) -> bool {
        self.local.as_ref().is_some_and(|(local, _)| *local == id)
    }

    /// Counts `bytes` of a write to node `id`, if that is in another zone.
    pub(super) fn count_write(&self, id: u64, bytes: usize, topology: &Topology) {
        if self.local.as_ref().is_some_and(|(local, _)| topology.crosses_zones(*local, id)) {
            self.dialer.cross_zone_bytes().inc_by(bytes as u64);
        }
    }

    /// Node `id`, if `topology` have an address for it. A connection is made when the first call needs it.
    pub(super) fn get(&self, id: u64, topology: &Topology) -> Option<Arc<Peer>> {
        if let Some((_, local)) = self.local.as_ref().filter(|(local, _)| *local == id) {
            return Some(Arc::clone(local));
        }
        let address = &topology.nodes.get(&id)?.address;
        let mut remotes = self.remotes.lock();
        if let Some(known) = remotes.get(&id).filter(|known| known.address == *address) {
            return Some(Arc::clone(known));
        }
        remotes.retain(|id, _| topology.nodes.contains_key(id));
        let channel = self.dialer.standby_channel(address);
        let channel = channel
            .inspect_err(|error| {
                tracing::warn!(node = id, %error, "failed to create a connection to a node");
            })
            .ok()?;
        let remote = RemoteNode::new(id, topology.cluster, channel, self.dialer.tasks());
        let peer = Arc::new(Peer {
            node: Arc::new(remote.clone()),
            remote: Some(remote),
            breaker: CircuitBreaker::default(),
            address: address.clone(),
        });
        remotes.insert(id, Arc::clone(&peer));
        Some(peer)
    }
}
