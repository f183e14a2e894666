//! Finds the node that leads the meta group.
//!
//! Any node can be asked first. One that does not lead names the leader, which the next call goes to.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chassis::grpc::Dialer;
use tonic::Status;
use tonic::transport::Channel;

use crate::service::LEADER;
use crate::topology::{Topology, TopologyWatch};

/// Before another node is called.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Whom to call. Clones share what they have found out.
#[derive(Debug, Clone)]
pub(super) struct MetaLeader<N> {
    topology: TopologyWatch,
    dialer: Dialer,
    /// The id and the service of this node, if it is one.
    local: Option<(u64, N)>,
    /// The node that was last named as leader; 0 for none.
    named: Arc<AtomicU64>,
    /// How many calls have gone to some node because nobody was named.
    guesses: Arc<AtomicU64>,
}

/// Refuses a call because another node leads the meta group, and names that one if it is known.
#[must_use]
pub fn not_leader(leader: Option<u64>) -> Status {
    let mut status = Status::unavailable("this node does not lead the meta group");
    if let Some(node) = leader {
        status.metadata_mut().insert(LEADER, node.into());
    }
    status
}

impl<N: Clone> MetaLeader<N> {
    /// Follows `topology`. `local` is this node, if it is one; `dialer` reaches the others.
    pub(super) fn new(topology: TopologyWatch, local: Option<(u64, N)>, dialer: Dialer) -> Self {
        let (named, guesses) = (Arc::default(), Arc::default());
        Self { topology, dialer, local, named, guesses }
    }

    /// The cluster, as this process knows it.
    pub(super) const fn topology(&self) -> &TopologyWatch {
        &self.topology
    }

    /// This node, if the process has an ingester.
    pub(super) fn local_id(&self) -> Option<u64> {
        self.local.as_ref().map(|(id, _)| *id)
    }

    /// The node to be called next, and its service. `connect` makes the client of another node.
    pub(super) fn next(&self, connect: impl FnOnce(u64, Channel) -> N) -> Result<(u64, N), Status> {
        let topology = self.topology.current();
        let node = match (self.named.load(Ordering::Relaxed), &self.local) {
            (0, None) => self.guess(&topology),
            // The one of this process knows who leads, if anybody does.
            (0, Some((local, _))) => *local,
            (named, _) => named,
        };
        if let Some(local) = self.local.as_ref().filter(|(id, _)| *id == node) {
            return Ok(local.clone());
        }
        let known = topology.nodes.get(&node);
        let known = known.ok_or_else(|| Status::unavailable("no node is known"));
        let address = known.inspect_err(|_| self.named.store(0, Ordering::Relaxed))?;
        let channel = self.dialer.channel(&address.address);
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok((node, connect(node, channel)))
    }

    /// Takes note of who leads, by what a node said.
    pub(super) fn learn(&self, node: u64, refusal: Option<&Status>) {
        let leader = refusal.map_or(Some(node), |status| {
            status.metadata().get(LEADER)?.to_str().ok()?.parse().ok()
        });
        self.named.store(leader.unwrap_or(0), Ordering::Relaxed);
    }

    /// One node after the other.
    fn guess(&self, topology: &Topology) -> u64 {
        let turn = usize::try_from(self.guesses.fetch_add(1, Ordering::Relaxed)).unwrap_or(0);
        let count = topology.nodes.len().max(1);
        topology.nodes.keys().nth(turn % count).copied().unwrap_or(0)
    }
}
