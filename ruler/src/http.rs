//! What rules and alerts say over HTTP: `/api/v1/rules`, `/api/v1/alerts` and `/api/v1/alertmanagers` as Prometheus has them,
//! `/config/v1/rules` and `/alerting/api/v1/alerts` as Mimir has them, and Alertmanager's own API.
//!
//! Any process answers for the whole cluster: what holds is in the records that it follows, and how rules are it asks their
//! owners. Of an owner that does not answer the groups are shown all the same, with an unknown health and a warning.

mod alertmanager;
mod alerts;
mod configuration;
mod edit;
pub(crate) mod remote;
mod rules;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use alerting::rule_file::RuleFileOptions;
use axum::Json;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use chassis::access::Right;
use chassis::problems::{ProblemKind, Problems, with_tenants};
use chassis::status::{Success, api_error};
use chassis::{Routes, tenant};
use cluster::records::{Records, RulerLease};
use model::{Failure, FailureKind, TenantId};
use parking_lot::Mutex;
use serde::Serialize;
use tracing::warn;

use crate::alertmanagers::AlertmanagerQueues;
use crate::book::{HeldGroup, RuleBook};
use crate::config::Config;
use crate::dispatch::Dispatcher;
use crate::file_sync::FileInventory;
use crate::kubernetes::ObjectInventory;
use crate::rules::schedule::Schedule;
use crate::rules::status::{GroupStatus, TenantStatus};

/// Longest wait for the records of a process that has just started.
const KNOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// What the API answers from.
#[derive(Debug)]
pub(crate) struct RulesApi {
    pub(crate) config: Arc<Config>,
    pub(crate) problems: Problems,
    pub(crate) records: Arc<dyn Records>,
    pub(crate) lease: Arc<dyn RulerLease>,
    pub(crate) files: FileInventory,
    pub(crate) objects: ObjectInventory,
    pub(crate) rule_options: RuleFileOptions,
    pub(crate) book: RuleBook,
    pub(crate) schedule: Arc<Schedule>,
    pub(crate) alertmanagers: Arc<AlertmanagerQueues>,
    pub(crate) dispatcher: Arc<Dispatcher>,
    /// The ids of the last forwarded POSTs, newest first.
    pub(crate) forwarded_posts: Mutex<VecDeque<u64>>,
}

/// A group with what is known of it.
#[derive(Debug)]
struct ShownGroup {
    held: Arc<HeldGroup>,
    /// `None` if its owner does not answer.
    status: GroupStatus,
}

/// The routes of rules and alerts, and Alertmanager's API.
pub(crate) fn router(api: &Arc<RulesApi>) -> Routes {
    let routes = state_router().merge(edit::router()).merge(configuration::router());
    routes.with_state(Arc::clone(api)).merge(alertmanager::router(&api.dispatcher))
}

/// The routes that show no configuration, and so are open to queriers.
fn state_router() -> Routes<Arc<RulesApi>> {
    Routes::new()
        .route("/api/v1/rules", Right::Read, get(rules::rules))
        .route("/api/v1/alerts", Right::Read, get(alerts::alerts))
        .route("/api/v1/alertmanagers", Right::Cluster, get(alerts::alertmanagers))
}

impl RulesApi {
    /// Whose rules a request is about.
    fn tenant(&self, request: &Request) -> Result<TenantId, Failure> {
        tenant::of(request, self.config.tenancy_enabled)
    }

    /// The groups of a tenant by file and name, and why some of what is shown may be old.
    async fn groups(&self, tenant: &TenantId) -> Result<(Vec<ShownGroup>, Vec<String>), Failure> {
        let mut known = self.book.subscribe();
        let known = known.wait_for(Option::is_some);
        // Whoever saw an empty list would think that there are no rules.
        let has_timed_out = tokio::time::timeout(KNOWN_TIMEOUT, known).await.is_err();
        let held = self.book.of_tenant(tenant).filter(|_| !has_timed_out);
        let held = held.ok_or_else(|| {
            let text = "this node has not loaded the cluster's rules yet; please retry";
            Failure::new(FailureKind::Unavailable, "err-varve-rules-unknown", text)
        })?;
        if held.is_empty() {
            return Ok((vec![], vec![]));
        }
        let own = self.schedule.statuses(tenant);
        let mut status = TenantStatus::ask(own, &*self.lease, tenant).await;
        let is_known = |group: &Arc<HeldGroup>| status.groups.contains_key(&*group.unit);
        if !held.iter().all(is_known)
            && let Err(failure) = status.add_recorded(&*self.records, tenant).await
        {
            warn!(%failure, "alert list is incomplete");
            status.warnings.push(format!("some alerts are unavailable: {failure}"));
        }
        if *tenant == self.config.tenant_of_files() {
            let mut problems = self.problems.current();
            status.warnings.extend(problems.remove(&ProblemKind::RulesWithoutFile));
            status.warnings.extend(problems.remove(&ProblemKind::KubernetesRulesOutdated));
        }
        let undelivered = self.dispatcher.undelivered_of_tenant(tenant, &self.alertmanagers);
        status
            .warnings
            .extend(undelivered.map(|text| with_tenants(text, std::slice::from_ref(tenant))));
        let groups = held.into_iter().map(|held| {
            let status = status.groups.remove(&*held.unit).unwrap_or_default();
            ShownGroup { held, status }
        });
        Ok((groups.collect(), status.warnings))
    }
}

/// Prometheus' JSON around an answer with warnings, or an error.
fn answer<T: Serialize>(answer: Result<(T, Vec<String>), Failure>) -> Response {
    match answer {
        Ok((data, warnings)) => Json(Success::new(data, &warnings)).into_response(),
        Err(failure) => api_error(&failure),
    }
}
