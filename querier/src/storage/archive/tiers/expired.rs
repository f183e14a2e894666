//! Samples as the kernels read them, and what tiers still know of those that have outlived their retention: how their values
//! are spread if the fragment and the series have that, and else the first and the last one of each rollup.
//! Range functions and widened selectors get the rollups, too. Requests for samples also get estimates between these two.

use std::cell::RefCell;
use std::sync::Arc;

use ::archive::select::{ReadCost, RolledPage, Stretch};
use model::histogram::ResetHint;
use model::rollup::{DetailedRollup, HistogramRollup, RolledValues, Rollup, SampleRollup as _};
use model::sample::stale_nan;
use model::{Histogram, Labels, TimeRange, TimestampMs};
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{SharedRoster, series_index};
use promql::source::{
    DownsampledRange, HistogramSamples, SampleBlock, SampleScan, SampleSource, Selection,
    SeriesSamples,
};

use super::super::local_run::ArchivedSource;
use super::super::merge;
use super::super::read_ahead::PageReader;
use super::super::scan::JoinedSamples;
use super::super::series_union::SeriesUnion;
use super::super::widening::Widening;
use super::scan::SampleCursor;

/// What both sides have of one selection, to be scanned once.
#[derive(Debug)]
pub(super) struct ExpiredSource {
    union: SeriesUnion,
    rolled: RefCell<PageReader<RolledPage<DetailedRollup>>>,
    samples: JoinedSamples,
    /// When samples are wanted.
    range: TimeRange,
    /// When only the tiers have all samples.
    gone: Vec<Stretch>,
    /// When there are samples, if distributions stand for all others.
    sampled: Vec<TimeRange>,
    /// Where the kernels get whole rollups.
    downsampled: Vec<DownsampledRange>,
    estimates_samples: bool,
}

struct ExpiredScan<'a> {
    source: &'a ExpiredSource,
    samples: SampleCursor<'a>,
    /// The next series, and the next one of the archive's tiers.
    next: usize,
    next_rolled: usize,
    thinned: Thinned,
}

/// Samples that rollups know. Recycled from series to series.
#[derive(Default)]
pub(crate) struct Thinned {
    numbers: ThinnedSamples<f64>,
    histograms: ThinnedSamples<Arc<Histogram>>,
}

/// Some of the samples of one kind.
#[derive(Default)]
struct ThinnedSamples<V> {
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<V>,
}

impl ExpiredSource {
    /// Joins the series of the archive's tiers, which are read by `rolled`, with those that have `samples` in `range`.
    /// `gone` is when only the tiers have any.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(super) fn new(
        (series, rolled): (Vec<Labels>, PageReader<RolledPage<DetailedRollup>>),
        gone: &[Stretch],
        samples: JoinedSamples,
        range: TimeRange,
        widening: &Widening,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        let union = SeriesUnion::new(series, [samples.roster()], meter)?;
        let (rolled, sampled) = (RefCell::new(rolled), between(gone));
        let (gone, downsampled) = (gone.to_vec(), widening.ranges());
        let estimates_samples = widening.estimates_samples;
        Ok(Self { union, rolled, samples, range, gone, sampled, downsampled, estimates_samples })
    }
}

/// What lies before, between and after stretches.
fn between(stretches: &[Stretch]) -> Vec<TimeRange> {
    let (mut ranges, mut start_ms) = (vec![], TimestampMs::MIN);
    for Stretch { range, .. } in stretches {
        if start_ms < range.start_ms {
            ranges.push(TimeRange::new(start_ms, range.start_ms - 1));
        }
        start_ms = range.end_ms.saturating_add(1);
    }
    ranges.push(TimeRange::new(start_ms, TimestampMs::MAX));
    ranges
}

impl ArchivedSource for ExpiredSource {
    fn cost(&self) -> ReadCost {
        self.rolled.borrow().cost.and(self.samples.cost())
    }
}

impl SampleSource for ExpiredSource {
    /// Everything was selected before: for the fragment whose samples these are.
    fn select(&self, selection: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError> {
        Ok(Box::new(ExpiredScan {
            source: self,
            samples: SampleCursor::new(&self.samples, selection, &self.union)?,
            next: 0,
            next_rolled: 0,
            thinned: Thinned::default(),
        }))
    }
}

impl SampleScan for ExpiredScan<'_> {
    fn roster(&self) -> SharedRoster {
        SharedRoster::clone(&self.source.union.roster)
    }

    fn downsampled(&self) -> &[DownsampledRange] {
        &self.source.downsampled
    }

    fn next(&mut self, samples_hint: usize, block: &mut SampleBlock) -> Result<bool, OpError> {
        block.clear();
        let mut buckets = 0;
        while self.next < self.source.union.roster.len() && block.len() + buckets < samples_hint {
            buckets += self.append(series_index(self.next), block)?;
            block.close_series(series_index(self.next));
            self.next += 1;
        }
        Ok(!block.series.is_empty())
    }
}

impl ExpiredScan<'_> {
    /// Appends what there is of a series. Returns how many buckets its distributions have.
    fn append(&mut self, series: u32, block: &mut SampleBlock) -> Result<usize, OpError> {
        let ExpiredSource { union, rolled, range, gone, sampled, downsampled, .. } = self.source;
        let (mut numbers, mut histograms) = (RolledValues::default(), RolledValues::default());
        if union.archived.get(self.next_rolled) == Some(&series) {
            rolled.borrow_mut().page()?.take(&mut numbers, &mut histograms);
            self.next_rolled += 1;
        }
        let samples = self.samples.of(series)?;
        self.thinned.clear();
        if self.source.estimates_samples {
            // Late samples lie outside their rollups, and are returned as they are.
            self.thinned.push_estimated(&samples, &numbers, &histograms, *range);
            merge::append(&[samples, self.thinned.samples()], block);
            return Ok(0);
        }
        add_late(&samples, gone, &mut numbers, &mut histograms);
        if !downsampled.is_empty() {
            for (end_ms, of) in numbers.ends_ms.iter().zip(&numbers.rollups) {
                block.rollups.push(*end_ms, of.rollup);
            }
            block.histogram_rollups.extend(&histograms);
        }
        let (before, mut buckets) = (block.detailed_rollups.all.rollups.len(), 0);
        for (end_ms, of) in numbers.ends_ms.into_iter().zip(numbers.rollups) {
            match &of.distribution {
                Some(distribution) => {
                    buckets += distribution.buckets.len();
                    block.detailed_rollups.push(end_ms, of);
                }
                None => self.thinned.push(end_ms, &of.rollup, vec![], *range),
            }
        }
        for (end_ms, of) in histograms.ends_ms.iter().zip(&histograms.rollups) {
            self.thinned.push_histograms(*end_ms, of, vec![], *range);
        }
        let thinned = self.thinned.samples();
        if block.detailed_rollups.all.rollups.len() == before {
            merge::append(&[samples, thinned], block);
            return Ok(0);
        }
        // What a distribution has must not count twice. Some samples may be kept longer than those of other series.
        let parts = sampled.iter().map(|range| merge::within(samples, *range)).chain([thinned]);
        merge::append(&parts.collect::<Vec<_>>(), block);
        Ok(buckets)
    }
}

/// Adds the samples to the rollups that stand for them, as their merge will: some may have come late.
fn add_late(
    samples: &SeriesSamples<'_>,
    gone: &[Stretch],
    numbers: &mut RolledValues<DetailedRollup>,
    histograms: &mut RolledValues<HistogramRollup>,
) {
    let is_detailed = numbers.rollups.iter().any(|it| it.distribution.is_some());
    let of = |t: &[TimestampMs], values: &[f64]| match is_detailed {
        true => DetailedRollup::of_samples(t, values),
        false => Rollup::of_samples(t, values).into(),
    };
    for Stretch { tier, range } in gone {
        let (late, width_ms) = (merge::within(*samples, *range), tier.resolution_ms().unwrap_or(1));
        numbers.add_samples(of, late.timestamps_ms, late.values, width_ms);
        let HistogramSamples { timestamps_ms, values, .. } = late.histograms;
        histograms.add_samples(HistogramRollup::of_samples, timestamps_ms, values, width_ms);
    }
}

impl Thinned {
    pub(crate) fn clear(&mut self) {
        self.numbers.clear();
        self.histograms.clear();
    }

    /// Appends the real and the estimated samples of rollups. A rollup gets no estimates if a retention override has kept its
    /// `raw` samples.
    fn push_estimated(
        &mut self,
        raw: &SeriesSamples<'_>,
        numbers: &RolledValues<DetailedRollup>,
        histograms: &RolledValues<HistogramRollup>,
        range: TimeRange,
    ) {
        let is_gone = |times: &[TimestampMs], (first_ms, last_ms): (TimestampMs, TimestampMs)| {
            merge::positions(times, TimeRange::new(first_ms, last_ms)).is_empty()
        };
        for (end_ms, DetailedRollup { rollup, .. }) in numbers.ends_ms.iter().zip(&numbers.rollups)
        {
            let has_expired = is_gone(raw.timestamps_ms, rollup.times_ms());
            let estimates = if has_expired { rollup.estimated_samples() } else { vec![] };
            self.push(*end_ms, rollup, estimates, range);
        }
        for (end_ms, rollup) in histograms.ends_ms.iter().zip(&histograms.rollups) {
            let has_expired = is_gone(raw.histograms.timestamps_ms, rollup.times_ms());
            let estimates = if has_expired { rollup.estimated_samples() } else { vec![] };
            self.push_histograms(*end_ms, rollup, estimates, range);
        }
    }

    /// Appends the first and the last number of a rollup, and the `estimates` between them, as far as they are in `range`.
    pub(crate) fn push(
        &mut self,
        end_ms: TimestampMs,
        of: &Rollup,
        estimates: Vec<(TimestampMs, f64)>,
        range: TimeRange,
    ) {
        let Self { numbers, .. } = self;
        if of.count > 0 {
            numbers.push(of.first_ms, of.first, range);
        }
        for (t, value) in estimates {
            numbers.push(t, value, range);
        }
        if of.last_ms > of.first_ms {
            numbers.push(of.last_ms, of.last, range);
        }
        if of.is_stale {
            numbers.push(end_ms, stale_nan(), range);
        }
    }

    /// The same of native histograms.
    pub(crate) fn push_histograms(
        &mut self,
        end_ms: TimestampMs,
        of: &HistogramRollup,
        estimates: Vec<(TimestampMs, Arc<Histogram>)>,
        range: TimeRange,
    ) {
        let Self { histograms, .. } = self;
        if of.count > 0 {
            histograms.push(of.first_ms, Arc::clone(&of.first), range);
        }
        for (t, value) in estimates {
            histograms.push(t, value, range);
        }
        if of.last_ms > of.first_ms {
            let last =
                if of.count > 2 { without_neighbour(&of.last) } else { Arc::clone(&of.last) };
            histograms.push(of.last_ms, last, range);
        }
        if of.is_stale {
            let marker = Histogram { sum: stale_nan(), ..Histogram::default() };
            histograms.push(end_ms, Arc::new(marker), range);
        }
    }

    pub(crate) fn samples(&self) -> SeriesSamples<'_> {
        let Self { numbers, histograms } = self;
        SeriesSamples {
            timestamps_ms: &numbers.timestamps_ms,
            values: &numbers.values,
            histograms: HistogramSamples {
                timestamps_ms: &histograms.timestamps_ms,
                starts_ms: &[],
                values: &histograms.values,
            },
            ..SeriesSamples::default()
        }
    }
}

/// A histogram without what its hint tells of the one before it, which is not there.
fn without_neighbour(histogram: &Arc<Histogram>) -> Arc<Histogram> {
    match histogram.hint {
        ResetHint::Unknown | ResetHint::Gauge => Arc::clone(histogram),
        ResetHint::Reset | ResetHint::NotReset => {
            Arc::new(Histogram { hint: ResetHint::Unknown, ..Histogram::clone(histogram) })
        }
    }
}

impl<V> ThinnedSamples<V> {
    fn clear(&mut self) {
        self.timestamps_ms.clear();
        self.values.clear();
    }

    /// Appends a sample if it is in `range`.
    fn push(&mut self, t: TimestampMs, value: V, range: TimeRange) {
        if range.contains(t) {
            self.timestamps_ms.push(t);
            self.values.push(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::Tier;

    use super::*;

    #[test]
    fn samples_are_read_where_no_tier_stands_for_them() {
        let stretch = |(start_ms, end_ms)| Stretch {
            tier: Tier::OneHour,
            range: TimeRange::new(start_ms, end_ms),
        };
        let found = |stretches: &[(i64, i64)]| {
            let ranges = between(&stretches.iter().copied().map(stretch).collect::<Vec<_>>());
            ranges.iter().map(|range| (range.start_ms, range.end_ms)).collect::<Vec<_>>()
        };
        assert_eq!(found(&[(1, 10), (11, 20)]), [(i64::MIN, 0), (21, i64::MAX)]);
        assert_eq!(found(&[(1, 10), (31, 40)]), [(i64::MIN, 0), (11, 30), (41, i64::MAX)]);
    }
}
