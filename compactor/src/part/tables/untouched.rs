//! Which files of a day a merge leaves in place.
//!
//! The log cannot change the tags of a file, so untouched files keep an older version of the day. Readers take the version
//! from the day's first file by name, which is therefore a version file without rows. Every merge replaces it.
//!
//! Retention replaces all files of a day at once. A merge must remove at least one of them from each table, so that one of
//! two concurrent commits fails.

use std::collections::BTreeSet;
use std::sync::Arc;

use archive::day_files::MetricRanges;
use archive::delta::DataFile;
use archive::digest::Bits;
use archive::raw::{DetailedRollups, Floats, HistogramRollups, Histograms, LabelColumns, Table};
use archive::tables::Partition;
use archive::tables::days::days_of;
use model::{Day, Failure, Matcher, Tier};

use super::{DayFiles, KindFiles, KindTables, PartTables};
use crate::archive::Archive;
use crate::day_rollups::ROLLED_TIERS;
use crate::new_files::NewFiles;

impl PartTables {
    /// The ranges of the day that can be rewritten one by one. There is only one unless all rollups are up to date, and
    /// have these distributions.
    pub(in crate::part) fn ranges(&self, distributions: &[Vec<Matcher>]) -> MetricRanges {
        if !(self.numbers.is_current(self.day, distributions)
            && self.histograms.is_current(self.day, &[]))
        {
            return MetricRanges::default();
        }
        MetricRanges::of_files(self.replaceable().flatten().map(Arc::as_ref))
    }

    /// Limits the files to be replaced to those in `touched` ranges. Adds a range for each table that would lose no file.
    pub(in crate::part) fn limit_to(
        &mut self,
        ranges: &MetricRanges,
        touched: &mut BTreeSet<usize>,
    ) {
        let is_replaced = |file: &DataFile, touched: &BTreeSet<usize>| {
            ranges.number_of_file(file).is_none_or(|number| touched.contains(&number))
        };
        for files in self.replaceable() {
            if !files.iter().any(|file| is_replaced(file, touched)) {
                let smallest = files.iter().min_by_key(|file| file.bytes);
                touched.extend(smallest.and_then(|file| ranges.number_of_file(file)));
            }
        }
        for kind in [&mut self.numbers, &mut self.histograms] {
            let tiers = kind.old.tiers.iter_mut().filter(|_| kind.left.is_none());
            for files in tiers.chain([&mut kind.old.samples]) {
                let before = files.len();
                files.retain(|file| is_replaced(file, touched));
                kind.has_untouched |= files.len() < before;
            }
        }
    }

    /// Adds version files to `new`, unless the day has a single range.
    pub(in crate::part) async fn add_version_files(
        &self,
        archive: &Archive,
        columns: &LabelColumns,
        new: &mut DayFiles,
    ) -> Result<(), Failure> {
        let DayFiles { numbers, histograms } = new;
        let all = numbers.samples.iter().chain(&histograms.samples);
        let has_untouched = self.numbers.has_untouched || self.histograms.has_untouched;
        if !has_untouched && MetricRanges::of_files(all.map(Arc::as_ref)).count() == 1 {
            return Ok(());
        }
        let day = (archive, columns, self.day);
        self.numbers.add_version_files::<Floats, DetailedRollups>(day, numbers).await?;
        self.histograms.add_version_files::<Histograms, HistogramRollups>(day, histograms).await
    }

    /// The day's files in each table whose files the merge computes from samples.
    fn replaceable(&self) -> impl Iterator<Item = &Vec<Arc<DataFile>>> {
        [&self.numbers, &self.histograms].into_iter().flat_map(|kind| {
            let tiers = kind.old.tiers.iter().filter(move |_| kind.left.is_none());
            tiers.chain([&kind.old.samples])
        })
    }
}

impl KindTables {
    /// Whether merging an untouched range again would give the rollups that it has.
    fn is_current(&self, day: Day, distributions: &[Vec<Matcher>]) -> bool {
        let of_day = |files: &[Arc<DataFile>]| days_of(files.iter().map(Arc::as_ref)).remove(&day);
        let version = of_day(&self.old.samples).map(|samples| samples.version);
        let is_current = |files: &Vec<Arc<DataFile>>| match of_day(files) {
            Some(rollups) => {
                Some(rollups.version) == version
                    && rollups.kept.is_none()
                    && rollups.distributions == distributions
            }
            None => version.is_none(),
        };
        self.left.is_some() || self.old.tiers.iter().all(is_current)
    }

    async fn add_version_files<S: Table<Value: Bits>, R: Table<Value: Bits>>(
        &self,
        (archive, columns, day): (&Archive, &LabelColumns, Day),
        new: &mut KindFiles,
    ) -> Result<(), Failure> {
        if !self.has_untouched && new.samples.is_empty() {
            return Ok(());
        }
        let partition = Partition::of(Tier::Raw, day);
        let file = NewFiles::<S>::new(archive, self.samples.table.clone(), partition, columns);
        new.samples.extend(Box::pin(file.into_version_file(archive)).await?);
        if self.left.is_some() {
            return Ok(());
        }
        for (at, tier) in ROLLED_TIERS.into_iter().enumerate() {
            let (table, partition) = (self.tiers[at].table.clone(), Partition::of(tier, day));
            let file = NewFiles::<R>::new(archive, table, partition, columns);
            new.tiers[at].extend(Box::pin(file.into_version_file(archive)).await?);
        }
        Ok(())
    }
}
