//! Histograms of which only the count and the sum are wanted (`promql/histogram_stats_iterator.go`).
//!
//! Below `histogram_count()` and its like Prometheus does not keep buckets. What they alone could
//! tell, whether the counter was reset, is said in the hint, so that functions still know it; and the schema stays, so
//! that they notice histograms that do not go together.
//!
//! A series is read once for all steps, and each histogram is compared with the one that was read before
//! it. Where windows do not touch, what lies between them is passed over; nothing is known then about the
//! first histogram that follows (`storage/buffer.go`: `Seek`).

use std::sync::Arc;

use model::histogram::ResetHint;
use model::{Histogram, TimestampMs};

use super::window::Windows;
use crate::fragment::Fragment;
use crate::source::{HistogramColumns, HistogramSamples, SeriesSamples};

/// The histograms of one series without their buckets; recycled from series to series.
#[derive(Debug)]
pub(crate) struct HistogramStats {
    /// What is read at each step.
    windows: Windows,
    columns: HistogramColumns,
}

impl HistogramStats {
    /// For the series of `fragment`.
    pub(crate) fn of_fragment(fragment: &Fragment) -> Self {
        let edges = fragment.selector.edges;
        let width_ms = fragment.window.width_ms().saturating_add(edges.before_ms());
        let offset_ms = fragment.selector.offset_ms.saturating_sub(edges.after_ms());
        let width_ms = width_ms.saturating_add(edges.after_ms());
        Self::new(Windows::new(&fragment.reference(), width_ms, offset_ms))
    }

    fn new(windows: Windows) -> Self {
        Self { windows, columns: HistogramColumns::default() }
    }

    /// `samples` without the buckets of its histograms.
    pub(crate) fn of<'a>(&'a mut self, samples: SeriesSamples<'a>) -> SeriesSamples<'a> {
        let HistogramSamples { timestamps_ms, starts_ms, values } = samples.histograms;
        let mut numbers = samples.timestamps_ms.iter().peekable();
        let mut before: Option<&Histogram> = None;
        self.columns.values.clear();
        for (t, histogram) in timestamps_ms.iter().zip(values) {
            while let Some(number) = numbers.next_if(|number| *number < t) {
                before = before.filter(|_| !self.is_passed_over(*number));
            }
            let Histogram { count, sum, schema, .. } = **histogram;
            let mut stats = Histogram { sum, schema, ..Histogram::default() };
            if !histogram.is_stale() {
                stats.hint = hint(histogram, before);
                stats.count = count;
                before = Some(histogram);
            }
            before = before.filter(|_| !self.is_passed_over(*t));
            self.columns.values.push(Arc::new(stats));
        }
        let histograms =
            HistogramSamples { timestamps_ms, starts_ms, values: &self.columns.values };
        SeriesSamples { histograms, ..samples }
    }

    /// Whether a sample lies between two windows; at the end of one, the next step passes over it, too.
    const fn is_passed_over(&self, t: TimestampMs) -> bool {
        let Windows { first_end_ms, step_ms, width_ms } = self.windows;
        let gap_ms = step_ms.saturating_sub(width_ms);
        gap_ms > 0 && t.saturating_sub(first_end_ms).rem_euclid(step_ms) < gap_ms
    }
}

fn hint(histogram: &Histogram, before: Option<&Histogram>) -> ResetHint {
    match (histogram.hint, before) {
        (ResetHint::Unknown, Some(before)) if histogram.is_reset_after(before) => ResetHint::Reset,
        (ResetHint::Unknown, Some(_)) => ResetHint::NotReset,
        (hint, _) => hint,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grid::Grid;

    /// What is left of histograms at 1, 3, 5, … ms, read in windows of `width_ms` from 1 ms on.
    fn seen(literals: &[&str], step_ms: i64, width_ms: i64) -> Vec<String> {
        let values = literals.iter().map(|text| Arc::new(text.parse::<Histogram>().unwrap()));
        let (timestamps_ms, values): (Vec<_>, Vec<_>) = (1..).step_by(2).zip(values).unzip();
        let histograms =
            HistogramSamples { timestamps_ms: &timestamps_ms, starts_ms: &[], values: &values };
        let samples = SeriesSamples { histograms, ..SeriesSamples::default() };
        let mut stats =
            HistogramStats::new(Windows::new(&Grid::range(1, 17, step_ms), width_ms, 0));
        stats.of(samples).histograms.values.iter().map(|it| it.to_literal()).collect()
    }

    #[test]
    fn resets_are_told_by_hints() {
        let literals = [
            "{{schema:0 count:4 sum:5 buckets:[1 3]}}",
            "{{schema:0 count:5 sum:6 buckets:[1 4]}}",
            "{{schema:0 count:6 sum:7 buckets:[6]}}",
            "{{schema:3 count:1 sum:1 buckets:[1] counter_reset_hint:gauge}}",
            "{{schema:-53 count:1 sum:1 custom_values:[5] buckets:[1]}}",
        ];
        assert_eq!(
            seen(&literals, 1, 1),
            [
                "{{count:4 sum:5}}",
                "{{count:5 sum:6 counter_reset_hint:not_reset}}",
                "{{count:6 sum:7 counter_reset_hint:reset}}",
                "{{schema:3 count:1 sum:1 counter_reset_hint:gauge}}",
                "{{schema:-53 count:1 sum:1 custom_values:[] counter_reset_hint:reset}}",
            ]
        );
    }

    #[test]
    fn nothing_is_known_behind_samples_that_were_passed_over() {
        let seen = seen(&["{{count:1}}"; 9], 8, 3);
        let is_known = |t: usize| seen[t / 2].contains("not_reset");
        assert_eq!([7, 9, 15, 17].map(is_known), [false, true, false, true]);
    }
}
