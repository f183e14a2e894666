//! Which roles may call what: the only place that looks at who calls.
//!
//! A node proves with its certificate which roles it plays. What a role has no use for, it may not do either:
//! whoever takes over a gateway can write samples, but neither vote nor read what others wrote.
//!
//! Every call comes by here, and so do the answers. So this is also where refused calls are counted.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use chassis::grpc::{self, Caller};
use cluster::service::RefusalObserver;
use model::failure::FailureCause;
use tonic::{Code, Status};
use tracing::debug;

use crate::metrics::MessageMetrics;

/// Streams that count their refusals by themselves: most of them come in the middle.
const STREAMS: [&str; 4] = [
    "/varve.raft.v1.Raft/Control",
    "/varve.raft.v1.Raft/Append",
    "/varve.raft.v1.Raft/Replicate",
    "/varve.raft.v1.Raft/Install",
];

/// Reports its refusals to a [`RefusalObserver`].
const APPEND_STREAM: &str = "/varve.ingester.v1.Ingester/AppendStream";

/// What tonic says of a message that is too large, compressed, or none.
const UNREADABLE: [Code; 4] =
    [Code::OutOfRange, Code::ResourceExhausted, Code::Internal, Code::Unimplemented];

/// Every method, and the roles that have a use for it.
const TABLE: [(&str, &[&str]); 37] = [
    ("/varve.raft.v1.Raft/Control", &["ingester"]),
    ("/varve.raft.v1.Raft/Append", &["ingester"]),
    ("/varve.raft.v1.Raft/Replicate", &["ingester"]),
    ("/varve.raft.v1.Raft/Kept", &["ingester"]),
    ("/varve.raft.v1.Raft/Install", &["ingester"]),
    // Every role probes the nodes that it fails to reach.
    ("/varve.meta.v1.Meta/Hello", &["gateway", "querier", "ruler", "compactor", "ingester"]),
    ("/varve.meta.v1.Meta/Join", &["ingester"]),
    ("/varve.meta.v1.Meta/Execute", &["ingester"]),
    ("/varve.meta.v1.Meta/Report", &["ingester"]),
    ("/varve.meta.v1.Meta/Overview", &["gateway", "querier", "ruler", "compactor", "ingester"]),
    // The process that accepts an import announces its merge.
    ("/varve.meta.v1.Meta/AnnounceMerge", &["querier", "compactor", "ingester"]),
    ("/varve.meta.v1.Meta/Deletes", &["querier", "ingester"]),
    ("/varve.meta.v1.Meta/DeleteProgress", &["ingester"]),
    ("/varve.ingester.v1.Ingester/Append", &["gateway", "ruler", "ingester"]),
    (APPEND_STREAM, &["gateway", "ruler", "ingester"]),
    ("/varve.ingester.v1.Ingester/Run", &["querier", "ruler", "ingester"]),
    ("/varve.ingester.v1.Ingester/Ask", &["querier", "ruler", "ingester"]),
    (
        "/varve.ingester.v1.Ingester/Locate",
        &["gateway", "querier", "ruler", "compactor", "ingester"],
    ),
    (
        "/varve.ingester.v1.Ingester/Watch",
        &["gateway", "querier", "ruler", "compactor", "ingester"],
    ),
    ("/varve.archive.v1.Archive/Read", &["querier", "ruler", "compactor", "ingester"]),
    ("/varve.archive.v1.Archive/List", &["querier", "ruler", "compactor", "ingester"]),
    ("/varve.archive.v1.Archive/Stage", &["ingester"]),
    ("/varve.scrapers.v1.Scrapers/Enlist", &["gateway"]),
    ("/varve.scrapers.v1.Scrapers/Ask", &["gateway", "querier"]),
    ("/varve.records.v1.Records/Read", &["ruler"]),
    ("/varve.records.v1.Records/Write", &["ruler"]),
    ("/varve.records.v1.Records/Follow", &["ruler"]),
    ("/varve.records.v1.Records/Lease", &["ruler"]),
    // Where people send their queries, they look for rules, too.
    ("/varve.records.v1.Records/Ask", &["ruler", "querier"]),
    ("/varve.records.v1.Records/ReadUsage", &["ruler", "querier"]),
    ("/varve.records.v1.Records/WriteUsage", &["ruler", "querier"]),
    ("/varve.ha_pairs.v1.HaPairs/Report", &["gateway"]),
    ("/varve.ha_pairs.v1.HaPairs/List", &["gateway"]),
    ("/varve.ha_pairs.v1.HaPairs/Compare", &["gateway"]),
    ("/varve.ingester.v1.Querier/RunShard", &["querier", "ruler"]),
    ("/varve.ingester.v1.Querier/RegisterQuerier", &["querier"]),
    ("/varve.ingester.v1.Querier/ListQueriers", &["querier", "ruler"]),
];

/// Has `services` hear only those whose roles have a use for the method. Everybody else is refused before
/// anything is read, and counted.
pub(crate) fn guard(services: Router, metrics: &MessageMetrics) -> Router {
    // A node that has just started serves one after the other.
    let absent = || async { Status::unavailable("this node is starting").into_http::<Body>() };
    let check = middleware::from_fn_with_state(metrics.clone(), check);
    services.fallback(absent).layer(check)
}

async fn check(State(metrics): State<MessageMetrics>, request: Request, next: Next) -> Response {
    let method = request.uri().path();
    let Some((_, wanted)) = TABLE.iter().find(|(known, _)| *known == method) else {
        metrics.refused("unknown_method");
        return Status::unimplemented("no such method on this node").into_http::<Body>();
    };
    let caller = request.extensions().get::<Caller>();
    if caller.is_some_and(|caller| wanted.iter().any(|role| caller.may_be(role))) {
        let is_stream = STREAMS.contains(&method);
        let answer = next.run(observe_refusals(request, &metrics)).await;
        // A stream that is compressed never begins.
        let is_counted = |said: &&Status| !is_stream || said.code() == Code::Unimplemented;
        let refusal = answer.extensions().get::<Status>().filter(is_counted);
        if let Some(reason) = refusal.and_then(reason_of) {
            metrics.refused(reason);
        }
        return answer;
    }
    let denied = denial(method, wanted, caller.map_or(&[], Caller::roles));
    debug!(%denied, "rejected a call");
    metrics.refused("role");
    grpc::denied(denied).into_http::<Body>()
}

/// Counts the refused frames of a stream like refused calls.
fn observe_refusals(mut request: Request, metrics: &MessageMetrics) -> Request {
    if request.uri().path() == APPEND_STREAM {
        let metrics = metrics.clone();
        request.extensions_mut().insert(RefusalObserver(Arc::new(move |refusal: &Status| {
            if let Some(reason) = reason_of(refusal) {
                metrics.refused(reason);
            }
        })));
    }
    request
}

/// The `reason` label of a refused call. `None` if the call was accepted, even if it failed later.
fn reason_of(refusal: &Status) -> Option<&'static str> {
    const REASONS: [(FailureCause, &str); 6] = [
        (FailureCause::ForeignCluster, "other_cluster"),
        (FailureCause::StaleRoutes, "stale_routes"),
        (FailureCause::NotTakenIn, "not_taken_in"),
        (FailureCause::BadFrame, "malformed"),
        (FailureCause::MalformedCall, "malformed"),
        (FailureCause::NewerCall, "malformed"),
    ];
    let Some(failure) = grpc::failure(refusal) else {
        // tonic returns these codes before the call reaches the service.
        return UNREADABLE.contains(&refusal.code()).then_some("unreadable");
    };
    REASONS.into_iter().find(|(cause, _)| failure.is(*cause)).map(|(_, reason)| reason)
}

fn denial(method: &str, wanted: &[&str], shown: &[String]) -> String {
    let shown = if shown.is_empty() { "no role here".to_owned() } else { shown.join(", ") };
    format!(
        "{method} is for {}, and the caller's certificate is for {shown}; create a new one with `varve cluster \
         certificates`",
        wanted.join(", ")
    )
}

#[cfg(test)]
mod tests;
