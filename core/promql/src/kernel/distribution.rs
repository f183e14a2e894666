//! Functions of how values are spread, where samples are gone and distributions stand for them ([`model::rollup`]).
//!
//! Variances follow from them but for the order of addition. Quantiles come from sketches, and are within 1 %. A window that
//! looks at samples alone has the value that it always had, to the bit. One that begins or ends inside of a rollup takes all of
//! it: a part would be spread alike, as far as anybody knows.
//!
//! Counts can be subtracted without a loss. So a window that moves on adds and subtracts each rollup and sample once.

use std::collections::BTreeMap;
use std::ops::Range;

use model::rollup::{DetailedRollup, SketchBucket};

use super::annotation::WindowAnnotations;
use super::over_time;
use super::select::Scratch;
use super::window::Windows;
use crate::fragment::{RangeFunction, ScalarOperand};
use crate::source::NumberSamples;
use crate::tile::{ABSENT, is_absent};

/// `stddev_over_time`, `stdvar_over_time` or `quantile_over_time` over the windows of a grid.
#[derive(Debug)]
pub(super) struct DistributionWindows<'a> {
    pub(super) function: RangeFunction,
    /// The function's scalar arguments.
    pub(super) args: &'a [ScalarOperand],
    pub(super) windows: &'a Windows,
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

/// What a window looks at.
#[derive(Debug, Clone, Copy)]
struct Parts<'a> {
    rollups: &'a [DetailedRollup],
    /// Of samples at other times.
    values: &'a [f64],
}

impl DistributionWindows<'_> {
    /// Fills the row of one series, whose stale markers have been left out; returns how many steps have a value.
    pub(super) fn run(
        &self,
        NumberSamples { timestamps_ms, values }: NumberSamples<'_>,
        rollups: &[DetailedRollup],
        row: &mut [f64],
        scratch: &mut Scratch,
        annotations: &mut WindowAnnotations,
    ) -> usize {
        let all = Parts { rollups, values };
        scratch.sketch.start();
        let (mut steps, mut present) = (0.., 0);
        self.windows.visit(timestamps_ms, row.len(), |span| {
            let step = steps.next().unwrap_or_default();
            let start_ms = self.windows.start_ms(span.end_ms);
            let first = rollups.partition_point(|of| of.rollup.last_ms <= start_ms);
            let past = rollups.partition_point(|of| of.rollup.first_ms <= span.end_ms);
            let (rolled, sampled) = (first..past.max(first), span.first..span.past);
            row[step] = if rolled.is_empty() && sampled.is_empty() {
                ABSENT
            } else if self.function == RangeFunction::QuantileOverTime {
                let phi = self.args.first().map_or(f64::NAN, |arg| arg.at(step));
                if over_time::is_odd_quantile(phi) {
                    annotations.add_bad_quantile(phi);
                }
                quantile(phi, all, rolled, sampled, scratch)
            } else {
                let variance = all.slice(&rolled, &sampled).variance();
                if self.function == RangeFunction::StddevOverTime {
                    variance.sqrt()
                } else {
                    variance
                }
            };
            present += usize::from(!is_absent(row[step]));
        });
        present
    }
}

/// `quantile_over_time` of some rollups and samples of a series. Both only move on.
fn quantile(
    phi: f64,
    all: Parts<'_>,
    rolled: Range<usize>,
    sampled: Range<usize>,
    scratch: &mut Scratch,
) -> f64 {
    let window = all.slice(&rolled, &sampled);
    if rolled.is_empty() || !(0.0..=1.0).contains(&phi) {
        // Of a quantile that is none, only φ matters.
        let values = if window.values.is_empty() { &[0.0][..] } else { window.values };
        return over_time::quantile(phi, values, &mut scratch.sorted);
    }
    scratch.sketch.move_to(all, rolled, sampled);
    scratch.sketch.quantile(phi, window.extremes())
}

impl<'a> Parts<'a> {
    fn slice(&self, rolled: &Range<usize>, sampled: &Range<usize>) -> Self {
        Self { rollups: &self.rollups[rolled.clone()], values: &self.values[sampled.clone()] }
    }

    /// The variance of all values, of which there are some.
    fn variance(&self) -> f64 {
        let sampled = over_time::variance(self.values);
        if self.rollups.is_empty() {
            return sampled;
        }
        let sampled = (self.values.len() as f64, over_time::avg(self.values), sampled);
        let sampled = Some(sampled).filter(|_| !self.values.is_empty());
        let rolled = self.rollups.iter().filter_map(|DetailedRollup { rollup, distribution }| {
            Some((rollup.count as f64, rollup.mean(), distribution.as_ref()?.variance))
        });
        let parts = rolled.chain(sampled);
        let count: f64 = parts.clone().map(|(count, ..)| count).sum();
        // Distances are less than what they are between, and so are their errors.
        let origin = self.rollups[0].rollup.mean();
        let offsets = parts.clone().map(|(count, mean, _)| count * (mean - origin));
        let center = offsets.sum::<f64>() / count;
        let squares = parts.map(|(count, mean, variance)| {
            let apart = mean - origin - center;
            count * (variance + apart * apart)
        });
        squares.sum::<f64>() / count
    }

    /// The least value and the greatest one; NaN only if there is nothing else.
    fn extremes(&self) -> (f64, f64) {
        let sampled = (over_time::min(self.values), over_time::max(self.values));
        self.rollups.iter().fold(sampled, |(least, greatest), of| {
            (least.min(of.rollup.min), greatest.max(of.rollup.max))
        })
    }
}

impl SlidingSketch {
    fn start(&mut self) {
        self.counts.clear();
        (self.rollups, self.samples) = (0..0, 0..0);
    }

    /// Has what a window looks at that does not begin or end before the last one.
    fn move_to(&mut self, all: Parts<'_>, rolled: Range<usize>, sampled: Range<usize>) {
        let buckets = |places: Range<usize>| {
            let distributions =
                all.rollups[places].iter().filter_map(|of| of.distribution.as_ref());
            distributions.flat_map(|distribution| &distribution.buckets)
        };
        let numbers = |places: Range<usize>| {
            all.values[places].iter().map(|value| SketchBucket::number_of(*value))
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
