//! Metrics of notifications, with the names that Alertmanager has for them behind its prefix.

use std::time::Duration;

use alerting::payload::FailureReason;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

/// Upper bounds of the latency's buckets, in seconds: Alertmanager's.
const LATENCY_BUCKETS_S: [f64; 5] = [1.0, 5.0, 10.0, 15.0, 20.0];

/// What is counted of notifications, by kind of integration.
#[derive(Debug)]
pub(crate) struct SenderMetrics {
    notifications: Family<IntegrationLabel, Counter>,
    failed: Family<FailureLabels, Counter>,
    requests: Family<IntegrationLabel, Counter>,
    failed_requests: Family<IntegrationLabel, Counter>,
    latency: Family<IntegrationLabel, Histogram>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct IntegrationLabel {
    integration: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FailureLabels {
    integration: &'static str,
    reason: &'static str,
}

impl SenderMetrics {
    /// Registers everything; once a process.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let varve = registry.sub_registry_with_prefix("varve");
        varve.register(
            "notifications",
            "Notifications for receivers, by kind of integration",
            self.notifications.clone(),
        );
        varve.register(
            "notifications_failed",
            "Notifications that were not delivered, by kind of integration and reason",
            self.failed.clone(),
        );
        varve.register(
            "notification_requests",
            "Attempts to deliver notifications, by kind of integration",
            self.requests.clone(),
        );
        varve.register(
            "notification_requests_failed",
            "Attempts to deliver notifications that failed, by kind of integration",
            self.failed_requests.clone(),
        );
        varve.register_with_unit(
            "notification_latency",
            "Duration of attempts to deliver notifications, by kind of integration",
            Unit::Seconds,
            self.latency.clone(),
        );
    }

    /// Shows a kind of integration from now on. All begins at zero, so that the first failure is an increase.
    pub(super) fn show(&self, integration: &'static str) {
        let label = IntegrationLabel { integration };
        for counters in [&self.notifications, &self.requests, &self.failed_requests] {
            drop(counters.get_or_create(&label));
        }
        drop(self.latency.get_or_create(&label));
        for reason in FailureReason::ALL {
            let labels = FailureLabels { integration, reason: reason.text() };
            drop(self.failed.get_or_create(&labels));
        }
    }

    /// Counts a notification before its first attempt.
    pub(super) fn begin(&self, integration: &'static str) {
        self.notifications.get_or_create(&IntegrationLabel { integration }).inc();
    }

    /// Counts an attempt that has ended.
    pub(super) fn attempt(
        &self,
        integration: &'static str,
        duration: Duration,
        is_delivered: bool,
    ) {
        let label = IntegrationLabel { integration };
        self.requests.get_or_create(&label).inc();
        if !is_delivered {
            self.failed_requests.get_or_create(&label).inc();
        }
        self.latency.get_or_create(&label).observe(duration.as_secs_f64());
    }

    /// Counts a notification that is given up.
    pub(super) fn fail(&self, integration: &'static str, reason: FailureReason) {
        let labels = FailureLabels { integration, reason: reason.text() };
        self.failed.get_or_create(&labels).inc();
    }
}

impl Default for SenderMetrics {
    fn default() -> Self {
        Self {
            notifications: Family::default(),
            failed: Family::default(),
            requests: Family::default(),
            failed_requests: Family::default(),
            latency: Family::new_with_constructor(|| Histogram::new(LATENCY_BUCKETS_S)),
        }
    }
}
