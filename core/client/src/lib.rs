//! The HTTP client of a configuration: for targets, discovery, remote write and notifications.
//!
//! ```text
//!  HttpClient ─ credentials ─► request ─► pool ─ an idle connection ──────┐
//!       ▲                                  └ none ► connect ► proxy ► TLS ─┴─► server
//!       └────────────────── redirect ◄───────────────────── response
//! ```
//!
//! It does what Prometheus' client does, and says what that says when something fails. Connections are kept, and have no
//! task or timer of their own: whoever waits for an answer moves their bytes. Files with tokens and certificates are
//! read again when they change. It speaks HTTP/1.1, which every exporter does; `enable_http2` changes nothing.
//!
//! It authenticates with a password, a token or OAuth 2.0; [`AwsSigner`] adds Signature Version 4. The settings come from
//! `config`; clock, tasks, network and allowed addresses come from a [`Context`].

mod address;
pub mod aws_signature;
mod aws_signer;
mod connect;
mod connection;
mod credentials;
mod error;
mod from_files;
mod oauth2;
mod pool;
mod proxy;
mod redirect;
mod tcp;
mod tls;

use std::fmt;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, Waker};

use bytes::Bytes;
use chassis::Context;
use config::sections::client::HttpClient as Settings;
use futures::FutureExt;
use futures::future::poll_fn;
use http::header::{AUTHORIZATION, HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::ext::ReasonPhrase;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use self::address::{Address, basic};
pub use self::aws_signer::{AwsSigner, aws_profile};
use self::connect::{Connector, Route};
use self::connection::Connection;
use self::credentials::Credentials;
pub use self::error::ClientError;
use self::error::{DEADLINE_EXCEEDED, broken_text, reason};
use self::pool::Pool;
use self::proxy::{Proxies, ProxyKind};
use self::redirect::Redirects;
pub use self::tcp::TcpClient;
use self::tls::Tls;

/// What servers are told that asks, unless the request says something else.
const AGENT: &str = concat!("Varve/", env!("CARGO_PKG_VERSION"));

/// How many pieces of an unread body are passed over so that its connection can be used again.
const UNREAD_CHUNKS_MAX: usize = 4;

/// Reaches servers as the settings of one section say. Clones share their connections and tokens.
#[derive(Clone)]
pub struct HttpClient {
    inner: Arc<Inner>,
}

struct Inner {
    credentials: Credentials,
    connector: Connector,
    pool: Arc<Pool>,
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
    reason: Option<ReasonPhrase>,
    body: UnreadBody,
    deadline: Option<Instant>,
}

/// What is still to come of a response.
struct UnreadBody {
    incoming: Incoming,
    /// `None` once the body has ended.
    connection: Option<Connection>,
    /// Where the connection goes then.
    pool: Arc<Pool>,
    server: String,
}

impl HttpClient {
    /// A client for these settings. The files that they name are read when they are needed, and again when they change,
    /// so one that is missing fails requests until it is there.
    ///
    /// # Errors
    /// When the settings ask for what no file can mend, such as a proxy of an unknown kind.
    pub fn new(settings: &Settings, context: &Context) -> Result<Self, ClientError> {
        let client = || {
            let credentials = Credentials::new(settings, context)?;
            let tls = Tls::new(settings.tls_config.as_ref().map(|tls| &tls.0))?;
            let connector = Connector::new(tls, Proxies::new(&settings.into())?, context);
            Ok(Self::from_parts(credentials, connector, context, settings.follow_redirects))
        };
        client().map_err(|why: String| ClientError::new(why))
    }

    fn from_parts(
        credentials: Credentials,
        connector: Connector,
        context: &Context,
        follows_redirects: Option<bool>,
    ) -> Self {
        let pool = Pool::new(context.tasks.clone());
        let follows_redirects = follows_redirects.unwrap_or(true);
        Self { inner: Arc::new(Inner { credentials, connector, pool, follows_redirects }) }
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
            let sent = self.inner.send(&request, redirects.is_elsewhere()).await;
            let response = sent.map_err(|why| redirects.failure(&request.url, why))?;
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
}

impl fmt::Debug for HttpClient {
    /// Without what it proves itself with.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpClient").finish_non_exhaustive()
    }
}

impl Inner {
    /// One request and its answer, whatever that is.
    async fn send(
        &self,
        request: &ClientRequest,
        is_elsewhere: bool,
    ) -> Result<ClientResponse, String> {
        let address = Address::read(&request.url)?;
        let route = self.route(request, &address)?;
        let sent = self.request(request, &route, is_elsewhere).await?;
        let server = match route.unix_socket {
            Some(path) => format!("{path} {}", address.server()),
            None => address.server(),
        };
        loop {
            let idle = poll_fn(|cx| Poll::Ready(self.pool.take(&server, route.tls.as_ref(), cx)));
            let (mut connection, is_reused) = match idle.await {
                Some(connection) => (connection, true),
                // In a box, since it is large and seldom needed.
                None => (self.connector.connect(&route).boxed().await?, false),
            };
            match connection.send(sent.clone()).await {
                Ok(response) => return Ok(self.response(response, connection, server)),
                // The server has closed it in the very moment, which says nothing of the request.
                Err(error) if is_reused && may_repeat(&request.method, &error) => {}
                Err(error) => return Err(broken_text(&error, connection.ends, "EOF")),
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
        Ok(Route { address, unix_socket, proxy, tls })
    }

    /// What is sent, with all that the settings and the protocol add.
    async fn request(
        &self,
        request: &ClientRequest,
        route: &Route<'_>,
        is_elsewhere: bool,
    ) -> Result<Request<Full<Bytes>>, String> {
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
            route.proxy.filter(|proxy| proxy.kind == ProxyKind::Http && !address.is_tls);
        if let Some((name, login)) = passed_on.and_then(|proxy| proxy.login()) {
            headers.insert(name, login);
        }
        let mut sent = Request::new(Full::new(request.body.clone()));
        *sent.method_mut() = request.method.clone();
        *sent.uri_mut() = if passed_on.is_some() { address.absolute() } else { address.path() };
        *sent.headers_mut() = headers;
        Ok(sent)
    }

    fn response(
        &self,
        response: Response<Incoming>,
        connection: Connection,
        server: String,
    ) -> ClientResponse {
        let (mut parts, incoming) = response.into_parts();
        let pool = Arc::clone(&self.pool);
        ClientResponse {
            status: parts.status,
            headers: parts.headers,
            reason: parts.extensions.remove(),
            body: UnreadBody { incoming, connection: Some(connection), pool, server },
            deadline: None,
        }
    }
}

/// Whether a request that got no answer may be sent again: it never left, or doing it twice changes nothing.
fn may_repeat(method: &Method, error: &hyper::Error) -> bool {
    let is_broken = !error.is_parse() && !error.is_user();
    error.is_canceled() || (is_broken && method.is_safe())
}

impl ClientResponse {
    /// The status with its words, as the server has them: `404 Not Found`.
    #[must_use]
    pub fn status_text(&self) -> String {
        format!("{} {}", self.status.as_str(), reason(self.status, self.reason.as_ref()))
    }

    /// The next piece of the body; `None` at its end.
    ///
    /// # Errors
    /// When the connection ends before the body does, or the deadline comes.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, ClientError> {
        let deadline = self.deadline;
        let next = poll_fn(|cx| self.body.poll_chunk(cx));
        match deadline {
            None => next.await,
            Some(deadline) => timeout_at(deadline, next)
                .await
                .unwrap_or_else(|_| Err(ClientError::new(DEADLINE_EXCEEDED))),
        }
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
        let Some(connection) = &mut self.connection else { return Poll::Ready(Ok(None)) };
        let Poll::Ready(chunk) = connection.poll_body(&mut self.incoming, cx) else {
            return Poll::Pending;
        };
        let ends = connection.ends;
        match chunk {
            Some(Ok(bytes)) => Poll::Ready(Ok(Some(bytes))),
            Some(Err(error)) => {
                self.connection = None;
                Poll::Ready(Err(ClientError::new(broken_text(&error, ends, "unexpected EOF"))))
            }
            None => {
                if connection.is_ready(cx)
                    && let Some(connection) = self.connection.take()
                {
                    self.pool.put(std::mem::take(&mut self.server), connection);
                }
                self.connection = None;
                Poll::Ready(Ok(None))
            }
        }
    }
}

impl Drop for UnreadBody {
    /// Saves the connection if the rest of the body is there already, as it is with most errors and redirects.
    fn drop(&mut self) {
        // When the process ends, nobody is left who could use it.
        if Handle::try_current().is_err() {
            return;
        }
        let mut cx = TaskContext::from_waker(Waker::noop());
        for _ in 0..UNREAD_CHUNKS_MAX {
            if !matches!(self.poll_chunk(&mut cx), Poll::Ready(Ok(Some(_)))) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
