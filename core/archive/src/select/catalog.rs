//! The catalog of the archive: the newest merge, and the files of each table by day.
//!
//! Checking for a new merge and for a new list of deletes takes two small, concurrent requests, which several queries share.
//! Without either, the tables that were read before are still valid. A caller that knows which [`CatalogProgress`] it needs
//! skips the check if the cached catalog has exactly that merge and that list.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::try_join;
use model::cache::ByteCache;
use model::deletes::DeleteList;
use model::{Clock, Day, Failure, TenantId, Tier, TimeRange, TimestampMs};
use object_store::path::Path;
use parking_lot::Mutex;

use crate::copies::CopyGap;
use crate::deletes::ArchiveDeletes;
use crate::delta::{DataFile, DeltaError, DeltaTable, FileStatistics, TableSnapshot};
use crate::failure;
use crate::gaps::{ArchiveGap, ArchiveGaps};
use crate::hand_over::{FinishedMerge, TableMerges};
use crate::merges::{FINISHED_MAX, Merges};
use crate::raw::{FileError, FileTail, StoredNames};
use crate::restore::RestoreLosses;
use crate::store::ArchiveStore;
use crate::tables::days::{TableDay, days_of, days_of_file};
use crate::tables::{SampleTables, merge_of, names_of, tail_of};

/// For how long a table is taken to be as it was read, unless there is a new merge. Files of days that are beyond their
/// retention leave without one, and are there for a day after that.
const TABLE_MS: i64 = 3_600_000;

/// The same in a folder, whose removed files are deleted early when its volume is full.
pub const FOLDER_TABLE_MS: i64 = 20_000;

/// For how long a cached catalog is used without a check. This bounds the delay of changes that no partition reports.
const CATALOG_MS: i64 = TABLE_MS;

/// What a file's entry takes in memory, in the table as in [`TableFiles`].
const FILE_BYTES: usize = 1_024;

/// The merges and tables of an archive, as far as anybody has asked for them.
#[derive(Debug)]
pub(super) struct Catalog {
    store: ArchiveStore,
    merges: Merges,
    deletes: ArchiveDeletes,
    pub(super) tables: SampleTables,
    pub(super) gaps: ArchiveGaps,
    pub(super) losses: RestoreLosses,
    clock: Arc<dyn Clock>,
    newest: SharedLook<Archived>,
    known: ByteCache<(TenantId, TableKind), Arc<SharedLook<Arc<TableFiles>>>>,
}

/// The point in the archive's history that a catalog has reached, or that a read requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatalogProgress {
    /// The number of the newest merge.
    pub merge: u64,
    /// The version of the list of deletes.
    pub deletes: u64,
    /// The newest day, which may be an imported or restored one.
    pub day: Day,
}

/// The state of the archive after its newest merge.
#[derive(Debug, Clone)]
pub(super) struct Archived {
    pub(super) merge: u64,
    /// As [`FinishedMerge::newest_day`].
    pub(super) day: Day,
    /// The newest day with imported or restored samples.
    pub(super) reach: Day,
    /// The newest day that was merged from the shipments of all partitions.
    pub(super) shipped: Day,
    /// The partitions have all later samples.
    pub(super) newest_ms: TimestampMs,
    pub(super) deletes: Arc<DeleteList>,
    pub(super) is_restoring: bool,
    pub(super) set_aside: Arc<BTreeSet<(TenantId, Day)>>,
    /// As [`FinishedMerge::tables`].
    pub(super) tables: Arc<BTreeMap<TenantId, TableMerges>>,
    /// Those that were recorded when the merge was first seen.
    pub(super) gaps: Arc<BTreeSet<ArchiveGap>>,
    /// The same for the losses of restores. A merge ends after each is recorded.
    pub(super) losses: Arc<[CopyGap]>,
    /// Tables that were read longer ago are read again.
    pub(super) table_age_ms_max: i64,
    /// The start of the last successful check for changes.
    checked_ms: TimestampMs,
}

/// Which of a tenant's tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum TableKind {
    /// Numbers, or their rollups.
    Numbers(Tier),
    /// Native histograms, or theirs.
    Histograms(Tier),
}

/// The files of a table.
#[derive(Debug)]
pub(super) struct TableFiles {
    /// `None` until the table's first commit.
    table: Option<Arc<TableSnapshot>>,
    /// Commits of this merge, and of those before it, are in the table.
    merge: u64,
    /// The same for the purges that had ended by this version of the list of deletes.
    deletes_version: u64,
    read_ms: i64,
    /// A file that has several days is there for each of them.
    pub(super) by_day: BTreeMap<Day, Vec<Arc<ArchivedFile>>>,
    pub(super) days: BTreeMap<Day, TableDay>,
}

/// A file of a table.
#[derive(Debug, Clone)]
pub(super) struct ArchivedFile {
    /// In the store.
    pub(super) path: Path,
    pub(super) tail: FileTail,
    pub(super) names: Option<StoredNames>,
    pub(super) statistics: FileStatistics,
    /// From its first day to its last one.
    pub(super) days: TimeRange,
}

/// Looks at something for several who ask at the same time. Nobody gets what was seen before he asked.
#[derive(Debug)]
struct SharedLook<T> {
    begun: AtomicU64,
    last: tokio::sync::Mutex<Look<T>>,
    /// What was seen last.
    known: Mutex<Option<T>>,
}

#[derive(Debug)]
struct Look<T> {
    number: u64,
    seen: Option<Result<T, Failure>>,
}

impl Catalog {
    /// Keeps tables in memory, at most `cache_bytes` beside those that are in use.
    pub(super) fn new(store: &ArchiveStore, clock: Arc<dyn Clock>, cache_bytes: usize) -> Self {
        Self {
            store: store.clone(),
            merges: Merges::new(store.clone()),
            deletes: ArchiveDeletes::new(store.clone()),
            tables: SampleTables::new(store.clone(), Arc::clone(&clock)),
            gaps: ArchiveGaps::new(store.clone(), Arc::clone(&clock)),
            losses: RestoreLosses::new(store.clone()),
            clock,
            newest: SharedLook::default(),
            known: ByteCache::yielding(cache_bytes),
        }
    }

    /// The current limit of the cached tables.
    pub(super) fn bytes_max(&self) -> u64 {
        self.known.bytes_max()
    }

    /// What the archive has now.
    pub(super) async fn archived(&self) -> Result<Archived, Failure> {
        self.newest
            .look(|known: Option<Archived>| self.look_for_changes(known.unwrap_or_default()))
            .await
    }

    /// The result of the last check, if it can replace a new one for a read that needs `required`. Never waits for a check
    /// that is in progress.
    pub(super) fn cached(&self, required: CatalogProgress) -> Option<Archived> {
        // Checking a folder is cheap, and detects at once that its volume is gone.
        let known = self.newest.known().filter(|_| self.store.is_remote())?;
        let age_ms = self.clock.now_ms().saturating_sub(known.checked_ms);
        // The end of a restore or a repair must be visible before partitions have its receipt.
        let is_settled = !known.is_restoring && known.set_aside.is_empty();
        let is_recent = (0..CATALOG_MS).contains(&age_ms);
        // Partitions that are behind the catalog may have gone back to older data, and lost later changes too.
        let is_ahead = known.merge > required.merge || known.deletes.version > required.deletes;
        (is_settled && is_recent && !is_ahead && known.progress().covers(required)).then_some(known)
    }

    async fn look_for_changes(&self, known: Archived) -> Result<Archived, Failure> {
        let checked_ms = self.clock.now_ms();
        let deletes = Box::pin(self.deletes.newest());
        let (archived, deletes) = try_join(self.look_for_merges(known), deletes).await?;
        Ok(Archived { deletes, checked_ms, ..archived })
    }

    async fn look_for_merges(&self, mut archived: Archived) -> Result<Archived, Failure> {
        if archived.merge == 0 {
            let Some(newest) = self.merges.newest().await? else {
                self.store.check_is_there().await?;
                return Ok(archived);
            };
            return self.after(newest).await;
        }
        loop {
            let mut finished = self.merges.finished_after(archived.merge).await?;
            let is_all = (finished.len() as u64) < FINISHED_MAX;
            if let Some(newest) = finished.pop() {
                archived = self.after(newest).await?;
            }
            if is_all {
                return Ok(archived);
            }
        }
    }

    async fn after(&self, merge: FinishedMerge) -> Result<Archived, Failure> {
        let may_be_restored = merge.lineage > 0 || merge.reach_ms > i64::MIN;
        let losses = if may_be_restored { self.losses.recorded().await? } else { Vec::new() };
        Ok(Archived {
            merge: merge.number,
            day: merge.newest_day(),
            reach: Day::of_newest(merge.reach_ms),
            shipped: merge.archived,
            newest_ms: merge.archived.end_ms().max(merge.reach_ms),
            deletes: Arc::default(),
            is_restoring: merge.is_restoring,
            set_aside: Arc::new(merge.set_aside),
            tables: Arc::new(merge.tables),
            gaps: Arc::new(self.gaps.recorded().await?),
            losses: losses.into(),
            table_age_ms_max: if self.store.is_folder() { FOLDER_TABLE_MS } else { TABLE_MS },
            checked_ms: TimestampMs::MIN,
        })
    }

    /// The files of a table, with those that merges have brought up to `archived`.
    pub(super) async fn files(
        &self,
        tenant: &TenantId,
        kind: TableKind,
        archived: &Archived,
    ) -> Result<Arc<TableFiles>, Failure> {
        let key = (tenant.clone(), kind);
        let look = self.known.get_or_default(&key);
        let now_ms = self.clock.now_ms();
        let expected = archived.table_merges(tenant)[kind.place()];
        // A table that has lost commits is read each time, so that queries notice when they are restored.
        let is_current = |files: &Arc<TableFiles>| {
            files.merge >= archived.merge
                && files.deletes_version >= archived.deletes.version
                && files.logged_merge() >= expected
                && now_ms.saturating_sub(files.read_ms) < archived.table_age_ms_max
        };
        if let Some(files) = look.known().filter(is_current) {
            return Ok(files);
        }
        // Boxed, because every query asks for all tables, and hardly any has to read one.
        let files = Box::pin(self.read_files(&look, tenant, kind, archived, now_ms)).await?;
        self.known.put(&key, look, files.memory_bytes());
        Ok(files)
    }

    async fn read_files(
        &self,
        look: &SharedLook<Arc<TableFiles>>,
        tenant: &TenantId,
        kind: TableKind,
        archived: &Archived,
        now_ms: i64,
    ) -> Result<Arc<TableFiles>, Failure> {
        let expected = archived.table_merges(tenant)[kind.place()];
        let table = match kind {
            TableKind::Numbers(tier) => self.tables.tier(tenant, tier),
            TableKind::Histograms(tier) => self.tables.histogram_tier(tenant, tier),
        };
        look.look(async |known: Option<Arc<TableFiles>>| {
            let known = known.and_then(|files| files.table.clone());
            let snapshot = match known {
                Some(known) => refresh(&table, &known, expected).await?,
                None => table.snapshot().await?,
            };
            if snapshot.is_none() {
                self.store.check_is_there().await?;
            }
            Ok(Arc::new(TableFiles::new(&table, snapshot, archived, now_ms)?))
        })
        .await
    }
}

/// The newest snapshot of a table that should have the merge `expected`. It is read from the beginning if its log is not the
/// one that `known` came from: the archive may have been restored from a backup.
async fn refresh(
    table: &DeltaTable,
    known: &Arc<TableSnapshot>,
    expected: u64,
) -> Result<Option<Arc<TableSnapshot>>, DeltaError> {
    match table.refresh(known).await {
        Ok(snapshot) if merge_of(Some(&snapshot)) >= expected => Ok(Some(snapshot)),
        Ok(_) | Err(DeltaError::Gap { .. } | DeltaError::Damaged { .. }) => table.snapshot().await,
        Err(error) => Err(error),
    }
}

impl TableKind {
    /// All tables, in the order of [`TableMerges`].
    pub(super) fn all() -> impl Iterator<Item = Self> {
        Tier::ALL.map(Self::Numbers).into_iter().chain(Tier::ALL.map(Self::Histograms))
    }

    const fn place(self) -> usize {
        match self {
            Self::Numbers(tier) => tier as usize,
            Self::Histograms(tier) => Tier::ALL.len() + tier as usize,
        }
    }
}

impl CatalogProgress {
    /// Whether a catalog at this point has everything that one at `required` has.
    pub(crate) fn covers(self, required: Self) -> bool {
        self.merge >= required.merge && self.deletes >= required.deletes && self.day >= required.day
    }
}

impl Archived {
    pub(super) fn progress(&self) -> CatalogProgress {
        CatalogProgress { merge: self.merge, deletes: self.deletes.version, day: self.day }
    }

    /// The merges that the tables of `tenant` should have.
    pub(super) fn table_merges(&self, tenant: &TenantId) -> TableMerges {
        self.tables.get(tenant).copied().unwrap_or_default()
    }

    /// Fails if one of these days was set aside for `tenant`.
    pub(super) fn check(
        &self,
        tenant: &TenantId,
        days: &[RangeInclusive<Day>],
    ) -> Result<(), Failure> {
        let is_asked = |(other, day): &&(TenantId, Day)| {
            other == tenant && days.iter().any(|days| days.contains(day))
        };
        match self.set_aside.iter().find(is_asked) {
            Some((tenant, day)) => Err(failure::set_aside(tenant, *day)),
            None => Ok(()),
        }
    }
}

impl Default for Archived {
    fn default() -> Self {
        let (set_aside, tables, gaps, losses) = Default::default();
        Self {
            merge: 0,
            day: Day::NONE,
            reach: Day::NONE,
            shipped: Day::NONE,
            newest_ms: TimestampMs::MIN,
            deletes: Arc::default(),
            is_restoring: false,
            set_aside,
            tables,
            gaps,
            losses,
            table_age_ms_max: TABLE_MS,
            checked_ms: TimestampMs::MIN,
        }
    }
}

impl TableFiles {
    /// The newest merge in the table's log.
    pub(super) fn logged_merge(&self) -> u64 {
        merge_of(self.table.as_deref())
    }

    /// Each file once, as the table's log has it.
    pub(super) fn logged(&self) -> impl Iterator<Item = &DataFile> {
        self.table.iter().flat_map(|table| table.files()).map(|file| &**file)
    }

    fn new(
        table: &DeltaTable,
        snapshot: Option<Arc<TableSnapshot>>,
        archived: &Archived,
        read_ms: i64,
    ) -> Result<Self, FileError> {
        let mut by_day: BTreeMap<Day, Vec<Arc<ArchivedFile>>> = BTreeMap::new();
        let files = || snapshot.iter().flat_map(|snapshot| snapshot.files());
        for file in files() {
            let path = table.locate(&file.path);
            let days = days_of_file(file);
            let Some(tail) = tail_of(file).filter(|_| !days.is_empty()) else {
                let what = "the table's log does not record its day and tail".to_owned();
                return Err(FileError::Foreign { file: path.as_ref().into(), what });
            };
            let all = || days.iter().map(|(day, _)| *day);
            let [first, last] = [all().min(), all().max()].map(|day| day.unwrap_or(Day::NONE));
            let extent = TimeRange::new(first.previous().end_ms().saturating_add(1), last.end_ms());
            let statistics = file.statistics.clone();
            let names = names_of(file);
            let file = Arc::new(ArchivedFile { path, tail, names, statistics, days: extent });
            for (day, _) in days {
                by_day.entry(day).or_default().push(Arc::clone(&file));
            }
        }
        let days = days_of(files().map(|file| &**file));
        let (merge, deletes_version) = (archived.merge, archived.deletes.version);
        Ok(Self { table: snapshot, merge, deletes_version, read_ms, by_day, days })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.by_day.values().map(Vec::len).sum::<usize>() * FILE_BYTES
    }
}

impl<T> Default for SharedLook<T> {
    fn default() -> Self {
        let last = tokio::sync::Mutex::new(Look { number: 0, seen: None });
        Self { begun: AtomicU64::new(0), last, known: Mutex::new(None) }
    }
}

impl<T: Clone> SharedLook<T> {
    fn known(&self) -> Option<T> {
        self.known.lock().clone()
    }

    /// What is there now. `look` gets what was seen before, if there was anything.
    async fn look(
        &self,
        look: impl AsyncFnOnce(Option<T>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let asked = self.begun.load(Ordering::SeqCst);
        // Others wait here while one looks, and take what he has seen if he began after they had asked.
        let mut last = self.last.lock().await;
        if let Some(seen) = last.seen.as_ref().filter(|_| last.number > asked) {
            return seen.clone();
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let seen = look(self.known()).await;
        if let Ok(seen) = &seen {
            *self.known.lock() = Some(seen.clone());
        }
        *last = Look { number, seen: Some(seen.clone()) };
        seen
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::future::join_all;
    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn those_who_ask_together_share_a_look_that_began_later() {
        let (shared, looks) = (SharedLook::default(), AtomicU64::new(0));
        let look = || {
            shared.look(async |known: Option<u64>| {
                let seen = looks.fetch_add(1, Ordering::SeqCst) + 1;
                yield_now().await;
                assert_eq!(known.unwrap_or_default(), seen - 1);
                Ok(seen)
            })
        };
        // The first one had begun when the others asked.
        assert_eq!(join_all([look(), look(), look()]).await, [Ok(1), Ok(2), Ok(2)]);
        assert_eq!(look().await, Ok(3));
        // Whoever gives up leaves the look to the next one.
        assert!(shared.look(async |_| std::future::pending().await).now_or_never().is_none());
        let failed = shared.look(async |known| {
            assert_eq!(known, Some(3));
            Err(failure::stopping())
        });
        assert_eq!(failed.await, Err(failure::stopping()));
        assert_eq!(look().await, Ok(4));
    }
}
