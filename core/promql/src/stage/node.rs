//! The interface of the final stage's operators.

use crate::fragment::MapStep;
use crate::kernel::map::map_row;
use crate::op::{OpError, OperatorRuntime};
use crate::row::Row;

/// An operator that gets rows.
pub(crate) trait RowNode: Send {
    /// Takes a row of operand `operand`. Returns the series that `row` is of now when it should
    /// go on to the target; it must have a value then.
    ///
    /// # Errors
    /// When the data violates the operator's rules or a limit is exceeded.
    fn take(
        &mut self,
        operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError>;

    /// All operands have ended: how many times [`RowNode::emit`] may be called.
    ///
    /// # Errors
    /// When what was kept violates the operator's rules.
    fn close(&mut self, _rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        Ok(0)
    }

    /// Writes the `k`-th kept row and returns its series; `None` when it has no value. What `row`
    /// holds before is of no meaning, but its length.
    ///
    /// # Errors
    /// When what was kept violates the operator's rules.
    fn emit(
        &mut self,
        _k: usize,
        _row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        Ok(None)
    }

    /// Gives back what was charged.
    fn release(&mut self, _rt: &dyn OperatorRuntime) {}
}

/// One step per series, in place.
#[derive(Debug)]
pub(super) struct MapNode(pub(super) MapStep);

impl RowNode for MapNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        map_row(&self.0, row.as_mut(), rt);
        Ok(row.has_value().then_some(series))
    }
}
