//! How nodes speak to each other: one listener for gRPC, and channels to the listeners of others.
//!
//! ```text
//!  Dialer ── one TCP connection, made when first used, and again when it is lost ──► GrpcServer
//!            pings: a peer that is silently gone is noticed                           routes ─► service
//! ```
//!
//! A service belongs to a role and is mounted with [`mount`]; the server knows none. Frames are
//! bounded here, messages by whoever mounts the service.
//!
//! **Trust.** With [`Certificates`] both sides prove that they belong to the cluster, and all is encrypted. Each
//! request then tells its [`Caller`], whose roles the services look at. Without certificates everybody may
//! do everything, and the listener belongs on a network that only the cluster's nodes reach.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::metrics::counter::Counter;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tonic::Status;
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tower::{Service, ServiceExt};
use tracing::Instrument;

use crate::context::Context;
use crate::listener::{Accepting, ConnectionLimit, ConnectionSlot, Listener, Socket, bind_tcp};
use crate::open_files::OpenFileLimit;
use crate::request::{FailureLog, RequestId, RequestTrace, propagate};
use crate::task::Tasks;

pub mod authority;
pub mod certificates;
mod dialer;
mod draining;
mod failure;
mod identity;
mod keep_alive;
mod suspects;

pub use certificates::Certificates;
pub use dialer::Dialer;
pub use draining::Draining;
pub use failure::{ERROR_ID, denied, describe, failure, status};
pub use identity::{Caller, Identity};
use keep_alive::{ACKNOWLEDGEMENT_TIMEOUT, KeepAlive, SERVER_PING_INTERVAL};
pub use suspects::Suspects;

/// Connections that are served at a time; every other node keeps a handful.
const CONNECTIONS_MAX: usize = 4_096;
/// Calls that one connection may have open; a replicated group keeps one open for as long as it lives.
const STREAMS_MAX: u32 = 8_192;
/// What callers may send on one call, and on one connection, before it has been taken.
const WINDOW_BYTES: (u32, u32) = (4 << 20, 32 << 20);
/// The largest piece that a message is cut into. Larger ones cost fewer system calls, smaller ones let
/// other calls of the connection through sooner.
const FRAME_BYTES_MAX: u32 = 256 << 10;
/// The most bytes of a call's headers.
const HEADER_BYTES_MAX: u32 = 16 << 10;
/// How long a caller may take to prove itself.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long connecting may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Why the server could not start or stop as asked.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is taken, not ours, or not allowed.
    #[error("cannot listen on {address}: {source}; choose another address")]
    Listen {
        /// The address asked for.
        address: SocketAddr,
        /// What the system said.
        source: io::Error,
    },
    /// It is not `host:port`.
    #[error("{address:?} is not an address like node-2:9095")]
    Address {
        /// What was given.
        address: String,
    },
}

/// A listening server for other nodes. Serves until it is drained.
#[derive(Debug)]
pub struct GrpcServer {
    listener: Listener,
    routes: Arc<ArcSwap<Router>>,
    draining: Draining,
}

/// A connection, encrypted if the caller has proven itself.
type Greeted<S> = KeepAlive<Either<S, TlsStream<S>>>;

/// How a server has callers prove that they belong to the cluster.
#[derive(Debug, Clone)]
pub struct MutualTls {
    /// Those of this node, with the authority that has signed the callers'.
    pub certificates: Certificates,
    /// Counts connections that are refused because they prove nothing.
    pub refused: Counter,
}

/// Runs what a connection does beside itself as named tasks.
#[derive(Debug, Clone)]
pub(crate) struct Calls(pub(crate) Tasks);

impl GrpcServer {
    /// Listens at once; until [`GrpcServer::install`], every call gets a retryable error. Without `tls`
    /// everybody is heard.
    ///
    /// # Errors
    /// When the address cannot be listened on.
    pub async fn bind(
        address: SocketAddr,
        tls: Option<MutualTls>,
        context: &Context,
    ) -> Result<Self, Error> {
        let tasks = &context.tasks;
        let server = match &context.network {
            None => bind_tcp(address).and_then(|it| Self::start(it, tls, tasks)),
            Some(network) => {
                network.listen(address).await.and_then(|it| Self::start(it, tls, tasks))
            }
        };
        server.map_err(|source| Error::Listen { address, source })
    }

    fn start<L>(socket: L, tls: Option<MutualTls>, tasks: &Tasks) -> io::Result<Self>
    where
        L: Socket<Stream: AsyncRead + AsyncWrite + Unpin>,
    {
        let starting = || async { refuse(&Status::unavailable("this node is starting")) };
        let routes = Arc::new(ArcSwap::from_pointee(Router::new().fallback(starting)));
        let accepting = Accepting {
            accept_task: "grpc-accept",
            connection_task: "grpc-connection",
            limit: ConnectionLimit::strict(
                CONNECTIONS_MAX.min(OpenFileLimit::current().listener_connections()),
            ),
        };
        let tls = tls.map(Arc::new);
        let tls_to_greet = tls.clone();
        let greet = move |stream| greet(tls_to_greet.clone(), stream);
        let (current, calls) = (Arc::clone(&routes), Calls(tasks.clone()));
        let draining = Draining::default();
        let draining_of_calls = draining.clone();
        let failures = FailureLog::default();
        let serve = move |stream: TokioIo<Greeted<L::Stream>>, _: Arc<ConnectionSlot>| {
            let (current, caller) = (Arc::clone(&current), caller(tls.as_deref(), &stream));
            let draining = draining_of_calls.clone();
            let failures = failures.clone();
            let service = service_fn(move |mut request: Request<Incoming>| {
                request.extensions_mut().insert(caller.clone());
                request.extensions_mut().insert(draining.clone());
                let trace = RequestId::received(request.headers())
                    .map(|id| RequestTrace::start(id, request.uri().path(), Some(&failures)));
                route(Router::clone(&current.load()), request.map(Body::new), trace)
            });
            http2::Builder::new(calls.clone())
                .timer(TokioTimer::new())
                .initial_stream_window_size(WINDOW_BYTES.0)
                .initial_connection_window_size(WINDOW_BYTES.1)
                .max_frame_size(FRAME_BYTES_MAX)
                .max_header_list_size(HEADER_BYTES_MAX)
                .max_concurrent_streams(STREAMS_MAX)
                .keep_alive_interval(SERVER_PING_INTERVAL)
                .keep_alive_timeout(ACKNOWLEDGEMENT_TIMEOUT)
                .serve_connection(stream, service)
        };
        let listener = Listener::start(socket, accepting, tasks, greet, serve)?;
        Ok(Self { listener, routes, draining })
    }

    /// The address that is listened on, with the real port.
    #[must_use]
    pub const fn local_address(&self) -> SocketAddr {
        self.listener.local_address()
    }

    /// Serves `services`, made with [`mount`], from the next call on. What becomes of other calls is theirs to
    /// say; the answer of a plain router means "unimplemented" in gRPC.
    pub fn install(&self, services: Router) {
        self.routes.store(Arc::new(services));
    }

    /// Stops listening and waits until every call has ended, at most `deadline`. Tells whether all
    /// had; the others are cut off.
    pub async fn drain(&self, deadline: Duration) -> bool {
        self.draining.0.cancel();
        self.listener.drain(deadline).await
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Calls {
    fn execute(&self, future: F) {
        let stopping = self.0.stopping();
        self.0.spawn("grpc-call", async move {
            // A connection lives as long as anybody might use it, which a stopping node does not wait for.
            futures::future::select(std::pin::pin!(future), std::pin::pin!(stopping)).await;
        });
    }
}

/// Adds one service to `routes`.
pub fn mount<S>(routes: Router, service: S) -> Router
where
    S: Service<Request, Error = Infallible> + NamedService + Clone + Send + Sync + 'static,
    S::Response: IntoResponse,
    S::Future: Send + 'static,
{
    routes.route_service(&format!("/{}/{{*method}}", S::NAME), service)
}

/// A call with `message` that passes the current request's ID, if there is one, to the other node.
#[must_use]
pub fn traced<T>(message: T) -> tonic::Request<T> {
    let mut headers = HeaderMap::new();
    propagate(&mut headers);
    let mut request = tonic::Request::new(message);
    *request.metadata_mut() = MetadataMap::from_headers(headers);
    request
}

/// Serves a call. Only calls on behalf of a client's request have a `trace`.
async fn route(
    routes: Router,
    request: Request,
    trace: Option<RequestTrace>,
) -> Result<Response, Infallible> {
    let call = routes.oneshot(request);
    let Some(trace) = trace else { return call.await };
    let response = call.instrument(trace.span()).await?;
    Ok(trace.finish(response))
}

/// Lets a caller prove itself, if there is something to prove it with.
async fn greet<S: AsyncRead + AsyncWrite + Unpin>(
    tls: Option<Arc<MutualTls>>,
    stream: S,
) -> io::Result<Greeted<S>> {
    let Some(tls) = tls else { return Ok(KeepAlive::server(Either::Left(stream))) };
    let handshake = tls.certificates.server().accept(stream);
    let shown = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
    let shown = shown.map_err(io::Error::from).flatten();
    // A port probe closes the connection by itself, which is not a refusal.
    let is_refusal =
        |error: &io::Error| matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::TimedOut);
    if shown.as_ref().is_err_and(is_refusal) {
        tls.refused.inc();
    }
    Ok(KeepAlive::server(Either::Right(shown?)))
}

/// Who is at the other end of a connection that was greeted.
fn caller<S>(tls: Option<&MutualTls>, stream: &TokioIo<Greeted<S>>) -> Caller {
    let Some(tls) = tls else { return Caller::ANYBODY };
    tls.certificates.caller(match stream.inner().stream() {
        Either::Left(_) => None,
        Either::Right(stream) => stream.get_ref().1.peer_certificates(),
    })
}

fn refuse(status: &Status) -> Response {
    status.clone().into_http::<Body>()
}

#[cfg(test)]
mod tests;
