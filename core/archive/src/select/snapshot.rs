//! The archive at one moment, and what its readers share.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::available_parallelism;

use model::{Clock, Day, Failure, Matcher, TenantId, Tier, TimeRange};
use tokio::sync::Semaphore;
use tracing::debug;

use super::catalog::{Archived, Catalog, CatalogProgress, TableKind};
use super::deleted::purge_generation;
use super::row_groups::{RowGroup, Wanted};
use super::search::{SearchScope, SeriesSearch};
use super::selection::{ArchivedSeries, SelectionLimit};
use crate::memory_cache::MemoryCache;
use crate::store::{ArchiveStore, DiskCache, ObjectReader, ReadCache};

/// Less than it takes to raise the retention after an expiry, and enough for the frames of a backfill to share requests.
const WRITES_TABLE_AGE_MS_MAX: i64 = 2_000;

/// Reads samples of the archive. Cheap to clone; clones share their caches.
#[derive(Debug, Clone)]
pub struct ArchiveReader(Arc<Shared>);

/// What readers of an archive share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) catalog: Catalog,
    pub(super) objects: ObjectReader,
    store: ArchiveStore,
    disk: Option<DiskCache>,
    pub(super) cache: Arc<MemoryCache>,
    /// One for each thread that may decode samples. More would only take memory.
    pub(super) decoders: Arc<Semaphore>,
    pub(super) threads: usize,
    pub(super) selection_limit: Option<Arc<dyn SelectionLimit>>,
    /// The merge after which tables and footers were last preloaded.
    preloaded_merge: AtomicU64,
}

/// The archive after the merges that were finished at one moment.
#[derive(Debug, Clone)]
pub struct ArchiveSnapshot {
    pub(super) shared: Arc<Shared>,
    pub(super) archived: Archived,
    /// Whether it ignores the deletes that can still be undone.
    pub(super) includes_hidden: bool,
}

impl ArchiveReader {
    /// Reads `store`, and keeps at most `cache_bytes` of it in memory.
    #[must_use]
    pub fn new(store: ArchiveStore, clock: Arc<dyn Clock>, cache_bytes: usize) -> Self {
        let cache = ReadCache { memory_bytes: cache_bytes, ..ReadCache::default() };
        Self::with_cache(store, clock, cache)
    }

    /// Reads `store`. Footers, indexes and rows share most of the memory. An eighth is reserved for the lists of files, which
    /// every query needs. Blocks are confined to a quarter, because every scan passes through them.
    #[must_use]
    pub fn with_cache(store: ArchiveStore, clock: Arc<dyn Clock>, cache: ReadCache) -> Self {
        let catalog_bytes = cache.memory_bytes / 8;
        // The operating system caches the files of a folder.
        let block_bytes = if store.is_remote() { cache.memory_bytes / 4 } else { 0 };
        let decoded_bytes = cache.memory_bytes - catalog_bytes - block_bytes;
        let threads = available_parallelism().map_or(1, NonZero::get);
        let store = if store.is_remote() { store.hedged(&cache.metrics) } else { store };
        let selection_limit = cache.selection_limit.clone();
        let blocks = ReadCache { memory_bytes: block_bytes, ..cache };
        Self(Arc::new(Shared {
            catalog: Catalog::new(&store, clock, catalog_bytes),
            disk: blocks.disk.clone(),
            objects: ObjectReader::new(Arc::clone(store.objects()), blocks),
            cache: Arc::new(MemoryCache::new(decoded_bytes)),
            decoders: Arc::new(Semaphore::new(threads)),
            threads,
            selection_limit,
            preloaded_merge: AtomicU64::new(0),
            store,
        }))
    }

    /// The store that it reads.
    #[must_use]
    pub fn store(&self) -> &ArchiveStore {
        &self.0.store
    }

    #[cfg(test)]
    pub(super) fn shared(&self) -> &Shared {
        &self.0
    }

    /// The archive as it is now: with all merges and deletes that were stored when this was called. If none is new, it costs
    /// two small requests, which several callers share.
    ///
    /// # Errors
    /// When the store cannot be read.
    #[chassis::boxed]
    pub async fn snapshot(&self) -> Result<ArchiveSnapshot, Failure> {
        Ok(self.snapshot_of(self.0.catalog.archived().await?))
    }

    /// A snapshot that has reached `required`, without any request. `None` if the store has to be checked.
    #[must_use]
    pub fn cached_snapshot(&self, required: CatalogProgress) -> Option<ArchiveSnapshot> {
        self.0.catalog.cached(required).map(|archived| self.snapshot_of(archived))
    }

    fn snapshot_of(&self, archived: Archived) -> ArchiveSnapshot {
        ArchiveSnapshot { shared: Arc::clone(&self.0), archived, includes_hidden: false }
    }

    /// As [`ArchiveReader::snapshot`], but without files that have expired since the last merge. A query may still read
    /// these, whereas a write must not count on them. It includes the samples that an undo may bring back.
    ///
    /// # Errors
    /// When the store cannot be read.
    #[chassis::boxed]
    pub async fn snapshot_for_writes(&self) -> Result<ArchiveSnapshot, Failure> {
        Ok(self.snapshot().await?.for_writes())
    }

    /// Empties the disk cache if a delete has been purged since it was last emptied. At the first call and after each merge, it
    /// also loads the logs and the newest footers. It does nothing for a folder.
    ///
    /// # Errors
    /// When the store cannot be checked for changes.
    #[chassis::boxed]
    pub async fn update_caches(&self) -> Result<(), Failure> {
        let shared = &self.0;
        if !shared.store.is_remote() {
            return Ok(());
        }
        let archived = shared.catalog.archived().await?;
        if let Some(disk) = &shared.disk {
            disk.set_generation(purge_generation(&archived.deletes)).await?;
        }
        // The preload is not repeated after a failure, which would keep an idle bucket busy.
        if shared.preloaded_merge.swap(archived.merge, Ordering::Relaxed) != archived.merge
            && let Err(failure) = shared.preload(&archived).await
        {
            debug!(%failure, "failed to preload the archive");
        }
        Ok(())
    }
}

impl ArchiveSnapshot {
    /// See [`ArchiveReader::snapshot_for_writes`].
    pub(super) fn for_writes(mut self) -> Self {
        self.archived.table_age_ms_max = WRITES_TABLE_AGE_MS_MAX;
        Self { includes_hidden: true, ..self }
    }

    /// The newest day that it has, which may be an imported or restored one; [`Day::NONE`] without any.
    #[must_use]
    pub const fn archived(&self) -> Day {
        self.archived.day
    }

    /// The newest day that has the samples of all partitions. Later days have only what was imported or restored.
    #[must_use]
    pub const fn shipped(&self) -> Day {
        self.archived.shipped
    }

    /// Whether a restore has samples left to merge.
    #[must_use]
    pub const fn is_restoring(&self) -> bool {
        self.archived.is_restoring
    }

    /// Opens the files in which a query selects the series of [`Self::select`].
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn search(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<SeriesSearch, Failure> {
        let groups = self.raw_groups(tenant, matchers, range).await?;
        let filter = self.delete_filter(tenant, matchers, range);
        Ok(SeriesSearch::new(&self.shared, matchers, groups, filter, range))
    }

    /// The series that satisfy all matchers and may have samples in `range`.
    ///
    /// # Errors
    /// When a file or table cannot be read, or a day in `range` was set aside.
    #[chassis::boxed]
    pub async fn select(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<ArchivedSeries, Failure> {
        self.search(tenant, matchers, range).await?.select_in(SearchScope::ALL).await
    }

    /// Estimates how many raw samples a series has on `day`, from the row groups that may contain the matchers' metrics.
    /// `None` if there are none, or if some have native histograms. It is the same for all shards.
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn samples_per_day(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        day: Day,
    ) -> Result<Option<i64>, Failure> {
        let range = TimeRange::new(day.end_ms(), day.end_ms());
        let groups = self.raw_groups(tenant, matchers, range).await?;
        let are_floats = groups.iter().all(|group| group.kind == TableKind::Numbers(Tier::Raw));
        let samples = groups.iter().map(|group| group.file.row_samples(group.number));
        Ok(samples.max().filter(|_| are_floats))
    }

    async fn raw_groups(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Result<Vec<RowGroup>, Failure> {
        let tables = [TableKind::Numbers(Tier::Raw), TableKind::Histograms(Tier::Raw)];
        let tables = &tables.map(|kind| (kind, Arc::from([range])));
        let wanted = Wanted { tenant, matcher_sets: &[matchers], tables };
        self.shared.row_groups(&self.archived, wanted).await
    }
}
