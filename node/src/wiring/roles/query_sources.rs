//! Connects the querier of this process to the configured sources and evaluation interval, and serves `/api/v1/status/sources`.

use axum::extract::Request;
use axum::routing::get;
use chassis::access::Right;
use chassis::{Context, Routes, status, tenant};
use discovery::Discovery;
use querier::Querier;
use sources::SourcesStatus;

use crate::wiring::reload::Reloader;

/// Starts the sources, and returns their route. Call this before `querier` evaluates anything.
pub(super) fn connect(
    querier: &Querier,
    reloader: &Reloader,
    cluster_id: String,
    discovery: Discovery,
    tenancy_enabled: bool,
    context: &Context,
) -> Routes {
    let loaded = reloader.loaded.clone();
    querier.follow_evaluation_interval(move || loaded.borrow().file.evaluation_interval_ms());
    let sources = reloader.sources.clone();
    sources.start(cluster_id, discovery, context);
    sources.start_probes(context);
    querier.read_from(sources.clone());
    let list = move |request: Request| {
        let tenants = tenant::all_of(&request, tenancy_enabled);
        std::future::ready(status::api(
            tenants.map(|tenants| SourcesStatus::new(&sources, &tenants)),
        ))
    };
    Routes::new().route("/api/v1/status/sources", Right::Read, get(list))
}
