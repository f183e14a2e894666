//! Builds series tiles and state tiles, and trims each row when the next one begins.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, Float64Array, ListArray, RecordBatch, UInt32Array};
use arrow_buffer::OffsetBuffer;
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use model::Histogram;
use smallvec::SmallVec;

use super::histogram::{self, HistogramsBuilder};
use super::{
    ABSENT, AFTER, BEFORE, SERIES_COLUMNS, STATE_PARTS_MAX, cells_array, item, list_size,
    malformed, rows_per_tile,
};
use crate::op::OpError;
use crate::roster::series_index;
use crate::row::{RowMut, RowRef, StepHistogram};

/// The factor by which a full column grows. Most tiles have a row or two, and room for a full tile is more than the
/// allocator has at hand.
const ROOM_GROWTH: usize = 4;

/// Gathers rows until a tile is full.
#[derive(Debug)]
pub struct TileBuilder {
    /// The schema of dense tiles without histograms.
    pub(super) schema: SchemaRef,
    /// The same for trimmed tiles, once there was one.
    trimmed_schema: Option<SchemaRef>,
    steps: usize,
    series: Vec<u32>,
    /// The steps at which each row has cells.
    spans: Vec<Range<usize>>,
    columns: SmallVec<Vec<f64>, STATE_PARTS_MAX>,
    pub(super) histograms: HistogramsBuilder,
    /// The histograms of the last row, until the next row begins.
    last: Vec<StepHistogram>,
    /// The rows for which the next tile gets room at once: those of the previous one, or as many as the caller expects.
    expected_rows: usize,
}

impl TileBuilder {
    /// A builder of series tiles.
    #[must_use]
    pub fn for_series(steps: usize) -> Self {
        Self::new(steps, SERIES_COLUMNS)
    }

    /// A builder of tiles with one column of cells for each name.
    #[must_use]
    pub fn new(steps: usize, columns: &[&str]) -> Self {
        let mut fields = vec![Field::new("series", DataType::UInt32, false)];
        let cells = DataType::FixedSizeList(item(), list_size(steps));
        fields.extend(columns.iter().map(|name| Field::new(*name, cells.clone(), false)));
        Self {
            schema: Arc::new(Schema::new(fields)),
            trimmed_schema: None,
            steps,
            series: Vec::new(),
            spans: Vec::new(),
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

    /// The schema of dense tiles that have histograms.
    #[must_use]
    pub fn full_schema(&self) -> SchemaRef {
        with_histograms(&self.schema)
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

    /// Whether the tile should be taken before the next row. Short rows count in full, so that the dense form is bounded.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.len() >= rows_per_tile(self.steps) || self.histograms.is_full()
    }

    /// Appends a row without values to a series tile, and returns all of its steps to be written.
    pub fn push_row(&mut self, series: u32) -> RowMut<'_> {
        self.start_row(series, 0..self.steps);
        let column = &mut self.columns[0];
        let start = column.len();
        column.resize(start + self.steps, ABSENT);
        RowMut { cells: &mut column[start..], histograms: &mut self.last }
    }

    /// Appends a copy of `row` to a tile with one column of cells.
    pub fn push(&mut self, series: u32, row: RowRef<'_>) {
        let row = row.trimmed();
        self.push_parts(series, row.first, &[row.cells]);
        for at in row.histograms {
            self.push_histogram(at.step as usize, &at.value);
        }
    }

    /// Appends a row with one of `parts` in each column, from step `first`. Returns the row's histograms to be written,
    /// which must be at steps with cells.
    pub fn push_parts(
        &mut self,
        series: u32,
        first: usize,
        parts: &[&[f64]],
    ) -> &mut Vec<StepHistogram> {
        self.start_row(series, first..first + parts[0].len());
        for (column, part) in self.columns.iter_mut().zip(parts) {
            column.extend_from_slice(part);
        }
        &mut self.last
    }

    /// Appends a histogram to the last row, which cannot be removed afterwards.
    pub(crate) fn push_histogram(&mut self, step: usize, value: &Histogram) {
        self.encode_histograms();
        self.histograms.push(self.series.len() - 1, series_index(step), value);
    }

    /// Removes the last row.
    pub fn pop_row(&mut self) {
        if let Some(span) = self.spans.pop() {
            self.series.pop();
            self.last.clear();
            for column in &mut self.columns {
                column.truncate(column.len() - span.len());
            }
        }
    }

    /// The gathered rows as a tile; the builder is empty afterwards.
    ///
    /// # Errors
    /// When Arrow refuses the columns, which would be a bug.
    pub fn take(&mut self) -> Result<RecordBatch, OpError> {
        self.end_row();
        let rows = self.series.len();
        self.expected_rows = rows;
        let mut columns: Vec<ArrayRef> =
            vec![Arc::new(UInt32Array::from(std::mem::take(&mut self.series)))];
        let mut schema = if self.columns[0].len() == rows * self.steps {
            self.take_dense(&mut columns)?
        } else {
            self.take_trimmed(&mut columns)?
        };
        self.spans.clear();
        if !self.histograms.is_empty() {
            columns.push(self.histograms.take(rows)?);
            schema = with_histograms(&schema);
        }
        RecordBatch::try_new(schema, columns).map_err(|e| malformed(&e))
    }

    fn take_dense(&mut self, out: &mut Vec<ArrayRef>) -> Result<SchemaRef, OpError> {
        for column in &mut self.columns {
            out.push(Arc::new(cells_array(take_cells(column), self.steps)?));
        }
        Ok(Arc::clone(&self.schema))
    }

    fn take_trimmed(&mut self, out: &mut Vec<ArrayRef>) -> Result<SchemaRef, OpError> {
        let offsets = OffsetBuffer::from_lengths(self.spans.iter().map(ExactSizeIterator::len));
        for column in &mut self.columns {
            let cells = Arc::new(Float64Array::from(take_cells(column)));
            let list = ListArray::try_new(item(), offsets.clone(), cells, None);
            out.push(Arc::new(list.map_err(|e| malformed(&e))?));
        }
        let before = self.spans.iter().map(|span| series_index(span.start));
        let after = self.spans.iter().map(|span| series_index(self.steps - span.end));
        out.push(Arc::new(UInt32Array::from_iter_values(before)));
        out.push(Arc::new(UInt32Array::from_iter_values(after)));
        let schema = self.trimmed_schema.get_or_insert_with(|| {
            let names = self.schema.fields().iter().map(|field| field.name().as_str());
            let columns = names.chain([BEFORE, AFTER]).zip(out.iter());
            let fields = columns.map(|(name, it)| Field::new(name, it.data_type().clone(), false));
            Arc::new(Schema::new(fields.collect::<Vec<_>>()))
        });
        Ok(Arc::clone(schema))
    }

    /// Adds `series`, and makes room for its cells at the steps of `span`.
    fn start_row(&mut self, series: u32, span: Range<usize>) {
        self.end_row();
        self.series.push(series);
        let rows = self.series.len();
        for column in &mut self.columns {
            if column.capacity() < column.len() + span.len() {
                let is_expected = rows <= self.expected_rows;
                let rows = if is_expected { self.expected_rows } else { rows * ROOM_GROWTH };
                let cells = rows.min(rows_per_tile(self.steps)) * self.steps;
                column.reserve_exact(cells.saturating_sub(column.len()));
            }
        }
        self.spans.push(span);
    }

    /// Trims the last row, if there is one. Steps with histograms keep their cells, where an average has its counts.
    fn end_row(&mut self) {
        self.encode_histograms();
        let Some(span) = self.spans.last_mut() else { return };
        let start = self.columns[0].len() - span.len();
        let row = RowRef::of_numbers(span.start, &self.columns[0][start..]);
        let live = row.trimmed_around(self.histograms.steps_of(self.series.len() - 1)).steps();
        if live == *span {
            return;
        }
        let from = start + live.start - span.start;
        for column in &mut self.columns {
            column.copy_within(from..from + live.len(), start);
            column.truncate(start + live.len());
        }
        *span = live;
    }

    fn encode_histograms(&mut self) {
        if !self.last.is_empty() {
            self.histograms.append(self.series.len() - 1, &mut self.last);
        }
    }
}

/// Empties `column`, and returns its cells without spare capacity. A mostly unused buffer stays for the next tile.
fn take_cells(column: &mut Vec<f64>) -> Vec<f64> {
    if column.len() < column.capacity() / ROOM_GROWTH {
        let cells = column.clone();
        column.clear();
        return cells;
    }
    column.shrink_to_fit();
    std::mem::take(column)
}

fn with_histograms(schema: &Schema) -> SchemaRef {
    let fields = schema.fields().iter().cloned();
    Arc::new(Schema::new(fields.chain([histogram::field()]).collect::<Vec<_>>()))
}
