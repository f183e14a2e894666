//! `absent(…)`: one series at the steps at which there is none.

use super::node::RowNode;
use crate::op::{OpError, OperatorRuntime};
use crate::row::Row;
use crate::tile::ABSENT;

/// Remembers at which steps any series has a value.
#[derive(Debug)]
pub(super) struct AbsentNode {
    /// One a step.
    pub(super) has_value: Vec<bool>,
}

impl RowNode for AbsentNode {
    fn take(
        &mut self,
        _operand: usize,
        _series: u32,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        row.as_ref().trimmed().value_steps().for_each(|step| self.has_value[step] = true);
        Ok(None)
    }

    fn close(&mut self, _rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        Ok(usize::from(self.has_value.contains(&false)))
    }

    fn emit(
        &mut self,
        _k: usize,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        row.histograms.clear();
        for (cell, has_value) in row.cells.iter_mut().zip(&self.has_value) {
            *cell = if *has_value { ABSENT } else { 1.0 };
        }
        Ok(Some(0))
    }
}
