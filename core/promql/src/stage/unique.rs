//! Merges series with equal labels, and fails if they conflict.
//!
//! It fails only at its end, when it is known which steps are [downsampled](crate::downsampled).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use model::FailureKind;

use super::node::{RowNode, Rows};
use crate::annotation::operator::overlapping_series;
use crate::bind::DuplicateMap;
use crate::downsampled::{OldestRead, Run, retain_steps};
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{SharedRoster, series_index};
use crate::row::{Cell, Row, RowRef};
use crate::tile::is_absent;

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
    runs: HashMap<u32, Vec<Option<Run>>>,
    reserved_bytes: usize,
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
        let is_shared = |step: &usize| kept.has_value_at(*step) && new.as_ref().has_value_at(*step);
        let last_step = (0..new.steps()).rfind(is_shared);
        self.last_step = self.last_step.max(last_step);
        let best = match self.runs.entry(place) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(_) if last_step.is_none() => return Ok(()),
            Entry::Vacant(entry) => {
                let bytes = new.steps() * size_of::<Option<Run>>();
                rt.reserve(bytes)?;
                self.reserved_bytes += bytes;
                entry.insert(Run::all(kept))
            }
        };
        let own = Run::all(new.as_ref());
        retain_steps(new, |step| own[step] >= best[step]);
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
        if self.map.leaving.contains_key(&place)
            && let Some(step) = (0..row.steps()).find(|step| !matches!(row.at(*step), Cell::Absent))
        {
            let own = (step, self.names.is_leaving(series as usize));
            let first = self.firsts.entry(place).or_insert(own);
            *first = own.min(*first);
        }
        let Some(kept) = self.rows.get(place) else {
            self.rows.insert(place, row.as_ref(), rt)?;
            return Ok(None);
        };
        if self.refuses {
            let last = |row: RowRef<'_>| (0..row.cells.len()).rfind(|step| row.has_value_at(*step));
            let both_until = last(kept).min(last(row.as_ref()));
            self.overlaps.last_step = self.overlaps.last_step.max(both_until);
        }
        self.overlaps.resolve(place, kept, row, rt)?;
        let has_histograms = !kept.histograms.is_empty() || !row.histograms.is_empty();
        if has_histograms {
            let merged = merge(kept, row.as_ref());
            self.rows.replace(place, merged.as_ref(), rt)?;
        } else if let Some(kept) = self.rows.cells_mut(place) {
            for (kept, new) in kept.iter_mut().zip(&row.cells) {
                if !is_absent(*new) {
                    *kept = *new;
                }
            }
        }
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
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let place = series_index(k);
        let Some(kept) = self.rows.get(place) else { return Ok(None) };
        row.copy_from(kept);
        Ok(Some(match self.firsts.get(&place) {
            Some((_, true)) => self.map.leaving[&place],
            _ => place,
        }))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.rows.release(rt);
        rt.release(std::mem::take(&mut self.overlaps).reserved_bytes);
    }
}

/// Two rows in one. Where both have a value, the new one stays.
fn merge(kept: RowRef<'_>, new: RowRef<'_>) -> Row {
    let mut merged = Row::absent(kept.cells.len());
    for step in 0..merged.steps() {
        let value = if new.has_value_at(step) { new.at(step) } else { kept.at(step) };
        match value {
            Cell::Absent => {}
            Cell::Number(number) => merged.cells[step] = number,
            Cell::Histogram(histogram) => merged.push_histogram(step, Arc::clone(histogram)),
        }
    }
    merged
}

/// Text of Prometheus (`promql/engine.go`).
fn same_labels() -> OpError {
    OpError::new(
        FailureKind::Execution,
        "err-varve-same-labelset",
        "vector cannot contain metrics with the same labelset",
    )
}
