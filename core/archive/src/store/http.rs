//! How requests reach a bucket: the connections under `object_store`, over the TLS library that all of Varve uses.
//!
//! `object_store` would bring `reqwest`, and with it a second TLS library. All that it needs of a client is here:
//! HTTP/1.1, since stores spread load over connections, kept open between requests, and with a limit for whatever can
//! take long. Trying again is left to `object_store`, which knows what may be repeated.
//!
//! Through a proxy, TLS runs in a `CONNECT` tunnel, and plain requests are sent with their absolute URL.

use std::error::Error as StdError;
use std::io::{self, IoSlice};
use std::iter::successors;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{self, StreamExt as _};
use http::header::PROXY_AUTHORIZATION;
use http::{StatusCode, Uri};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector as TcpConnector};
use hyper_util::client::legacy::{Client, Error as ClientError};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tower::{Service, ServiceExt};

use super::proxy::{Proxies, Proxy};

/// How long it may take to find a server, connect to it and agree on keys.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an answer may take to begin, and to go on.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest upload that is waited for, beside that: a request of 60 MiB may take a minute more.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 1 << 20;
/// How many connections to one server are kept while nobody needs them, and for how long. Stores hang up after 20 s and
/// more; who hangs up first meets no request that is on its way.
const IDLE_CONNECTIONS_MAX: usize = 32;
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a connection may be silent before the system asks whether anybody is there.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// S3's code for a conditional write that has met another request for the same object, and has to be sent again.
const CONFLICT_CODE: &str = "<Code>ConditionalRequestConflict</Code>";
/// The longest body of a 409 response.
const CONFLICT_BYTES_MAX: usize = 1 << 20;

/// Makes clients that trust certain authorities.
#[derive(Debug, Clone)]
pub(super) struct Connections {
    trust: Option<Arc<ClientConfig>>,
    proxies: Arc<Proxies>,
    first_reserved_descriptor: Option<u32>,
}

/// Sends requests over connections that it keeps.
#[derive(Debug)]
struct Requests {
    client: Client<Dial, HttpRequestBody>,
    proxies: Arc<Proxies>,
}

/// Connects to a server.
#[derive(Clone)]
struct Dial {
    tcp: TcpConnector,
    tls: Option<TlsConnector>,
    proxies: Arc<Proxies>,
    /// Whether anything may go over the wire that others can read.
    may_be_plain: bool,
    first_reserved_descriptor: Option<u32>,
}

/// A connection, encrypted or not.
struct Wire {
    stream: Pin<Box<dyn Duplex>>,
    /// Whether a proxy reads the requests, and so needs absolute URLs.
    is_proxied: bool,
}

/// An error behind another.
type Cause<'a> = &'a (dyn StdError + 'static);

/// Bytes both ways.
trait Duplex: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Duplex for T {}

impl Connections {
    /// Without `trust`, only servers that speak plain HTTP can be reached.
    pub(super) fn new(trust: Option<Arc<ClientConfig>>) -> Self {
        Self { trust, proxies: Arc::default(), first_reserved_descriptor: None }
    }

    /// The same, but connections fail rather than take a reserved descriptor.
    pub(super) fn below(self, first_reserved_descriptor: Option<u32>) -> Self {
        Self { first_reserved_descriptor, ..self }
    }

    /// The same through `proxies`.
    pub(super) fn through(self, proxies: Proxies) -> Self {
        Self { proxies: Arc::new(proxies), ..self }
    }

    /// The same without a proxy, for services of this machine: a proxy would get its own credentials from them.
    pub(super) fn direct(&self) -> Self {
        self.clone().through(Proxies::default())
    }
}

impl HttpConnector for Connections {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let mut tcp = TcpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        let allowed = options.get_config_value(&ClientConfigKey::AllowHttp);
        let tls = self.trust.clone().map(TlsConnector::from);
        let may_be_plain = allowed.as_deref() == Some("true");
        let dial = Dial {
            tcp,
            tls,
            proxies: Arc::clone(&self.proxies),
            may_be_plain,
            first_reserved_descriptor: self.first_reserved_descriptor,
        };
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(dial);
        Ok(HttpClient::new(Requests { client, proxies: Arc::clone(&self.proxies) }))
    }
}

#[async_trait]
impl HttpService for Requests {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.uri().scheme_str() == Some("http")
            && let Some(proxy) = self.proxies.select(request.uri())
            && let Some(authorization) = &proxy.authorization
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization.clone());
        }
        let upload = request.body().content_length() as u64 / UPLOAD_BYTES_PER_SECOND_MIN;
        let limit = ANSWER_TIMEOUT + Duration::from_secs(upload);
        let answer =
            timeout(limit, self.client.request(request)).await.map_err(|_| silent(limit))?;
        let (head, body) = answer.map_err(failed)?.into_parts();
        // Each piece has its time: an answer may be long, but not stand still.
        let pieces = stream::unfold(Some(body), async |body| {
            let mut body = body?;
            match timeout(ANSWER_TIMEOUT, body.frame()).await {
                Ok(None) => None,
                Ok(Some(Ok(piece))) => Some((Ok(piece), Some(body))),
                Ok(Some(Err(error))) => {
                    Some((Err(HttpError::new(HttpErrorKind::Interrupted, error)), None))
                }
                Err(_) => Some((Err(silent(ANSWER_TIMEOUT)), None)),
            }
        });
        // Whoever collects a body may ask once more after its end.
        let body = StreamBody::new(pieces.fuse());
        retry_conflict(HttpResponse::from_parts(head, HttpResponseBody::new(body))).await
    }
}

/// `object_store` reports every 409 as "already exists". It repeats the request instead if the status says that the store is
/// busy, so all conditional writes share its backoff and its bounds.
async fn retry_conflict(response: HttpResponse) -> Result<HttpResponse, HttpError> {
    if response.status() != StatusCode::CONFLICT {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let body = Limited::new(body, CONFLICT_BYTES_MAX).collect().await;
    let body = body.map_err(|it| HttpError::new(HttpErrorKind::Interrupted, io::Error::other(it)));
    let body = body?.to_bytes();
    if String::from_utf8_lossy(&body).contains(CONFLICT_CODE) {
        head.status = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(HttpResponse::from_parts(head, body.into()))
}

/// What `object_store` does about a failure depends on its kind: a request that never left is always sent again, one
/// that may have arrived only if that does no harm. Creating an object is not: whoever creates has to look.
fn failed(error: ClientError) -> HttpError {
    let causes = successors(Some(&error as Cause<'_>), |error| cause(*error));
    let is_permanent = |cause: Cause<'_>| {
        // A certificate of somebody else's, or an address that may not be used.
        cause.downcast_ref::<io::Error>().is_some_and(|cause| {
            matches!(cause.kind(), io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput)
        })
    };
    let kind = match error.is_connect() {
        true if causes.clone().any(is_permanent) => HttpErrorKind::Unknown,
        true => HttpErrorKind::Connect,
        false => HttpErrorKind::Interrupted,
    };
    // The first of them says no more than that there was an error.
    let text = causes.map(describe).collect::<Vec<_>>().join(": ");
    HttpError::new(kind, io::Error::other(text))
}

fn describe(cause: Cause<'_>) -> String {
    let tls = |error| x509::error_text(error, x509::TlsPeer::Server, "--archive.ca-file");
    cause.downcast_ref().and_then(tls).unwrap_or_else(|| cause.to_string())
}

fn cause(error: Cause<'_>) -> Option<Cause<'_>> {
    error.source()
}

fn silent(limit: Duration) -> HttpError {
    let text = format!("no response within {} s", limit.as_secs());
    HttpError::new(HttpErrorKind::Timeout, io::Error::new(io::ErrorKind::TimedOut, text))
}

impl Dial {
    async fn connect(self, uri: Uri) -> io::Result<TokioIo<Wire>> {
        let is_plain = uri.scheme_str() == Some("http");
        if is_plain && !self.may_be_plain {
            let text = "plain HTTP is used only for an endpoint that begins with http://";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        // The connector shows its socket only once it is connected. Until then, this one shows the next free descriptor.
        if let Ok(probe) = TcpSocket::new_v4() {
            check_descriptor(&probe, self.first_reserved_descriptor)?;
        }
        let proxy = self.proxies.select(&uri);
        let tcp = match proxy {
            None => self.tcp.oneshot(uri).await.map_err(io::Error::other)?.into_inner(),
            Some(proxy) => connect_through(proxy, self.tcp, uri).await?,
        };
        check_descriptor(&tcp, self.first_reserved_descriptor)?;
        if is_plain {
            return Ok(TokioIo::new(Wire { stream: Box::pin(tcp), is_proxied: proxy.is_some() }));
        }
        let tls = self.tls.ok_or_else(|| {
            let text = "no CA certificates found on this system; install the package ca-certificates, or set \
                --archive.ca-file";
            io::Error::new(io::ErrorKind::InvalidInput, text)
        })?;
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let stream = Box::pin(tls.connect(name, tcp).await?);
        Ok(TokioIo::new(Wire { stream, is_proxied: false }))
    }
}

/// The kernel assigns the lowest free descriptor, so a high one shows that few are left.
fn check_descriptor(socket: &impl AsRawFd, first_reserved: Option<u32>) -> io::Result<()> {
    if first_reserved.is_none_or(|first| socket.as_raw_fd().unsigned_abs() < first) {
        return Ok(());
    }
    let text = "too many open files: the rest of the limit is reserved for storage; raise it (ulimit -n, LimitNOFILE)";
    Err(io::Error::other(text))
}

/// Connects to `proxy`, and opens a tunnel to `uri` if that is encrypted.
async fn connect_through(proxy: &Proxy, tcp: TcpConnector, uri: Uri) -> io::Result<TcpStream> {
    let failed = |error: Cause<'_>| {
        let causes = successors(Some(error), |error| cause(*error)).map(ToString::to_string);
        let causes = causes.collect::<Vec<_>>().join(": ");
        io::Error::other(format!("proxy {}: {causes}", proxy.address))
    };
    if uri.scheme_str() == Some("http") {
        let connected = tcp.oneshot(proxy.address.clone()).await;
        return Ok(connected.map_err(|error| failed(&error))?.into_inner());
    }
    let mut tunnel = Tunnel::new(proxy.address.clone(), tcp);
    if let Some(authorization) = &proxy.authorization {
        tunnel = tunnel.with_auth(authorization.clone());
    }
    // Without the box, the compiler does not see that the future is `Send`.
    let connected = tunnel.oneshot(uri).boxed().await;
    Ok(connected.map_err(|error| failed(&error))?.into_inner())
}

impl Service<Uri> for Dial {
    type Response = TokioIo<Wire>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connecting = self.clone().connect(uri);
        Box::pin(async { timeout(CONNECT_TIMEOUT, connecting).await? })
    }
}

impl Connection for Wire {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied)
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_read(context, buffer)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_takes_no_reserved_descriptor() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let options = ClientOptions::new().with_allow_http(true);
        let client = Connections::new(None).below(Some(1)).connect(&options).unwrap();
        let request = http::Request::get(format!("http://{}/", listener.local_addr().unwrap()));
        let error = client.execute(request.body(HttpRequestBody::empty()).unwrap()).await;
        let error = error.unwrap_err();
        assert!(error.to_string().contains("too many open files"), "{error}");
        assert_eq!(error.kind(), HttpErrorKind::Connect, "it is retried");
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
}
