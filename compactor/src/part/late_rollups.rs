//! Adds late samples to the rollups of a day whose samples have expired, all or some of them.
//!
//! ```text
//!  the day's new samples ─┐
//!  5m, 1h, 1d ────────────┴► per series: its finest rollups + samples ─► the coarser ones from these ─► new files
//! ```
//!
//! The files that have the day and one of these metrics are rewritten, with their other days. The day keeps its version. Adding the same samples again
//! changes nothing ([`RolledValues::add_samples`]), so these commits do not count merges: a merge that was interrupted repeats
//! them, and of two compactors the second one fails because the files that it replaces are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use archive::day_files::{DayReader, MetricRanges, mark_as, replace_rollups};
use archive::delta::{DataFile, TableChange, TransactionVersion};
use archive::digest::Bits;
use archive::raw::{DayBuffer, DaySamples, LabelColumns, Table, compare_series};
use archive::tables::Partition;
use archive::tables::days::{TableDay, days_of};
use model::matcher::satisfies;
use model::rollup::{RolledValues, SampleRollup};
use model::{Day, Failure, Labels, Tier};
use parking_lot::Mutex;

use super::series_reader::{DayInTable, SeriesReader};
use super::tables::TableState;
use crate::archive::Archive;
use crate::day_rollups::RollUp;
use crate::new_files::NewFiles;

/// A table of rollups, and its files that have the day.
pub(super) type RolledDay<'a> = (&'a TableState, &'a [Arc<DataFile>]);

/// A day whose rollups cannot be computed from its samples alone.
#[derive(Debug, Clone, Copy)]
pub(super) struct LateRollups<'a> {
    pub(super) archive: &'a Archive,
    pub(super) columns: &'a LabelColumns,
    pub(super) day: Day,
}

/// A tier that still has the day.
struct RewrittenTier<R: Table> {
    tier: Tier,
    /// Rejects the commit of a compactor that has stalled during a purge.
    transaction: Option<TransactionVersion>,
    /// Those that are replaced.
    old_files: Vec<Arc<DataFile>>,
    /// All days of these files.
    days: BTreeMap<Day, TableDay>,
    old: SeriesReader<R>,
    new: NewFiles<R>,
    /// The rollups of the current series, of all days.
    series: DayBuffer<R::Value>,
}

impl LateRollups<'_> {
    /// Adds the day's `samples` to `tiers`, which are finest first. `plain` rolls up series without distributions.
    pub(super) async fn add<S, R>(
        self,
        samples: DayInTable<'_>,
        tiers: Vec<(Tier, RolledDay<'_>)>,
        plain: RollUp<R::Value, S::Value>,
    ) -> Result<(), Failure>
    where
        S: Table,
        R: Table<Value: Bits + SampleRollup<Sample = S::Value>>,
    {
        let mut rewritten: Vec<RewrittenTier<R>> = Vec::new();
        for (tier, files) in tiers.into_iter().filter(|(_, (_, files))| !files.is_empty()) {
            let ranges = MetricRanges::of_files(files.1.iter().map(Arc::as_ref));
            let touched = self.touched::<S>(samples, &ranges).await?;
            rewritten.push(RewrittenTier::open(self, tier, files, ranges, &touched).await?);
        }
        let mut samples = SeriesReader::<S>::open(self.archive, samples).await?;
        let mut of_series = DayBuffer::default();
        loop {
            let next = rewritten.iter().map(|tier| &tier.old.labels).chain([&samples.labels]);
            let next = next.flatten().min_by(|one, other| compare_series(one, other));
            let Some(labels) = next.cloned() else { break };
            for tier in &mut rewritten {
                tier.old.take(&labels, &mut tier.series).await?;
            }
            samples.take(&labels, &mut of_series).await?;
            if !of_series.values.is_empty() {
                self.add_series(&labels, of_series.samples(), &mut rewritten, plain);
            }
            for tier in &mut rewritten {
                tier.new.push(&labels, tier.series.samples()).await?;
            }
        }
        // The finest tier first: a repeated merge computes the others from it.
        for tier in rewritten {
            Box::pin(tier.commit(self)).await?;
        }
        Ok(())
    }

    /// The numbers of the ranges that get samples. Only labels are read.
    async fn touched<S: Table>(
        self,
        (table, files): DayInTable<'_>,
        ranges: &MetricRanges,
    ) -> Result<BTreeSet<usize>, Failure> {
        if ranges.count() == 1 {
            return Ok(BTreeSet::from([0]));
        }
        let touched = Mutex::new(BTreeSet::new());
        let note = |labels: &Labels| {
            touched.lock().insert(ranges.number_of(labels.metric_name()));
            false
        };
        let mut reader = DayReader::<S>::new(&self.archive.store, table.clone(), files);
        reader.next_of(&mut DayBuffer::default(), note).await?;
        Ok(touched.into_inner())
    }

    /// Adds the samples of one series. Tiers from which it has expired stay without it.
    fn add_series<V, R: Table<Value: SampleRollup<Sample = V>>>(
        self,
        labels: &Labels,
        samples: DaySamples<'_, V>,
        tiers: &mut [RewrittenTier<R>],
        plain: RollUp<R::Value, V>,
    ) {
        let finest = tiers.iter().position(|tier| !tier.places(self.day).is_empty());
        let [finest, coarser @ ..] = &mut tiers[finest.unwrap_or(0)..] else { return };
        let places = finest.places(self.day);
        let mut rolled = RolledValues {
            ends_ms: finest.series.timestamps_ms[places.clone()].to_vec(),
            rollups: finest.series.values[places].to_vec(),
        };
        let mut distributions = finest.days.values().take(1).flat_map(|day| &day.distributions);
        let is_detailed = distributions.any(|set| satisfies(labels, set));
        let of: RollUp<R::Value, V> = if is_detailed { R::Value::of_samples } else { plain };
        rolled.add_samples(of, samples.timestamps_ms, samples.values, finest.width_ms());
        finest.set_day(self.day, &rolled);
        for tier in coarser {
            let finer = std::mem::take(&mut rolled);
            for (end_ms, rollup) in finer.ends_ms.iter().zip(&finer.rollups) {
                rolled.push(end_ms + (-end_ms).rem_euclid(tier.width_ms()), rollup);
            }
            tier.set_day(self.day, &rolled);
        }
    }
}

impl<R: Table> RewrittenTier<R> {
    fn width_ms(&self) -> i64 {
        self.tier.resolution_ms().unwrap_or(1)
    }

    /// Where the rollups of a day are among those of the current series.
    fn places(&self, day: Day) -> Range<usize> {
        let end = |day: Day| self.series.timestamps_ms.partition_point(|t| *t <= day.end_ms());
        end(day.previous())..end(day)
    }

    fn set_day(&mut self, day: Day, rolled: &RolledValues<R::Value>) {
        let places = self.places(day);
        self.series.timestamps_ms.splice(places.clone(), rolled.ends_ms.iter().copied());
        self.series.values.splice(places, rolled.rollups.iter().cloned());
    }
}

impl<R: Table<Value: Bits>> RewrittenTier<R> {
    async fn open(
        late: LateRollups<'_>,
        tier: Tier,
        (state, files): RolledDay<'_>,
        ranges: MetricRanges,
        touched: &BTreeSet<usize>,
    ) -> Result<Self, Failure> {
        let (table, transaction) = (&state.table, state.same_merge());
        let partition = Partition::of(tier, late.day);
        let days = days_of(files.iter().map(Arc::as_ref));
        // A version file stays, since the day keeps its version.
        let is_touched = |file: &&Arc<DataFile>| {
            ranges.number_of_file(file).is_some_and(|number| touched.contains(&number))
        };
        let old_files: Vec<_> = files.iter().filter(is_touched).cloned().collect();
        let old = SeriesReader::open(late.archive, (table, &old_files)).await?;
        let new =
            NewFiles::new(late.archive, table.clone(), partition, late.columns).with_ranges(ranges);
        Ok(Self { tier, transaction, old_files, days, old, new, series: DayBuffer::default() })
    }

    /// Replaces the old files. The log says the same of the new ones.
    async fn commit(self, late: LateRollups<'_>) -> Result<(), Failure> {
        let Self { tier, transaction, old_files, days, new, .. } = self;
        let table = new.table().clone();
        let (files, _) = new.finish(late.archive).await?;
        let versions = days.iter().map(|(day, of)| (*day, of.version)).collect();
        let files = mark_as(&files, &days);
        let change = replace_rollups::<R>(tier, late.columns, &versions, &old_files, &files);
        table.commit(&TableChange { transaction, ..change }).await?;
        Ok(())
    }
}
