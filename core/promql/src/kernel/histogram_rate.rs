//! `rate`, `increase`, `delta`, `irate` and `idelta` of native histograms in columns, without an allocation per step.
//!
//! Resets are found once per series. Most windows then cost one subtraction of two rows of numbers. Buckets may appear and
//! disappear, but a series that needs an annotation, or a change of its bounds, is left to [`super::mixed`]. Results have
//! the bits of that kernel's, but may have empty buckets.
//!
//! A rollup without a reset stands in the columns with its first and its last sample.

use model::chunk::histogram::Columns;
use model::histogram::{BucketSpan, ResetHint, Side};
use model::rollup::HistogramRollup;
use model::sample::is_stale;
use model::{Histogram, TimestampMs};

use super::extrapolation::{Extrapolation, SamplePositions};
use super::rate::RateFunction;
use super::window::{WindowSamples, Windows};
use crate::fragment::{Edges, Fragment, HistogramReading, RangeFunction, Window};
use crate::op::{OpError, OperatorRuntime};
use crate::source::{SampleBlock, SeriesRollups};

/// The window function of a fragment that can be computed from [`Columns`].
#[derive(Debug, Clone, Copy)]
pub struct HistogramRate {
    function: RangeFunction,
    uses_starts: bool,
}

/// Computes the rates of one series after the other.
#[derive(Debug)]
pub(crate) struct HistogramRateKernel {
    rate: HistogramRate,
    windows: Windows,
    steps: usize,
    /// The series, if its source has no columns.
    copied: Columns,
    rolled: RolledSamples,
    live: LiveHistograms,
    increase: Increase,
}

/// What else is known of samples that were taken from rollups; empty for raw samples.
#[derive(Debug, Default)]
struct RolledSamples {
    /// The end of each one's rollup, which decides to which windows it belongs.
    ends_ms: Vec<TimestampMs>,
    /// How many raw samples there are up to each one.
    counts: Vec<u64>,
}

/// The samples of a series that are not stale markers.
#[derive(Debug, Default)]
struct LiveHistograms {
    timestamps_ms: Vec<TimestampMs>,
    /// Their positions in the columns.
    positions: Vec<usize>,
    /// Which of them follow a reset.
    resets: Vec<usize>,
    /// Two neighbors that are compared.
    compared: [Histogram; 2],
}

/// The increase in one window.
#[derive(Debug, Default)]
struct Increase {
    /// Whether only count and sum are computed.
    is_stats: bool,
    value: Histogram,
    /// The layout of the columns that `value` has, if any.
    layout: Option<u32>,
    operand: Histogram,
}

impl HistogramRate {
    /// `None` if `fragment` needs its histograms one by one.
    #[must_use]
    pub fn of_fragment(fragment: &Fragment) -> Option<Self> {
        use RangeFunction as F;
        let Window::Range { function, .. } = fragment.window else { return None };
        let is_rate = matches!(function, F::Rate | F::Increase | F::Delta | F::Irate | F::Idelta);
        // Statistics weigh each sample by its size.
        let is_plain = fragment.selector.edges == Edges::Extrapolated && fragment.counted.is_none();
        (is_rate && is_plain)
            .then_some(Self { function, uses_starts: fragment.selector.uses_starts })
    }

    /// Whether a series with these floats and histograms can be computed from the columns.
    #[must_use]
    pub fn accepts(self, floats: &[f64], columns: &Columns) -> bool {
        let Some(first) = columns.layouts.first() else { return false };
        let is_expected = |(hint, sum): (&ResetHint, &f64)| {
            (*hint == ResetHint::Gauge) != self.is_counter() || is_stale(*sum)
        };
        let has_starts = || columns.starts_ms.iter().flatten().any(|start_ms| *start_ms != 0);
        floats.iter().all(|value| is_stale(*value))
            && columns.layouts.iter().all(|it| it.has_resolution_of(first) && is_outside_zero(it))
            && columns.hints.iter().zip(&columns.sums).all(is_expected)
            && !(self.uses_starts && has_starts())
    }

    const fn is_counter(self) -> bool {
        !matches!(self.function, RangeFunction::Delta | RangeFunction::Idelta)
    }
}

/// Whether no bucket lies within the zero bucket; a subtraction would skip those.
fn is_outside_zero(layout: &Histogram) -> bool {
    let is_outside = |first: &BucketSpan| layout.bound(first.offset) > layout.zero_threshold;
    let is_side_outside = |side: &Side| side.spans.first().is_none_or(is_outside);
    layout.is_custom() || (is_side_outside(&layout.positive) && is_side_outside(&layout.negative))
}

impl HistogramRateKernel {
    /// As [`HistogramRate::of_fragment`].
    pub(crate) fn of_fragment(fragment: &Fragment) -> Option<Self> {
        let (selector, width_ms) = (&fragment.selector, fragment.window.width_ms());
        let is_stats = selector.reading == HistogramReading::Stats;
        HistogramRate::of_fragment(fragment).map(|rate| Self {
            rate,
            windows: Windows::new(&fragment.reference(), width_ms, selector.offset_ms),
            steps: fragment.grid.steps,
            copied: Columns::default(),
            rolled: RolledSamples::default(),
            live: LiveHistograms::default(),
            increase: Increase { is_stats, ..Increase::default() },
        })
    }

    /// Whether this kernel computes the `i`-th series of `block`. If so, [`Self::run`] comes next.
    #[inline]
    pub(crate) fn prepare(&mut self, block: &SampleBlock, i: usize) -> bool {
        self.rolled.ends_ms.clear();
        let has_others =
            !block.histograms.values.is_empty() || !block.histogram_rollups.all.rollups.is_empty();
        block.flat_histograms.of(i).is_some() || (has_others && self.copy(block, i))
    }

    fn copy(&mut self, block: &SampleBlock, i: usize) -> bool {
        let samples = block.series_samples(i);
        self.copied.clear();
        if samples.histogram_rollups.rollups.is_empty() {
            samples.histograms.append_to(&mut self.copied);
        } else if !self.copy_rollups(samples.histogram_rollups) {
            return false;
        }
        samples.rollups.rollups.iter().all(|rollup| rollup.count == 0)
            && self.rate.accepts(samples.values, &self.copied)
    }

    /// `false` if the samples inside of a rollup matter.
    fn copy_rollups(&mut self, series: SeriesRollups<'_, HistogramRollup>) -> bool {
        let all = series.ends_ms.iter().zip(series.rollups).filter(|(_, it)| it.count > 0);
        // A sum is a gauge if any of its samples is one.
        let only_grows = |(_, it): (_, &HistogramRollup)| {
            it.corrections.is_none()
                && it.sum.as_ref().is_some_and(|sum| sum.hint != ResetHint::Gauge)
        };
        let is_counter = self.rate.is_counter();
        if is_counter && !all.clone().all(only_grows) {
            return false;
        }
        let (RolledSamples { ends_ms, counts }, mut count) = (&mut self.rolled, 0_u64);
        counts.clear();
        for (end_ms, rollup) in all {
            self.copied.push(rollup.first_ms, None, &rollup.first);
            counts.push(count.saturating_add(1));
            count = count.saturating_add(rollup.count);
            if rollup.count > 1 {
                self.copied.push(rollup.last_ms, None, &rollup.last);
                counts.push(count);
                if is_counter {
                    self.copied.hints[counts.len() - 1] = ResetHint::NotReset;
                }
            }
            ends_ms.resize(counts.len(), *end_ms);
        }
        // Only a damaged rollup has a stale marker there.
        !self.copied.sums.iter().any(|sum| is_stale(*sum))
    }

    /// Calls `visit` with each step that has a value, that value, and the layouts of the series.
    ///
    /// # Errors
    /// When `visit` fails, or the query was canceled.
    pub(crate) fn run(
        &mut self,
        block: &SampleBlock,
        i: usize,
        rt: &dyn OperatorRuntime,
        mut visit: impl FnMut(usize, &Histogram, &[Histogram]) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        let Self { rate, windows, steps, copied, rolled, live, increase } = self;
        let columns = block.flat_histograms.of(i).unwrap_or(copied);
        let is_instant = matches!(rate.function, RangeFunction::Irate | RangeFunction::Idelta);
        let function = RateFunction::new(rate.function, windows.width_ms);
        rt.check()?;
        live.find(columns, rate.is_counter());
        increase.layout = None;
        let t = live.timestamps_ms.as_slice();
        let ends_ms = if rolled.ends_ms.is_empty() { t } else { rolled.ends_ms.as_slice() };
        for (step, window) in windows.spans(ends_ms).take(*steps).enumerate() {
            let WindowSamples { first, past, end_ms } = window;
            if past < first + 2 {
                continue;
            }
            let (first, last) = (if is_instant { past - 2 } else { first }, past - 1);
            let resets = live.resets_in(first, last);
            if resets.is_empty() {
                increase.subtract(columns, live.positions[first], live.positions[last]);
            } else {
                rt.check()?;
                increase.with_resets(columns, &live.positions[..=last], first, resets);
            }
            let (value, sampled_ms) = (&mut increase.value, t[last].saturating_sub(t[first]));
            value.hint = ResetHint::Gauge;
            if rate.function == RangeFunction::Irate {
                value.div(sampled_ms as f64 / 1000.0);
            } else if !is_instant {
                let mut extrapolation = Extrapolation::new(SamplePositions {
                    to_start_ms: t[first].saturating_sub(windows.start_ms(end_ms)),
                    sampled_ms,
                    to_end_ms: end_ms.saturating_sub(t[last]),
                    intervals: rolled.intervals(first, last),
                });
                if function.is_counter {
                    let first_count = numbers(columns, live.positions[first])[0];
                    extrapolation = extrapolation.starting_at_zero(first_count, value.count);
                }
                value.mul(function.per_window(extrapolation.factor()));
            }
            visit(step, value, &columns.layouts)?;
        }
        Ok(())
    }
}

impl RolledSamples {
    /// How many distances between raw samples lie between two samples in the columns.
    #[inline]
    fn intervals(&self, first: usize, last: usize) -> usize {
        if self.ends_ms.is_empty() {
            return last - first;
        }
        usize::try_from(self.counts[last] - self.counts[first]).unwrap_or(usize::MAX)
    }
}

impl LiveHistograms {
    fn find(&mut self, columns: &Columns, is_counter: bool) {
        let Self { timestamps_ms, positions, resets, compared: [before, now] } = self;
        positions.clear();
        positions.extend((0..columns.len()).filter(|i| !is_stale(columns.sums[*i])));
        timestamps_ms.clear();
        timestamps_ms.extend(positions.iter().map(|i| columns.timestamps_ms[*i]));
        resets.clear();
        if !is_counter {
            return;
        }
        // The store has compared most neighbors already.
        let unknown = (1..positions.len())
            .filter(|sample| columns.hints[positions[*sample]] != ResetHint::NotReset);
        resets.extend(unknown.filter(|sample| {
            columns.get(positions[*sample - 1], before);
            columns.get(positions[*sample], now);
            now.is_reset_after(before)
        }));
    }

    /// The samples after `first`, up to `last`, that follow a reset.
    #[inline]
    fn resets_in(&self, first: usize, last: usize) -> &[usize] {
        let later = &self.resets[self.resets.partition_point(|sample| *sample <= first)..];
        &later[..later.partition_point(|sample| *sample <= last)]
    }
}

impl Increase {
    /// Computes the sample at position `last` less that at `first`.
    #[inline]
    fn subtract(&mut self, columns: &Columns, first: usize, last: usize) {
        let (old, new) = (numbers(columns, first), numbers(columns, last));
        if !self.is_stats {
            let [before, now] = [first, last].map(|i| columns.layout_idx[i]);
            let layout = &columns.layouts[now as usize];
            if before != now && !columns.layouts[before as usize].has_spans_of(layout) {
                self.load(columns, last);
                columns.get(first, &mut self.operand);
                // Both have the same bounds.
                _ = self.value.sub(&self.operand);
                return;
            }
            if self.layout.replace(now) != Some(now) {
                self.value.clone_from(layout);
            }
            let Histogram { positive, negative, .. } = &mut self.value;
            let negative_at = 2 + positive.counts.len();
            put_differences(&new[2..], &old[2..], &mut positive.counts);
            if !negative.is_empty() {
                put_differences(&new[negative_at..], &old[negative_at..], &mut negative.counts);
            }
            self.value.zero_count = new[1] - old[1];
        }
        self.value.schema = columns.layouts[0].schema;
        self.value.count = new[0] - old[0];
        self.value.sum = columns.sums[last] - columns.sums[first];
    }

    /// Computes the increase from sample `first` to the last of `positions`, in the order in which Prometheus adds.
    fn with_resets(
        &mut self,
        columns: &Columns,
        positions: &[usize],
        first: usize,
        mut resets: &[usize],
    ) {
        let last = positions[positions.len() - 1];
        if resets[0] == first + 1 {
            self.load(columns, last);
            resets = &resets[1..];
        } else {
            self.subtract(columns, positions[first], last);
        }
        // An addition may insert buckets.
        self.layout = None;
        for reset in resets {
            get(columns, positions[reset - 1], self.is_stats, &mut self.operand);
            _ = self.value.add(&self.operand);
        }
    }

    fn load(&mut self, columns: &Columns, position: usize) {
        self.layout = None;
        get(columns, position, self.is_stats, &mut self.value);
    }
}

/// Writes a sample into `out`. With `is_stats`, `out` has no buckets and gets none.
fn get(columns: &Columns, position: usize, is_stats: bool, out: &mut Histogram) {
    if is_stats {
        out.schema = columns.layouts[0].schema;
        (out.count, out.sum) = (numbers(columns, position)[0], columns.sums[position]);
    } else {
        columns.get(position, out);
    }
}

/// Starts with count, zero count and buckets of a sample.
#[inline]
fn numbers(columns: &Columns, position: usize) -> &[f64] {
    &columns.numbers[columns.first_number[position]..]
}

/// Inlined, it would need checks that the slices do not overlap.
#[inline(never)]
fn put_differences(new: &[f64], old: &[f64], out: &mut [f64]) {
    for ((difference, new), old) in out.iter_mut().zip(new).zip(old) {
        *difference = new - old;
    }
}

#[cfg(test)]
mod tests;
