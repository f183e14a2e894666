//! Aggregations over series (`promql/engine.go`: `aggregation`), as states that merge.
//!
//! | operator         | parts of the state                                              |
//! |------------------|-----------------------------------------------------------------|
//! | sum              | sum, compensation                                               |
//! | avg              | sum, compensation, count; negative count: the sum is a mean     |
//! | count            | count                                                           |
//! | min, max, group  | value                                                           |
//! | stddev, stdvar   | count, mean, squares (Σ of squared distances from the mean)     |
//!
//! Sums and averages of native histograms stand beside: a sum and its compensation, with the count
//! of an average in the part for it. A step with both numbers and histograms has no result.
//!
//! The first part of a step without numbers is absent. Prometheus' average switches to an
//! incremental mean where the sum would overflow; so does ours, and the sign of the count tells.

use std::ops::Range;

use model::{FailureKind, kahan};
use smallvec::SmallVec;

use super::lanes::{LANES, add_finite};
use crate::ast::AggregateOp;
use crate::op::{OpError, OperatorRuntime};
use crate::tile::{ABSENT, STATE_PARTS_MAX, TileView, has_absent, is_absent};
use histograms::Totals;

mod histograms;

pub use histograms::AggregateAnnotations;

/// Steps that the general loop takes where the one for finite sums has stopped.
const GENERAL_STEPS: usize = 2 * LANES;

/// States of all groups of one aggregation, at all steps.
#[derive(Debug)]
pub struct GroupStates {
    op: AggregateOp,
    steps: usize,
    groups: Vec<Filling>,
    /// Each part has `groups × steps` cells.
    parts: SmallVec<[Vec<f64>; STATE_PARTS_MAX]>,
    totals: Totals,
}

/// How much of a group is known; decides which loop runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Filling {
    /// No series yet.
    Empty,
    /// Some steps may be absent.
    Mixed,
    /// Every step has a value. Not tracked for sums and averages.
    Full,
}

/// The names of the parts of a state, which are the columns of its tiles.
///
/// # Errors
/// When `op` has no state that merges.
pub fn state_parts(op: AggregateOp) -> Result<&'static [&'static str], OpError> {
    match op {
        AggregateOp::Sum => Ok(&["sum", "compensation"]),
        AggregateOp::Avg => Ok(&["sum", "compensation", "count"]),
        AggregateOp::Count => Ok(&["count"]),
        AggregateOp::Min | AggregateOp::Max | AggregateOp::Group => Ok(&["value"]),
        AggregateOp::Stddev | AggregateOp::Stdvar => Ok(&["count", "mean", "squares"]),
        AggregateOp::Topk
        | AggregateOp::Bottomk
        | AggregateOp::CountValues
        | AggregateOp::Quantile
        | AggregateOp::Limitk
        | AggregateOp::LimitRatio => Err(OpError::new(
            FailureKind::Invalid,
            "err-varve-unsupported-aggregation",
            format!("aggregation operator \"{}\" is not supported yet", op.as_str()),
        )),
    }
}

impl GroupStates {
    /// Empty states, charged to the query; whoever owns them releases [`GroupStates::bytes`].
    ///
    /// # Errors
    /// When `op` has no state that merges, or the query's memory limit would be exceeded.
    pub fn reserve(
        op: AggregateOp,
        groups: usize,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let parts = state_parts(op)?.len();
        rt.reserve(state_bytes(parts, groups, steps))?;
        Ok(Self::with_parts(op, parts, groups, steps))
    }

    /// Empty states that nobody is charged for.
    ///
    /// # Errors
    /// When `op` has no state that merges.
    pub fn new(op: AggregateOp, groups: usize, steps: usize) -> Result<Self, OpError> {
        Ok(Self::with_parts(op, state_parts(op)?.len(), groups, steps))
    }

    fn with_parts(op: AggregateOp, parts: usize, groups: usize, steps: usize) -> Self {
        let initial = |part| if part == 0 { ABSENT } else { 0.0 };
        let parts = (0..parts).map(|part| vec![initial(part); groups * steps]).collect();
        let totals = Totals::new(groups);
        Self { op, steps, groups: vec![Filling::Empty; groups], parts, totals }
    }

    /// The number of groups.
    #[must_use]
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// What was charged for these states.
    #[must_use]
    pub fn bytes(&self) -> usize {
        state_bytes(self.parts.len(), self.groups(), self.steps) + self.totals.reserved_bytes
    }

    /// The state of a group to be sent on; `None` when it has no series.
    #[must_use]
    pub fn state(&self, group: usize) -> Option<SmallVec<[&[f64]; STATE_PARTS_MAX]>> {
        let cells = group * self.steps..(group + 1) * self.steps;
        (self.groups[group] != Filling::Empty)
            .then(|| self.parts.iter().map(|part| &part[cells.clone()]).collect())
    }

    /// Adds one series to a group.
    pub fn add(&mut self, group: usize, row: &[f64]) {
        let cells = group * self.steps..(group + 1) * self.steps;
        let mut parts = self.parts.iter_mut().map(|part| &mut part[cells.clone()]);
        let mut state =
            GroupState { parts: [(); STATE_PARTS_MAX].map(|()| parts.next().unwrap_or_default()) };
        let filling = &mut self.groups[group];
        if matches!(self.op, AggregateOp::Sum | AggregateOp::Avg) {
            match std::mem::replace(filling, Filling::Mixed) {
                Filling::Mixed if row.len() >= LANES => state.add_to_sums(self.op, row),
                _ => state.add::<true>(self.op, row),
            }
            return;
        }
        let (is_dense, was_full) = (!has_absent(row), *filling == Filling::Full);
        if is_dense && was_full {
            return state.add::<false>(self.op, row);
        }
        state.add::<true>(self.op, row);
        *filling = if is_dense || was_full { Filling::Full } else { Filling::Mixed };
    }

    /// Merges the state of a group from another partition.
    ///
    /// # Errors
    /// When the number of parts is not the operator's.
    pub fn merge(&mut self, group: usize, state: &[&[f64]]) -> Result<(), OpError> {
        if state.len() != self.parts.len() {
            let message = format!(
                "state of {} has {} parts instead of {}",
                self.op.as_str(),
                state.len(),
                self.parts.len()
            );
            return Err(OpError::new(FailureKind::Internal, "err-varve-malformed-tile", message));
        }
        let filling = std::mem::replace(&mut self.groups[group], Filling::Mixed);
        if filling == Filling::Empty {
            let cells = group * self.steps..(group + 1) * self.steps;
            for (part, theirs) in self.parts.iter_mut().zip(state) {
                part[cells.clone()].copy_from_slice(theirs);
            }
            return Ok(());
        }
        let mut step = 0;
        while step < self.steps {
            if let (AggregateOp::Sum, [sums, compensations]) = (self.op, &mut self.parts[..]) {
                let cells = group * self.steps + step..(group + 1) * self.steps;
                let compensations = &mut compensations[cells.clone()];
                let done = add_finite(&mut sums[cells], compensations, &state[0][step..]);
                for (ours, theirs) in compensations[..done].iter_mut().zip(&state[1][step..]) {
                    *ours += theirs;
                }
                step += done;
            }
            let end = self.steps.min(step + GENERAL_STEPS);
            self.merge_steps(group, state, step..end);
            step = end;
        }
        Ok(())
    }

    /// Merges the rows of a state tile into the groups that `group_of` names.
    pub(crate) fn merge_tile(
        &mut self,
        group_of: &[u32],
        tile: &TileView<'_>,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let mut histograms = vec![];
        for (i, group) in tile.series().iter().enumerate() {
            let (group, parts) = (group_of[*group as usize] as usize, tile.parts(i));
            self.merge(group, &parts)?;
            histograms.clear();
            tile.histograms(i, &mut histograms)?;
            if !histograms.is_empty() {
                self.merge_histograms(group, &parts, &histograms, annotations, rt)?;
            }
        }
        Ok(())
    }

    fn merge_steps(&mut self, group: usize, state: &[&[f64]], steps: Range<usize>) {
        for step in steps {
            if is_absent(state[0][step]) {
                continue;
            }
            let at = group * self.steps + step;
            let theirs = cell_of(state, step);
            let merged = if is_absent(self.parts[0][at]) {
                theirs
            } else {
                merge_cells(self.op, cell_of(&self.parts, at), theirs)
            };
            for (part, merged) in self.parts.iter_mut().zip(merged) {
                part[at] = merged;
            }
        }
    }

    /// Writes the results of a group.
    pub fn finish(&self, group: usize, row: &mut [f64]) {
        let Some(state) = self.state(group) else { return row.fill(ABSENT) };
        let state = state.as_slice();
        for (step, cell) in row.iter_mut().enumerate() {
            let [first, second, third] = cell_of(state, step);
            *cell = match self.op {
                _ if is_absent(first) => ABSENT,
                AggregateOp::Sum => first + second,
                AggregateOp::Avg if third < 0.0 => first + second,
                AggregateOp::Avg => first / third + second / third,
                AggregateOp::Stdvar => third / first,
                AggregateOp::Stddev => (third / first).sqrt(),
                _ => first,
            };
        }
    }
}

/// The parts of one group's state; parts that the operator does not have are empty.
struct GroupState<'a> {
    parts: [&'a mut [f64]; STATE_PARTS_MAX],
}

impl GroupState<'_> {
    /// Adds a series to sums or averages. Only the steps around a gap or an overflow take the general loop.
    fn add_to_sums(&mut self, op: AggregateOp, row: &[f64]) {
        let is_incremental = self.parts[2].iter().fold(false, |any, count| any | (*count < 0.0));
        if is_incremental {
            return self.add::<true>(op, row);
        }
        let mut step = 0;
        while step < row.len() {
            let [sums, compensations, counts] = self.since(step).parts;
            let done = add_finite(sums, compensations, &row[step..]);
            counts.iter_mut().take(done).for_each(|count| *count += 1.0);
            let general = step + done..row.len().min(step + done + GENERAL_STEPS);
            step = general.end;
            self.since(general.start).add::<true>(op, &row[general]);
        }
    }

    /// The state from `step` on.
    fn since(&mut self, step: usize) -> GroupState<'_> {
        let parts = self.parts.each_mut().map(|part| part.get_mut(step..).unwrap_or_default());
        GroupState { parts }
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
    fn add<const SPARSE: bool>(&mut self, op: AggregateOp, row: &[f64]) {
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

fn merge_cells(
    op: AggregateOp,
    ours: [f64; STATE_PARTS_MAX],
    theirs: [f64; STATE_PARTS_MAX],
) -> [f64; STATE_PARTS_MAX] {
    match op {
        AggregateOp::Sum => {
            let (sum, compensation) = merge_sums(ours, theirs);
            [sum, compensation, 0.0]
        }
        AggregateOp::Avg => merge_averages(ours, theirs),
        AggregateOp::Count => [ours[0] + theirs[0], 0.0, 0.0],
        AggregateOp::Stddev | AggregateOp::Stdvar => merge_deviations(ours, theirs),
        AggregateOp::Min => [less(ours[0], theirs[0]), 0.0, 0.0],
        AggregateOp::Max => [more(ours[0], theirs[0]), 0.0, 0.0],
        _ => ours,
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

fn cell_of<P: AsRef<[f64]>>(parts: &[P], at: usize) -> [f64; STATE_PARTS_MAX] {
    let part = |i: usize| parts.get(i).map_or(0.0, |part: &P| part.as_ref()[at]);
    [part(0), part(1), part(2)]
}

const fn state_bytes(parts: usize, groups: usize, steps: usize) -> usize {
    parts * groups * steps * size_of::<f64>()
}

#[cfg(test)]
mod tests;
