//! `limitk` and `limit_ratio`: some series of each group, numbers and histograms alike.

use std::sync::Arc;

use super::node::{RowNode, Rows};
use crate::bind::GroupMap;
use crate::kernel::limit::Limit;
use crate::kernel::rank::{Entry, Offer, RankBy, Rankings};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::row::{Cell, Row};
use crate::tile::ABSENT;

/// `limitk`: at each step the first `k` series of each group that have a value.
#[derive(Debug)]
pub(super) struct LimitkNode {
    limit: Limit,
    map: Arc<GroupMap>,
    rankings: Rankings,
    /// Of the series that were among the first when they came.
    rows: Rows,
    /// These series.
    series: Vec<u32>,
    /// Which of them are chosen at which step; ascending.
    chosen: Vec<(u32, usize)>,
    reserved_bytes: usize,
}

/// `limit_ratio`: at each step the series whose labels have a hash in a part of all hashes.
#[derive(Debug)]
pub(super) struct LimitRatioNode {
    pub(super) limit: Limit,
    pub(super) series: SharedRoster,
}

impl LimitkNode {
    /// # Errors
    /// When the state does not fit the query's memory limit.
    pub(super) fn new(
        limit: Limit,
        map: Arc<GroupMap>,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let groups = map.groups.len();
        let reserved_bytes = Rankings::bytes(groups, steps);
        rt.reserve(reserved_bytes)?;
        Ok(Self {
            limit,
            rankings: Rankings::new(RankBy::First, groups, steps),
            rows: Rows::new(steps, map.of.len()),
            map,
            series: vec![],
            chosen: vec![],
            reserved_bytes,
        })
    }
}

impl RowNode for LimitkNode {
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
        let (group, mut added, mut is_kept) = (self.map.of[series as usize] as usize, 0, false);
        for step in 0..row.steps() {
            if matches!(row.at(step), Cell::Absent) {
                continue;
            }
            let (entry, k) = (Entry { value: 0.0, series }, self.limit.number_at(step));
            let offer = self.rankings.offer(group, step, k, entry);
            added += usize::from(offer == Offer::Added);
            is_kept |= offer != Offer::Rejected;
        }
        let bytes = added * (size_of::<Entry>() + size_of::<(u32, usize)>());
        rt.reserve(bytes)?;
        self.reserved_bytes += bytes;
        if is_kept {
            self.series.push(series);
            self.rows.insert(series, row.as_ref(), rt)?;
        }
        Ok(None)
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        self.limit.check()?;
        let mut meter = Meter::new(rt);
        let (groups, steps) = (self.map.groups.len(), self.rankings.steps());
        for (group, step) in (0..groups).flat_map(|group| (0..steps).map(move |step| (group, step)))
        {
            let best = self.rankings.best(group, step);
            meter.values(1 + best.len())?;
            self.chosen.extend(best.into_iter().map(|entry| (entry.series, step)));
        }
        meter.sort_by(&mut self.chosen, Ord::cmp)?;
        meter.sort_by(&mut self.series, Ord::cmp)?;
        self.reserved_bytes += meter.finish()?;
        Ok(self.series.len())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let series = self.series[k];
        let Some(kept) = self.rows.get(series) else { return Ok(None) };
        let start = self.chosen.partition_point(|(of, _)| *of < series);
        let chosen = &self.chosen[start..];
        let chosen = &chosen[..chosen.partition_point(|(of, _)| *of == series)];
        row.reset(kept.cells.len());
        for (_, step) in chosen {
            match kept.at(*step) {
                Cell::Absent => {}
                Cell::Number(number) => row.cells[*step] = number,
                Cell::Histogram(histogram) => row.push_histogram(*step, Arc::clone(histogram)),
            }
        }
        Ok(row.has_value().then_some(series))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.rows.release(rt);
        rt.release(std::mem::take(&mut self.reserved_bytes));
    }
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
