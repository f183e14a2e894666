//! The same functions over rollups ([`model::rollup`]) of native histograms, beside which a window may have some of numbers.
//!
//! Results are those over samples, but for the order of additions, and with these exceptions. Where numbers and histograms
//! take turns more than twice in a window, `resets` and `changes` count less. Sums warn of conflicting counter resets only if
//! the first sample and the last one contradict each other. If a counter is reset right after the first
//! sample of a window, its increase has the coarser layout of that sample.

use std::sync::Arc;

use model::histogram::ResetHint;
use model::rollup::HistogramRollup;
use model::{Histogram, Rollup, TimestampMs};

use super::rate::{add, subtract};
use crate::fragment::RangeFunction;
use crate::kernel::annotation::{WindowAnnotation, WindowAnnotations};
use crate::kernel::extrapolation::{Extrapolation, SamplePositions};
use crate::kernel::rate::RateFunction;
use crate::kernel::rollup::SlidingRollup;
use crate::kernel::window::{Cursor, Windows};
use crate::row::{RowMut, Value};
use crate::source::{SeriesRollups, SeriesSamples};

/// A function over the windows of a series that has rollups of histograms.
#[derive(Debug)]
pub(in crate::kernel) struct RolledWindows<'a> {
    pub(in crate::kernel) function: RangeFunction,
    pub(in crate::kernel) windows: &'a Windows,
}

impl RolledWindows<'_> {
    /// Fills the steps whose windows have histograms. `row` has the values of the numbers already.
    pub(in crate::kernel) fn run(
        &self,
        samples: SeriesSamples<'_>,
        row: &mut RowMut<'_>,
        annotations: &mut WindowAnnotations,
    ) {
        let SeriesRollups { ends_ms, rollups } = samples.histogram_rollups;
        let (mut sliding, mut steps) = (SlidingRollup::default(), 0..);
        self.windows.visit(ends_ms, row.cells.len(), |window| {
            let step = steps.next().unwrap_or_default();
            if window.is_empty() {
                return;
            }
            let histograms = sliding.advance(rollups, window);
            if histograms.count > 0 {
                let numbers = self.numbers(samples.rollups, window.end_ms);
                let value = self.evaluate(window.end_ms, &histograms, &numbers, annotations);
                row.set(step, value);
            }
        });
    }

    /// What the numbers of a window come to. Hardly any has both, so nothing is kept from one to the next.
    fn numbers(
        &self,
        SeriesRollups { ends_ms, rollups }: SeriesRollups<'_>,
        end_ms: TimestampMs,
    ) -> Rollup {
        let start_ms = self.windows.start_ms(end_ms);
        let past = |limit_ms: TimestampMs| ends_ms.partition_point(|t| *t <= limit_ms);
        let (first, past) = (past(start_ms), past(end_ms));
        rollups[first.min(past)..past].iter().fold(Rollup::EMPTY, |before, it| before.then(it))
    }

    fn evaluate(
        &self,
        end_ms: TimestampMs,
        of: &HistogramRollup,
        numbers: &Rollup,
        annotations: &mut WindowAnnotations,
    ) -> Option<Value> {
        use RangeFunction as F;
        let has_numbers = numbers.count > 0;
        let count = |all: u64| Some(Value::Number(all as f64));
        let seconds = |t: TimestampMs| Some(Value::Number(t as f64 / 1000.0));
        // From numbers to histograms or back, which is a change and a reset.
        let turns = match has_numbers {
            false => 0,
            true if numbers.last_ms < of.first_ms || of.last_ms < numbers.first_ms => 1,
            true => 2,
        };
        match self.function {
            F::Rate | F::Increase | F::Delta | F::SumOverTime | F::AvgOverTime if has_numbers => {
                annotations.add(WindowAnnotation::MixedTypes);
                None
            }
            F::Rate | F::Increase | F::Delta => self.rate(end_ms, of, annotations),
            F::SumOverTime => total(of, false, annotations),
            F::AvgOverTime => total(of, true, annotations),
            F::CountOverTime => count(of.count.saturating_add(numbers.count)),
            F::PresentOverTime => count(1),
            F::Resets => count(of.resets.saturating_add(numbers.resets).saturating_add(turns)),
            F::Changes => count(of.changes.saturating_add(numbers.changes).saturating_add(turns)),
            F::FirstOverTime if has_numbers && numbers.first_ms < of.first_ms => {
                Some(Value::Number(numbers.first))
            }
            F::FirstOverTime => Some(Value::Histogram(Arc::clone(&of.first))),
            F::LastOverTime if has_numbers && numbers.last_ms > of.last_ms => {
                Some(Value::Number(numbers.last))
            }
            F::LastOverTime => Some(Value::Histogram(Arc::clone(&of.last))),
            F::TsOfFirstOverTime if has_numbers => seconds(of.first_ms.min(numbers.first_ms)),
            F::TsOfFirstOverTime => seconds(of.first_ms),
            F::TsOfLastOverTime if has_numbers => seconds(of.last_ms.max(numbers.last_ms)),
            F::TsOfLastOverTime => seconds(of.last_ms),
            F::MinOverTime | F::MaxOverTime if has_numbers => {
                annotations.add(WindowAnnotation::IgnoredHistograms);
                let is_min = self.function == F::MinOverTime;
                Some(Value::Number(if is_min { numbers.min } else { numbers.max }))
            }
            // Functions of numbers, and those that do not follow from rollups and are never asked for.
            _ => None,
        }
    }

    fn rate(
        &self,
        end_ms: TimestampMs,
        of: &HistogramRollup,
        annotations: &mut WindowAnnotations,
    ) -> Option<Value> {
        let function = RateFunction::new(self.function, self.windows.width_ms);
        let intervals = of.count.checked_sub(1).filter(|intervals| *intervals > 0)?;
        let is_gauge = |histogram: &Histogram| histogram.hint == ResetHint::Gauge;
        if function.is_counter {
            let Some(sum) = &of.sum else {
                annotations.add(WindowAnnotation::MixedSchemas);
                return None;
            };
            // It is a gauge if any of the samples is one.
            if is_gauge(sum) {
                annotations.add(WindowAnnotation::NotACounter);
            }
        } else if ![&of.first, &of.last].into_iter().all(|it| is_gauge(it)) {
            annotations.add(WindowAnnotation::NotAGauge);
        }
        let mut increase = Histogram::clone(&of.last);
        subtract(&mut increase, &of.first, annotations)?;
        if let Some(lost) = of.corrections.as_ref().filter(|_| function.is_counter) {
            add(&mut increase, lost, annotations)?;
        }
        increase.hint = ResetHint::Gauge;
        increase.compact(0);
        let mut extrapolation = Extrapolation::new(SamplePositions {
            to_start_ms: of.first_ms.saturating_sub(self.windows.start_ms(end_ms)),
            sampled_ms: of.last_ms.saturating_sub(of.first_ms),
            to_end_ms: end_ms.saturating_sub(of.last_ms),
            intervals: usize::try_from(intervals).unwrap_or(usize::MAX),
        });
        if function.is_counter {
            extrapolation = extrapolation.starting_at_zero(of.first.count, increase.count);
        }
        increase.mul(function.per_window(extrapolation.factor()));
        Some(Value::Histogram(Arc::new(increase)))
    }
}

/// The sum, or the mean, of a window.
fn total(
    of: &HistogramRollup,
    is_mean: bool,
    annotations: &mut WindowAnnotations,
) -> Option<Value> {
    let Some(sum) = &of.sum else {
        annotations.add(WindowAnnotation::MixedSchemas);
        return None;
    };
    if [&of.first, &of.last].iter().any(|it| it.custom_bounds != sum.custom_bounds) {
        annotations.add(WindowAnnotation::ReconciledAggregation);
    }
    // One in the middle that contradicts both is not known any more.
    let hints = [of.first.hint, of.last.hint];
    if hints.contains(&ResetHint::Reset) && hints.contains(&ResetHint::NotReset) {
        annotations.add(WindowAnnotation::ConflictingResets);
    }
    let mut total = Histogram::clone(sum);
    if is_mean {
        total.div(of.count as f64);
    }
    Some(Value::Histogram(Arc::new(total)))
}

/// The newest sample of each window, where that is a histogram, or its time. `row` has the numbers already.
pub(in crate::kernel) fn select_newest_rolled(
    windows: &Windows,
    samples: SeriesSamples<'_>,
    is_time: bool,
    row: &mut RowMut<'_>,
) {
    let (numbers, histograms) = (samples.rollups, samples.histogram_rollups);
    let (mut number, mut histogram) = (Cursor::default(), Cursor::default());
    let mut end_ms = windows.first_end_ms;
    for step in 0..row.cells.len() {
        number.advance(numbers.ends_ms, end_ms);
        histogram.advance(histograms.ends_ms, end_ms);
        // Both kinds are rolled up between the same instants.
        let number = number.at.checked_sub(1);
        let number = number.map(|i| (numbers.ends_ms[i], numbers.rollups[i].last_ms));
        let newest =
            histogram.at.checked_sub(1).map(|i| (histograms.ends_ms[i], &histograms.rollups[i]));
        if let Some((_, of)) = newest.filter(|(t, of)| Some((*t, of.last_ms)) > number) {
            let is_there = of.count > 0 && !of.is_stale && of.last_ms > windows.start_ms(end_ms);
            let value = || match is_time {
                true => Value::Number(of.last_ms as f64 / 1000.0),
                false => Value::Histogram(Arc::clone(&of.last)),
            };
            row.set(step, is_there.then(value));
        }
        end_ms = windows.next_ms(end_ms);
    }
}

#[cfg(test)]
mod tests;
