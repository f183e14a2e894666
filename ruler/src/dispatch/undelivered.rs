//! Reports tenants whose notifications reach nobody, as a problem of this process. A tenant without receivers never falls back
//! to those of another tenant.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerting::config::AlertmanagerConfig;
use alerting::outage::is_watchdog;
use chassis::blocking;
use chassis::problems::{ProblemKind, with_tenants};
use model::TenantId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Dispatcher;
use crate::alertmanagers::AlertmanagerQueues;

/// Between two checks.
const INTERVAL: Duration = Duration::from_secs(2);

/// Added to the time for which a failure counts, for flushes that are late.
const MARGIN: Duration = Duration::from_secs(60);

/// The problem of a tenant other than the operator's.
const TENANT_UNDELIVERED: &str = "alerts of a tenant fire, but its receivers are missing or failing, and \
    --alertmanager.config-file applies only to --rules.tenant; upload a configuration for the tenant, or use an external Alertmanager";

/// The integrations whose last notification failed, as `receiver/webhook[0]`, each with the time until which that counts.
#[derive(Debug, Default)]
pub(super) struct FailedIntegrations(Mutex<BTreeMap<String, Instant>>);

impl FailedIntegrations {
    /// A notification is retried every `group_interval`. If it no longer is, nothing is left to deliver.
    pub(super) fn fail(&self, integration: &str, group_interval: Duration) {
        let (now, mut failed) = (Instant::now(), self.0.lock());
        failed.retain(|_, until| *until > now);
        failed.insert(integration.to_owned(), now + group_interval * 2 + MARGIN);
    }

    pub(super) fn succeed(&self, integration: &str) {
        self.0.lock().remove(integration);
    }

    /// The first failed integration that `config` still has.
    fn first(&self, config: &AlertmanagerConfig) -> Option<String> {
        let now = Instant::now();
        let mut failed = self.0.lock();
        failed.retain(|name, until| *until > now && has_integration(config, name));
        failed.keys().next().cloned()
    }
}

fn has_integration(config: &AlertmanagerConfig, name: &str) -> bool {
    let Some((receiver, key)) = name.rsplit_once('/') else { return false };
    let receiver = config.receivers.iter().find(|it| it.name == receiver);
    receiver.is_some_and(|it| (0..it.integrations.len()).any(|at| it.integration_key(at) == key))
}

impl Dispatcher {
    /// Sets and clears the problem. Never completes.
    pub(crate) async fn report_undelivered(
        self: Arc<Self>,
        alertmanagers: Arc<AlertmanagerQueues>,
    ) {
        // The files are checked separately, so that a hanging mount does not hide failing notifications.
        let unreadable = Mutex::new(None);
        let check_files = async {
            loop {
                self.context.tasks.ticker().next(INTERVAL).await;
                let found = self.unreadable_secret().await;
                *unreadable.lock() = found;
            }
        };
        tokio::join!(check_files, self.follow_deliveries(&alertmanagers, &unreadable));
    }

    async fn follow_deliveries(
        &self,
        alertmanagers: &AlertmanagerQueues,
        unreadable_secret: &Mutex<Option<String>>,
    ) {
        let problem = self.context.problems.handle(ProblemKind::NotificationsUndelivered);
        loop {
            self.context.tasks.ticker().next(INTERVAL).await;
            let unreadable = unreadable_secret.lock().clone();
            let own = self.undelivered_of_operator(alertmanagers).or(unreadable);
            let mut others: Vec<TenantId> =
                self.store.tenants().iter().map(|it| it.id.clone()).collect();
            others.retain(|id| self.undelivered_of_tenant(id, alertmanagers).is_some());
            let others = (!others.is_empty()).then(|| with_tenants(TENANT_UNDELIVERED, &others));
            problem.report(match (own, others) {
                // The limit keeps the message from being abridged, which could separate the names from their marker.
                (Some(own), Some(others)) => Some(format!("{own:.200}; also, {others}")),
                (own, others) => own.or(others),
            });
        }
    }

    /// A warning if the alerts of a tenant other than the operator's reach nobody.
    pub(crate) fn undelivered_of_tenant(
        &self,
        id: &TenantId,
        alertmanagers: &AlertmanagerQueues,
    ) -> Option<&'static str> {
        let is_sent_elsewhere = match self.settings.borrow().has_alertmanagers {
            true => alertmanagers.is_any_reachable(),
            false => alertmanagers.has_any(),
        };
        if is_sent_elsewhere || *id == self.config.tenant_of_files() {
            return None;
        }
        let tenant = self.store.tenant(id);
        let fence = self.fence(id);
        let alerts = tenant.alerts.read();
        let config = &alerts.routing.config;
        let is_failing = fence.is_some() && tenant.failed.first(config).is_some();
        if !is_failing && config.receivers.iter().any(|it| !it.integrations.is_empty()) {
            return None;
        }
        let now_ms = self.now_ms();
        let is_any_firing = alerts.alerts().any(|held| !held.alert.is_resolved_at(now_ms));
        is_any_firing.then_some(TENANT_UNDELIVERED)
    }

    /// Secrets are read for each notification, so a missing file would otherwise show only when an alert fires.
    async fn unreadable_secret(&self) -> Option<String> {
        let file = self.settings.borrow().alertmanager_file.clone();
        let file = file.filter(|file| !file.secret_files.is_empty())?;
        let find = move || {
            file.secret_files.iter().find_map(|(receiver, secret)| {
                let error = secret.check().err()?;
                Some(format!(
                    "receiver {receiver:?} cannot send notifications: {error}; provide the file"
                ))
            })
        };
        blocking::run(find).await.ok().flatten()
    }

    fn undelivered_of_operator(&self, alertmanagers: &AlertmanagerQueues) -> Option<String> {
        let settings = Arc::clone(&self.settings.borrow());
        let id = self.config.tenant_of_files();
        let tenant = self.store.tenant(&id);
        let fence = self.fence(&id);
        let alerts = tenant.alerts.read();
        if let Some(integration) = fence.and_then(|_| tenant.failed.first(&alerts.routing.config)) {
            return Some(format!(
                "notifications to {integration} fail; correct the receiver's error, which is in the log of this node"
            ));
        }
        let now_ms = self.now_ms();
        let is_configured = !alerts.routing.record.is_unconfigured();
        let has_receivers = match is_configured {
            true => alerts.routing.config.receivers.iter().any(|it| !it.integrations.is_empty()),
            // It is about to be applied.
            false => settings.alertmanager_file.is_some(),
        };
        let message = match settings.has_alertmanagers {
            true if alertmanagers.is_any_reachable() => return None,
            true => {
                "alerts fire, but no Alertmanager of the section alerting accepts them; see /api/v1/alertmanagers and the \
                 log of this node"
            }
            false if has_receivers || alertmanagers.has_any() => return None,
            false if is_configured => {
                "alerts fire, but no receiver of the Alertmanager configuration has an integration; check that the file is \
                 complete"
            }
            false => {
                "alerts fire, but no notifications are configured; set --alertmanager.config-file, or list Alertmanagers in \
                 the section alerting"
            }
        };
        // The bundled watchdog always fires, also for users who want no notifications.
        let is_any_firing = alerts.alerts().any(|held| {
            !held.alert.is_resolved_at(now_ms)
                && (settings.has_alertmanagers || !is_watchdog(&held.alert.labels))
        });
        is_any_firing.then(|| message.to_owned())
    }
}
