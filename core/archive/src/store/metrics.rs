//! What readers of an archive count.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// Counts what the readers of a process take from caches, and what they ask the store for. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct ReadMetrics {
    lookups: Family<LookupLabel, Counter>,
    /// Requests that were sent a second time.
    pub(super) hedges: Counter,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LookupLabel {
    outcome: &'static str,
}

/// Where blocks were found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Lookups {
    pub(super) memory: u64,
    pub(super) disk: u64,
    /// In neither.
    pub(super) misses: u64,
}

impl ReadMetrics {
    /// Registers everything; once a process.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let registry = registry.sub_registry_with_prefix("varve_archive");
        registry.register(
            "cache_requests",
            "Blocks of archived files requested by queries, by source: memory, disk, or neither (miss); excludes data that is cached in decoded form",
            metrics.lookups.clone(),
        );
        registry.register(
            "hedged_requests",
            "Query requests to the archive's store that were hedged (sent again) because the response was slow",
            metrics.hedges.clone(),
        );
        // A rate needs a beginning.
        metrics.count(Lookups::default());
        metrics
    }

    pub(super) fn count(&self, lookups: Lookups) {
        let Lookups { memory, disk, misses } = lookups;
        for (outcome, blocks) in [("memory", memory), ("disk", disk), ("miss", misses)] {
            self.lookups.get_or_create(&LookupLabel { outcome }).inc_by(blocks);
        }
    }
}
