//! Gaps: days of which the archive lacks samples that it had, because it was restored from an older backup, or objects
//! were deleted. A day whose table has lost a purge is a gap too, because it would return deleted samples.
//!
//! ```text
//!  a partition has receipts of merges that the archive lacks ─► its ingester ──┐
//!  a merge record names commits that a table's log lacks ─────► a compactor ───┴─► gaps/…  until the loss is accepted
//! ```
//!
//! Later merges would hide both kinds of evidence, so a gap is recorded before anything is shipped or committed on top of
//! it. Until then, queries make the same two comparisons themselves ([`crate::select::ArchiveSnapshot::check_complete`]).
//!
//! The numbers of lost merges are filled with empty merges. Partitions ignore receipts for numbers that they have seen, and
//! tables would take a reused number for a merge that they already have.

mod gap;
mod missing_files;
mod older_merges;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{Clock, Day, Failure, FailureKind, TenantId, Tier, TimestampMs};
use object_store::path::Path;

pub use self::gap::ArchiveGap;
use crate::deletes::ArchiveDeletes;
use crate::delta::{DeltaTable, TableSnapshot};
use crate::error::ArchiveError;
use crate::hand_over::{ArchiveStep, FinishedMerge, Merged, TableMerges};
use crate::merges::{AppendError, Merges};
use crate::store::ArchiveStore;
use crate::tables::days::days_of;
use crate::tables::{SampleTables, merge_of, text_of};

const FOLDER: &str = "gaps";

/// Merge records that are read at once.
const READS_MAX: usize = 8;

/// The gaps of an archive. Clones are the same.
#[derive(Debug, Clone)]
pub struct ArchiveGaps {
    store: ArchiveStore,
    merges: Merges,
    tables: SampleTables,
    clock: Arc<dyn Clock>,
}

/// What partitions know from their receipts that the archive has had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandedOver {
    /// The newest merge.
    pub merge: u64,
    /// The newest day that has left a partition.
    pub left: Day,
    /// The newest imported or restored sample.
    pub reach_ms: TimestampMs,
    /// The days that were imported, restored or merged more than once, each with the newest merge.
    pub late_merges: BTreeMap<Day, u64>,
}

/// The tables of a tenant, as [`SampleTables::of_tenant`].
type Snapshots = Vec<Option<Arc<TableSnapshot>>>;

impl HandedOver {
    /// Whether an archive with this newest merge has less.
    #[must_use]
    pub fn is_ahead_of(&self, newest: Option<&FinishedMerge>) -> bool {
        let (number, archived) = position(newest);
        self.merge > number || self.left > archived
    }

    /// What an archive with this newest merge lacks.
    #[must_use]
    pub fn gaps(&self, newest: Option<&FinishedMerge>) -> BTreeSet<ArchiveGap> {
        let (number, archived) = position(newest);
        // Newer days are among those that have left, or partitions ship them again as a whole.
        let last = archived.max(Day::of_newest(self.reach_ms));
        let late = self.late_merges.range(..=last).filter(|(_, merge)| **merge > number);
        let late = ArchiveGap::of_days(None, &late.map(|(day, _)| *day).collect());
        late.into_iter().chain(ArchiveGap::between(archived, self.left)).collect()
    }
}

impl ArchiveGaps {
    /// The gaps of the archive in `store`.
    #[must_use]
    pub fn new(store: ArchiveStore, clock: Arc<dyn Clock>) -> Self {
        let (merges, tables) =
            (Merges::new(store.clone()), SampleTables::new(store.clone(), Arc::clone(&clock)));
        Self { store, merges, tables, clock }
    }

    /// Those that were recorded. Takes one request.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn recorded(&self) -> Result<BTreeSet<ArchiveGap>, ArchiveError> {
        let objects = self.store.list(&Path::from(FOLDER)).await?;
        let names =
            objects.iter().filter_map(|it| it.location.parts().next_back().and_then(text_of));
        Ok(names.filter_map(|name| ArchiveGap::of_name(&name)).collect())
    }

    /// Records gaps. Recording one again changes nothing.
    ///
    /// # Errors
    /// When the store does not take them.
    #[chassis::boxed]
    pub async fn record(&self, gaps: &BTreeSet<ArchiveGap>) -> Result<(), ArchiveError> {
        for path in gaps.iter().map(path_of) {
            self.store.put(&path, "{}".into()).await?;
        }
        Ok(())
    }

    /// Records what the archive lacks of `handed_over`, which was read before this call, and fills the numbers of the lost
    /// merges. Returns the gaps.
    ///
    /// # Errors
    /// When the archive is not there at all, the store does not answer, or a compactor has to finish a merge first.
    #[chassis::boxed]
    pub async fn catch_up(
        &self,
        handed_over: &HandedOver,
    ) -> Result<BTreeSet<ArchiveGap>, Failure> {
        let mut newest = self.newest().await?;
        if !handed_over.is_ahead_of(newest.as_ref()) {
            return Ok(BTreeSet::new());
        }
        let gaps = handed_over.gaps(newest.as_ref());
        self.record(&gaps).await?;
        // One more than was lost: running queriers look only for the merge after the newest one that they know.
        let (number, _) = position(newest.as_ref());
        let step =
            ArchiveStep::CatchUp { archived: handed_over.left, reach_ms: handed_over.reach_ms };
        for _ in number..=number.max(handed_over.merge) {
            newest = Some(self.merges.append(newest.as_ref(), step.clone()).await?.merge);
        }
        Ok(gaps)
    }

    /// Continues after the days up to `left`, which had no samples when they left the partitions for an earlier archive.
    ///
    /// # Errors
    /// As [`Self::catch_up`].
    #[chassis::boxed]
    pub async fn skip_empty_days(&self, left: Day) -> Result<(), Failure> {
        let step = ArchiveStep::CatchUp { archived: left, reach_ms: TimestampMs::MIN };
        self.merges.append(self.newest().await?.as_ref(), step).await?;
        Ok(())
    }

    /// The recorded gaps, and those that commits have left which tables lack. Reads the logs of all tables.
    ///
    /// # Errors
    /// When the store does not answer, or a log is damaged.
    #[chassis::boxed]
    pub async fn find(&self) -> Result<BTreeSet<ArchiveGap>, Failure> {
        let mut gaps = BTreeSet::new();
        if let Some(newest) = self.newest().await? {
            gaps = Box::pin(self.of_older_merges(&newest)).await?;
            for (tenant, expected) in &newest.tables {
                gaps.extend(self.of_tables(tenant, expected).await?);
            }
        }
        // Last, since a compactor may have recorded a gap and committed on top of it meanwhile.
        gaps.extend(self.recorded().await?);
        Ok(gaps)
    }

    /// The gaps of a tenant whose tables should have the `expected` merges, according to a merge record.
    ///
    /// # Errors
    /// When the store does not answer, or a log or a record is damaged.
    pub async fn of_tables(
        &self,
        tenant: &TenantId,
        expected: &TableMerges,
    ) -> Result<BTreeSet<ArchiveGap>, Failure> {
        let snapshots = self.snapshots(tenant).await?;
        let found = merges_in(&snapshots);
        let behind = found.iter().zip(expected).filter(|(found, expected)| found < expected);
        let Some(first) = behind.map(|(found, _)| found + 1).min() else {
            return Ok(BTreeSet::new());
        };
        self.store.check_is_there().await?;
        let last = expected.iter().copied().max().unwrap_or_default();
        let records = stream::iter(first..=last).map(|number| self.merges.finished(number));
        let (mut records, mut lost) = (records.buffered(READS_MAX), BTreeSet::new());
        while let Some(record) = records.try_next().await? {
            let record = record.ok_or_else(|| replaced(tenant))?;
            let written = record.tables.get(tenant).filter(|_| record.merged.has_new_samples());
            // An older version did not record whose samples a merge had.
            let is_suspect = record.lacks_tables()
                && !record.merged.received().is_empty()
                && (found[0] + 1..=expected[0]).contains(&record.number);
            let is_lost = |(table, merge): (usize, &u64)| {
                *merge == record.number
                    && (found[table] + 1..=expected[table]).contains(merge)
                    && is_needed(&snapshots, table, record.merged.day())
            };
            if is_suspect || written.is_some_and(|merges| merges.iter().enumerate().any(is_lost)) {
                lost.insert(record.merged.day());
            }
            let merges = record.tables.get(tenant).copied().unwrap_or_default();
            for (table, merge) in merges.into_iter().enumerate() {
                if merge == record.number
                    && (found[table] + 1..=expected[table]).contains(&merge)
                    && let Some(snapshot) = &snapshots[table]
                {
                    lost.extend(Box::pin(self.purged_days(&record, snapshot)).await?);
                }
            }
        }
        Ok(ArchiveGap::of_days(Some(tenant), &lost).into_iter().collect())
    }

    /// The merges that the tables of a tenant have now.
    ///
    /// # Errors
    /// When the store does not answer, or a log is damaged.
    #[chassis::boxed]
    pub async fn table_merges(&self, tenant: &TenantId) -> Result<TableMerges, Failure> {
        Ok(merges_in(&self.snapshots(tenant).await?))
    }

    /// Forgets all gaps that [`Self::find`] returns, so that queries answer with what is left. Returns them.
    ///
    /// # Errors
    /// When the store does not answer, a log is damaged, or a merge is under way.
    #[chassis::boxed]
    pub async fn accept(&self) -> Result<BTreeSet<ArchiveGap>, Failure> {
        let (newest, gaps) = (self.newest().await?, self.find().await?);
        // The gaps of an older version's merges are found as long as one of these is the newest.
        let mut is_lowered =
            !gaps.is_empty() && newest.as_ref().is_some_and(FinishedMerge::lacks_tables);
        let mut tables = BTreeMap::new();
        for (tenant, expected) in newest.iter().flat_map(|newest| &newest.tables) {
            let found = self.table_merges(tenant).await?;
            is_lowered |= found.iter().zip(expected).any(|(found, expected)| found < expected);
            tables.insert(tenant.clone(), found);
        }
        if is_lowered {
            let appended =
                self.merges.append(newest.as_ref(), ArchiveStep::AcceptLoss(tables)).await?;
            if !appended.is_ours {
                return Err(AppendError::UnderWay(appended.merge.number).into());
            }
        }
        for path in gaps.iter().map(path_of) {
            self.store.delete(&path).await?;
        }
        Ok(gaps)
    }

    /// The newest merge. A folder that is not mounted has none either, and that is no evidence of a loss.
    async fn newest(&self) -> Result<Option<FinishedMerge>, Failure> {
        self.store.check_is_there().await?;
        let newest = self.merges.newest().await?;
        self.store.check_is_there().await?;
        Ok(newest)
    }

    /// The days of `table` from which the merge `record` may have purged samples.
    async fn purged_days(
        &self,
        record: &FinishedMerge,
        table: &TableSnapshot,
    ) -> Result<Vec<Day>, Failure> {
        // The merges of days only repeat the previous step.
        let step =
            record.purge.filter(|step| record.merged == Merged::NoDay && step.before != Day::NONE);
        let Some(step) = step else { return Ok(Vec::new()) };
        let list = ArchiveDeletes::new(self.store.clone()).list(step.list).await?;
        let Some(delete) = list.get(step.delete) else { return Ok(Vec::new()) };
        let month = step.before.previous().first_of_month()..step.before;
        let deleted = Day::of(delete.range.start_ms)..=Day::of(delete.range.end_ms);
        let days = days_of(table.files().map(Arc::as_ref)).into_keys();
        Ok(days.filter(|day| month.contains(day) && deleted.contains(day)).collect())
    }

    async fn snapshots(&self, tenant: &TenantId) -> Result<Snapshots, Failure> {
        let tables = self.tables.of_tenant(tenant);
        Ok(try_join_all(tables.iter().map(DeltaTable::snapshot)).await?)
    }
}

/// The number of the newest merge, and the newest archived day.
fn position(newest: Option<&FinishedMerge>) -> (u64, Day) {
    newest.map_or((0, Day::NONE), |merge| (merge.number, merge.archived))
}

fn merges_in(snapshots: &Snapshots) -> TableMerges {
    std::array::from_fn(|table| merge_of(snapshots[table].as_deref()))
}

/// Whether answers lack something if `table` has lost a commit for `day`. For lost rollups, queries read another tier.
fn is_needed(snapshots: &Snapshots, table: usize, day: Day) -> bool {
    let tier = table % Tier::ALL.len();
    let mut of_kind = snapshots[table - tier..][..Tier::ALL.len()].iter().flatten();
    let has_all = |snapshot: &Arc<TableSnapshot>| {
        let days = days_of(snapshot.files().map(Arc::as_ref));
        days.get(&day).is_some_and(|found| found.kept.is_none())
    };
    tier == Tier::Raw as usize || !of_kind.any(has_all)
}

fn path_of(gap: &ArchiveGap) -> Path {
    Path::from_iter([FOLDER, &gap.name()])
}

/// A merge record is gone that a later one counts on.
fn replaced(tenant: &TenantId) -> Failure {
    let text = format!(
        "the archive lacks commits of tenant {tenant} and the records of their merges: it was restored from an older \
         backup, or objects were deleted; restore a newer backup; `varve cluster status` names the affected days"
    );
    Failure::new(FailureKind::Corrupt, "err-varve-archive-incomplete", text)
}
