//! Merges series with equal labels, and fails if they conflict.
//!
//! It fails only at its end, when it is known which steps are [downsampled](crate::downsampled).

use std::collections::HashMap;
use std::sync::Arc;

use model::FailureKind;

use super::node::RowNode;
use crate::annotation::operator::overlapping_series;
use crate::bind::DuplicateMap;
use crate::downsampled::{OldestRead, Run, retain_steps};
use crate::kept::{Charge, Rows, Trimmed};
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{SharedRoster, series_index};
use crate::row::{Row, RowRef};

/// Merges the rows of series that have the same labels.
#[derive(Debug)]
pub(super) struct UniqueNode {
    /// Which series share a place.
    pub(super) map: Arc<DuplicateMap>,
    /// Whether two rows for the same labels are an error even if they never meet at a step.
    pub(super) refuses: bool,
    /// The series that come in.
    pub(super) names: SharedRoster,
    /// Rows of shared places.
    pub(super) rows: Rows,
    /// Of places with two names, the first step with a value, and whether its series loses its name.
    pub(super) firsts: HashMap<u32, (usize, bool)>,
    pub(super) oldest: OldestRead,
    pub(super) overlaps: Overlaps,
}

/// The conflicts so far.
#[derive(Debug, Default)]
pub(super) struct Overlaps {
    last_step: Option<usize>,
    /// For each place whose series overlap, the run that each kept value belongs to.
    runs: HashMap<u32, Trimmed<Option<Run>>>,
    charge: Charge,
}

impl Overlaps {
    /// Removes the values of `new` that are less plausible than those of `kept`. Of equal ones, the new one stays.
    fn resolve(
        &mut self,
        place: u32,
        kept: RowRef<'_>,
        new: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let row = new.as_ref().trimmed();
        let last_step = row.value_steps().filter(|step| kept.has_value_at(*step)).max();
        self.last_step = self.last_step.max(last_step);
        let is_first = !self.runs.contains_key(&place);
        if is_first && last_step.is_none() {
            return Ok(());
        }
        let best = self.runs.entry(place).or_default();
        if is_first {
            best.cover(kept.steps(), new.steps(), &[None], &mut self.charge, rt)?;
            best.columns_mut(kept.steps())[0].copy_from_slice(&Run::all(kept));
        }
        let steps = row.steps();
        best.cover(steps.clone(), new.steps(), &[None], &mut self.charge, rt)?;
        let [best, ..] = best.columns_mut(steps.clone());
        let own = Run::all(row);
        let is_better = |at: usize| own[at] >= best[at];
        retain_steps(new, |step| !steps.contains(&step) || is_better(step - steps.start));
        for (best, own) in best.iter_mut().zip(own) {
            *best = own.max(*best);
        }
        Ok(())
    }
}

impl RowNode for UniqueNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let place = self.map.of[series as usize];
        if self.map.sharers[place as usize] == 1 {
            return Ok(Some(place));
        }
        if self.map.leaving.contains_key(&place) {
            let own = (row.as_ref().trimmed().first, self.names.is_leaving(series as usize));
            let first = self.firsts.entry(place).or_insert(own);
            *first = own.min(*first);
        }
        let Some(kept) = self.rows.get(place) else {
            self.rows.insert(place, row.as_ref(), rt)?;
            return Ok(None);
        };
        if self.refuses {
            let last = |row: RowRef<'_>| row.trimmed().steps().next_back();
            let both_until = last(kept).min(last(row.as_ref()));
            self.overlaps.last_step = self.overlaps.last_step.max(both_until);
        }
        self.overlaps.resolve(place, kept, row, rt)?;
        self.rows.merge(place, row.as_ref(), rt)?;
        Ok(None)
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        if self.overlaps.last_step.is_some_and(|step| step >= self.oldest.approximate_steps(rt)) {
            return Err(same_labels());
        }
        if !self.overlaps.runs.is_empty() {
            rt.annotate(overlapping_series());
        }
        Ok(self.map.sharers.len())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let place = series_index(k);
        if !self.rows.take(place, row, rt) {
            return Ok(None);
        }
        Ok(Some(match self.firsts.get(&place) {
            Some((_, true)) => self.map.leaving[&place],
            _ => place,
        }))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.rows.release(rt);
        std::mem::take(&mut self.overlaps).charge.release(rt);
    }
}

/// Text of Prometheus (`promql/engine.go`).
fn same_labels() -> OpError {
    OpError::new(
        FailureKind::Execution,
        "err-varve-same-labelset",
        "vector cannot contain metrics with the same labelset",
    )
}
