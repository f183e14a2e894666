//! Chooses the smallest layout for each group.
//!
//! Deltas suit counters and slowly moving gauges. A line suits noise around a level or a trend, such as the jitter of
//! timestamps. Sizes are estimated from a part of the group: a wrong estimate costs bytes, never correctness.

use std::hint::select_unpredictable;

use super::group::{GROUP_SAMPLES, Layout, Line};
use super::packing::{bit_length, extremes, valid_width};
use crate::varint::zigzag;

/// Line and deltas are compared at least once in so many groups. In between, the winner is kept while it does as well.
const COMPARISON_GROUPS: usize = 4;

/// The share of exceptions is estimated from one in so many residuals. Prime, so that it rarely matches a period.
const SAMPLING_STRIDE: usize = 7;

/// The typical size of the header of a group's exceptions.
const EXCEPTIONS_HEADER_BITS: usize = 28;

/// Plans the groups of one sequence, in order.
pub(super) struct Planner {
    /// The slope of the whole sequence.
    trend: i64,
    was_delta: bool,
    /// The winner's size for a full group at the last comparison.
    compared_bits: usize,
    groups_until_comparison: usize,
    /// For the line and for deltas.
    residuals: [[i64; GROUP_SAMPLES]; 2],
}

/// The range `base..base + 2^width` of the numbers that are no exceptions.
#[derive(Clone, Copy)]
struct Fit {
    base: i64,
    width: u8,
    has_exceptions: bool,
    /// The estimated size of all numbers.
    bits: usize,
}

impl Planner {
    pub(super) fn new(offsets: &[i64]) -> Self {
        Self {
            trend: trend(offsets),
            was_delta: false,
            compared_bits: 0,
            groups_until_comparison: 0,
            residuals: [[0; GROUP_SAMPLES]; 2],
        }
    }

    /// The layout and the residuals of the next group.
    pub(super) fn plan(&mut self, offsets: &[i64]) -> (Layout, &[i64]) {
        let count = offsets.len();
        if offsets.iter().all(|offset| *offset == offsets[0]) {
            let line = Line { intercept: offsets[0], slope: 0 };
            return (Layout { line, ..Layout::default() }, &[0; GROUP_SAMPLES][..count]);
        }
        let (mut line, mut fit) = self.evaluate(offsets, self.was_delta);
        let has_grown = fit.bits * GROUP_SAMPLES > (self.compared_bits * 9 / 8 + 32) * count;
        if fit.bits > 0 && (self.groups_until_comparison == 0 || has_grown) {
            let other = self.evaluate(offsets, !self.was_delta);
            if other.1.bits < fit.bits {
                ((line, fit), self.was_delta) = (other, !self.was_delta);
            }
            self.compared_bits = fit.bits * GROUP_SAMPLES / count;
            self.groups_until_comparison = COMPARISON_GROUPS;
        }
        self.groups_until_comparison = self.groups_until_comparison.saturating_sub(1);
        let (is_delta, Fit { base, width, has_exceptions, .. }) = (self.was_delta, fit);
        let residuals = &mut self.residuals[usize::from(is_delta)][..count];
        residuals.iter_mut().for_each(|residual| *residual = residual.wrapping_sub(base));
        (Layout { line, is_delta, width, has_exceptions }, residuals)
    }

    /// Computes the residuals of at least two offsets, without subtracting the base yet.
    fn evaluate(&mut self, offsets: &[i64], is_delta: bool) -> (Line, Fit) {
        let residuals = &mut self.residuals[usize::from(is_delta)][..offsets.len()];
        if is_delta {
            for ((delta, after), before) in
                residuals[1..].iter_mut().zip(&offsets[1..]).zip(offsets)
            {
                *delta = after.wrapping_sub(*before);
            }
            let mut fit = Fit::of(&residuals[1..]);
            residuals[0] = fit.base;
            fit.bits += usize::from(fit.width);
            return (Line { intercept: offsets[0], slope: fit.base }, fit);
        }
        let (slope, mut predicted) = (slope(offsets, self.trend), 0_i64);
        for (residual, offset) in residuals.iter_mut().zip(offsets) {
            *residual = offset.wrapping_sub(predicted);
            predicted = predicted.wrapping_add(slope);
        }
        let fit = Fit::of(residuals);
        (Line { intercept: fit.base, slope }, fit)
    }
}

impl Fit {
    fn of(numbers: &[i64]) -> Self {
        let count = numbers.len();
        let (min, max) = extremes(numbers);
        let full = bit_length(max.abs_diff(min));
        let width = valid_width(full);
        let mut best =
            Self { base: min, width, has_exceptions: false, bits: count * usize::from(width) };
        if full == 0 {
            return best;
        }
        // A narrower range is centered on the median, but does not start below the minimum.
        let center = median(probes(count).map(|index| numbers[index]));
        let mut by_width = [0_u8; 65];
        for number in numbers.iter().step_by(SAMPLING_STRIDE) {
            let from_min = number.wrapping_sub(min).cast_unsigned();
            let limit = select_unpredictable(*number < center, u64::MAX, from_min);
            by_width[usize::from(bit_length(zigzag(number.wrapping_sub(center)).min(limit)))] += 1;
        }
        let mut outside = count.div_ceil(SAMPLING_STRIDE);
        for width in (0..full).filter(|width| valid_width(*width) == *width) {
            let added = usize::from(by_width[usize::from(width)]);
            if added == 0 {
                continue;
            }
            outside -= added;
            let exceptions = if width == 0 && added > 2 {
                numbers
                    .iter()
                    .fold(0, |sum: usize, it| sum.wrapping_add(usize::from(*it != center)))
            } else {
                (outside + 1) * SAMPLING_STRIDE
            };
            // An extra bit for each exception accounts for the time to decode it.
            let bits = count * usize::from(width)
                + EXCEPTIONS_HEADER_BITS
                + count.min(8 * exceptions)
                + exceptions * usize::from(full - width + 1);
            if bits < best.bits {
                let base = center.saturating_sub(1 << width >> 1).max(min);
                best = Self { base, width, has_exceptions: true, bits };
            }
        }
        best
    }
}

/// The slope for the line through at least two offsets.
fn slope(offsets: &[i64], sequence_trend: i64) -> i64 {
    let deltas = probes(offsets.len() - 1).map(|at| offsets[at + 1].wrapping_sub(offsets[at]));
    let usual = median(deltas);
    let noise = median(deltas.map(|delta| delta.wrapping_sub(usual).saturating_abs()));
    if noise == 0 {
        // Outliers would distort a trend.
        return usual;
    }
    // The trend of the sequence is more precise, if the group follows it.
    let own = trend(offsets);
    let drift = own.abs_diff(sequence_trend).saturating_mul(offsets.len() as u64);
    if drift / 2 <= noise.cast_unsigned() { sequence_trend } else { own }
}

/// The slope from the mean of the first third to that of the last third, rounded.
fn trend(offsets: &[i64]) -> i64 {
    let third = offsets.len().div_ceil(3);
    let distance = offsets.len() - third;
    let pairs = offsets[distance..].iter().zip(offsets);
    let rise = pairs.fold(0_i64, |sum, (late, early)| sum.wrapping_add(late.wrapping_sub(*early)));
    let run = (third as i64 * distance as i64).max(1);
    rise.saturating_add(run / 2).div_euclid(run)
}

/// Nine indexes below `count`, at uneven distances.
fn probes(count: usize) -> [usize; 9] {
    [5, 50, 91, 20, 63, 108, 33, 78, 121].map(|at| count.wrapping_mul(at) / GROUP_SAMPLES)
}

/// An approximate median: the median of three medians.
fn median([a, b, c, d, e, f, g, h, i]: [i64; 9]) -> i64 {
    let middle = |a: i64, b: i64, c: i64| a.min(b).max(a.max(b).min(c));
    middle(middle(a, b, c), middle(d, e, f), middle(g, h, i))
}
