//! Metrics of scraping. Those that Prometheus has, too, have its names, so that its dashboards and alerts work.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::time::format_duration;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use super::Shared;

/// Upper bounds of how late a scrape begins, in seconds.
const LATE_BUCKETS_S: [f64; 10] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 10.0];

/// Dashboards look at sum and count alone.
const NO_BUCKETS: [f64; 0] = [];

/// What the loop counts. What becomes of pages is counted where they are stored.
#[derive(Debug)]
pub(super) struct ScrapeMetrics {
    late: Histogram,
    intervals: Family<IntervalLabel, Histogram>,
    syncs: Family<JobLabel, Histogram>,
    invalid: Family<JobLabel, Counter>,
    over_limit: Counter,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct IntervalLabel {
    interval: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct JobLabel {
    scrape_job: String,
}

/// Counts targets when `/metrics` is read.
#[derive(Debug)]
struct TargetCounter(Weak<Shared>);

impl ScrapeMetrics {
    pub(super) fn new() -> Self {
        let without_buckets: fn() -> Histogram = || Histogram::new(NO_BUCKETS);
        Self {
            late: Histogram::new(LATE_BUCKETS_S),
            intervals: Family::new_with_constructor(without_buckets),
            syncs: Family::new_with_constructor(without_buckets),
            invalid: Family::default(),
            over_limit: Counter::default(),
        }
    }

    /// Registers everything; once a process.
    pub(super) fn register(&self, registry: &mut Registry, shared: &Arc<Shared>) {
        let target = registry.sub_registry_with_prefix("prometheus_target");
        target.register_with_unit(
            "interval_length",
            "Actual time between scrapes of a target, by configured interval",
            Unit::Seconds,
            self.intervals.clone(),
        );
        target.register_with_unit(
            "sync_length",
            "Time to rebuild a job's target list",
            Unit::Seconds,
            self.syncs.clone(),
        );
        target.register(
            "sync_failed",
            "Targets that cannot be scraped because they are invalid after discovery or relabeling",
            self.invalid.clone(),
        );
        target.register(
            "scrape_pool_exceeded_target_limit",
            "Times a job exceeded its target_limit",
            self.over_limit.clone(),
        );
        registry.sub_registry_with_prefix("varve_scrape").register_with_unit(
            "late",
            "Delay between the scheduled and actual start of scrapes",
            Unit::Seconds,
            self.late.clone(),
        );
        registry.register_collector(Box::new(TargetCounter(Arc::downgrade(shared))));
    }

    pub(super) fn observe_late(&self, late_ms: i64) {
        self.late.observe(seconds(late_ms));
    }

    pub(super) fn observe_interval(&self, interval_ms: i64, length_ms: i64) {
        let label = IntervalLabel { interval: format_duration(interval_ms) };
        self.intervals.get_or_create(&label).observe(seconds(length_ms));
    }

    pub(super) fn observe_sync(&self, job: &str, took: Duration) {
        self.syncs.get_or_create(&JobLabel::new(job)).observe(took.as_secs_f64());
    }

    pub(super) fn count_invalid(&self, job: &str) {
        self.invalid.get_or_create(&JobLabel::new(job)).inc();
    }

    /// Removes the series of a job that is gone. Jobs come and go with Kubernetes objects.
    pub(super) fn forget(&self, job: &str) {
        self.syncs.remove(&JobLabel::new(job));
        self.invalid.remove(&JobLabel::new(job));
    }

    pub(super) fn count_over_limit(&self) {
        self.over_limit.inc();
    }
}

impl JobLabel {
    fn new(job: &str) -> Self {
        Self { scrape_job: job.to_owned() }
    }
}

impl Collector for TargetCounter {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(shared) = self.0.upgrade() else { return Ok(()) };
        let (families, mut owned) = (Family::<JobLabel, Gauge>::default(), 0);
        for (job, pool) in shared.pools() {
            let targets = pool.targets();
            let health = targets.active.values().map(|it| it.target.health());
            let scraped = health.filter(|health| health.scraped_ms.is_some());
            let (count, described) =
                scraped.fold((0, 0), |(count, sum), health| (count + 1, sum + health.families));
            families.get_or_create(&JobLabel::new(&job)).set(described.cast_signed());
            owned += count;
        }
        let name = "prometheus_target_metadata_cache_entries";
        let help = "Metric families with metadata from targets, by job";
        let descriptor = encoder.encode_descriptor(name, help, None, families.metric_type())?;
        families.encode(descriptor)?;
        let owned = ConstGauge::<i64>::new(owned);
        let help = "Targets that this gateway scrapes";
        let name = "varve_scrape_owned_targets";
        owned.encode(encoder.encode_descriptor(name, help, None, owned.metric_type())?)
    }
}

/// Clocks that were set back make no negative times.
fn seconds(ms: i64) -> f64 {
    Duration::from_millis(ms.max(0).unsigned_abs()).as_secs_f64()
}
