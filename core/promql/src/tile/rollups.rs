//! Rollup tiles: what the samples of whole series come to, for a querier that joins them with the archive's.

use std::slice::Iter;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{ArrowPrimitiveType, Float64Type, Int64Type, UInt64Type};
use arrow_array::{ArrayRef, BooleanArray, PrimitiveArray, RecordBatch, UInt32Array};
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use model::TimestampMs;
use model::rollup::{RolledSeries, Rollup};

use super::{TILE_ROWS_MAX, malformed, series_column};
use crate::op::OpError;

/// Columns of milliseconds.
const TIMES: [&str; 3] = ["end", "first_ms", "last_ms"];
const COUNTS: [&str; 3] = ["count", "resets", "changes"];
const NUMBERS: [&str; 6] = ["first", "last", "sum", "min", "max", "corrections"];

/// Gathers the rollups of whole series until a tile is full.
#[derive(Debug, Default)]
pub struct RollupsBuilder {
    series: Vec<u32>,
    times: [Vec<TimestampMs>; TIMES.len()],
    counts: [Vec<u64>; COUNTS.len()],
    numbers: [Vec<f64>; NUMBERS.len()],
    stale: Vec<bool>,
}

/// Reads a rollup tile. The rows of a series stand together, in order of time.
#[derive(Debug, Clone)]
pub struct RollupsView<'a> {
    series: &'a [u32],
    times: [&'a [TimestampMs]; TIMES.len()],
    counts: [&'a [u64]; COUNTS.len()],
    numbers: [&'a [f64]; NUMBERS.len()],
    stale: &'a BooleanArray,
}

impl RollupsBuilder {
    /// Whether there is no rollup yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// Whether the tile should be taken before the next series.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.series.len() >= TILE_ROWS_MAX
    }

    /// Appends the rollups of one series.
    pub fn push(&mut self, series: u32, RolledSeries { ends_ms, rollups }: &RolledSeries) {
        for (end_ms, of) in ends_ms.iter().zip(rollups) {
            self.series.push(series);
            append(&mut self.times, [*end_ms, of.first_ms, of.last_ms]);
            append(&mut self.counts, [of.count, of.resets, of.changes]);
            let numbers = [of.first, of.last, of.sum, of.min, of.max, of.corrections];
            append(&mut self.numbers, numbers);
            self.stale.push(of.is_stale);
        }
    }

    /// The gathered rollups as a tile; the builder is empty afterwards.
    ///
    /// # Errors
    /// When Arrow refuses the columns, which would be a bug.
    pub fn take(&mut self) -> Result<RecordBatch, OpError> {
        let Self { series, times, counts, numbers, stale } = std::mem::take(self);
        let mut columns: Vec<ArrayRef> = vec![Arc::new(UInt32Array::from(series))];
        columns.extend(times.map(array::<Int64Type>));
        columns.extend(counts.map(array::<UInt64Type>));
        columns.extend(numbers.map(array::<Float64Type>));
        columns.push(Arc::new(BooleanArray::from(stale)));
        RecordBatch::try_new(schema(), columns).map_err(|e| malformed(&e))
    }
}

impl<'a> RollupsView<'a> {
    /// Reads a rollup tile.
    ///
    /// # Errors
    /// When the columns are not those of a rollup tile.
    pub fn new(tile: &'a RecordBatch) -> Result<Self, OpError> {
        let series = series_column(tile)?;
        let mut columns = tile.columns().iter();
        columns.next();
        let mut read = || {
            Some(Self {
                series,
                times: slices::<Int64Type, _>(&mut columns)?,
                counts: slices::<UInt64Type, _>(&mut columns)?,
                numbers: slices::<Float64Type, _>(&mut columns)?,
                stale: columns.next()?.as_boolean_opt()?,
            })
        };
        read().ok_or_else(|| malformed(&"not a rollup tile"))
    }

    /// The roster index of the series of each row.
    #[must_use]
    pub const fn series(&self) -> &'a [u32] {
        self.series
    }

    /// The rollup of a row, and where it ends.
    #[must_use]
    pub fn rollup(&self, row: usize) -> (TimestampMs, Rollup) {
        let [end_ms, first_ms, last_ms] = self.times.map(|column| column[row]);
        let [count, resets, changes] = self.counts.map(|column| column[row]);
        let [first, last, sum, min, max, corrections] = self.numbers.map(|column| column[row]);
        let is_stale = self.stale.value(row);
        let rollup = Rollup {
            count,
            first_ms,
            last_ms,
            first,
            last,
            sum,
            min,
            max,
            corrections,
            resets,
            changes,
            is_stale,
        };
        (end_ms, rollup)
    }
}

/// The columns of a rollup tile.
pub(super) fn schema() -> SchemaRef {
    let fields = |names: &'static [&str], of: DataType| {
        names.iter().map(move |name| Field::new(*name, of.clone(), false))
    };
    let fields = fields(&["series"], DataType::UInt32)
        .chain(fields(&TIMES, DataType::Int64))
        .chain(fields(&COUNTS, DataType::UInt64))
        .chain(fields(&NUMBERS, DataType::Float64))
        .chain(fields(&["stale"], DataType::Boolean));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

fn append<T, const N: usize>(columns: &mut [Vec<T>; N], row: [T; N]) {
    columns.iter_mut().zip(row).for_each(|(column, cell)| column.push(cell));
}

fn array<T: ArrowPrimitiveType>(column: Vec<T::Native>) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(column.into(), None))
}

fn slices<'a, T: ArrowPrimitiveType, const N: usize>(
    columns: &mut Iter<'a, ArrayRef>,
) -> Option<[&'a [T::Native]; N]> {
    let mut slices: [&[T::Native]; N] = [&[]; N];
    for slice in &mut slices {
        *slice = columns.next()?.as_primitive_opt::<T>()?.values();
    }
    Some(slices)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rollups_come_back() {
        let samples = [1.0, 7.0, f64::NAN, -0.0, 5.0, model::sample::stale_nan()];
        let cuts = model::rollup::CutGrid { first_ms: 20, step_ms: 20, steps: 3, width_ms: 0 };
        let mut series = RolledSeries::default();
        series.roll_up(&[10, 20, 30, 40, 50, 60], &samples, &cuts);
        let mut builder = RollupsBuilder::default();
        for i in [3, 5] {
            builder.push(i, &series);
        }
        let tile = builder.take().unwrap();
        assert!(builder.is_empty());
        let view = RollupsView::new(&tile).unwrap();
        assert_eq!(view.series(), [3, 3, 3, 5, 5, 5]);
        for row in 0..6 {
            let (end_ms, rollup) = view.rollup(row);
            assert_eq!(end_ms, [20, 40, 60][row % 3]);
            assert!(rollup.same_bits(&series.rollups[row % 3]), "{rollup:?}");
        }
    }

    #[test]
    fn another_tile_is_refused() {
        let tile = RecordBatch::new_empty(super::super::samples::schema(
            super::super::samples::SamplesColumns { has_starts: false, has_histograms: false },
        ));
        assert!(RollupsView::new(&tile).is_err());
    }
}
