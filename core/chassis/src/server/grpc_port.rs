//! An optional port for the clients of one gRPC API. It shares the API's TLS settings, logins, limits and
//! metrics. Calls between nodes use [`crate::grpc`] instead.
//!
//! ```text
//!  accept ─► TLS ─► HTTP/2 ─► login ─► right ─► route ─► HTTP response ─► gRPC response
//! ```
//!
//! A method is an ordinary route. It reads the request body itself, within its own memory limit, and responds with
//! a success as [`GrpcApi`] describes, or an HTTP error. So authentication and metrics need no second implementation.

mod idle;
mod response;
mod streaming;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use axum::{Router, middleware};
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use model::{Failure, FailureKind};
use tokio::net::{TcpListener, TcpStream};
use tower::ServiceExt;
use tracing::Instrument;

use self::idle::{RunningCall, UntilIdle};
use super::authorize::ServedRoutes;
use super::connection::OpenConnection;
use super::head::HEADERS_BYTES_MAX;
use super::measure::{MeasuredRoutes, measure};
use super::tls::Protocol;
use super::{Config, Shared, connection, connection_limits, routes};
use crate::grpc::Calls;
use crate::listener::{Accepting, ConnectionSlot, Listener, Socket, bind_tcp};
use crate::request::{RequestId, RequestTrace};
use crate::routes::Routes;
use crate::status;

/// Concurrent calls on one connection.
const STREAMS_MAX: u32 = 100;
/// What a client may send on one connection before a route has read it.
const WINDOW_BYTES: u32 = 1 << 20;

/// What a port serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GrpcApi {
    /// OTLP metrics. A method responds with one unframed message.
    Otlp,
    /// Thanos' StoreAPI. A method responds in gRPC's own format, and may stream.
    Thanos,
}

impl GrpcApi {
    /// The name of its port in flags and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Otlp => "otlp",
            Self::Thanos => "thanos",
        }
    }

    /// The gRPC response for that of a route. A stream keeps its `call` running until it ends.
    async fn respond(self, response: Response, call: RunningCall, calls: Calls) -> Response {
        if self == Self::Otlp || !response.status().is_success() {
            return response::from_http(response).await;
        }
        // An error before the first message has only headers.
        if response.headers().contains_key("grpc-status") {
            return response;
        }
        response.map(|body| {
            let (body, task) = streaming::forward(body);
            calls.execute(async move {
                task.await;
                drop(call);
            });
            body
        })
    }
}

/// The listener and its methods.
#[derive(Debug)]
pub(super) struct GrpcPort {
    pub(super) api: GrpcApi,
    pub(super) listener: Listener,
    methods: Arc<ArcSwap<Router>>,
}

impl GrpcPort {
    /// Listens immediately. Calls get `UNAVAILABLE` until [`GrpcPort::install`].
    pub(super) fn bind(
        api: GrpcApi,
        address: SocketAddr,
        config: &Config,
        shared: &Arc<Shared>,
    ) -> io::Result<Self> {
        let starting: Router =
            Router::new().fallback(routes::not_yet).with_state(shared.readiness.clone());
        let methods = Arc::new(ArcSwap::from_pointee(starting));
        let idle = connection_limits(config, api.name(), &shared.metrics);
        let accepting = Accepting {
            accept_task: "api-grpc-accept",
            connection_task: "api-grpc-connection",
            limit: Arc::clone(&idle.limit),
        };
        let tasks = &shared.context.tasks;
        let (greeting, shared) = (Arc::clone(shared), Arc::clone(shared));
        let greet = move |stream: TcpStream| {
            let caller = TcpListener::caller(&stream);
            connection::open(Arc::clone(&greeting), stream, caller, Protocol::Http2)
        };
        let current = Arc::clone(&methods);
        let serve = move |client: TokioIo<OpenConnection<TcpStream>>, slot: Arc<ConnectionSlot>| {
            let OpenConnection { stream, peer, .. } = client.into_inner();
            peer.limit_lifetime(&slot);
            let (reader, writer) = tokio::io::split(stream);
            let reader = UntilIdle::new(reader, idle.clone(), shared.readiness.clone());
            let (activity, calls) = (reader.activity(), Calls(shared.context.tasks.clone()));
            let (shared, current) = (Arc::clone(&shared), Arc::clone(&current));
            let service = service_fn(move |request: Request<Incoming>| {
                let mut request = request.map(Body::new);
                peer.add_to(request.extensions_mut());
                let (shared, methods) = (Arc::clone(&shared), Router::clone(&current.load()));
                let (call, slot) = (activity.begin_call(), Arc::clone(&slot));
                async move {
                    slot.admit().await;
                    let id = RequestId::assign(request.headers());
                    let trace =
                        RequestTrace::start(id, request.uri().path(), Some(&shared.failures));
                    let response = route(&shared, methods, request).instrument(trace.span()).await;
                    let response = trace.finish(response);
                    slot.must_close().then(|| slot.finish());
                    let calls = Calls(shared.context.tasks.clone());
                    Ok::<_, Infallible>(api.respond(response, call, calls).await)
                }
            });
            http2::Builder::new(calls)
                .initial_stream_window_size(WINDOW_BYTES)
                .initial_connection_window_size(WINDOW_BYTES)
                .max_header_list_size(u32::try_from(HEADERS_BYTES_MAX).unwrap_or(u32::MAX))
                .max_concurrent_streams(STREAMS_MAX)
                .serve_connection(TokioIo::new(tokio::io::join(reader, writer)), service)
        };
        let listener = Listener::start(bind_tcp(address)?, accepting, tasks, greet, serve)?;
        Ok(Self { api, listener, methods })
    }

    /// Serves `methods` from the next call on.
    pub(super) fn install(&self, methods: Routes, shared: &Shared) {
        let (methods, table) = methods.into_parts();
        let served = Arc::new(ServedRoutes::new(table, &shared.reach));
        let measured = MeasuredRoutes { metrics: shared.metrics.clone(), served };
        let measured = middleware::from_fn_with_state(measured, measure);
        let api = self.api;
        let unknown = move |uri: Uri| async move { unknown_method(api, &uri) };
        self.methods.store(Arc::new(methods.fallback(unknown).layer(measured)));
    }
}

async fn route(shared: &Shared, methods: Router, mut request: Request) -> Response {
    if let Some(authenticator) = &shared.authenticator
        && let Err(rejection) = authenticator.admit(&mut request).await
    {
        shared.metrics.count("unknown", &rejection);
        return rejection;
    }
    let Ok(response) = methods.oneshot(request).await;
    response
}

fn unknown_method(api: GrpcApi, uri: &Uri) -> Response {
    let served = match api {
        GrpcApi::Otlp => "accepts only metrics",
        GrpcApi::Thanos => "serves only Thanos' Info, Store, Metadata and Exemplars APIs",
    };
    let text = format!("unknown method {:.200}; this port {served}", uri.path());
    status::text(&Failure::new(FailureKind::NotFound, "err-varve-no-such-path", text))
}
