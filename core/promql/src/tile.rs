//! Tiles: what moves between kernels. A row is a series (or a group), a column of cells a step.
//!
//! ```text
//! series tile   series: UInt32 │ f: FixedSizeList<Float64, S> │ h?
//! state tile    series: UInt32 │ one FixedSizeList<Float64, S> for each part of the state │ h?
//! samples tile  series: UInt32 │ t: List<Int64> │ v: List<Float64> │ s? │ (ht: List<Int64> │ hs? │ h)?
//! rollup tile   series: UInt32 │ a column for each number of a rollup, and a row for each rollup
//! ```
//!
//! `h` are native histograms; the column is left out when a tile has none. `s` and `hs` say since when samples have been
//! counted, if the fragment asks for that.
//!
//! `series` indexes the roster that was sent before the tiles; `S` is the number of steps.
//!
//! In memory, rows of series and states are trimmed to the steps from their first value to their last one. If that shortens
//! any row, the columns of cells are a `List<Float64>`, followed by `before: UInt32 │ after: UInt32`: the numbers of steps
//! that were left out. [`TileView`] reads both forms. Only the dense one is sent to other processes.
//!
//! Invariant: an absent cell holds [`ABSENT`], the stale marker, which no selector or function ever returns (arithmetic
//! makes it quiet). So kernels look at one slice of floats, and no bitmap is built. In a tile from another process, an
//! absent cell may also be an Arrow null. NaN is a value.

use std::sync::{Arc, LazyLock};

use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, UInt32Type};
use arrow_array::{Array, ArrayRef, FixedSizeListArray, Float64Array, RecordBatch};
use arrow_buffer::{ArrowNativeType, NullBuffer, ScalarBuffer};
use arrow_schema::{DataType, Field, FieldRef};
use model::{FailureKind, Histogram};
use smallvec::SmallVec;

use crate::kernel::lanes::may_have_nan;
use crate::op::{OpError, OperatorRuntime};
use crate::row::{Row, RowRef, StepHistogram};
use histogram::HistogramsView;

mod builder;
mod dense;
mod histogram;
mod layout;
mod rollups;
mod samples;

pub use builder::TileBuilder;
pub use dense::{to_dense, trimmed};
pub use layout::{TileLayout, has_histograms};
pub use rollups::{RollupsBuilder, RollupsView};
pub use samples::{SamplesBuilder, SamplesView};

/// What an absent cell holds.
pub const ABSENT: f64 = model::sample::stale_nan();

/// About how many cells a tile has: 512 KiB a column, so that it stays in the second-level cache.
pub const TILE_CELLS: usize = 65_536;

/// The most rows of a tile, however few steps it has.
pub const TILE_ROWS_MAX: usize = 8_192;

/// The most parts that a state tile has.
pub const STATE_PARTS_MAX: usize = 3;

/// The columns of a trimmed tile that count the steps before and after each row's cells.
const BEFORE: &str = "before";
const AFTER: &str = "after";

/// The cell of each column at a step without a value. Only the first part of a state marks that.
pub const EMPTY_PARTS: [f64; STATE_PARTS_MAX] = [ABSENT, 0.0, 0.0];

/// The columns of cells of series tiles.
const SERIES_COLUMNS: &[&str] = &["f"];

/// Whether a cell has no value.
#[must_use]
#[inline]
pub const fn is_absent(cell: f64) -> bool {
    model::sample::is_stale(cell)
}

/// How many cells have a value.
#[must_use]
pub fn count_present(row: &[f64]) -> usize {
    let count = |chunk: &[f64]| match may_have_nan(chunk) {
        true => chunk.iter().filter(|cell| !is_absent(**cell)).count(),
        false => chunk.len(),
    };
    row.chunks(256).map(count).sum()
}

/// Whether any cell has no value.
#[must_use]
pub fn has_absent(cells: &[f64]) -> bool {
    cells.chunks(256).any(|chunk| may_have_nan(chunk) && chunk.iter().any(|cell| is_absent(*cell)))
}

/// How many rows a tile with `steps` steps has when it is full.
#[must_use]
pub fn rows_per_tile(steps: usize) -> usize {
    (TILE_CELLS / steps.max(1)).clamp(1, TILE_ROWS_MAX)
}

/// The number of values in a tile of any kind. Rollups are not counted.
#[must_use]
pub fn samples_of(tile: &RecordBatch) -> usize {
    let count = |column: Option<&ArrayRef>| {
        let column = column?;
        let items = match column.as_fixed_size_list_opt() {
            Some(list) => list.values(),
            None => column.as_list_opt::<i32>()?.values(),
        };
        let cells = items.as_primitive_opt::<Float64Type>();
        Some(cells.map_or(items.len(), |cells| count_present(cells.values())))
    };
    let histograms = tile.columns().last().filter(|_| has_histograms(tile));
    count(tile.columns().get(1)).unwrap_or(0) + count(histograms).unwrap_or(0)
}

/// Charges the memory and the samples of a tile that is kept.
///
/// # Errors
/// When a limit of the query would be exceeded; nothing is charged then.
pub fn hold(tile: &RecordBatch, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
    let samples = samples_of(tile);
    rt.hold_samples(samples)?;
    rt.reserve(tile.get_array_memory_size()).inspect_err(|_| rt.release_samples(samples))
}

/// Releases the charges of [`hold`].
pub fn release(tile: &RecordBatch, rt: &dyn OperatorRuntime) {
    rt.release_samples(samples_of(tile));
    rt.release(tile.get_array_memory_size());
}

/// Reads a series tile or a state tile.
#[derive(Debug, Clone)]
pub struct TileView<'a> {
    steps: usize,
    series: &'a [u32],
    columns: SmallVec<&'a [f64], STATE_PARTS_MAX>,
    /// In a trimmed tile, the step of each row's first cell; otherwise empty.
    firsts: &'a [u32],
    /// In a trimmed tile, the positions of the rows in each column.
    offsets: &'a [i32],
    histograms: Option<HistogramsView<'a>>,
}

impl<'a> TileView<'a> {
    /// Reads `tile`, whose grid has `steps` steps.
    ///
    /// # Errors
    /// When the columns are not those of a tile.
    pub fn new(tile: &'a RecordBatch, steps: usize) -> Result<Self, OpError> {
        let view = Self::of_any_grid(tile)?;
        if view.steps != steps {
            return Err(malformed(&"a column of cells has another number of steps"));
        }
        Ok(view)
    }

    fn of_any_grid(tile: &'a RecordBatch) -> Result<Self, OpError> {
        let mut view = Self {
            steps: 0,
            series: series_column(tile)?,
            columns: SmallVec::new(),
            firsts: &[],
            offsets: &[],
            histograms: None,
        };
        for (column, field) in tile.columns().iter().zip(tile.schema_ref().fields()).skip(1) {
            match field.name().as_str() {
                histogram::COLUMN => view.histograms = HistogramsView::new(column)?,
                BEFORE => view.firsts = step_counts(column)?,
                AFTER => {
                    let after = step_counts(column)?[0] as usize;
                    view.steps = view.numbers(0).steps().end + after;
                }
                _ => view.add_cells(column)?,
            }
        }
        if view.columns.is_empty() || view.columns.len() > STATE_PARTS_MAX {
            return Err(malformed(&"a tile has one to three columns of cells"));
        }
        Ok(view)
    }

    fn add_cells(&mut self, column: &'a ArrayRef) -> Result<(), OpError> {
        let wrong = || malformed(&"cells are not a list of Float64");
        let cells = if let Some(list) = column.as_fixed_size_list_opt() {
            self.steps = list.value_length().as_usize();
            list.values()
        } else {
            let list = column.as_list_opt::<i32>().ok_or_else(wrong)?;
            self.offsets = list.value_offsets();
            list.values()
        };
        let cells = cells.as_primitive_opt::<Float64Type>().ok_or_else(wrong)?;
        check_nulls(cells)?;
        self.columns.push(cells.values());
        Ok(())
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.series.len()
    }

    /// Whether there is no row.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// The roster index of each row.
    #[must_use]
    pub fn series(&self) -> &'a [u32] {
        self.series
    }

    /// The first column of row `i`, expanded to a cell for each step.
    #[must_use]
    pub fn row(&self, i: usize) -> Vec<f64> {
        let mut cells = Vec::with_capacity(self.steps);
        self.numbers(i).expand(0..self.steps, ABSENT, &mut cells);
        cells
    }

    /// The first column of row `i`, without the row's histograms.
    #[must_use]
    #[inline]
    pub fn numbers(&self, i: usize) -> RowRef<'a> {
        self.part(0, i)
    }

    /// The cells of row `i` in column `part`.
    #[must_use]
    #[inline]
    pub fn part(&self, part: usize, i: usize) -> RowRef<'a> {
        let column = self.columns[part];
        let Some(first) = self.firsts.get(i) else {
            return RowRef::of_numbers(0, &column[i * self.steps..][..self.steps]);
        };
        let cells = &column[self.offsets[i].as_usize()..self.offsets[i + 1].as_usize()];
        RowRef::of_numbers(*first as usize, cells)
    }

    /// All parts of the state in row `i`. They have the steps of [`Self::numbers`].
    #[must_use]
    pub fn parts(&self, i: usize) -> SmallVec<&'a [f64], STATE_PARTS_MAX> {
        (0..self.columns.len()).map(|part| self.part(part, i).cells).collect()
    }

    /// Whether any row may have histograms.
    #[must_use]
    pub const fn has_histograms(&self) -> bool {
        self.histograms.is_some()
    }

    /// Appends the histograms of row `i` to `out`.
    ///
    /// # Errors
    /// When they are damaged.
    pub fn histograms(&self, i: usize, out: &mut Vec<StepHistogram>) -> Result<(), OpError> {
        self.histograms.map_or(Ok(()), |histograms| histograms.read(i, out))
    }

    /// Calls `visit` with each step of row `i` that has histograms, and with the first two of them, which are only lent.
    pub(crate) fn visit_histograms(
        &self,
        i: usize,
        visit: impl FnMut(usize, &Histogram, Option<&mut Histogram>) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        self.histograms.map_or(Ok(()), |histograms| histograms.visit(i, visit))
    }

    /// Expands row `i` of a series tile into `row`, which keeps its buffers.
    ///
    /// # Errors
    /// When its histograms are damaged.
    pub fn copy_row(&self, i: usize, row: &mut Row) -> Result<(), OpError> {
        row.cells.clear();
        self.numbers(i).expand(0..self.steps, ABSENT, &mut row.cells);
        let Some(histograms) = self.histograms else {
            row.histograms.clear();
            return Ok(());
        };
        histograms.replace(i, &mut row.histograms)
    }

    /// The number of row `i` at step `step`.
    #[must_use]
    pub fn cell(&self, i: usize, step: usize) -> Option<f64> {
        Some(self.numbers(i).cell(step)).filter(|cell| !is_absent(*cell))
    }
}

fn step_counts(column: &ArrayRef) -> Result<&[u32], OpError> {
    let counts = column.as_primitive_opt::<UInt32Type>().filter(|counts| !counts.is_empty());
    Ok(counts.ok_or_else(|| malformed(&"a trimmed tile lacks its step counts"))?.values())
}

fn item() -> FieldRef {
    static ITEM: LazyLock<FieldRef> =
        LazyLock::new(|| Arc::new(Field::new("item", DataType::Float64, true)));
    FieldRef::clone(&ITEM)
}

fn list_size(len: usize) -> i32 {
    i32::try_from(len).expect("grids and tiles are limited to far fewer than 2^31 cells")
}

fn cells_array(cells: Vec<f64>, steps: usize) -> Result<FixedSizeListArray, OpError> {
    let values = Float64Array::new(ScalarBuffer::from(cells), None);
    FixedSizeListArray::try_new(item(), list_size(steps), Arc::new(values), None)
        .map_err(|e| malformed(&e))
}

/// A tile that went through foreign code may have lost what its null slots hold.
fn check_nulls(cells: &Float64Array) -> Result<(), OpError> {
    let leading = |nulls: &NullBuffer| nulls.valid_slices().next().filter(|(start, _)| *start == 0);
    let first_null = cells.nulls().map(|nulls| leading(nulls).map_or(0, |(_, end)| end));
    match first_null.and_then(|i| cells.values().get(i)) {
        Some(cell) if !is_absent(*cell) => {
            Err(malformed(&"a null cell does not hold the absent marker"))
        }
        _ => Ok(()),
    }
}

/// The roster index of each row, in a tile of any kind.
///
/// # Errors
/// When it has no such column.
pub fn series_column(tile: &RecordBatch) -> Result<&[u32], OpError> {
    tile.columns()
        .first()
        .and_then(|column| column.as_primitive_opt::<UInt32Type>())
        .map(|column| column.values().as_ref())
        .ok_or_else(|| malformed(&"the first column is not series: UInt32"))
}

/// The error about a tile that is not one.
#[must_use]
pub fn malformed(why: &dyn std::fmt::Display) -> OpError {
    OpError::new(
        FailureKind::Internal,
        "err-varve-malformed-tile",
        format!("malformed tile: {why}"),
    )
}

#[cfg(test)]
mod tests;
