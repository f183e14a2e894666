//! The HTTP client of a configuration: for targets, discovery, remote write, notifications and buckets.
//!
//! ```text
//!  HttpClient ─ credentials ─► request ─► pool ─ an idle connection ──────┐
//!       ▲                                  └ none ► connect ► proxy ► TLS ─┴─► server
//!       └────────────────── redirect ◄───────────────────── response
//! ```
//!
//! It does what Prometheus' client does, and says what that says when something fails. Connections are reused. Over TLS
//! it offers HTTP/2 ([`http2`]) unless `enable_http2` is false; otherwise it uses HTTP/1.1 ([`http1`]). Files with tokens
//! and certificates are read again when they change.
//!
//! It authenticates with a password, a token or OAuth 2.0; [`AwsSigner`] adds Signature Version 4. The settings come from
//! `config`; clock, tasks, network and allowed addresses come from a [`Context`].

mod address;
pub mod api;
mod aws_signer;
mod bucket;
mod connect;
mod credentials;
mod error;
mod from_files;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod google;
mod grpc;
mod http1;
mod http2;
pub mod jwt;
mod oauth2;
mod pool;
mod proxy;
mod redirect;
mod retry_after;
mod tcp;
mod tls;
pub mod token;

use std::fmt;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chassis::{Backoff, Context};
use config::sections::client::HttpClient as Settings;
use futures::FutureExt;
use futures::future::poll_fn;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use self::address::{Address, basic};
pub use self::aws_signer::AwsSigner;
use self::connect::{Channel, Connector, Route};
use self::credentials::Credentials;
pub use self::error::{ClientError, SendFailure};
use self::error::{DEADLINE_EXCEEDED, reason};
pub use self::grpc::GrpcBody;
use self::http2::origins::Origins;
use self::pool::{IdleLimits, Pool};
use self::proxy::{Proxies, ProxyKind};
use self::redirect::Redirects;
pub use self::retry_after::retry_after;
pub use self::tcp::TcpClient;
use self::tls::Tls;

/// The user agent, unless the request sets another one.
const AGENT: &str = concat!("Varve/", env!("CARGO_PKG_VERSION"));

/// How many pieces of an unread body are passed over so that its connection can be used again.
const UNREAD_CHUNKS_MAX: usize = 4;

/// How often a request that an HTTP/2 server did not process is retried.
const RETRIES_MAX: u32 = 7;
/// The delays before all retries but the first.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(200));

/// Reaches servers as the settings of one section say. Clones share their connections and tokens.
#[derive(Clone)]
pub struct HttpClient {
    inner: Arc<Inner>,
    is_read_only: bool,
}

struct Inner {
    credentials: Credentials,
    connector: Connector,
    pool: Arc<Pool>,
    origins: Origins,
    /// gRPC uses HTTP/2 regardless.
    offers_http2: bool,
    follows_redirects: bool,
}

/// A request, without what the client adds.
#[derive(Debug, Clone)]
pub struct ClientRequest {
    /// GET as a rule.
    pub method: Method,
    /// All of it, with scheme and host.
    pub url: String,
    /// A socket to connect to instead of the URL's host.
    pub unix_socket: Option<String>,
    /// Beside those of the settings.
    pub headers: HeaderMap,
    /// What is sent.
    pub body: Bytes,
}

/// A response whose body has not been read yet. One that is not read to its end may cost its connection.
pub struct ClientResponse {
    /// After redirects.
    pub status: StatusCode,
    /// As they came.
    pub headers: HeaderMap,
    reason: Option<String>,
    body: BodyGuard,
    deadline: Option<Instant>,
}

/// A response without its body.
struct ResponseHead {
    status: StatusCode,
    /// `None` for the standard reason phrase.
    reason: Option<String>,
    headers: HeaderMap,
}

/// Drains a short body when its response is dropped.
struct BodyGuard(UnreadBody);

/// What is still to come of a response.
enum UnreadBody {
    /// The connection returns to the pool when the body ends.
    Http1 {
        connection: Box<http1::Connection>,
        pool: Arc<Pool>,
        server: String,
    },
    Http2(http2::Body),
    Ended,
}

impl HttpClient {
    /// A client for these settings. The files that they name are read when they are needed, and again when they change,
    /// so one that is missing fails requests until it is there.
    ///
    /// # Errors
    /// When the settings ask for what no file can fix, such as a proxy of an unknown kind.
    pub fn new(settings: &Settings, context: &Context) -> Result<Self, ClientError> {
        let client = || {
            let credentials = Credentials::new(settings, context)?;
            let tls = Tls::new(settings.tls_config.as_ref().map(|tls| &tls.0))?;
            let connector = Connector::new(tls, Proxies::new(&settings.into())?, context);
            Ok(Self::from_parts(credentials, connector, context, settings, IdleLimits::DEFAULT))
        };
        client().map_err(|why: String| ClientError::new(why))
    }

    fn from_parts(
        credentials: Credentials,
        connector: Connector,
        context: &Context,
        settings: &Settings,
        idle_limits: IdleLimits,
    ) -> Self {
        let pool = Pool::new(context.tasks.clone(), idle_limits);
        let follows_redirects = settings.follow_redirects.unwrap_or(true);
        let origins = Origins::new(context.tasks.clone());
        let offers_http2 = settings.enable_http2.unwrap_or(true);
        let inner =
            Inner { credentials, connector, pool, origins, offers_http2, follows_redirects };
        Self { inner: Arc::new(inner), is_read_only: false }
    }

    /// Declares that no request changes anything, so that a POST is also retried if its idle connection was just closed.
    #[must_use]
    pub fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    /// Parses a URL as a request would.
    ///
    /// # Errors
    /// When no request can be sent to it.
    pub fn check_url(url: &str) -> Result<(), ClientError> {
        Address::read(url).map(drop).map_err(ClientError::new)
    }

    /// Loads the certificates and the key, as the first HTTPS request would.
    ///
    /// # Errors
    /// When they cannot be read or used.
    pub fn check_tls(&self) -> Result<(), ClientError> {
        self.inner.connector.tls.client().map(drop).map_err(ClientError::new)
    }

    /// Sends a request, and returns once the headers of the answer are there. Dropping the future gives up.
    ///
    /// # Errors
    /// When there is no answer.
    pub async fn send(&self, mut request: ClientRequest) -> Result<ClientResponse, ClientError> {
        let mut redirects = Redirects::of(&request);
        loop {
            let failure = |why| redirects.failure(&request.url, why);
            let address = Address::read(&request.url).map_err(failure)?;
            let sent = self.send_once(&request, &address, redirects.is_elsewhere(), None).await;
            let response = sent.map_err(|why| failure(why.to_string()).caused_by(&why))?;
            if !self.inner.follows_redirects || !redirects.follow(&mut request, &response)? {
                return Ok(response);
            }
        }
    }

    /// As [`HttpClient::send`], until `deadline` at the latest, which holds for the body as well.
    ///
    /// # Errors
    /// When there is no answer by then.
    pub async fn send_by(
        &self,
        request: ClientRequest,
        deadline: Instant,
    ) -> Result<ClientResponse, ClientError> {
        let (method, url) = (request.method.clone(), request.url.clone());
        let sent = timeout_at(deadline, self.send(request)).await;
        let late = |_| Err(ClientError::of_request(&method, &url, DEADLINE_EXCEEDED));
        let mut response = sent.unwrap_or_else(late)?;
        response.deadline = Some(deadline);
        Ok(response)
    }

    /// Sends one request, and returns its response whatever the status.
    #[chassis::boxed]
    async fn send_once(
        &self,
        request: &ClientRequest,
        address: &Address,
        is_elsewhere: bool,
        progress: Option<Arc<Notify>>,
    ) -> Result<ClientResponse, SendFailure> {
        let route = self.inner.route(request, address).map_err(SendFailure::Invalid)?;
        let sent = self.inner.request(request, &route, is_elsewhere).await;
        let sent = sent.map_err(SendFailure::Invalid)?;
        let server = match route.unix_socket {
            Some(path) => format!("{path} {}", address.server()),
            None => address.server(),
        };
        let (mut retries, mut backoff) = (0, BACKOFF);
        loop {
            let (mut channel, is_reused) = self.inner.channel(&server, &route).await?;
            if let Channel::Http1(connection) = &mut channel {
                connection.progress.clone_from(&progress);
            }
            let failure = match channel {
                Channel::Http1(mut connection) => match connection.send(&sent).await {
                    Ok(head) => {
                        let pool = Arc::clone(&self.inner.pool);
                        return Ok(head.with(UnreadBody::Http1 { connection, pool, server }));
                    }
                    Err(failure) => failure,
                },
                Channel::Http2(reservation) => match reservation.send(&sent).boxed().await {
                    Ok((head, body)) => return Ok(head.with(UnreadBody::Http2(body))),
                    Err(failure) => failure,
                },
            };
            match failure {
                // The server may have closed an idle connection just as the request was sent.
                SendFailure::Disconnected(_)
                    if is_reused && (self.is_read_only || request.method.is_safe()) => {}
                SendFailure::Unprocessed(_) if retries == 0 => retries = 1,
                SendFailure::Unprocessed(_) if retries < RETRIES_MAX => {
                    backoff.sleep().await;
                    retries += 1;
                }
                failure => return Err(failure),
            }
        }
    }
}

impl fmt::Debug for HttpClient {
    /// Without what it proves itself with.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpClient").finish_non_exhaustive()
    }
}

impl Inner {
    /// A connection for one request, and whether it was open already.
    async fn channel(
        &self,
        server: &str,
        route: &Route<'_>,
    ) -> Result<(Channel, bool), SendFailure> {
        let idle = poll_fn(|cx| Poll::Ready(self.pool.take(server, route.tls.as_ref(), cx)));
        if let Some(connection) = idle.await {
            return Ok((Channel::Http1(connection), true));
        }
        // The futures that connect are boxed because they are large and rarely needed.
        if !self.offers_http2 || route.tls.is_none() {
            let connected = self.connector.connect(route, false).boxed().await?;
            return Ok((connected.into_http1(route.tls.clone()), false));
        }
        match self.origins.reserve(server, route) {
            Some(reservation) => Ok((Channel::Http2(reservation), true)),
            None => {
                let connected = self.origins.connect(server, &self.connector, route).boxed().await;
                Ok((connected.map_err(SendFailure::Unprocessed)?, false))
            }
        }
    }

    fn route<'a>(
        &'a self,
        request: &'a ClientRequest,
        address: &'a Address,
    ) -> Result<Route<'a>, String> {
        let unix_socket = request.unix_socket.as_deref();
        let proxy = self.connector.proxies.on_way_to(address).filter(|_| unix_socket.is_none());
        let tls = address.is_tls.then(|| self.connector.tls.client()).transpose()?;
        Ok(Route { address, unix_socket, proxy, tls, is_grpc: false })
    }

    /// What is sent, with all that the settings and the protocol add.
    async fn request(
        &self,
        request: &ClientRequest,
        route: &Route<'_>,
        is_elsewhere: bool,
    ) -> Result<Request<Bytes>, String> {
        let address = route.address;
        let mut headers = request.headers.clone();
        if let Some((user, password)) = address.login()
            && !headers.contains_key(AUTHORIZATION)
        {
            headers.insert(AUTHORIZATION, basic(&user, &password));
        }
        self.credentials.add_to(&mut headers, is_elsewhere).await?;
        headers.entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
        if let Ok(host) = HeaderValue::try_from(address.host_header()) {
            headers.entry(HOST).or_insert(host);
        }
        // An HTTP proxy passes on what is not encrypted, and has to know for whom it is.
        let passed_on =
            route.proxy.filter(|proxy| proxy.kind == ProxyKind::Http && !route.needs_tunnel());
        if let Some((name, login)) = passed_on.and_then(|proxy| proxy.login()) {
            headers.insert(name, login);
        }
        headers.remove(TRANSFER_ENCODING);
        // Object stores require a length of 0 in some requests without a body.
        if headers.remove(CONTENT_LENGTH).is_some_and(|length| length == "0")
            || !request.body.is_empty()
            || matches!(request.method, Method::POST | Method::PUT | Method::PATCH)
        {
            headers.insert(CONTENT_LENGTH, request.body.len().into());
        }
        let mut sent = Request::new(request.body.clone());
        *sent.method_mut() = request.method.clone();
        *sent.uri_mut() = if passed_on.is_some() { address.absolute() } else { address.path() };
        *sent.headers_mut() = headers;
        Ok(sent)
    }
}

impl ResponseHead {
    fn with(self, body: UnreadBody) -> ClientResponse {
        let Self { status, reason, headers } = self;
        ClientResponse { status, headers, reason, body: BodyGuard(body), deadline: None }
    }
}

impl ClientResponse {
    /// Whether it came over HTTP/2, where concurrent requests share a connection. Call this before reading the body.
    #[must_use]
    pub const fn is_multiplexed(&self) -> bool {
        matches!(self.body.0, UnreadBody::Http2(_))
    }

    /// The status with its words, as the server has them: `404 Not Found`.
    #[must_use]
    pub fn status_text(&self) -> String {
        let reason = reason(self.status, self.reason.as_deref());
        format!("{} {reason}", self.status.as_str()).trim_end().to_owned()
    }

    /// The next piece of the body; `None` at its end.
    ///
    /// # Errors
    /// When the connection ends before the body does, or the deadline comes.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, ClientError> {
        let deadline = self.deadline;
        let next = poll_fn(|cx| self.body.0.poll_chunk(cx));
        match deadline {
            None => next.await,
            Some(deadline) => timeout_at(deadline, next)
                .await
                .unwrap_or_else(|_| Err(ClientError::new(DEADLINE_EXCEEDED))),
        }
    }

    /// The rest of the body, or `None` as soon as it exceeds `bytes_max`.
    async fn body_within(&mut self, bytes_max: usize) -> Result<Option<Bytes>, ClientError> {
        let mut body = BytesMut::new();
        while let Some(chunk) = self.chunk().await? {
            if body.len() + chunk.len() > bytes_max {
                return Ok(None);
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Some(body.freeze()))
    }
}

impl fmt::Debug for ClientResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("ClientResponse");
        shown.field("status", &self.status).field("headers", &self.headers).finish_non_exhaustive()
    }
}

impl UnreadBody {
    fn poll_chunk(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<Option<Bytes>, ClientError>> {
        let chunk = match self {
            Self::Http1 { connection, .. } => ready!(connection.poll_body(cx)),
            Self::Http2(body) => ready!(body.poll(cx)),
            Self::Ended => Ok(None),
        };
        if !matches!(chunk, Ok(Some(_)))
            && let Self::Http1 { mut connection, pool, server } =
                std::mem::replace(self, Self::Ended)
            && connection.is_ready(cx)
        {
            pool.put(server, connection);
        }
        Poll::Ready(chunk.map_err(ClientError::new))
    }
}

impl Drop for BodyGuard {
    /// Saves the connection if the rest of the body is there already, as it is with most errors and redirects.
    fn drop(&mut self) {
        // When the process ends, nobody is left who could use it.
        if Handle::try_current().is_err() {
            return;
        }
        let mut cx = TaskContext::from_waker(Waker::noop());
        for _ in 0..UNREAD_CHUNKS_MAX {
            if !matches!(self.0.poll_chunk(&mut cx), Poll::Ready(Ok(Some(_)))) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
