//! The rows of `5m`, `1h` and `1d` as a merge writes them: a rollup, and of some series how its values are spread.
//!
//! Queries that need no distributions read the same files as [`Rollups`], and leave these columns out. For series without any
//! they are null, and take no room.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::{Float64Builder, Int32Builder, MapBuilder, MapFieldNames};
use arrow_array::cast::AsArray as _;
use arrow_array::types::{Float64Type, Int32Type};
use arrow_array::{Array as _, ArrayRef, Float64Array, Int32Array, MapArray, RecordBatch};
use arrow_schema::{ArrowError, DataType, Field, Fields};
use model::TimeRange;
use model::rollup::{DetailedRollup, Distribution, SketchBucket};
use parquet::errors::ParquetError;

use super::day::{DayBuffer, DaySamples};
use super::encodings::ColumnEncodings;
use super::error::FileError;
use super::lists::{ColumnMissing, number, numbers};
use super::rollups::{RollupArrays, RollupNumber, RollupRowsBuilder, Rollups, fits};
use super::table::{RowsBuilder, Table};

/// Rows that are decoded at a time. Each may have some thousand buckets.
const BATCH_ROWS: usize = 1024;

/// Buckets after which rows are encoded, however few they are.
const BATCH_BUCKETS: usize = 1 << 20;

/// The tables `5m`, `1h` and `1d`, with all that they have.
#[derive(Debug)]
pub struct DetailedRollups;

/// Builds rows of rollups and distributions.
#[derive(Debug)]
pub struct DetailedRowsBuilder {
    rollups: RollupRowsBuilder,
    variance: Float64Builder,
    sketch: MapBuilder<Int32Builder, Int32Builder>,
    /// In all rows at hand.
    buckets: usize,
}

/// Rows of rollups and distributions to look at. Files that are older than distributions have none, and columns may be left
/// out.
#[derive(Debug)]
pub struct DetailedArrays {
    rollups: RollupArrays,
    variance: Option<Float64Array>,
    sketch: Option<SketchArrays>,
}

#[derive(Debug)]
struct SketchArrays {
    maps: MapArray,
    numbers: Int32Array,
    counts: Int32Array,
}

impl Table for DetailedRollups {
    type Value = DetailedRollup;
    type Builder = DetailedRowsBuilder;
    type Arrays = DetailedArrays;

    const ENCODINGS: ColumnEncodings = Rollups::ENCODINGS;
    const BATCH_ROWS: usize = BATCH_ROWS;
    const IS_ROW_A_VALUE: bool = true;

    fn fields() -> Vec<Field> {
        let int = |name: &str| Field::new(name, DataType::Int32, false);
        let entry = DataType::Struct(Fields::from(vec![int("key"), int("value")]));
        let sketch = DataType::Map(Field::new("key_value", entry, false).into(), false);
        let mut fields = Rollups::fields();
        fields.push(Field::new(RollupNumber::Variance.column(), DataType::Float64, true));
        fields.push(Field::new(RollupNumber::Sketch.column(), sketch, true));
        fields
    }

    fn check(samples: DaySamples<'_, DetailedRollup>) -> Result<(), &'static str> {
        let mut rollups = samples.timestamps_ms.iter().zip(samples.values);
        if !rollups.all(|(end_ms, of)| fits(*end_ms, &of.rollup)) {
            return Err("a rollup has samples outside of its window, or more than fit into a row");
        }
        if samples.values.iter().all(is_whole) {
            return Ok(());
        }
        Err("a distribution does not match its rollup")
    }

    fn samples(values: &[DetailedRollup]) -> u64 {
        values.iter().map(|of| of.rollup.count).sum()
    }

    fn arrays(batch: &RecordBatch) -> Result<DetailedArrays, &'static str> {
        let is_there = |it: &RollupNumber| batch.column_by_name(it.column()).is_some();
        let variance = Some(RollupNumber::Variance).filter(is_there);
        let variance = variance.map(|it| numbers::<Float64Type>(batch, it.column()));
        let sketch = Some(RollupNumber::Sketch).filter(is_there);
        Ok(DetailedArrays {
            rollups: Rollups::arrays(batch)?,
            variance: variance.transpose()?,
            sketch: sketch.map(|it| SketchArrays::of(batch, it.column())).transpose()?,
        })
    }

    fn read(
        arrays: &DetailedArrays,
        rows: Range<usize>,
        range: TimeRange,
        samples: &mut DayBuffer<DetailedRollup>,
    ) -> Option<()> {
        arrays.rollups.read_in(rows, range, samples, |row, rollup| {
            let distribution = arrays.distribution(row)?.map(Arc::new);
            Some(DetailedRollup { rollup, distribution })
        })
    }
}

/// Whether a distribution has as many values as its rollup.
fn is_whole(of: &DetailedRollup) -> bool {
    let Some(distribution) = &of.distribution else { return true };
    let values = distribution.buckets.iter().map(|bucket| u64::from(bucket.count)).sum::<u64>();
    values == of.rollup.count && values > 0
}

impl Default for DetailedRowsBuilder {
    fn default() -> Self {
        let [entry, key, value] = ["key_value", "key", "value"].map(str::to_owned);
        let names = MapFieldNames { entry, key, value };
        let sketch = MapBuilder::new(Some(names), Int32Builder::new(), Int32Builder::new());
        Self {
            rollups: RollupRowsBuilder::default(),
            variance: Float64Builder::new(),
            sketch: sketch.with_values_field(Field::new("value", DataType::Int32, false)),
            buckets: 0,
        }
    }
}

impl RowsBuilder for DetailedRowsBuilder {
    type Value = DetailedRollup;

    fn append(
        &mut self,
        samples: DaySamples<'_, DetailedRollup>,
        added: &mut dyn FnMut(&mut Self, usize) -> Result<(), FileError>,
    ) -> Result<(), FileError> {
        let rollups = samples.values.iter().map(|of| &of.rollup);
        self.rollups.append_rows(samples.timestamps_ms, rollups);
        for of in samples.values {
            let distribution = of.distribution.as_deref();
            self.variance.append_option(distribution.map(|it| it.variance));
            self.append_sketch(distribution).map_err(ParquetError::from)?;
        }
        added(self, samples.values.len())
    }

    fn is_full(&self) -> bool {
        self.rollups.is_full() || self.buckets >= BATCH_BUCKETS
    }

    fn finish(&mut self) -> Vec<ArrayRef> {
        self.buckets = 0;
        let mut columns = self.rollups.finish();
        columns.push(Arc::new(self.variance.finish()));
        columns.push(Arc::new(self.sketch.finish()));
        columns
    }
}

impl DetailedRowsBuilder {
    fn append_sketch(&mut self, distribution: Option<&Distribution>) -> Result<(), ArrowError> {
        for SketchBucket { number, count } in distribution.iter().flat_map(|it| &it.buckets) {
            self.sketch.keys().append_value(*number);
            // All together fit, or the series was refused.
            self.sketch.values().append_value(count.cast_signed());
            self.buckets += 1;
        }
        self.sketch.append(distribution.is_some())
    }
}

impl DetailedArrays {
    /// How the values of a row are spread, as far as its columns were read; `None` when they contradict each other.
    fn distribution(&self, row: usize) -> Option<Option<Distribution>> {
        let variance = self.variance.as_ref().and_then(|column| number(column, row));
        let sketch = self.sketch.as_ref().filter(|sketch| sketch.maps.is_valid(row));
        if variance.is_none() && sketch.is_none() {
            return Some(None);
        }
        let buckets = sketch.map_or(Some(Vec::new()), |sketch| sketch.buckets(row))?;
        Some(Some(Distribution { variance: variance.unwrap_or_default(), buckets }))
    }
}

impl SketchArrays {
    fn of(batch: &RecordBatch, name: &'static str) -> Result<Self, ColumnMissing> {
        let maps = batch.column_by_name(name).and_then(|column| column.as_map_opt());
        let maps = maps.ok_or(ColumnMissing(name))?.clone();
        let numbers = |column: &ArrayRef| {
            let numbers = column.as_primitive_opt::<Int32Type>();
            numbers.filter(|it| it.null_count() == 0).cloned().ok_or(ColumnMissing(name))
        };
        Ok(Self { numbers: numbers(maps.keys())?, counts: numbers(maps.values())?, maps })
    }

    fn buckets(&self, row: usize) -> Option<Vec<SketchBucket>> {
        let [start, end] = [row, row + 1].map(|at| usize::try_from(self.maps.value_offsets()[at]));
        let places = start.ok()?..end.ok()?;
        let numbers = self.numbers.values().get(places.clone())?;
        let bucket = |(number, count): (&i32, &i32)| {
            Some(SketchBucket { number: *number, count: u32::try_from(*count).ok()? })
        };
        let buckets: Vec<_> = numbers
            .iter()
            .zip(self.counts.values().get(places)?)
            .map(bucket)
            .collect::<Option<_>>()?;
        buckets.is_sorted_by(|one, next| one.number < next.number).then_some(buckets)
    }
}
