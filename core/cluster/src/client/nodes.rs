//! The nodes of a cluster as one of them knows them: each with a connection that is kept while it is used.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::grpc::Dialer;
use parking_lot::Mutex;

use super::node::{IngesterNode, NodeError};
use super::remote::RemoteNode;
use super::retry::CircuitBreaker;
use crate::topology::Topology;

/// A connection is closed after one to two such intervals without a call. Its pings cost more than a new connection.
const IDLE_INTERVAL: Duration = Duration::from_secs(20);

type Remotes = Mutex<BTreeMap<u64, Arc<Peer>>>;

/// The nodes that were called recently.
#[derive(Debug)]
pub(super) struct Nodes {
    local: Option<(u64, Arc<Peer>)>,
    dialer: Dialer,
    remotes: Arc<Remotes>,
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
    /// Whether it was asked for in the current [`IDLE_INTERVAL`].
    was_used: AtomicBool,
}

impl Nodes {
    pub(super) fn new(local: Option<(u64, Arc<dyn IngesterNode>)>, dialer: Dialer) -> Self {
        let local = local.map(|(id, node)| {
            let (breaker, address) = (CircuitBreaker::default(), String::new());
            (id, Arc::new(Peer { node, remote: None, breaker, address, was_used: true.into() }))
        });
        Self { local, dialer, remotes: Arc::default() }
    }

    /// This node, if the process has an ingester.
    pub(super) fn local_id(&self) -> Option<u64> {
        self.local.as_ref().map(|(id, _)| *id)
    }

    /// Whether `id` is this node.
    pub(super) fn is_local(&self, id: u64) -> bool {
        self.local_id() == Some(id)
    }

    /// Fails if this node was removed. Its routes are then outdated, and the errors of other nodes would not explain why.
    pub(super) fn check_not_removed(&self) -> Result<(), NodeError> {
        self.local.as_ref().map_or(Ok(()), |(_, local)| local.node.check_not_removed())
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
            known.was_used.store(true, Ordering::Relaxed);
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
            was_used: true.into(),
        });
        remotes.insert(id, Arc::clone(&peer));
        let closing = close_when_idle(Arc::downgrade(&peer), Arc::downgrade(&self.remotes));
        self.dialer.tasks().spawn_until_stopping("idle-connection", closing);
        Some(peer)
    }
}

/// Removes `peer` from `remotes` once it is idle. A call that is under way keeps its connection until it ends.
async fn close_when_idle(peer: Weak<Peer>, remotes: Weak<Remotes>) {
    while peer.upgrade().is_some_and(|peer| peer.was_used.swap(false, Ordering::Relaxed)) {
        tokio::time::sleep(IDLE_INTERVAL).await;
    }
    if let Some(remotes) = remotes.upgrade() {
        remotes.lock().retain(|_, known| Arc::as_ptr(known) != peer.as_ptr());
    }
}

#[cfg(test)]
mod tests {
    use chassis::Tasks;

    use super::*;
    use crate::topology::NodeLocation;

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_kept_while_it_is_used_and_closed_when_idle() {
        let nodes = Nodes::new(None, Dialer::new(Tasks::new(), None));
        let location = NodeLocation { address: "127.0.0.1:1".to_owned(), zone: String::new() };
        let topology = Topology { nodes: [(2, location)].into(), ..Topology::default() };
        let peer = || Arc::downgrade(&nodes.get(2, &topology).unwrap());
        let first = peer();
        for _ in 0..5 {
            tokio::time::sleep(IDLE_INTERVAL * 3 / 4).await;
            assert!(first.ptr_eq(&peer()));
        }
        tokio::time::sleep(IDLE_INTERVAL * 2).await;
        assert_eq!(first.strong_count(), 0);
        assert_eq!(peer().strong_count(), 1);
    }
}
