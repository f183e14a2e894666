//! A series' day from several runs: of two values for one timestamp, that of the earlier run stays.
//!
//! Nearly always the runs follow each other in time, and their samples are used where they are.

use std::sync::Arc;

use archive::raw::{DayBuffer, DaySamples};
use model::histogram::ResetHint;
use model::{Histogram, TimestampMs};
use promql::source::SampleBlock;

/// Samples of one series, run by run; buffers are kept.
#[derive(Debug, Default)]
pub(crate) struct SeriesDay {
    /// Each run is a series of the block.
    block: SampleBlock,
    places: Vec<Place>,
    /// What [`SeriesDay::join`] has made, unless the block is right as it is.
    numbers: DayBuffer<f64>,
    histograms: DayBuffer<Arc<Histogram>>,
    is_joined: bool,
}

/// Where a sample is. They sort as they count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    t: TimestampMs,
    run: u32,
    is_histogram: bool,
    at: usize,
}

impl SeriesDay {
    /// Forgets the samples.
    pub(crate) fn clear(&mut self) {
        self.block.clear();
    }

    /// Where the next run puts its samples, before [`SeriesDay::end_run`].
    pub(crate) const fn block(&mut self) -> &mut SampleBlock {
        &mut self.block
    }

    /// Adds numbers to the run at hand.
    pub(crate) fn put_numbers(&mut self, samples: DaySamples<'_, f64>) {
        self.block.timestamps_ms.extend_from_slice(samples.timestamps_ms);
        self.block.values.extend_from_slice(samples.values);
        put_starts(&mut self.block.starts_ms, self.block.values.len(), samples.starts_ms);
    }

    /// Adds histograms to the run at hand.
    pub(crate) fn put_histograms(&mut self, samples: DaySamples<'_, Arc<Histogram>>) {
        let block = &mut self.block.histograms;
        block.timestamps_ms.extend_from_slice(samples.timestamps_ms);
        block.values.extend_from_slice(samples.values);
        put_starts(&mut block.starts_ms, block.values.len(), samples.starts_ms);
    }

    /// Ends a run. What the next one has counts less.
    pub(crate) fn end_run(&mut self) {
        let run = u32::try_from(self.block.series.len()).unwrap_or(u32::MAX);
        self.block.close_series(run);
    }

    /// Brings the samples of all runs into order.
    pub(crate) fn join(&mut self) {
        let (numbers, histograms) =
            (&self.block.timestamps_ms, &self.block.histograms.timestamps_ms);
        let ascends = |times: &[TimestampMs]| times.is_sorted_by(|one, next| one < next);
        let is_apart = histograms.is_empty() || numbers.is_empty() || self.block.series.len() == 1;
        self.is_joined = !(is_apart && ascends(numbers) && ascends(histograms));
        if !self.is_joined {
            return;
        }
        self.places.clear();
        for (run, series) in (0..).zip(0..self.block.series.len()) {
            let samples = self.block.series_samples(series);
            let place = |is_histogram| {
                move |(at, t): (usize, &TimestampMs)| Place { t: *t, run, is_histogram, at }
            };
            let start = |ends: &[u32]| series.checked_sub(1).map_or(0, |last| ends[last] as usize);
            let first = start(&self.block.ends);
            self.places.extend((first..).zip(samples.timestamps_ms).map(place(false)));
            let first = start(&self.block.histograms.ends);
            let times = samples.histograms.timestamps_ms;
            self.places.extend((first..).zip(times).map(place(true)));
        }
        // Stable, which merges runs that ascend by themselves in one pass.
        self.places.sort();
        self.places.dedup_by_key(|place| place.t);
        let block = &self.block;
        let places = |is_histogram| {
            let places = self.places.iter().filter(move |place| place.is_histogram == is_histogram);
            places.map(|place| place.at)
        };
        gather(&mut self.numbers, numbers_of(block), places(false));
        gather(&mut self.histograms, histograms_of(block), places(true));
        self.forget_hints();
    }

    /// A histogram's hint tells of the one before it in the same run. Where that has changed, nothing is known.
    fn forget_hints(&mut self) {
        let mut before: Option<Place> = None;
        let mut values = self.histograms.values.iter_mut();
        for place in &self.places {
            let last = before.replace(*place);
            let Some(value) = place.is_histogram.then(|| values.next()).flatten() else { continue };
            let follows = last.is_some_and(|last| {
                last.is_histogram && last.run == place.run && last.at + 1 == place.at
            });
            if !follows && matches!(value.hint, ResetHint::Reset | ResetHint::NotReset) {
                Arc::make_mut(value).hint = ResetHint::Unknown;
            }
        }
    }

    /// The numbers, after [`SeriesDay::join`].
    pub(crate) fn numbers(&self) -> DaySamples<'_, f64> {
        if self.is_joined { self.numbers.samples() } else { numbers_of(&self.block) }
    }

    /// The histograms, after [`SeriesDay::join`].
    pub(crate) fn histograms(&self) -> DaySamples<'_, Arc<Histogram>> {
        if self.is_joined { self.histograms.samples() } else { histograms_of(&self.block) }
    }
}

fn numbers_of(block: &SampleBlock) -> DaySamples<'_, f64> {
    let SampleBlock { timestamps_ms, values, starts_ms, .. } = block;
    DaySamples { timestamps_ms, values, starts_ms }
}

fn histograms_of(block: &SampleBlock) -> DaySamples<'_, Arc<Histogram>> {
    let block = &block.histograms;
    DaySamples {
        timestamps_ms: &block.timestamps_ms,
        values: &block.values,
        starts_ms: &block.starts_ms,
    }
}

/// Adds the start timestamps of the newest of `samples`: of all, or none where nothing is known.
fn put_starts(all: &mut Vec<TimestampMs>, samples: usize, starts_ms: &[TimestampMs]) {
    if !starts_ms.is_empty() {
        all.resize(samples - starts_ms.len(), 0);
        all.extend_from_slice(starts_ms);
    } else if !all.is_empty() {
        all.resize(samples, 0);
    }
}

fn gather<V: Clone>(
    buffer: &mut DayBuffer<V>,
    samples: DaySamples<'_, V>,
    places: impl Iterator<Item = usize>,
) {
    buffer.clear();
    for at in places {
        buffer.timestamps_ms.push(samples.timestamps_ms[at]);
        buffer.values.push(samples.values[at].clone());
        buffer.starts_ms.extend(samples.starts_ms.get(at));
    }
}

#[cfg(test)]
mod tests;
