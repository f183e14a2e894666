//! Connections to the listeners of other nodes.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::{Registry, Unit};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{BoxError, ServiceExt, service_fn};

use super::keep_alive::{ACKNOWLEDGEMENT_TIMEOUT, KeepAlive, PING_INTERVAL, PING_TIMEOUT};
use super::suspects::{Callee, Suspects};
use super::{CONNECT_TIMEOUT, Calls, Certificates, Error, FRAME_BYTES_MAX, HEADER_BYTES_MAX};
use crate::context::Context;
use crate::network::{Connection, Network};
use crate::task::Tasks;

/// What an answer may bring before its caller has taken it. A query reads no answer before all of them have
/// begun, so there may be many such calls.
const UNREAD_BYTES_MAX: u32 = 1 << 20;
/// The same for all calls of a connection together: as much as HTTP/2 can say. Otherwise answers that wait for
/// others of their query would keep these from coming, and acknowledgements of writes with them.
const ALL_UNREAD_BYTES_MAX: u32 = (1 << 31) - 1;

/// Reaches other nodes, with this one's certificate if it has one. Clones are the same.
#[derive(Debug, Clone)]
pub struct Dialer {
    tasks: Tasks,
    certificates: Option<Certificates>,
    /// The address to call from; the system's choice if none.
    local_address: Option<IpAddr>,
    /// What it calls through, if not the machine's own network.
    network: Option<Arc<dyn Network>>,
    cross_zone_bytes: Counter,
    suspects: Suspects,
}

impl Dialer {
    /// Connections do their work in `tasks`. Without certificates nothing is encrypted.
    #[must_use]
    pub fn new(tasks: Tasks, certificates: Option<Certificates>) -> Self {
        Self {
            tasks,
            certificates,
            local_address: None,
            network: None,
            cross_zone_bytes: Counter::default(),
            suspects: Suspects::default(),
        }
    }

    /// The same, calling from `address`, if it is one: others then see who calls, and on a machine with
    /// several networks the call takes the one that the cluster uses.
    #[must_use]
    pub fn from(mut self, address: IpAddr) -> Self {
        self.local_address = Some(address).filter(|address| !address.is_unspecified());
        self
    }

    /// The same, calling through `network`, if there is one.
    #[must_use]
    pub fn through(mut self, network: Option<Arc<dyn Network>>) -> Self {
        self.network = network;
        self
    }

    /// The same, for processes that are not members of the cluster and serve under the DNS name of `role`.
    #[must_use]
    pub fn calling(&self, role: &str) -> Self {
        let certificates = self.certificates.as_ref().map(|it| it.calling(role));
        Self { certificates, ..self.clone() }
    }

    /// What runs the connections.
    #[must_use]
    pub const fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// Counts the writes that go to other zones. Callers add to it, because only they know the zones.
    #[must_use]
    pub const fn cross_zone_bytes(&self) -> &Counter {
        &self.cross_zone_bytes
    }

    /// The addresses to which connections of any clone have failed or been slow.
    #[must_use]
    pub const fn suspects(&self) -> &Suspects {
        &self.suspects
    }

    /// Registers the metrics of all clones.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "varve_ingester_cross_zone_sent",
            "Size of the writes and Raft log entries that this node has sent to other zones, after compression",
            Unit::Bytes,
            self.cross_zone_bytes.clone(),
        );
    }

    /// What the node proves itself with.
    #[must_use]
    pub const fn certificates(&self) -> Option<&Certificates> {
        self.certificates.as_ref()
    }

    /// Reloads the certificates of all clones when their files change, and reports their expiry. Call it once for each
    /// process.
    pub fn watch_certificates(&self, context: &Context) {
        if let Some(certificates) = &self.certificates {
            certificates.watch(context);
        }
    }

    /// A connection to another node's [`GrpcServer`](super::GrpcServer), at `host:port`. Made when it is first
    /// used, and made again when it is lost; a call fails while it cannot be. Clones share the connection.
    ///
    /// # Errors
    /// When `address` is not an address.
    pub fn channel(&self, address: &str) -> Result<Channel, Error> {
        self.open(address, false)
    }

    /// As [`Dialer::channel`], but also pinged while no call is open. A broken connection that is only noticed by the next
    /// call would delay a failover to that node.
    ///
    /// # Errors
    /// The same.
    pub fn standby_channel(&self, address: &str) -> Result<Channel, Error> {
        self.open(address, true)
    }

    fn open(&self, address: &str, pings_while_idle: bool) -> Result<Channel, Error> {
        let wrong = || Error::Address { address: address.to_owned() };
        let port = address.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
        if !matches!(port, Some(Ok(_))) {
            return Err(wrong());
        }
        // The connector adds TLS. With `https`, tonic would use the certificates of this moment for every reconnect.
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|_| wrong())?
            .executor(Calls(self.tasks.clone()))
            .initial_stream_window_size(UNREAD_BYTES_MAX)
            .initial_connection_window_size(ALL_UNREAD_BYTES_MAX)
            .max_frame_size(FRAME_BYTES_MAX)
            .http2_max_header_list_size(HEADER_BYTES_MAX)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(ACKNOWLEDGEMENT_TIMEOUT)
            .keep_alive_while_idle(pings_while_idle);
        let dialer = self.clone();
        Ok(endpoint.connect_with_connector_lazy(service_fn(move |uri| dialer.clone().connect(uri))))
    }

    async fn connect(self, uri: Uri) -> Result<TokioIo<KeepAlive<Box<dyn Connection>>>, BoxError> {
        let address = uri.authority().map(ToString::to_string).unwrap_or_default();
        let callee = Callee { address: address.as_str().into(), suspects: self.suspects.clone() };
        let stream = self.open_stream(uri, address).await.inspect_err(|_| callee.suspect())?;
        Ok(TokioIo::new(KeepAlive::caller(stream, callee)))
    }

    async fn open_stream(
        &self,
        uri: Uri,
        address: String,
    ) -> Result<Box<dyn Connection>, BoxError> {
        let mut stream: Box<dyn Connection> = if let Some(network) = &self.network {
            timeout(CONNECT_TIMEOUT, network.connect(address.clone()))
                .await
                .map_err(io::Error::from)??
        } else {
            let mut tcp = HttpConnector::new();
            tcp.set_nodelay(true);
            tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
            tcp.set_local_address(self.local_address);
            // Otherwise, no node on this machine can listen on the source port until a minute after the connection has closed.
            tcp.set_reuse_address(true);
            Box::new(tcp.oneshot(uri).await?.into_inner())
        };
        if let Some(certificates) = &self.certificates {
            // The kernel of a frozen node accepts connections, and pings start only after the handshake.
            let handshake = timeout(PING_TIMEOUT, certificates.connect(&address, stream));
            stream = Box::new(handshake.await.map_err(io::Error::from)??);
        }
        Ok(stream)
    }
}
