//! Every metric of the querier, below the prefix `varve_querier`.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use datafusion::execution::memory_pool::MemoryPool;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

/// Upper bounds of the query duration's buckets, in seconds: from a constant to the timeout.
const QUERY_BUCKETS_S: [f64; 12] =
    [0.000_25, 0.001, 0.0025, 0.01, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 30.0, 120.0];

/// Counters of the querier's work.
#[derive(Debug)]
pub(crate) struct QuerierMetrics {
    failures: Family<ReasonLabel, Counter>,
    duration: Histogram,
    /// Separate from PromQL, since exports would distort its latency.
    pub(crate) sql_duration: Histogram,
    /// Queries that are being evaluated.
    pub(crate) running: Gauge,
    /// Queries that wait for admission.
    pub(crate) queued: Gauge,
    /// Queries that got the answer of an equal one.
    pub(crate) shared_queries: Counter,
    /// Fragments sent to the ingesters.
    pub(crate) fragments: Counter,
    /// Rows that partitions have sent.
    pub(crate) fragment_rows: Counter,
    /// Samples that partitions read for fragments.
    pub(crate) samples_read: Counter,
    cached: Family<OutcomeLabel, Counter>,
    shards: Family<OutcomeLabel, Counter>,
    /// Answers that were evicted from the cache.
    pub(crate) cache_evictions: Counter,
    /// Memory of the cache.
    pub(crate) cache_bytes: Gauge,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

/// How much of the answer to a fragment the cache had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CacheOutcome {
    /// All of it.
    Hit,
    /// The first steps.
    Partial,
    /// Nothing that is still right.
    Miss,
}

/// Where a shard of an archive query ran.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShardOutcome {
    /// In this process, for its own query.
    Local,
    /// On another querier.
    Remote,
    /// In this process, after another querier had failed.
    Retried,
    /// In this process, for another querier.
    Served,
}

/// Asks the memory pool for its size when `/metrics` is read.
#[derive(Debug)]
struct PoolCollector(Weak<dyn MemoryPool>);

impl QuerierMetrics {
    /// Registers everything; once a process.
    pub(crate) fn register(&self, registry: &mut Registry, pool: &Arc<dyn MemoryPool>) {
        let querier = registry.sub_registry_with_prefix("varve_querier");
        querier.register("query_failures", "Failed queries", self.failures.clone());
        querier.register_with_unit(
            "query_duration",
            "Time from a parsed query to its result, including time in the queue",
            Unit::Seconds,
            self.duration.clone(),
        );
        querier.register_with_unit(
            "sql_duration",
            "Time from an SQL query to its last row, including time in the queue",
            Unit::Seconds,
            self.sql_duration.clone(),
        );
        querier.register("queries_running", "Queries being evaluated", self.running.clone());
        querier.register("queries_queued", "Queries waiting to run", self.queued.clone());
        querier.register(
            "shared_queries",
            "Range queries that shared the result of an identical query instead of running",
            self.shared_queries.clone(),
        );
        querier.register("fragments", "Fragments sent to ingesters", self.fragments.clone());
        querier.register(
            "fragment_rows",
            "Rows (series or groups) that partitions sent for fragments",
            self.fragment_rows.clone(),
        );
        querier.register(
            "samples_read",
            "Samples that partitions read for fragments",
            self.samples_read.clone(),
        );
        querier.register(
            "cache_requests",
            "Fragments looked up in the result cache, by hit, partial hit or miss",
            self.cached.clone(),
        );
        querier.register(
            "cache_evictions",
            "Results evicted from the result cache to make room",
            self.cache_evictions.clone(),
        );
        querier.register_with_unit(
            "cache_size",
            "Memory of the result cache",
            Unit::Bytes,
            self.cache_bytes.clone(),
        );
        for outcome in ["local", "remote", "retried", "served"] {
            self.shards.get_or_create(&OutcomeLabel { outcome }).inc_by(0);
        }
        querier.register(
            "shards",
            "Shards of archive queries, by local, remote, retried locally, or served for another querier",
            self.shards.clone(),
        );
        querier.register_collector(Box::new(PoolCollector(Arc::downgrade(pool))));
    }

    pub(crate) fn observe_query(&self, took: Duration) {
        self.duration.observe(took.as_secs_f64());
    }

    pub(crate) fn count_cached(&self, outcome: CacheOutcome) {
        let outcome = match outcome {
            CacheOutcome::Hit => "hit",
            CacheOutcome::Partial => "partial",
            CacheOutcome::Miss => "miss",
        };
        self.cached.get_or_create(&OutcomeLabel { outcome }).inc();
    }

    pub(crate) fn count_shard(&self, outcome: ShardOutcome) {
        let outcome = match outcome {
            ShardOutcome::Local => "local",
            ShardOutcome::Remote => "remote",
            ShardOutcome::Retried => "retried",
            ShardOutcome::Served => "served",
        };
        self.shards.get_or_create(&OutcomeLabel { outcome }).inc();
    }

    pub(crate) fn count_failure(&self, reason: &'static str) {
        self.failures.get_or_create(&ReasonLabel { reason }).inc();
    }
}

impl Default for QuerierMetrics {
    fn default() -> Self {
        Self {
            failures: Family::default(),
            duration: Histogram::new(QUERY_BUCKETS_S),
            sql_duration: Histogram::new(QUERY_BUCKETS_S),
            running: Gauge::default(),
            queued: Gauge::default(),
            shared_queries: Counter::default(),
            fragments: Counter::default(),
            fragment_rows: Counter::default(),
            samples_read: Counter::default(),
            cached: Family::default(),
            shards: Family::default(),
            cache_evictions: Counter::default(),
            cache_bytes: Gauge::default(),
        }
    }
}

impl Collector for PoolCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(pool) = self.0.upgrade() else { return Ok(()) };
        let gauge = ConstGauge::new(i64::try_from(pool.reserved()).unwrap_or(i64::MAX));
        let descriptor = encoder.encode_descriptor(
            "memory",
            "Memory reserved by queries until their responses are sent",
            Some(&Unit::Bytes),
            gauge.metric_type(),
        )?;
        gauge.encode(descriptor)
    }
}
