//! The rows that an operator keeps, by series.

use std::ops::Range;

use hashbrown::HashMap;

use super::{Charge, Trimmed};
use crate::annotation::operator::overlapping_series;
use crate::downsampled::{Run, retain_steps};
use crate::kernel::lanes::all_equal;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Row, RowRef, StepHistogram};
use crate::tile::ABSENT;

/// Shorter rows are copied faster than an equal one is looked up.
const SHARED_STEPS_MIN: usize = 32;

/// Trimmed rows by series, charged to the query.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    steps: usize,
    /// For each series, one more than its position in `cells`; 0 if it has no row.
    places: Vec<u32>,
    cells: Vec<KeptCells>,
    /// The places of the cells that several series may share.
    constants: HashMap<ConstantRow, u32>,
    /// The histograms of the series that have any.
    histograms: HashMap<u32, Vec<StepHistogram>>,
    charge: Charge,
}

#[derive(Debug)]
struct KeptCells {
    numbers: Trimmed<f64>,
    /// Shared cells are never changed, and stay until the end.
    is_shared: bool,
}

/// Cells that have one number over a range of steps, and are absent elsewhere.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ConstantRow {
    steps: Range<usize>,
    bits: u64,
}

impl ConstantRow {
    fn of(row: RowRef<'_>) -> Option<Self> {
        let is_constant = row.cells.len() >= SHARED_STEPS_MIN && all_equal(row.cells, row.cells[0]);
        is_constant.then(|| Self { steps: row.steps(), bits: row.cells[0].to_bits() })
    }
}

impl Rows {
    /// An empty store for a grid with `steps` steps.
    pub(crate) fn new(steps: usize) -> Self {
        Self { steps, ..Self::default() }
    }

    /// The number of steps of the grid.
    pub(crate) const fn steps(&self) -> usize {
        self.steps
    }

    /// The row of `series`, if there is one.
    pub(crate) fn get(&self, series: u32) -> Option<RowRef<'_>> {
        let numbers = self.cells[self.position(series)?].numbers.as_row();
        let histograms = self.histograms.get(&series).map(Vec::as_slice).unwrap_or_default();
        Some(RowRef { histograms, ..numbers })
    }

    /// Keeps a copy of `row`, in place of any earlier row of `series`.
    pub(crate) fn insert(
        &mut self,
        series: u32,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let row = row.trimmed();
        let place = self.push_cells(row, false, rt)?;
        self.assign(series, place, row, rt)
    }

    /// As [`Rows::insert`], but equal constant rows share their cells, as most rows of an info metric can.
    pub(crate) fn insert_shared(
        &mut self,
        series: u32,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let row = row.trimmed();
        let Some(constant) = ConstantRow::of(row) else { return self.insert(series, row, rt) };
        if let Some(place) = self.constants.get(&constant) {
            return self.assign(series, *place, row, rt);
        }
        let place = self.push_cells(row, true, rt)?;
        self.charge.add_bytes(2 * size_of::<(ConstantRow, u32)>(), rt)?;
        self.constants.insert(constant, place);
        self.assign(series, place, row, rt)
    }

    /// Adds the values of `row` to the row of `series`. Where both have a value, the new one stays.
    pub(crate) fn merge(
        &mut self,
        series: u32,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let row = row.trimmed();
        let Some((position, kept)) = self.position(series).zip(self.get(series)) else {
            return self.insert(series, row, rt);
        };
        if self.cells[position].is_shared {
            let copy = self.cells[position].numbers.clone();
            self.insert(series, copy.as_row(), rt)?;
            return self.merge(series, row, rt);
        }
        let added = row.value_steps().filter(|step| !kept.has_value_at(*step)).count();
        self.charge.add_samples(added, rt)?;
        let numbers = &mut self.cells[position].numbers;
        numbers.cover(row.steps(), self.steps, &[ABSENT], &mut self.charge, rt)?;
        for step in row.value_steps() {
            *numbers.at_mut(step) = row.cell(step);
        }
        self.merge_histograms(series, row, rt)
    }

    /// Frees the row of `series`, if there is one.
    pub(crate) fn remove(&mut self, series: u32, rt: &dyn OperatorRuntime) {
        let Some((position, kept)) = self.position(series).zip(self.get(series)) else { return };
        let mut bytes = histogram_bytes(kept);
        let samples = kept.samples();
        let cells = &mut self.cells[position];
        if !cells.is_shared {
            bytes += std::mem::take(&mut cells.numbers).bytes();
        }
        self.places[series as usize] = 0;
        if !self.histograms.is_empty() {
            self.histograms.remove(&series);
        }
        self.charge.remove_samples(samples, rt);
        self.charge.remove_bytes(bytes, rt);
    }

    /// Expands the row of `series` into `row`, and frees it. Returns whether there was one.
    pub(crate) fn take(&mut self, series: u32, row: &mut Row, rt: &dyn OperatorRuntime) -> bool {
        let Some(kept) = self.get(series) else { return false };
        row.copy_from(kept, self.steps);
        self.remove(series, rt);
        true
    }

    /// Frees all rows.
    pub(crate) fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.charge.release(rt);
        *self = Self::new(self.steps);
    }

    /// At each of the first `steps` steps, leaves a value only to the most plausible of `series`; of equal ones, to the
    /// last. Warns if that removes any.
    pub(crate) fn keep_most_plausible(
        &mut self,
        series: &[u32],
        steps: usize,
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        let mut best: Vec<(Option<Run>, u32)> = vec![(None, 0); steps.min(self.steps)];
        let mut overlap = false;
        for candidate in series {
            meter.values(self.steps)?;
            let Some(kept) = self.get(*candidate) else { continue };
            let runs = best.iter_mut().skip(kept.first).zip(Run::all(kept));
            for (best, run) in runs.filter(|(_, run)| run.is_some()) {
                overlap |= best.0.is_some();
                if run >= best.0 {
                    *best = (run, *candidate);
                }
            }
        }
        if !overlap {
            return Ok(());
        }
        meter.runtime().annotate(overlapping_series());
        let mut row = Row::default();
        for candidate in series {
            meter.values(self.steps)?;
            if self.take(*candidate, &mut row, meter.runtime()) {
                retain_steps(&mut row, |step| best.get(step).is_none_or(|it| it.1 == *candidate));
                self.insert(*candidate, row.as_ref(), meter.runtime())?;
            }
        }
        Ok(())
    }

    fn position(&self, series: u32) -> Option<usize> {
        (*self.places.get(series as usize)? as usize).checked_sub(1)
    }

    /// Copies the cells of `row`, and returns their place.
    fn push_cells(
        &mut self,
        row: RowRef<'_>,
        is_shared: bool,
        rt: &dyn OperatorRuntime,
    ) -> Result<u32, OpError> {
        if self.cells.len() == self.cells.capacity() {
            let more = (self.cells.len() / 4).max(16);
            self.charge.add_bytes(more * size_of::<KeptCells>(), rt)?;
            self.cells.reserve_exact(more);
        }
        let numbers = Trimmed::copied(row.first, &[row.cells], 1, &mut self.charge, rt)?;
        self.cells.push(KeptCells { numbers, is_shared });
        Ok(series_index(self.cells.len()))
    }

    /// Makes `row`, whose cells are at `place`, the row of `series`.
    fn assign(
        &mut self,
        series: u32,
        place: u32,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        self.remove(series, rt);
        if series as usize >= self.places.len() {
            let length = (series as usize + 1).next_power_of_two();
            self.charge.add_bytes((length - self.places.len()) * size_of::<u32>(), rt)?;
            self.places.resize(length, 0);
        }
        self.charge.add_samples(row.samples(), rt)?;
        self.places[series as usize] = place;
        self.merge_histograms(series, row, rt)
    }

    /// Histograms that `row` replaces stay charged until the end.
    fn merge_histograms(
        &mut self,
        series: u32,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        if row.histograms.is_empty() && !self.histograms.contains_key(&series) {
            return Ok(());
        }
        self.charge.add_bytes(histogram_bytes(row), rt)?;
        let kept = self.histograms.entry(series).or_default();
        if kept.last().is_none_or(|last| (last.step as usize) < row.first) {
            kept.extend_from_slice(row.histograms);
        } else {
            kept.retain(|at| !row.has_value_at(at.step as usize));
            kept.extend_from_slice(row.histograms);
            kept.sort_by_key(|at| at.step);
        }
        Ok(())
    }
}

fn histogram_bytes(row: RowRef<'_>) -> usize {
    row.histograms.iter().map(StepHistogram::bytes).sum()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use proptest::prelude::{Strategy, prop, prop_assert_eq, proptest};

    use super::*;
    use crate::testing::Ledger;

    const STEPS: usize = 4 * SHARED_STEPS_MIN;

    /// Rows of four runs, of which many are constant and equal. `None` stands for a run that begins with a histogram.
    fn row() -> impl Strategy<Value = Row> {
        let mut values = [ABSENT, ABSENT, ABSENT, 0.0, 0.0, -0.0, f64::NAN].map(Some).to_vec();
        values.push(None);
        prop::collection::vec(prop::sample::select(values), 4).prop_map(|runs| {
            let mut row = Row::absent(STEPS);
            for (start, value) in (0..).step_by(STEPS / 4).zip(runs) {
                match value {
                    Some(value) => row.cells[start..][..STEPS / 4].fill(value),
                    None => row.push_histogram(start, Arc::default()),
                }
            }
            row
        })
    }

    /// The bits of the cell at each step with a value.
    fn values(row: RowRef<'_>) -> HashMap<usize, u64> {
        row.value_steps().map(|step| (step, row.cell(step).to_bits())).collect()
    }

    proptest! {
        #[test]
        fn rows_have_the_values_that_were_written_and_count_each_once(
            writes in prop::collection::vec((0..6_u32, 0..3, row()), 0..20),
        ) {
            let rt = Ledger::default();
            let mut rows = Rows::new(STEPS);
            let mut expected: HashMap<u32, HashMap<usize, u64>> = HashMap::new();
            for (series, method, row) in &writes {
                let model = expected.entry(*series).or_default();
                match method {
                    0 => rows.merge(*series, row.as_ref(), &rt).unwrap(),
                    1 => rows.insert(*series, row.as_ref(), &rt).unwrap(),
                    _ => rows.insert_shared(*series, row.as_ref(), &rt).unwrap(),
                }
                if *method > 0 {
                    model.clear();
                }
                model.extend(values(row.as_ref()));
            }
            let samples: usize = expected.values().map(HashMap::len).sum();
            prop_assert_eq!(rt.held_samples.load(Ordering::Relaxed), samples);
            let mut row = Row::default();
            for (series, model) in expected {
                rows.take(series, &mut row, &rt);
                prop_assert_eq!(row.as_ref().samples(), model.len());
                prop_assert_eq!(values(row.as_ref()), model);
            }
            prop_assert_eq!(rt.held_samples.into_inner(), 0);
        }
    }

    #[test]
    fn equal_constant_rows_are_kept_once() {
        let mut rows = Rows::new(STEPS);
        for series in 0..100_u32 {
            let mut row = Row::absent(STEPS);
            row.cells[series as usize % 3..].fill(1.0);
            rows.insert_shared(series, row.as_ref(), &Ledger::default()).unwrap();
        }
        assert_eq!(rows.cells.len(), 3);
    }
}
