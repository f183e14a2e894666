//! The memory formulas of `docs/operations/sizing.md`, for the soak's churn.

use super::STEP_MS;
use crate::overview::REPLICAS;
use crate::qualification::MINUTE_MS;
use crate::qualification::traffic::HOST_TICKS;

/// The memory of one node, in millions of bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizing {
    /// Excludes queries and their caches.
    pub(super) process_mb: f64,
    pub(super) machine_mb: f64,
}

impl Sizing {
    pub(super) fn of(series: u32, nodes: usize) -> Self {
        let active = f64::from(series) * REPLICAS as f64 / nodes as f64;
        let ended = active * (45 * MINUTE_MS / STEP_MS) as f64 / f64::from(HOST_TICKS);
        let process_mb = 200.0 + (active + 0.3 * ended) / 1e3;
        Self { process_mb, machine_mb: (2.0 * process_mb).max(1e3) }
    }
}

/// The limits that a node has by default on a machine of this size.
pub(super) fn limits(machine_mb: f64) -> [(&'static str, String); 2] {
    [("VARVE_INGESTER_MEMORY_LIMIT", 0.85), ("VARVE_QUERY_TOTAL_MEMORY_BYTES_MAX", 0.25)]
        .map(|(name, share)| (name, format!("{:.0}", machine_mb * 1e6 * share)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_has_twice_the_memory_of_the_process_and_at_least_a_gigabyte() {
        let sizes = [3, 6].map(|nodes| Sizing::of(300_000, nodes));
        assert_eq!(
            sizes.map(|it| (it.process_mb, it.machine_mb)),
            [(522.5, 1045.0), (361.25, 1000.0)]
        );
        assert_eq!(limits(1000.0).map(|(_, bytes)| bytes), ["850000000", "250000000"]);
    }
}
