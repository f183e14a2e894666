//! `and`, `or` and `unless`: which steps of a series stay depends on whether there is a series
//! like it at that step in the other operand.

use std::sync::Arc;

use super::node::RowNode;
use crate::ast::BinaryOp;
use crate::bind::SetTable;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Row, RowRef};
use crate::tile::{ABSENT, is_absent};

/// Joins two sets of series.
///
/// One operand decides (the right one of `and` and `unless`, the left one of `or`), and [comes first](super::order). Only
/// the steps at which each group has a value are remembered of it. So no row is buffered.
#[derive(Debug)]
pub(super) struct SetNode {
    op: BinaryOp,
    table: Arc<SetTable>,
    /// At which steps each group has a value in the deciding operand, one bit a step.
    present: Vec<u64>,
    /// The words of one group.
    words: usize,
}

impl SetNode {
    /// # Errors
    /// When the state does not fit the query's memory limit.
    pub(super) fn new(
        op: BinaryOp,
        table: Arc<SetTable>,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let words = steps.div_ceil(64);
        rt.reserve(table.sides.len() * words * size_of::<u64>())?;
        Ok(Self { op, present: vec![0; table.sides.len() * words], words, table })
    }
}

impl RowNode for SetNode {
    fn take(
        &mut self,
        operand: usize,
        series: u32,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let (groups, offset) = match operand {
            0 => (&self.table.left, 0),
            _ => (&self.table.right, series_index(self.table.left.len())),
        };
        let group = groups[series as usize] as usize;
        let sides = self.table.sides[group];
        let is_shared = sides.has_left && sides.has_right;
        let present = &mut self.present[group * self.words..][..self.words];
        let is_deciding = (operand == 0) == (self.op == BinaryOp::Or);
        let passes = match (is_deciding, is_shared) {
            (true, true) => {
                mark(present, row.as_ref());
                self.op == BinaryOp::Or
            }
            (true, false) => self.op == BinaryOp::Or,
            (false, true) => {
                retain(row, present, self.op == BinaryOp::And);
                row.has_value()
            }
            (false, false) => self.op != BinaryOp::And,
        };
        Ok(passes.then_some(offset + series))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        rt.release(std::mem::take(&mut self.present).len() * size_of::<u64>());
    }
}

/// Sets the bits of the steps at which `row` has a value.
fn mark(present: &mut [u64], row: RowRef<'_>) {
    for (word, cells) in present.iter_mut().zip(row.cells.chunks(64)) {
        let bits = cells.iter().enumerate();
        *word |= bits.fold(0, |bits, (i, cell)| bits | u64::from(!is_absent(*cell)) << i);
    }
    for at in row.histograms {
        present[at.step as usize / 64] |= 1 << (at.step % 64);
    }
}

/// Keeps the values of `row` at the steps whose bits are set, or else at all others.
fn retain(row: &mut Row, present: &[u64], keeps_present: bool) {
    let kept = |word: u64| if keeps_present { word } else { !word };
    for (word, cells) in present.iter().zip(row.cells.chunks_mut(64)) {
        match kept(*word) {
            u64::MAX => {}
            0 => cells.fill(ABSENT),
            bits => {
                for (i, cell) in cells.iter_mut().enumerate() {
                    *cell = if bits >> i & 1 == 0 { ABSENT } else { *cell };
                }
            }
        }
    }
    row.histograms.retain(|at| kept(present[at.step as usize / 64]) >> (at.step % 64) & 1 != 0);
}
