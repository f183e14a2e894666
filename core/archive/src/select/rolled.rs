//! Selects series in several tiers at once, and reads their rollups.
//!
//! ```text
//!  cover        raw │5m│        1h        │          1d           │ 1h │5m│raw
//!  a series      ▪   ▪▪  ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪   ▪     ▪     ▪     ▪   ▪ ▪  ▪  ▪     in the order of time
//! ```

mod cached;
mod edges;
mod page;
mod search;

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::ops::Range;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::rollup::{DetailedRollup, RolledValues, SampleRollup};
use model::{Failure, Labels, Rollup, Tier, TimeRange, TimestampMs};

use super::catalog::TableKind;
use super::rows::{Decoder, GroupRows, ReadRows, RowPage, RowReader};
use super::samples::ReadCost;
use super::selection::ArchivedSeries;
use super::series_subset::SeriesSubset;
use crate::raw::{
    DayBuffer, DetailedRollups, FileError, Floats, HistogramRollups, Histograms, RollupNumber,
    Rollups, Table, places_in,
};
use cached::CachedPart;
use edges::{DeleteEdges, RollUp};
pub use page::RolledPage;
use page::{FlatRollups, PartRollups};
pub use search::RolledSearch;

/// A stretch of time, and the tier that answers for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stretch {
    /// The tier. Where it is [`Tier::Raw`], the samples come as one rollup that ends with the stretch.
    pub tier: Tier,
    /// `(start, end]` in PromQL's sense: from the millisecond after its start to its end. Both are ends of the tier's
    /// windows.
    pub range: TimeRange,
}

/// Series that were selected in a cover, whose rollups can be read. Cheap to clone.
#[derive(Debug, Clone)]
pub struct RolledSelection {
    rows: ArchivedSeries,
    /// The stretches of each tier.
    cover: Arc<Cover>,
    needed: Arc<[RollupNumber]>,
    /// See [`Self::joined_up_to`].
    coarsest_joined: Tier,
    /// Whether rollups can be joined at all. This is the same for all shards.
    may_join: bool,
    /// `None` if no delete matches.
    edges: Option<Arc<DeleteEdges>>,
}

type Cover = BTreeMap<Tier, Arc<[TimeRange]>>;

/// Reads the rollups of selected series in their order: those of numbers as the table `T` has them.
#[derive(Debug)]
pub struct RollupReader<T: Table<Value: SampleRollup<Sample = f64>> = Rollups> {
    rows: RowReader<RowsAs<T>>,
    selection: RolledSelection,
    roll_up: RollUp<T::Value, f64>,
    is_detailed: bool,
}

#[derive(Debug)]
struct RowsAs<T> {
    selection: RolledSelection,
    is_detailed: bool,
    table: PhantomData<fn() -> T>,
}

pub(super) fn by_tier(stretches: &[Stretch]) -> Cover {
    let mut ranges: BTreeMap<Tier, Vec<TimeRange>> = BTreeMap::new();
    for run in stretches.chunk_by(|stretch, next| stretch.tier == next.tier) {
        ranges.entry(run[0].tier).or_default().extend(run.iter().map(|stretch| stretch.range));
    }
    ranges.into_iter().map(|(tier, ranges)| (tier, ranges.into())).collect()
}

pub(super) fn tables_of(cover: &Cover) -> Vec<(TableKind, Arc<[TimeRange]>)> {
    let tables = cover.iter().flat_map(|(tier, of)| {
        [TableKind::Numbers, TableKind::Histograms].map(|kind| (kind(*tier), Arc::clone(of)))
    });
    tables.collect()
}

impl RolledSelection {
    /// In the order of [`crate::raw::compare_series`], each once.
    #[must_use]
    pub fn series(&self) -> &[Labels] {
        self.rows.selected.series()
    }

    /// As [`ArchivedSeries::size`].
    #[must_use]
    pub fn size(&self) -> usize {
        self.rows.selected.size
    }

    /// As [`ArchivedSeries::subset`].
    #[must_use]
    pub fn subset(&self) -> SeriesSubset {
        self.rows.subset()
    }

    /// As [`ArchivedSeries::bounds`].
    #[must_use]
    pub fn bounds(&self, shards: usize) -> Vec<Labels> {
        self.rows.selected.bounds(shards)
    }

    /// Reads these numbers beside `count`, `first`, `last`, their times and `is_stale`. The others may be 0. Rollups of
    /// histograms always have all.
    #[must_use]
    pub fn with_numbers(self, needed: &[RollupNumber]) -> Self {
        Self { needed: needed.into(), ..self }
    }

    /// Allows the rollups of a stretch to be joined as they are read, in the tiers up to `coarsest`.
    #[must_use]
    pub fn joined_up_to(self, coarsest: Tier) -> Self {
        if self.may_join { Self { coarsest_joined: coarsest, ..self } } else { self }
    }

    /// Reads the rollups of some of them, whose ranges ascend and do not overlap.
    #[must_use]
    pub fn reader(&self, wanted: impl IntoIterator<Item = Range<usize>>) -> RollupReader {
        self.reader_of::<Rollups>(wanted, false, |_, t, values| Rollup::of_samples(t, values))
    }

    /// As [`Self::reader`], with the distributions that there are.
    #[must_use]
    pub fn detailed_reader(
        &self,
        wanted: impl IntoIterator<Item = Range<usize>>,
    ) -> RollupReader<DetailedRollups> {
        self.reader_of::<DetailedRollups>(wanted, true, |replaced, t, values| {
            match replaced.distribution {
                Some(_) => DetailedRollup::of_samples(t, values),
                None => Rollup::of_samples(t, values).into(),
            }
        })
    }

    fn reader_of<T: Table<Value: SampleRollup<Sample = f64>>>(
        &self,
        wanted: impl IntoIterator<Item = Range<usize>>,
        is_detailed: bool,
        roll_up: RollUp<T::Value, f64>,
    ) -> RollupReader<T> {
        let reader = RowsAs { selection: self.clone(), is_detailed, table: PhantomData };
        let rows = RowReader::new(reader, &self.rows.shared, &self.rows.selected, wanted);
        RollupReader { rows, selection: self.clone(), roll_up, is_detailed }
    }
}

impl<T: Table<Value: SampleRollup<Sample = f64>>> RollupReader<T> {
    /// The rollups of the next series; of at most so many, and of none at the end. What it took is added to `cost`.
    ///
    /// # Errors
    /// When a file cannot be read, or is damaged.
    pub async fn next(
        &mut self,
        most: usize,
        cost: &mut ReadCost,
    ) -> Result<RolledPage<T::Value>, Failure> {
        let RowPage { series, parts } = self.rows.next(most, cost).await?;
        let (selection, roll_up) = (self.selection.clone(), self.roll_up);
        let page = RolledPage {
            series: series.into_iter(),
            parts,
            selection,
            roll_up,
            is_detailed: self.is_detailed,
        };
        cost.samples += page.rollups() as u64;
        Ok(page)
    }
}

impl<T: Table<Value: SampleRollup<Sample = f64>>> ReadRows for RowsAs<T> {
    type Found = PartRollups<T::Value>;

    fn open<'a>(
        &'a self,
        kind: TableKind,
        rows: GroupRows<'a>,
    ) -> BoxFuture<'a, Result<Decoder<Self::Found>, FileError>> {
        let (TableKind::Numbers(tier) | TableKind::Histograms(tier)) = kind;
        match self.selection.edges_of(rows) {
            None => self.rollups(kind, rows),
            Some(_) if tier == Tier::Raw => {
                let samples = self.selection.rows.open(kind, rows);
                async move { Ok(samples.await?.map(PartRollups::EdgeSamples)) }.boxed()
            }
            Some(_) => {
                let rollups = self.rollups(kind, rows);
                let edge = move |part| PartRollups::EdgeRollups(tier, Box::new(part));
                async move { Ok(rollups.await?.map(edge)) }.boxed()
            }
        }
    }
}

impl<T: Table<Value: SampleRollup<Sample = f64>>> RowsAs<T> {
    /// Whether the floats of `tier` come with distributions, which only the Arrow reader provides.
    fn reads_distributions(&self, tier: Tier) -> bool {
        let is_needed = |number| self.selection.needed.contains(&number);
        self.is_detailed
            && (tier == Tier::Raw
                || is_needed(RollupNumber::Variance)
                || is_needed(RollupNumber::Sketch))
    }

    fn rollups<'a>(
        &'a self,
        kind: TableKind,
        rows: GroupRows<'a>,
    ) -> BoxFuture<'a, Result<Decoder<PartRollups<T::Value>>, FileError>> {
        let selection = &self.selection;
        let (numbers, histograms) = (PartRollups::Numbers, PartRollups::Histograms);
        match kind {
            TableKind::Numbers(tier) if !self.reads_distributions(tier) => {
                selection.cached(tier, rows).boxed()
            }
            TableKind::Numbers(Tier::Raw) => {
                selection.roll_up::<Floats, _, _>(rows, numbers).boxed()
            }
            TableKind::Numbers(tier) => {
                selection.decoder::<T, _>(tier, rows, selection.left_out(), numbers).boxed()
            }
            TableKind::Histograms(Tier::Raw) => {
                selection.roll_up::<Histograms, _, _>(rows, histograms).boxed()
            }
            TableKind::Histograms(tier) => {
                selection.decoder::<HistogramRollups, _>(tier, rows, vec![], histograms).boxed()
            }
        }
    }
}

impl RolledSelection {
    /// The edges, if `rows` are read for them.
    fn edges_of(&self, rows: GroupRows<'_>) -> Option<&DeleteEdges> {
        let group = rows.rows.first()?.group as usize;
        self.edges.as_deref().filter(|edges| group >= edges.first_group)
    }

    fn stretches(&self, tier: Tier, rows: GroupRows<'_>) -> Arc<[TimeRange]> {
        let cover = self.edges_of(rows).map_or(&*self.cover, |edges| &edges.cover);
        cover.get(&tier).cloned().unwrap_or_default()
    }

    /// The columns that are not needed.
    fn left_out(&self) -> Vec<&'static str> {
        let left_out = RollupNumber::ALL.into_iter().filter(|number| !self.needed.contains(number));
        left_out.map(RollupNumber::column).collect()
    }

    /// Fetches the samples or rollups of floats that are not cached.
    async fn cached<R>(
        &self,
        tier: Tier,
        rows: GroupRows<'_>,
    ) -> Result<Decoder<PartRollups<R>>, FileError> {
        let decoder = match tier {
            Tier::Raw => self.rows.cache.samples(rows).await?,
            _ => self.rows.cache.rollups(rows, &self.needed).await?,
        };
        let stretches = self.stretches(tier, rows);
        let needed = Arc::clone(&self.needed);
        let is_joined = tier <= self.coarsest_joined;
        Ok(decoder.map(move |rows| {
            PartRollups::Cached(CachedPart::new(rows, &stretches, &needed).joined(is_joined))
        }))
    }

    /// Fetches rollups, of which some columns may be left out.
    async fn decoder<T: Table, P: 'static>(
        &self,
        tier: Tier,
        rows: GroupRows<'_>,
        left_out: Vec<&'static str>,
        part: fn(FlatRollups<T::Value>) -> P,
    ) -> Result<Decoder<P>, FileError> {
        let (range, stretches) = (self.rows.selected.range, self.stretches(tier, rows));
        let mut fetched = rows.fetch::<T>(&left_out).await?;
        Ok(Decoder::new(move |series, rows| {
            let (mut all, mut ends) = (DayBuffer::default(), Vec::with_capacity(series));
            all.timestamps_ms.reserve_exact(rows);
            all.values.reserve_exact(rows);
            for _ in 0..series {
                let start = all.values.len();
                fetched.append_next(range, &mut all)?;
                keep(&mut all, start, &stretches);
                ends.push(all.values.len());
            }
            let all = RolledValues { ends_ms: all.timestamps_ms, rollups: all.values };
            Ok(part(FlatRollups { all, ends }))
        }))
    }

    /// Fetches samples, of which each stretch becomes one rollup.
    async fn roll_up<T: Table, R: SampleRollup<Sample = T::Value> + 'static, P: 'static>(
        &self,
        rows: GroupRows<'_>,
        part: fn(FlatRollups<R>) -> P,
    ) -> Result<Decoder<P>, FileError> {
        let (range, stretches) = (self.rows.selected.range, self.stretches(Tier::Raw, rows));
        let (mut fetched, mut samples) = (rows.fetch::<T>(&[]).await?, DayBuffer::default());
        Ok(Decoder::new(move |series, _| {
            let (mut all, mut ends) = (RolledValues::default(), Vec::with_capacity(series));
            for _ in 0..series {
                samples.clear();
                fetched.append_next(range, &mut samples)?;
                let DayBuffer { timestamps_ms, values, .. } = &samples;
                for (end_ms, places) in by_stretch(timestamps_ms, &stretches) {
                    all.ends_ms.push(end_ms);
                    all.rollups
                        .push(R::of_samples(&timestamps_ms[places.clone()], &values[places]));
                }
                ends.push(all.rollups.len());
            }
            Ok(part(FlatRollups { all, ends }))
        }))
    }
}

/// Keeps of the rollups behind `start` those that lie in stretches.
fn keep<R: Clone>(all: &mut DayBuffer<R>, start: usize, stretches: &[TimeRange]) {
    let (ends_ms, rollups) = (&all.timestamps_ms[start..], &all.values[start..]);
    let wanted = || by_stretch(ends_ms, stretches).map(|(_, places)| places);
    if wanted().map(|places| places.len()).sum::<usize>() == rollups.len() {
        return;
    }
    let (mut kept_ms, mut kept) = (vec![], vec![]);
    for places in wanted() {
        kept_ms.extend_from_slice(&ends_ms[places.clone()]);
        kept.extend_from_slice(&rollups[places]);
    }
    all.timestamps_ms.truncate(start);
    all.timestamps_ms.append(&mut kept_ms);
    all.values.truncate(start);
    all.values.append(&mut kept);
}

/// Which of ascending timestamps lie in each of ascending stretches, and where that ends; only for those with any.
fn by_stretch(
    timestamps_ms: &[TimestampMs],
    stretches: &[TimeRange],
) -> impl Iterator<Item = (TimestampMs, Range<usize>)> {
    let first_ms = timestamps_ms.first().copied().unwrap_or(TimestampMs::MAX);
    let last_ms = timestamps_ms.last().copied().unwrap_or(TimestampMs::MIN);
    let start = stretches.partition_point(|stretch| stretch.end_ms < first_ms);
    let found = stretches[start..].iter().take_while(move |stretch| stretch.start_ms <= last_ms);
    let places = found.map(|stretch| (stretch.end_ms, places_in(timestamps_ms, *stretch)));
    places.filter(|(_, places)| !places.is_empty())
}

/// Brings the rollups behind `start`, which come from several tiers, into the order of time.
fn sort<R: SampleRollup>(all: &mut RolledValues<R>, start: usize) {
    let (ends_ms, rollups) = (&all.ends_ms[start..], &all.rollups[start..]);
    if ends_ms.is_sorted() {
        return;
    }
    let mut places: Vec<usize> = (0..ends_ms.len()).collect();
    // Each tier's ascend, and such runs are merged in one pass.
    places.sort_by_key(|place| ends_ms[*place]);
    let sorted_ms: Vec<_> = places.iter().map(|place| ends_ms[*place]).collect();
    let sorted: Vec<R> = places.iter().map(|place| rollups[*place].clone()).collect();
    all.ends_ms.truncate(start);
    all.ends_ms.extend(sorted_ms);
    all.rollups.truncate(start);
    all.rollups.extend(sorted);
}
