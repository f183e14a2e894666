//! Writes a range of a day into new files of all tables, and compares the number of samples from which their rows come.

use archive::day_files::{MetricRange, MetricRanges, mark_distributions};
use archive::delta::DeltaTable;
use archive::digest::Bits;
use archive::raw::{
    DaySamples, DetailedRollups, Floats, HistogramRollups, Histograms, LabelColumns, Table,
};
use archive::tables::Partition;
use model::matcher::satisfies_any;
use model::rollup::{DetailedRollup, HistogramRollup, SampleRollup};
use model::{Day, Labels, Rollup, Tier};

use super::range_merge::RangeMerge;
use super::series_day::SeriesDay;
use super::tables::{DayFiles, KindFiles};
use crate::archive::Archive;
use crate::day_rollups::{DayRollups, ROLLED_TIERS, RollUp};
use crate::error::MergeError;
use crate::new_files::{NewFiles, differs};

/// The new files of a day.
#[derive(Debug)]
pub(super) struct NewDay<'a> {
    part: &'a RangeMerge,
    numbers: NewKind<Floats, DetailedRollups>,
    histograms: NewKind<Histograms, HistogramRollups>,
}

/// Which samples are to be rolled up, too.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct WantedRollups {
    pub(super) numbers: bool,
    pub(super) histograms: bool,
}

/// The new files of one kind of samples, and of their rollups.
#[derive(Debug)]
struct NewKind<S: Table, R: Table> {
    samples: NewFiles<S>,
    /// As [`ROLLED_TIERS`]; none if rollups are not wanted.
    tiers: Option<[NewFiles<R>; 3]>,
    rollups: DayRollups<R::Value>,
}

impl<'a> NewDay<'a> {
    pub(super) fn new(
        part: &'a RangeMerge,
        metrics: &MetricRange,
        columns: &LabelColumns,
        wanted: WantedRollups,
    ) -> Self {
        let (tables, tenant) = (&part.archive.tables, &part.tenant);
        let numbers = |tier| tables.tier(tenant, tier);
        let histograms = |tier| tables.histogram_tier(tenant, tier);
        Self {
            numbers: NewKind::new(part, metrics, columns, numbers, wanted.numbers),
            histograms: NewKind::new(part, metrics, columns, histograms, wanted.histograms),
            part,
        }
    }

    /// Adds a series.
    pub(super) async fn push(
        &mut self,
        labels: &Labels,
        samples: &SeriesDay,
    ) -> Result<(), MergeError> {
        let day = self.part.day;
        let is_detailed = satisfies_any(labels, &self.part.distributions);
        let of: RollUp<DetailedRollup, f64> = match is_detailed {
            true => DetailedRollup::of_samples,
            false => |t, values| Rollup::of_samples(t, values).into(),
        };
        self.numbers.push(labels, day, samples.numbers(), of).await?;
        let of = HistogramRollup::of_samples;
        self.histograms.push(labels, day, samples.histograms(), of).await
    }

    /// Ends all files. Returns them, and how many samples they have.
    pub(super) async fn finish(self) -> Result<(DayFiles, u64), MergeError> {
        let Self { part: RangeMerge { archive, distributions, .. }, numbers, histograms } = self;
        let (mut numbers, of_numbers) = Box::pin(numbers.finish(archive)).await?;
        for files in &mut numbers.tiers {
            *files = mark_distributions(files, distributions);
        }
        let (histograms, of_histograms) = Box::pin(histograms.finish(archive)).await?;
        Ok((DayFiles { numbers, histograms }, of_numbers + of_histograms))
    }
}

impl<S, R> NewKind<S, R>
where
    S: Table<Value: Bits>,
    R: Table<Value: Bits + SampleRollup<Sample = S::Value>>,
{
    fn new(
        part: &RangeMerge,
        metrics: &MetricRange,
        columns: &LabelColumns,
        table: impl Fn(Tier) -> DeltaTable,
        has_rollups: bool,
    ) -> Self {
        let (archive, day) = (&part.archive, part.day);
        let ranges = MetricRanges::of_range(metrics);
        let tier = |tier| {
            NewFiles::new(archive, table(tier), Partition::of(tier, day), columns)
                .with_ranges(ranges.clone())
        };
        Self {
            samples: NewFiles::new(archive, table(Tier::Raw), day.into(), columns)
                .with_ranges(ranges.clone()),
            tiers: has_rollups.then(|| ROLLED_TIERS.map(tier)),
            rollups: DayRollups::default(),
        }
    }

    async fn push(
        &mut self,
        labels: &Labels,
        day: Day,
        samples: DaySamples<'_, S::Value>,
        of: RollUp<R::Value, S::Value>,
    ) -> Result<(), MergeError> {
        self.samples.push(labels, samples).await?;
        if let Some(tiers) = &mut self.tiers {
            self.rollups.roll_up(day, samples, of);
            for (files, rollups) in tiers.iter_mut().zip(self.rollups.tiers()) {
                files.push(labels, rollups).await?;
            }
        }
        Ok(())
    }

    /// Ends the files. Returns them, and how many samples they have.
    async fn finish(self, archive: &Archive) -> Result<(KindFiles, u64), MergeError> {
        let (samples, written) = self.samples.finish(archive).await?;
        let mut files = KindFiles { samples, ..KindFiles::default() };
        for (new, files) in self.tiers.into_iter().flatten().zip(&mut files.tiers) {
            let table = new.table().clone();
            let (finished, of_rollups) = Box::pin(new.finish(archive)).await?;
            let (found, expected) = (of_rollups.live, written.live);
            if found != expected {
                let what = format!("have rollups of {found} samples, expected {expected}");
                return Err(differs(&table, &what).into());
            }
            *files = finished;
        }
        Ok((files, written.samples))
    }
}
