//! Connects the retention settings of a process to the archive's record and to that of the ingesters, and serves both.

use std::sync::Arc;
use std::time::Duration;

use archive::store::with_brief_retries;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::Response;
use axum::routing::{get, post};
use chassis::access::Right;
use chassis::audit::AuditDetail;
use chassis::limits::LimitsWatch;
use chassis::routes::AdminScope;
use chassis::{Context, Routes, status};
use compactor::{EarlierRetention, RetentionInEffect, RetentionSummary, StoredRetention};
use config::ConfigFile;
use ingester::{ClusterRetention, Ingester, RawRetention};
use model::calendar::rfc3339;
use model::{Failure, FailureKind, Tier};
use serde::{Deserialize, Serialize};

use crate::config::retention::RetentionFlags;
use crate::wiring::reload::Reloader;

/// Between two checks of the tenants' limits, which are reloaded without a notification.
const LIMITS_INTERVAL: Duration = Duration::from_secs(5);

/// The error of a request to apply nothing.
pub(crate) const NOTHING_PENDING: &str = "no shorter retention is pending; set it on all ingesters and compactors first, \
                                          since a process with a longer setting cancels it";

/// The response of both routes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RetentionStatus {
    /// What applies.
    pub(crate) retention: String,
    pub(crate) pending: Option<PendingStatus>,
}

/// A shorter retention that does not apply yet.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PendingStatus {
    pub(crate) retention: String,
    /// `None` if it waits for a confirmation.
    pub(crate) due: Option<String>,
    /// How much of the archive it deletes at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bytes: Option<u64>,
}

/// The records of a process, and the settings that change them.
#[derive(Debug)]
struct Records {
    stored: StoredRetention,
    flags: RetentionFlags,
    ingester: Option<Arc<Ingester>>,
    limits: LimitsWatch,
}

#[derive(Debug, Clone)]
struct RetentionApi {
    ingester: Arc<Ingester>,
    stored: StoredRetention,
}

/// Passes the settings on to both records, and each record on to the other. The first time, it does so before it returns.
pub(super) fn follow(
    stored: StoredRetention,
    flags: RetentionFlags,
    ingester: Option<Arc<Ingester>>,
    reloader: &Reloader,
    context: &Context,
) {
    let (mut loaded, limits) = (reloader.loaded.clone(), reloader.limits.clone());
    let mut in_effect = stored.in_effect();
    let mut nodes = ingester.as_ref().map(|ingester| ingester.cluster_retention());
    let mut tenants_ms = limits.retention_ms();
    let records = Records { stored, flags, ingester, limits };
    records.configure(&loaded.borrow_and_update().file);
    records.exchange();
    let ticker = context.tasks.ticker();
    let following = async move {
        loop {
            let nodes_changed = async { nodes.as_mut()?.changed().await.ok() };
            let (is_reloaded, is_tick) = tokio::select! {
                Ok(()) = loaded.changed() => (true, false),
                Ok(()) = in_effect.changed() => (false, false),
                Some(()) = nodes_changed => (false, false),
                () = ticker.next(LIMITS_INTERVAL) => (false, true),
            };
            let earlier_ms = std::mem::replace(&mut tenants_ms, records.limits.retention_ms());
            let is_reconfigured = is_reloaded || earlier_ms != tenants_ms;
            if is_reconfigured {
                records.configure(&loaded.borrow_and_update().file);
            }
            if is_reconfigured || !is_tick {
                records.exchange();
            }
        }
    };
    context.tasks.spawn_until_stopping("follow-retention", following);
}

impl Records {
    fn configure(&self, file: &ConfigFile) {
        // A reload refuses a file that is not valid.
        if let Ok(settings) = self.flags.with(file) {
            self.stored.configure(settings.with_tenants(self.limits.retention_ms()));
        }
        if let Some(ingester) = &self.ingester {
            ingester.request_retention(self.flags.of_ingester(file, &self.limits));
        }
    }

    fn exchange(&self) {
        let Some(ingester) = &self.ingester else { return };
        let nodes = *ingester.cluster_retention().borrow();
        self.stored.set_earlier(earlier(nodes));
        let in_effect = self.stored.in_effect().borrow().clone();
        ingester.set_retention(raw_retention(&in_effect));
    }
}

fn earlier(nodes: ClusterRetention) -> EarlierRetention {
    EarlierRetention {
        age_ms: nodes.current.age_ms,
        bytes_max: Some(nodes.current.bytes).filter(|bytes| *bytes > 0),
        honors_config_file: nodes.honors_config_file,
        has_samples: nodes.has_earlier_samples,
    }
}

fn raw_retention(RetentionInEffect { config, is_stored }: &RetentionInEffect) -> RawRetention {
    if !is_stored {
        return RawRetention::default();
    }
    let (age_ms, tenants_ms) = config.retention.longest_raw_ms();
    let [by_series, raw_by_series] =
        [Tier::OneDay, Tier::Raw].map(|tier| config.retention.by_series(tier));
    RawRetention { age_ms, tenants_ms, by_series, raw_by_series, is_final: true }
}

pub(super) fn router(ingester: Arc<Ingester>, stored: StoredRetention) -> Routes {
    Routes::new()
        .route("/api/v1/status/retention", Right::Cluster, get(show))
        .route("/api/v1/cluster/apply-retention", AdminScope::AllData, post(apply))
        .with_state(RetentionApi { ingester, stored })
}

async fn show(State(api): State<RetentionApi>) -> Response {
    // The command retries, and has to get the cause before it times out.
    status::api(with_brief_retries(api.status()).await)
}

async fn apply(State(api): State<RetentionApi>, headers: HeaderMap) -> Response {
    if headers.contains_key(header::ORIGIN) {
        let text = "this admin command is not accepted from a web page; use varve archive retention --apply";
        return status::api_error(&refused(text));
    }
    match api.apply().await {
        Ok(now) => AuditDetail::of(now.retention.replace('\n', "; "), status::api(Ok(now))),
        Err(failure) => status::api_error(&failure),
    }
}

impl RetentionApi {
    async fn status(&self) -> Result<RetentionStatus, Failure> {
        let of_archive = self.stored.summary().await?.as_ref().map(RetentionStatus::of_archive);
        let ClusterRetention { current, pending, .. } = *self.ingester.cluster_retention().borrow();
        let pending = pending.map(|it| PendingStatus {
            retention: it.limits.to_string(),
            due: it.due_ms.map(rfc3339),
            bytes: None,
        });
        Ok(match of_archive {
            Some(status) => RetentionStatus { pending: status.pending.or(pending), ..status },
            None => RetentionStatus { retention: current.to_string(), pending },
        })
    }

    /// The nodes come first, because their disks may be full while the archive is unavailable.
    async fn apply(&self) -> Result<RetentionStatus, Failure> {
        let of_nodes = self.ingester.apply_retention().await;
        let of_archive = match self.stored.summary().await {
            Err(_) if matches!(of_nodes, Ok(Some(_))) => None,
            summary => summary?.filter(|summary| summary.pending.is_some()),
        };
        let retention = match &of_archive {
            Some(summary) => {
                self.stored.apply(summary).await?;
                summary.pending.as_ref().map(|pending| pending.config.to_string())
            }
            None => of_nodes?.map(|pending| pending.limits.to_string()),
        };
        let retention = retention.ok_or_else(|| refused(NOTHING_PENDING))?;
        Ok(RetentionStatus { retention, pending: None })
    }
}

impl RetentionStatus {
    pub(crate) fn of_archive(summary: &RetentionSummary) -> Self {
        let pending = summary.pending.as_ref().map(|pending| PendingStatus {
            retention: pending.config.to_string(),
            due: pending.is_scheduled().then(|| rfc3339(pending.due_ms)),
            bytes: Some(pending.bytes),
        });
        Self { retention: summary.current.to_string(), pending }
    }
}

fn refused(text: &'static str) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-order-refused", text)
}
