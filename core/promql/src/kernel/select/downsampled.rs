//! Rows of series that are partly downsampled: which steps keep their usual value, and which get that of a widened window
//! ([`crate::kernel::widened`]).

use model::rollup::{CutGrid, HistogramRollup, RolledValues};
use model::{Rollup, TimestampMs};

use super::expired::{Divided, WeightedFloats};
use super::{LiveSamples, WindowKernel};
use crate::fragment::{Edges, RangeFunction, RollupNeeds};
use crate::kernel::annotation::WindowAnnotation;
use crate::kernel::distribution::DistributionWindows;
use crate::kernel::mixed::{AllTimes, MixedWindows};
use crate::kernel::widened::{Period, RollupValues, TouchedRollups, WidenedSeries};
use crate::kernel::window::Windows;
use crate::op::{OpError, OperatorRuntime};
use crate::row::{RowMut, Value};
use crate::source::{
    DownsampledRange, HistogramSamples, NumberSamples, SeriesRollups, SeriesSamples,
};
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
    /// Whether the rollups include those of the raw samples, for a counter function that needs samples.
    is_rolled_up: bool,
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
        let reads_samples = needs.is_none_or(|needs| needs.distributions);
        let read = self.read_period(row.cells.len());
        let mut buffers = LiveSamples::default();
        let live = buffers.of(all, self.uses_starts);
        let is_weighted = self.function.is_some_and(RangeFunction::weighs_rollups);
        let weighted = if is_weighted { WeightedFloats::new(&live, read) } else { None };
        let samples = reads_samples.then(|| SeriesSamples {
            rollups: SeriesRollups::default(),
            histogram_rollups: SeriesRollups::default(),
            ..weighted.as_ref().map_or(all, |floats| floats.instead_of(all))
        });
        self.widens = ranges.iter().any(|range| range.widens);
        self.run_series(samples.unwrap_or(all), row.reborrow(), rt)?;
        let width_ms = self.windows.width_ms;
        let mut series = DownsampledSeries {
            numbers: WidenedSeries::new(all.rollups, ranges, width_ms),
            histograms: WidenedSeries::new(all.histogram_rollups, ranges, width_ms),
            ranges,
            samples,
            is_rolled_up: false,
        };
        self.replace_values(&mut row, |kernel, step, window, usual| {
            Ok(match series.is_widened(kernel.function, window, usual.is_some()) {
                // What the usual kernel makes of a rollup that its window cuts is meaningless.
                true if samples.is_none() => kernel.widened(&mut series, step, window)?,
                true => kernel.widened(&mut series, step, window)?.or(usual),
                false => usual,
            })
        })?;
        if reads_samples && self.function.is_some_and(reads_neighbors) {
            self.count_expired(&live, ranges, &mut row)?;
        }
        Ok(row.has_value())
    }

    /// Computes the row of a series whose `detailed_rollups` stand for some of its samples.
    pub(super) fn run_distributions(
        &mut self,
        samples: SeriesSamples<'_>,
        row: &mut [f64],
    ) -> Result<(), OpError> {
        let Some(function) = self.function else { return Ok(()) };
        if !samples.histograms.values.is_empty() {
            self.annotations.add(WindowAnnotation::IgnoredHistograms);
        }
        let Self { args, windows, edges, evaluated, widens, .. } = self;
        let kernel = MixedWindows { function, args, windows, edges: *edges, evaluated: *evaluated };
        let rollups = samples.detailed_rollups.rollups;
        let samples = self.live.numbers(samples.numbers());
        let windows = DistributionWindows { kernel, samples, rollups, widens: *widens };
        windows.run(row, &mut self.scratch, &mut self.annotations)
    }

    /// Computes a counter function from rollups where samples have expired. The first and last sample of each would hide its
    /// resets.
    fn count_expired(
        &mut self,
        live: &SeriesSamples<'_>,
        ranges: &[DownsampledRange],
        row: &mut RowMut<'_>,
    ) -> Result<(), OpError> {
        let steps = row.cells.len();
        let read = self.read_period(steps);
        let HistogramSamples { timestamps_ms, starts_ms, values } = live.histograms;
        let floats = Divided::new(live.timestamps_ms, live.rollups.rollups, read);
        let histograms = Divided::new(timestamps_ms, live.histogram_rollups.rollups, read);
        if !floats.has_rollups() && !histograms.has_rollups() {
            return Ok(());
        }
        // With `anchored` or `smoothed`, Prometheus uses start timestamps only to count resets.
        let uses_starts =
            self.edges == Edges::Extrapolated || self.function == Some(RangeFunction::Resets);
        let times = |timestamps_ms, starts_ms| AllTimes {
            timestamps_ms,
            starts_ms: if uses_starts { starts_ms } else { &[] },
        };
        let Windows { first_end_ms, step_ms, width_ms } = self.windows;
        let cuts = CutGrid { first_ms: first_end_ms, step_ms, steps, width_ms };
        let float_times = times(live.timestamps_ms, live.starts_ms);
        let rolled_floats = floats.rolled_up(float_times, live.values, &cuts);
        let rolled_histograms =
            histograms.rolled_up(times(timestamps_ms, starts_ms), values, &cuts);
        let mut series = DownsampledSeries {
            numbers: WidenedSeries::new(borrowed(&rolled_floats), &[], width_ms),
            histograms: WidenedSeries::new(borrowed(&rolled_histograms), &[], width_ms),
            ranges: &[],
            samples: None,
            is_rolled_up: true,
        };
        self.replace_values(row, |kernel, step, window, usual| {
            let is_expired = floats.overlaps(window) || histograms.overlaps(window);
            let resolution_ms = DownsampledRange::resolution_at(ranges, window.until_ms);
            let is_widened = resolution_ms.is_some_and(|resolution_ms| resolution_ms > width_ms);
            match is_expired && !is_widened {
                true => Ok(kernel.widened(&mut series, step, window)?.or(usual)),
                false => Ok(usual),
            }
        })
    }

    /// Calls `replace` with each step, its window and its value, and stores the result.
    fn replace_values(
        &mut self,
        row: &mut RowMut<'_>,
        mut replace: impl FnMut(
            &mut Self,
            usize,
            Period,
            Option<Value>,
        ) -> Result<Option<Value>, OpError>,
    ) -> Result<(), OpError> {
        let mut histograms = std::mem::take(row.histograms).into_iter().peekable();
        let mut until_ms = self.windows.first_end_ms;
        for step in 0..row.cells.len() {
            let window = Period { after_ms: self.windows.start_ms(until_ms), until_ms };
            let usual = match histograms.next_if(|at| at.step as usize == step) {
                Some(at) => Some(Value::Histogram(at.value)),
                None => Some(row.cells[step]).filter(|cell| !is_absent(*cell)).map(Value::Number),
            };
            row.set(step, replace(self, step, window, usual)?);
            until_ms = self.windows.next_ms(until_ms);
        }
        Ok(())
    }

    /// The times whose samples the windows of so many steps read.
    fn read_period(&self, steps: usize) -> Period {
        let Windows { first_end_ms, step_ms, .. } = self.windows;
        let later_steps = i64::try_from(steps.saturating_sub(1)).unwrap_or(i64::MAX);
        let last_end_ms = first_end_ms.saturating_add(step_ms.saturating_mul(later_steps));
        Period {
            after_ms: self.windows.start_ms(first_end_ms).saturating_sub(self.edges.before_ms()),
            until_ms: last_end_ms.saturating_add(self.edges.after_ms()),
        }
    }

    fn widened(
        &mut self,
        series: &mut DownsampledSeries<'_>,
        step: usize,
        window: Period,
    ) -> Result<Option<Value>, OpError> {
        let is_rolled_up = series.is_rolled_up;
        let DownsampledSeries { numbers, histograms, .. } = series;
        let number = match numbers.touched(window) {
            Some(touched) => {
                let value = match is_rolled_up {
                    true => self.of_either_kind(numbers, &touched, true),
                    false => self.of_numbers(numbers, &touched, step)?,
                };
                Some((numbers.newest_ms(&touched), value))
            }
            None => None,
        };
        let histogram = histograms.touched(window).map(|touched| {
            (
                histograms.newest_ms(&touched),
                self.of_either_kind(histograms, &touched, is_rolled_up),
            )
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
        is_rolled_up: bool,
    ) -> Option<Value> {
        match self.function {
            Some(function) if is_rolled_up => {
                series.evaluate_counter(function, self.edges, touched, &mut self.annotations)
            }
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
            _ => return Ok(self.of_either_kind(series, touched, false)),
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
            ) => {
                // The change of type is a change and a reset.
                let turns = if self.function == Some(F::CountOverTime) { 0.0 } else { 1.0 };
                Some(Value::Number(older + newer + turns))
            }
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
        // A longer window already has the first and last samples, and a counter function gets the rollups afterwards.
        let is_enough = match function {
            Some(function) if reads_neighbors(function) => window.length_ms() >= resolution_ms,
            Some(function) if needs_samples(function) => window.length_ms() > resolution_ms,
            _ => false,
        };
        let weighted = samples.detailed_rollups.rollups;
        let next = weighted.partition_point(|it| it.rollup.last_ms <= after_ms);
        !is_enough
            && weighted.get(next).is_none_or(|it| it.rollup.first_ms > until_ms)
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

fn borrowed<R>(rolled: &RolledValues<R>) -> SeriesRollups<'_, R> {
    SeriesRollups { ends_ms: &rolled.ends_ms, rollups: &rolled.rollups }
}

/// Whether `function` reads the first and last sample of each rollup where its window has no value otherwise.
const fn needs_samples(function: RangeFunction) -> bool {
    function.weighs_rollups() || matches!(function, RangeFunction::DoubleExponentialSmoothing)
}

/// Whether `function` compares each sample of its window with the previous one.
const fn reads_neighbors(function: RangeFunction) -> bool {
    use RangeFunction as F;
    matches!(function, F::Rate | F::Increase | F::Delta | F::Resets | F::Changes)
}
