//! Metrics of rules and of the Alertmanagers that `alerting` names, with the names that Prometheus has for them behind its
//! prefix: dashboards and alerts for these work once `prometheus_` is `varve_` in them.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use crate::rules::schedule::Schedule;

/// Upper bounds of the time that a rule, a group or a request to an Alertmanager takes, in seconds.
const BUCKETS_S: [f64; 10] = [0.001, 0.0025, 0.01, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 60.0];

/// What a ruler counts.
#[derive(Debug)]
pub(crate) struct RulerMetrics {
    pub(crate) notifications: NotificationMetrics,
    rules: Histogram,
    groups: Histogram,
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

/// What is counted of one group for as long as this process owns it.
#[derive(Debug, Default)]
pub(crate) struct GroupCounters {
    pub(crate) evaluations: Counter,
    pub(crate) failures: Counter,
    slots: Counter,
    missed: Counter,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FileLabel {
    file: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AlertmanagerLabel {
    alertmanager: String,
}

/// `FILE;GROUP`
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    rule_group: String,
}

/// Tells of the groups of this process when `/metrics` is read, so that one that has moved leaves nothing behind.
#[derive(Debug)]
struct GroupCollector(Weak<Schedule>);

impl Default for RulerMetrics {
    fn default() -> Self {
        Self {
            notifications: NotificationMetrics::default(),
            rules: Histogram::new(BUCKETS_S),
            groups: Histogram::new(BUCKETS_S),
            differing_files: Family::default(),
        }
    }
}

impl RulerMetrics {
    /// Registers everything; once a process.
    pub(crate) fn register(&self, registry: &mut Registry, schedule: &Arc<Schedule>) {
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
            self.rules.clone(),
        );
        rule.register_with_unit(
            "group_duration",
            "Time to evaluate a rule group",
            Unit::Seconds,
            self.groups.clone(),
        );
        self.notifications.register(registry);
        registry.register_collector(Box::new(GroupCollector(Arc::downgrade(schedule))));
    }

    pub(crate) fn observe_rule(&self, took: Duration) {
        self.rules.observe(took.as_secs_f64());
    }

    pub(crate) fn observe_group(&self, took: Duration) {
        self.groups.observe(took.as_secs_f64());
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

impl GroupCounters {
    /// An evaluation begins, before which so many instants were missed.
    pub(crate) fn note_slots(&self, missed: u64) {
        self.slots.inc_by(missed + 1);
        self.missed.inc_by(missed);
    }
}

impl Collector for GroupCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(schedule) = self.0.upgrade() else { return Ok(()) };
        let counters = [(); 4].map(|()| Family::<GroupLabel, Counter>::default());
        let gauges = [(); 6].map(|()| Family::<GroupLabel, Gauge<f64, AtomicU64>>::default());
        for (group, owned) in schedule.owned() {
            let label = GroupLabel { rule_group: group.id.to_string() };
            let GroupCounters { evaluations, failures, slots, missed } = &owned.counters;
            for (family, counter) in counters.iter().zip([evaluations, failures, slots, missed]) {
                // Tenants may have groups of the same name.
                family.get_or_create(&label).inc_by(counter.get());
            }
            let state = owned.state();
            let samples: usize = state.rules.iter().map(|rule| rule.series.len()).sum();
            let values = [
                group.interval.as_secs_f64(),
                state.took.as_secs_f64(),
                state.rules.iter().map(|rule| rule.took.as_secs_f64()).sum(),
                state.evaluated_ms.map_or(0.0, |ms| ms as f64 / 1e3),
                group.rule_keys.len() as f64,
                samples as f64,
            ];
            for (family, value) in gauges.iter().zip(values) {
                family.get_or_create(&label).set(value);
            }
        }
        let seconds = Some(&Unit::Seconds);
        for (family, (name, help)) in counters.iter().zip([
            ("evaluations", "Rule evaluations, by group"),
            ("evaluation_failures", "Failed rule evaluations, by group"),
            ("group_iterations", "Scheduled rule group evaluations"),
            (
                "group_iterations_missed",
                "Rule group evaluations missed because of a slow evaluation",
            ),
        ]) {
            let name = format!("varve_rule_{name}");
            family.encode(encoder.encode_descriptor(&name, help, None, family.metric_type())?)?;
        }
        for (family, (name, unit, help)) in gauges.iter().zip([
            ("group_interval", seconds, "Evaluation interval of a rule group"),
            ("group_last_duration", seconds, "Duration of the last rule group evaluation"),
            (
                "group_last_rule_duration_sum",
                seconds,
                "Sum of rule durations in the last rule group evaluation",
            ),
            (
                "group_last_evaluation_timestamp",
                seconds,
                "Unix timestamp of the start of the last rule group evaluation",
            ),
            ("group_rules", None, "Number of rules in a group"),
            (
                "group_last_evaluation_samples",
                None,
                "Series stored by the last rule group evaluation",
            ),
        ]) {
            let name = format!("varve_rule_{name}");
            family.encode(encoder.encode_descriptor(&name, help, unit, family.metric_type())?)?;
        }
        Ok(())
    }
}
