//! `and`, `or` and `unless`: which steps of a series stay depends on whether there is a series
//! like it at that step in the other operand.

use std::sync::Arc;

use super::node::{RowNode, Rows};
use crate::ast::BinaryOp;
use crate::bind::SetTable;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Row, RowRef};
use crate::tile::{ABSENT, is_absent};

/// Joins two sets of series.
///
/// One operand decides (the right one of `and` and `unless`, the left one of `or`): of it only is
/// remembered at which steps a group has a value. Rows of the other operand wait for the end,
/// unless their group has no deciding series.
#[derive(Debug)]
pub(super) struct SetNode {
    op: BinaryOp,
    table: Arc<SetTable>,
    /// At which steps a group has a value in the deciding operand, one bit a step; empty before
    /// the first.
    present: Vec<Box<[u64]>>,
    waiting: Rows,
    /// The series that wait, in order of arrival.
    series: Vec<u32>,
    reserved_bytes: usize,
}

impl SetNode {
    pub(super) fn new(op: BinaryOp, table: Arc<SetTable>, steps: usize) -> Self {
        let waiting = if op == BinaryOp::Or { table.right.len() } else { table.left.len() };
        Self {
            op,
            present: vec![Box::default(); table.sides.len()],
            waiting: Rows::new(steps, waiting),
            series: vec![],
            reserved_bytes: 0,
            table,
        }
    }

    fn mark(
        &mut self,
        group: usize,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        if self.present[group].is_empty() {
            let words = row.cells.len().div_ceil(64);
            rt.reserve(words * size_of::<u64>())?;
            self.reserved_bytes += words * size_of::<u64>();
            self.present[group] = vec![0; words].into_boxed_slice();
        }
        let present = &mut self.present[group];
        for (word, cells) in present.iter_mut().zip(row.cells.chunks(64)) {
            let bits = cells.iter().enumerate();
            *word |= bits.fold(0, |bits, (i, cell)| bits | u64::from(!is_absent(*cell)) << i);
        }
        for at in row.histograms {
            present[at.step as usize / 64] |= 1 << (at.step % 64);
        }
        Ok(())
    }

    /// What a row of a series that others decide over becomes in the result.
    fn result(&self, series: u32) -> u32 {
        if self.op == BinaryOp::Or { series + series_index(self.table.left.len()) } else { series }
    }

    fn take_deciding(
        &mut self,
        series: u32,
        row: &Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let is_left = self.op == BinaryOp::Or;
        let groups = if is_left { &self.table.left } else { &self.table.right };
        let group = groups[series as usize] as usize;
        let sides = self.table.sides[group];
        if sides.has_left && sides.has_right {
            self.mark(group, row.as_ref(), rt)?;
        }
        Ok(is_left.then_some(series))
    }

    fn take_decided(
        &mut self,
        series: u32,
        row: &Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let groups = if self.op == BinaryOp::Or { &self.table.right } else { &self.table.left };
        let sides = self.table.sides[groups[series as usize] as usize];
        if sides.has_left && sides.has_right {
            self.waiting.insert(series, row.as_ref(), rt)?;
            self.series.push(series);
            return Ok(None);
        }
        Ok((self.op != BinaryOp::And).then(|| self.result(series)))
    }
}

impl RowNode for SetNode {
    fn take(
        &mut self,
        operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let is_deciding = (operand == 0) == (self.op == BinaryOp::Or);
        if is_deciding {
            self.take_deciding(series, row, rt)
        } else {
            self.take_decided(series, row, rt)
        }
    }

    fn close(&mut self, _rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        Ok(self.series.len())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let series = self.series[k];
        let Some(kept) = self.waiting.get(series) else { return Ok(None) };
        row.copy_from(kept);
        let groups = if self.op == BinaryOp::Or { &self.table.right } else { &self.table.left };
        let present = &self.present[groups[series as usize] as usize];
        let stays_with = self.op == BinaryOp::And;
        let stays = |step: usize| {
            let is_present =
                present.get(step / 64).is_some_and(|word| word >> (step % 64) & 1 != 0);
            is_present == stays_with
        };
        for (step, cell) in row.cells.iter_mut().enumerate() {
            *cell = if stays(step) { *cell } else { ABSENT };
        }
        row.histograms.retain(|at| stays(at.step as usize));
        Ok(row.has_value().then(|| self.result(series)))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.waiting.release(rt);
        rt.release(std::mem::take(&mut self.reserved_bytes));
    }
}
