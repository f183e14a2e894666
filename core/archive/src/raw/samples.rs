//! Rows of samples: each has a series' day in lists, or as much of it as one layout of values can have.

use std::ops::Range;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::Field;
use model::chunk::histogram::Columns;
use model::{TimeRange, TimestampMs};
use parquet::basic::Encoding;

use super::columns::{RowTimes, TimeArrays, TimeColumns};
use super::day::{DayBuffer, DaySamples};
use super::encodings::{ColumnEncodings, FileSizes, LIST_PAGE_ROWS};
use super::error::FileError;
use super::histograms::Histograms;
use super::places_in;
use super::rows::{DividedDay, ROW_NUMBERS_MAX, RowDivider, divide};
use super::table::{RowsBuilder, SampleTable, Table};

/// Builds rows of samples.
#[derive(Debug)]
pub struct SampleRowsBuilder<T: SampleTable> {
    times: TimeColumns,
    values: T,
    divider: RowDivider<T::Value>,
    rows: usize,
    /// The numbers in them.
    numbers: usize,
}

/// Rows of samples to look at.
#[derive(Debug)]
pub struct SampleArrays<T: SampleTable> {
    times: TimeArrays,
    values: T::ValueArrays,
}

impl<T: SampleTable> Table for T {
    type Value = T::Value;
    type Builder = SampleRowsBuilder<T>;
    type Arrays = SampleArrays<T>;

    const ENCODINGS: ColumnEncodings = ColumnEncodings {
        integers: Encoding::DELTA_BINARY_PACKED,
        zstd_level: 3,
        page_rows: 1024,
        list_page_rows: LIST_PAGE_ROWS,
        label_page_rows: 1024,
        dictionary_bytes: 256 * 1024,
        sizes: FileSizes::USUAL,
    };
    const BATCH_ROWS: usize = LIST_PAGE_ROWS;

    fn fields() -> Vec<Field> {
        let mut fields = TimeColumns::fields();
        fields.extend(T::value_fields());
        fields
    }

    fn check(samples: DaySamples<'_, T::Value>) -> Result<(), &'static str> {
        let is_whole = samples.values.iter().all(|value| T::is_sound(value) || T::is_stale(value));
        if is_whole { Ok(()) } else { Err("a histogram's buckets do not match its spans") }
    }

    fn samples(values: &[T::Value]) -> u64 {
        values.len() as u64
    }

    fn arrays(batch: &RecordBatch) -> Result<SampleArrays<T>, &'static str> {
        Ok(SampleArrays { times: TimeArrays::of(batch)?, values: T::value_arrays(batch)? })
    }

    fn read(
        arrays: &SampleArrays<T>,
        mut rows: Range<usize>,
        range: TimeRange,
        samples: &mut DayBuffer<T::Value>,
    ) -> Option<()> {
        rows.try_for_each(|row| arrays.read(row, range, samples))
    }
}

impl<T: SampleTable> Default for SampleRowsBuilder<T> {
    fn default() -> Self {
        Self {
            times: TimeColumns::default(),
            values: T::default(),
            divider: RowDivider::default(),
            rows: 0,
            numbers: 0,
        }
    }
}

impl<T: SampleTable> RowsBuilder for SampleRowsBuilder<T> {
    type Value = T::Value;

    fn append(
        &mut self,
        samples: DaySamples<'_, Self::Value>,
        added: &mut dyn FnMut(&mut Self, usize) -> Result<(), FileError>,
    ) -> Result<(), FileError> {
        // Lent out until the series is written.
        let mut divider = std::mem::take(&mut self.divider);
        let written = self.append_rows(&divider.sort::<T>(samples), added);
        self.divider = divider;
        written
    }

    fn is_full(&self) -> bool {
        self.rows >= LIST_PAGE_ROWS || self.numbers >= ROW_NUMBERS_MAX
    }

    fn finish(&mut self) -> Vec<ArrayRef> {
        (self.rows, self.numbers) = (0, 0);
        let mut columns = self.times.finish().to_vec();
        columns.extend(self.values.finish());
        columns
    }
}

impl<T: SampleTable> SampleRowsBuilder<T> {
    fn append_rows(
        &mut self,
        day: &DividedDay<'_, T::Value>,
        added: &mut dyn FnMut(&mut Self, usize) -> Result<(), FileError>,
    ) -> Result<(), FileError> {
        // Markers stand in the first row.
        let (mut stale_ms, mut stale_starts_ms) = (day.stale_ms, day.stale_starts_ms);
        for row in divide::<T>(day.samples.values) {
            let samples = day.samples.slice(row.start, row.end);
            self.times.append(RowTimes {
                timestamps_ms: samples.timestamps_ms,
                starts_ms: samples.starts_ms,
                stale_ms: std::mem::take(&mut stale_ms),
                stale_starts_ms: std::mem::take(&mut stale_starts_ms),
            });
            self.values.append_row(samples.values);
            self.rows += 1;
            self.numbers += samples.values.first().map_or(0, T::numbers) * samples.values.len();
            added(self, 1)?;
        }
        Ok(())
    }
}

impl<T: SampleTable> SampleArrays<T> {
    /// Adds the samples of a row that are in `range` to others of the same series.
    fn read(&self, row: usize, range: TimeRange, samples: &mut DayBuffer<T::Value>) -> Option<()> {
        let n = self.times.samples(row)?;
        let [stale, starts, starts_of_stale] = self.markers_and_starts(row, n)?;
        let places = self.times.read(row, range, &mut samples.timestamps_ms)?;
        T::read_row(&self.values, row, n, places.clone(), &mut samples.values)?;
        samples.put_starts(starts.get(places).unwrap_or_default());
        let places = places_in(stale, range);
        samples.timestamps_ms.extend_from_slice(&stale[places.clone()]);
        samples.values.extend(places.clone().map(|_| T::stale_marker()));
        samples.put_starts(starts_of_stale.get(places).unwrap_or_default());
        samples.sort();
        Some(())
    }

    /// The times of a row's staleness markers, the start timestamps of its `n` samples, and those of the markers.
    fn markers_and_starts(&self, row: usize, n: usize) -> Option<[&[TimestampMs]; 3]> {
        let stale = self.times.stale.get(row).unwrap_or_default();
        let starts = self.times.starts.get(row).unwrap_or_default();
        if !starts.is_empty() && starts.len() != n + stale.len() {
            return None;
        }
        let (starts, starts_of_stale) = starts.split_at_checked(n).unwrap_or_default();
        Some([stale, starts, starts_of_stale])
    }
}

impl SampleArrays<Histograms> {
    /// As [`Self::read`], without an allocation for each sample, and without sorting.
    pub(super) fn read_columns(
        &self,
        row: usize,
        range: TimeRange,
        out: &mut Columns,
    ) -> Option<()> {
        let n = self.times.samples(row)?;
        let [stale, starts, starts_of_stale] = self.markers_and_starts(row, n)?;
        let places = self.times.read(row, range, &mut out.timestamps_ms)?;
        out.starts_ms.extend(places.clone().map(|at| starts.get(at).copied()));
        self.values.read_columns(row, n, places, out)?;
        for at in places_in(stale, range) {
            out.push(stale[at], starts_of_stale.get(at).copied(), &Histograms::stale_marker());
        }
        Some(())
    }
}
