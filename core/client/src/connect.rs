//! Connects to servers: by TCP, a Unix socket, or through a proxy, and encrypts the connection if the URL says so.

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
use futures::future::{Either, ready, select};
use futures::{FutureExt, TryFutureExt, try_join};
use http::header::HOST;
use http::{HeaderMap, Method, Request, StatusCode, Uri};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpSocket, TcpStream, UnixStream, lookup_host};
use tokio::sync::Semaphore;
use tokio_rustls::rustls::ClientConfig;
use tower::{ServiceExt, service_fn};

use super::address::Address;
use super::connection::{Connection, Stream};
use super::error::{Ends, broken_text, reason, system_text};
use super::proxy::{Proxies, Proxy, ProxyKind};
use super::tls::Tls;

/// The most names that a client looks up at once. Each takes a thread, and dead name servers answer nobody.
const LOOKUPS_MAX: usize = 64;

/// How long the first address of a host that has several may take.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// How far ahead the family of a host's first address is, of IPv4 and IPv6.
const FAMILY_DELAY: Duration = Duration::from_millis(300);

/// Makes connections as a section says.
pub(super) struct Connector {
    pub(super) tls: Tls,
    pub(super) proxies: Proxies,
    /// Instead of the machine's own.
    network: Option<Arc<dyn Network>>,
    egress: Egress,
    lookups: Semaphore,
}

/// Where a connection leads.
pub(super) struct Route<'a> {
    pub(super) address: &'a Address,
    /// A socket to connect to instead.
    pub(super) unix_socket: Option<&'a str>,
    pub(super) proxy: Option<&'a Proxy>,
    /// `None` if it is not encrypted.
    pub(super) tls: Option<Arc<ClientConfig>>,
}

impl Connector {
    pub(super) fn new(tls: Tls, proxies: Proxies, context: &Context) -> Self {
        let lookups = Semaphore::new(LOOKUPS_MAX);
        let (network, egress) = (context.network.clone(), context.egress);
        Self { tls, proxies, network, egress, lookups }
    }

    pub(super) async fn connect(&self, route: &Route<'_>) -> Result<Connection, String> {
        let address = route.address;
        let (mut stream, ends) = match (route.unix_socket, route.proxy) {
            (Some(path), _) if self.egress == Egress::Anywhere => (dial_unix(path).await?, None),
            (Some(path), _) => return Err(format!("dial unix {path}: {REFUSAL}")),
            (None, None) => self.dial(address.host(), address.port()).await?,
            (None, Some(proxy)) => self.dial_through(proxy, address).await?,
        };
        if let Some(client) = &route.tls {
            stream = self.tls.encrypt(Arc::clone(client), stream, address.host()).await?;
        }
        let started = Connection::start(stream, ends, route.tls.clone()).await;
        started.map_err(|error| broken_text(&error, ends, "EOF"))
    }

    pub(super) async fn dial(
        &self,
        host: &str,
        port: u16,
    ) -> Result<(Stream, Option<Ends>), String> {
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
        let stream = race(&addresses).await?;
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
        address: &Address,
    ) -> Result<(Stream, Option<Ends>), String> {
        let failed = |why: String| format!("proxyconnect tcp: {why}");
        let (host, port) = (proxy.address.host(), proxy.address.port());
        let (mut stream, ends) = self.dial(host, port).await.map_err(failed)?;
        if proxy.address.is_tls {
            stream = self.tls.encrypt(self.tls.client()?, stream, host).await.map_err(failed)?;
        }
        let stream = match proxy.kind {
            ProxyKind::Socks => through_socks(stream, proxy, address).await?,
            ProxyKind::Http if address.is_tls => through_http(stream, proxy, address).await?,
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
async fn race(addresses: &[SocketAddr]) -> Result<TcpStream, String> {
    let is_first = |address: &SocketAddr| address.is_ipv4() == addresses[0].is_ipv4();
    let (first, other): (Vec<_>, Vec<_>) = addresses.iter().copied().partition(is_first);
    let first = pin!(try_each(&first));
    if other.is_empty() {
        return first.await;
    }
    let later = pin!(async {
        tokio::time::sleep(FAMILY_DELAY).await;
        try_each(&other).await
    });
    match select(first, later).await {
        Either::Left((Ok(stream), _)) | Either::Right((Ok(stream), _)) => Ok(stream),
        Either::Left((Err(error), later)) => later.await.map_err(|_| error),
        Either::Right((Err(_), first)) => first.await,
    }
}

/// Tries one address after another. The first failure is what is told.
async fn try_each(addresses: &[SocketAddr]) -> Result<TcpStream, String> {
    let mut failure = None;
    for (index, address) in addresses.iter().enumerate() {
        let connecting = connect_within(OpenFileLimit::current(), *address);
        let is_last = index + 1 == addresses.len();
        let connected = match is_last {
            true => connecting.await.map_err(|error| format!("connect: {}", system_text(&error))),
            false => match tokio::time::timeout(ADDRESS_TIMEOUT, connecting).await {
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
async fn connect_within(limit: OpenFileLimit, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    limit.check_outgoing(&socket)?;
    socket.connect(address).await
}

/// Has a SOCKS5 proxy connect to a server. The proxy looks its name up.
async fn through_socks(stream: Stream, proxy: &Proxy, address: &Address) -> Result<Stream, String> {
    let mut stream = Some(TokioIo::new(stream));
    let connected = service_fn(move |_: Uri| {
        ready(stream.take().ok_or_else(|| io::Error::other("a connection is used once")))
    });
    let mut socks = SocksV5::new(Uri::default(), connected);
    if let Some((user, password)) = proxy.address.login() {
        socks = socks.with_auth(user, password);
    }
    let server = address.server();
    let way = || format!("socks connect tcp {}->{server}", proxy.address.server());
    let target = Uri::try_from(&server).map_err(|error| format!("{}: {error}", way()))?;
    // Without the box, no caller could spawn its task: the compiler does not see that this is `Send`.
    let stream = socks.oneshot(target).boxed().await;
    Ok(stream.map_err(|error| format!("{}: {error}", way()))?.into_inner())
}

/// Has an HTTP proxy connect to a server, by `CONNECT`.
async fn through_http(stream: Stream, proxy: &Proxy, address: &Address) -> Result<Stream, String> {
    let server = address.server();
    let target = Uri::try_from(&server).map_err(|error| error.to_string())?;
    let mut request = Request::new(Empty::<Bytes>::new());
    (*request.method_mut(), *request.uri_mut()) = (Method::CONNECT, target);
    let mut headers: HeaderMap = proxy.connect_headers.clone();
    headers.extend(proxy.login());
    headers.insert(HOST, server.parse().map_err(|_| "invalid proxied host name")?);
    *request.headers_mut() = headers;
    let broken = |error: hyper::Error| broken_text(&error, None, "EOF");
    let (mut sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
    let answered = async {
        let response = sender.send_request(request).await.map_err(broken)?;
        match response.status() {
            StatusCode::OK => Ok(()),
            // As Go does, without the number.
            status => Err(reason(status, response.extensions().get()).into_owned()),
        }
    };
    let ((), parts) = try_join!(answered, driver.without_shutdown().map_err(broken))?;
    Ok(parts.io.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reserved_descriptor_is_refused_before_it_connects() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let error = connect_within(OpenFileLimit::new(1), address).await.unwrap_err();
        assert!(system_text(&error).contains("too many open files"), "{error}");
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        connect_within(OpenFileLimit::current(), address).await.unwrap();
    }
}
