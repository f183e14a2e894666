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
//! Invariant: an absent cell holds [`ABSENT`], the stale marker, which no selector or function ever returns (arithmetic
//! makes it quiet). So kernels look at one slice of floats, and no bitmap is built. In a tile from another process, an
//! absent cell may also be an Arrow null. NaN is a value.

use std::sync::{Arc, LazyLock};

use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, UInt32Type};
use arrow_array::{Array, ArrayRef, FixedSizeListArray, Float64Array, RecordBatch, UInt32Array};
use arrow_buffer::{NullBuffer, ScalarBuffer};
use arrow_schema::{DataType, Field, FieldRef, Schema, SchemaRef};
use model::{FailureKind, Histogram};
use smallvec::SmallVec;

use crate::kernel::lanes::may_have_nan;
use crate::op::OpError;
use crate::row::{Row, RowMut, StepHistogram};
use histogram::{HistogramsBuilder, HistogramsView};

mod histogram;
mod layout;
mod rollups;
mod samples;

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

/// How many times as much room a column gets when it is full. Most tiles have a row or two, and room for a full one is
/// more than the allocator has at hand.
const ROOM_GROWTH: usize = 4;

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
    row.iter().filter(|cell| !is_absent(**cell)).count()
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

/// Gathers rows until a tile is full.
#[derive(Debug)]
pub struct TileBuilder {
    schema: SchemaRef,
    steps: usize,
    series: Vec<u32>,
    columns: SmallVec<[Vec<f64>; STATE_PARTS_MAX]>,
    histograms: HistogramsBuilder,
    /// Those of the last row, until the next one comes.
    last: Vec<StepHistogram>,
    /// The rows for which the next tile gets room at once: those of the previous one, or what the caller expects.
    expected_rows: usize,
}

/// Reads a series tile or a state tile.
#[derive(Debug, Clone)]
pub struct TileView<'a> {
    steps: usize,
    series: &'a [u32],
    columns: SmallVec<[&'a [f64]; STATE_PARTS_MAX]>,
    histograms: Option<HistogramsView<'a>>,
}

impl TileBuilder {
    /// For series tiles.
    #[must_use]
    pub fn for_series(steps: usize) -> Self {
        Self::new(steps, SERIES_COLUMNS)
    }

    /// For tiles with one column of cells for each name.
    #[must_use]
    pub fn new(steps: usize, columns: &[&str]) -> Self {
        let mut fields = vec![Field::new("series", DataType::UInt32, false)];
        let cells = DataType::FixedSizeList(item(), list_size(steps));
        fields.extend(columns.iter().map(|name| Field::new(*name, cells.clone(), false)));
        Self {
            schema: Arc::new(Schema::new(fields)),
            steps,
            series: Vec::new(),
            columns: columns.iter().map(|_| Vec::new()).collect(),
            histograms: HistogramsBuilder::default(),
            last: vec![],
            expected_rows: 0,
        }
    }

    /// The same builder for about `rows` rows, whose cells are then not moved while a tile grows.
    pub(crate) const fn expecting(mut self, rows: usize) -> Self {
        self.expected_rows = rows;
        self
    }

    /// The columns of tiles of this kind that have histograms.
    #[must_use]
    pub fn full_schema(&self) -> SchemaRef {
        let fields = self.schema.fields().iter().cloned();
        Arc::new(Schema::new(fields.chain([histogram::field()]).collect::<Vec<_>>()))
    }

    /// The number of rows gathered so far.
    #[must_use]
    pub fn len(&self) -> usize {
        self.series.len()
    }

    /// Whether there is no row yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// Whether the tile should be taken before the next row.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.len() >= rows_per_tile(self.steps) || self.histograms.is_full()
    }

    /// Appends a row without values to a series tile and lends it to be written.
    pub fn push_row(&mut self, series: u32) -> RowMut<'_> {
        self.start_row(series);
        let column = &mut self.columns[0];
        let start = column.len();
        column.resize(start + self.steps, ABSENT);
        RowMut { cells: &mut column[start..], histograms: &mut self.last }
    }

    /// Adds `series`, and makes room for its cells.
    fn start_row(&mut self, series: u32) {
        self.settle();
        self.series.push(series);
        for column in &mut self.columns {
            if column.capacity() < column.len() + self.steps {
                let (len, expected) = (self.series.len(), self.expected_rows);
                let rows = if len <= expected { expected } else { len * ROOM_GROWTH };
                let cells = rows.min(rows_per_tile(self.steps)) * self.steps;
                column.reserve_exact(cells.saturating_sub(column.len()));
            }
        }
    }

    /// Keeps the histograms of the last row, which nobody can write any more.
    fn settle(&mut self) {
        if !self.last.is_empty() {
            self.histograms.append(self.series.len() - 1, &mut self.last);
        }
    }

    /// Appends a histogram to the last row, which cannot be taken back afterwards.
    pub(crate) fn push_histogram(&mut self, step: usize, value: &Histogram) {
        self.settle();
        self.histograms.push(self.series.len() - 1, crate::roster::series_index(step), value);
    }

    /// Takes the last row back.
    pub fn pop_row(&mut self) {
        if self.series.pop().is_some() {
            self.last.clear();
            for column in &mut self.columns {
                column.truncate(column.len() - self.steps);
            }
        }
    }

    /// Appends a row to all columns; `parts` has a slice of cells for each. Lends the row's
    /// histograms to be written.
    pub fn push_parts(&mut self, series: u32, parts: &[&[f64]]) -> &mut Vec<StepHistogram> {
        self.start_row(series);
        for (column, part) in self.columns.iter_mut().zip(parts) {
            column.extend_from_slice(part);
        }
        &mut self.last
    }

    /// A tile of complete `columns`, which are not copied. The builder must be empty.
    pub(crate) fn take_columns(
        &mut self,
        series: Vec<u32>,
        columns: [Vec<f64>; STATE_PARTS_MAX],
    ) -> Result<RecordBatch, OpError> {
        self.series = series;
        self.columns.iter_mut().zip(columns).for_each(|(ours, theirs)| *ours = theirs);
        self.take()
    }

    /// The gathered rows as a tile; the builder is empty afterwards.
    ///
    /// # Errors
    /// When Arrow refuses the columns, which would be a bug.
    pub fn take(&mut self) -> Result<RecordBatch, OpError> {
        self.settle();
        let rows = self.series.len();
        self.expected_rows = rows;
        let mut columns: Vec<ArrayRef> =
            vec![Arc::new(UInt32Array::from(std::mem::take(&mut self.series)))];
        for column in &mut self.columns {
            let mut cells = std::mem::take(column);
            // Whoever keeps a small tile should not keep the room for a full one.
            cells.shrink_to_fit();
            columns.push(Arc::new(cells_array(cells, self.steps)?));
        }
        let mut schema = Arc::clone(&self.schema);
        if !self.histograms.is_empty() {
            columns.push(self.histograms.take(rows)?);
            schema = self.full_schema();
        }
        RecordBatch::try_new(schema, columns).map_err(|e| malformed(&e))
    }
}

impl<'a> TileView<'a> {
    /// Reads `tile`, whose grid has `steps` steps.
    ///
    /// # Errors
    /// When the columns are not those of a tile.
    pub fn new(tile: &'a RecordBatch, steps: usize) -> Result<Self, OpError> {
        let (mut columns, mut histograms) = (SmallVec::new(), None);
        for (column, field) in tile.columns().iter().zip(tile.schema_ref().fields()).skip(1) {
            if field.name() == histogram::COLUMN {
                histograms = HistogramsView::new(column)?;
                continue;
            }
            let list = column
                .as_fixed_size_list_opt()
                .filter(|list| list.value_length() == list_size(steps))
                .ok_or_else(|| malformed(&"a column of cells has another number of steps"))?;
            let cells = list
                .values()
                .as_primitive_opt::<Float64Type>()
                .ok_or_else(|| malformed(&"cells are not Float64"))?;
            check_nulls(cells)?;
            columns.push(cells.values().as_ref());
        }
        if columns.is_empty() || columns.len() > STATE_PARTS_MAX {
            return Err(malformed(&"a tile has one to three columns of cells"));
        }
        Ok(Self { steps, series: series_column(tile)?, columns, histograms })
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

    /// The cells of row `i` of a series tile.
    #[must_use]
    pub fn row(&self, i: usize) -> &'a [f64] {
        self.part(0, i)
    }

    /// The cells of row `i` in column `part`.
    #[must_use]
    pub fn part(&self, part: usize, i: usize) -> &'a [f64] {
        &self.columns[part][i * self.steps..(i + 1) * self.steps]
    }

    /// All parts of the state in row `i`.
    #[must_use]
    pub fn parts(&self, i: usize) -> SmallVec<[&'a [f64]; STATE_PARTS_MAX]> {
        (0..self.columns.len()).map(|part| self.part(part, i)).collect()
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

    /// Copies row `i` of a series tile to `row`, which keeps its buffers.
    ///
    /// # Errors
    /// When its histograms are damaged.
    pub fn copy_row(&self, i: usize, row: &mut Row) -> Result<(), OpError> {
        row.cells.clear();
        row.cells.extend_from_slice(self.row(i));
        let Some(histograms) = self.histograms else {
            row.histograms.clear();
            return Ok(());
        };
        histograms.replace(i, &mut row.histograms)
    }

    /// The number of row `i` at step `step`.
    #[must_use]
    pub fn cell(&self, i: usize, step: usize) -> Option<f64> {
        Some(self.row(i)[step]).filter(|cell| !is_absent(*cell))
    }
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
