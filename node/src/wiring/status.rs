//! `/api/v1/status/…` and `/version` as Prometheus has them: what a node is, how it was started, and how it
//! is.
//!
//! Two of these routes are elsewhere, with those who know: `walreplay` is the server's, since it tells
//! about the start while that lasts, and `tsdb` the querier's, since it asks all ingesters.

mod user_limits;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use chassis::access::Right;
use chassis::routes::RouteAccess;
use chassis::sizing::MachineDefaults;
use chassis::{Context, Routes, process, status};
use compactor::StoredRetention;
use model::calendar::rfc3339;
use model::size::format_size;
use model::time::{format_duration, millis};
use model::{Clock, TenantId, TimestampMs};
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::watch;

use self::user_limits::UserLimitsApi;
use crate::config::Config;
use crate::config::retention::ShownRetention;
use crate::version::VERSION;
use crate::wiring::reload::{LoadedConfig, Reloader};

/// The Prometheus whose API and language a node has.
const PROMETHEUS_VERSION: &str = "3.14.0";

/// What is known when a node starts.
#[derive(Debug)]
pub(crate) struct Status {
    clock: Arc<dyn Clock>,
    started_ms: TimestampMs,
    /// Name and value of every flag.
    flags: BTreeMap<String, String>,
    config: watch::Receiver<LoadedConfig>,
    memory_limit_bytes: i64,
    retention: ShownRetention,
    limits: UserLimitsApi,
    has_ruler: bool,
}

/// Who answers. Grafana and others ask, to choose what they may use: they compare `version` with those of
/// Prometheus that they know, so our own stands in a field that is ours.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Build {
    version: &'static str,
    revision: &'static str,
    branch: &'static str,
    build_user: &'static str,
    build_date: &'static str,
    /// Clients that know Prometheus expect the field.
    go_version: &'static str,
    application: &'static str,
    application_version: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    features: Option<MimirFeatures>,
}

/// Grafana offers its rule editor only if it finds this. Mimir's values are strings.
#[derive(Clone, Copy, Serialize)]
struct MimirFeatures {
    ruler_config_api: &'static str,
}

const BUILD: Build = Build {
    version: PROMETHEUS_VERSION,
    revision: "",
    branch: "",
    build_user: "",
    build_date: "",
    go_version: "",
    application: "Varve",
    application_version: VERSION,
    features: None,
};

/// How a node is. What Prometheus says about Go's runtime is said about the one here.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Runtime {
    start_time: String,
    #[serde(rename = "CWD")]
    folder: PathBuf,
    hostname: String,
    server_time: String,
    reload_config_success: bool,
    last_config_time: String,
    /// A node does not start from damaged storage.
    corruption_count: u64,
    #[serde(rename = "goroutineCount")]
    tasks: usize,
    #[serde(rename = "GOMAXPROCS")]
    workers: usize,
    #[serde(rename = "GOMEMLIMIT")]
    memory_limit_bytes: i64,
    #[serde(rename = "GOGC")]
    garbage_collection: &'static str,
    #[serde(rename = "GODEBUG")]
    debug: &'static str,
    storage_retention: String,
}

/// Something that went wrong while the node runs.
#[derive(Debug, Serialize)]
struct Notification {
    text: &'static str,
    date: String,
    active: bool,
}

impl Status {
    /// The status of a node that starts now with `config`.
    pub(crate) fn new(
        config: &Config,
        reloader: &Reloader,
        stored: &StoredRetention,
        context: &Context,
    ) -> Self {
        let (ingester, clock) = (&config.ingester, Arc::clone(&context.clock));
        let retention = ShownRetention::new(config, stored);
        let mut flags = config.flags.values.clone();
        let machine = MachineDefaults::within(context.memory.limit_bytes());
        let of_machine = [
            ("scrape.held-bytes-max", machine.held_scrapes_bytes),
            ("rules.max-concurrent-evals", machine.rule_evaluations),
        ];
        for (name, default) in config.gateway.size_flags().into_iter().chain(of_machine) {
            if !config.flags.is_given(name) {
                flags.insert(name.to_owned(), default.to_string());
            }
        }
        // For these flags, 0 selects a default that follows the machine.
        for (name, bytes) in [
            ("ingester.memory-limit", ingester.memory_limit_bytes()),
            ("ingester.query-bytes-max", ingester.query_bytes()),
            ("query.memory-bytes-max", config.querier.query_memory_bytes() as u64),
            ("query.total-memory-bytes-max", config.querier.total_memory_bytes() as u64),
        ] {
            if let Some(value) = flags.get_mut(name).filter(|value| *value == "0") {
                *value = bytes.to_string();
            }
        }
        Self {
            started_ms: clock.now_ms(),
            clock,
            flags,
            config: reloader.loaded.clone(),
            // As in Go, the greatest number is no limit.
            memory_limit_bytes: i64::try_from(ingester.memory_limit_bytes()).unwrap_or(i64::MAX),
            limits: UserLimitsApi::new(config, &reloader.limits, retention.clone()),
            retention,
            has_ruler: config.target.evaluates_rules(),
        }
    }

    /// The routes.
    pub(crate) fn router(self) -> Routes {
        let limits = self.limits.clone().router();
        // Without a ruler, Grafana would request routes that this process lacks, and fail to list rules.
        let features = self.has_ruler.then_some(MimirFeatures { ruler_config_api: "true" });
        let build = get(move || async move { status::api(Ok(Build { features, ..BUILD })) });
        Routes::new()
            .route("/version", RouteAccess::ANY_LOGIN, get(async || Json(BUILD)))
            .route("/api/v1/status/buildinfo", RouteAccess::ANY_LOGIN, build)
            .route("/api/v1/status/flags", Right::Cluster, get(flags))
            .route("/api/v1/status/config", Right::Cluster, get(config))
            .route("/api/v1/status/runtimeinfo", Right::Cluster, get(runtime))
            .route("/api/v1/notifications", Right::Cluster, get(notifications))
            .with_state(Arc::new(self))
            .merge(limits)
    }

    fn runtime(&self) -> Runtime {
        let runtime = Handle::current().metrics();
        let config = self.config.borrow();
        let (time, bytes) = self.retention.raw(&TenantId::anonymous());
        Runtime {
            start_time: rfc3339(self.started_ms),
            last_config_time: rfc3339(config.loaded_ms),
            folder: std::env::current_dir().unwrap_or_default(),
            hostname: process::hostname(),
            server_time: rfc3339(self.clock.now_ms()),
            reload_config_success: config.failed_ms.is_none(),
            corruption_count: 0,
            tasks: runtime.num_alive_tasks(),
            workers: runtime.num_workers(),
            memory_limit_bytes: self.memory_limit_bytes,
            garbage_collection: "",
            debug: "",
            storage_retention: retention(time, bytes),
        }
    }
}

async fn flags(State(node): State<Arc<Status>>) -> Response {
    status::api(Ok(&node.flags))
}

async fn config(State(node): State<Arc<Status>>) -> Response {
    let file = Arc::clone(&node.config.borrow().file);
    status::api(Ok(BTreeMap::from([("yaml", file.shown())])))
}

/// What is wrong at the moment.
async fn notifications(State(node): State<Arc<Status>>) -> Response {
    let failed_ms = node.config.borrow().failed_ms;
    let text = "Configuration reload has failed.";
    let failure = failed_ms.map(|ms| Notification { text, date: rfc3339(ms), active: true });
    status::api(Ok(Vec::from_iter(failure)))
}

async fn runtime(State(node): State<Arc<Status>>) -> Response {
    status::api(Ok(node.runtime()))
}

/// `15d or 10GiB`.
fn retention(time: Duration, bytes: u64) -> String {
    let time = format_duration(millis(time));
    match bytes {
        0 => time,
        bytes => format!("{time} or {}", format_size(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_sizes_are_written_as_prometheus_writes_them() {
        assert_eq!(retention(Duration::from_hours(15 * 24), 1_610_612_736), "15d or 1GiB512MiB");
        assert_eq!(retention(Duration::from_hours(36), 0), "1d12h");
    }
}
