//! What a cluster looks like, and how a person has it change: `varve cluster` asks here.

use std::collections::BTreeMap;

use archive::store::check_url;
use axum::extract::{Path, Query, State};
use axum::http::{Extensions, HeaderMap, header};
use axum::response::Response;
use chassis::audit::AuditDetail;
use chassis::server::check_web_page;
use chassis::telemetry::list;
use chassis::{status, tenant};
use model::{Failure, FailureKind};
use serde::Serialize;

use super::Api;
use crate::control_plane::admin::{AdminCommand, parse_stopped_nodes, remove_lost};
use crate::control_plane::reconciler::audit;

/// What there is at `/api/v1/cluster/{order}`; [`AdminCommand`] says what each does.
const ORDERS: [&str; 10] = [
    "drain",
    "resume",
    "forget",
    "move",
    "transfer-leader",
    "set-replication",
    "split",
    "unsplit",
    "enable",
    "end-drill",
];

/// Those that the node's own pages may give. They lose nothing, and can be taken back.
const PAGE_ORDERS: [&str; 3] = ["drain", "resume", "transfer-leader"];

/// The answer to an order.
#[derive(Debug, Serialize)]
struct Executed {
    /// Whether anything is different now; what was so already needs no change.
    has_changed: bool,
}

/// `GET /api/v1/status/cluster`.
pub(super) async fn overview(State(api): State<Api>, extensions: Extensions) -> Response {
    status::api(Ok(api.status.overview().await.restricted_to(tenant::scope(&extensions))))
}

/// `POST /api/v1/cluster/compare`: what the replicas have of the partitions that this node leads.
pub(super) async fn compare(State(api): State<Api>, headers: HeaderMap) -> Response {
    if let Err(failure) = refuse_pages(&headers) {
        return status::api_error(&failure);
    }
    status::api(Ok(audit::compare_all(&api.partitions.all(), &api.status.meta).await))
}

/// `POST /api/v1/cluster/{order}`.
pub(super) async fn order(
    State(api): State<Api>,
    headers: HeaderMap,
    Path(name): Path<String>,
    Query(parameters): Query<BTreeMap<String, String>>,
) -> Response {
    if let Err(failure) = check_sender(&name, &headers) {
        return status::api_error(&failure);
    }
    match parse_stopped_nodes(&name, &parameters) {
        Ok(Some(nodes)) => {
            let removed = remove_lost(&api.status, &nodes).await;
            let response = status::api(removed.map(|has_changed| Executed { has_changed }));
            return AuditDetail::of(
                format!("permanently stopped nodes {}", list(&nodes)),
                response,
            );
        }
        Ok(None) => {}
        Err(failure) => return status::api_error(&failure),
    }
    let order = AdminCommand::parse(&name, &parameters);
    let order = match order.and_then(|order| order.ok_or_else(|| no_such_order(&name))) {
        Ok(order) => order,
        Err(failure) => return status::api_error(&failure),
    };
    let executed = order.execute(&api.status).await;
    let response = status::api(executed.map(|has_changed| Executed { has_changed }));
    AuditDetail::of(order.to_string(), response)
}

/// `POST /api/v1/cluster/move-archive?url=…`; without a URL, the archive stays where it is.
pub(super) async fn move_archive(
    State(api): State<Api>,
    headers: HeaderMap,
    Query(mut parameters): Query<BTreeMap<String, String>>,
) -> Response {
    if let Err(failure) = refuse_pages(&headers) {
        return status::api_error(&failure);
    }
    let url = parameters.remove("url").filter(|url| !url.is_empty());
    let detail = match &url {
        // A valid URL has no secrets, but an invalid one may.
        Some(url) if check_url(url).is_ok() => format!("to {url}"),
        Some(_) => "to an invalid URL".to_owned(),
        None => "cancel".to_owned(),
    };
    let moved = api.archive.move_archive(url).await;
    AuditDetail::of(detail, status::api(moved.map(|has_changed| Executed { has_changed })))
}

/// `POST /api/v1/cluster/release-archive`.
pub(super) async fn release_archive(State(api): State<Api>, headers: HeaderMap) -> Response {
    if let Err(failure) = refuse_pages(&headers) {
        return status::api_error(&failure);
    }
    status::api(api.archive.release_archive().await.map(|has_changed| Executed { has_changed }))
}

/// Refuses an order from a page of another site, and most orders from any page.
fn check_sender(order: &str, headers: &HeaderMap) -> Result<(), Failure> {
    let is_allowed = PAGE_ORDERS.contains(&order) && check_web_page(headers, None).is_ok();
    if is_allowed { Ok(()) } else { refuse_pages(headers) }
}

/// A browser says where a request comes from. Any page can pass for the node's own by having its name point here, so none
/// may do what cannot be taken back.
fn refuse_pages(headers: &HeaderMap) -> Result<(), Failure> {
    if headers.contains_key(header::ORIGIN) {
        let text = "this admin command is not accepted from this web page; use varve cluster";
        return Err(Failure::new(FailureKind::Invalid, "err-varve-order-refused", text));
    }
    Ok(())
}

fn no_such_order(name: &str) -> Failure {
    let text = format!("unknown command {name:?}; expected one of: {}", ORDERS.join(", "));
    Failure::new(FailureKind::NotFound, "err-varve-no-such-path", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_page_gives_orders_and_only_harmless_ones() {
        for (order, origin, expected) in [
            ("drain", None, true),
            ("drain", Some("http://varve:9009"), true),
            ("drain", Some("http://elsewhere"), false),
            ("forget", None, true),
            ("forget", Some("http://varve:9009"), false),
        ] {
            let origin = origin.map(|origin| (header::ORIGIN, origin));
            let headers = origin.into_iter().chain([(header::HOST, "varve:9009")]);
            let headers = headers.map(|(name, value)| (name, value.parse().unwrap())).collect();
            assert_eq!(check_sender(order, &headers).is_ok(), expected, "{order} {headers:?}");
        }
    }

    #[test]
    fn who_mistypes_an_order_is_told_all_that_there_are() {
        assert_eq!(
            no_such_order("spilt").to_string(),
            "unknown command \"spilt\"; expected one of: drain, resume, forget, move, transfer-leader, \
             set-replication, split, unsplit, enable, end-drill"
        );
        for name in ORDERS.into_iter().filter(|name| *name != "end-drill") {
            // Each is known, and lacks its parameters.
            let refusal = AdminCommand::parse(name, &BTreeMap::new()).unwrap_err().to_string();
            assert!(refusal.starts_with(&format!("{name} needs ")), "{refusal}");
        }
    }
}
