//! Metrics of rules and of the Alertmanagers that `alerting` names, with the names that Prometheus has for them behind its
//! prefix: dashboards and alerts for these work once `prometheus_` is `varve_` in them.

use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

/// Upper bounds of the time that a rule, a group or a request to an Alertmanager takes, in seconds.
const BUCKETS_S: [f64; 10] = [0.001, 0.0025, 0.01, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 60.0];

/// What a ruler counts.
#[derive(Debug)]
pub(crate) struct RulerMetrics {
    pub(crate) notifications: NotificationMetrics,
    pub(crate) rule_duration: Histogram,
    pub(crate) group_duration: Histogram,
    differing_files: Family<FileLabel, Gauge>,
}

/// What is sent to Alertmanagers.
#[derive(Debug)]
pub(crate) struct NotificationMetrics {
    sent: Family<AlertmanagerLabel, Counter>,
    failed: Family<AlertmanagerLabel, Counter>,
    dropped: Family<AlertmanagerLabel, Counter>,
    queued: Family<AlertmanagerLabel, Gauge>,
    latency: Family<AlertmanagerLabel, Histogram>,
    capacity: Gauge,
    alertmanagers: Gauge,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FileLabel {
    file: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AlertmanagerLabel {
    alertmanager: String,
}

impl Default for RulerMetrics {
    fn default() -> Self {
        Self {
            notifications: NotificationMetrics::default(),
            rule_duration: Histogram::new(BUCKETS_S),
            group_duration: Histogram::new(BUCKETS_S),
            differing_files: Family::default(),
        }
    }
}

impl RulerMetrics {
    /// Registers everything; once a process.
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register(
            "varve_rules_file_differs",
            "Whether a rule file or alertmanager.yml of this node differs from the cluster's active version",
            self.differing_files.clone(),
        );
        let rule = registry.sub_registry_with_prefix("varve_rule");
        rule.register_with_unit(
            "evaluation_duration",
            "Time to evaluate a rule and to store its result",
            Unit::Seconds,
            self.rule_duration.clone(),
        );
        rule.register_with_unit(
            "group_duration",
            "Time to evaluate a rule group",
            Unit::Seconds,
            self.group_duration.clone(),
        );
        self.notifications.register(registry);
    }

    /// Shows whether something else holds than what a file of this node says.
    pub(crate) fn show_file(&self, file: &str, differs: bool) {
        let label = FileLabel { file: file.to_owned() };
        self.differing_files.get_or_create(&label).set(i64::from(differs));
    }

    /// The node has no such file any more.
    pub(crate) fn forget_file(&self, file: &str) {
        self.differing_files.remove(&FileLabel { file: file.to_owned() });
    }
}

impl Default for NotificationMetrics {
    fn default() -> Self {
        let latency: fn() -> Histogram = || Histogram::new(BUCKETS_S);
        Self {
            sent: Family::default(),
            failed: Family::default(),
            dropped: Family::default(),
            queued: Family::default(),
            latency: Family::new_with_constructor(latency),
            capacity: Gauge::default(),
            alertmanagers: Gauge::default(),
        }
    }
}

impl NotificationMetrics {
    fn register(&self, registry: &mut Registry) {
        let notifications = registry.sub_registry_with_prefix("varve_notifications");
        notifications.register("sent", "Alerts accepted by an Alertmanager", self.sent.clone());
        notifications.register(
            "errors",
            "Alerts that an Alertmanager did not accept, because of an error or timeout",
            self.failed.clone(),
        );
        notifications.register(
            "dropped",
            "Alerts dropped because the queue for an Alertmanager was full",
            self.dropped.clone(),
        );
        notifications.register(
            "queue_length",
            "Alerts queued for an Alertmanager",
            self.queued.clone(),
        );
        notifications.register(
            "queue_capacity",
            "Capacity of the alert queue for an Alertmanager",
            self.capacity.clone(),
        );
        notifications.register_with_unit(
            "latency",
            "Latency of sending alerts to an Alertmanager",
            Unit::Seconds,
            self.latency.clone(),
        );
        notifications.register(
            "alertmanagers_discovered",
            "Alertmanagers discovered for alerting",
            self.alertmanagers.clone(),
        );
    }

    /// Shows an Alertmanager from now on. All begins at zero, so that the first failure is an increase.
    pub(crate) fn show(&self, url: &str) {
        let label = AlertmanagerLabel::new(url);
        for counters in [&self.sent, &self.failed, &self.dropped] {
            drop(counters.get_or_create(&label));
        }
        drop(self.latency.get_or_create(&label));
        self.show_queue(url, 0);
    }

    /// Shows how many alerts a queue takes.
    pub(crate) fn show_capacity(&self, alerts_max: usize) {
        self.capacity.set(gauge(alerts_max));
    }

    pub(crate) fn show_alertmanagers(&self, count: usize) {
        self.alertmanagers.set(gauge(count));
    }

    pub(crate) fn show_queue(&self, url: &str, alerts: usize) {
        self.queued.get_or_create(&AlertmanagerLabel::new(url)).set(gauge(alerts));
    }

    pub(crate) fn count_sent(&self, url: &str, alerts: usize, took: Duration) {
        let label = AlertmanagerLabel::new(url);
        self.sent.get_or_create(&label).inc_by(alerts as u64);
        self.latency.get_or_create(&label).observe(took.as_secs_f64());
    }

    pub(crate) fn count_failed(&self, url: &str, alerts: usize) {
        self.failed.get_or_create(&AlertmanagerLabel::new(url)).inc_by(alerts as u64);
    }

    pub(crate) fn count_dropped(&self, url: &str, alerts: usize) {
        self.dropped.get_or_create(&AlertmanagerLabel::new(url)).inc_by(alerts as u64);
    }

    /// An Alertmanager is gone.
    pub(crate) fn forget(&self, url: &str) {
        let label = AlertmanagerLabel::new(url);
        for counters in [&self.sent, &self.failed, &self.dropped] {
            counters.remove(&label);
        }
        self.queued.remove(&label);
        self.latency.remove(&label);
    }
}

fn gauge(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

impl AlertmanagerLabel {
    fn new(url: &str) -> Self {
        Self { alertmanager: url.to_owned() }
    }
}
