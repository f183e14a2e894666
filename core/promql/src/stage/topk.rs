//! `topk` and `bottomk`: at each step the `k` best numbers of each group.

use std::sync::Arc;

use super::node::RowNode;
use crate::annotation::operator::ignored_histogram;
use crate::ast::{AggregateOp, Span};
use crate::bind::GroupMap;
use crate::kernel::limit::Limit;
use crate::kernel::rank::{Entry, Offer, RankBy, Rankings, TopSeries};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::row::Row;
use crate::tile::is_absent;

/// Remembers the best numbers; the rows of the result are made of them.
#[derive(Debug)]
pub(super) struct TopkNode {
    op: AggregateOp,
    span: Span,
    limit: Limit,
    map: Arc<GroupMap>,
    rankings: Rankings,
    winners: TopSeries,
    has_histograms: bool,
    reserved_bytes: usize,
}

impl TopkNode {
    /// # Errors
    /// When `k` is wrong, or the state does not fit the query's memory limit.
    pub(super) fn new(
        op: AggregateOp,
        span: Span,
        limit: Limit,
        map: Arc<GroupMap>,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let groups = map.groups.len();
        let reserved_bytes = Rankings::bytes(groups, steps);
        rt.reserve(reserved_bytes)?;
        let order = if op == AggregateOp::Topk { RankBy::Greatest } else { RankBy::Least };
        Ok(Self {
            op,
            span,
            limit,
            rankings: Rankings::new(order, groups, steps),
            map,
            winners: TopSeries::default(),
            has_histograms: false,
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
        self.has_histograms |=
            row.histograms.iter().any(|at| self.limit.number_at(at.step as usize) > 0);
        let (group, mut added) = (self.map.of[series as usize] as usize, 0);
        for (step, value) in row.cells.iter().enumerate().filter(|(_, cell)| !is_absent(**cell)) {
            let (entry, k) = (Entry { value: *value, series }, self.limit.number_at(step));
            added += usize::from(self.rankings.offer(group, step, k, entry) == Offer::Added);
        }
        let bytes = added * TopSeries::ENTRY_BYTES;
        rt.reserve(bytes)?;
        self.reserved_bytes += bytes;
        Ok(None)
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        self.limit.check()?;
        if self.has_histograms {
            rt.annotate(ignored_histogram(self.span, self.op.as_str()));
        }
        let mut meter = Meter::new(rt);
        self.winners = self.rankings.winners(&mut meter)?;
        self.reserved_bytes += meter.finish()?;
        Ok(self.winners.len())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        row.reset(self.rankings.steps());
        Ok(Some(self.winners.write(k, &mut row.cells)))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        rt.release(std::mem::take(&mut self.reserved_bytes));
    }
}
