//! The leaf of a fragment with a partial aggregate: merges the states of all partitions into a row for each group.
//!
//! A group that only one partition has needs no merging, so its row goes on as soon as its tile arrives. That is nearly every
//! group if the aggregation keeps most labels. The other groups follow at the end, in the order of their numbers.

use crate::ast::{AggregateOp, Span};
use crate::kernel::aggregate::{AggregateAnnotations, GroupStates};
use crate::op::{OpError, OperatorRuntime};
use crate::row::Row;
use crate::tile::{ABSENT, TileView};

/// The states of a fragment's groups, of all partitions together.
#[derive(Debug)]
pub(super) struct MergedGroups {
    states: GroupStates,
    steps: usize,
    /// For each group, how many partitions have it, up to 255.
    partitions: Vec<u8>,
    op: AggregateOp,
    /// Where the operand stands.
    span: Span,
    annotations: AggregateAnnotations,
}

impl MergedGroups {
    /// For `groups` groups with `steps` steps. For each partition, `of` has the numbers of its groups among these.
    ///
    /// # Errors
    /// When the states do not fit the query's memory limit.
    pub(super) fn new(
        (op, span): (AggregateOp, Span),
        metric: &str,
        (groups, steps): (usize, usize),
        of: &[Vec<u32>],
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let states = GroupStates::reserve(op, groups, steps, rt)?;
        let mut partitions = vec![0_u8; groups];
        for group in of.iter().flatten() {
            partitions[*group as usize] = partitions[*group as usize].saturating_add(1);
        }
        let annotations = AggregateAnnotations::of_metric(metric);
        Ok(Self { states, steps, partitions, op, span, annotations })
    }

    /// Takes row `i` of `tile`, which is a state of `group`. Returns whether `row` now has the group's result, with a value.
    ///
    /// # Errors
    /// When the tile is malformed, or the query's memory limit would be exceeded.
    pub(super) fn take(
        &mut self,
        group: usize,
        tile: &TileView<'_>,
        i: usize,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<bool, OpError> {
        // One step is not worth it, and `sort` then shows equal values in the order of their groups.
        if self.partitions[group] > 1 || self.steps == 1 || tile.has_histograms() {
            self.states.merge_row(group, tile, i, &mut self.annotations, rt)?;
            return Ok(false);
        }
        row.cells.resize(self.steps, ABSENT);
        row.histograms.clear();
        self.states.finish_alone(tile, i, &mut row.cells)?;
        Ok(row.has_value())
    }

    /// The number of groups.
    pub(super) fn groups(&self) -> usize {
        self.states.groups()
    }

    /// After the last tile: returns whether `row` now has the result of `group`, with a value. It has not for a group that
    /// has gone on already.
    pub(super) fn emit(&mut self, group: usize, row: &mut Row, rt: &dyn OperatorRuntime) -> bool {
        if !self.states.has_series(group) {
            return false;
        }
        row.cells.resize(self.steps, ABSENT);
        self.states.finish_row(group, row.as_mut(), &mut self.annotations, rt);
        row.has_value()
    }

    /// Gives the annotations to `rt`, and gives back what was charged.
    pub(super) fn release(mut self, rt: &dyn OperatorRuntime) {
        self.annotations.annotate(self.op, self.span, rt);
        self.states.release(rt);
    }
}
