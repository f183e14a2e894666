//! The tables of a tenant as a merge finds them, and the commits that bring its files into them.
//!
//! Histograms come first, then numbers, whose log tells that the part is there; of each the rollups first. Rollups and samples
//! of a day have the version that the merge gives them. So between two commits, and if there is only one, nobody takes them
//! for each other's.

mod untouched;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use archive::day_files::{mark_days, mark_rest, replace_day, replace_rollups};
use archive::delta::{DataFile, DeltaTable, TableChange, TableSnapshot, TransactionVersion};
use archive::digest::Bits;
use archive::raw::{DetailedRollups, Floats, HistogramRollups, Histograms, LabelColumns, Table};
use archive::tables::days::{DayVersion, days_of};
use archive::tables::{MERGE_APPLICATION, merge_of, samples_of};
use model::rollup::{HistogramRollup, SampleRollup as _};
use model::{Day, Failure, Matcher, Rollup, Tier};

use super::Part;
use super::late_rollups::{LateRollups, RolledDay};
use crate::archive::Archive;
use crate::day_rollups::{ROLLED_TIERS, RollUp};
use crate::error::MergeError;

/// The files of a day in all tables.
#[derive(Debug, Default, Clone)]
pub(super) struct DayFiles {
    pub(super) numbers: KindFiles,
    pub(super) histograms: KindFiles,
}

/// The same of one kind of samples.
#[derive(Debug, Default, Clone)]
pub(super) struct KindFiles {
    pub(super) samples: Vec<Arc<DataFile>>,
    /// Those of their rollups. As [`ROLLED_TIERS`].
    pub(super) tiers: [Vec<Arc<DataFile>>; 3],
}

/// What retention has left of the day's samples.
#[derive(Debug)]
pub(super) struct LeftSamples {
    /// Of the samples from which the day's rollups were made.
    version: DayVersion,
    /// As [`archive::tables::days::TableDay::kept`].
    kept: Vec<Vec<Matcher>>,
}

/// All tables, as they were when the merge began.
#[derive(Debug)]
pub(super) struct PartTables {
    day: Day,
    /// The merge.
    number: i64,
    pub(super) numbers: KindTables,
    pub(super) histograms: KindTables,
}

/// The tables of one kind of samples.
#[derive(Debug)]
pub(super) struct KindTables {
    samples: TableState,
    /// As [`ROLLED_TIERS`].
    tiers: [TableState; 3],
    /// What they have of the day, without the files that the merge leaves in place.
    pub(super) old: KindFiles,
    /// Whether it leaves any in place.
    has_untouched: bool,
    /// `None` if it has all samples that it ever had.
    pub(super) left: Option<LeftSamples>,
}

/// A table as a merge has read it.
#[derive(Debug)]
pub(super) struct TableState {
    pub(super) table: DeltaTable,
    pub(super) snapshot: Option<Arc<TableSnapshot>>,
}

/// How many samples files have, or their rollups come from.
pub(super) fn samples_in(files: &[Arc<DataFile>]) -> u64 {
    files.iter().filter_map(|file| samples_of(file)).sum()
}

impl DayFiles {
    /// The files of each table, in the order of [`archive::tables::SampleTables::of_tenant`].
    pub(super) fn into_tables(self) -> [Vec<Arc<DataFile>>; 8] {
        let KindFiles { samples: numbers, tiers: [a, b, c] } = self.numbers;
        let KindFiles { samples: histograms, tiers: [d, e, f] } = self.histograms;
        [numbers, a, b, c, histograms, d, e, f]
    }

    /// Adds files in the same order.
    pub(super) fn extend(&mut self, tables: [Vec<Arc<DataFile>>; 8]) {
        let kinds = [&mut self.numbers, &mut self.histograms].into_iter();
        let own = kinds.flat_map(|kind| std::iter::once(&mut kind.samples).chain(&mut kind.tiers));
        own.zip(tables).for_each(|(own, files)| own.extend(files));
    }
}

impl PartTables {
    pub(super) async fn read(part: &Part<'_>) -> Result<Self, MergeError> {
        let (tables, tenant) = (&part.resources.archive.tables, part.tenant);
        Ok(Self {
            day: part.plan.day,
            number: part.plan.number.cast_signed(),
            numbers: KindTables::read(part, |tier| tables.tier(tenant, tier)).await?,
            histograms: KindTables::read(part, |tier| tables.histogram_tier(tenant, tier)).await?,
        })
    }

    /// The newest merge in each table, as [`archive::hand_over::TableMerges`].
    pub(super) fn merges(&self) -> impl Iterator<Item = u64> {
        let kinds = [&self.numbers, &self.histograms].into_iter();
        let tables = kinds.flat_map(|kind| std::iter::once(&kind.samples).chain(&kind.tiers));
        tables.map(|state| merge_of(state.snapshot.as_deref()))
    }

    /// The names of all columns.
    pub(super) fn columns(&self) -> BTreeSet<&str> {
        let kinds = [&self.numbers, &self.histograms].into_iter();
        let tables = kinds.flat_map(|kind| kind.tiers.iter().chain([&kind.samples]));
        tables.flat_map(TableState::columns).collect()
    }

    /// Splits the joined files that the merge would replace. Upkeep joins a day with raw samples if an import or a restore
    /// has added it meanwhile.
    pub(super) async fn split_joined(&mut self, archive: &Archive) -> Result<(), Failure> {
        self.numbers.split_joined::<DetailedRollups>(archive, self.day).await?;
        self.histograms.split_joined::<HistogramRollups>(archive, self.day).await
    }

    /// Adds the `new` samples to rollups that cannot be computed again, because samples of the day have expired.
    pub(super) async fn add_to_rollups(
        &self,
        part: &Part<'_>,
        columns: &LabelColumns,
        new: &DayFiles,
    ) -> Result<(), MergeError> {
        let late = LateRollups { archive: &part.resources.archive, columns, day: self.day };
        let Self { numbers, histograms, .. } = self;
        if numbers.has_late_samples(part, &new.numbers) {
            let samples = (&numbers.samples.table, &new.numbers.samples[..]);
            let plain: RollUp<_, f64> = |t, values| Rollup::of_samples(t, values).into();
            let added = late.add::<Floats, DetailedRollups>(samples, numbers.rollups(), plain);
            Box::pin(added).await?;
        }
        if histograms.has_late_samples(part, &new.histograms) {
            let samples = (&histograms.samples.table, &new.histograms.samples[..]);
            let (tiers, plain) = (histograms.rollups(), HistogramRollup::of_samples);
            Box::pin(late.add::<Histograms, HistogramRollups>(samples, tiers, plain)).await?;
        }
        Ok(())
    }

    /// Puts new files in the place of those that were there.
    pub(super) async fn replace(
        &self,
        columns: &LabelColumns,
        new: DayFiles,
    ) -> Result<(), MergeError> {
        let Self { numbers, histograms, .. } = self;
        let new_histograms =
            self.replace_rollups::<HistogramRollups>(histograms, columns, new.histograms).await?;
        let old = &histograms.old.samples;
        if !(old.is_empty() && new_histograms.is_empty()) {
            let change = replace_day::<Histograms>(columns, old, &new_histograms);
            histograms.samples.commit(self.number, change).await?;
        }
        let new_numbers =
            self.replace_rollups::<DetailedRollups>(numbers, columns, new.numbers).await?;
        let change = replace_day::<Floats>(columns, &numbers.old.samples, &new_numbers);
        Ok(numbers.samples.commit(self.number, change).await?)
    }

    /// The same for the rollups of one kind of samples, unless those that are there are all that is left of the day. Returns
    /// the files of samples with what the log has to say of them.
    async fn replace_rollups<R: Table>(
        &self,
        tables: &KindTables,
        columns: &LabelColumns,
        new: KindFiles,
    ) -> Result<Vec<Arc<DataFile>>, MergeError> {
        if let Some(LeftSamples { version, kept }) = &tables.left {
            let days = BTreeMap::from([(self.day, *version)]);
            return Ok(mark_rest(&new.samples, &days, kept));
        }
        let version = DayVersion::of_merge(self.number.cast_unsigned());
        let days = BTreeMap::from([(self.day, version)]);
        for (at, tier) in ROLLED_TIERS.into_iter().enumerate() {
            let (old, new) = (&tables.old.tiers[at], &new.tiers[at]);
            if !(old.is_empty() && new.is_empty()) {
                let change = replace_rollups::<R>(tier, columns, &days, old, new);
                tables.tiers[at].commit(self.number, change).await?;
            }
        }
        // An earlier attempt has committed these rollups, and the older samples of the day have expired since.
        let ([.., coarsest], [.., of_coarsest]) = (&tables.old.tiers, &tables.tiers);
        let is_repeated = of_coarsest.merge() == Some(self.number);
        if is_repeated && samples_in(coarsest) > samples_in(&new.tiers[ROLLED_TIERS.len() - 1]) {
            return Ok(mark_rest(&new.samples, &days, &[]));
        }
        Ok(mark_days(&new.samples, &days))
    }
}

impl KindTables {
    async fn split_joined<R: Table<Value: Bits>>(
        &mut self,
        archive: &Archive,
        day: Day,
    ) -> Result<(), Failure> {
        if self.left.is_none() {
            for (at, tier) in ROLLED_TIERS.into_iter().enumerate() {
                Box::pin(self.tiers[at].split::<R>(archive, tier, day)).await?;
                self.old.tiers[at] = self.tiers[at].files(day);
            }
        }
        Ok(())
    }

    async fn read(part: &Part<'_>, table: impl Fn(Tier) -> DeltaTable) -> Result<Self, MergeError> {
        let (plan, samples) = (part.plan, TableState::read(table(Tier::Raw)).await?);
        let [minutes, hours, days] = ROLLED_TIERS.map(|tier| TableState::read(table(tier)));
        let tiers = [minutes.await?, hours.await?, days.await?];
        let old = KindFiles {
            samples: samples.files(plan.day),
            tiers: tiers.each_ref().map(|tier| tier.files(plan.day)),
        };
        let mut found = Self { samples, tiers, old, has_untouched: false, left: None };
        found.left = found.left_samples(plan.day, plan.archived, plan.number.cast_signed());
        Ok(found)
    }

    /// Whether samples of the day have expired, and its rollups may lack some of the `new` ones. A merge without shipments
    /// adds all samples: older versions left late ones out.
    fn has_late_samples(&self, part: &Part<'_>, new: &KindFiles) -> bool {
        let known = if part.plan.takes_samples() { samples_in(&self.old.samples) } else { 0 };
        self.left.is_some() && samples_in(&new.samples) > known
    }

    /// What each tier of rollups has of the day.
    fn rollups(&self) -> Vec<(Tier, RolledDay<'_>)> {
        let tables = self.tiers.iter().zip(&self.old.tiers);
        let tables = tables.map(|(state, files)| (state, &files[..]));
        ROLLED_TIERS.into_iter().zip(tables).collect()
    }

    fn left_samples(&self, day: Day, archived: Day, merge: i64) -> Option<LeftSamples> {
        let of_day =
            |files: &[Arc<DataFile>]| days_of(files.iter().map(|file| &**file)).remove(&day);
        let ([.., coarsest], [.., of_coarsest]) = (&self.old.tiers, &self.tiers);
        if let Some(samples) = of_day(&self.old.samples) {
            // Samples may have expired after an earlier attempt of this merge had committed its rollups.
            let version = match of_coarsest.merge() == Some(merge) {
                true => DayVersion::of_merge(merge.cast_unsigned()),
                false => samples.version,
            };
            return samples.kept.map(|kept| LeftSamples { version, kept });
        }
        // Rollups without samples are what retention or an import leaves. Or this merge has got no further the last time.
        let is_left = day < archived && of_coarsest.merge() < Some(merge);
        let rolled = of_day(coarsest).filter(|rolled| is_left || rolled.import.is_some())?;
        Some(LeftSamples { version: rolled.version, kept: Vec::new() })
    }
}

impl TableState {
    pub(super) async fn read(table: DeltaTable) -> Result<Self, Failure> {
        let snapshot = table.snapshot().await?;
        Ok(Self { table, snapshot })
    }

    /// Commits the change of the merge `version`, unless the table has it.
    pub(super) async fn commit(&self, version: i64, change: TableChange) -> Result<(), Failure> {
        let (application, expected) = (MERGE_APPLICATION.to_owned(), self.merge());
        // Another table's commit may have failed after this one.
        if expected < Some(version) {
            let transaction = Some(TransactionVersion { application, expected, version });
            self.table.commit(&TableChange { transaction, ..change }).await?;
        }
        Ok(())
    }

    /// Keeps the table's merge number, and fails a commit if a later merge or a purge has changed it.
    pub(super) fn same_merge(&self) -> Option<TransactionVersion> {
        let (application, version) = (MERGE_APPLICATION.to_owned(), self.merge()?);
        Some(TransactionVersion { application, expected: Some(version), version })
    }

    /// The names of its columns.
    pub(super) fn columns(&self) -> impl Iterator<Item = &str> {
        self.snapshot.iter().flat_map(|it| it.schema().fields()).map(|field| field.name().as_str())
    }

    /// The newest merge that the table has.
    pub(super) fn merge(&self) -> Option<i64> {
        self.snapshot.as_ref()?.transaction(MERGE_APPLICATION)
    }

    /// All files that have samples of a day.
    pub(super) fn files(&self, day: Day) -> Vec<Arc<DataFile>> {
        let files = self.snapshot.iter().flat_map(|table| table.files());
        files.filter(|file| days_of([&***file]).contains_key(&day)).cloned().collect()
    }
}
