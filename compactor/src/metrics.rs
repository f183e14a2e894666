//! Every metric of the compactor, below the prefix `varve_compactor`.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// What the compactors of this node have done.
#[derive(Debug, Default, Clone)]
pub(crate) struct CompactorMetrics {
    /// Merges that this node has ended.
    pub(crate) merges: Counter,
    /// Ranges of metrics whose files this node has written.
    pub(crate) ranges: Counter,
    /// Samples that were written into files, and committed.
    pub(crate) samples: Counter,
    /// A tenant's part of a merge that could not be made, each time.
    pub(crate) failures: Counter,
    /// Objects of the inbox that were put aside.
    pub(crate) damaged_shipments: Counter,
    /// Files that left their tables since all of their samples have outlived their retention.
    pub(crate) expired_files: Counter,
    /// Tenants' days that nobody can read.
    pub(crate) set_aside: Gauge,
    /// 1 while the archive cannot be used.
    pub(crate) waiting: Gauge,
    /// Imported days merged into the archive.
    pub(crate) imported_days: Counter,
    /// Samples that imports added to the archive.
    pub(crate) imported_samples: Counter,
    /// Imported days that were rejected.
    pub(crate) import_failures: Counter,
    /// Imported days that are waiting to be merged.
    pub(crate) imports_waiting: Gauge,
}

impl CompactorMetrics {
    /// Registers everything; once a process.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let compactor = registry.sub_registry_with_prefix("varve_compactor");
        compactor.register("merges", "Days merged into the archive", self.merges.clone());
        compactor.register(
            "ranges",
            "Ranges of metrics that this compactor has merged",
            self.ranges.clone(),
        );
        compactor.register(
            "import_merges",
            "Imported days merged into the archive",
            self.imported_days.clone(),
        );
        compactor.register(
            "imported_samples",
            "Samples that imports added to the archive",
            self.imported_samples.clone(),
        );
        compactor.register(
            "import_failures",
            "Imported days that were rejected",
            self.import_failures.clone(),
        );
        compactor.register(
            "imports_waiting",
            "Imported days that are waiting to be merged",
            self.imports_waiting.clone(),
        );
        compactor.register("samples", "Samples written to the archive", self.samples.clone());
        compactor.register(
            "merge_failures",
            "Failed attempts to merge a tenant's day",
            self.failures.clone(),
        );
        compactor.register(
            "damaged_shipments",
            "Damaged objects found in the archive's inbox. Ingesters send their samples again",
            self.damaged_shipments.clone(),
        );
        compactor.register(
            "expired_files",
            "Archive files deleted because their samples exceeded the retention",
            self.expired_files.clone(),
        );
        compactor.register(
            "set_aside",
            "Tenant days whose compaction failed. Queries of these days fail",
            self.set_aside.clone(),
        );
        compactor.register(
            "waiting",
            "1 if the compactor is waiting for the archive's store",
            self.waiting.clone(),
        );
    }
}
