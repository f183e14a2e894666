//! The columns that all tables have, which say whose samples a row holds; and those that tables of samples have, which say
//! when they were taken.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::{
    Int32Builder, MapBuilder, MapFieldNames, StringBuilder, StringDictionaryBuilder,
    TimestampMillisecondBuilder,
};
use arrow_array::types::{Int32Type, TimestampMillisecondType};
use arrow_array::{ArrayRef, Int32Array, RecordBatch, TimestampMillisecondArray};
use arrow_schema::{ArrowError, DataType, Field, Fields};
use model::block::regular;
use model::{Labels, TimeRange, TimestampMs};

use super::labels::{LABELS_REST, LabelColumns};
use super::lists::{ColumnMissing, Lists, ListsBuilder, list_field, number, numbers, timestamp};
use super::rows::ROW_NUMBERS_MAX;

/// Whose samples a row holds.
pub(super) struct SeriesColumns {
    names: LabelColumns,
    /// A column a name. Neighbours have most of their texts in common.
    labels: Vec<StringDictionaryBuilder<Int32Type>>,
    rest: MapBuilder<StringBuilder, StringBuilder>,
    series: Int32Builder,
}

/// When the samples of a row were taken, and since when they have been counted.
#[derive(Debug)]
pub(super) struct TimeColumns {
    start: TimestampMillisecondBuilder,
    step_ms: Int32Builder,
    n: Int32Builder,
    times: ListsBuilder<TimestampMillisecondType>,
    stale: ListsBuilder<TimestampMillisecondType>,
    starts: ListsBuilder<TimestampMillisecondType>,
    starts_of_row: Vec<TimestampMs>,
}

/// [`TimeColumns`] to look at.
#[derive(Debug)]
pub(super) struct TimeArrays {
    start: TimestampMillisecondArray,
    step_ms: Int32Array,
    n: Int32Array,
    times: Lists<TimestampMillisecondType>,
    pub(super) stale: Lists<TimestampMillisecondType>,
    pub(super) starts: Lists<TimestampMillisecondType>,
}

/// The timestamps of a row's samples, and of its staleness markers.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowTimes<'a> {
    pub(super) timestamps_ms: &'a [TimestampMs],
    pub(super) starts_ms: &'a [TimestampMs],
    pub(super) stale_ms: &'a [TimestampMs],
    pub(super) stale_starts_ms: &'a [TimestampMs],
}

/// The type of a column of texts that come again and again.
pub(super) fn dictionary() -> DataType {
    DataType::Dictionary(DataType::Int32.into(), DataType::Utf8.into())
}

impl SeriesColumns {
    pub(super) fn new(names: LabelColumns) -> Self {
        let (key, value) = (|| "key".to_owned(), || "value".to_owned());
        let fields = MapFieldNames { entry: "key_value".to_owned(), key: key(), value: value() };
        let (keys, values) = (StringBuilder::new(), StringBuilder::new());
        let rest = MapBuilder::new(Some(fields), keys, values);
        Self {
            labels: names.names().iter().map(|_| StringDictionaryBuilder::new()).collect(),
            names,
            rest: rest.with_values_field(Field::new("value", DataType::Utf8, false)),
            series: Int32Builder::new(),
        }
    }

    pub(super) fn fields(names: &LabelColumns) -> Vec<Field> {
        let text = |name: &str| Field::new(name, DataType::Utf8, false);
        let entry = DataType::Struct(Fields::from(vec![text("key"), text("value")]));
        let entries = Field::new("key_value", entry, false);
        let label = |name: &Arc<str>| Field::new(&**name, dictionary(), true);
        let mut fields: Vec<Field> = names.names().iter().map(label).collect();
        fields.push(Field::new(LABELS_REST, DataType::Map(entries.into(), false), true));
        fields.push(Field::new("series", DataType::Int32, false));
        fields
    }

    /// Adds rows of the series with this number in the file.
    pub(super) fn append(
        &mut self,
        labels: &Labels,
        series: i32,
        rows: usize,
    ) -> Result<(), ArrowError> {
        let mut rest = Vec::new();
        // Both are sorted by name.
        let mut pairs = labels.iter().peekable();
        for (name, column) in self.names.names().iter().zip(&mut self.labels) {
            while let Some(pair) = pairs.next_if(|(other, _)| *other < &**name) {
                rest.push(pair);
            }
            let value = pairs.next_if(|(other, _)| *other == &**name).map(|(_, value)| value);
            column.append_options(value, rows);
        }
        rest.extend(pairs);
        for _ in 0..rows {
            for (name, value) in &rest {
                self.rest.keys().append_value(name);
                self.rest.values().append_value(value);
            }
            self.rest.append(!rest.is_empty())?;
        }
        self.series.append_value_n(series, rows);
        Ok(())
    }

    pub(super) fn finish(&mut self) -> impl Iterator<Item = ArrayRef> {
        let labels = self.labels.iter_mut().map(|column| Arc::new(column.finish()) as ArrayRef);
        labels.chain([Arc::new(self.rest.finish()) as ArrayRef, Arc::new(self.series.finish())])
    }
}

impl fmt::Debug for SeriesColumns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SeriesColumns").field("names", &self.names).finish_non_exhaustive()
    }
}

impl Default for TimeColumns {
    fn default() -> Self {
        Self {
            start: TimestampMillisecondBuilder::new().with_data_type(timestamp()),
            step_ms: Int32Builder::new(),
            n: Int32Builder::new(),
            times: ListsBuilder::of_timestamps(),
            stale: ListsBuilder::of_timestamps(),
            starts: ListsBuilder::of_timestamps(),
            starts_of_row: Vec::new(),
        }
    }
}

impl TimeColumns {
    pub(super) fn fields() -> Vec<Field> {
        vec![
            Field::new("start", timestamp(), false),
            Field::new("step_ms", DataType::Int32, true),
            Field::new("n", DataType::Int32, false),
            list_field("times", timestamp()),
            list_field("stale", timestamp()),
            list_field("starts", timestamp()),
        ]
    }

    pub(super) fn append(&mut self, row: RowTimes<'_>) {
        let first_ms = row.timestamps_ms.first().or(row.stale_ms.first());
        self.start.append_value(first_ms.copied().unwrap_or_default());
        let step_ms = regular::step_ms(row.timestamps_ms);
        self.step_ms.append_option(step_ms);
        // A row has at most `ROW_NUMBERS_MAX` samples.
        self.n.append_value(i32::try_from(row.timestamps_ms.len()).unwrap_or(i32::MAX));
        match step_ms {
            Some(_) => self.times.append_null(),
            None => self.times.append(row.timestamps_ms),
        }
        self.stale.append_unless_empty(row.stale_ms);
        self.starts_of_row.clear();
        if row.starts_ms.iter().chain(row.stale_starts_ms).any(|start_ms| *start_ms != 0) {
            self.starts_of_row.extend(row.starts_ms.iter().chain(row.stale_starts_ms));
        }
        self.starts.append_unless_empty(&self.starts_of_row);
    }

    pub(super) fn finish(&mut self) -> [ArrayRef; 6] {
        [
            Arc::new(self.start.finish()),
            Arc::new(self.step_ms.finish()),
            Arc::new(self.n.finish()),
            Arc::new(self.times.finish()),
            Arc::new(self.stale.finish()),
            Arc::new(self.starts.finish()),
        ]
    }
}

impl TimeArrays {
    pub(super) fn of(batch: &RecordBatch) -> Result<Self, ColumnMissing> {
        Ok(Self {
            start: numbers(batch, "start")?,
            step_ms: numbers::<Int32Type>(batch, "step_ms")?,
            n: numbers::<Int32Type>(batch, "n")?,
            times: Lists::of(batch, "times")?,
            stale: Lists::of(batch, "stale")?,
            starts: Lists::of(batch, "starts")?,
        })
    }

    /// Samples of a row, its staleness markers aside; `None` if no row can have so many.
    pub(super) fn samples(&self, row: usize) -> Option<usize> {
        usize::try_from(number(&self.n, row)?).ok().filter(|n| *n <= ROW_NUMBERS_MAX)
    }

    /// Appends the timestamps of a row's samples in `range`, and returns which they are; `None` when they contradict
    /// each other.
    pub(super) fn read(
        &self,
        row: usize,
        range: TimeRange,
        timestamps_ms: &mut Vec<TimestampMs>,
    ) -> Option<Range<usize>> {
        let n = self.samples(row)?;
        if let Some(step_ms) = number(&self.step_ms, row) {
            return regular::put_steps(number(&self.start, row)?, step_ms, n, range, timestamps_ms);
        }
        let times = self.times.get(row).filter(|times| times.len() == n)?;
        let places = regular::places_in(times, range);
        timestamps_ms.extend_from_slice(&times[places.clone()]);
        Some(places)
    }
}
