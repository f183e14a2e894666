//! From the samples of one series to its row: dispatch to the kernel of a window function.

use std::sync::Arc;

use model::TimestampMs;

use super::annotation::{WindowAnnotation, WindowAnnotations};
use super::distribution::SlidingSketch;
use super::mixed::{self, MixedWindows, RolledWindows};
use super::over_time;
use super::population::Population;
use super::rate::{ExtrapolatedWindows, RateFunction, instant_values};
use super::regression;
use super::rollup::{self, SlidingRollup};
use super::window::{Cursor, Windows};
use crate::fragment::{
    Edges, Fragment, RangeFunction, SampleTime, ScalarOperand, Selector, Window,
};
use crate::grid::Grid;
use crate::op::OpError;
use crate::row::RowMut;
use crate::source::{
    HistogramColumns, HistogramSamples, NumberSamples, SeriesRollups, SeriesSamples,
};
use crate::tile::{ABSENT, has_absent, is_absent};

mod constant;
mod downsampled;
mod expired;
mod instant;
mod pieces;

/// Computes rows; keeps scratch buffers from series to series.
#[derive(Debug)]
pub struct WindowKernel {
    windows: Windows,
    /// `None` for instant selection.
    function: Option<RangeFunction>,
    /// Of the function.
    args: Vec<ScalarOperand>,
    /// Which time of the selected sample is wanted instead of its value.
    time: Option<SampleTime>,
    /// When each step is evaluated: what `predict_linear` looks ahead from.
    evaluated: Grid,
    edges: Edges,
    uses_starts: bool,
    /// Whether windows are widened to the rollups of the current series.
    widens: bool,
    live: LiveSamples,
    scratch: Scratch,
    annotations: WindowAnnotations,
}

/// The samples of a series without its stale markers.
#[derive(Debug, Default)]
struct LiveSamples {
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    starts_ms: Vec<TimestampMs>,
    histograms: HistogramColumns,
}

/// Recycled from series to series.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    /// Positions of resets, or counts up to each position.
    pub(super) positions: Vec<u32>,
    /// The values of one window, to be sorted.
    pub(super) sorted: Vec<f64>,
    /// Where the windows of the series before were.
    pub(super) extrapolated: ExtrapolatedWindows,
    /// The sum of the rollups in a window.
    pub(super) rollup: SlidingRollup,
    /// How the values in a window are spread.
    pub(super) sketch: SlidingSketch,
    pub(super) population: Population,
}

impl WindowKernel {
    /// For `window` at the steps of `grid`, moved back by `offset_ms`. Windows of samples have no row;
    /// they are treated as instant selection.
    #[must_use]
    pub fn new(window: &Window, grid: &Grid, offset_ms: i64) -> Self {
        let function = match window {
            Window::Range { function, .. } => Some(*function),
            _ => None,
        };
        let args = match window {
            Window::Range { args, .. } => args.clone(),
            _ => vec![],
        };
        let time = match window {
            Window::Time { of, .. } => Some(*of),
            _ => None,
        };
        Self {
            windows: Windows::new(grid, window.width_ms(), offset_ms),
            function,
            args,
            time,
            evaluated: *grid,
            edges: Edges::Extrapolated,
            uses_starts: false,
            widens: false,
            live: LiveSamples::default(),
            scratch: Scratch::default(),
            annotations: WindowAnnotations::default(),
        }
    }

    /// As [`WindowKernel::new`], for what a fragment selects.
    #[must_use]
    pub fn of_fragment(fragment: &Fragment) -> Self {
        let Selector { offset_ms, edges, uses_starts, .. } = fragment.selector;
        let kernel = Self::new(&fragment.window, &fragment.reference(), offset_ms);
        Self { edges, uses_starts, ..kernel.evaluated_at(fragment.grid) }
    }

    /// The same kernel, whose steps are evaluated at others than the times that they look at.
    #[must_use]
    pub const fn evaluated_at(mut self, grid: Grid) -> Self {
        self.evaluated = grid;
        self
    }

    /// Computes the row of one series, which has no histograms yet; whether it has a value now.
    ///
    /// # Errors
    /// When an argument of the function is refused.
    fn run_whole(
        &mut self,
        samples: SeriesSamples<'_>,
        mut row: RowMut<'_>,
    ) -> Result<bool, OpError> {
        self.annotations.clear();
        if !samples.detailed_rollups.rollups.is_empty() {
            self.run_distributions(samples, row.cells)?;
            return Ok(row.has_value());
        }
        if !samples.histogram_rollups.rollups.is_empty() {
            self.run_rolled_histograms(samples, &mut row);
            return Ok(row.has_value());
        }
        if !samples.rollups.rollups.is_empty() {
            return Ok(self.run_rollups(samples.rollups, row.cells) > 0);
        }
        if let Some(time) = self.time {
            return Ok(select_time(&self.windows, time, samples, row.cells) > 0);
        }
        if self.is_plain(&samples) {
            return Ok(self.run(samples.timestamps_ms, samples.values, row.cells) > 0);
        }
        match self.function {
            Some(function) => self.run_mixed(function, samples, &mut row)?,
            None if self.edges == Edges::Extrapolated => {
                let (windows, numbers) = (&self.windows, samples.numbers());
                instant::select(windows, numbers, row.cells);
                select_histograms(windows, numbers.timestamps_ms, samples.histograms, &mut row);
            }
            None => self.run_smoothed(samples, &mut row),
        }
        Ok(row.has_value())
    }

    /// What was noticed about the series that came last.
    pub(crate) const fn annotations(&self) -> &WindowAnnotations {
        &self.annotations
    }

    /// Whether the series has only numbers that the faster kernels know how to treat.
    fn is_plain(&self, samples: &SeriesSamples<'_>) -> bool {
        let looks_at_starts = self.uses_starts
            && matches!(
                self.function,
                Some(
                    RangeFunction::Rate
                        | RangeFunction::Increase
                        | RangeFunction::Irate
                        | RangeFunction::Resets
                )
            );
        samples.histograms.values.is_empty()
            && self.edges == Edges::Extrapolated
            && !(looks_at_starts && samples.starts_ms.iter().any(|start_ms| *start_ms != 0))
            && self.function != Some(RangeFunction::DoubleExponentialSmoothing)
    }

    fn run_mixed(
        &mut self,
        function: RangeFunction,
        samples: SeriesSamples<'_>,
        row: &mut RowMut<'_>,
    ) -> Result<(), OpError> {
        row.cells.fill(ABSENT);
        let mixed = MixedWindows {
            function,
            args: &self.args,
            windows: &self.windows,
            edges: self.edges,
            evaluated: self.evaluated,
        };
        let samples = self.live.of(samples, self.uses_starts);
        mixed.run(samples, row, &mut self.annotations, &mut self.scratch)
    }

    /// `smoothed` on an instant selector.
    fn run_smoothed(&mut self, samples: SeriesSamples<'_>, row: &mut RowMut<'_>) {
        row.cells.fill(ABSENT);
        // The lookback before is the window itself.
        let after_ms = self.edges.after_ms();
        let (steps, annotations) = (row.cells.len(), &mut self.annotations);
        let samples = self.live.of(samples, false);
        mixed::visit(&self.windows, 0, after_ms, samples, steps, |step, view| {
            row.set(step, mixed::smoothed_instant(&view, annotations));
        });
    }

    /// Computes the row of a series of numbers; returns how many steps have a value.
    pub fn run(&mut self, timestamps_ms: &[TimestampMs], values: &[f64], row: &mut [f64]) -> usize {
        let samples = NumberSamples { timestamps_ms, values };
        let Some(function) = self.function else {
            return instant::select(&self.windows, samples, row);
        };
        let samples = self.live.numbers(samples);
        let present = match function {
            RangeFunction::QuantileOverTime | RangeFunction::PredictLinear => {
                let stepwise =
                    StepwiseFunction { function, args: &self.args, evaluated: self.evaluated };
                stepwise.run(&self.windows, samples, row, &mut self.scratch, &mut self.annotations)
            }
            _ => {
                let live = self.windows.live_steps(samples.timestamps_ms, 1, row.len());
                let (windows, row) = self.windows.narrow(row, live);
                constant::fill(Some(function), windows, samples, row).unwrap_or_else(|| {
                    run_function(function, &windows, samples, row, &mut self.scratch)
                })
            }
        };
        self.expect_counter(function, present);
        present
    }

    /// As [`WindowKernel::run`], for a series whose source has rollups.
    fn run_rollups(&mut self, rollups: SeriesRollups<'_>, row: &mut [f64]) -> usize {
        let windows = &self.windows;
        let Some(function) = self.function else {
            return match self.time {
                None => rollup::select_newest(windows, rollups, row, |of| of.last),
                Some(_) => {
                    rollup::select_newest(windows, rollups, row, |of| of.last_ms as f64 / 1000.0)
                }
            };
        };
        let present = rollup::run(function, windows, rollups, row, &mut self.scratch.rollup);
        self.expect_counter(function, present);
        present
    }

    /// The same for one that has rollups of histograms, and maybe of numbers.
    fn run_rolled_histograms(&mut self, samples: SeriesSamples<'_>, row: &mut RowMut<'_>) {
        self.run_rollups(samples.rollups, row.cells);
        let windows = &self.windows;
        match self.function {
            Some(function) => {
                RolledWindows { function, windows }.run(samples, row, &mut self.annotations);
            }
            None => mixed::select_newest_rolled(windows, samples, self.time.is_some(), row),
        }
    }

    fn expect_counter(&mut self, function: RangeFunction, present: usize) {
        if present > 0 && matches!(function, RangeFunction::Rate | RangeFunction::Increase) {
            self.annotations.add(WindowAnnotation::CounterExpected);
        }
    }
}

impl LiveSamples {
    /// `samples` without stale markers, and without start timestamps unless they are used.
    fn of<'a>(&'a mut self, samples: SeriesSamples<'a>, uses_starts: bool) -> SeriesSamples<'a> {
        let mut live = samples;
        if !uses_starts {
            (live.starts_ms, live.histograms.starts_ms) = (&[], &[]);
        }
        if has_absent(samples.values) {
            self.keep(samples.timestamps_ms, samples.values);
            self.starts_ms.clear();
            let starts = live.starts_ms.iter().zip(samples.values);
            let kept = starts.filter(|(_, value)| !model::sample::is_stale(**value));
            self.starts_ms.extend(kept.map(|(start_ms, _)| start_ms));
            live.timestamps_ms = &self.timestamps_ms;
            live.values = &self.values;
            live.starts_ms = &self.starts_ms;
        }
        if samples.histograms.values.iter().any(|histogram| histogram.is_stale()) {
            live.histograms = self.histograms.keep_live(live.histograms);
        }
        live
    }

    /// `samples` without stale markers, which have the bits of absent cells.
    fn numbers<'a>(&'a mut self, samples: NumberSamples<'a>) -> NumberSamples<'a> {
        // Most markers end their series, and need no copy.
        let live = samples.values.iter().rposition(|it| !is_absent(*it)).map_or(0, |last| last + 1);
        let (timestamps_ms, values) = (&samples.timestamps_ms[..live], &samples.values[..live]);
        if !has_absent(values) {
            return NumberSamples { timestamps_ms, values };
        }
        self.keep(timestamps_ms, values);
        NumberSamples { timestamps_ms: &self.timestamps_ms, values: &self.values }
    }

    fn keep(&mut self, timestamps_ms: &[TimestampMs], values: &[f64]) {
        self.timestamps_ms.clear();
        self.values.clear();
        // Markers are rare, so the samples between them are copied in one piece.
        let mut start = 0;
        for live in values.split(|value| is_absent(*value)) {
            self.timestamps_ms.extend_from_slice(&timestamps_ms[start..start + live.len()]);
            self.values.extend_from_slice(live);
            start += live.len() + 1;
        }
    }
}

/// The time of the newest sample of each window, unless that is a stale marker.
fn select_time(
    windows: &Windows,
    of: SampleTime,
    samples: SeriesSamples<'_>,
    row: &mut [f64],
) -> usize {
    let histograms = samples.histograms;
    let starts = |starts_ms: &[TimestampMs], i: usize| starts_ms.get(i).copied().unwrap_or(0);
    let (mut number, mut histogram) = (Cursor::default(), Cursor::default());
    let (mut end_ms, mut present) = (windows.first_end_ms, 0);
    for cell in row {
        number.advance(samples.timestamps_ms, end_ms);
        histogram.advance(histograms.timestamps_ms, end_ms);
        let number = number.at.checked_sub(1).map(|i| {
            let is_stale = model::sample::is_stale(samples.values[i]);
            (samples.timestamps_ms[i], starts(samples.starts_ms, i), is_stale)
        });
        let histogram = histogram.at.checked_sub(1).map(|i| {
            let is_stale = histograms.values[i].is_stale();
            (histograms.timestamps_ms[i], starts(histograms.starts_ms, i), is_stale)
        });
        let newest = number.max(histogram);
        let newest = newest.filter(|(t, _, is_stale)| *t > windows.start_ms(end_ms) && !is_stale);
        *cell = newest.map_or(ABSENT, |(taken_ms, start_ms, _)| {
            let ms = if of == SampleTime::Taken { taken_ms } else { start_ms };
            ms as f64 / 1000.0
        });
        present += usize::from(!is_absent(*cell));
        end_ms = windows.next_ms(end_ms);
    }
    present
}

/// The newest sample of each window, where that is a histogram and not a stale marker.
fn select_histograms(
    windows: &Windows,
    numbers_ms: &[TimestampMs],
    histograms: HistogramSamples<'_>,
    row: &mut RowMut<'_>,
) {
    let (mut cursor, mut number) = (Cursor::default(), Cursor::default());
    let mut end_ms = windows.first_end_ms;
    for step in 0..row.cells.len() {
        cursor.advance(histograms.timestamps_ms, end_ms);
        number.advance(numbers_ms, end_ms);
        let newest = cursor.at.checked_sub(1);
        let newest = newest.filter(|i| histograms.timestamps_ms[*i] > windows.start_ms(end_ms));
        if let Some(i) = newest {
            let at_ms = histograms.timestamps_ms[i];
            let is_newest = number.at.checked_sub(1).is_none_or(|n| numbers_ms[n] < at_ms);
            if is_newest {
                row.cells[step] = ABSENT;
                if !histograms.values[i].is_stale() {
                    row.push_histogram(step, Arc::clone(&histograms.values[i]));
                }
            }
        }
        end_ms = windows.next_ms(end_ms);
    }
}

/// A function whose argument may differ from step to step.
struct StepwiseFunction<'a> {
    function: RangeFunction,
    args: &'a [ScalarOperand],
    evaluated: Grid,
}

impl StepwiseFunction<'_> {
    fn run(
        &self,
        windows: &Windows,
        NumberSamples { timestamps_ms: t, values: v }: NumberSamples<'_>,
        row: &mut [f64],
        scratch: &mut Scratch,
        annotations: &mut WindowAnnotations,
    ) -> usize {
        let arg = |step: usize| self.args.first().map_or(f64::NAN, |arg| arg.at(step));
        windows.fill_steps(t, row, |step, span| {
            if self.function == RangeFunction::PredictLinear {
                let line = regression::line(span.of(t), span.of(v), self.evaluated.at(step));
                return line.map_or(ABSENT, |line| line.slope * arg(step) + line.intercept);
            }
            let phi = arg(step);
            if over_time::is_odd_quantile(phi) {
                annotations.add_bad_quantile(phi);
            }
            over_time::quantile(phi, span.of(v), &mut scratch.sorted)
        })
    }
}

fn run_function(
    function: RangeFunction,
    windows: &Windows,
    samples: NumberSamples<'_>,
    row: &mut [f64],
    scratch: &mut Scratch,
) -> usize {
    let NumberSamples { timestamps_ms: t, values: v } = samples;
    let over_time =
        |row: &mut [f64], of: fn(&[f64]) -> f64| windows.fill(t, row, |span| of(span.of(v)));
    match function {
        RangeFunction::Rate | RangeFunction::Increase | RangeFunction::Delta => {
            RateFunction::new(function, windows.width_ms).run(windows, samples, row, scratch)
        }
        RangeFunction::Irate => instant_values(windows, samples, row, true),
        RangeFunction::Idelta => instant_values(windows, samples, row, false),
        RangeFunction::Changes => over_time::changes(windows, samples, row, scratch),
        RangeFunction::Resets => over_time::resets(windows, samples, row, scratch),
        RangeFunction::SumOverTime => over_time::sums(windows, samples, row, false),
        RangeFunction::AvgOverTime => over_time::sums(windows, samples, row, true),
        RangeFunction::CountOverTime => windows.fill(t, row, |span| span.len() as f64),
        RangeFunction::MinOverTime => over_time(row, over_time::min),
        RangeFunction::MaxOverTime => over_time(row, over_time::max),
        RangeFunction::LastOverTime => windows.fill(t, row, |span| v[span.past - 1]),
        RangeFunction::FirstOverTime => windows.fill(t, row, |span| v[span.first]),
        RangeFunction::PresentOverTime => windows.fill(t, row, |_| 1.0),
        RangeFunction::StddevOverTime => over_time(row, |v| over_time::variance(v).sqrt()),
        RangeFunction::StdvarOverTime => over_time(row, over_time::variance),
        RangeFunction::MadOverTime => {
            windows.fill(t, row, |span| over_time::mad(span.of(v), &mut scratch.sorted))
        }
        RangeFunction::TsOfFirstOverTime => {
            windows.fill(t, row, |span| t[span.first] as f64 / 1000.0)
        }
        RangeFunction::TsOfLastOverTime => {
            windows.fill(t, row, |span| t[span.past - 1] as f64 / 1000.0)
        }
        RangeFunction::TsOfMinOverTime => {
            windows.fill(t, row, |span| over_time::time_of_min(span.of(t), span.of(v)))
        }
        RangeFunction::TsOfMaxOverTime => {
            windows.fill(t, row, |span| over_time::time_of_max(span.of(t), span.of(v)))
        }
        // These look at each step on its own.
        RangeFunction::QuantileOverTime
        | RangeFunction::PredictLinear
        | RangeFunction::DoubleExponentialSmoothing => 0,
        RangeFunction::Deriv => {
            windows.fill(t, row, |span| regression::slope(span.of(t), span.of(v)))
        }
    }
}
