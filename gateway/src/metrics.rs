//! Every metric of the gateway, below the prefix `varve_gateway`.

use std::collections::HashSet;
use std::time::Duration;

use axum::http::StatusCode;
use model::TenantId;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use crate::ha_pairs::metrics::HaPairMetrics;
use crate::rejections::Rejections;

/// Upper bounds of the append latency's buckets, in seconds: from an fsync on a fast disk to the
/// write timeout.
const APPEND_BUCKETS_S: [f64; 12] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0];

/// Tenants that are told apart by the counter of limits. Further ones are counted together.
const LIMITED_TENANTS_MAX: usize = 1_000;

/// Counters of the gateway's work.
#[derive(Debug)]
pub(crate) struct GatewayMetrics {
    requests: Family<StatusLabel, Counter>,
    samples: Counter,
    discarded: Family<ReasonLabel, Counter>,
    /// Bounded by the limits file, as only its tenants have rules.
    dropped: Family<RuleLabels, Counter>,
    limited: Family<LimitedLabels, Counter>,
    /// Tenants whose limits are counted by name.
    limited_tenants: Mutex<HashSet<TenantId>>,
    compressed_bytes: Counter,
    decoded_bytes: Counter,
    cache_hits: Counter,
    cache_misses: Counter,
    cache_evictions: Counter,
    append_duration: Histogram,
    pub(crate) ha_pairs: HaPairMetrics,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StatusLabel {
    status: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LimitedLabels {
    /// Empty for tenants beyond [`LIMITED_TENANTS_MAX`].
    tenant: String,
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RuleLabels {
    tenant: String,
    /// The position in `metric_relabel_configs`, from 1.
    rule: u64,
}

impl GatewayMetrics {
    /// Registers everything; once a process.
    pub(crate) fn register(&self, registry: &mut Registry, cache_size: Box<dyn Collector>) {
        let gateway = registry.sub_registry_with_prefix("varve_gateway");
        gateway.register("requests", "Write requests, by HTTP status", self.requests.clone());
        gateway.register("samples", "Samples and histograms received", self.samples.clone());
        gateway.register(
            "discarded",
            "Samples, histograms, exemplars and metadata not stored, by reason",
            self.discarded.clone(),
        );
        gateway.register(
            "relabel_dropped_samples",
            "Samples and histograms dropped by a tenant's metric_relabel_configs, by tenant and rule",
            self.dropped.clone(),
        );
        gateway.register(
            "limited_writes",
            "Writes fully or partially rejected by a tenant limit, by tenant and reason",
            self.limited.clone(),
        );
        gateway.register_with_unit(
            "received",
            "Size of write requests as received, compressed",
            Unit::Bytes,
            self.compressed_bytes.clone(),
        );
        gateway.register_with_unit(
            "decoded",
            "Size of write requests after decompression",
            Unit::Bytes,
            self.decoded_bytes.clone(),
        );
        gateway.register(
            "series_cache_hits",
            "Series of write requests found in the cache",
            self.cache_hits.clone(),
        );
        gateway.register(
            "series_cache_misses",
            "Series of write requests not found in the cache",
            self.cache_misses.clone(),
        );
        gateway.register(
            "series_cache_evictions",
            "Series evicted from the cache because they are no longer written",
            self.cache_evictions.clone(),
        );
        gateway.register_with_unit(
            "append_duration",
            "Time until the partitions acknowledged the frames of a request",
            Unit::Seconds,
            self.append_duration.clone(),
        );
        self.ha_pairs.register(gateway);
        gateway.register_collector(cache_size);
    }

    pub(crate) fn count_request(&self, status: StatusCode) {
        self.requests.get_or_create(&StatusLabel { status: status.as_u16() }).inc();
    }

    pub(crate) fn count_bytes(&self, compressed: usize, decoded: usize) {
        self.compressed_bytes.inc_by(compressed as u64);
        self.decoded_bytes.inc_by(decoded as u64);
    }

    /// Counts the samples of a write, and those that each rule has `dropped`.
    pub(crate) fn count_samples(
        &self,
        tenant: &TenantId,
        samples: u64,
        dropped: &[u64],
        rejections: &Rejections,
    ) {
        self.samples.inc_by(samples);
        for (rule, n) in (1_u64..).zip(dropped).filter(|(_, n)| **n > 0) {
            self.dropped.get_or_create(&RuleLabels { tenant: tenant.to_string(), rule }).inc_by(*n);
        }
        for (reason, n) in rejections.by_reason() {
            self.discarded.get_or_create(&ReasonLabel { reason: reason.id() }).inc_by(n);
            if reason.is_limit() {
                self.count_limited(tenant, reason.id());
            }
        }
    }

    /// Counts a write that a limit of its tenant has refused, or some of it.
    pub(crate) fn count_limited(&self, tenant: &TenantId, reason: &'static str) {
        let mut named = self.limited_tenants.lock();
        let is_named = named.contains(tenant) || named.len() < LIMITED_TENANTS_MAX;
        if is_named {
            named.insert(tenant.clone());
        }
        drop(named);
        let tenant = if is_named { tenant.to_string() } else { String::new() };
        self.limited.get_or_create(&LimitedLabels { tenant, reason }).inc();
    }

    pub(crate) fn count_probes(&self, hits: u64, misses: u64) {
        self.cache_hits.inc_by(hits);
        self.cache_misses.inc_by(misses);
    }

    pub(crate) fn count_evictions(&self, n: usize) {
        self.cache_evictions.inc_by(n as u64);
    }

    pub(crate) fn observe_append(&self, took: Duration) {
        self.append_duration.observe(took.as_secs_f64());
    }
}

impl Default for GatewayMetrics {
    fn default() -> Self {
        Self {
            requests: Family::default(),
            samples: Counter::default(),
            discarded: Family::default(),
            dropped: Family::default(),
            limited: Family::default(),
            limited_tenants: Mutex::default(),
            compressed_bytes: Counter::default(),
            decoded_bytes: Counter::default(),
            cache_hits: Counter::default(),
            cache_misses: Counter::default(),
            cache_evictions: Counter::default(),
            append_duration: Histogram::new(APPEND_BUCKETS_S),
            ha_pairs: HaPairMetrics::default(),
        }
    }
}
