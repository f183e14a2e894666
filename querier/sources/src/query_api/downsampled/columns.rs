//! Turns the responses to the queries for one metric into the aggregates of Thanos' chunks.
//!
//! The counter is added up from each window's growth. Without a reset, that is the distance between two maxima, which is
//! exact. Otherwise it is the result of `irate` times the width.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use model::labels::METRIC_NAME;
use model::{Histogram, Labels, TimestampMs};
use promql::account::Account;
use promql::roster::labels_bytes;
use promql::source::SampleBlock;
use tsdb::ChunkSamples;

use super::histograms::{HistogramWindow, histogram_columns};
use super::window_end;
use crate::charge::Charge;
use crate::{FetchedSeries, SourceError};

/// The label in which `count_values` returns a window's count.
pub(super) const COUNT_LABEL: &str = "varve_window_count";

/// A series is held as samples, as windows, as columns, and as rollups that validate these.
const SERIES_COPIES: usize = 5;

/// The scrape interval that is assumed where no window shows it. A short one invents no growth.
const INTERVAL_SECONDS_MIN: f64 = 1.0;

/// A counter that seems to grow by more than this times the distance of its extremes has fallen in between.
const FALLING_FACTOR: f64 = 1.25;

/// The count, sum, minimum, maximum and counter of consecutive windows.
pub(super) type Columns = [ChunkSamples; 5];

/// The responses for counts, sums, rates, and unless the metric has histograms, minima and maxima.
pub(super) struct Responses<'a> {
    fetched: &'a [FetchedSeries],
    /// The rows of each series in the response for counts.
    count_rows: HashMap<Labels, Vec<usize>>,
    width_ms: i64,
    /// For `count_rows`, and the largest series so far.
    charge: Charge,
    index_bytes: usize,
}

/// The windows of one series, by their ends.
pub(super) struct SeriesWindows {
    windows: BTreeMap<TimestampMs, Window>,
    width_ms: i64,
}

#[derive(Default)]
struct Window {
    count: f64,
    /// Its last sample is at this time, or up to 5 minutes earlier.
    last_ms: TimestampMs,
    /// Sum, rate, minimum and maximum.
    floats: [Option<f64>; 4],
    /// Sum and rate.
    histograms: [Option<Arc<Histogram>>; 2],
}

impl<'a> Responses<'a> {
    pub(super) fn new(
        fetched: &'a [FetchedSeries],
        width_ms: i64,
        account: &Account,
    ) -> Result<Self, SourceError> {
        let index_bytes = fetched[0].labels().iter().map(labels_bytes).sum();
        let mut charge = Charge::new(account);
        charge.grow(index_bytes)?;
        let mut count_rows: HashMap<Labels, Vec<usize>> = HashMap::new();
        for (row, labels) in fetched[0].labels().iter().enumerate() {
            count_rows.entry(labels.retain(|name| name != COUNT_LABEL)).or_default().push(row);
        }
        Ok(Self { fetched, count_rows, width_ms, charge, index_bytes })
    }

    /// The windows of a series of the metric.
    pub(super) fn windows(&mut self, labels: &Labels) -> Result<SeriesWindows, SourceError> {
        let (labels, width_ms) = (labels.retain(|name| name != METRIC_NAME), self.width_ms);
        self.charge.grow_to(self.index_bytes + SERIES_COPIES * self.decoded_bytes(&labels))?;
        let (mut windows, mut block) = (BTreeMap::<_, Window>::new(), SampleBlock::default());
        for row in self.count_rows.get(&labels).into_iter().flatten() {
            let count = self.fetched[0].labels()[*row].get(COUNT_LABEL).unwrap_or_default();
            let count: f64 = count.parse().map_err(SourceError::invalid)?;
            block.clear();
            self.fetched[0].decode(*row, &mut block);
            for t in &block.timestamps_ms {
                let end_ms = window_end(*t, width_ms);
                let window = windows.entry(end_ms).or_default();
                window.count += count;
                window.last_ms = window.last_ms.max((*t).min(end_ms - 1));
            }
        }
        for (column, fetched) in self.fetched[1..].iter().enumerate() {
            let Ok(row) = fetched.labels().binary_search(&labels) else { continue };
            block.clear();
            fetched.decode(row, &mut block);
            for (t, value) in block.timestamps_ms.iter().zip(&block.values) {
                windows.entry(window_end(*t, width_ms)).or_default().floats[column] = Some(*value);
            }
            for (t, value) in block.histograms.timestamps_ms.iter().zip(&block.histograms.values) {
                let window = windows.entry(window_end(*t, width_ms)).or_default();
                if let Some(histogram) = window.histograms.get_mut(column) {
                    *histogram = Some(Arc::clone(value));
                }
            }
        }
        windows.retain(|_, window| window.count >= 1.0);
        Ok(SeriesWindows { windows, width_ms })
    }

    /// The size of a series' samples in all responses. `labels` have no name.
    fn decoded_bytes(&self, labels: &Labels) -> usize {
        let count_rows = self.count_rows.get(labels).into_iter().flatten();
        let counts = count_rows.map(|row| self.fetched[0].decoded_bytes(*row));
        let others = self.fetched[1..].iter().filter_map(|fetched| {
            fetched.labels().binary_search(labels).ok().map(|row| fetched.decoded_bytes(row))
        });
        counts.chain(others).sum()
    }
}

impl SeriesWindows {
    pub(super) fn has_floats(&self) -> bool {
        self.windows.values().any(|window| window.floats[0].is_some())
    }

    /// The floats and the histograms between two ends of windows, if there are any.
    pub(super) fn columns(&self, after_ms: TimestampMs, until_ms: TimestampMs) -> Vec<Columns> {
        let windows: Vec<_> = self.windows.range(after_ms + 1..=until_ms).collect();
        let mut all = vec![];
        for run in windows.chunk_by(|a, b| a.0 + self.width_ms == *b.0) {
            let run: Vec<&Window> = run.iter().map(|it| it.1).collect();
            let seconds = self.width_ms as f64 / 1000.0;
            all.push(float_columns(&run, seconds));
            let histograms: Vec<_> = run.iter().filter_map(|it| it.histogram(seconds)).collect();
            all.extend(histogram_columns(&histograms));
        }
        all.retain(|[count, ..]| !count.is_empty());
        all
    }
}

impl Window {
    fn histogram(&self, seconds: f64) -> Option<HistogramWindow> {
        let [sum, rate] = &self.histograms;
        let (sum, rate) = (sum.as_deref()?, rate.as_deref());
        Some(HistogramWindow::new(self.last_ms, self.count, sum, rate, seconds))
    }
}

fn float_columns(windows: &[&Window], seconds: f64) -> Columns {
    let mut columns = Columns::default();
    // The first and the last window may be partial.
    let inner = windows.get(1..windows.len().saturating_sub(1)).unwrap_or_default();
    let full_count = inner.iter().map(|it| it.count).reduce(f64::max);
    let interval = full_count.map_or(INTERVAL_SECONDS_MIN, |count| seconds / count);
    // The counter and the maximum of the previous window.
    let mut previous: Option<(f64, f64)> = None;
    for Window { count, last_ms, floats, .. } in windows.iter().copied() {
        let [Some(sum), rate, min, max] = *floats else { continue };
        let (min, max) = (min.unwrap_or(sum / count), max.unwrap_or(sum / count));
        // In the first window of a series, the rate is that since its first sample.
        let own_growth = rate.unwrap_or(0.0) * seconds.min((count - 1.0) * interval);
        let total = match (previous, rate) {
            // The distance of the extremes is no growth if a reset lies between them.
            (None, Some(rate)) if 2.0 * rate * seconds < max - min => min + rate * seconds,
            (None, _) if min < max && own_growth > FALLING_FACTOR * (max - min) => min + own_growth,
            (None, _) => max,
            (Some((total, previous_max)), _) if min >= previous_max => total + (max - previous_max),
            (Some((total, _)), Some(rate)) => total + rate * seconds,
            (Some((total, _)), None) => total + max,
        };
        previous = Some((total, max));
        for (column, value) in columns.iter_mut().zip([*count, sum, min, max, total]) {
            column.timestamps_ms.push(*last_ms);
            column.values.push(value);
        }
    }
    columns
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The counter of the first of these hours, whose values are all between 60 and 1320.
    fn first_total(counts: &[f64], rate: f64) -> f64 {
        let floats = [Some(1.0), Some(rate), Some(60.0), Some(1320.0)];
        let window = |count: &f64| Window { count: *count, floats, ..Window::default() };
        let windows: Vec<_> = counts.iter().map(window).collect();
        float_columns(&windows.iter().collect::<Vec<_>>(), 3600.0)[4].values[0]
    }

    #[test]
    fn the_first_window_of_a_series_keeps_its_resets() {
        assert_eq!(first_total(&[60.0; 3], 1.0), 60.0 + 3540.0);
        // A falling gauge adds each value to the counter, which shows even without a full window.
        assert_eq!(first_total(&[60.0], 100.0), 60.0 + 5900.0);
    }

    #[test]
    fn a_partial_first_window_gets_no_growth_for_the_time_before_the_series() {
        assert_eq!(first_total(&[22.0, 60.0, 60.0], 1.0), 1320.0);
        assert_eq!(first_total(&[22.0, 5.0], 1.0), 1320.0);
    }
}
