//! How requests reach a bucket: the connections under `object_store`, over the TLS library that all of Varve uses.
//!
//! `object_store` would bring `reqwest`, and with it a second TLS library. All that it needs of a client is here:
//! HTTP/1.1, since stores spread load over connections, kept open between requests, and with a limit for whatever can
//! take long. Trying again is left to `object_store`, which knows what may be repeated.
//!
//! Proxies of the environment are not used: buckets are reached directly.

use std::error::Error as StdError;
use std::io::{self, IoSlice};
use std::iter::successors;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt as _};
use http::Uri;
use http_body_util::{BodyExt, StreamBody};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector as TcpConnector};
use hyper_util::client::legacy::{Client, Error as ClientError};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tower::{Service, ServiceExt};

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

/// Makes clients that trust certain authorities.
#[derive(Debug, Clone)]
pub(super) struct Connections {
    trust: Option<Arc<ClientConfig>>,
}

/// Sends requests over connections that it keeps.
#[derive(Debug)]
struct Requests(Client<Dial, HttpRequestBody>);

/// Connects to a server.
#[derive(Clone)]
struct Dial {
    tcp: TcpConnector,
    tls: Option<TlsConnector>,
    /// Whether anything may go over the wire that others can read.
    may_be_plain: bool,
}

/// A connection, encrypted or not.
struct Wire(Pin<Box<dyn Duplex>>);

/// An error behind another.
type Cause<'a> = &'a (dyn StdError + 'static);

/// Bytes both ways.
trait Duplex: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Duplex for T {}

impl Connections {
    /// Without `trust`, only servers that speak plain HTTP can be reached.
    pub(super) const fn new(trust: Option<Arc<ClientConfig>>) -> Self {
        Self { trust }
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
        let dial = Dial { tcp, tls, may_be_plain: allowed.as_deref() == Some("true") };
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(dial);
        Ok(HttpClient::new(Requests(client)))
    }
}

#[async_trait]
impl HttpService for Requests {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let upload = request.body().content_length() as u64 / UPLOAD_BYTES_PER_SECOND_MIN;
        let limit = ANSWER_TIMEOUT + Duration::from_secs(upload);
        let answer = timeout(limit, self.0.request(request)).await.map_err(|_| silent(limit))?;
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
        Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)))
    }
}

/// What `object_store` does about a failure depends on its kind: a request that never left is always sent again, one
/// that may have arrived only if that does no harm. Creating an object is not: whoever creates has to look.
fn failed(error: ClientError) -> HttpError {
    let causes = successors(Some(&error as Cause<'_>), |error| cause(*error));
    let is_for_good = |cause: Cause<'_>| {
        // A certificate of somebody else's, or an address that may not be used.
        cause.downcast_ref::<io::Error>().is_some_and(|cause| {
            matches!(cause.kind(), io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput)
        })
    };
    let kind = match error.is_connect() {
        true if causes.clone().any(is_for_good) => HttpErrorKind::Unknown,
        true => HttpErrorKind::Connect,
        false => HttpErrorKind::Interrupted,
    };
    // The first of them says no more than that there was an error.
    let text = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
    HttpError::new(kind, io::Error::other(text))
}

fn cause(error: Cause<'_>) -> Option<Cause<'_>> {
    error.source()
}

fn silent(limit: Duration) -> HttpError {
    let text = format!("no answer within {} s", limit.as_secs());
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
        let tcp = self.tcp.oneshot(uri).await.map_err(io::Error::other)?.into_inner();
        if is_plain {
            return Ok(TokioIo::new(Wire(Box::pin(tcp))));
        }
        let tls = self.tls.ok_or_else(|| {
            let text = "this system knows no certificate authorities; install the package ca-certificates, or set \
                        --archive.ca-file";
            io::Error::new(io::ErrorKind::InvalidInput, text)
        })?;
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        Ok(TokioIo::new(Wire(Box::pin(tls.connect(name, tcp).await?))))
    }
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
        Connected::new()
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.0.as_mut().poll_read(context, buffer)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.as_mut().poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.as_mut().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.as_mut().poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.as_mut().poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }
}
