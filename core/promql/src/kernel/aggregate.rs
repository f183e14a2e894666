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

use arrow_array::RecordBatch;
use model::FailureKind;
use smallvec::SmallVec;

use crate::ast::AggregateOp;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::tile::{ABSENT, STATE_PARTS_MAX, TileBuilder, TileView, rows_per_tile};
use histograms::Totals;
use state::{GroupState, starts_as_row};

mod histograms;
mod state;

pub use histograms::AggregateAnnotations;

/// States of all groups of one aggregation, at all steps.
///
/// A group gets its cells with its first series, so they are still in the CPU's cache when they are computed. They are in
/// blocks of the size of a tile: the allocator reuses those, and they are sent without a copy.
#[derive(Debug)]
pub struct GroupStates {
    op: AggregateOp,
    steps: usize,
    parts: &'static [&'static str],
    /// For each group that has a series, where its state is.
    places: Vec<Option<StateLocation>>,
    blocks: Vec<StateBlock>,
    /// The rows of a full block.
    block_rows: usize,
    totals: Totals,
}

#[derive(Debug, Clone, Copy)]
struct StateLocation {
    block: u32,
    row: u32,
}

/// The columns of a state tile; parts that the operator does not have are empty.
#[derive(Debug, Default)]
struct StateBlock {
    groups: Vec<u32>,
    parts: [Vec<f64>; STATE_PARTS_MAX],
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
        rt.reserve(state_bytes(state_parts(op)?.len(), groups, steps))?;
        Self::new(op, groups, steps)
    }

    /// Empty states that nobody is charged for.
    ///
    /// # Errors
    /// When `op` has no state that merges.
    pub fn new(op: AggregateOp, groups: usize, steps: usize) -> Result<Self, OpError> {
        let (parts, places) = (state_parts(op)?, vec![None; groups]);
        let (block_rows, totals) = (rows_per_tile(steps), Totals::new(groups));
        Ok(Self { op, steps, parts, places, blocks: vec![], block_rows, totals })
    }

    /// The number of groups.
    #[must_use]
    pub fn groups(&self) -> usize {
        self.places.len()
    }

    /// What was charged for these states.
    #[must_use]
    pub fn bytes(&self) -> usize {
        state_bytes(self.parts.len(), self.groups(), self.steps) + self.totals.reserved_bytes
    }

    /// Whether a series or a state has been added to a group.
    pub(crate) fn has_series(&self, group: usize) -> bool {
        self.places[group].is_some()
    }

    /// The state of a group to be sent on; `None` when it has no series.
    #[must_use]
    pub fn state(&self, group: usize) -> Option<SmallVec<[&[f64]; STATE_PARTS_MAX]>> {
        let StateLocation { block, row } = self.places[group]?;
        let parts = &self.blocks[block as usize].parts[..self.parts.len()];
        Some(parts.iter().map(|part| &part[row as usize * self.steps..][..self.steps]).collect())
    }

    /// The state of a group, which is empty if it has had no series.
    #[inline]
    fn state_mut(&mut self, group: usize) -> GroupState<'_> {
        let place = self.places[group].unwrap_or_else(|| self.insert(group, &[]));
        place.state_in(&mut self.blocks, self.steps)
    }

    /// Gives a group its cells. The first parts are `known`; the others are those of an empty state.
    fn insert(&mut self, group: usize, known: &[&[f64]]) -> StateLocation {
        let (parts, steps) = (self.parts.len(), self.steps);
        if self.blocks.last().is_none_or(|block| block.groups.len() == self.block_rows) {
            let rows = self.block_rows.min(self.groups() - self.blocks.len() * self.block_rows);
            let mut block = StateBlock { groups: Vec::with_capacity(rows), ..Default::default() };
            block.parts[..parts].iter_mut().for_each(|part| part.reserve_exact(rows * steps));
            self.blocks.push(block);
        }
        let last = self.blocks.len() - 1;
        let block = &mut self.blocks[last];
        let row = series_index(block.groups.len());
        block.groups.push(series_index(group));
        for (i, part) in block.parts[..parts].iter_mut().enumerate() {
            match known.get(i) {
                Some(cells) => part.extend_from_slice(&cells[..steps]),
                None => part.resize(part.len() + steps, if i == 0 { ABSENT } else { 0.0 }),
            }
        }
        *self.places[group].insert(StateLocation { block: series_index(last), row })
    }

    /// Adds one series to a group.
    pub fn add(&mut self, group: usize, row: &[f64]) {
        let op = self.op;
        if !self.has_series(group) && starts_as_row(op) {
            self.insert(group, &[row]);
        } else {
            self.state_mut(group).add(op, row);
        }
    }

    /// Merges the state of a group from another partition.
    ///
    /// # Errors
    /// When the number of parts is not the operator's.
    pub fn merge(&mut self, group: usize, state: &[&[f64]]) -> Result<(), OpError> {
        self.check_parts(state)?;
        let op = self.op;
        if self.has_series(group) {
            self.state_mut(group).merge(op, state);
        } else {
            self.insert(group, state);
        }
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
        self.merge(group, &tile.parts(i))?;
        if tile.has_histograms() {
            self.merge_histograms(group, tile, i, annotations, rt)?;
        }
        Ok(())
    }

    /// Writes the results of a group.
    pub fn finish(&self, group: usize, row: &mut [f64]) {
        match self.state(group) {
            Some(parts) => state::finish(self.op, &parts, row),
            None => row.fill(ABSENT),
        }
    }

    /// Writes the results of a state without histograms into which no other one has to be merged.
    pub(crate) fn finish_alone(&self, parts: &[&[f64]], row: &mut [f64]) -> Result<(), OpError> {
        self.check_parts(parts)?;
        state::finish(self.op, parts, row);
        Ok(())
    }

    /// Sends the groups that have series as state tiles.
    pub(crate) fn send(
        self,
        mut out: impl FnMut(RecordBatch) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        let mut builder = TileBuilder::new(self.steps, self.parts);
        if self.totals.is_empty() {
            let mut blocks = self.blocks.into_iter();
            return blocks.try_for_each(|it| out(builder.take_columns(it.groups, it.parts)?));
        }
        // Histograms fill a tile with fewer rows than a block has.
        for group in 0..self.groups() {
            let Some(state) = self.state(group) else { continue };
            if builder.is_full() {
                out(builder.take()?)?;
            }
            self.histograms(group, builder.push_parts(series_index(group), &state));
            self.totals.push_matrix(group, &mut builder);
        }
        if builder.is_empty() { Ok(()) } else { out(builder.take()?) }
    }
}

impl StateLocation {
    #[inline]
    fn state_in(self, blocks: &mut [StateBlock], steps: usize) -> GroupState<'_> {
        let start = self.row as usize * steps;
        let parts = blocks[self.block as usize].parts.each_mut();
        GroupState { parts: parts.map(|it| it.get_mut(start..start + steps).unwrap_or_default()) }
    }
}

const fn state_bytes(parts: usize, groups: usize, steps: usize) -> usize {
    parts * groups * steps * size_of::<f64>()
}

#[cfg(test)]
mod tests;
