//! `quantile by (…) (φ, inner)`: at each step a quantile of the numbers of each group.

use std::sync::Arc;

use super::node::{RowNode, Rows};
use crate::annotation::operator::ignored_histogram;
use crate::ast::Span;
use crate::bind::GroupMap;
use crate::fragment::ScalarOperand;
use crate::kernel::over_time::quantile;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::Row;
use crate::tile::{ABSENT, count_present, is_absent};

/// How much more than to look at a value it costs to sort it among many.
const SORT_COST: usize = 8;

/// Keeps all rows until the last one has come.
#[derive(Debug)]
pub(super) struct QuantileNode {
    phi: ScalarOperand,
    /// Where the operand stands.
    span: Span,
    map: Arc<GroupMap>,
    rows: Rows,
    /// Of each group the series that have numbers.
    members: Vec<Vec<u32>>,
    has_histograms: bool,
    /// Of one group at one step; recycled.
    values: Vec<f64>,
    sorted: Vec<f64>,
}

impl QuantileNode {
    pub(super) fn new(phi: ScalarOperand, span: Span, map: Arc<GroupMap>, steps: usize) -> Self {
        Self {
            phi,
            span,
            rows: Rows::new(steps, map.of.len()),
            members: vec![vec![]; map.groups.len()],
            map,
            has_histograms: false,
            values: vec![],
            sorted: vec![],
        }
    }
}

impl RowNode for QuantileNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        self.has_histograms |= !row.histograms.is_empty();
        row.histograms.clear();
        if count_present(&row.cells) > 0 {
            self.rows.insert(series, row.as_ref(), rt)?;
            self.members[self.map.of[series as usize] as usize].push(series);
        }
        Ok(None)
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        if self.has_histograms {
            rt.annotate(ignored_histogram(self.span, "quantile"));
        }
        Ok(self.members.len())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let mut meter = Meter::new(rt);
        let members = self.members[k].iter().filter_map(|series| self.rows.get(*series));
        let members: Vec<&[f64]> = members.map(|row| row.cells).collect();
        row.histograms.clear();
        for (step, cell) in row.cells.iter_mut().enumerate() {
            // They are sorted.
            meter.values(SORT_COST * members.len())?;
            self.values.clear();
            let values = members.iter().map(|cells| cells[step]);
            self.values.extend(values.filter(|value| !is_absent(*value)));
            *cell = if self.values.is_empty() {
                ABSENT
            } else {
                quantile(self.phi.at(step), &self.values, &mut self.sorted)
            };
        }
        Ok(row.has_value().then(|| series_index(k)))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.rows.release(rt);
    }
}
