//! The routes every node has, and what stands in for the roles' until they are there.

use std::sync::Arc;

use axum::Router;
use axum::extract::{OriginalUri, Request, State};
use axum::http::header::Entry;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header};
use axum::middleware;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{any_service, get};
use model::{Failure, FailureKind};
use serde::Serialize;
use tower::util::MapRequestLayer;
use tower_http::compression::predicate::{
    DefaultPredicate, NotForContentType, Predicate, SizeAbove,
};
use tower_http::compression::{CompressionLayer, CompressionLevel};

use super::authentication::PROBES;
use super::authorize::{ServedRoutes, authorize};
use super::cors::allow_origins;
use super::exposition::ExpositionFormat;
use super::measure::{HttpMetrics, MeasuredRoutes, measure};
use super::prefix::COMPATIBLE;
use super::{Permissions, Reach, log_level, profiles, web_ui};
use crate::access::Right;
use crate::context::Context;
use crate::form::query_string;
use crate::readiness::{Phase, Readiness, Replay};
use crate::routes::{RouteAccess, Routes};
use crate::status;

/// Tells a stopping node from a starting one; Prometheus' own UI looks for it.
const STOPPING: HeaderName = HeaderName::from_static("x-prometheus-stopping");

/// A header of every remote write request, and the remedy when one reaches no route.
const REMOTE_WRITE: &str = "x-prometheus-remote-write-version";
const REMOTE_WRITE_REMEDY: &str =
    "POST remote write to /api/v1/write of a node with the gateway role";

/// Smaller answers are sent as they are, also to clients that take gzip: they fit a few packets, and
/// compressing them would take longer than most queries.
const COMPRESSED_BYTES_MIN: u64 = 16 * 1024;

/// Parquet is compressed already.
const NOT_PARQUET: NotForContentType =
    NotForContentType::const_new("application/vnd.apache.parquet");

const INDEX: &str = "\
Varve, a Prometheus-compatible metrics store

  POST /api/v1/write                 remote write 1.0 and 2.0
  GET  /api/v1/query?query=up        instant query
  GET  /api/v1/query_range           range query
  GET  /api/v1/query_explain         how a query would be evaluated
  GET  /api/v1/query_exemplars       exemplars of a query's series
  POST /api/v1/sql                   SQL query
  GET  /api/v1/format_query          format a query
  GET  /api/v1/labels                label names
  GET  /api/v1/label/NAME/values     label values
  GET  /api/v1/series                series
  GET  /api/v1/metadata              types, units and help of metrics
  POST /api/v1/read                  remote read
  GET  /federate                     newest samples in the text format
  GET  /api/v1/status/tsdb           metrics and labels with the most series
  GET  /api/v1/status/cluster        nodes and partitions
  GET  /api/v1/status/tasks          drains, splits, copies and merges in progress
  GET  /-/ready  /-/healthy          probes
  GET  /-/log-level                  current log level; PUT changes it
  GET  /metrics                      metrics about this node
  GET  /docs/                        the manual

The API is also served below /prometheus. A browser gets pages here.
";

/// Prometheus counts segments of its log here, we partitions.
#[derive(Serialize)]
struct WalReplay {
    min: u64,
    max: u64,
    current: u64,
}

/// Routes while the roles are being built, at the root and wherever [`ready`] will have them: a probe that finds
/// nobody has the node killed, again and again if the start takes long.
pub(super) fn starting(
    context: &Context,
    readiness: &Readiness,
    permissions: &Permissions,
    reach: &Reach,
) -> Router {
    let (routes, table) = management(context, permissions).into_parts();
    let served = Arc::new(ServedRoutes::new(table, reach));
    let routes = routes.fallback(not_yet).with_state(readiness.clone());
    let routes = routes.layer(middleware::from_fn_with_state(served, authorize));
    let below = Router::new().nest(COMPATIBLE, routes.clone());
    let below = match &*reach.prefix {
        "" | COMPATIBLE => below,
        prefix => below.nest(prefix, routes.clone()),
    };
    // Not merged, because the prefix may also be the path of a route.
    below.fallback_service(routes)
}

/// A serving node's `routes`, each of them measured and for those who have its right, behind the prefix and below
/// `/prometheus`. The probes are also at the root, where the chart and the image's health check ask.
pub(super) fn ready(routes: Routes, metrics: &HttpMetrics, reach: &Reach) -> Router {
    let (routes, table) = routes.into_parts();
    let served = Arc::new(ServedRoutes::new(table, reach));
    let measured = MeasuredRoutes { metrics: metrics.clone(), served };
    let routes = routes
        .method_not_allowed_fallback(wrong_method)
        .fallback(not_found)
        // Fast rather than small: an API answer crosses a local network.
        .layer(CompressionLayer::new().quality(CompressionLevel::Fastest).compress_when(
            DefaultPredicate::new().and(SizeAbove::new(COMPRESSED_BYTES_MIN)).and(NOT_PARQUET),
        ))
        .layer(MapRequestLayer::new(keep_named_encodings))
        .layer(middleware::from_fn_with_state(reach.origins.clone(), allow_origins))
        .layer(middleware::from_fn_with_state(measured, measure));
    let prefix = reach.prefix.as_str();
    let below = Router::new().nest(COMPATIBLE, routes.clone());
    if prefix.is_empty() {
        return below.merge(routes);
    }
    let below = if prefix == COMPATIBLE { below } else { below.nest(prefix, routes.clone()) };
    let home = format!("{prefix}/");
    // A nested router serves its root only without the slash.
    let root = Redirect::temporary(prefix);
    let below = below.route(&home, get(async move || root));
    let redirect = async move || Redirect::temporary(&home);
    let below = PROBES
        .into_iter()
        .fold(below, |below, probe| below.route(probe, any_service(routes.clone())));
    let remedy = format!("this node has the route prefix {prefix}: add it to the node's URL");
    let outside = move |OriginalUri(uri): OriginalUri, request: Request| async move {
        no_endpoint(&uri, &request, &remedy)
    };
    below.route("/", get(redirect)).fallback(outside)
}

pub(super) fn management(context: &Context, permissions: &Permissions) -> Routes<Readiness> {
    let metrics = Arc::clone(&context.metrics);
    let show_metrics = move |headers: HeaderMap| {
        let format = ExpositionFormat::negotiate(&headers);
        let text = format.encode(&metrics.lock());
        async move { ([(header::CONTENT_TYPE, format.media_type())], text) }
    };
    let mut routes = Routes::new();
    if let Some(level) = &context.log_level {
        let route = log_level::route(level.clone(), permissions.lifecycle);
        let access = RouteAccess::by_method(Right::Cluster, Right::Admin);
        routes = routes.route("/-/log-level", access, route);
    }
    if let Some(turn) = &permissions.profiles {
        routes = routes.merge(profiles::routes(context, turn));
    }
    if let Some(ui) = &permissions.ui {
        routes = routes.merge(ui.routes.clone().with_state(()));
    }
    let home = permissions.ui.as_ref().map(|ui| ui.home);
    let root = async move |OriginalUri(uri): OriginalUri, headers: HeaderMap| {
        web_ui::root(home, INDEX, uri.path(), &headers)
    };
    routes
        .route("/", RouteAccess::ANY_LOGIN, get(root))
        .route("/-/healthy", RouteAccess::EVERYBODY, get(async || "Varve is healthy.\n"))
        .route("/-/ready", RouteAccess::EVERYBODY, get(is_ready))
        .route("/api/v1/status/walreplay", Right::Cluster, get(replay))
        .route("/metrics", Right::Cluster, get(show_metrics))
}

/// Also while the node starts, which is when somebody wants to know.
async fn replay(State(readiness): State<Readiness>) -> Response {
    let Replay { done, total } = readiness.replay();
    status::api(Ok(WalReplay { min: 0, max: total, current: done }))
}

async fn is_ready(State(readiness): State<Readiness>) -> Response {
    const WARNING_BYTES_MAX: usize = 256;
    match (readiness.phase(), readiness.withheld()) {
        (Phase::Ready, None) => match readiness.worries() {
            None => "Varve is ready.\n".into_response(),
            Some(worry) => {
                let warning = [(status::WARNING, status::printable(&worry, WARNING_BYTES_MAX))];
                (warning, format!("Varve is ready, but {worry}.\n")).into_response()
            }
        },
        (Phase::Ready, Some(reason)) => unready(&Phase::Ready, format!("not ready: {reason}")),
        (phase @ (Phase::Starting { .. } | Phase::Stopping), _) => unready(&phase, phase.text()),
    }
}

pub(super) async fn not_yet(State(readiness): State<Readiness>) -> Response {
    let phase = readiness.phase();
    unready(&phase, phase.text())
}

/// 503 with how far the node is; a sender waits and tries again.
fn unready(phase: &Phase, text: String) -> Response {
    let failure = Failure::new(FailureKind::Unavailable, "err-varve-not-ready", text);
    let mut response = status::text(&failure);
    let is_stopping = if *phase == Phase::Stopping { "true" } else { "false" };
    response.headers_mut().insert(STOPPING, HeaderValue::from_static(is_stopping));
    response
}

async fn not_found(OriginalUri(uri): OriginalUri, request: Request) -> Response {
    let path = request.uri().path();
    let remedy = match path.rfind("/api/v1/").map(|at| path.split_at(at)) {
        _ if request.headers().contains_key(REMOTE_WRITE) => REMOTE_WRITE_REMEDY.to_owned(),
        None | Some(("", _)) => "GET / lists the endpoints".to_owned(),
        Some((base, end)) => format!("if the client appends {end}, remove {base} from its URL"),
    };
    no_endpoint(&uri, &request, &remedy)
}

fn no_endpoint(uri: &Uri, request: &Request, remedy: &str) -> Response {
    if let Some(redirect) = redirect_to_clean_path(uri, request) {
        return redirect;
    }
    let path = uri.path();
    let message = format!("no endpoint at {path}; {remedy}");
    let failure = Failure::new(FailureKind::NotFound, "err-varve-no-such-path", message);
    if path.contains("/api/") { status::api_error(&failure) } else { status::text(&failure) }
}

/// Removes `*` and a refusal of `identity` from `Accept-Encoding`. Prometheus ignores both, but the compression layer would
/// answer 406 to a request that it has already carried out.
fn keep_named_encodings(mut request: Request) -> Request {
    let is_ignored = |entry: &str| {
        let (name, weight) = entry.split_once(';').unwrap_or((entry, ""));
        let is_refused = weight.split_once('=').is_some_and(|(_, q)| q.trim().parse() == Ok(0.0));
        name.trim() == "*" || (is_refused && name.trim().eq_ignore_ascii_case("identity"))
    };
    let Entry::Occupied(mut values) = request.headers_mut().entry(header::ACCEPT_ENCODING) else {
        return request;
    };
    for value in values.iter_mut() {
        let entries = value.to_str().unwrap_or_default().split(',');
        if entries.clone().any(is_ignored) {
            let kept: Vec<&str> = entries.filter(|entry| !is_ignored(entry)).collect();
            *value = HeaderValue::try_from(kept.join(",")).expect("it is part of a valid value");
        }
    }
    request
}

/// Redirects a request whose original `uri` has empty, `.` or `..` segments, as Go's `ServeMux` does. Clients send
/// `//api/v1/query` when the node's URL ends with a slash.
pub fn redirect_to_clean_path(uri: &Uri, request: &Request) -> Option<Response> {
    let path = uri.path();
    if !path.contains("//") && !path.split('/').any(|segment| matches!(segment, "." | "..")) {
        return None;
    }
    let mut segments = Vec::new();
    // To a browser a backslash is a slash, and two of them begin another host's name.
    for segment in path.split(['/', '\\']) {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    let query = query_string(uri, request.extensions());
    let query = query.map(|query| format!("?{}", String::from_utf8_lossy(query)));
    let location = format!("/{}{}", segments.join("/"), query.unwrap_or_default());
    Some(Redirect::temporary(&escape_non_ascii(&location)).into_response())
}

/// Percent-encodes the characters that a redirect cannot have, as Go does.
fn escape_non_ascii(location: &str) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii() { char::from(byte).to_string() } else { format!("%{byte:02X}") }
    };
    location.bytes().map(escape).collect()
}

/// 405; axum adds the `Allow` header.
async fn wrong_method(request: Request) -> Response {
    let is_write = request.headers().contains_key(REMOTE_WRITE);
    let remedy = if is_write { REMOTE_WRITE_REMEDY } else { "see the Allow header" };
    let text = format!("{} is not allowed here; {remedy}", request.method());
    let failure = Failure::new(FailureKind::Unsupported, "err-varve-method-not-allowed", text);
    let mut response = status::text(&failure);
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the targets of HTTP/1 requests arrive encoded.
    #[test]
    fn a_redirect_encodes_the_utf_8_of_its_target() {
        let uri: Uri = "//é?query=é".parse().unwrap();
        let response = redirect_to_clean_path(&uri, &Request::default()).unwrap();
        assert_eq!(response.headers()[header::LOCATION], "/%C3%A9?query=%C3%A9");
    }
}
