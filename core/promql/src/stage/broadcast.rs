//! What does not depend on the time: computed at one step, shown at all.

use super::node::RowNode;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Row, StepHistogram};

/// Repeats the value of the only step.
#[derive(Debug)]
pub(super) struct BroadcastNode {
    /// How often.
    pub(super) steps: usize,
}

impl RowNode for BroadcastNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let Some(value) = row.cells.first().copied() else { return Ok(None) };
        row.cells.resize(self.steps, value);
        if let Some(first) = row.histograms.pop() {
            let steps = 0..series_index(self.steps);
            row.histograms.extend(steps.map(|step| StepHistogram { step, ..first.clone() }));
        }
        Ok(Some(series))
    }
}
