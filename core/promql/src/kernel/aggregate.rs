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

use arrow_array::RecordBatch;
use model::FailureKind;
use smallvec::SmallVec;

use crate::ast::AggregateOp;
use crate::kept::{Charge, Trimmed};
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::RowRef;
use crate::tile::{
    ABSENT, EMPTY_PARTS, STATE_PARTS_MAX, TileBuilder, TileView, count_present, has_absent,
    is_absent,
};
use state::{GroupState, starts_as_row};
use totals::Totals;

mod histograms;
mod state;
mod totals;

pub use histograms::AggregateAnnotations;

/// The states of all groups of one aggregation.
///
/// A group gets its cells with its first series, and only for the steps at which its series have values. They are freed
/// when its state or result is passed on.
#[derive(Debug)]
pub struct GroupStates {
    op: AggregateOp,
    steps: usize,
    parts: &'static [&'static str],
    /// For each group that has a series, its position in `states`.
    places: Vec<Option<u32>>,
    /// The states in the order of their first series.
    states: Vec<KeptState>,
    totals: Totals,
    charge: Charge,
}

/// The columns of one state, which have the same steps.
type StateParts<'a> = SmallVec<&'a [f64], STATE_PARTS_MAX>;

/// The numbers of one group's state.
#[derive(Debug)]
struct KeptState {
    group: usize,
    /// The number of steps that have a value.
    samples: usize,
    parts: Trimmed<f64>,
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
    /// Empty states, which are charged to the query until [`GroupStates::release`].
    ///
    /// # Errors
    /// When `op` has no state that merges, or the query's memory limit would be exceeded.
    pub fn reserve(
        op: AggregateOp,
        groups: usize,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let parts = state_parts(op)?;
        let mut charge = Charge::default();
        charge.add_bytes(groups * (size_of::<Option<u32>>() + size_of::<KeptState>()), rt)?;
        let places = vec![None; groups];
        let states = Vec::with_capacity(groups);
        Ok(Self { op, steps, parts, places, states, totals: Totals::new(groups, steps), charge })
    }

    /// Appends this many groups without a state.
    ///
    /// # Errors
    /// When the query has no memory for them.
    pub fn add_groups(&mut self, groups: usize, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
        self.charge.add_bytes(groups * (size_of::<Option<u32>>() + size_of::<KeptState>()), rt)?;
        self.places.resize(self.places.len() + groups, None);
        self.states.reserve(self.places.len() - self.states.len());
        self.totals.set_group_count(self.places.len());
        Ok(())
    }

    /// Frees all states.
    pub fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.places = vec![];
        self.states = vec![];
        self.totals.release(rt);
        self.charge.release(rt);
    }

    /// The number of groups.
    #[must_use]
    pub fn groups(&self) -> usize {
        self.places.len()
    }

    /// Whether a group has a state that was not passed on yet.
    #[must_use]
    pub fn has_series(&self, group: usize) -> bool {
        self.places[group].is_some()
    }

    /// The first step and the parts of a group's state; `None` when it has no series.
    pub(super) fn state(&self, group: usize) -> Option<(usize, StateParts<'_>)> {
        let kept = &self.states[self.places[group]? as usize].parts;
        Some((kept.steps().start, (0..self.parts.len()).map(|part| kept.column(part)).collect()))
    }

    /// Gives a group cells at `steps`, and returns the position of its state.
    #[inline]
    fn cover(
        &mut self,
        group: usize,
        steps: Range<usize>,
        rt: &dyn OperatorRuntime,
    ) -> Result<usize, OpError> {
        let place = *self.places[group].get_or_insert_with(|| {
            self.states.push(KeptState { group, samples: 0, parts: Trimmed::default() });
            series_index(self.states.len() - 1)
        }) as usize;
        let empty = &EMPTY_PARTS[..self.parts.len()];
        self.states[place].parts.cover(steps, self.steps, empty, &mut self.charge, rt)?;
        Ok(place)
    }

    /// The state of a group at the steps of `row`. Counts the values that it gains when `row` is added.
    #[inline]
    fn state_for(
        &mut self,
        group: usize,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<GroupState<'_>, OpError> {
        let place = self.cover(group, row.steps(), rt)?;
        let state = &mut self.states[place];
        let is_full = state.samples == state.parts.steps().len();
        let parts = state.parts.columns_mut(row.steps());
        if !is_full && has_absent(parts[0]) {
            let pairs = parts[0].iter().zip(row.cells);
            let gained = pairs.filter(|(old, new)| is_absent(**old) && !is_absent(**new)).count();
            self.charge.add_samples(gained, rt)?;
            state.samples += gained;
        }
        Ok(GroupState { parts })
    }

    /// Starts the state of a group at step `first`. The first parts are `known`; the others are zero.
    fn insert(
        &mut self,
        group: usize,
        first: usize,
        known: &[&[f64]],
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let samples = count_present(known[0]);
        self.charge.add_samples(samples, rt)?;
        let parts = Trimmed::copied(first, known, self.parts.len(), &mut self.charge, rt)?;
        self.places[group] = Some(series_index(self.states.len()));
        self.states.push(KeptState { group, samples, parts });
        Ok(())
    }

    /// Frees the state of a group.
    fn remove(&mut self, group: usize, rt: &dyn OperatorRuntime) {
        let Some(place) = self.places[group].take() else { return };
        let state = &mut self.states[place as usize];
        self.charge.remove_samples(state.samples, rt);
        self.charge.remove_bytes(std::mem::take(&mut state.parts).bytes(), rt);
        self.totals.remove(group, rt);
    }

    /// Adds the numbers of one series to a group.
    ///
    /// # Errors
    /// When a limit of the query would be exceeded.
    pub fn add(
        &mut self,
        group: usize,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let op = self.op;
        let row = row.trimmed();
        if !self.has_series(group) && starts_as_row(op) {
            return self.insert(group, row.first, &[row.cells], rt);
        }
        self.state_for(group, row, rt)?.add(op, row.cells);
        Ok(())
    }

    /// Merges the state of a group from another partition, which begins at step `first`.
    pub(super) fn merge(
        &mut self,
        group: usize,
        first: usize,
        state: &[&[f64]],
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        self.check_parts(state)?;
        if !self.has_series(group) {
            return self.insert(group, first, state, rt);
        }
        let op = self.op;
        self.state_for(group, RowRef::of_numbers(first, state[0]), rt)?.merge(op, state);
        Ok(())
    }

    fn check_parts(&self, state: &[&[f64]]) -> Result<(), OpError> {
        let (op, got, expected) = (self.op.as_str(), state.len(), self.parts.len());
        if got == expected {
            return Ok(());
        }
        let message = format!("state of {op} has {got} parts instead of {expected}");
        Err(OpError::new(FailureKind::Internal, "err-varve-malformed-tile", message))
    }

    /// Merges row `i` of a state tile into a group.
    ///
    /// # Errors
    /// When the tile is malformed, or the query's memory limit would be exceeded.
    pub fn merge_row(
        &mut self,
        group: usize,
        tile: &TileView<'_>,
        i: usize,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        self.merge(group, tile.numbers(i).first, &tile.parts(i), rt)?;
        if tile.has_histograms() {
            self.merge_histograms(group, tile, i, annotations, rt)?;
        }
        Ok(())
    }

    /// Writes the numbers of a group's result.
    pub(super) fn finish(&self, group: usize, row: &mut [f64]) {
        match self.state(group) {
            Some((first, parts)) => state::finish(self.op, first, &parts, row),
            None => row.fill(ABSENT),
        }
    }

    /// Writes the results of row `i` of `tile`, which has no histograms, and needs no merging.
    pub(crate) fn finish_alone(
        &self,
        tile: &TileView<'_>,
        i: usize,
        row: &mut [f64],
    ) -> Result<(), OpError> {
        let parts = tile.parts(i);
        self.check_parts(&parts)?;
        state::finish(self.op, tile.numbers(i).first, &parts, row);
        Ok(())
    }

    /// Moves the state of a group, if it has one, to a row of a state tile.
    pub fn move_to(&mut self, group: usize, builder: &mut TileBuilder, rt: &dyn OperatorRuntime) {
        if let Some((first, parts)) = self.state(group) {
            builder.push_parts(series_index(group), first, &parts);
            self.totals.push_to(group, builder);
        }
        self.remove(group, rt);
    }

    /// Sends the groups that have series as state tiles, and frees them.
    pub(crate) fn send(
        mut self,
        rt: &dyn OperatorRuntime,
        mut out: impl FnMut(RecordBatch) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        let mut builder = TileBuilder::new(self.steps, self.parts).expecting(self.states.len());
        // The order of the rows decides the rounding of a sum over them, so it must not change between versions.
        let mut groups: Vec<usize> = self.states.iter().map(|state| state.group).collect();
        if !self.totals.is_empty() {
            groups.sort_unstable();
        }
        for group in groups {
            if builder.is_full() {
                out(builder.take()?)?;
            }
            self.move_to(group, &mut builder, rt);
        }
        self.release(rt);
        if builder.is_empty() { Ok(()) } else { out(builder.take()?) }
    }
}

#[cfg(test)]
mod tests;
