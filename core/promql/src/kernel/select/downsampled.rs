//! Rows of series that are partly downsampled: which steps keep their usual value, and which get that of a widened window
//! ([`crate::kernel::widened`]).

use model::rollup::HistogramRollup;
use model::{Rollup, TimestampMs};

use super::WindowKernel;
use crate::fragment::{RangeFunction, RollupNeeds};
use crate::kernel::annotation::WindowAnnotation;
use crate::kernel::mixed::MixedWindows;
use crate::kernel::widened::{Period, RollupValues, TouchedRollups, WidenedSeries};
use crate::op::{OpError, OperatorRuntime};
use crate::row::{RowMut, Value};
use crate::source::{DownsampledRange, NumberSamples, SeriesRollups, SeriesSamples};
use crate::tile::is_absent;

/// Of so many consecutive raw samples, one is neither the first nor the last of its rollup.
const SAMPLES_CHECKED: usize = 3;

/// The whole rollups of one series.
#[derive(Debug)]
struct DownsampledSeries<'a> {
    numbers: WidenedSeries<'a, Rollup>,
    histograms: WidenedSeries<'a, HistogramRollup>,
    ranges: &'a [DownsampledRange],
    /// What the usual kernel has read, if it needs samples.
    samples: Option<SeriesSamples<'a>>,
}

impl WindowKernel {
    /// As [`WindowKernel::run_series`], for a source that has only whole rollups in `ranges`. `needs` are those of the
    /// fragment.
    ///
    /// # Errors
    /// As [`WindowKernel::run_series`].
    pub(crate) fn run_downsampled(
        &mut self,
        all: SeriesSamples<'_>,
        (ranges, needs): (&[DownsampledRange], Option<RollupNeeds>),
        mut row: RowMut<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<bool, OpError> {
        let samples = needs.is_none_or(|needs| needs.distributions).then(|| SeriesSamples {
            rollups: SeriesRollups::default(),
            histogram_rollups: SeriesRollups::default(),
            ..all
        });
        self.run_series(samples.unwrap_or(all), row.reborrow(), rt)?;
        let width_ms = self.windows.width_ms;
        let mut series = DownsampledSeries {
            numbers: WidenedSeries::new(all.rollups, ranges, width_ms),
            histograms: WidenedSeries::new(all.histogram_rollups, ranges, width_ms),
            ranges,
            samples,
        };
        let mut histograms = std::mem::take(row.histograms).into_iter().peekable();
        let mut until_ms = self.windows.first_end_ms;
        for step in 0..row.cells.len() {
            let window = Period { after_ms: self.windows.start_ms(until_ms), until_ms };
            let usual = match histograms.next_if(|at| at.step as usize == step) {
                Some(at) => Some(Value::Histogram(at.value)),
                None => Some(row.cells[step]).filter(|cell| !is_absent(*cell)).map(Value::Number),
            };
            let value = match series.is_widened(self.function, window, usual.is_some()) {
                // What the usual kernel makes of a rollup that its window cuts is meaningless.
                true if samples.is_none() => self.widened(&mut series, step, window)?,
                true => self.widened(&mut series, step, window)?.or(usual),
                false => usual,
            };
            row.set(step, value);
            until_ms = self.windows.next_ms(until_ms);
        }
        Ok(row.has_value())
    }

    fn widened(
        &mut self,
        series: &mut DownsampledSeries<'_>,
        step: usize,
        window: Period,
    ) -> Result<Option<Value>, OpError> {
        let DownsampledSeries { numbers, histograms, .. } = series;
        let number = match numbers.touched(window) {
            Some(touched) => {
                let value = self.of_numbers(numbers, &touched, step)?;
                Some((numbers.newest_ms(&touched), value))
            }
            None => None,
        };
        let histogram = histograms.touched(window).map(|touched| {
            (histograms.newest_ms(&touched), self.of_either_kind(histograms, &touched))
        });
        let value = match (number, histogram) {
            (Some(number), Some(histogram)) => self.of_both_kinds(number, histogram),
            (number, histogram) => number.or(histogram).and_then(|(_, value)| value),
        };
        if let (Some(function), Some(Value::Number(_))) = (self.function, &value) {
            self.expect_counter(function, 1);
        }
        Ok(value)
    }

    fn of_either_kind<R: RollupValues>(
        &mut self,
        series: &mut WidenedSeries<'_, R>,
        touched: &TouchedRollups,
    ) -> Option<Value> {
        match self.function {
            Some(function) => series.evaluate(function, touched, &mut self.annotations),
            None => series.select(touched, self.time.is_some()),
        }
    }

    fn of_numbers(
        &mut self,
        series: &mut WidenedSeries<'_, Rollup>,
        touched: &TouchedRollups,
        step: usize,
    ) -> Result<Option<Value>, OpError> {
        let number = match self.function {
            Some(RangeFunction::MinOverTime) => Some(series.joined(touched).min),
            Some(RangeFunction::MaxOverTime) => Some(series.joined(touched).max),
            Some(function) if needs_samples(function) => {
                let (args, windows) = (&self.args[..], &self.windows);
                let (edges, evaluated) = (self.edges, self.evaluated);
                let kernel = MixedWindows { function, args, windows, edges, evaluated };
                let (timestamps_ms, values) = series.known_samples(touched);
                let samples = NumberSamples { timestamps_ms: &timestamps_ms, values: &values };
                kernel.of_numbers(step, samples, &mut self.annotations, &mut self.scratch)?
            }
            _ => return Ok(self.of_either_kind(series, touched)),
        };
        Ok(number.map(Value::Number))
    }

    /// Combines the values of a window's floats and histograms, each with the time of its newest rollup.
    fn of_both_kinds(
        &mut self,
        (number_ms, number): (TimestampMs, Option<Value>),
        (histogram_ms, histogram): (TimestampMs, Option<Value>),
    ) -> Option<Value> {
        use RangeFunction as F;
        let (older, newer) =
            if number_ms < histogram_ms { (number, histogram) } else { (histogram, number) };
        match (self.function, older, newer) {
            (Some(F::Rate | F::Increase | F::Delta | F::SumOverTime | F::AvgOverTime), ..) => {
                self.annotations.add(WindowAnnotation::MixedTypes);
                None
            }
            (
                Some(F::CountOverTime | F::Changes | F::Resets),
                Some(Value::Number(older)),
                Some(Value::Number(newer)),
            ) => Some(Value::Number(older + newer)),
            (Some(F::FirstOverTime | F::TsOfFirstOverTime), older, _) => older,
            (Some(_), older, newer) => newer.or(older),
            (None, _, newer) => newer,
        }
    }
}

impl DownsampledSeries<'_> {
    /// Whether a widened window is better than the usual one, which may have a value.
    fn is_widened(&self, function: Option<RangeFunction>, window: Period, has_value: bool) -> bool {
        let Period { after_ms, until_ms } = window;
        let resolution_at = |t| DownsampledRange::resolution_at(self.ranges, t);
        let is_cut = |t: TimestampMs| resolution_at(t).is_some_and(|it| t.rem_euclid(it) != 0);
        // Of an instant selector, only the end of the window matters.
        let is_start_cut = function.is_some() && is_cut(after_ms);
        let Some(samples) = &self.samples else { return is_start_cut || is_cut(until_ms) };
        let Some(resolution_ms) = resolution_at(until_ms) else {
            return !has_value && is_start_cut;
        };
        if !has_value {
            return true;
        }
        // In a longer window, the first and last samples are all that such a function can use.
        let is_enough = function.is_some_and(needs_samples)
            && until_ms.saturating_sub(after_ms) > resolution_ms;
        !is_enough
            && samples.detailed_rollups.rollups.is_empty()
            && !has_raw_samples(&self.numbers, samples.timestamps_ms, window)
            && !has_raw_samples(&self.histograms, samples.histograms.timestamps_ms, window)
    }
}

/// Whether `window` ends with samples that no rollup has: a retention override keeps them for some series.
fn has_raw_samples<R: RollupValues>(
    series: &WidenedSeries<'_, R>,
    timestamps_ms: &[TimestampMs],
    window: Period,
) -> bool {
    let until = &timestamps_ms[..timestamps_ms.partition_point(|t| *t <= window.until_ms)];
    let newest = until.iter().rev().take(SAMPLES_CHECKED);
    newest.take_while(|t| **t > window.after_ms).any(|t| !series.has_sample_at(*t))
}

/// Whether nothing in a rollup but its first and last sample is of use to `function`.
const fn needs_samples(function: RangeFunction) -> bool {
    use RangeFunction as F;
    matches!(
        function,
        F::Deriv
            | F::PredictLinear
            | F::DoubleExponentialSmoothing
            | F::StddevOverTime
            | F::StdvarOverTime
            | F::QuantileOverTime
            | F::MadOverTime
            | F::TsOfMinOverTime
            | F::TsOfMaxOverTime
    )
}
