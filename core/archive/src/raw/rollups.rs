//! The tables `5m`, `1h` and `1d`: a row is a series and a window, and has what the samples of that come to.
//!
//! Many series never fall. Then the least value is the first one, the greatest is the last one, and there is no reset: four
//! columns that are null for the whole run of rows, and take no room.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::{
    BooleanBuilder, Float64Builder, Int32Builder, TimestampMillisecondBuilder,
};
use arrow_array::cast::AsArray as _;
use arrow_array::types::{Float64Type, Int32Type};
use arrow_array::{
    Array as _, ArrayRef, ArrowPrimitiveType, BooleanArray, Float64Array, Int32Array,
    PrimitiveArray, RecordBatch, TimestampMillisecondArray,
};
use arrow_buffer::{ArrowNativeType, NullBuffer};
use arrow_schema::{DataType, Field};
use model::{Rollup, TimeRange, TimestampMs};
use parquet::basic::Encoding;

use super::day::{DayBuffer, DaySamples};
use super::encodings::{ColumnEncodings, FileSizes};
use super::error::FileError;
use super::lists::{ColumnMissing, numbers, timestamp};
use super::places_in;
use super::table::{RowsBuilder, Table};

/// Rows that are encoded and decoded at a time.
const BATCH_ROWS: usize = 7168;

/// Rows after which a page ends: the library checks every 1,024 rows. A query of one series decompresses a whole page of each
/// column, but smaller pages compress worse.
const PAGE_ROWS: usize = 3072;

/// The tables `5m`, `1h` and `1d`. What stands at an instant is the rollup of a window that ends there.
#[derive(Debug)]
pub struct Rollups;

/// A number of rollups that only some functions need, and that others need not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RollupNumber {
    /// [`Rollup::corrections`].
    Corrections,
    /// [`Rollup::resets`].
    Resets,
    /// [`Rollup::changes`].
    Changes,
    /// [`Rollup::sum`].
    Sum,
    /// [`Rollup::min`].
    Min,
    /// [`Rollup::max`].
    Max,
    /// [`model::rollup::Distribution::variance`], of series that have distributions.
    Variance,
    /// [`model::rollup::Distribution::buckets`].
    Sketch,
}

/// Builds rows of rollups.
#[derive(Debug)]
pub struct RollupRowsBuilder {
    time: TimestampMillisecondBuilder,
    stale: BooleanBuilder,
    count: Int32Builder,
    ages_ms: [Int32Builder; 2],
    edges: [Float64Builder; 2],
    corrections: Float64Builder,
    resets: Int32Builder,
    changes: Int32Builder,
    sum: Float64Builder,
    extremes: [Float64Builder; 2],
    rows: usize,
}

/// Rows of rollups to look at. Columns that were left out are absent.
#[derive(Debug)]
pub struct RollupArrays {
    time: TimestampMillisecondArray,
    stale: BooleanArray,
    count: Int32Array,
    ages_ms: [Int32Array; 2],
    edges: [Float64Array; 2],
    corrections: Option<Float64Array>,
    resets: Option<Int32Array>,
    changes: Option<Int32Array>,
    sum: Option<Float64Array>,
    extremes: [Option<Float64Array>; 2],
}

/// Some rows of them, which are read one after the other: whether a column has nulls is asked once.
struct RollupCells<'a> {
    stale: &'a BooleanArray,
    first_row: usize,
    count: Cells<'a, i32>,
    ages_ms: [Cells<'a, i32>; 2],
    edges: [Cells<'a, f64>; 2],
    corrections: Option<Cells<'a, f64>>,
    resets: Option<Cells<'a, i32>>,
    changes: Option<Cells<'a, i32>>,
    sum: Option<Cells<'a, f64>>,
    extremes: [Option<Cells<'a, f64>>; 2],
}

/// Some rows of a column.
struct Cells<'a, N> {
    /// Empty if all are null.
    values: &'a [N],
    /// If there are any.
    nulls: Option<&'a NullBuffer>,
    first_row: usize,
}

impl Table for Rollups {
    type Value = Rollup;
    type Builder = RollupRowsBuilder;
    type Arrays = RollupArrays;

    const ENCODINGS: ColumnEncodings = ColumnEncodings {
        integers: Encoding::PLAIN,
        // There are few rollups beside the samples that they come from, and they are kept for years.
        zstd_level: 15,
        page_rows: PAGE_ROWS,
        list_page_rows: BATCH_ROWS,
        // The writer takes 8 bytes for each row and label of a page.
        label_page_rows: 1 << 16,
        dictionary_bytes: 8 << 20,
        sizes: FileSizes::USUAL,
    };
    const BATCH_ROWS: usize = BATCH_ROWS;
    const IS_ROW_A_VALUE: bool = true;

    fn fields() -> Vec<Field> {
        let field = |name, data_type, is_nullable| Field::new(name, data_type, is_nullable);
        // What most functions need lies together.
        vec![
            field("time", timestamp(), false),
            field("stale", DataType::Boolean, false),
            field("count", DataType::Int32, false),
            field("first_age_ms", DataType::Int32, true),
            field("last_age_ms", DataType::Int32, true),
            field("first", DataType::Float64, true),
            field("last", DataType::Float64, true),
            field(RollupNumber::Corrections.column(), DataType::Float64, true),
            field(RollupNumber::Resets.column(), DataType::Int32, true),
            field(RollupNumber::Changes.column(), DataType::Int32, true),
            field(RollupNumber::Sum.column(), DataType::Float64, true),
            field(RollupNumber::Min.column(), DataType::Float64, true),
            field(RollupNumber::Max.column(), DataType::Float64, true),
        ]
    }

    fn check(samples: DaySamples<'_, Rollup>) -> Result<(), &'static str> {
        let mut rollups = samples.timestamps_ms.iter().zip(samples.values);
        if rollups.all(|(end_ms, rollup)| fits(*end_ms, rollup)) {
            return Ok(());
        }
        Err("a rollup has samples outside of its window, or more than fit into a row")
    }

    fn samples(values: &[Rollup]) -> u64 {
        values.iter().map(|rollup| rollup.count).sum()
    }

    fn arrays(batch: &RecordBatch) -> Result<RollupArrays, &'static str> {
        let int = |name| numbers::<Int32Type>(batch, name);
        let double = |name| numbers::<Float64Type>(batch, name);
        let is_there = |number: RollupNumber| batch.column_by_name(number.column()).is_some();
        let int_if_read = |it| is_there(it).then(|| int(it.column())).transpose();
        let double_if_read = |it| is_there(it).then(|| double(it.column())).transpose();
        let stale = batch.column_by_name("stale").and_then(|column| column.as_boolean_opt());
        Ok(RollupArrays {
            time: numbers(batch, "time")?,
            stale: stale.cloned().ok_or(ColumnMissing("stale"))?,
            count: int("count")?,
            ages_ms: [int("first_age_ms")?, int("last_age_ms")?],
            edges: [double("first")?, double("last")?],
            corrections: double_if_read(RollupNumber::Corrections)?,
            resets: int_if_read(RollupNumber::Resets)?,
            changes: int_if_read(RollupNumber::Changes)?,
            sum: double_if_read(RollupNumber::Sum)?,
            extremes: [double_if_read(RollupNumber::Min)?, double_if_read(RollupNumber::Max)?],
        })
    }

    fn read(
        arrays: &RollupArrays,
        rows: Range<usize>,
        range: TimeRange,
        samples: &mut DayBuffer<Rollup>,
    ) -> Option<()> {
        arrays.read_in(rows, range, samples, |_, rollup| Some(rollup))
    }
}

impl RollupNumber {
    /// All of them.
    pub const ALL: [Self; 8] = [
        Self::Corrections,
        Self::Resets,
        Self::Changes,
        Self::Sum,
        Self::Min,
        Self::Max,
        Self::Variance,
        Self::Sketch,
    ];

    /// The name of its column.
    #[must_use]
    pub const fn column(self) -> &'static str {
        match self {
            Self::Corrections => "corr",
            Self::Resets => "resets",
            Self::Changes => "changes",
            Self::Sum => "sum",
            Self::Min => "min",
            Self::Max => "max",
            Self::Variance => "variance",
            Self::Sketch => "sketch",
        }
    }
}

/// Whether a row can hold a rollup that ends then.
pub(super) fn fits(end_ms: TimestampMs, rollup: &Rollup) -> bool {
    ages_ms(end_ms, rollup).is_some()
}

/// How long before the window's end the first sample and the last one were taken; `None` for what does not fit into a row.
fn ages_ms(end_ms: TimestampMs, rollup: &Rollup) -> Option<[i32; 2]> {
    if rollup.count == 0 {
        let nothing = Rollup { is_stale: rollup.is_stale, ..Rollup::EMPTY };
        return rollup.same_bits(&nothing).then_some([0, 0]);
    }
    [rollup.count, rollup.resets, rollup.changes]
        .iter()
        .all(|it| i32::try_from(*it).is_ok())
        .then_some(())?;
    let age_ms = |t: TimestampMs| i32::try_from(end_ms.checked_sub(t)?).ok();
    let ages_ms = [age_ms(rollup.first_ms)?, age_ms(rollup.last_ms)?];
    (ages_ms[0] >= ages_ms[1] && ages_ms[1] >= 0).then_some(ages_ms)
}

/// Whether the four columns that tell of falling values say nothing new.
fn never_falls(rollup: &Rollup) -> bool {
    let Rollup { first, last, min, max, corrections, resets, .. } = rollup;
    *resets == 0
        && corrections.to_bits() == 0
        && min.to_bits() == first.to_bits()
        && max.to_bits() == last.to_bits()
}

impl Default for RollupRowsBuilder {
    fn default() -> Self {
        Self {
            time: TimestampMillisecondBuilder::new().with_data_type(timestamp()),
            stale: BooleanBuilder::new(),
            count: Int32Builder::new(),
            ages_ms: Default::default(),
            edges: Default::default(),
            corrections: Float64Builder::new(),
            resets: Int32Builder::new(),
            changes: Int32Builder::new(),
            sum: Float64Builder::new(),
            extremes: Default::default(),
            rows: 0,
        }
    }
}

impl RowsBuilder for RollupRowsBuilder {
    type Value = Rollup;

    fn append(
        &mut self,
        samples: DaySamples<'_, Rollup>,
        added: &mut dyn FnMut(&mut Self, usize) -> Result<(), FileError>,
    ) -> Result<(), FileError> {
        self.append_rows(samples.timestamps_ms, samples.values.iter());
        added(self, samples.values.len())
    }

    fn is_full(&self) -> bool {
        self.rows >= BATCH_ROWS
    }

    fn finish(&mut self) -> Vec<ArrayRef> {
        self.rows = 0;
        let [first_age_ms, last_age_ms] = &mut self.ages_ms;
        let [first, last] = &mut self.edges;
        let [min, max] = &mut self.extremes;
        vec![
            Arc::new(self.time.finish()),
            Arc::new(self.stale.finish()),
            Arc::new(self.count.finish()),
            Arc::new(first_age_ms.finish()),
            Arc::new(last_age_ms.finish()),
            Arc::new(first.finish()),
            Arc::new(last.finish()),
            Arc::new(self.corrections.finish()),
            Arc::new(self.resets.finish()),
            Arc::new(self.changes.finish()),
            Arc::new(self.sum.finish()),
            Arc::new(min.finish()),
            Arc::new(max.finish()),
        ]
    }
}

impl RollupRowsBuilder {
    /// Adds the rollups of a series, which end then.
    pub(super) fn append_rows<'a>(
        &mut self,
        ends_ms: &[TimestampMs],
        rollups: impl Iterator<Item = &'a Rollup> + Clone,
    ) {
        let has_falls = !rollups.clone().all(never_falls);
        for (end_ms, rollup) in ends_ms.iter().zip(rollups) {
            self.append_row(*end_ms, rollup, has_falls);
        }
        self.rows += ends_ms.len();
    }

    fn append_row(&mut self, end_ms: TimestampMs, rollup: &Rollup, has_falls: bool) {
        // Numbers of a row fit, or the series was refused.
        let int = |number: u64| i32::try_from(number).unwrap_or(i32::MAX);
        let ages_ms = ages_ms(end_ms, rollup).filter(|_| rollup.count > 0);
        let (has_samples, has_falls) = (ages_ms.is_some(), ages_ms.is_some() && has_falls);
        self.time.append_value(end_ms);
        self.stale.append_value(rollup.is_stale);
        self.count.append_value(int(rollup.count));
        for (column, place) in self.ages_ms.iter_mut().zip(0..) {
            column.append_option(ages_ms.map(|ages_ms| ages_ms[place]));
        }
        let [first, last] = &mut self.edges;
        first.append_option(has_samples.then_some(rollup.first));
        last.append_option(has_samples.then_some(rollup.last));
        self.corrections.append_option(has_falls.then_some(rollup.corrections));
        self.resets.append_option(has_falls.then(|| int(rollup.resets)));
        self.changes.append_option(has_samples.then(|| int(rollup.changes)));
        self.sum.append_option(has_samples.then_some(rollup.sum));
        let [min, max] = &mut self.extremes;
        min.append_option(has_falls.then_some(rollup.min));
        max.append_option(has_falls.then_some(rollup.max));
    }
}

impl RollupArrays {
    /// Appends what `value` makes of some rows in `range`, and of their rollups; `None` when columns contradict each other.
    #[inline]
    pub(super) fn read_in<V>(
        &self,
        rows: Range<usize>,
        range: TimeRange,
        samples: &mut DayBuffer<V>,
        value: impl Fn(usize, Rollup) -> Option<V>,
    ) -> Option<()> {
        let places = places_in(&self.time.values()[rows.clone()], range);
        let rows = rows.start + places.start..rows.start + places.end;
        let ends_ms = &self.time.values()[rows.clone()];
        samples.timestamps_ms.extend_from_slice(ends_ms);
        samples.values.reserve(ends_ms.len());
        let cells = RollupCells::of(self, rows.clone());
        for (place, (row, end_ms)) in rows.zip(ends_ms).enumerate() {
            samples.values.push(value(row, cells.rollup(place, *end_ms)?)?);
        }
        Some(())
    }
}

impl<'a> RollupCells<'a> {
    fn of(arrays: &'a RollupArrays, rows: Range<usize>) -> Self {
        let int =
            |column: &'a Option<Int32Array>| column.as_ref().map(|column| Cells::of(column, &rows));
        let double = |column: &'a Option<Float64Array>| {
            column.as_ref().map(|column| Cells::of(column, &rows))
        };
        Self {
            stale: &arrays.stale,
            first_row: rows.start,
            count: Cells::of(&arrays.count, &rows),
            ages_ms: arrays.ages_ms.each_ref().map(|column| Cells::of(column, &rows)),
            edges: arrays.edges.each_ref().map(|column| Cells::of(column, &rows)),
            corrections: double(&arrays.corrections),
            resets: int(&arrays.resets),
            changes: int(&arrays.changes),
            sum: double(&arrays.sum),
            extremes: arrays.extremes.each_ref().map(double),
        }
    }

    /// The rollup at a place; `None` when its columns contradict each other.
    #[inline(always)] // As a call, it writes each rollup twice.
    fn rollup(&self, place: usize, end_ms: TimestampMs) -> Option<Rollup> {
        let is_stale = self.stale.value(self.first_row + place);
        let count = u64::try_from(self.count.get(place)?).ok()?;
        if count == 0 {
            return Some(Rollup { is_stale, ..Rollup::EMPTY });
        }
        let [first_age_ms, last_age_ms] = &self.ages_ms;
        let [first, last] = &self.edges;
        let [min, max] = &self.extremes;
        let (first, last) = (first.get(place)?, last.get(place)?);
        // Left out, or null.
        let double = |cells: &Option<Cells<'_, f64>>, otherwise| match cells {
            Some(cells) => cells.get(place).unwrap_or(otherwise),
            None => 0.0,
        };
        let int = |cells: &Option<Cells<'_, i32>>| {
            u64::try_from(cells.as_ref().and_then(|cells| cells.get(place)).unwrap_or(0)).ok()
        };
        Some(Rollup {
            count,
            first_ms: end_ms.checked_sub(i64::from(first_age_ms.get(place)?))?,
            last_ms: end_ms.checked_sub(i64::from(last_age_ms.get(place)?))?,
            first,
            last,
            sum: double(&self.sum, 0.0),
            min: double(min, first),
            max: double(max, last),
            corrections: double(&self.corrections, 0.0),
            resets: int(&self.resets)?,
            changes: int(&self.changes)?,
            is_stale,
        })
    }
}

impl<'a, N: ArrowNativeType> Cells<'a, N> {
    fn of<T: ArrowPrimitiveType<Native = N>>(
        column: &'a PrimitiveArray<T>,
        rows: &Range<usize>,
    ) -> Self {
        let nulls = column.nulls().filter(|nulls| nulls.null_count() > 0);
        // A series that never falls has nothing but nulls in some columns.
        let is_empty = nulls.is_some_and(|nulls| {
            let set = nulls.inner().slice(rows.start, rows.len());
            set.count_set_bits() == 0
        });
        let values = if is_empty { &[] } else { &column.values()[rows.clone()] };
        Self { values, nulls: nulls.filter(|_| !is_empty), first_row: rows.start }
    }

    /// `None` if it is null.
    #[inline]
    fn get(&self, place: usize) -> Option<N> {
        if self.nulls.is_some_and(|nulls| nulls.is_null(self.first_row + place)) {
            return None;
        }
        self.values.get(place).copied()
    }
}
