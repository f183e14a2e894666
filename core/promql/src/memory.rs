//! Series in memory as a source of samples: for tests, and wherever the data is at hand.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::histogram::ResetHint;
use model::matcher::satisfies;
use model::{Histogram, Labels, TimeRange, TimestampMs};

use crate::op::OpError;
use crate::roster::{Roster, SharedRoster, series_index};
use crate::row::Value;
use crate::source::{SampleBlock, SampleScan, SampleSource, Selection};

/// A series with its samples in ascending order of time, stale markers among them.
#[derive(Debug, Default, Clone)]
pub struct MemorySeries {
    /// Its identity.
    pub labels: Labels,
    /// Its numbers.
    pub numbers: Vec<(TimestampMs, f64)>,
    /// Its native histograms, at other times.
    pub histograms: Vec<(TimestampMs, Arc<Histogram>)>,
    /// Since when samples have been counted, by their timestamps, where that is known.
    pub starts_ms: BTreeMap<TimestampMs, TimestampMs>,
}

/// Series, which a scan finds in this order.
#[derive(Debug, Default, Clone)]
pub struct MemorySource(pub Vec<MemorySeries>);

struct MemoryScan<'a> {
    roster: SharedRoster,
    series: Vec<&'a MemorySeries>,
    next: usize,
    range: TimeRange,
}

impl MemorySeries {
    /// A series of numbers.
    #[must_use]
    pub fn of_numbers(labels: Labels, numbers: Vec<(TimestampMs, f64)>) -> Self {
        Self { labels, numbers, ..Self::default() }
    }

    /// Appends a sample. `false` if the series has one that is as late already.
    ///
    /// A histogram gets the hint that a store would give back with it, which follows from the sample before.
    pub fn push(&mut self, timestamp_ms: TimestampMs, value: Value) -> bool {
        let last_number_ms = self.numbers.last().map(|(t, _)| *t);
        let last_histogram = self.histograms.last();
        let last_ms = last_number_ms.max(last_histogram.map(|(t, _)| *t));
        if last_ms.is_some_and(|last_ms| last_ms >= timestamp_ms) {
            return false;
        }
        match value {
            Value::Number(number) => self.numbers.push((timestamp_ms, number)),
            Value::Histogram(mut histogram) => {
                let before = last_histogram.filter(|(t, _)| Some(*t) == last_ms);
                let hint = stored_hint(&histogram, before.map(|(_, before)| &**before));
                Arc::make_mut(&mut histogram).hint = hint;
                self.histograms.push((timestamp_ms, histogram));
            }
        }
        true
    }
}

/// The hint that stands behind a histogram in a chunk.
fn stored_hint(histogram: &Histogram, before: Option<&Histogram>) -> ResetHint {
    if histogram.is_stale() || histogram.hint == ResetHint::Gauge {
        return histogram.hint;
    }
    match before.map(|before| histogram.hint_after(before)) {
        // A reset begins a chunk, whose first sample has nothing to compare with.
        None | Some(ResetHint::Reset) => ResetHint::Unknown,
        Some(hint) => hint,
    }
}

/// The part of the samples that lies in a range.
fn within<T>(samples: &[(TimestampMs, T)], range: TimeRange) -> &[(TimestampMs, T)] {
    let start = samples.partition_point(|(t, _)| *t < range.start_ms);
    let length = samples[start..].partition_point(|(t, _)| *t <= range.end_ms);
    &samples[start..start + length]
}

impl MemorySource {
    /// Series of numbers.
    pub fn of_numbers(series: impl IntoIterator<Item = (Labels, Vec<(TimestampMs, f64)>)>) -> Self {
        let series = series.into_iter();
        Self(series.map(|(labels, numbers)| MemorySeries::of_numbers(labels, numbers)).collect())
    }
}

impl SampleSource for MemorySource {
    fn select(&self, selection: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError> {
        let matches = |series: &&MemorySeries| satisfies(&series.labels, selection.matchers);
        let series: Vec<&MemorySeries> = self.0.iter().filter(matches).collect();
        let roster = Roster::shared(series.iter().map(|series| series.labels.clone()).collect());
        Ok(Box::new(MemoryScan { roster, series, next: 0, range: selection.range }))
    }
}

impl SampleScan for MemoryScan<'_> {
    fn roster(&self) -> SharedRoster {
        SharedRoster::clone(&self.roster)
    }

    fn next(&mut self, samples_hint: usize, block: &mut SampleBlock) -> Result<bool, OpError> {
        block.clear();
        let has_starts = self.series.iter().any(|series| !series.starts_ms.is_empty());
        while let Some(series) = self.series.get(self.next)
            && block.values.len() < samples_hint
        {
            let start_of = |t| series.starts_ms.get(t).copied().unwrap_or(0);
            for (t, value) in within(&series.numbers, self.range) {
                block.timestamps_ms.push(*t);
                block.values.push(*value);
                block.starts_ms.extend(has_starts.then(|| start_of(t)));
            }
            let columns = &mut block.histograms;
            for (t, value) in within(&series.histograms, self.range) {
                columns.timestamps_ms.push(*t);
                columns.values.push(Arc::clone(value));
                columns.starts_ms.extend(has_starts.then(|| start_of(t)));
            }
            block.close_series(series_index(self.next));
            self.next += 1;
        }
        Ok(!block.series.is_empty())
    }
}
