//! The metrics of a node's log and checkpoints.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// All of it. The names are older than this crate, and dashboards know them.
#[derive(Debug, Clone)]
pub(crate) struct LogMetrics {
    /// How long one fdatasync takes.
    pub(crate) sync_seconds: Histogram,
    /// How much one batch holds.
    pub(crate) batch_bytes: Histogram,
    /// How many entries one message from another node brings.
    pub(crate) message_entries: Histogram,
    pub(crate) checkpoints: CheckpointMetrics,
}

/// The completed checkpoints of all replicas.
#[derive(Debug, Clone, Default)]
pub(crate) struct CheckpointMetrics {
    count: Counter,
    bytes: Counter,
    duration: Counter<f64, AtomicU64>,
}

impl CheckpointMetrics {
    fn register(&self, registry: &mut Registry) {
        registry.register("checkpoints", "Completed checkpoints", self.count.clone());
        registry.register_with_unit(
            "checkpoint",
            "Size of the records of completed checkpoints, before compression",
            Unit::Bytes,
            self.bytes.clone(),
        );
        registry.register_with_unit(
            "checkpoint_duration",
            "Time spent on encoding, writing and flushing completed checkpoints",
            Unit::Seconds,
            self.duration.clone(),
        );
    }

    pub(crate) fn completed(&self, bytes: u64, duration: Duration) {
        self.count.inc();
        self.bytes.inc_by(bytes);
        self.duration.inc_by(duration.as_secs_f64());
    }
}

impl LogMetrics {
    /// Registers the metrics.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::unregistered();
        let registry = registry.sub_registry_with_prefix("varve_ingester");
        registry.register_with_unit(
            "log_sync",
            "Duration of one fdatasync of the Raft log, which all partitions share",
            Unit::Seconds,
            metrics.sync_seconds.clone(),
        );
        registry.register_with_unit(
            "log_batch",
            "Size of one write to the Raft log",
            Unit::Bytes,
            metrics.batch_bytes.clone(),
        );
        registry.register(
            "log_message_entries",
            "Log entries of all partitions in one message from another node",
            metrics.message_entries.clone(),
        );
        metrics.checkpoints.register(registry);
        metrics
    }

    /// Metrics that nobody reads.
    pub(crate) fn unregistered() -> Self {
        Self {
            sync_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 14)),
            batch_bytes: Histogram::new(exponential_buckets(256.0, 4.0, 8)),
            message_entries: Histogram::new(exponential_buckets(1.0, 2.0, 8)),
            checkpoints: CheckpointMetrics::default(),
        }
    }
}
