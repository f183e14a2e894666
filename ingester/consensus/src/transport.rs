//! Connections to other nodes, made when a group first needs one.
//!
//! ```text
//!  Transport ─► PeerLink to node 2 ─┬─ control   votes and heartbeats of all groups, one stream
//!                                   ├─ data      log entries of all groups, one stream
//!                                   └─ snapshot  checkpoints
//! ```
//!
//! Each lane is a TCP connection of its own: a checkpoint or a large entry on its way cannot hold up
//! a heartbeat, and so never costs a leader its office.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chassis::Tasks;
use chassis::grpc::{self, Dialer};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::transport::Channel;

use crate::election::VoteTimes;
use crate::environment::Environment;
use crate::network::append::SendWindow;
use crate::network::control::ControlStream;
use crate::network::install::{INSTALLS_MAX, SendRate};
use crate::network::shared_stream::SharedStream;
use crate::network::shared_stream::compression::ZoneRoute;

/// Between two calls of [`Transport::close_idle`]. A link is closed after one to two such intervals without use.
pub(crate) const IDLE_INTERVAL: Duration = Duration::from_secs(20);

/// A node's connections to all others; clones are the same.
#[derive(Debug, Clone)]
pub struct Transport {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    cluster: Bytes,
    node: u64,
    environment: Arc<dyn Environment>,
    dialer: Dialer,
    snapshot_rate: SendRate,
    vote_times: VoteTimes,
    links: Mutex<BTreeMap<u64, Arc<PeerLink>>>,
}

/// The connections to one node.
#[derive(Debug)]
pub(crate) struct PeerLink {
    address: String,
    /// Whether it was asked for since the last [`Transport::close_idle`].
    was_used: AtomicBool,
    /// Opened when a group needs it, because a connection with an open stream is pinged.
    control: Mutex<Option<ControlStream>>,
    dialer: Dialer,
    /// For votes and heartbeats, and whatever else is small.
    calls: Channel,
    /// For log entries.
    pub(crate) data: Channel,
    /// The stream that carries them, once a group has needed it.
    shared_stream: Mutex<Option<SharedStream>>,
    /// Whether they cross zones.
    route: ZoneRoute,
    /// How many bytes of them may be in flight.
    pub(crate) window: SendWindow,
    /// For checkpoints.
    pub(crate) snapshot: Channel,
    /// Whose turn it is to send one.
    pub(crate) installs: Semaphore,
}

/// Why a node cannot be spoken to.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The cluster has no such node, or it has left.
    #[error("node {0} has no address")]
    Unknown(u64),
    /// Its address cannot be used.
    #[error("node {node} cannot be reached: {reason}")]
    Address {
        /// Which node.
        node: u64,
        /// What is wrong.
        reason: String,
    },
}

impl Transport {
    /// Connections of `node` of `cluster` to wherever `environment` says that the others are.
    pub(crate) fn new(
        cluster: [u8; 16],
        node: u64,
        environment: Arc<dyn Environment>,
        dialer: Dialer,
    ) -> Self {
        let shared = Shared {
            cluster: Bytes::copy_from_slice(&cluster),
            node,
            snapshot_rate: SendRate::new(environment.copy_bytes_per_second()),
            environment,
            dialer,
            vote_times: VoteTimes::default(),
            links: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// The cluster's id, which every message carries.
    #[must_use]
    pub fn cluster(&self) -> &Bytes {
        &self.shared.cluster
    }

    /// The ID of this node.
    #[must_use]
    pub fn node(&self) -> u64 {
        self.shared.node
    }

    /// The connection to `node` for calls that are small, as votes are: others may share it.
    ///
    /// # Errors
    /// When it has no address. That nobody answers there shows only when it is used.
    pub fn channel(&self, node: u64) -> Result<Channel, TransportError> {
        Ok(self.to(node)?.calls.clone())
    }

    /// How fast checkpoints may be sent.
    pub(crate) fn snapshot_rate(&self) -> SendRate {
        self.shared.snapshot_rate.clone()
    }

    /// The longest that another node has taken to vote lately.
    #[must_use]
    pub fn slowest_vote(&self) -> Duration {
        self.shared.vote_times.longest()
    }

    /// How long other nodes take to vote.
    pub(crate) fn vote_times(&self) -> &VoteTimes {
        &self.shared.vote_times
    }

    /// What knows where the others are.
    pub(crate) fn environment(&self) -> &Arc<dyn Environment> {
        &self.shared.environment
    }

    /// How much has been sent to other zones.
    #[cfg(test)]
    pub(crate) fn cross_zone_bytes(&self) -> u64 {
        self.shared.dialer.cross_zone_bytes().get()
    }

    /// Where the connections spawn their tasks.
    pub(crate) fn tasks(&self) -> &Tasks {
        self.shared.dialer.tasks()
    }

    /// The connections to `node`; new ones when it has moved to another address.
    ///
    /// # Errors
    /// As [`Transport::channel`].
    pub(crate) fn to(&self, node: u64) -> Result<Arc<PeerLink>, TransportError> {
        let address = self.shared.environment.address(node).ok_or(TransportError::Unknown(node))?;
        let mut links = self.shared.links.lock();
        if let Some(link) = links.get(&node).filter(|link| link.address == address) {
            link.was_used.store(true, Ordering::Relaxed);
            return Ok(Arc::clone(link));
        }
        let route = ZoneRoute {
            environment: Arc::clone(&self.shared.environment),
            from: self.shared.node,
            to: node,
            sent_bytes: self.shared.dialer.cross_zone_bytes().clone(),
        };
        let link = PeerLink::new(address, route, &self.shared.dialer)
            .map_err(|error| TransportError::Address { node, reason: error.to_string() })?;
        let link = Arc::new(link);
        links.insert(node, Arc::clone(&link));
        Ok(link)
    }

    /// Drops the links that were not used since the last call, because every connection is pinged. Each round of heartbeats
    /// uses those of the nodes that share a group with this one. A call that is under way keeps its connection until it ends.
    pub(crate) fn close_idle(&self) {
        self.shared.links.lock().retain(|_, link| {
            link.was_used.swap(false, Ordering::Relaxed) || Arc::strong_count(link) > 1
        });
    }
}

impl Drop for PeerLink {
    fn drop(&mut self) {
        // The stream's task shares it, so it would not end by itself.
        if let Some(stream) = self.shared_stream.get_mut() {
            stream.close();
        }
    }
}

impl PeerLink {
    fn new(address: String, route: ZoneRoute, dialer: &Dialer) -> Result<Self, grpc::Error> {
        let calls = dialer.channel(&address)?;
        Ok(Self {
            was_used: AtomicBool::new(true),
            control: Mutex::default(),
            dialer: dialer.clone(),
            calls,
            data: dialer.channel(&address)?,
            shared_stream: Mutex::default(),
            route,
            window: SendWindow::new(),
            snapshot: dialer.channel(&address)?,
            installs: Semaphore::new(INSTALLS_MAX),
            address,
        })
    }

    /// The stream of log entries; a new one when the last has broken.
    pub(crate) fn shared_stream(&self) -> SharedStream {
        // Followers notice that their leader has died by the end of this other stream.
        self.control();
        let mut stream = self.shared_stream.lock();
        stream.take_if(|stream| stream.is_closed());
        let open =
            || SharedStream::open(self.data.clone(), self.route.clone(), self.dialer.tasks());
        stream.get_or_insert_with(open).clone()
    }

    /// The stream of votes and heartbeats; a new one when the last has broken.
    pub(crate) fn control(&self) -> ControlStream {
        let mut control = self.control.lock();
        control.take_if(|control| control.is_closed());
        let open = || ControlStream::open(self.calls.clone(), self.dialer.tasks());
        control.get_or_insert_with(open).clone()
    }
}
