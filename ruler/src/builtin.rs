//! Built-in alerts: the problems of the cluster's nodes, as alerts of the operator's tenant. They need no stored sample, and
//! no record either.
//!
//! ```text
//!  problems of nodes ─► every ruler ─┬► its copy of the tenant's alerts ─► receivers, if it owns the tenant or has no lease
//!                                    └► the Alertmanagers of `alerting`
//! ```
//!
//! They are also recorded when that is possible, so that they are resolved even if rulers restart or the tenant gets another
//! owner. The owner records alerts and their ends; other rulers record those that they have sent without a lease.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alerting::alert::{ALERT_NAME, Alert, AlertState};
use alerting::posted_alert::{Fingerprint, PostedAlert};
use chassis::Context;
use chassis::access::Scope;
use chassis::problems::{ProblemKind, restrict_tenants};
use cluster::clock::ClockVerdict;
use cluster::records::RulerLease;
use model::{Labels, TenantId, TimestampMs};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::alertmanagers::AlertmanagerQueues;
use crate::config::Config;
use crate::copies::CONTESTED;
use crate::dispatch::{BuiltinUpdate, Dispatcher};
use crate::node_files::RulerSettings;

/// Between two looks at the problems.
const INTERVAL: Duration = Duration::from_secs(1);

/// How long an alert keeps firing after its problem has gone. Memory goes above and below its limit.
const KEEP_FIRING: Duration = Duration::from_secs(10);

/// How long a removed node may run without an alert. Every removal leaves it running until somebody stops it.
const FORGOTTEN_DELAY: Duration = Duration::from_secs(5 * 60);

/// How long after its start a process resolves only its own alerts: roles take a while to notice their problems again.
const SETTLE_TIME: Duration = Duration::from_secs(60);

/// How often the tenant's owner checks the records while its alerts do not change. Other rulers may have added some.
const RECORDS_INTERVAL: Duration = Duration::from_secs(15);

/// Longest wait for the records.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(2);

/// The path of the runbooks, both in the repository and below the external URL.
const RUNBOOKS: &str = "docs/operations/runbooks.md";

/// The alert that reports a kind of problem.
#[derive(Debug)]
struct Definition {
    kind: ProblemKind,
    name: &'static str,
    severity: &'static str,
    summary: &'static str,
}

/// Problems that stop notifications have none: it would not be delivered either.
const DEFINITIONS: [Definition; 20] = [
    Definition {
        kind: ProblemKind::WritesRefused,
        name: "VarveWritesRefused",
        severity: "critical",
        summary: "Varve refuses writes.",
    },
    Definition {
        kind: ProblemKind::QuorumLost,
        name: "VarveQuorumLost",
        severity: "critical",
        summary: "Varve has lost its quorum.",
    },
    Definition {
        kind: ProblemKind::NodeForgotten,
        name: "VarveNodeForgotten",
        severity: "warning",
        summary: "A node that was removed from the cluster is still running.",
    },
    Definition {
        kind: ProblemKind::NodeUnfit,
        name: "VarveNodeUnfit",
        severity: "warning",
        summary: "A node or a link between nodes is faulty, so other nodes do the work.",
    },
    Definition {
        kind: ProblemKind::ArchiveFailing,
        name: "VarveArchiveFailing",
        severity: "warning",
        summary: "Varve cannot use its archive.",
    },
    Definition {
        kind: ProblemKind::ArchivePaused,
        name: "VarveArchivePaused",
        severity: "warning",
        summary: "Archiving is paused, and samples accumulate on the nodes.",
    },
    Definition {
        kind: ProblemKind::ArchiveIncomplete,
        name: "VarveArchiveIncomplete",
        severity: "critical",
        summary: "Data is missing from the archive.",
    },
    Definition {
        kind: ProblemKind::ArchiveContested,
        name: CONTESTED,
        severity: "critical",
        summary: "Another cluster with the same id uses the archive.",
    },
    Definition {
        kind: ProblemKind::RetentionStuck,
        name: "VarveRetentionStuck",
        severity: "warning",
        summary: "Expired data cannot be deleted.",
    },
    Definition {
        kind: ProblemKind::WritesLost,
        name: "VarveWritesLost",
        severity: "critical",
        summary: "Acknowledged writes were lost.",
    },
    Definition {
        kind: ProblemKind::SeriesRefused,
        name: "VarveSeriesRefused",
        severity: "warning",
        summary: "Varve refuses new series.",
    },
    Definition {
        kind: ProblemKind::ScrapeJobsLost,
        name: "VarveScrapeJobsLost",
        severity: "critical",
        summary: "Scrape jobs have stopped because their configuration is missing or invalid.",
    },
    Definition {
        kind: ProblemKind::DiscoveryFailing,
        name: "VarveDiscoveryFailing",
        severity: "warning",
        summary: "Targets are not scraped because service discovery fails.",
    },
    Definition {
        kind: ProblemKind::KubernetesResourcesFailing,
        name: "VarveKubernetesResourcesFailing",
        severity: "warning",
        summary: "Monitors or rules in Kubernetes are not in effect.",
    },
    Definition {
        kind: ProblemKind::CertificateExpired,
        name: "VarveCertificateExpired",
        severity: "critical",
        summary: "A certificate of Varve has expired.",
    },
    Definition {
        kind: ProblemKind::IssuerFailing,
        name: "VarveIssuerFailing",
        severity: "warning",
        summary: "The keys of a JWT issuer cannot be downloaded.",
    },
    Definition {
        kind: ProblemKind::DeleteHeld,
        name: "VarveDeleteHeld",
        severity: "warning",
        summary: "A delete may hide samples that were written after it.",
    },
    Definition {
        kind: ProblemKind::KubernetesRulesOutdated,
        name: "VarveKubernetesRulesOutdated",
        severity: "warning",
        summary: "The evaluated rules differ from their PrometheusRule objects.",
    },
    Definition {
        kind: ProblemKind::RulesWithoutFile,
        name: "VarveRulesWithoutFile",
        severity: "warning",
        summary: "Rules are still evaluated, although no node has their file.",
    },
    Definition {
        kind: ProblemKind::AlertsRefused,
        name: "VarveAlertsRefused",
        severity: "warning",
        summary: "A rule has too many alerts, and its new ones are not sent.",
    },
];

/// Raises and resolves the built-in alerts of one ruler.
#[derive(Debug)]
pub(crate) struct BuiltinAlerts {
    config: Arc<Config>,
    context: Context,
    lease: Arc<dyn RulerLease>,
    settings: watch::Receiver<Arc<RulerSettings>>,
    dispatcher: Arc<Dispatcher>,
    alertmanagers: Arc<AlertmanagerQueues>,
    tenant: TenantId,
    firing: BTreeMap<Fingerprint, FiringAlert>,
    /// When a removed node was first and last seen running.
    forgotten: Option<Range<Instant>>,
    /// The alerts that have ended in this process since it last updated the records.
    ended: BTreeSet<Fingerprint>,
    /// Those of them that it has sent without a lease. The owner may have to send their ends.
    ended_in_isolation: BTreeMap<Fingerprint, Alert>,
    /// The term in which this process last recorded the alerts if it owned the tenant, and which ones.
    recorded: Option<(Option<u64>, BTreeSet<Fingerprint>)>,
    recorded_at: Instant,
}

#[derive(Debug)]
struct FiringAlert {
    alert: Alert,
    /// When its problem was last seen.
    seen: Instant,
    /// When it was last sent to the Alertmanagers of `alerting`.
    sent_ms: Option<TimestampMs>,
    /// Whether it has fired while this process had no lease.
    was_isolated: bool,
}

impl BuiltinAlerts {
    pub(crate) fn new(
        config: Arc<Config>,
        context: Context,
        lease: Arc<dyn RulerLease>,
        settings: watch::Receiver<Arc<RulerSettings>>,
        dispatcher: &Arc<Dispatcher>,
        alertmanagers: &Arc<AlertmanagerQueues>,
    ) -> Self {
        Self {
            tenant: config.tenant_of_files(),
            config,
            context,
            lease,
            settings,
            dispatcher: Arc::clone(dispatcher),
            alertmanagers: Arc::clone(alertmanagers),
            firing: BTreeMap::new(),
            forgotten: None,
            ended: BTreeSet::new(),
            ended_in_isolation: BTreeMap::new(),
            recorded: None,
            recorded_at: Instant::now(),
        }
    }

    /// Never completes.
    pub(crate) async fn run(mut self) {
        let started = Instant::now();
        loop {
            self.context.tasks.ticker().next(INTERVAL).await;
            let is_isolated = self.dispatcher.is_isolated();
            if self.is_relieved() {
                continue;
            }
            if is_isolated {
                self.dispatcher.stand_in_for_operator();
            }
            for alert in self.current() {
                self.raise(alert, is_isolated);
            }
            self.resolve_ended();
            self.send_to_alertmanagers();
            self.record(started.elapsed() >= SETTLE_TIME).await;
        }
    }

    /// Whether other rulers do the work of this one because of its clock. Its alerts would have wrong times.
    fn is_relieved(&self) -> bool {
        self.lease.is_fresh()
            && self.lease.clock() == ClockVerdict::Wrong
            && self.lease.units().borrow().is_empty()
    }

    /// An alert for each kind of problem that there is now. It names no node, so all rulers raise the same one.
    fn current(&mut self) -> Vec<Alert> {
        let problems = self.context.problems.of_cluster();
        self.note_forgotten(problems.contains_key(&ProblemKind::NodeForgotten));
        let now_ms = self.dispatcher.now_ms();
        let settings = Arc::clone(&self.settings.borrow());
        // Logins that are restricted to this tenant see its alerts.
        let scope = Scope::Listed(vec![self.tenant.clone()]);
        let alerts = DEFINITIONS.iter().filter_map(|it| {
            let description = restrict_tenants(problems.get(&it.kind)?, &scope);
            let alert = it.alert(&description, &settings.external_url, now_ms);
            let is_delayed = it.kind == ProblemKind::NodeForgotten && self.is_delaying(&alert);
            (!is_delayed).then_some(alert)
        });
        alerts.collect()
    }

    fn note_forgotten(&mut self, is_running: bool) {
        let now = Instant::now();
        self.forgotten.take_if(|seen| now - seen.end >= KEEP_FIRING);
        if is_running {
            self.forgotten.get_or_insert(now..now).end = now;
        }
    }

    /// Whether the alert about a removed node must still wait for [`FORGOTTEN_DELAY`]. An alert that fired before this
    /// ruler's restart does not wait again.
    fn is_delaying(&self, alert: &Alert) -> bool {
        self.forgotten.as_ref().is_some_and(|seen| seen.end - seen.start < FORGOTTEN_DELAY)
            && !self.dispatcher.is_firing(&self.tenant, &alert.labels)
    }

    fn raise(&mut self, alert: Alert, is_isolated: bool) {
        let (fingerprint, annotations) = (alert.fingerprint(), alert.annotations.clone());
        let seen = Instant::now();
        let new = FiringAlert { alert, seen, sent_ms: None, was_isolated: false };
        let firing = self.firing.entry(fingerprint).or_insert(new);
        (firing.alert.annotations, firing.seen) = (annotations, seen);
        firing.was_isolated |= is_isolated;
        self.ended_in_isolation.remove(&fingerprint);
        self.dispatcher.set_builtin(&self.tenant, fingerprint, firing.alert.posted());
    }

    fn resolve_ended(&mut self) {
        let resolved_at_ms = Some(self.dispatcher.now_ms());
        let ended = self.firing.extract_if(.., |_, it| it.seen.elapsed() >= KEEP_FIRING);
        for (fingerprint, FiringAlert { alert, was_isolated, .. }) in ended {
            self.dispatcher.set_builtin(&self.tenant, fingerprint, None);
            self.ended.insert(fingerprint);
            let alert = Alert { state: AlertState::Inactive, resolved_at_ms, ..alert };
            self.alertmanagers.send(&self.tenant, alert.posted().into_iter().collect());
            if was_isolated {
                self.ended_in_isolation.insert(fingerprint, alert);
            }
        }
    }

    /// Every ruler sends them: Alertmanagers deduplicate.
    fn send_to_alertmanagers(&mut self) {
        if !self.alertmanagers.has_any() {
            return;
        }
        let (now_ms, delay_ms) = (self.dispatcher.now_ms(), self.config.resend_delay_ms);
        let ends_at_ms = Some(now_ms + 4 * delay_ms.max(60_000));
        let due =
            self.firing.values_mut().filter(|it| it.alert.is_due(it.sent_ms, now_ms, delay_ms));
        let due = due.filter_map(|firing| {
            firing.sent_ms = Some(now_ms);
            Some(PostedAlert { ends_at_ms, ..firing.alert.posted()? })
        });
        self.alertmanagers.send(&self.tenant, due.collect());
    }

    /// Updates the records, if this process has a lease and they may be out of date.
    async fn record(&mut self, is_settled: bool) {
        if !self.lease.is_fresh() {
            return;
        }
        let fence = self.dispatcher.fence(&self.tenant);
        let term = fence.as_ref().map(|fence| fence.term);
        let firing = self.firing.iter().filter(|(_, it)| term.is_some() || it.was_isolated);
        let mut own: BTreeMap<Fingerprint, &Alert> =
            firing.map(|(fingerprint, it)| (*fingerprint, &it.alert)).collect();
        let wanted = Some((term, own.keys().copied().collect::<BTreeSet<_>>()));
        own.extend(self.ended_in_isolation.iter().map(|(fingerprint, it)| (*fingerprint, it)));
        let is_due = !self.ended_in_isolation.is_empty()
            || match term {
                Some(_) => {
                    self.recorded != wanted || self.recorded_at.elapsed() >= RECORDS_INTERVAL
                }
                None => self.recorded != wanted && !own.is_empty(),
            };
        if !is_due {
            self.recorded = wanted;
            return;
        }
        let update = BuiltinUpdate { fence, own, ended: &self.ended, is_settled };
        let recording = self.dispatcher.record_builtin(&self.tenant, update);
        let is_recorded = timeout(RECORDS_TIMEOUT, recording).await.is_ok_and(|it| it.is_ok());
        (self.recorded, self.recorded_at) = (wanted.filter(|_| is_recorded), Instant::now());
        if is_recorded {
            self.ended.clear();
            self.ended_in_isolation.clear();
        }
    }
}

impl Definition {
    fn alert(&self, description: &str, external_url: &str, now_ms: TimestampMs) -> Alert {
        let labels = [(ALERT_NAME, self.name), ("severity", self.severity)];
        let annotations = [
            ("summary", self.summary.to_owned()),
            ("description", description.to_owned()),
            ("runbook_url", format!("{external_url}/{RUNBOOKS}#{}", self.name.to_lowercase())),
        ];
        Alert {
            annotations: annotations.map(|(name, text)| (name.to_owned(), text)).into(),
            state: AlertState::Firing,
            fired_at_ms: Some(now_ms),
            ..Alert::pending(Labels::from_pairs(labels), now_ms)
        }
    }
}

#[cfg(test)]
mod tests;
