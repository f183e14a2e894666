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
//! Invariant: an absent cell is an Arrow null *and* its slot holds [`ABSENT`], the stale marker,
//! which no selector or function ever returns (arithmetic makes it quiet). So kernels look at
//! one slice of floats and never at bitmaps, and foreign readers of Arrow see nulls. NaN is a
//! value.

use std::sync::{Arc, LazyLock};

use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, UInt32Type};
use arrow_array::{Array, ArrayRef, FixedSizeListArray, Float64Array, RecordBatch, UInt32Array};
use arrow_buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};
use arrow_schema::{DataType, Field, FieldRef, Schema, SchemaRef};
use model::FailureKind;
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
        }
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
        self.len() >= rows_per_tile(self.steps)
    }

    /// Appends a row without values to a series tile and lends it to be written.
    pub fn push_row(&mut self, series: u32) -> RowMut<'_> {
        self.settle();
        self.series.push(series);
        let column = &mut self.columns[0];
        let start = column.len();
        if column.capacity() < start + self.steps {
            let rows = (self.series.len() * ROOM_GROWTH).min(rows_per_tile(self.steps));
            column.reserve_exact((rows * self.steps).saturating_sub(start));
        }
        column.resize(start + self.steps, ABSENT);
        RowMut { cells: &mut column[start..], histograms: &mut self.last }
    }

    /// Keeps the histograms of the last row, which nobody can write any more.
    fn settle(&mut self) {
        if !self.last.is_empty() {
            self.histograms.append(self.series.len() - 1, &mut self.last);
        }
    }

    /// Makes room for `rows` more rows, as far as they fit into this tile.
    pub(crate) fn reserve(&mut self, rows: usize) {
        let cells = rows.min(rows_per_tile(self.steps).saturating_sub(self.len())) * self.steps;
        self.columns.iter_mut().for_each(|column| column.reserve_exact(cells));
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
        self.settle();
        self.series.push(series);
        for (column, part) in self.columns.iter_mut().zip(parts) {
            column.extend_from_slice(part);
        }
        &mut self.last
    }

    /// The gathered rows as a tile; the builder is empty afterwards.
    ///
    /// # Errors
    /// When Arrow refuses the columns, which would be a bug.
    pub fn take(&mut self) -> Result<RecordBatch, OpError> {
        self.settle();
        let rows = self.series.len();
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

    /// Copies row `i` of a series tile to `row`, which keeps its buffers.
    ///
    /// # Errors
    /// When its histograms are damaged.
    pub fn copy_row(&self, i: usize, row: &mut Row) -> Result<(), OpError> {
        row.cells.clear();
        row.cells.extend_from_slice(self.row(i));
        row.histograms.clear();
        self.histograms(i, &mut row.histograms)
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
    let nulls = has_absent(&cells).then(|| {
        NullBuffer::new(BooleanBuffer::collect_bool(cells.len(), |i| !is_absent(cells[i])))
    });
    let values = Float64Array::new(ScalarBuffer::from(cells), nulls);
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
mod tests {
    use model::Histogram;
    use model::histogram::{CUSTOM_SCHEMA, ResetHint, Side};

    use super::*;

    #[test]
    fn rows_come_back_and_absent_cells_are_nulls() {
        let mut builder = TileBuilder::for_series(3);
        builder.push_row(7).cells.copy_from_slice(&[1.0, ABSENT, f64::NAN]);
        builder.push_row(8);
        builder.pop_row();
        builder.push_row(9).cells.copy_from_slice(&[4.0, 5.0, 6.0]);
        let tile = builder.take().unwrap();
        assert!(builder.is_empty());

        let view = TileView::new(&tile, 3).unwrap();
        assert_eq!(view.series(), [7, 9]);
        assert_eq!(view.cell(0, 0), Some(1.0));
        assert_eq!(view.cell(0, 1), None);
        assert!(view.cell(0, 2).unwrap().is_nan());
        assert_eq!(view.row(1), [4.0, 5.0, 6.0]);
        let cells = tile.column(1).as_fixed_size_list().values();
        assert_eq!(cells.null_count(), 1);
        assert!(cells.is_null(1));
    }

    #[test]
    fn histograms_come_back_bit_by_bit() {
        let value = Arc::new(Histogram {
            hint: ResetHint::Gauge,
            schema: CUSTOM_SCHEMA,
            count: 3.5,
            sum: f64::NAN,
            positive: Side::consecutive(1, vec![1.0, 2.5]),
            custom_bounds: Arc::from([0.5, 1.0, 2.0]),
            ..Histogram::default()
        });
        let mut builder = TileBuilder::for_series(2);
        builder.push_row(0);
        builder.push_row(1).push_histogram(1, Arc::clone(&value));
        builder.push_row(2).push_histogram(0, Arc::clone(&value));
        builder.pop_row();
        builder.push_row(3);
        let schema = builder.full_schema();
        let tile = builder.take().unwrap();
        assert_eq!(tile.schema(), schema);
        let view = TileView::new(&tile, 2).unwrap();
        let mut row = Row::absent(2);
        let mut of = |i| {
            view.copy_row(i, &mut row).unwrap();
            row.histograms.clone()
        };
        assert!(of(0).is_empty() && of(2).is_empty());
        let [one] = &of(1)[..] else { panic!("one histogram") };
        assert!(one.step == 1 && one.value.same_bits(&value) && one.value.hint == ResetHint::Gauge);

        builder.push_row(4).cells.fill(1.0);
        let tile = builder.take().unwrap();
        assert_eq!(tile.num_columns(), 2);
        assert!(!TileView::new(&tile, 2).unwrap().has_histograms());
    }

    #[test]
    fn rows_outgrow_the_room_that_they_find() {
        for rows in [1, 4, 5, 20, 21, 272, 273, 300] {
            let mut builder = TileBuilder::for_series(240);
            for series in 0..rows {
                builder.push_row(series).cells.fill(f64::from(series));
            }
            let tile = builder.take().unwrap();
            let view = TileView::new(&tile, 240).unwrap();
            assert_eq!(view.len(), rows as usize);
            for series in 0..rows {
                assert_eq!(view.cell(series as usize, 239), Some(f64::from(series)));
            }
        }
    }

    #[test]
    fn a_slice_of_a_tile_is_a_tile() {
        let mut builder = TileBuilder::for_series(2);
        for series in 0..4_u32 {
            builder.push_row(series).cells.fill(f64::from(series));
        }
        let tile = builder.take().unwrap().slice(2, 2);
        let view = TileView::new(&tile, 2).unwrap();
        assert_eq!((view.series(), view.row(1)), (&[2, 3][..], &[3.0, 3.0][..]));
    }

    #[test]
    fn a_tile_of_another_grid_is_refused() {
        let mut builder = TileBuilder::for_series(2);
        builder.push_row(0);
        let tile = builder.take().unwrap();
        let error = TileView::new(&tile, 3).unwrap_err().to_string();
        assert_eq!(error, "malformed tile: a column of cells has another number of steps");
        assert!(SamplesView::new(&tile).is_err());
    }

    #[test]
    fn a_null_without_its_marker_is_noticed() {
        let cells = Float64Array::from(vec![Some(1.0), None]);
        let list = FixedSizeListArray::try_new(item(), 2, Arc::new(cells), None).unwrap();
        let tile = RecordBatch::try_from_iter([
            ("series", Arc::new(UInt32Array::from(vec![0])) as ArrayRef),
            ("f", Arc::new(list) as ArrayRef),
        ])
        .unwrap();
        assert!(TileView::new(&tile, 2).is_err());
    }

    #[test]
    fn tiles_have_about_64_k_cells() {
        assert_eq!(rows_per_tile(1), 8_192);
        assert_eq!(rows_per_tile(240), 273);
        assert_eq!(rows_per_tile(100_000), 1);
    }
}
