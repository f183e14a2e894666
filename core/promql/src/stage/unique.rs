//! Series with equal labels become one, or are refused.

use std::collections::HashMap;
use std::sync::Arc;

use model::FailureKind;

use super::node::{RowNode, Rows};
use crate::bind::DuplicateMap;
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
            return Err(same_labels());
        }
        let has_histograms = !kept.histograms.is_empty() || !row.histograms.is_empty();
        if has_histograms {
            let merged = merge(kept, row.as_ref())?;
            self.rows.replace(place, merged.as_ref(), rt)?;
        } else if let Some(kept) = self.rows.cells_mut(place) {
            for (kept, new) in kept.iter_mut().zip(&row.cells) {
                match (is_absent(*kept), is_absent(*new)) {
                    (_, true) => {}
                    (true, false) => *kept = *new,
                    (false, false) => return Err(same_labels()),
                }
            }
        }
        Ok(None)
    }

    fn close(&mut self, _rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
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
    }
}

/// Two rows in one; an error where both have a value.
fn merge(kept: RowRef<'_>, new: RowRef<'_>) -> Result<Row, OpError> {
    let mut merged = Row::absent(kept.cells.len());
    for step in 0..merged.steps() {
        let ((value, Cell::Absent) | (Cell::Absent, value)) = (kept.at(step), new.at(step)) else {
            return Err(same_labels());
        };
        match value {
            Cell::Absent => {}
            Cell::Number(number) => merged.cells[step] = number,
            Cell::Histogram(histogram) => merged.push_histogram(step, Arc::clone(histogram)),
        }
    }
    Ok(merged)
}

/// Text of Prometheus (`promql/engine.go`).
fn same_labels() -> OpError {
    OpError::new(
        FailureKind::Execution,
        "err-varve-same-labelset",
        "vector cannot contain metrics with the same labelset",
    )
}
