//! `sum by (…) (inner)` where the operand is only known here.

use std::sync::Arc;

use super::node::RowNode;
use crate::ast::{AggregateOp, Span};
use crate::bind::GroupMap;
use crate::kernel::aggregate::{AggregateAnnotations, GroupStates};
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{SharedRoster, series_index};
use crate::row::Row;

/// Gathers the states of all groups.
#[derive(Debug)]
pub(super) struct AggregateNode {
    /// The group of each series.
    pub(super) map: Arc<GroupMap>,
    /// The states.
    pub(super) states: GroupStates,
    /// The series that are aggregated.
    pub(super) series: SharedRoster,
    pub(super) op: AggregateOp,
    /// Where the operand stands.
    pub(super) span: Span,
    pub(super) annotations: AggregateAnnotations,
}

impl RowNode for AggregateNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let group = self.map.of[series as usize] as usize;
        let metric = || self.series.series[series as usize].metric_name().to_owned();
        self.states.add_row(group, row.as_ref(), metric, &mut self.annotations, rt)?;
        Ok(None)
    }

    fn close(&mut self, _rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        Ok(self.states.groups())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        self.states.finish_row(k, row.as_mut(), &mut self.annotations, rt);
        Ok(row.has_value().then(|| series_index(k)))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.annotations.annotate(self.op, self.span, rt);
        self.states.release(rt);
    }
}
