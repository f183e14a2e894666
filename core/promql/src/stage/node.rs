//! What every operator of the final stage can do, and the store of rows it may keep.

use std::ops::Range;

use hashbrown::HashMap;

use crate::annotation::operator::overlapping_series;
use crate::downsampled::{Run, retain_steps};
use crate::fragment::MapStep;
use crate::kernel::lanes::all_equal;
use crate::kernel::map::map_row;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::row::{Row, RowRef, StepHistogram, live_steps};
use crate::tile::rows_per_tile;

/// Shorter rows are copied faster than an equal one is looked up.
const SHARED_STEPS_MIN: usize = 32;

/// An operator that gets rows.
pub(crate) trait RowNode: Send {
    /// Takes a row of operand `operand`. Returns the series that `row` is of now when it should
    /// go on to the target; it must have a value then.
    ///
    /// # Errors
    /// When the data violates the operator's rules or a limit is exceeded.
    fn take(
        &mut self,
        operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError>;

    /// All operands have ended: how many times [`RowNode::emit`] may be called.
    ///
    /// # Errors
    /// When what was kept violates the operator's rules.
    fn close(&mut self, _rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        Ok(0)
    }

    /// Writes the `k`-th kept row and returns its series; `None` when it has no value. What `row`
    /// holds before is of no meaning, but its length.
    ///
    /// # Errors
    /// When what was kept violates the operator's rules.
    fn emit(
        &mut self,
        _k: usize,
        _row: &mut Row,
        _rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        Ok(None)
    }

    /// Gives back what was charged.
    fn release(&mut self, _rt: &dyn OperatorRuntime) {}
}

/// Rows by series, charged to the query.
#[derive(Debug)]
pub(super) struct Rows {
    steps: usize,
    /// One more than the row of each series; 0 for none.
    places: Vec<u32>,
    rows: usize,
    /// At most [`rows_per_tile`].
    block_rows: usize,
    /// Blocks of rows, so that growing never copies.
    blocks: Vec<Vec<f64>>,
    /// The places of the rows that several series may share; at most one entry for each row.
    constants: HashMap<ConstantRow, SharedPlace>,
    /// Of the rows that have any.
    histograms: HashMap<u32, Vec<StepHistogram>>,
    reserved_bytes: usize,
}

/// Cells that have one number over a range of steps, and are absent elsewhere.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ConstantRow {
    steps: Range<usize>,
    bits: u64,
}

/// Where the cells of a [`ConstantRow`] are.
#[derive(Debug)]
struct SharedPlace {
    place: u32,
    /// How many series were given these cells, less those whose row was replaced.
    users: u32,
}

/// One step per series, in place.
#[derive(Debug)]
pub(super) struct MapNode(pub(super) MapStep);

impl ConstantRow {
    fn of(cells: &[f64]) -> Option<Self> {
        if cells.len() < SHARED_STEPS_MIN {
            return None;
        }
        let steps = live_steps(cells);
        let value = *cells.get(steps.start)?;
        all_equal(&cells[steps.clone()], value).then_some(Self { steps, bits: value.to_bits() })
    }
}

impl Rows {
    pub(super) fn new(steps: usize, series: usize) -> Self {
        Self {
            steps,
            places: vec![0; series],
            rows: 0,
            block_rows: rows_per_tile(steps).min(series.max(1)),
            blocks: vec![],
            constants: HashMap::new(),
            histograms: HashMap::new(),
            reserved_bytes: 0,
        }
    }

    /// At each of the first `steps` steps, leaves a value only to the most plausible of `series`; of equal ones, to the
    /// last. Warns if that removes any.
    pub(super) fn keep_most_plausible(
        &mut self,
        series: &[u32],
        steps: usize,
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        let mut best: Vec<(Option<Run>, u32)> = vec![(None, 0); steps.min(self.steps)];
        let mut overlap = false;
        for candidate in series {
            meter.values(self.steps)?;
            let runs = self.get(*candidate).map(Run::all).unwrap_or_default();
            for (best, run) in best.iter_mut().zip(runs).filter(|(_, run)| run.is_some()) {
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
            let Some(kept) = self.get(*candidate) else { continue };
            row.copy_from(kept);
            retain_steps(&mut row, |step| best.get(step).is_none_or(|it| it.1 == *candidate));
            self.replace(*candidate, row.as_ref(), meter.runtime())?;
        }
        Ok(())
    }

    /// Keeps a copy of `row`.
    pub(super) fn insert(
        &mut self,
        series: u32,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let in_block = self.block_rows;
        if self.rows.is_multiple_of(in_block) {
            let places = if self.rows == 0 { self.places.len() } else { 0 };
            let bytes = in_block * self.steps * size_of::<f64>() + places * size_of::<u32>();
            self.reserve(bytes, rt)?;
            self.blocks.push(Vec::with_capacity(in_block * self.steps));
        }
        if let Some(block) = self.blocks.last_mut() {
            block.extend_from_slice(row.cells);
        }
        self.rows += 1;
        self.places[series as usize] = crate::roster::series_index(self.rows);
        self.set_histograms(series, row.histograms, rt)
    }

    /// As [`Rows::insert`], but equal constant rows share their cells, as most rows of an info metric can. So
    /// [`Rows::cells_mut`] must not be used afterwards.
    pub(super) fn insert_shared(
        &mut self,
        series: u32,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let Some(constant) = ConstantRow::of(row.cells) else {
            return self.insert(series, row, rt);
        };
        if let Some(shared) = self.constants.get_mut(&constant) {
            shared.users += 1;
            self.places[series as usize] = shared.place;
            return self.set_histograms(series, row.histograms, rt);
        }
        self.insert(series, row, rt)?;
        self.constants
            .insert(constant, SharedPlace { place: self.places[series as usize], users: 1 });
        Ok(())
    }

    /// Takes shared cells away from `series`. Their last user keeps them, so sharing never needs more rows than copying.
    fn unshare(&mut self, series: u32) {
        let Some(constant) = self.cells(series).and_then(ConstantRow::of) else { return };
        let place = self.places[series as usize];
        let Some(shared) = self.constants.get_mut(&constant).filter(|it| it.place == place) else {
            return;
        };
        shared.users -= 1;
        if shared.users == 0 {
            self.constants.remove(&constant);
        } else {
            self.places[series as usize] = 0;
        }
    }

    /// Keeps a copy of `row` in place of the one that it has of `series`, or as a new one.
    pub(super) fn replace(
        &mut self,
        series: u32,
        row: RowRef<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        if !self.constants.is_empty() {
            self.unshare(series);
        }
        let Some(cells) = self.cells_mut(series) else { return self.insert(series, row, rt) };
        cells.copy_from_slice(row.cells);
        self.set_histograms(series, row.histograms, rt)
    }

    /// Forgets the row of `series`, if there is one. Its memory stays charged.
    pub(super) fn remove(&mut self, series: u32) {
        self.places[series as usize] = 0;
        self.histograms.remove(&series);
    }

    fn set_histograms(
        &mut self,
        series: u32,
        histograms: &[StepHistogram],
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        if histograms.is_empty() {
            if !self.histograms.is_empty() {
                self.histograms.remove(&series);
            }
            return Ok(());
        }
        // What a replaced row was charged stays charged until the end.
        self.reserve(histograms.iter().map(StepHistogram::bytes).sum(), rt)?;
        self.histograms.insert(series, histograms.to_vec());
        Ok(())
    }

    fn reserve(&mut self, bytes: usize, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
        rt.reserve(bytes)?;
        self.reserved_bytes += bytes;
        Ok(())
    }

    /// The row of `series`, if there is one.
    pub(super) fn get(&self, series: u32) -> Option<RowRef<'_>> {
        let cells = self.cells(series)?;
        let has_none = self.histograms.is_empty();
        let histograms = if has_none { None } else { self.histograms.get(&series) };
        Some(RowRef { cells, histograms: histograms.map_or(&[], Vec::as_slice) })
    }

    fn cells(&self, series: u32) -> Option<&[f64]> {
        let place = (self.places[series as usize] as usize).checked_sub(1)?;
        let in_block = self.block_rows;
        let start = place % in_block * self.steps;
        Some(&self.blocks[place / in_block][start..start + self.steps])
    }

    /// The numbers of the row of `series` to be changed, if there is one. The caller must not give
    /// a number to a step that has a histogram; [`Rows::replace`] can.
    pub(super) fn cells_mut(&mut self, series: u32) -> Option<&mut [f64]> {
        let place = (self.places[series as usize] as usize).checked_sub(1)?;
        let in_block = self.block_rows;
        let start = place % in_block * self.steps;
        Some(&mut self.blocks[place / in_block][start..start + self.steps])
    }

    /// Forgets all rows.
    pub(super) fn release(&mut self, rt: &dyn OperatorRuntime) {
        rt.release(std::mem::take(&mut self.reserved_bytes));
        *self = Self::new(self.steps, 0);
    }
}

impl RowNode for MapNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        map_row(&self.0, row.as_mut(), rt);
        Ok(row.has_value().then_some(series))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, prop, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::testing::Ledger;
    use crate::tile::ABSENT;

    const STEPS: usize = SHARED_STEPS_MIN;

    /// Rows of four runs, of which many are constant and equal.
    fn row() -> impl Strategy<Value = Row> {
        let values = vec![ABSENT, ABSENT, ABSENT, ABSENT, 0.0, 0.0, 0.0, -0.0, f64::NAN];
        prop::collection::vec(prop::sample::select(values), 4).prop_map(|runs| {
            let cells = runs.into_iter().flat_map(|value| [value; STEPS / 4]).collect();
            Row { cells, histograms: vec![] }
        })
    }

    fn bits(cells: &[f64]) -> Vec<u64> {
        cells.iter().map(|cell| cell.to_bits()).collect()
    }

    proptest! {
        #[test]
        fn sharing_cells_changes_no_row(
            writes in prop::collection::vec((0..12_u32, row()), 0..40),
        ) {
            let (mut rows, rt) = (Rows::new(STEPS, 12), Ledger::default());
            let mut expected: HashMap<u32, Vec<u64>> = HashMap::new();
            for (series, row) in &writes {
                match expected.insert(*series, bits(&row.cells)) {
                    None => rows.insert_shared(*series, row.as_ref(), &rt).unwrap(),
                    Some(_) => rows.replace(*series, row.as_ref(), &rt).unwrap(),
                }
            }
            prop_assert!(rows.rows <= expected.len());
            for (series, cells) in expected {
                prop_assert_eq!(bits(rows.get(series).unwrap().cells), cells);
            }
        }
    }

    #[test]
    fn equal_constant_rows_are_kept_once() {
        let (mut rows, rt) = (Rows::new(STEPS, 100), Ledger::default());
        for series in 0..100_u32 {
            let mut row = Row::absent(STEPS);
            row.cells[series as usize % 3..].fill(1.0);
            rows.insert_shared(series, row.as_ref(), &rt).unwrap();
        }
        assert_eq!(rows.rows, 3);
    }
}
