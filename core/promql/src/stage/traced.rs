//! Operators whose time and rows somebody wants to know.

use std::time::Duration;

use super::node::RowNode;
use crate::observe::{OperatorReport, QueryObserver};
use crate::op::{OpError, OperatorRuntime};
use crate::row::Row;

/// Passes everything on to an operator, and reports what that took when it has ended.
pub(super) struct TracedNode {
    node: Box<dyn RowNode>,
    report: OperatorReport,
}

impl TracedNode {
    pub(super) fn new(number: usize, node: Box<dyn RowNode>) -> Self {
        let report = OperatorReport { number, rows_in: 0, rows_out: 0, took: Duration::ZERO };
        Self { node, report }
    }

    fn timed<T>(&mut self, rt: &dyn OperatorRuntime, run: impl FnOnce(&mut dyn RowNode) -> T) -> T {
        let now = || rt.observer().map_or(Duration::ZERO, QueryObserver::elapsed);
        let started = now();
        let result = run(&mut *self.node);
        self.report.took += now().saturating_sub(started);
        result
    }
}

impl RowNode for TracedNode {
    fn take(
        &mut self,
        operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        self.report.rows_in += 1;
        let passed = self.timed(rt, |node| node.take(operand, series, row, rt))?;
        self.report.rows_out += u64::from(passed.is_some());
        Ok(passed)
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        self.timed(rt, |node| node.close(rt))
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let emitted = self.timed(rt, |node| node.emit(k, row, rt))?;
        self.report.rows_out += u64::from(emitted.is_some());
        Ok(emitted)
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.node.release(rt);
        if let Some(observer) = rt.observer() {
            observer.operator(self.report);
        }
    }
}
