//! The Alertmanagers that `alerting` names: other processes that are notified of the alerts of all rules.
//!
//! ```text
//!  alerts ─► external labels ─► alert_relabel_configs ─┬► those of the entry ─► queue ─► POST /api/v2/alerts
//!                                                      └► …    one queue for each Alertmanager
//! ```
//!
//! A queue drops its oldest alerts when it is full. A request that fails is not repeated: alerts that still fire are sent again
//! soon anyway, and an Alertmanager wants the newest state. A ruler without Alertmanagers sends its alerts through the others
//! ([`outbox`]).

mod client;
mod outbox;
mod queue;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerting::annotations::Annotations;
use alerting::posted_alert::PostedAlert;
use chassis::{Context, jitter};
use cluster::TopologyWatch;
use cluster::records::RulerLease;
use model::calendar::rfc3339;
use model::relabel::{LabelMap, LabelRule, relabel};
use model::{Labels, TenantId};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::watch;

pub use self::client::AlertmanagerClient;
use self::outbox::{Outbox, RelayedAlert};
use self::queue::AlertQueue;
use crate::cluster_view::ClusterView;
use crate::config::Config;
use crate::copies::is_sent_by_copy;
use crate::metrics::RulerMetrics;
use crate::node_files::RulerSettings;
use crate::question::RulerQuestion;
use crate::records::packed::{pack, unpack};

/// Longest wait for the queues when a node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Between two requests for the alerts of rulers without Alertmanagers.
const COLLECT_INTERVAL: Duration = Duration::from_secs(1);

/// The same while there is no such ruler.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// All Alertmanagers of a configuration, as far as they have been found.
#[derive(Debug, Clone, Default)]
pub struct Alertmanagers {
    /// `alerting.alert_relabel_configs`.
    pub relabel: Arc<[LabelRule]>,
    /// In their order.
    pub entries: Vec<AlertmanagerEntry>,
}

/// One of `alerting.alertmanagers`.
#[derive(Debug, Clone)]
pub struct AlertmanagerEntry {
    /// Reaches them.
    pub client: AlertmanagerClient,
    /// `alert_relabel_configs`.
    pub relabel: Arc<[LabelRule]>,
    /// Where each of them takes alerts.
    pub urls: Vec<String>,
    /// The same for those that `relabel_configs` drop.
    pub dropped_urls: Vec<String>,
}

/// An alert as Alertmanagers take it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct SentAlert {
    annotations: Annotations,
    ends_at: String,
    starts_at: String,
    #[serde(rename = "generatorURL")]
    generator_url: String,
    labels: LabelMap,
}

/// The number of an entry, and a URL of it.
type QueueId = (usize, String);

/// Hands alerts over to all of them.
#[derive(Debug)]
pub(crate) struct AlertmanagerQueues {
    config: Arc<Config>,
    context: Context,
    lease: Arc<dyn RulerLease>,
    topology: TopologyWatch,
    settings: watch::Receiver<Arc<RulerSettings>>,
    metrics: Arc<RulerMetrics>,
    found: watch::Receiver<Arc<Alertmanagers>>,
    queues: Mutex<BTreeMap<QueueId, Arc<AlertQueue>>>,
    outbox: Mutex<Outbox>,
}

impl AlertmanagerQueues {
    pub(crate) fn new(
        config: Arc<Config>,
        context: Context,
        cluster: ClusterView,
        settings: watch::Receiver<Arc<RulerSettings>>,
        found: watch::Receiver<Arc<Alertmanagers>>,
        metrics: &Arc<RulerMetrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config,
            context,
            lease: cluster.lease,
            topology: cluster.topology,
            settings,
            metrics: Arc::clone(metrics),
            found,
            queues: Mutex::default(),
            outbox: Mutex::default(),
        })
    }

    /// Those that have been found.
    pub(crate) fn found(&self) -> Arc<Alertmanagers> {
        Arc::clone(&self.found.borrow())
    }

    /// Whether there is any, of this ruler or of one that collects its alerts.
    pub(crate) fn has_any(&self) -> bool {
        self.has_own() || self.outbox.lock().has_collector()
    }

    fn has_own(&self) -> bool {
        !self.queues.lock().is_empty()
    }

    /// The next alerts for a ruler that collects them; `None` if this one sends its alerts itself.
    pub(crate) fn take_outbox(&self) -> Option<Vec<RelayedAlert>> {
        let count = self.config.queue.batch_alerts_max;
        (!self.has_own()).then(|| self.outbox.lock().take(count))
    }

    /// Sends the alerts of rulers that have no Alertmanagers. Never completes.
    pub(crate) async fn collect(self: Arc<Self>) {
        loop {
            let outboxes = self.ask_for_outboxes().await;
            if outboxes.iter().all(Vec::is_empty) {
                jitter::sleep(if outboxes.is_empty() { IDLE_INTERVAL } else { COLLECT_INTERVAL })
                    .await;
            }
            let alerts = outboxes.into_iter().flatten().filter_map(RelayedAlert::into_posted);
            alerts.for_each(|(tenant, alert)| self.send(&tenant, vec![alert]));
        }
    }

    async fn ask_for_outboxes(&self) -> Vec<Vec<RelayedAlert>> {
        if !self.has_own() || !self.lease.is_fresh() {
            return Vec::new();
        }
        let answers = self.lease.ask(pack(&RulerQuestion::Alerts)).await;
        let read = |answer: &[u8]| unpack::<Option<Vec<RelayedAlert>>>(answer).ok().flatten();
        answers.into_iter().filter_map(|(_, answer)| read(&answer.ok()?)).collect()
    }

    /// Whether there is any whose last request did not fail.
    pub(crate) fn is_any_reachable(&self) -> bool {
        self.queues.lock().values().any(|queue| !queue.has_failed())
    }

    /// Has a queue for each Alertmanager. Never completes.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut found = self.found.clone();
        loop {
            let current = Arc::clone(&found.borrow_and_update());
            self.set(&current);
            if found.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    fn set(&self, found: &Alertmanagers) {
        let mut queues = self.queues.lock();
        let is_there = |(entry, url): &QueueId| {
            found.entries.get(*entry).is_some_and(|entry| entry.urls.contains(url))
        };
        queues.retain(|id, queue| {
            let is_there = is_there(id);
            if !is_there {
                queue.close();
                self.metrics.notifications.forget(&id.1);
            }
            is_there
        });
        for (number, entry) in found.entries.iter().enumerate() {
            for url in &entry.urls {
                let queue = queues.entry((number, url.clone())).or_insert_with(|| {
                    AlertQueue::start(url, entry, &self.config, &self.context.tasks, &self.metrics)
                });
                queue.set_entry(entry);
            }
        }
        self.metrics.notifications.show_alertmanagers(queues.len());
    }

    /// Sends alerts to all Alertmanagers. Returns at once.
    pub(crate) fn send(&self, tenant: &TenantId, mut alerts: Vec<PostedAlert>) {
        if self.context.conditions.current().is_copy {
            alerts.retain(|alert| is_sent_by_copy(&alert.labels));
        }
        if alerts.is_empty() || self.topology.current().archive.is_drill {
            return;
        }
        if !self.has_own() {
            self.outbox.lock().push(tenant, alerts, self.config.queue.alerts_max);
            return;
        }
        let (found, settings) = (self.found(), Arc::clone(&self.settings.borrow()));
        let alerts = alerts.into_iter().filter_map(|alert| {
            let mut sent = SentAlert::new(alert, &settings.external_labels);
            relabel(&found.relabel, &mut sent.labels).then_some(sent)
        });
        let alerts: Vec<SentAlert> = alerts.collect();
        for ((entry, _), queue) in &*self.queues.lock() {
            let rules = found.entries.get(*entry).map(|entry| &*entry.relabel).unwrap_or_default();
            let alerts = alerts
                .iter()
                .cloned()
                .filter_map(|mut alert| relabel(rules, &mut alert.labels).then_some(alert));
            queue.push(tenant, alerts.collect());
        }
    }

    /// Waits until everything is sent, but not for long.
    pub(crate) async fn drain(&self) {
        let queues: Vec<_> = self.queues.lock().values().cloned().collect();
        let drained = futures::future::join_all(queues.iter().map(|queue| queue.drained()));
        if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
            let left: usize = queues.iter().map(|queue| queue.left()).sum();
            tracing::warn!(
                left,
                "some alerts were not sent to Alertmanagers before the node stopped"
            );
        }
    }
}

impl SentAlert {
    /// The alert with the external labels that it does not have itself.
    fn new(alert: PostedAlert, external_labels: &Labels) -> Self {
        let labels = external_labels.iter().chain(&alert.labels);
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self {
            annotations: alert.annotations,
            ends_at: rfc3339(alert.ends_at_ms.unwrap_or(alert.updated_at_ms)),
            starts_at: rfc3339(alert.starts_at_ms),
            generator_url: alert.generator_url,
            labels,
        }
    }
}

#[cfg(test)]
mod tests;
