//! The tables `histograms_5m`, `histograms_1h` and `histograms_1d`: what native histograms come to in each window.
//!
//! ```text
//!  a window     first   last   sum   corr          of a single sample the first three are one
//!  rows         one for each of these and each layout, with all windows of the series
//! ```
//!
//! So histograms that grow alike stand together, as in `histograms`, whose columns these tables have, too.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::BooleanBuilder;
use arrow_array::cast::AsArray as _;
use arrow_array::types::Int32Type;
use arrow_array::{ArrayRef, BooleanArray, RecordBatch};
use arrow_schema::{DataType, Field};
use model::rollup::HistogramRollup;
use model::{Histogram, TimeRange, TimestampMs};

use super::columns::{RowTimes, TimeArrays, TimeColumns};
use super::day::{DayBuffer, DaySamples};
use super::encodings::{ColumnEncodings, LIST_PAGE_ROWS};
use super::error::FileError;
use super::histograms::Histograms;
use super::lists::{Lists, ListsBuilder, list_field};
use super::places_in;
use super::rows::ROW_NUMBERS_MAX;
use super::table::{RowsBuilder, SampleTable, Table};

/// The columns that say what the histograms of a row are in their windows.
const ROLES: [&str; 4] = ["first", "last", "sum", "corr"];

/// The columns with a number for each window, in the row of its first histogram.
const NUMBERS: [&str; 5] = ["count", "first_age_ms", "last_age_ms", "resets", "changes"];

/// The tables `histograms_5m`, `histograms_1h` and `histograms_1d`. What stands at an instant is the rollup of a window that
/// ends there.
#[derive(Debug)]
pub struct HistogramRollups;

/// Which histogram of each window a row has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowKind {
    /// That of a window with one sample, which is its first and last one, and the sum.
    Only,
    First,
    Last,
    Sum,
    Corrections,
}

/// Builds rows of rollups.
#[derive(Debug, Default)]
pub struct HistogramRollupRowsBuilder {
    times: TimeColumns,
    /// As [`ROLES`].
    roles: [BooleanBuilder; 4],
    /// As [`NUMBERS`].
    numbers: [ListsBuilder<Int32Type>; 5],
    values: Histograms,
    rows: usize,
    /// The numbers of all histograms in them.
    counts: usize,
}

/// Rows of rollups to look at.
#[derive(Debug)]
pub struct HistogramRollupArrays {
    times: TimeArrays,
    roles: [BooleanArray; 4],
    numbers: [Lists<Int32Type>; 5],
    values: <Histograms as SampleTable>::ValueArrays,
}

impl Table for HistogramRollups {
    type Value = HistogramRollup;
    type Builder = HistogramRollupRowsBuilder;
    type Arrays = HistogramRollupArrays;

    const ENCODINGS: ColumnEncodings = <Histograms as Table>::ENCODINGS;
    const BATCH_ROWS: usize = LIST_PAGE_ROWS;

    fn fields() -> Vec<Field> {
        let mut fields = TimeColumns::fields();
        fields.extend(ROLES.map(|name| Field::new(name, DataType::Boolean, false)));
        fields.extend(NUMBERS.map(|name| list_field(name, DataType::Int32)));
        fields.extend(Histograms::value_fields());
        fields
    }

    fn check(windows: DaySamples<'_, HistogramRollup>) -> Result<(), &'static str> {
        let is_sound = |rollup: &HistogramRollup| {
            let mut histograms = RowKind::ALL.into_iter().filter_map(|kind| kind.of(rollup));
            histograms.all(Histograms::is_sound)
        };
        for (end_ms, rollup) in windows.timestamps_ms.iter().zip(windows.values) {
            if numbers_of(*end_ms, rollup).is_none() {
                return Err(
                    "a rollup has samples outside of its window, or more than fit into a row",
                );
            }
            if rollup.count == 0 && !rollup.is_stale {
                return Err("a rollup of histograms has neither samples nor a staleness marker");
            }
            if !is_sound(rollup) {
                return Err("a histogram's buckets do not match its spans");
            }
        }
        Ok(())
    }

    fn samples(values: &[HistogramRollup]) -> u64 {
        values.iter().map(|rollup| rollup.count).sum()
    }

    fn arrays(batch: &RecordBatch) -> Result<HistogramRollupArrays, &'static str> {
        let role = |name: &'static str| {
            let column = batch.column_by_name(name).and_then(|column| column.as_boolean_opt());
            column.cloned().ok_or(name)
        };
        let number = |name: &'static str| Lists::of(batch, name);
        let ([first, last, sum, corr], numbers) = (ROLES, NUMBERS);
        Ok(HistogramRollupArrays {
            times: TimeArrays::of(batch)?,
            roles: [role(first)?, role(last)?, role(sum)?, role(corr)?],
            numbers: [
                number(numbers[0])?,
                number(numbers[1])?,
                number(numbers[2])?,
                number(numbers[3])?,
                number(numbers[4])?,
            ],
            values: Histograms::value_arrays(batch)?,
        })
    }

    fn read(
        arrays: &HistogramRollupArrays,
        mut rows: Range<usize>,
        range: TimeRange,
        windows: &mut DayBuffer<HistogramRollup>,
    ) -> Option<()> {
        rows.try_for_each(|row| arrays.read(row, range, windows))
    }
}

impl RowKind {
    const ALL: [Self; 5] = [Self::Only, Self::First, Self::Last, Self::Sum, Self::Corrections];

    /// As [`ROLES`].
    const fn roles(self) -> [bool; 4] {
        match self {
            Self::Only => [true, true, true, false],
            Self::First => [true, false, false, false],
            Self::Last => [false, true, false, false],
            Self::Sum => [false, false, true, false],
            Self::Corrections => [false, false, false, true],
        }
    }

    /// The histogram that a window has in such a row.
    fn of(self, rollup: &HistogramRollup) -> Option<&Arc<Histogram>> {
        let HistogramRollup { count, first, last, sum, corrections, .. } = rollup;
        match self {
            Self::Only => (*count == 1).then_some(first),
            Self::First => (*count > 1).then_some(first),
            Self::Last => (*count > 1).then_some(last),
            Self::Sum => sum.as_ref().filter(|_| *count > 1),
            Self::Corrections => corrections.as_ref(),
        }
    }

    /// The windows of each row of this kind, by their places. Those of a row have the same layout.
    fn rows(self, rollups: &[HistogramRollup]) -> impl Iterator<Item = Vec<usize>> {
        let mut rows: Vec<(&Arc<Histogram>, Vec<usize>)> = Vec::new();
        for (place, rollup) in rollups.iter().enumerate() {
            let Some(value) = self.of(rollup) else { continue };
            let windows_max = (ROW_NUMBERS_MAX / Histograms::numbers(value)).max(1);
            let is_fitting = |(first, places): &&mut (&Arc<Histogram>, Vec<usize>)| {
                places.len() < windows_max && Histograms::is_alike(first, value)
            };
            match rows.iter_mut().rev().find(is_fitting) {
                Some((_, places)) => places.push(place),
                None => rows.push((value, vec![place])),
            }
        }
        rows.into_iter().map(|(_, places)| places)
    }
}

/// As [`NUMBERS`]; `None` if one does not fit into a row.
fn numbers_of(end_ms: TimestampMs, rollup: &HistogramRollup) -> Option<[i32; 5]> {
    let HistogramRollup { count, first_ms, last_ms, resets, changes, .. } = rollup;
    if *count == 0 {
        return Some([0; 5]);
    }
    let int = |number: u64| i32::try_from(number).ok();
    let age_ms = |t: TimestampMs| i32::try_from(end_ms.checked_sub(t)?).ok();
    let (first_age_ms, last_age_ms) = (age_ms(*first_ms)?, age_ms(*last_ms)?);
    let is_inside = first_age_ms >= last_age_ms && last_age_ms >= 0;
    is_inside.then_some([int(*count)?, first_age_ms, last_age_ms, int(*resets)?, int(*changes)?])
}

impl RowsBuilder for HistogramRollupRowsBuilder {
    type Value = HistogramRollup;

    fn append(
        &mut self,
        windows: DaySamples<'_, HistogramRollup>,
        added: &mut dyn FnMut(&mut Self, usize) -> Result<(), FileError>,
    ) -> Result<(), FileError> {
        let all = windows.timestamps_ms.iter().zip(windows.values);
        // Where the series ended stands in its first row.
        let mut stale_ms: Vec<TimestampMs> =
            all.filter(|(_, rollup)| rollup.is_stale).map(|(end_ms, _)| *end_ms).collect();
        for kind in RowKind::ALL {
            for places in kind.rows(windows.values) {
                self.append_row(kind, windows, &places, &std::mem::take(&mut stale_ms));
                added(self, 1)?;
            }
        }
        if !stale_ms.is_empty() {
            self.append_row(RowKind::Only, windows, &[], &stale_ms);
            added(self, 1)?;
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.rows >= LIST_PAGE_ROWS || self.counts >= ROW_NUMBERS_MAX
    }

    fn finish(&mut self) -> Vec<ArrayRef> {
        (self.rows, self.counts) = (0, 0);
        let mut columns = self.times.finish().to_vec();
        columns.extend(self.roles.iter_mut().map(|column| Arc::new(column.finish()) as ArrayRef));
        columns.extend(self.numbers.iter_mut().map(|lists| Arc::new(lists.finish()) as ArrayRef));
        columns.extend(self.values.finish());
        columns
    }
}

impl HistogramRollupRowsBuilder {
    fn append_row(
        &mut self,
        kind: RowKind,
        windows: DaySamples<'_, HistogramRollup>,
        places: &[usize],
        stale_ms: &[TimestampMs],
    ) {
        let window = |at: &usize| (windows.timestamps_ms[*at], &windows.values[*at]);
        let ends_ms: Vec<TimestampMs> = places.iter().map(|at| window(at).0).collect();
        let values = places.iter().filter_map(|at| kind.of(window(at).1).cloned());
        let values: Vec<Arc<Histogram>> = values.collect();
        let times =
            RowTimes { timestamps_ms: &ends_ms, starts_ms: &[], stale_ms, stale_starts_ms: &[] };
        self.times.append(times);
        let roles = kind.roles();
        for (column, has_role) in self.roles.iter_mut().zip(roles) {
            column.append_value(has_role);
        }
        for (number, column) in self.numbers.iter_mut().enumerate() {
            // They fit, or the series was refused.
            let numbers = places.iter().map(|at| {
                let (end_ms, rollup) = window(at);
                numbers_of(end_ms, rollup).unwrap_or_default()[number]
            });
            if roles[0] { column.extend(numbers) } else { column.append_null() }
        }
        self.rows += 1;
        self.counts += values.first().map_or(0, Histograms::numbers) * values.len();
        self.values.append_row(&values);
    }
}

impl HistogramRollupArrays {
    /// Adds what a row says of the windows in `range`; `None` when its columns contradict each other.
    fn read(
        &self,
        row: usize,
        range: TimeRange,
        windows: &mut DayBuffer<HistogramRollup>,
    ) -> Option<()> {
        let (n, mut ends_ms, mut values) = (self.times.samples(row)?, Vec::new(), Vec::new());
        let places = self.times.read(row, range, &mut ends_ms)?;
        Histograms::read_row(&self.values, row, n, places.clone(), &mut values)?;
        let [is_first, is_last, is_sum, is_corrections] =
            self.roles.each_ref().map(|column| column.value(row));
        for ((place, end_ms), value) in places.zip(ends_ms).zip(values) {
            let window = window_at(windows, end_ms);
            if is_first {
                self.read_numbers(row, place, end_ms, window)?;
                window.first = Arc::clone(&value);
            }
            if is_last {
                window.last = Arc::clone(&value);
            }
            if is_sum {
                window.sum = Some(Arc::clone(&value));
            }
            if is_corrections {
                window.corrections = Some(value);
            }
        }
        let stale_ms = self.times.stale.get(row).unwrap_or_default();
        for end_ms in &stale_ms[places_in(stale_ms, range)] {
            window_at(windows, *end_ms).is_stale = true;
        }
        Some(())
    }

    fn read_numbers(
        &self,
        row: usize,
        place: usize,
        end_ms: TimestampMs,
        window: &mut HistogramRollup,
    ) -> Option<()> {
        let number = |column: usize| self.numbers[column].get(row)?.get(place).copied();
        let count = |column: usize| u64::try_from(number(column)?).ok();
        window.count = count(0)?;
        window.first_ms = end_ms.checked_sub(i64::from(number(1)?))?;
        window.last_ms = end_ms.checked_sub(i64::from(number(2)?))?;
        window.resets = count(3)?;
        window.changes = count(4)?;
        Some(())
    }
}

/// The window that ends at an instant, which is added if it is not there. They ascend.
fn window_at(
    windows: &mut DayBuffer<HistogramRollup>,
    end_ms: TimestampMs,
) -> &mut HistogramRollup {
    let place = windows.timestamps_ms.partition_point(|t| *t < end_ms);
    if windows.timestamps_ms.get(place) != Some(&end_ms) {
        windows.timestamps_ms.insert(place, end_ms);
        windows.values.insert(place, HistogramRollup::default());
    }
    &mut windows.values[place]
}
