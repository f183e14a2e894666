//! The metrics of the stored retention.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::PendingRetention;

/// A shorter retention that is pending.
#[derive(Debug, Default)]
pub(super) struct RetentionMetrics {
    due_s: Gauge,
    bytes: Gauge,
}

impl RetentionMetrics {
    /// Registers everything; once a process.
    pub(super) fn register(&self, registry: &mut Registry) {
        let pending = registry.sub_registry_with_prefix("varve_archive_retention");
        pending.register_with_unit(
            "pending",
            "Size of the archive's files that a pending shorter retention will delete, completely or in part",
            Unit::Bytes,
            self.bytes.clone(),
        );
        pending.register_with_unit(
            "pending_timestamp",
            "When a pending shorter retention takes effect, since the Unix epoch; 0 if none is pending",
            Unit::Seconds,
            self.due_s.clone(),
        );
    }

    pub(super) fn set(&self, pending: Option<&PendingRetention>) {
        self.bytes.set(pending.map_or(0, |it| i64::try_from(it.bytes).unwrap_or(i64::MAX)));
        self.due_s.set(pending.map_or(0, |it| it.due_ms / 1_000));
    }
}
