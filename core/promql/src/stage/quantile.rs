//! `quantile by (…) (φ, inner)`: at each step a quantile of the numbers of each group.

use std::sync::Arc;

use super::node::RowNode;
use crate::annotation::operator::ignored_histogram;
use crate::ast::Span;
use crate::bind::GroupMap;
use crate::fragment::ScalarOperand;
use crate::kept::Rows;
use crate::kernel::over_time::quantile;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Row, RowRef};
use crate::tile::is_absent;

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
            rows: Rows::new(steps),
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
        if row.has_value() {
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
        let mut members: Vec<RowRef<'_>> = members.collect();
        members.sort_by_key(|member| member.first);
        let first = members.first().map_or(0, |member| member.first);
        let end = members.iter().map(|member| member.steps().end).max().unwrap_or(0);
        let mut later = members.into_iter().peekable();
        let mut live: Vec<RowRef<'_>> = vec![];
        row.reset(self.rows.steps());
        for (step, cell) in (first..end).zip(&mut row.cells[first..end]) {
            live.retain(|member| member.steps().end > step);
            live.extend(std::iter::from_fn(|| later.next_if(|member| member.first <= step)));
            meter.values(1 + SORT_COST * live.len())?;
            self.values.clear();
            let values = live.iter().map(|member| member.cell(step));
            self.values.extend(values.filter(|value| !is_absent(*value)));
            if !self.values.is_empty() {
                *cell = quantile(self.phi.at(step), &self.values, &mut self.sorted);
            }
        }
        self.members[k].iter().for_each(|series| self.rows.remove(*series, rt));
        Ok(row.has_value().then(|| series_index(k)))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.rows.release(rt);
    }
}
