//! `limit_ratio`: a sample of the series, numbers and histograms alike.

use super::node::RowNode;
use crate::kernel::limit::Limit;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::row::Row;
use crate::tile::ABSENT;

/// `limit_ratio`: at each step the series whose labels have a hash in a part of all hashes.
#[derive(Debug)]
pub(super) struct LimitRatioNode {
    pub(super) limit: Limit,
    pub(super) series: SharedRoster,
}

impl RowNode for LimitRatioNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        if !self.limit.has_result {
            return Ok(None);
        }
        let hash = self.series.series[series as usize].prometheus_hash();
        for (step, cell) in row.cells.iter_mut().enumerate() {
            *cell = if self.limit.chooses(hash, step) { *cell } else { ABSENT };
        }
        row.histograms.retain(|at| self.limit.chooses(hash, at.step as usize));
        Ok(row.has_value().then_some(series))
    }

    fn close(&mut self, _rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        self.limit.check().map(|()| 0)
    }
}
