//! Rates of native histograms on their way to a row or a group. A histogram is allocated only if a row has to keep it.

use std::sync::Arc;

use model::Histogram;

use super::{Blocks, FragmentRows};
use crate::ast::AggregateOp;
use crate::fragment::{MapStep, PartialAggregate};
use crate::kernel::function::of_histogram;
use crate::kernel::map::map_row;
use crate::op::OpError;
use crate::row::RowMut;
use crate::tile::{ABSENT, TileBuilder};

impl FragmentRows<'_> {
    /// Whether the kernel for rates of histograms computes the `i`-th series of a block.
    #[inline]
    pub(super) fn prepare_rates(&mut self, blocks: &Blocks<'_>, i: usize) -> bool {
        !blocks.is_downsampled
            && self.rates.as_mut().is_some_and(|rates| rates.prepare(&blocks.block, i))
    }

    /// Whether such rates are added to their groups as they are.
    pub(super) fn adds_rates(&self) -> bool {
        let adds = |it: &PartialAggregate| matches!(it.op, AggregateOp::Sum | AggregateOp::Avg);
        self.fragment.maps.is_empty() && self.fragment.aggregate.as_ref().is_some_and(adds)
    }

    /// Calls `visit` with each step and rate of the prepared series, and its layouts; `false` if there is no rate.
    pub(super) fn visit_rates(
        &mut self,
        blocks: &Blocks<'_>,
        i: usize,
        mut visit: impl FnMut(usize, &Histogram, &[Histogram]) -> Result<(), OpError>,
    ) -> Result<bool, OpError> {
        let Some(rates) = &mut self.rates else { return Ok(false) };
        let mut has_value = false;
        rates.run(&blocks.block, i, self.rt, |step, rate, layouts| {
            has_value = true;
            visit(step, rate, layouts)
        })?;
        Ok(has_value)
    }

    /// Appends a row with the rates of the prepared series to a tile; `false` if it has no value.
    pub(super) fn push_rates(
        &mut self,
        blocks: &Blocks<'_>,
        i: usize,
        builder: &mut TileBuilder,
    ) -> Result<bool, OpError> {
        builder.push_row(blocks.block.series[i]);
        let mut compacted = Histogram::default();
        self.visit_rates(blocks, i, |step, rate, _| {
            rate.compact_into(&mut compacted);
            builder.push_histogram(step, &compacted);
            Ok(())
        })
    }

    /// As [`Self::compute`], for the prepared series.
    pub(super) fn compute_rates(
        &mut self,
        blocks: &Blocks<'_>,
        i: usize,
        mut row: RowMut<'_>,
    ) -> Result<bool, OpError> {
        let fragment = self.fragment;
        let statistic = match fragment.maps.first() {
            Some(MapStep::Function { function, .. }) => of_histogram(*function),
            _ => None,
        };
        row.cells.fill(ABSENT);
        let has_value = self.visit_rates(blocks, i, |step, rate, _| {
            match statistic {
                Some(statistic) => row.cells[step] = statistic(rate),
                None => row.push_histogram(step, Arc::new(rate.compacted())),
            }
            Ok(())
        })?;
        if !has_value {
            return Ok(false);
        }
        for map in &fragment.maps[usize::from(statistic.is_some())..] {
            map_row(map, row.reborrow(), self.rt);
        }
        Ok(row.has_value())
    }
}
