//! Range functions over windows of numbers and native histograms, with start timestamps and with
//! edges of their own.
//!
//! Series of numbers alone have faster kernels ([`super::select`]); this one is chosen series by
//! series. It looks at each window afresh: a window of histograms costs so much more than the
//! bookkeeping that nothing would be gained by sharing work between windows.

mod edges;
mod pairs;
mod rate;
mod rolled;
mod start;
mod total;

use model::TimestampMs;

use super::annotation::{WindowAnnotation, WindowAnnotations};
use super::over_time;
use super::rate::RateFunction;
use super::regression::{self, Line};
use super::select::Scratch;
use super::smoothing;
use super::window::{Cursor, Windows};
use crate::fragment::{Edges, RangeFunction, ScalarOperand};
use crate::grid::Grid;
use crate::op::OpError;
use crate::row::{RowMut, Value};
use crate::source::{HistogramSamples, NumberSamples, SeriesSamples};

pub(super) use edges::{samples_with_edges, smoothed_instant};
pub(super) use rolled::{RolledWindows, select_newest_rolled};
pub(super) use start::AllTimes;

/// One window of one series; there is at least one sample in it or beside it.
#[derive(Debug, Clone, Copy)]
pub(super) struct MixedWindow<'a> {
    /// Excluded.
    pub(super) start_ms: TimestampMs,
    /// Included.
    pub(super) end_ms: TimestampMs,
    /// The samples inside, and those beside it that its edges need.
    pub(super) samples: SeriesSamples<'a>,
}

/// A function over the windows of a grid.
#[derive(Debug)]
pub(super) struct MixedWindows<'a> {
    pub(super) function: RangeFunction,
    /// The function's scalar arguments.
    pub(super) args: &'a [ScalarOperand],
    pub(super) windows: &'a Windows,
    pub(super) edges: Edges,
    /// Of each step, when the query looks at it.
    pub(super) evaluated: Grid,
}

impl MixedWindows<'_> {
    /// Fills the row of one series, whose stale markers have been left out.
    pub(super) fn run(
        &self,
        samples: SeriesSamples<'_>,
        row: &mut RowMut<'_>,
        annotations: &mut WindowAnnotations,
        scratch: &mut Scratch,
    ) -> Result<(), OpError> {
        let steps = row.cells.len();
        let mut result = Ok(());
        let (before_ms, after_ms) = (self.edges.before_ms(), self.edges.after_ms());
        visit(self.windows, before_ms, after_ms, samples, steps, |step, window| {
            if result.is_err() {
                return;
            }
            match self.evaluate(step, &window, annotations, scratch) {
                Ok(value) => row.set(step, value),
                Err(error) => result = Err(error),
            }
        });
        result
    }

    fn evaluate(
        &self,
        step: usize,
        window: &MixedWindow<'_>,
        annotations: &mut WindowAnnotations,
        scratch: &mut Scratch,
    ) -> Result<Option<Value>, OpError> {
        let samples = &window.samples;
        let (floats, histograms) = (samples.values, samples.histograms.values);
        let seconds = |t: TimestampMs| Value::Number(t as f64 / 1000.0);
        Ok(match self.function {
            RangeFunction::Rate | RangeFunction::Increase | RangeFunction::Delta => {
                let function = RateFunction::new(self.function, self.windows.width_ms);
                let value =
                    rate::extended_or_extrapolated(window, self.edges, function, annotations);
                if matches!(value, Some(Value::Number(_))) && function.is_counter {
                    annotations.add(WindowAnnotation::CounterExpected);
                }
                value
            }
            RangeFunction::Irate => pairs::instant_value(window, true, annotations),
            RangeFunction::Idelta => pairs::instant_value(window, false, annotations),
            RangeFunction::Changes => pairs::changes(window),
            RangeFunction::Resets => pairs::resets(window),
            RangeFunction::SumOverTime => total::total(window, false, annotations),
            RangeFunction::AvgOverTime => total::total(window, true, annotations),
            RangeFunction::CountOverTime => {
                Some(Value::Number((floats.len() + histograms.len()) as f64))
            }
            RangeFunction::PresentOverTime => Some(Value::Number(1.0)),
            RangeFunction::FirstOverTime => first(samples),
            RangeFunction::LastOverTime => last(samples),
            RangeFunction::TsOfFirstOverTime => first_and_last_ms(samples).map(|at| seconds(at.0)),
            RangeFunction::TsOfLastOverTime => first_and_last_ms(samples).map(|at| seconds(at.1)),
            _ => {
                if !floats.is_empty() && !histograms.is_empty() {
                    annotations.add(WindowAnnotation::IgnoredHistograms);
                }
                let value = self.of_numbers(step, samples.numbers(), annotations, scratch)?;
                value.map(Value::Number)
            }
        })
    }

    /// Functions that know numbers only, over the window of a step.
    pub(super) fn of_numbers(
        &self,
        step: usize,
        NumberSamples { timestamps_ms: t, values: v }: NumberSamples<'_>,
        annotations: &mut WindowAnnotations,
        scratch: &mut Scratch,
    ) -> Result<Option<f64>, OpError> {
        let arg = |i: usize| self.args.get(i).map_or(f64::NAN, |arg| arg.at(step));
        if self.function == RangeFunction::DoubleExponentialSmoothing {
            // Also without any number: Prometheus looks at the factors first.
            let (smoothing, trend) = smoothing::checked(arg(0), arg(1))?;
            return Ok(smoothing::smoothed(v, smoothing, trend));
        }
        if v.is_empty() {
            return Ok(None);
        }
        Ok(match self.function {
            RangeFunction::MinOverTime => Some(over_time::min(v)),
            RangeFunction::MaxOverTime => Some(over_time::max(v)),
            RangeFunction::TsOfMinOverTime => Some(over_time::time_of_min(t, v)),
            RangeFunction::TsOfMaxOverTime => Some(over_time::time_of_max(t, v)),
            RangeFunction::StddevOverTime => Some(over_time::variance(v).sqrt()),
            RangeFunction::StdvarOverTime => Some(over_time::variance(v)),
            RangeFunction::MadOverTime => Some(over_time::mad(v, &mut scratch.sorted)),
            RangeFunction::QuantileOverTime => {
                if over_time::is_odd_quantile(arg(0)) {
                    annotations.add_bad_quantile(arg(0));
                }
                Some(over_time::quantile(arg(0), v, &mut scratch.sorted))
            }
            RangeFunction::Deriv => regression::line(t, v, t[0]).map(|line| line.slope),
            RangeFunction::PredictLinear => regression::line(t, v, self.evaluated.at(step))
                .map(|Line { slope, intercept }| slope * arg(0) + intercept),
            _ => None,
        })
    }
}

/// Shows the window of each step that has samples in it, or so far before and after it.
pub(super) fn visit<'a>(
    windows: &Windows,
    before_ms: i64,
    after_ms: i64,
    all: SeriesSamples<'a>,
    steps: usize,
    mut show: impl FnMut(usize, MixedWindow<'a>),
) {
    let (numbers_ms, histograms_ms) = (all.timestamps_ms, all.histograms.timestamps_ms);
    let [mut first, mut past, mut first_histogram, mut past_histogram] = [Cursor::default(); 4];
    let mut end_ms = windows.first_end_ms;
    for step in 0..steps {
        let start_ms = windows.start_ms(end_ms);
        let from_ms = start_ms.saturating_sub(before_ms);
        let to_ms = end_ms.saturating_add(after_ms);
        past.advance(numbers_ms, to_ms);
        first.advance(numbers_ms, from_ms);
        past_histogram.advance(histograms_ms, to_ms);
        first_histogram.advance(histograms_ms, from_ms);
        let numbers = first.at.min(past.at)..past.at;
        let histograms = first_histogram.at.min(past_histogram.at)..past_histogram.at;
        if !numbers.is_empty() || !histograms.is_empty() {
            let samples = all.slice(numbers, histograms);
            show(step, MixedWindow { start_ms, end_ms, samples });
        }
        end_ms = windows.next_ms(end_ms);
    }
}

fn first(samples: &SeriesSamples<'_>) -> Option<Value> {
    let HistogramSamples { timestamps_ms, values, .. } = samples.histograms;
    match (samples.timestamps_ms.first(), timestamps_ms.first()) {
        (Some(number), Some(histogram)) if histogram <= number => {
            values.first().map(histogram_value)
        }
        (Some(_), _) => samples.values.first().copied().map(Value::Number),
        (None, _) => values.first().map(histogram_value),
    }
}

fn last(samples: &SeriesSamples<'_>) -> Option<Value> {
    let HistogramSamples { timestamps_ms, values, .. } = samples.histograms;
    match (samples.timestamps_ms.last(), timestamps_ms.last()) {
        (Some(number), Some(histogram)) if histogram >= number => {
            values.last().map(histogram_value)
        }
        (Some(_), _) => samples.values.last().copied().map(Value::Number),
        (None, _) => values.last().map(histogram_value),
    }
}

fn histogram_value(histogram: &std::sync::Arc<model::Histogram>) -> Value {
    Value::Histogram(std::sync::Arc::clone(histogram))
}

fn first_and_last_ms(samples: &SeriesSamples<'_>) -> Option<(TimestampMs, TimestampMs)> {
    let (numbers, histograms) = (samples.timestamps_ms, samples.histograms.timestamps_ms);
    let first = numbers.first().into_iter().chain(histograms.first()).min()?;
    let last = numbers.last().into_iter().chain(histograms.last()).max()?;
    Some((*first, *last))
}

#[cfg(test)]
mod tests;
