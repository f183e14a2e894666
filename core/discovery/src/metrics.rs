//! What discovery shows on `/metrics`, under the names that Prometheus' dashboards and alerts use.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Counters of all jobs and providers of a process.
#[derive(Debug, Clone, Default)]
pub(crate) struct DiscoveryMetrics {
    targets: Family<JobLabels, Gauge>,
    failures: Family<ProviderLabels, Counter>,
    kubernetes_failures: Counter,
    /// How often each job is watched: during a reload, that may be twice.
    watched: Arc<Mutex<BTreeMap<String, usize>>>,
}

/// Shows how many targets a job has, for as long as it is watched.
#[derive(Debug)]
pub(crate) struct JobTargets {
    metrics: DiscoveryMetrics,
    job: String,
}

/// Counts the failures of one provider.
#[derive(Debug, Clone)]
pub(crate) struct ProviderFailures {
    metrics: DiscoveryMetrics,
    labels: ProviderLabels,
}

/// `name` is what the targets are for: in Prometheus, `notify` stands for Alertmanagers.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct JobLabels {
    name: &'static str,
    config: String,
}

/// A provider that several jobs share has the name of the first one.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ProviderLabels {
    mechanism: &'static str,
    config: String,
}

impl DiscoveryMetrics {
    /// Registers everything; once a process.
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register(
            "prometheus_sd_discovered_targets",
            "Discovered targets before relabeling, by scrape job",
            self.targets.clone(),
        );
        registry.register(
            "prometheus_sd_refresh_failures",
            "Failed service discovery attempts, by mechanism and scrape job",
            self.failures.clone(),
        );
        registry.register(
            "prometheus_sd_kubernetes_failures",
            "Failed requests to Kubernetes API servers",
            self.kubernetes_failures.clone(),
        );
    }

    pub(crate) fn job(&self, job: &str) -> JobTargets {
        *self.watched.lock().entry(job.to_owned()).or_default() += 1;
        JobTargets { metrics: self.clone(), job: job.to_owned() }
    }

    /// Shows the failures of a provider from now on, beginning with none.
    pub(crate) fn provider(&self, mechanism: &'static str, job: &str) -> ProviderFailures {
        let labels = ProviderLabels { mechanism, config: job.to_owned() };
        drop(self.failures.get_or_create(&labels));
        ProviderFailures { metrics: self.clone(), labels }
    }
}

impl JobLabels {
    fn new(job: &str) -> Self {
        Self { name: "scrape", config: job.to_owned() }
    }
}

impl JobTargets {
    pub(crate) fn show(&self, targets: usize) {
        let targets = i64::try_from(targets).unwrap_or(i64::MAX);
        self.metrics.targets.get_or_create(&JobLabels::new(&self.job)).set(targets);
    }
}

impl Drop for JobTargets {
    fn drop(&mut self) {
        let mut watched = self.metrics.watched.lock();
        let Some(count) = watched.get_mut(&self.job) else { return };
        *count -= 1;
        if *count == 0 {
            watched.remove(&self.job);
            self.metrics.targets.remove(&JobLabels::new(&self.job));
        }
    }
}

impl ProviderFailures {
    /// No longer shows them.
    pub(crate) fn forget(&self) {
        self.metrics.failures.remove(&self.labels);
    }

    /// Whether both are shown as one.
    pub(crate) fn is_shown_with(&self, other: &Self) -> bool {
        self.labels == other.labels
    }

    pub(crate) fn count(&self) {
        self.metrics.failures.get_or_create(&self.labels).inc();
        if self.labels.mechanism == "kubernetes" {
            self.metrics.kubernetes_failures.inc();
        }
    }

    /// The kind of discovery, such as `dns`.
    pub(crate) fn mechanism(&self) -> &'static str {
        self.labels.mechanism
    }

    /// The job that the provider was started for.
    pub(crate) fn job(&self) -> &str {
        &self.labels.config
    }
}
