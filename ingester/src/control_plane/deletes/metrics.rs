//! The metrics of deletes. Only the leader of the meta group reports values, so that sums and alerts count each once.

use std::sync::Arc;
use std::time::Duration;

use model::TimestampMs;
use model::deletes::{Delete, DeleteState};
use model::time::millis;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Debug, Default)]
pub(super) struct DeleteMetrics {
    by_state: Family<StateLabel, Gauge>,
    pub(super) overdue_s: Gauge,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    state: &'static str,
}

impl DeleteMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "varve_ingester_deletes",
            "Deletes in the cluster's list, by state. 0 on nodes that do not lead the meta group",
            metrics.by_state.clone(),
        );
        registry.register(
            "varve_ingester_delete_overdue_seconds",
            "Longest time that the next step of a delete has been due. 0 on nodes that do not lead the meta group",
            metrics.overdue_s.clone(),
        );
        metrics.set(&[], 0, Duration::ZERO);
        metrics
    }

    pub(super) fn set(&self, deletes: &[Arc<Delete>], now_ms: TimestampMs, erase_delay: Duration) {
        for state in DeleteState::ALL {
            let count: i64 = deletes.iter().map(|delete| i64::from(delete.state == state)).sum();
            self.by_state.get_or_create(&StateLabel { state: state.name() }).set(count);
        }
        let due_ms = deletes.iter().map(|delete| match delete.state {
            DeleteState::Hidden => delete.purge_at_ms,
            DeleteState::Purging => delete.changed_ms,
            DeleteState::Ended => delete.changed_ms.saturating_add(millis(erase_delay)),
            DeleteState::Undone | DeleteState::Erased => now_ms,
        });
        self.overdue_s.set(now_ms.saturating_sub(due_ms.fold(now_ms, i64::min)) / 1_000);
    }
}
