//! Connects to servers: by TCP, a Unix socket, or through a proxy, and encrypts the connection if the URL says so.

mod socks;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use chassis::egress::{Egress, REFUSAL};
use chassis::network::Network;
use chassis::open_files::OpenFileLimit;
use futures::future::{Either, select};
use http::header::{HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri};
use tokio::net::{TcpSocket, TcpStream, UnixStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use super::address::Address;
use super::error::{Ends, SendFailure, reason, system_text};
use super::proxy::{Proxies, Proxy, ProxyKind};
use super::tls::Tls;
use super::{AGENT, http1, http2};

/// The most names that a client looks up at once. Each takes a thread, and dead name servers answer nobody.
const LOOKUPS_MAX: usize = 64;

/// How long the first address of a host that has several may take.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// How far ahead the family of a host's first address is, of IPv4 and IPv6.
const FAMILY_DELAY: Duration = Duration::from_millis(300);

/// How long a TLS handshake may take, as in Prometheus.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection to an object store may take in all. A store has several addresses, and the request is repeated.
const STORAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes to and from a server.
pub(super) type Stream = Box<dyn chassis::network::Connection>;

/// A new connection, before any HTTP.
pub(super) struct Connected {
    pub(super) stream: Stream,
    ends: Option<Ends>,
    pub(super) is_http2: bool,
}

/// What one request is sent on.
pub(super) enum Channel {
    Http1(Box<http1::Connection>),
    Http2(http2::Reservation),
}

/// Makes connections as a section says.
pub(super) struct Connector {
    pub(super) tls: Tls,
    pub(super) proxies: Proxies,
    /// Instead of the machine's own.
    network: Option<Arc<dyn Network>>,
    egress: Egress,
    lookups: Semaphore,
    is_for_storage: bool,
}

/// Where a connection leads.
pub(super) struct Route<'a> {
    pub(super) address: &'a Address,
    /// A socket to connect to instead.
    pub(super) unix_socket: Option<&'a str>,
    pub(super) proxy: Option<&'a Proxy>,
    /// `None` if it is not encrypted.
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// The server is known to use HTTP/2, with or without TLS.
    pub(super) is_grpc: bool,
}

impl Route<'_> {
    /// Whether an HTTP proxy cannot forward the requests themselves.
    pub(super) const fn needs_tunnel(&self) -> bool {
        self.address.is_tls || self.is_grpc
    }
}

impl Connected {
    pub(super) fn into_http1(self, tls: Option<Arc<ClientConfig>>) -> Channel {
        Channel::Http1(Box::new(http1::Connection::new(self.stream, self.ends, tls)))
    }
}

impl Connector {
    pub(super) fn new(tls: Tls, proxies: Proxies, context: &Context) -> Self {
        let lookups = Semaphore::new(LOOKUPS_MAX);
        let (network, egress) = (context.network.clone(), context.egress);
        Self { tls, proxies, network, egress, lookups, is_for_storage: false }
    }

    /// The same with [`STORAGE_TIMEOUT`], and with as many descriptors as accepted connections.
    pub(super) fn for_storage(self) -> Self {
        Self { is_for_storage: true, ..self }
    }

    pub(super) async fn connect(
        &self,
        route: &Route<'_>,
        offers_http2: bool,
    ) -> Result<Connected, SendFailure> {
        let limit = if self.is_for_storage { STORAGE_TIMEOUT } else { Duration::MAX };
        let late = |_| {
            let server = route.address.server();
            SendFailure::Unprocessed(match route.proxy {
                Some(proxy) => {
                    format!("proxy {}: connect to {server}: i/o timeout", proxy.address.server())
                }
                None => format!("dial tcp {server}: i/o timeout"),
            })
        };
        timeout(limit, self.open(route, offers_http2)).await.map_err(late)?
    }

    async fn open(&self, route: &Route<'_>, offers_http2: bool) -> Result<Connected, SendFailure> {
        let address = route.address;
        let dialed = match (route.unix_socket, route.proxy) {
            (Some(path), _) if self.egress == Egress::Anywhere => {
                dial_unix(path).await.map(|stream| (stream, None))
            }
            (Some(path), _) => Err(format!("dial unix {path}: {REFUSAL}")),
            (None, None) => self.dial(address.host(), address.port()).await,
            // Go's messages do not name the proxy, so they would seem to be about the store.
            (None, Some(proxy)) if self.is_for_storage => {
                let dialed = self.dial_through(proxy, route).await;
                dialed.map_err(|why| format!("proxy {}: {why}", proxy.address.server()))
            }
            (None, Some(proxy)) => self.dial_through(proxy, route).await,
        };
        let (stream, ends) = dialed.map_err(SendFailure::Unprocessed)?;
        let Some(client) = &route.tls else {
            return Ok(Connected { stream, ends, is_http2: false });
        };
        let handshake = self.tls.encrypt(Arc::clone(client), stream, address.host(), offers_http2);
        let late = |_| SendFailure::Unprocessed("net/http: TLS handshake timeout".to_owned());
        let stream = timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(late)??;
        Ok(Connected { is_http2: stream.is_http2(), stream: Box::new(stream), ends })
    }

    pub(super) async fn dial(
        &self,
        host: &str,
        port: u16,
    ) -> Result<(Stream, Option<Ends>), String> {
        // As in Go, an address without a host means this machine.
        let host = if host.is_empty() { "127.0.0.1" } else { host };
        if let Some(network) = &self.network {
            let is_ip = host.parse::<IpAddr>();
            if is_ip.as_ref().is_ok_and(|ip| !self.egress.allows(*ip)) {
                return Err(format!("dial tcp {host}:{port}: {REFUSAL}"));
            }
            let server = is_ip.map_or_else(
                |_| format!("{host}:{port}"),
                |ip| SocketAddr::new(ip, port).to_string(),
            );
            let stream = network.connect(server.clone()).await;
            let stream = stream
                .map_err(|error| format!("dial tcp {server}: connect: {}", system_text(&error)))?;
            return Ok((stream, None));
        }
        let addresses = self.egress.select(self.look_up(host, port).await?)?;
        let stream = race(&addresses, self.is_for_storage).await?;
        let ends = stream.local_addr().and_then(|own| Ok(Ends(own, stream.peer_addr()?)));
        // A request is written in one piece, so waiting for more to send only adds delay.
        stream.set_nodelay(true).map_err(|error| format!("set tcp: {}", system_text(&error)))?;
        Ok((Box::new(stream), ends.ok()))
    }

    async fn look_up(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }
        let _permit = self.lookups.acquire().await.map_err(|error| error.to_string())?;
        let found = lookup_host((host, port)).await.map(Vec::from_iter);
        match found {
            Ok(found) if !found.is_empty() => Ok(found),
            Err(error) if error.raw_os_error().is_some() => {
                Err(format!("dial tcp: lookup {host}: {}", system_text(&error)))
            }
            _ => Err(format!("dial tcp: lookup {host}: no such host")),
        }
    }

    async fn dial_through(
        &self,
        proxy: &Proxy,
        route: &Route<'_>,
    ) -> Result<(Stream, Option<Ends>), String> {
        let address = route.address;
        let failed = |why: String| format!("proxyconnect tcp: {why}");
        let (host, port) = (proxy.address.host(), proxy.address.port());
        let (mut stream, ends) = self.dial(host, port).await.map_err(failed)?;
        if proxy.address.is_tls {
            let encrypted = self.tls.encrypt(self.tls.client()?, stream, host, false).await;
            stream = Box::new(encrypted.map_err(String::from).map_err(failed)?);
        }
        let stream = match proxy.kind {
            ProxyKind::Socks => through_socks(stream, proxy, address).await?,
            ProxyKind::Http if route.needs_tunnel() => through_http(stream, proxy, address).await?,
            ProxyKind::Http => stream,
        };
        Ok((stream, ends))
    }
}

async fn dial_unix(path: &str) -> Result<Stream, String> {
    let stream = UnixStream::connect(path).await;
    let stream =
        stream.map_err(|error| format!("dial unix {path}: connect: {}", system_text(&error)))?;
    Ok(Box::new(stream))
}

/// Tries the addresses of a host. The family of the first one is tried first, the other one joins in if it is slow.
async fn race(addresses: &[SocketAddr], is_for_storage: bool) -> Result<TcpStream, String> {
    let is_first = |address: &SocketAddr| address.is_ipv4() == addresses[0].is_ipv4();
    let (first, other): (Vec<_>, Vec<_>) = addresses.iter().copied().partition(is_first);
    let first = pin!(try_each(&first, is_for_storage));
    if other.is_empty() {
        return first.await;
    }
    let later = pin!(async {
        tokio::time::sleep(FAMILY_DELAY).await;
        try_each(&other, is_for_storage).await
    });
    match select(first, later).await {
        Either::Left((Ok(stream), _)) | Either::Right((Ok(stream), _)) => Ok(stream),
        Either::Left((Err(error), later)) => later.await.map_err(|_| error),
        Either::Right((Err(_), first)) => first.await,
    }
}

/// Tries one address after another. The first failure is reported.
async fn try_each(addresses: &[SocketAddr], is_for_storage: bool) -> Result<TcpStream, String> {
    let mut failure = None;
    for (index, address) in addresses.iter().enumerate() {
        let connecting = connect_within(OpenFileLimit::current(), *address, is_for_storage);
        let is_last = index + 1 == addresses.len();
        let connected = match is_last {
            true => connecting.await.map_err(|error| format!("connect: {}", system_text(&error))),
            false => match timeout(ADDRESS_TIMEOUT, connecting).await {
                Ok(connected) => {
                    connected.map_err(|error| format!("connect: {}", system_text(&error)))
                }
                Err(_) => Err("i/o timeout".to_owned()),
            },
        };
        match connected {
            Ok(stream) => return Ok(stream),
            Err(why) => failure = failure.or_else(|| Some(format!("dial tcp {address}: {why}"))),
        }
    }
    Err(failure.unwrap_or_default())
}

/// Connects unless the socket has a reserved descriptor, which a server that does not answer would block until the timeout.
async fn connect_within(
    limit: OpenFileLimit,
    address: SocketAddr,
    is_for_storage: bool,
) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if is_for_storage { limit.check_accepted(&socket) } else { limit.check_outgoing(&socket) }?;
    socket.connect(address).await
}

/// Has a SOCKS5 proxy connect to a server. The proxy looks its name up.
async fn through_socks(
    mut stream: Stream,
    proxy: &Proxy,
    address: &Address,
) -> Result<Stream, String> {
    socks::connect(&mut stream, proxy.address.login(), address).await.map_err(|error| {
        let (proxy, server) = (proxy.address.server(), address.server());
        format!("socks connect tcp {proxy}->{server}: {}", system_text(&error))
    })?;
    Ok(stream)
}

/// Has an HTTP proxy connect to a server, by `CONNECT`.
async fn through_http(stream: Stream, proxy: &Proxy, address: &Address) -> Result<Stream, String> {
    let server = address.server();
    let target = Uri::try_from(&server).map_err(|error| error.to_string())?;
    let mut request = Request::new(Bytes::new());
    (*request.method_mut(), *request.uri_mut()) = (Method::CONNECT, target);
    let mut headers: HeaderMap = proxy.connect_headers.clone();
    headers.extend(proxy.login());
    headers.entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
    headers.insert(HOST, server.parse().map_err(|_| "invalid proxied host name")?);
    *request.headers_mut() = headers;
    let mut connection = http1::Connection::new(stream, None, None);
    let head = connection.send(&request).await?;
    match (head.status, reason(head.status, head.reason.as_deref())) {
        (StatusCode::OK, _) => Ok(connection.into_stream()),
        (status, "") => Err(format!("the proxy returned status {status}")),
        // As Go does, without the number.
        (_, reason) => Err(reason.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reserved_descriptor_is_refused_before_it_connects() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        for is_for_storage in [false, true] {
            let refused = connect_within(OpenFileLimit::new(1), address, is_for_storage).await;
            let error = refused.unwrap_err();
            assert!(system_text(&error).contains("too many open files"), "{error}");
        }
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        connect_within(OpenFileLimit::current(), address, false).await.unwrap();
    }
}
