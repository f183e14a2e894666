//! `topk`, `bottomk` and `limitk`: at each step the `k` best series of each group.

use std::sync::Arc;

use super::node::RowNode;
use crate::annotation::operator::ignored_histogram;
use crate::ast::{AggregateOp, Span};
use crate::bind::GroupMap;
use crate::kept::Rows;
use crate::kernel::limit::Limit;
use crate::kernel::rank::{RankBy, Rankings, TopSeries};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::row::Row;
use crate::tile::{ABSENT, is_absent};

/// Passes the rows of groups with at most `k` series, which is usual where `topk(1, …)` only guards a join against
/// duplicates. Of other groups it remembers the best numbers, and makes the rows of the result of them.
#[derive(Debug)]
pub(super) struct TopkNode {
    op: AggregateOp,
    span: Span,
    limit: Limit,
    map: Arc<GroupMap>,
    steps: usize,
    /// How many series each group has.
    members: Vec<usize>,
    /// The largest group that passes. With one step none does, since the result has to be in order.
    passing_members_max: usize,
    rankings: Rankings,
    winners: TopSeries,
    /// Only `limitk` chooses histograms: the rows that have any, and were among the first when they came.
    histogram_rows: Rows,
    has_ignored_histograms: bool,
    reserved_bytes: usize,
}

impl TopkNode {
    /// # Errors
    /// When the state does not fit the query's memory limit.
    pub(super) fn new(
        op: AggregateOp,
        span: Span,
        limit: Limit,
        map: Arc<GroupMap>,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let order = match op {
            AggregateOp::Topk => RankBy::Greatest,
            AggregateOp::Bottomk => RankBy::Least,
            _ => RankBy::First,
        };
        let reserved_bytes = (map.groups.len() + steps) * size_of::<usize>();
        rt.reserve(reserved_bytes)?;
        let mut members = vec![0; map.groups.len()];
        for group in &map.of {
            members[*group as usize] += 1;
        }
        let wanted: Vec<usize> = (0..steps).map(|step| limit.number_at(step)).collect();
        let least = wanted.iter().copied().min();
        Ok(Self {
            op,
            span,
            limit,
            steps,
            passing_members_max: least.filter(|_| steps > 1).unwrap_or(0),
            rankings: Rankings::new(order, members.len(), wanted, rt)?,
            members,
            winners: TopSeries::default(),
            histogram_rows: Rows::new(steps),
            map,
            has_ignored_histograms: false,
            reserved_bytes,
        })
    }
}

impl RowNode for TopkNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        if !self.limit.has_result {
            return Ok(None);
        }
        if self.op != AggregateOp::Limitk {
            self.has_ignored_histograms |=
                row.histograms.iter().any(|at| self.limit.number_at(at.step as usize) > 0);
            row.histograms.clear();
        }
        let group = self.map.of[series as usize] as usize;
        if self.members[group] <= self.passing_members_max {
            return Ok(row.has_value().then_some(series));
        }
        // Rankings know only numbers, so any number stands in for a histogram until `emit`.
        for at in &row.histograms {
            row.cells[at.step as usize] = 0.0;
        }
        if self.rankings.offer(group, series, &row.cells, rt)? && !row.histograms.is_empty() {
            self.histogram_rows.insert(series, row.as_ref(), rt)?;
        }
        Ok(None)
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        self.limit.check()?;
        if self.has_ignored_histograms {
            rt.annotate(ignored_histogram(self.span, self.op.as_str()));
        }
        let mut meter = Meter::new(rt);
        self.winners = self.rankings.winners(self.map.of.len(), &mut meter)?;
        self.reserved_bytes += meter.finish()?;
        self.rankings.release(rt);
        Ok(self.winners.series().len())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let series = self.winners.series()[k];
        row.reset(self.steps);
        self.winners.write(series, &mut row.cells);
        for at in self.histogram_rows.get(series).into_iter().flat_map(|kept| kept.histograms) {
            let step = at.step as usize;
            if !is_absent(std::mem::replace(&mut row.cells[step], ABSENT)) {
                row.push_histogram(step, Arc::clone(&at.value));
            }
        }
        Ok(Some(series))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.winners = TopSeries::default();
        self.histogram_rows.release(rt);
        rt.release(std::mem::take(&mut self.reserved_bytes));
    }
}
