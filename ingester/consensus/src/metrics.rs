//! What the log writer of a node measures.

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
        metrics
    }

    /// Metrics that nobody reads.
    pub(crate) fn unregistered() -> Self {
        Self {
            sync_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 14)),
            batch_bytes: Histogram::new(exponential_buckets(256.0, 4.0, 8)),
            message_entries: Histogram::new(exponential_buckets(1.0, 2.0, 8)),
        }
    }
}
