//! Files that a table's log names and the store lacks, and how their loss is accepted.
//!
//! The other files of such a day stay. They are marked as not having all series, so that queries prefer a tier that has the
//! whole day, and no rollups are computed from what is left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Day, Failure, TenantId, Tier};

use super::{ArchiveGap, ArchiveGaps};
use crate::day_files::{DayWriter, is_version_file, mark_as, replace_rest};
use crate::delta::{DataFile, DeltaTable, TableSnapshot};
use crate::error::ArchiveError;
use crate::hand_over::ArchiveStep;
use crate::raw::{DetailedRollups, Floats, HistogramRollups, Histograms, LabelColumns, Table};
use crate::tables::Partition;
use crate::tables::days::{TableDay, days_of};

type Days = BTreeMap<Day, TableDay>;

impl ArchiveGaps {
    /// The days of the files that tables name and the store lacks. Lists all files.
    ///
    /// # Errors
    /// When the store does not answer, or a log is damaged.
    pub async fn of_missing_files(&self) -> Result<BTreeSet<ArchiveGap>, Failure> {
        let mut gaps = BTreeSet::new();
        for tenant in self.tables.tenants().await? {
            let mut days = BTreeSet::new();
            for table in self.tables.of_tenant(&tenant) {
                let Some(snapshot) = table.snapshot().await? else { continue };
                days.extend(days_in(&self.missing_files(&table, &snapshot).await?).into_keys());
            }
            gaps.extend(ArchiveGap::of_days(Some(&tenant), &days));
        }
        Ok(gaps)
    }

    /// Removes these files from their tables, so that queries answer with what is left. Returns their days.
    ///
    /// # Errors
    /// When the store does not answer, a log is damaged, or a compactor has replaced the files meanwhile.
    pub async fn accept_missing_files(&self) -> Result<BTreeSet<ArchiveGap>, Failure> {
        let mut gaps = BTreeSet::new();
        for tenant in self.tables.tenants().await? {
            gaps.extend(ArchiveGap::of_days(Some(&tenant), &self.accept_of(&tenant).await?));
        }
        if !gaps.is_empty() {
            // Queriers read the tables again after a merge. One that is under way has the same effect.
            let newest = self.newest().await?.unwrap_or_default();
            if self.merges.open(newest.number + 1).await?.is_none() {
                self.merges.append(Some(&newest), ArchiveStep::AnnounceGaps).await?;
            }
        }
        Ok(gaps)
    }

    async fn accept_of(&self, tenant: &TenantId) -> Result<BTreeSet<Day>, Failure> {
        let tables = self.tables.of_tenant(tenant);
        let (numbers, histograms) = tables.split_at(Tier::ALL.len());
        let mut days = Box::pin(self.accept_in::<Floats, DetailedRollups>(numbers)).await?;
        days.extend(Box::pin(self.accept_in::<Histograms, HistogramRollups>(histograms)).await?);
        Ok(days)
    }

    /// The same for the tables of samples `S` and their rollups `R`, finest first.
    async fn accept_in<S: Table, R: Table>(
        &self,
        tables: &[DeltaTable],
    ) -> Result<BTreeSet<Day>, Failure> {
        let (mut lost, mut raw) = (BTreeSet::new(), Days::new());
        for (tier, table) in Tier::ALL.into_iter().zip(tables) {
            let Some(mut snapshot) = table.snapshot().await? else { continue };
            let mut missing = self.missing_files(table, &snapshot).await?;
            // A directory that is not mounted lacks all files.
            self.store.check_is_there().await?;
            while let Some(first) = missing.first().map(Arc::clone) {
                let is_sibling = |file: &Arc<DataFile>| has_same_days(file, &first);
                let gone: Vec<_> = missing.extract_if(.., |file| is_sibling(file)).collect();
                let files: Vec<_> = snapshot.files().filter(|it| is_sibling(it)).cloned().collect();
                let (old, marked) = replacement(&files, &gone, &raw);
                let new = match marked {
                    None => Vec::new(),
                    Some(days) if tier == Tier::Raw => self.mark::<S>(table, tier, &days).await?,
                    Some(days) => self.mark::<R>(table, tier, &days).await?,
                };
                snapshot = table.commit(&replace_rest(&snapshot, &old, &new)).await?;
                lost.extend(days_in(&gone).into_keys());
            }
            if tier == Tier::Raw {
                raw = days_of(snapshot.files().map(Arc::as_ref));
            }
        }
        Ok(lost)
    }

    /// Writes a version file that describes `days`.
    async fn mark<T: Table>(
        &self,
        table: &DeltaTable,
        tier: Tier,
        days: &Days,
    ) -> Result<Vec<Arc<DataFile>>, ArchiveError> {
        let partition = Partition::of(tier, days.keys().next().copied().unwrap_or(Day::NONE));
        let (labels, now_ms) = (LabelColumns::default(), self.clock.now_ms());
        let mut writer = DayWriter::<T>::new(&self.store, table.clone(), partition, labels, now_ms);
        writer.write_version_file().await?;
        Ok(mark_as(&writer.finish().await?, days))
    }

    async fn missing_files(
        &self,
        table: &DeltaTable,
        snapshot: &TableSnapshot,
    ) -> Result<Vec<Arc<DataFile>>, ArchiveError> {
        let listed = self.store.list(table.path()).await?;
        let listed: BTreeSet<_> = listed.into_iter().map(|it| it.location).collect();
        let mut missing = Vec::new();
        for file in snapshot.files().filter(|file| !listed.contains(&table.locate(&file.path))) {
            // A listing alone is no evidence for a deletion.
            if self.store.find(&table.locate(&file.path)).await?.is_none() {
                missing.push(Arc::clone(file));
            }
        }
        Ok(missing)
    }
}

/// Which of the `files` of some days leave their table if some are `gone`, and what a new version file says, if they need one.
/// `raw` has the days from which a compactor can compute these files again.
fn replacement(
    files: &[Arc<DataFile>],
    gone: &[Arc<DataFile>],
    raw: &Days,
) -> (Vec<Arc<DataFile>>, Option<Days>) {
    let mut days = days_in(files);
    let is_gone = |file: &DataFile| gone.iter().any(|it| it.path == file.path);
    let old: Vec<_> =
        files.iter().filter(|it| is_gone(it) || is_version_file(it)).cloned().collect();
    if gone.iter().all(|file| is_version_file(file)) {
        return (old, Some(days));
    }
    let is_whole = |day| raw.get(day).is_some_and(|samples: &TableDay| samples.kept.is_none());
    if old.len() == files.len() || days.keys().all(is_whole) {
        return (files.to_vec(), None);
    }
    days.values_mut().for_each(|day| day.kept = Some(Vec::new()));
    (old, Some(days))
}

fn has_same_days(one: &DataFile, other: &DataFile) -> bool {
    days_of([one]).keys().eq(days_of([other]).keys())
}

fn days_in(files: &[Arc<DataFile>]) -> Days {
    days_of(files.iter().map(Arc::as_ref))
}

#[cfg(test)]
mod tests {
    use object_store::path::Path;

    use super::*;
    use crate::delta::FileStatistics;

    fn file(name: &str) -> Arc<DataFile> {
        Arc::new(DataFile {
            path: Path::from(format!("day=2026-11-22/{name}.parquet")),
            partition: BTreeMap::from([("day".to_owned(), "2026-11-22".to_owned())]),
            bytes: 1,
            written_ms: 0,
            statistics: FileStatistics::new((!name.starts_with("0-")).into(), "", ""),
            tags: BTreeMap::new(),
        })
    }

    #[test]
    fn intact_files_stay_unless_they_can_be_computed_again() {
        let files = ["0-v", "a", "b"].map(file);
        let (whole, none) = (days_in(&files), Days::new());
        let mut partial = whole.clone();
        partial.values_mut().for_each(|day| day.kept = Some(Vec::new()));
        for (gone, raw, removed, marked) in [
            (&["a"][..], &none, &["0-v", "a"][..], Some(&partial)),
            (&["a"], &partial, &["0-v", "a"], Some(&partial)),
            (&["a"], &whole, &["0-v", "a", "b"], None),
            (&["a", "b"], &none, &["0-v", "a", "b"], None),
            (&["0-v"], &none, &["0-v"], Some(&whole)),
        ] {
            let named = |names: &[&str]| names.iter().map(|name| file(name)).collect::<Vec<_>>();
            let expected = (named(removed), marked.cloned());
            assert_eq!(replacement(&files, &named(gone), raw), expected, "{gone:?}");
        }
    }
}
