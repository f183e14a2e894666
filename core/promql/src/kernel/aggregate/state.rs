//! The state of one group: adding a series to it, merging another state into it, and its result.
//!
//! Only the live steps of what is added are visited. For the operators whose state after one value is that value, the steps
//! beyond those of the state are copied.

use std::ops::Range;

use model::kahan;

use crate::ast::AggregateOp;
use crate::kernel::lanes::{LANES, add_finite};
use crate::row::{clear_outside, live_steps};
use crate::tile::{ABSENT, STATE_PARTS_MAX, has_absent, is_absent};

/// Steps that the general loop takes where the one for finite sums has stopped.
const GENERAL_STEPS: usize = 2 * LANES;

/// The parts of one group's state; parts that the operator does not have are empty.
pub(super) struct GroupState<'a> {
    pub(super) parts: [&'a mut [f64]; STATE_PARTS_MAX],
}

/// Whether the state of one series is its row, with zeros in the other parts.
pub(super) const fn starts_as_row(op: AggregateOp) -> bool {
    matches!(op, AggregateOp::Sum | AggregateOp::Min | AggregateOp::Max)
}

/// Writes the results of `state`, which has the parts of `op` from step `first`, to all steps of `row`.
pub(super) fn finish(op: AggregateOp, first: usize, state: &[&[f64]], row: &mut [f64]) {
    let row = clear_outside(row, first..first + state[0].len());
    row.copy_from_slice(state[0]);
    match op {
        AggregateOp::Sum => finish_steps(state, row, |sum, compensation, _| sum + compensation),
        AggregateOp::Avg => finish_steps(state, row, |sum, compensation, count| {
            if count < 0.0 { sum + compensation } else { sum / count + compensation / count }
        }),
        AggregateOp::Stdvar => finish_steps(state, row, |count, _, squares| squares / count),
        AggregateOp::Stddev => {
            finish_steps(state, row, |count, _, squares| (squares / count).sqrt());
        }
        _ => {}
    }
}

/// Replaces the first part, which `row` holds, by what `of` computes from it, the second part and the last one.
fn finish_steps(state: &[&[f64]], row: &mut [f64], of: impl Fn(f64, f64, f64) -> f64) {
    let live = live_steps(row);
    let (second, last) = (&state[1][live.clone()], &state[state.len() - 1][live.clone()]);
    for ((cell, second), last) in row[live].iter_mut().zip(second).zip(last) {
        *cell = if is_absent(*cell) { ABSENT } else { of(*cell, *second, *last) };
    }
}

impl GroupState<'_> {
    /// Adds a series.
    #[inline]
    pub(super) fn add(&mut self, op: AggregateOp, row: &[f64]) {
        if row.len() < LANES {
            return self.add_steps::<true>(op, row);
        }
        let steps = if starts_as_row(op) { self.copy_beyond(&[row]) } else { live_steps(row) };
        let (mut state, row) = (self.at(steps.clone()), &row[steps]);
        if matches!(op, AggregateOp::Sum | AggregateOp::Avg) {
            state.add_to_sums(op, row);
        } else if has_absent(row) || has_absent(state.parts[0]) {
            state.add_steps::<true>(op, row);
        } else {
            state.add_steps::<false>(op, row);
        }
    }

    /// Merges the state of the same group from another partition.
    pub(super) fn merge(&mut self, op: AggregateOp, theirs: &[&[f64]]) {
        match op {
            AggregateOp::Min | AggregateOp::Max | AggregateOp::Group => self.add(op, theirs[0]),
            AggregateOp::Count => self.one::<true>(theirs[0], 0.0, |ours, theirs| ours + theirs),
            AggregateOp::Sum => self.merge_into_sums(theirs),
            _ => self.merge_steps(op, theirs, live_steps(theirs[0])),
        }
    }

    /// Copies the live steps of `theirs` that lie before or after those of this state, and returns the other ones.
    fn copy_beyond(&mut self, theirs: &[&[f64]]) -> Range<usize> {
        let (ours, live) = (live_steps(self.parts[0]), live_steps(theirs[0]));
        let start = ours.start.clamp(live.start, live.end);
        let end = ours.end.clamp(start, live.end);
        for steps in [live.start..start, end..live.end].into_iter().filter(|it| !it.is_empty()) {
            for (part, theirs) in self.parts.iter_mut().zip(theirs) {
                part[steps.clone()].copy_from_slice(&theirs[steps.clone()]);
            }
        }
        start..end
    }

    /// The state at some of its steps.
    fn at(&mut self, steps: Range<usize>) -> GroupState<'_> {
        let parts = self.parts.each_mut();
        GroupState { parts: parts.map(|part| part.get_mut(steps.clone()).unwrap_or_default()) }
    }

    /// Adds a series to sums or averages. Only the steps around a gap or an overflow take the general loop.
    fn add_to_sums(&mut self, op: AggregateOp, row: &[f64]) {
        let is_incremental = self.parts[2].iter().fold(false, |any, count| any | (*count < 0.0));
        if is_incremental {
            return self.add_steps::<true>(op, row);
        }
        let mut step = 0;
        while step < row.len() {
            let [sums, compensations, counts] = self.at(step..row.len()).parts;
            let done = add_finite(sums, compensations, &row[step..]);
            counts.iter_mut().take(done).for_each(|count| *count += 1.0);
            let general = step + done..row.len().min(step + done + GENERAL_STEPS);
            step = general.end;
            self.at(general.clone()).add_steps::<true>(op, &row[general]);
        }
    }

    fn merge_into_sums(&mut self, theirs: &[&[f64]]) {
        let Range { start: mut step, end } = self.copy_beyond(theirs);
        while step < end {
            let [sums, compensations, _] = self.at(step..end).parts;
            let done = add_finite(sums, compensations, &theirs[0][step..end]);
            for (ours, theirs) in compensations[..done].iter_mut().zip(&theirs[1][step..]) {
                *ours += theirs;
            }
            let general = step + done..end.min(step + done + GENERAL_STEPS);
            step = general.end;
            self.merge_steps(AggregateOp::Sum, theirs, general);
        }
    }

    fn merge_steps(&mut self, op: AggregateOp, state: &[&[f64]], steps: Range<usize>) {
        for step in steps.filter(|step| !is_absent(state[0][*step])) {
            let (ours, theirs) = (cell_of(&self.parts, step), cell_of(state, step));
            let merged = match op {
                _ if is_absent(ours[0]) => theirs,
                AggregateOp::Sum => {
                    let (sum, compensation) = merge_sums(ours, theirs);
                    [sum, compensation, 0.0]
                }
                AggregateOp::Avg => merge_averages(ours, theirs),
                _ => merge_deviations(ours, theirs),
            };
            for (part, merged) in self.parts[..state.len()].iter_mut().zip(merged) {
                part[step] = merged;
            }
        }
    }

    /// Sums that may overflow need a decision at each step.
    fn add_to_averages(&mut self, row: &[f64]) {
        let [sums, compensations, counts] = &mut self.parts;
        let parts = sums.iter_mut().zip(compensations.iter_mut()).zip(counts.iter_mut());
        for (((sum, compensation), count), value) in parts.zip(row) {
            if !is_absent(*value) {
                [*sum, *compensation, *count] =
                    add_to_average([*sum, *compensation, *count], *value);
            }
        }
    }

    /// Adds a series; unless `SPARSE`, neither it nor the state has an absent step.
    ///
    /// One loop for each operator, without branches inside, so that it becomes vector code.
    fn add_steps<const SPARSE: bool>(&mut self, op: AggregateOp, row: &[f64]) {
        match op {
            AggregateOp::Sum => self.two::<SPARSE>(row, -0.0, |[sum, compensation], value| {
                <[f64; 2]>::from(kahan::add(sum, compensation, value))
            }),
            AggregateOp::Avg => self.add_to_averages(row),
            AggregateOp::Count => self.one::<SPARSE>(row, 0.0, |count, _| count + 1.0),
            AggregateOp::Min => self.one::<SPARSE>(row, f64::NAN, less),
            AggregateOp::Max => self.one::<SPARSE>(row, f64::NAN, more),
            AggregateOp::Stddev | AggregateOp::Stdvar => {
                self.three::<SPARSE>(row, add_deviation);
            }
            // `group`; there is no state for any other.
            _ => self.one::<SPARSE>(row, 1.0, |_, _| 1.0),
        }
    }

    fn one<const SPARSE: bool>(&mut self, row: &[f64], empty: f64, add: impl Fn(f64, f64) -> f64) {
        for (first, value) in self.parts[0].iter_mut().zip(row) {
            let old = if SPARSE && is_absent(*first) { empty } else { *first };
            let new = add(old, *value);
            *first = if SPARSE && is_absent(*value) { *first } else { new };
        }
    }

    fn two<const SPARSE: bool>(
        &mut self,
        row: &[f64],
        empty: f64,
        add: impl Fn([f64; 2], f64) -> [f64; 2],
    ) {
        let [first, second, _] = &mut self.parts;
        for ((first, second), value) in first.iter_mut().zip(second.iter_mut()).zip(row) {
            let old = if SPARSE && is_absent(*first) { empty } else { *first };
            let new = add([old, *second], *value);
            let keeps = SPARSE && is_absent(*value);
            *first = if keeps { *first } else { new[0] };
            *second = if keeps { *second } else { new[1] };
        }
    }

    fn three<const SPARSE: bool>(&mut self, row: &[f64], add: impl Fn([f64; 3], f64) -> [f64; 3]) {
        let [first, second, third] = &mut self.parts;
        let parts = first.iter_mut().zip(second.iter_mut()).zip(third.iter_mut());
        for (((first, second), third), value) in parts.zip(row) {
            let old = if SPARSE && is_absent(*first) { 0.0 } else { *first };
            let new = add([old, *second, *third], *value);
            let keeps = SPARSE && is_absent(*value);
            *first = if keeps { *first } else { new[0] };
            *second = if keeps { *second } else { new[1] };
            *third = if keeps { *third } else { new[2] };
        }
    }
}

fn merge_sums(ours: [f64; STATE_PARTS_MAX], theirs: [f64; STATE_PARTS_MAX]) -> (f64, f64) {
    let (sum, compensation) = kahan::add(ours[0], ours[1], theirs[0]);
    (sum, if sum.is_infinite() { 0.0 } else { compensation + theirs[1] })
}

fn add_to_average(
    [sum, compensation, count]: [f64; STATE_PARTS_MAX],
    value: f64,
) -> [f64; STATE_PARTS_MAX] {
    if count == 0.0 {
        return [value, 0.0, 1.0];
    }
    let total = count.abs() + 1.0;
    let (mut mean, mut compensation) = (sum, compensation);
    if count > 0.0 {
        let (new_sum, new_compensation) = kahan::add(sum, compensation, value);
        if !new_sum.is_infinite() {
            return [new_sum, new_compensation, total];
        }
        mean /= count;
        compensation /= count;
    }
    let share = (total - 1.0) / total;
    let (mean, compensation) = kahan::add(share * mean, share * compensation, value / total);
    [mean, compensation, -total]
}

fn merge_averages(
    ours: [f64; STATE_PARTS_MAX],
    theirs: [f64; STATE_PARTS_MAX],
) -> [f64; STATE_PARTS_MAX] {
    let total = ours[2].abs() + theirs[2].abs();
    if ours[2] > 0.0 && theirs[2] > 0.0 {
        let (sum, compensation) = merge_sums(ours, theirs);
        if !sum.is_infinite() {
            return [sum, compensation, total];
        }
    }
    // Both as means, each with its share of the count.
    let weighted = |[sum, compensation, count]: [f64; STATE_PARTS_MAX]| {
        let (share, divisor) = (count.abs() / total, if count > 0.0 { count } else { 1.0 });
        (share * (sum / divisor), share * (compensation / divisor))
    };
    let ((mean, compensation), theirs) = (weighted(ours), weighted(theirs));
    let (mean, compensation) = kahan::add(mean, compensation, theirs.0);
    let compensation = if mean.is_infinite() { 0.0 } else { compensation + theirs.1 };
    [mean, compensation, -total]
}

/// Welford's method. The first value is its own mean, from which it has no distance; a distance
/// from something infinite or undefined is undefined.
fn add_deviation(
    [count, mean, squares]: [f64; STATE_PARTS_MAX],
    value: f64,
) -> [f64; STATE_PARTS_MAX] {
    let count = count + 1.0;
    let delta = value - mean;
    let is_first = count == 1.0;
    let mean = if is_first { value } else { mean + delta / count };
    let first_squares = if value.is_finite() { 0.0 } else { f64::NAN };
    let squares = if is_first { first_squares } else { squares + delta * (value - mean) };
    [count, mean, squares]
}

/// Chan's method for two sets.
fn merge_deviations(
    ours: [f64; STATE_PARTS_MAX],
    theirs: [f64; STATE_PARTS_MAX],
) -> [f64; STATE_PARTS_MAX] {
    let total = ours[0] + theirs[0];
    let delta = theirs[1] - ours[1];
    let mean = ours[1] + delta * (theirs[0] / total);
    [total, mean, ours[2] + theirs[2] + delta * delta * (ours[0] * (theirs[0] / total))]
}

fn less(min: f64, value: f64) -> f64 {
    if min > value || min.is_nan() { value } else { min }
}

fn more(max: f64, value: f64) -> f64 {
    if max < value || max.is_nan() { value } else { max }
}

fn cell_of<P: AsRef<[f64]>>(parts: &[P], step: usize) -> [f64; STATE_PARTS_MAX] {
    let part = |i: usize| parts.get(i).and_then(|part: &P| part.as_ref().get(step).copied());
    [0, 1, 2].map(|i| part(i).unwrap_or(0.0))
}
