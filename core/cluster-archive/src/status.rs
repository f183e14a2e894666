//! What a process tells about its archive: `GET /api/v1/status/archive`, and the metric that alerts look at.

use std::sync::Arc;
use std::time::Duration;

use archive::store::{ArchiveStore, with_brief_retries};
use axum::response::Response;
use axum::routing::get;
use chassis::access::Right;
use chassis::{Routes, jitter, status};
use model::failure::FailureCause;
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use serde::Serialize;
use serde_json::{Map, Value};
use tokio::time::timeout;

use crate::ArchiveNode;

/// Between two checks of a store that works.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// The same while the archive is idle.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// Between two checks of a store that fails. A single failure must end before it counts as a problem.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Requests to a bucket end by themselves, but those to a mounted folder may not.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether a process uses its archive. Clones are the same.
#[derive(Debug, Clone)]
pub struct ArchiveStatus {
    shown: Arc<Mutex<Shown>>,
    up: Family<Reason, Gauge>,
    /// Why the store fails since it was opened, in a process without an ingester.
    store_failure: Arc<Mutex<Option<Failure>>>,
}

/// The same, with what the archive does not get from this process.
#[derive(Debug, Serialize)]
struct Answer {
    #[serde(flatten)]
    shown: Shown,
    #[serde(flatten)]
    of_ingester: Map<String, Value>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Shown {
    archive: String,
    state: ArchiveState,
    /// Why it is not in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_id: Option<&'static str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ArchiveState {
    /// The cluster has none.
    None,
    /// The store has not answered yet.
    Joining,
    /// Samples go there, and queries read it.
    Used,
    /// Queries read it, and no more samples go there: it is in the folder of one of several nodes, or this process
    /// belongs to a copy of the cluster.
    ReadOnly,
    /// It is not this cluster's, or not safe. Nobody asks it again before the next start, or a move.
    Refused,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Reason {
    /// An error's id, or nothing.
    reason: &'static str,
}

impl ArchiveStatus {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let up = Family::<Reason, Gauge>::default();
        registry.sub_registry_with_prefix("varve_archive").register(
            "up",
            "1 if the node uses its archive, 0 if not, with the error's id as the reason",
            up.clone(),
        );
        let (archive, state) = (String::new(), ArchiveState::Joining);
        let shown = Shown { archive, state, error: None, error_id: None };
        Self { shown: Arc::new(Mutex::new(shown)), up, store_failure: Arc::default() }
    }

    pub(crate) fn router(&self, ingester: Option<Arc<ArchiveNode>>) -> Routes {
        let shown = Arc::clone(&self.shown);
        let show = async move || -> Response {
            let of_ingester = ingester.as_ref().map(|it| it.writer.status()).unwrap_or_default();
            status::api(Ok(Answer { shown: shown.lock().clone(), of_ingester }))
        };
        Routes::new().route("/api/v1/status/archive", Right::Cluster, get(show))
    }

    /// Why this process cannot use the archive, if so.
    #[must_use]
    pub fn failure(&self) -> Option<Failure> {
        let shown = self.shown.lock();
        let is_unused = matches!(shown.state, ArchiveState::Joining | ArchiveState::Refused);
        let own = shown.error_id.zip(shown.error.clone()).filter(|_| is_unused);
        own.map(|(id, text)| Failure::new(FailureKind::Unavailable, id, text))
            .or_else(|| self.store_failure.lock().clone())
    }

    /// Keeps [`Self::failure`] up to date for a store that is in use. It never ends.
    ///
    /// Hand-over does that in an ingester. Other processes have their own credentials and network, and may not send a
    /// request for days.
    pub(crate) async fn watch(&self, store: &ArchiveStore) {
        loop {
            let check = with_brief_retries(store.check_is_there());
            let failure = match timeout(CHECK_TIMEOUT, check).await {
                Ok(checked) => checked.err().map(Failure::from),
                Err(_) => Some(Failure::new(
                    FailureKind::Unavailable,
                    FailureCause::ArchiveAway.id(),
                    format!("the archive {store} does not respond"),
                )),
            };
            let (pause, longest) = match failure {
                Some(_) => (RECHECK_INTERVAL, Duration::ZERO),
                None => (CHECK_INTERVAL, IDLE_CHECK_INTERVAL),
            };
            *self.store_failure.lock() = failure;
            store.pause(jitter::sleep(pause), longest).await;
        }
    }

    /// Notes how the archive is, and where.
    pub(crate) fn note(&self, archive: &str, state: ArchiveState, failure: Option<Failure>) {
        let reason = failure.as_ref().map_or("", |failure| failure.id);
        *self.store_failure.lock() = None;
        self.up.clear();
        if state != ArchiveState::None {
            self.up.get_or_create(&Reason { reason }).set(i64::from(state == ArchiveState::Used));
        }
        *self.shown.lock() = Shown {
            archive: archive.to_owned(),
            state,
            error_id: failure.as_ref().map(|failure| failure.id),
            error: failure.map(|failure| failure.message.into_owned()),
        };
    }
}
