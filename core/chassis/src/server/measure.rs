//! Counts and times every request by the route it matched, and every error by its id.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use tokio::time::Instant;

use super::authorize::ServedRoutes;
use crate::listener::ConnectionMetrics;
use crate::status::ERROR_ID;

/// Upper bounds in seconds: from the cost of a cached answer to the longest query allowed.
const SECONDS: [f64; 12] =
    [0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.1, 0.5, 2.0, 10.0, 120.0];

/// What a node counts about its HTTP requests.
#[derive(Debug, Clone)]
pub struct HttpMetrics {
    requests: Family<RequestLabels, Counter>,
    errors: Family<ErrorLabels, Counter>,
    duration: Family<RouteLabels, Histogram, fn() -> Histogram>,
    connections: Family<PortLabels, Gauge>,
    connections_limit: Family<PortLabels, Gauge>,
    closed_at_limit: Family<PortLabels, Counter>,
    pub(super) failed_handshakes: Counter,
    /// 1 while the files that say who may call are as they should be.
    pub(super) files: Gauge,
}

/// What [`measure`] needs.
#[derive(Debug, Clone)]
pub(super) struct MeasuredRoutes {
    pub(super) metrics: HttpMetrics,
    pub(super) served: Arc<ServedRoutes>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    handler: String,
    code: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ErrorLabels {
    handler: String,
    /// An id of ours, never text of the caller's.
    reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabels {
    handler: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PortLabels {
    port: &'static str,
}

impl HttpMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let (requests, errors) = (Family::default(), Family::default());
        let duration: Family<_, _, fn() -> Histogram> =
            Family::new_with_constructor(|| Histogram::new(SECONDS));
        let registry = registry.sub_registry_with_prefix("varve_http");
        registry.register("requests", "HTTP requests by route and status", requests.clone());
        let help = "Failed HTTP requests by route and error ID";
        registry.register("errors", help, errors.clone());
        registry.register_with_unit(
            "request_duration",
            "Time from request headers to response headers, by route",
            Unit::Seconds,
            duration.clone(),
        );
        let (failed_handshakes, files) = (Counter::default(), Gauge::default());
        files.set(1);
        let help = "Connections that failed during the TLS handshake";
        registry.register("failed_handshakes", help, failed_handshakes.clone());
        registry.register(
            "files_last_reload_successful",
            "Whether the last reload of --web.config.file and --web.logins.file was successful",
            files.clone(),
        );
        let (connections, connections_limit) = (Family::default(), Family::default());
        registry.register("connections", "Open client connections, by port", connections.clone());
        let help = "Maximum number of persistent client connections, by port";
        registry.register("connections_limit", help, connections_limit.clone());
        let closed_at_limit = Family::default();
        let help = "Connections that were closed because their port was at its limit";
        registry.register("connections_closed_at_limit", help, closed_at_limit.clone());
        Self {
            requests,
            errors,
            duration,
            connections,
            connections_limit,
            closed_at_limit,
            failed_handshakes,
            files,
        }
    }

    /// The metrics of a `port` that may have `limit` connections.
    pub(super) fn connections(&self, port: &'static str, limit: usize) -> ConnectionMetrics {
        let labels = PortLabels { port };
        self.connections_limit.get_or_create(&labels).set(limit.try_into().unwrap_or(i64::MAX));
        ConnectionMetrics {
            open: self.connections.get_or_create(&labels).clone(),
            closed_at_limit: self.closed_at_limit.get_or_create(&labels).clone(),
        }
    }

    /// Counts an answer by the route that gave it.
    pub(super) fn count(&self, handler: &str, response: &Response) {
        if let Some(id) = response.headers().get(ERROR_ID).and_then(|id| id.to_str().ok()) {
            let labels = ErrorLabels { handler: handler.to_owned(), reason: id.to_owned() };
            self.errors.get_or_create(&labels).inc();
        }
        let labels =
            RequestLabels { handler: handler.to_owned(), code: response.status().as_u16() };
        self.requests.get_or_create(&labels).inc();
    }
}

/// Wraps a route, and has its rights checked: both need to know which one it is, and a layer of its own would cost
/// each request several allocations. The time ends with the answer's head: a streamed body is the client's pace.
pub(super) async fn measure(
    State(MeasuredRoutes { metrics, served }): State<MeasuredRoutes>,
    request: Request,
    next: Next,
) -> Response {
    let route = served.route(&request);
    // Never the path itself: a scanner would make a series of every URL it tries.
    let handler = route.map_or("unknown", |(path, _)| path);
    let begin = Instant::now();
    let response = served.answer(route.map(|(_, access)| access), request, next).await;
    let elapsed_s = begin.elapsed().as_secs_f64();
    metrics.count(handler, &response);
    let labels = RouteLabels { handler: handler.to_owned() };
    metrics.duration.get_or_create(&labels).observe(elapsed_s);
    response
}
