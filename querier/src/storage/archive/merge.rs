//! The samples of one series from several places.

use model::histogram::ResetHint;
use model::{TimeRange, TimestampMs};
use promql::source::{HistogramSamples, SampleBlock, SeriesSamples};
use std::sync::Arc;

/// A sample of one of several parts.
#[derive(Debug, Clone, Copy)]
struct Place {
    t: TimestampMs,
    part: usize,
    is_histogram: bool,
    at: usize,
}

/// The samples in `range`.
pub(crate) fn within(samples: SeriesSamples<'_>, range: TimeRange) -> SeriesSamples<'_> {
    let floats = positions(samples.timestamps_ms, range);
    samples.slice(floats, positions(samples.histograms.timestamps_ms, range))
}

/// Where ascending `times` are in `range`.
pub(crate) fn positions(times: &[TimestampMs], range: TimeRange) -> std::ops::Range<usize> {
    let start = times.partition_point(|t| *t < range.start_ms);
    start..start + times[start..].partition_point(|t| *t <= range.end_ms)
}

/// Appends the samples of all `parts` in order of time, without closing the series. Of several for one timestamp that of
/// the first part counts.
pub(crate) fn append(parts: &[SeriesSamples<'_>], block: &mut SampleBlock) {
    let extents = parts.iter().filter_map(extent);
    if extents.is_sorted_by(|(_, before), (next, _)| before < next) {
        let with_samples = parts.iter().filter(|part| extent(part).is_some());
        with_samples.enumerate().for_each(|(run, part)| append_run(*part, run > 0, block));
        return;
    }
    let mut places = vec![];
    for (part, samples) in parts.iter().enumerate() {
        let columns = [(false, samples.timestamps_ms), (true, samples.histograms.timestamps_ms)];
        for (is_histogram, timestamps_ms) in columns {
            let place = |(at, t): (usize, &TimestampMs)| Place { t: *t, part, is_histogram, at };
            places.extend(timestamps_ms.iter().enumerate().map(place));
        }
    }
    // The sort merges runs that ascend already.
    places.sort_by_key(|place| (place.t, place.part));
    places.dedup_by_key(|place| place.t);
    // What a part lacks between two samples is another part's. So each run lies in one piece there.
    for (number, run) in places.chunk_by(|a, b| a.part == b.part).enumerate() {
        let of = |is_histogram| {
            let mut of_kind = run.iter().filter(|place| place.is_histogram == is_histogram);
            let Some(first) = of_kind.next() else { return 0..0 };
            first.at..of_kind.next_back().unwrap_or(first).at + 1
        };
        append_run(parts[run[0].part].slice(of(false), of(true)), number > 0, block);
    }
}

/// The times of the first and the last sample.
pub(crate) fn extent(samples: &SeriesSamples<'_>) -> Option<(TimestampMs, TimestampMs)> {
    let columns = [samples.timestamps_ms, samples.histograms.timestamps_ms];
    let first = columns.iter().filter_map(|column| column.first()).min()?;
    let last = columns.iter().filter_map(|column| column.last()).max()?;
    Some((*first, *last))
}

/// Appends samples that stand together in one part; `follows` tells whether another part has the one before them.
pub(crate) fn append_run(samples: SeriesSamples<'_>, follows: bool, block: &mut SampleBlock) {
    let SeriesSamples { timestamps_ms, values, starts_ms, histograms, .. } = samples;
    append_starts(&mut block.starts_ms, block.values.len(), values.len(), starts_ms);
    block.timestamps_ms.extend_from_slice(timestamps_ms);
    block.values.extend_from_slice(values);
    let HistogramSamples { timestamps_ms, starts_ms, values } = histograms;
    let columns = &mut block.histograms;
    let first = columns.values.len();
    append_starts(&mut columns.starts_ms, first, values.len(), starts_ms);
    columns.timestamps_ms.extend_from_slice(timestamps_ms);
    columns.values.extend_from_slice(values);
    // A hint tells of the sample before in the same place. Where another one has come in between, nothing is known, as
    // in Prometheus.
    if follows
        && let Some(first) = columns.values.get_mut(first)
        && !matches!(first.hint, ResetHint::Gauge | ResetHint::Unknown)
    {
        Arc::make_mut(first).hint = ResetHint::Unknown;
    }
}

/// Appends the start timestamps of `count` samples behind `before` others: of all, or none where nothing is known.
fn append_starts(
    column: &mut Vec<TimestampMs>,
    before: usize,
    count: usize,
    starts_ms: &[TimestampMs],
) {
    if starts_ms.is_empty() && column.is_empty() {
        return;
    }
    column.resize(before, 0);
    column.extend_from_slice(starts_ms);
    column.resize(before + count, 0);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use model::Histogram;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    /// A part: its numbers, its histograms, and since when they have been counted.
    #[derive(Debug, Default)]
    struct Part {
        numbers: (Vec<TimestampMs>, Vec<f64>, Vec<TimestampMs>),
        histograms: (Vec<TimestampMs>, Vec<Arc<Histogram>>, Vec<TimestampMs>),
    }

    impl Part {
        /// Samples at some times, every other one a histogram; each value tells of its part.
        fn new(part: u32, times: &BTreeMap<i64, bool>, has_starts: bool) -> Self {
            let mut samples = Self::default();
            for (t, is_histogram) in times {
                let value = f64::from(part);
                if *is_histogram {
                    let hint = ResetHint::NotReset;
                    let histogram = Histogram { sum: value, hint, ..Histogram::default() };
                    samples.histograms.0.push(*t);
                    samples.histograms.1.push(Arc::new(histogram));
                    samples.histograms.2.extend(has_starts.then_some(t - 1));
                } else {
                    samples.numbers.0.push(*t);
                    samples.numbers.1.push(value);
                    samples.numbers.2.extend(has_starts.then_some(t - 1));
                }
            }
            samples
        }

        fn samples(&self) -> SeriesSamples<'_> {
            let (timestamps_ms, values, starts_ms) = &self.histograms;
            let histograms = HistogramSamples { timestamps_ms, values, starts_ms };
            let (timestamps_ms, values, starts_ms) = &self.numbers;
            let plain = SeriesSamples::default();
            SeriesSamples { timestamps_ms, values, starts_ms, histograms, ..plain }
        }
    }

    proptest! {
        #[test]
        fn each_time_has_the_sample_of_the_first_part_that_has_one(
            parts in proptest::collection::vec(
                (proptest::collection::btree_map(0_i64..30, proptest::bool::ANY, 0..12), proptest::bool::ANY),
                0..4,
            ),
        ) {
            let mut expected = BTreeMap::new();
            for ((times, has_starts), part) in parts.iter().zip(0_u32..) {
                for (t, is_histogram) in times {
                    let start_ms = if *has_starts { t - 1 } else { 0 };
                    expected.entry(*t).or_insert((*is_histogram, f64::from(part), start_ms));
                }
            }
            let made: Vec<Part> = parts.iter().zip(0..).map(|((times, has_starts), part)| {
                Part::new(part, times, *has_starts)
            }).collect();
            let samples: Vec<SeriesSamples<'_>> = made.iter().map(Part::samples).collect();
            let mut block = SampleBlock::default();
            // Another series before, of which no start is known.
            append(&[Part::new(9, &BTreeMap::from([(1, false), (2, true)]), false).samples()], &mut block);
            block.close_series(0);
            append(&samples, &mut block);
            block.close_series(1);
            let found = block.series_samples(1);
            let start_of = |starts: &[TimestampMs], at: usize| starts.get(at).copied().unwrap_or(0);
            let mut merged = BTreeMap::new();
            for (at, t) in found.timestamps_ms.iter().enumerate() {
                merged.insert(*t, (false, found.values[at], start_of(found.starts_ms, at)));
            }
            let histograms = found.histograms;
            let mut before: Option<(TimestampMs, f64)> = None;
            for (at, t) in histograms.timestamps_ms.iter().enumerate() {
                let value = &histograms.values[at];
                merged.insert(*t, (true, value.sum, start_of(histograms.starts_ms, at)));
                if let Some((_, sum)) = before
                    && value.hint == ResetHint::NotReset
                {
                    prop_assert_eq!(sum, value.sum, "it tells of a sample of another part");
                }
                before = Some((*t, value.sum));
            }
            prop_assert_eq!(&merged, &expected);
            prop_assert_eq!(merged.len(), found.values.len() + histograms.values.len());
            prop_assert_eq!(found.timestamps_ms.is_sorted() && histograms.timestamps_ms.is_sorted(), true);
        }
    }
}
