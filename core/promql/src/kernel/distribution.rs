//! Functions that treat samples as a population, over raw samples and rollups that stand for expired ones ([`model::rollup`]).
//!
//! A rollup weighs as much as its samples. If it has a distribution, variances are exact apart from the order of addition, and
//! quantiles are within 1 %; a window that cuts such a rollup takes all of it. Otherwise its samples are estimated
//! ([`super::population`]). A window with only raw samples has the same bits as without rollups.
//!
//! The counts of sketches can be subtracted without a loss, so a moving window adds and subtracts each of them once.

mod parts;

use std::collections::BTreeMap;
use std::ops::Range;

use model::rollup::{DetailedRollup, SketchBucket};

use self::parts::WindowParts;
use super::annotation::WindowAnnotations;
use super::mixed::MixedWindows;
use super::over_time;
use super::regression::Line;
use super::select::Scratch;
use super::widened::Period;
use crate::fragment::RangeFunction;
use crate::op::OpError;
use crate::source::NumberSamples;
use crate::tile::ABSENT;

/// A function for which [`RangeFunction::weighs_rollups`] holds, over the windows of one series.
#[derive(Debug)]
pub(super) struct DistributionWindows<'a> {
    pub(super) kernel: MixedWindows<'a>,
    /// Without stale markers.
    pub(super) samples: NumberSamples<'a>,
    pub(super) rollups: &'a [DetailedRollup],
    /// Whether a window gets an estimated part of a rollup that it cuts.
    pub(super) widens: bool,
}

/// How many values of a window are in each bucket. Recycled from series to series.
#[derive(Debug, Default)]
pub(super) struct SlidingSketch {
    /// None that is empty.
    counts: BTreeMap<i32, u64>,
    /// The rollups and the samples that were added and not subtracted yet.
    rollups: Range<usize>,
    samples: Range<usize>,
}

impl DistributionWindows<'_> {
    /// Fills the row of the series.
    pub(super) fn run(
        &self,
        row: &mut [f64],
        scratch: &mut Scratch,
        annotations: &mut WindowAnnotations,
    ) -> Result<(), OpError> {
        let NumberSamples { timestamps_ms, values } = self.samples;
        let windows = self.kernel.windows;
        scratch.sketch.start();
        for ((step, cell), span) in row.iter_mut().enumerate().zip(windows.spans(timestamps_ms)) {
            let window = Period { after_ms: windows.start_ms(span.end_ms), until_ms: span.end_ms };
            let first = self.rollups.partition_point(|it| it.rollup.last_ms <= window.after_ms);
            let past = self.rollups.partition_point(|it| it.rollup.first_ms <= window.until_ms);
            let rolled = first..past.max(first);
            let rollups = &self.rollups[rolled.clone()];
            let samples =
                NumberSamples { timestamps_ms: span.of(timestamps_ms), values: span.of(values) };
            let parts = WindowParts::new(window, rollups, samples, self.widens);
            let is_quantile = self.kernel.function == RangeFunction::QuantileOverTime;
            let value = if !parts.has_rollups() {
                self.kernel.of_numbers(step, samples, annotations, scratch)?
            } else if is_quantile && over_time::is_odd_quantile(self.argument(step)) {
                // The result depends only on φ.
                let any = NumberSamples { timestamps_ms: &[0], values: &[0.0] };
                self.kernel.of_numbers(step, any, annotations, scratch)?
            } else if is_quantile && rollups.iter().all(|it| it.distribution.is_some()) {
                scratch.sketch.move_to(self, rolled, span.first..span.past);
                Some(scratch.sketch.quantile(self.argument(step), parts.extremes()))
            } else {
                self.evaluate(step, &parts, scratch)
            };
            *cell = value.unwrap_or(ABSENT);
        }
        Ok(())
    }

    fn argument(&self, step: usize) -> f64 {
        self.kernel.args.first().map_or(f64::NAN, |argument| argument.at(step))
    }

    fn evaluate(&self, step: usize, parts: &WindowParts<'_>, scratch: &mut Scratch) -> Option<f64> {
        let population = &mut scratch.population;
        let line = || parts.line(self.kernel.evaluated.at(step));
        match self.kernel.function {
            RangeFunction::QuantileOverTime => {
                parts.fill(population);
                Some(population.take_quantile(self.argument(step)))
            }
            RangeFunction::MadOverTime => {
                parts.fill(population);
                Some(population.take_mad())
            }
            RangeFunction::StdvarOverTime => Some(parts.variance()),
            RangeFunction::StddevOverTime => Some(parts.variance().sqrt()),
            RangeFunction::Deriv => line().map(|line| line.slope),
            RangeFunction::PredictLinear => {
                line().map(|Line { slope, intercept }| slope * self.argument(step) + intercept)
            }
            RangeFunction::TsOfMinOverTime => parts.time_of_extreme(false),
            RangeFunction::TsOfMaxOverTime => parts.time_of_extreme(true),
            _ => None,
        }
    }
}

impl SlidingSketch {
    fn start(&mut self) {
        self.counts.clear();
        (self.rollups, self.samples) = (0..0, 0..0);
    }

    /// Has what a window looks at that does not begin or end before the last one.
    fn move_to(
        &mut self,
        all: &DistributionWindows<'_>,
        rolled: Range<usize>,
        sampled: Range<usize>,
    ) {
        let buckets = |places: Range<usize>| {
            let distributions =
                all.rollups[places].iter().filter_map(|of| of.distribution.as_ref());
            distributions.flat_map(|distribution| &distribution.buckets)
        };
        let numbers = |places: Range<usize>| {
            all.samples.values[places].iter().map(|value| SketchBucket::number_of(*value))
        };
        // What lies between two windows is in neither.
        let added = self.rollups.end.max(rolled.start)..rolled.end;
        buckets(added).for_each(|it| self.add(it.number, u64::from(it.count)));
        let over = self.rollups.start..self.rollups.end.min(rolled.start);
        buckets(over).for_each(|it| self.subtract(it.number, u64::from(it.count)));
        numbers(self.samples.end.max(sampled.start)..sampled.end).for_each(|it| self.add(it, 1));
        let over = self.samples.start..self.samples.end.min(sampled.start);
        numbers(over).for_each(|it| self.subtract(it, 1));
        (self.rollups, self.samples) = (rolled, sampled);
    }

    fn add(&mut self, number: i32, count: u64) {
        *self.counts.entry(number).or_default() += count;
    }

    fn subtract(&mut self, number: i32, count: u64) {
        if let Some(left) = self.counts.get_mut(&number) {
            *left = left.saturating_sub(count);
            if *left == 0 {
                self.counts.remove(&number);
            }
        }
    }

    /// As [`over_time::quantile`], for a φ from 0 to 1. `extremes` are the least value and the greatest one.
    fn quantile(&self, phi: f64, extremes: (f64, f64)) -> f64 {
        let last = self.counts.values().sum::<u64>().saturating_sub(1);
        let rank = phi * last as f64;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "0 ≤ φ ≤ 1, so the rank is a place"
        )]
        let (place, weight) = (rank.floor() as u64, rank - rank.floor());
        let lower = self.value_at(place, last, extremes);
        if weight == 0.0 {
            return lower;
        }
        lower * (1.0 - weight) + self.value_at(place + 1, last, extremes) * weight
    }

    /// About the value at a place in the order of all, up to the `last` one. The first one and the last one are exact.
    fn value_at(&self, place: u64, last: u64, (least, greatest): (f64, f64)) -> f64 {
        let mut past = 0;
        let bucket = self.counts.iter().find(|(_, count)| {
            past += **count;
            past > place
        });
        let value = bucket.map_or(f64::NAN, |(number, _)| SketchBucket::value_of(*number));
        if value.is_nan() {
            value
        } else if place == 0 || value < least {
            least
        } else if place == last || value > greatest {
            greatest
        } else {
            value
        }
    }
}

#[cfg(test)]
mod tests;
