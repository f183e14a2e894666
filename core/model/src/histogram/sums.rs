//! Compensated sums of gauge histograms at many steps, as rows of one matrix with one layout.
//!
//! Adding a series reads the matrix from front to back, without following a pointer or comparing a layout in each row.
//! The numbers are those of [`Histogram::kahan_add`], but a sum may have more empty buckets.

use std::iter::repeat_n;
use std::ops::Range;

use super::kahan::{add_all, add_to};
use super::runs::visit_runs;
use super::{Histogram, ResetHint, Side};

/// The most buckets of the shared layout. Every step has room for all of them, however few it needs.
const BUCKETS_MAX: usize = 256;

/// The numbers before the buckets: zero count, count and sum.
const TOTALS: usize = 3;

/// A sum of histograms for each step.
#[derive(Debug)]
pub struct HistogramSums {
    /// Has the buckets of all that were added; its numbers mean nothing.
    layout: Histogram,
    grid_steps: usize,
    first_step: usize,
    /// The row of each step, from the first step with a sum to the last one.
    rows: Vec<Option<usize>>,
    /// For each row, the totals and buckets of the sum, and then those of its compensation.
    numbers: Vec<f64>,
}

impl HistogramSums {
    /// Empty sums for histograms with the resolution of `first`.
    #[must_use]
    pub fn new(grid_steps: usize, first: &Histogram) -> Self {
        let (positive, negative, hint) = (Side::default(), Side::default(), ResetHint::Gauge);
        let custom_bounds = std::sync::Arc::clone(&first.custom_bounds);
        let layout = Histogram { hint, positive, negative, custom_bounds, ..*first };
        Self { layout, grid_steps, first_step: 0, rows: Vec::new(), numbers: Vec::new() }
    }

    /// The steps from the first one with a sum to the last one.
    #[must_use]
    pub const fn steps(&self) -> Range<usize> {
        self.first_step..self.first_step + self.rows.len()
    }

    /// About how much memory the sums take, in bytes.
    #[inline]
    #[must_use]
    pub const fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.rows.capacity() * size_of::<Option<usize>>()
            + (self.numbers.capacity() + width(&self.layout)) * size_of::<f64>()
    }

    /// Adds `value` at a step. If it has new buckets, room is made for those of `upcoming` too, so that a series copies the
    /// matrix only once. Returns `false`, and adds nothing, if it is no gauge, has another resolution, or does not fit.
    #[inline]
    pub fn add(&mut self, step: usize, value: &Histogram, upcoming: &[Histogram]) -> bool {
        let Histogram { positive, negative, .. } = &self.layout;
        let has_room = positive.contains(&value.positive) && negative.contains(&value.negative);
        let is_alike = value.hint == ResetHint::Gauge && self.layout.has_resolution_of(value);
        if !(is_alike && (has_room || self.widen(value, upcoming))) {
            return false;
        }
        let width = width(&self.layout);
        let known = self.rows.get(step.wrapping_sub(self.first_step)).copied().flatten();
        let row = known.unwrap_or_else(|| self.push_row(step));
        let (sums, lost) = self.numbers[row * 2 * width..][..2 * width].split_at_mut(width);
        if known.is_none() {
            sums[..TOTALS].copy_from_slice(&[value.zero_count, value.count, value.sum]);
        } else {
            // Custom buckets have no zero bucket.
            if !value.is_custom() {
                add_to(&mut sums[0], &mut lost[0], value.zero_count);
            }
            add_to(&mut sums[1], &mut lost[1], value.count);
            add_to(&mut sums[2], &mut lost[2], value.sum);
        }
        visit_buckets(&self.layout, value, |at, added| {
            add_all(&mut sums[at..], &mut lost[at..], added);
        });
        true
    }

    /// Calls `visit` with each step that has a sum, that sum, and its compensation, whose hint is unknown.
    pub fn each(&self, mut visit: impl FnMut(usize, &Histogram, &Histogram)) {
        let (mut sum, mut lost) = (self.layout.clone(), self.layout.clone());
        lost.hint = ResetHint::Unknown;
        let width = width(&self.layout);
        for (step, row) in self.steps().zip(&self.rows) {
            let Some(row) = row else { continue };
            let halves = self.numbers[row * 2 * width..].chunks_exact(width);
            for (out, numbers) in [&mut sum, &mut lost].into_iter().zip(halves) {
                (out.zero_count, out.count, out.sum) = (numbers[0], numbers[1], numbers[2]);
                let (positive, negative) = numbers[TOTALS..].split_at(out.positive.counts.len());
                out.positive.counts.copy_from_slice(positive);
                out.negative.counts.copy_from_slice(negative);
            }
            visit(step, &sum, &lost);
        }
    }

    fn push_row(&mut self, step: usize) -> usize {
        let (len, width) = (self.numbers.len(), width(&self.layout));
        if self.numbers.capacity() < len + 2 * width {
            self.numbers.reserve_exact(len.clamp(2 * width, self.grid_steps * 2 * width - len));
        }
        // −0 changes no number that is added to it.
        self.numbers.resize(len + width, -0.0);
        self.numbers.resize(len + 2 * width, 0.0);
        if self.rows.is_empty() {
            self.first_step = step;
        } else if step < self.first_step {
            self.rows.splice(..0, repeat_n(None, self.first_step - step));
            self.first_step = step;
        }
        let position = step - self.first_step;
        self.rows.resize(self.rows.len().max(position + 1), None);
        *self.rows[position].insert(len / (2 * width))
    }

    fn widen(&mut self, value: &Histogram, upcoming: &[Histogram]) -> bool {
        let mut wider = self.layout.clone();
        let fits = std::iter::once(value).chain(upcoming).all(|other| {
            wider.positive.include(&other.positive)
                && wider.negative.include(&other.negative)
                && width(&wider) <= TOTALS + BUCKETS_MAX
        });
        // An addition would skip buckets within the zero bucket.
        let is_outside_zero = |is_positive| {
            wider.unchanged_side(is_positive, wider.schema, wider.zero_threshold).is_some()
        };
        if !(fits && (wider.is_custom() || (is_outside_zero(true) && is_outside_zero(false)))) {
            return false;
        }
        let mut positions: Vec<usize> = (0..TOTALS).collect();
        visit_buckets(&wider, &self.layout, |at, run| positions.extend(at..at + run.len()));
        let before = self.numbers.chunks_exact(width(&self.layout));
        let mut numbers = vec![-0.0; before.len() * width(&wider)];
        for (to, from) in numbers.chunks_exact_mut(width(&wider)).zip(before) {
            positions.iter().zip(from).for_each(|(at, number)| to[*at] = *number);
        }
        (self.layout, self.numbers) = (wider, numbers);
        true
    }
}

/// The numbers of a histogram with this layout.
#[inline]
const fn width(layout: &Histogram) -> usize {
    TOTALS + layout.positive.counts.len() + layout.negative.counts.len()
}

/// Calls `visit` with consecutive counts of `value`, and their position among the numbers of `layout`, which has them all.
#[inline]
fn visit_buckets(layout: &Histogram, value: &Histogram, mut visit: impl FnMut(usize, &[f64])) {
    visit_runs(&layout.positive.spans, &value.positive, |at, run| visit(TOTALS + at, run));
    if !value.negative.is_empty() {
        let start = TOTALS + layout.positive.counts.len();
        visit_runs(&layout.negative.spans, &value.negative, |at, run| visit(start + at, run));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, prop, prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn gauge(positive: Side, negative: Side, count: f64) -> Histogram {
        let (hint, sum, zero_count) = (ResetHint::Gauge, count * 0.7, count * 0.1);
        Histogram { hint, zero_count, count, sum, positive, negative, ..Histogram::default() }
    }

    fn gauges() -> impl Strategy<Value = Histogram> {
        let side = || {
            (-9..9_i32, prop::collection::vec(0.0..1e3_f64, 0..5))
                .prop_map(|(first, counts)| Side::consecutive(first, counts))
        };
        (side(), side(), 0.0..1e3_f64).prop_map(|(left, right, count)| gauge(left, right, count))
    }

    proptest! {
        #[test]
        fn rows_equal_compensated_sums(
            added in prop::collection::vec((0..5_usize, gauges()), 1..20),
            upcoming in prop::collection::vec(gauges(), 0..2),
        ) {
            let mut sums = HistogramSums::new(5, &added[0].1);
            let mut plain = std::collections::BTreeMap::<usize, (Histogram, Histogram)>::new();
            for (step, value) in &added {
                prop_assert!(sums.add(*step, value, &upcoming));
                plain
                    .entry(*step)
                    .and_modify(|(sum, lost)| _ = sum.kahan_add(value, lost).unwrap())
                    .or_insert_with(|| (value.clone(), value.no_compensation()));
            }
            let mut found = vec![];
            sums.each(|step, sum, lost| found.push((step, sum.compacted(), lost.compacted())));
            let expected = plain.iter().map(|(step, (sum, lost))| {
                (*step, sum.compacted(), Histogram { hint: ResetHint::Unknown, ..lost.compacted() })
            });
            prop_assert_eq!(found, expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn what_does_not_fit_is_not_added() {
        let of = |first, buckets| {
            let positive = Side::consecutive(first, vec![1.0; buckets]);
            Histogram { zero_threshold: 0.5, ..gauge(positive, Side::default(), 1.0) }
        };
        let mut sums = HistogramSums::new(1, &of(0, 1));
        let counter = Histogram { hint: ResetHint::NotReset, ..of(0, 1) };
        let finer = Histogram { schema: 1, ..of(0, 1) };
        for value in [counter, finer, of(-5, 1), of(0, BUCKETS_MAX + 1)] {
            assert!(!sums.add(0, &value, &[]), "{value:?}");
        }
        sums.each(|step, _, _| panic!("step {step} has a sum"));
    }
}
