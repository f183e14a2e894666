//! The parts of an archive that a compactor works with.

use std::sync::Arc;

use archive::claims::Claims;
use archive::deletes::ArchiveDeletes;
use archive::gaps::ArchiveGaps;
use archive::imports::Imports;
use archive::inbox::Inbox;
use archive::merges::Merges;
use archive::store::ArchiveStore;
use archive::tables::SampleTables;
use model::{Clock, Failure, FailureKind};

use crate::workers::Workers;

/// An archive, opened for merging. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct Archive {
    pub(crate) store: ArchiveStore,
    pub(crate) inbox: Inbox,
    pub(crate) imports: Imports,
    pub(crate) deletes: ArchiveDeletes,
    pub(crate) merges: Merges,
    pub(crate) tables: SampleTables,
    pub(crate) gaps: ArchiveGaps,
    pub(crate) claims: Claims,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) workers: Workers,
}

impl Archive {
    pub(crate) fn new(store: ArchiveStore, clock: Arc<dyn Clock>) -> Self {
        Self {
            inbox: Inbox::new(store.clone()),
            imports: Imports::new(store.clone()),
            deletes: ArchiveDeletes::new(store.clone()),
            merges: Merges::new(store.clone()),
            tables: SampleTables::new(store.clone(), Arc::clone(&clock)),
            gaps: ArchiveGaps::new(store.clone(), Arc::clone(&clock)),
            claims: Claims::new(store.clone()),
            store,
            clock,
            workers: Workers::default(),
        }
    }

    /// Makes the archive's rewrites use the threads and the memory limit of `workers`.
    pub(crate) fn with_workers(self, workers: Workers) -> Self {
        Self { workers, ..self }
    }

    /// Fails with a conflict if another compactor has ended this merge.
    pub(crate) async fn check_is_open(&self, merge: u64) -> Result<(), Failure> {
        if self.merges.finished(merge).await?.is_none() {
            return Ok(());
        }
        let text = format!("another compactor has finished merge {merge}");
        Err(Failure::new(FailureKind::Unavailable, "err-varve-archive-conflict", text))
    }
}
