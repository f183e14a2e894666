//! From the label columns of a row group to the labels of its series.
//!
//! In a table of rollups a series has hundreds of rows, all with the same labels. So the numbers of series are decoded
//! first, and then the labels of each one's first row alone. Decoding all rows made the first query of a year take minutes.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Int32Type;
use arrow_array::{Array as _, DictionaryArray, MapArray, RecordBatch, StringArray};
use bytes::Bytes;
use model::Labels;
use parquet::DecodeResult;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ParquetRecordBatchReader, RowSelection, RowSelectionPolicy,
};
use parquet::arrow::async_reader::AsyncFileReader as _;
use parquet::arrow::push_decoder::ParquetPushDecoderBuilder;
use parquet::errors::ParquetError;

use super::coded_labels::{CodedLabels, LabelCoder};
use super::error::FileError;
use super::labels::{LABELS_REST, LabelColumns};
use super::lists::numbers;
use super::reader::RowSeries;
use super::source::CheckedFile;

/// Rows that are decoded at a time.
const BATCH_ROWS: usize = 8192;

/// If runs of selected and skipped rows are shorter on average, as in a day of `1h`, decoding all rows is faster than skipping.
const SKIPPED_RUN_ROWS_MIN: usize = 16;

/// The column with the number of each row's series.
const SERIES: &str = "series";

/// The labels of a row group, of which only the decoding is left.
pub struct FetchedLabels {
    file: CheckedFile,
    metadata: ArrowReaderMetadata,
    row_group: usize,
    /// Where the columns of numbers and labels are in the file, and their bytes.
    ranges: Vec<Range<u64>>,
    chunks: Vec<Bytes>,
}

/// The series of a row group without their labels, in the order of its rows.
#[derive(Debug, Default)]
pub(crate) struct SeriesRuns {
    /// As [`RowSeries::series`].
    numbers: Vec<i32>,
    /// As [`RowSeries::rows`].
    pub(crate) rows: Vec<usize>,
}

#[derive(Debug, thiserror::Error)]
#[error("its column {0} is missing or has the wrong type")]
struct ColumnError(String);

/// A label's column.
struct LabelColumn<'a> {
    name: &'a str,
    places: &'a DictionaryArray<Int32Type>,
    values: &'a StringArray,
    /// The pair of each dictionary code that has occurred.
    pairs: Vec<Option<u32>>,
}

/// The labels that have no column.
struct RestColumn<'a> {
    rows: &'a MapArray,
    names: &'a StringArray,
    values: &'a StringArray,
}

impl FetchedLabels {
    /// Reads the bytes of all columns that [`FetchedLabels::decode`] looks at, together.
    pub(super) async fn fetch(
        mut file: CheckedFile,
        metadata: ArrowReaderMetadata,
        row_group: usize,
    ) -> Result<Self, FileError> {
        let wanted = projection(&metadata, |name| has_labels(name) || name == SERIES);
        let Some(group) = metadata.metadata().row_groups().get(row_group) else {
            return Err(foreign(&file, format!("it has no row group {row_group}")));
        };
        let columns = group.columns().iter().enumerate();
        let columns = columns.filter(|(leaf, _)| wanted.leaf_included(*leaf));
        let places = columns.map(|(_, column)| column.byte_range());
        let ranges: Vec<_> = places.map(|(start, length)| start..start + length).collect();
        let chunks = file.get_byte_ranges(ranges.clone()).await;
        let chunks = chunks.map_err(|error| FileError::of_reader(file.name(), error))?;
        Ok(Self { file, metadata, row_group, ranges, chunks })
    }

    /// The series, in the order of rows.
    ///
    /// # Errors
    /// When the file is damaged, or not as Varve writes it.
    pub fn decode(self) -> Result<Vec<RowSeries>, FileError> {
        let (labels, runs) = self.decode_coded()?;
        let texts: Vec<(&str, &str)> = labels.texts().collect();
        let mut buffer = Vec::new();
        let series =
            labels.series().zip(runs.numbers).zip(runs.rows).map(|((pairs, series), rows)| {
                let pairs = pairs.iter().map(|pair| texts[*pair as usize]);
                RowSeries { series, labels: Labels::from_sorted(pairs, &mut buffer), rows }
            });
        Ok(series.collect())
    }

    /// As [`Self::decode`], without building a label set for each series.
    pub(crate) fn decode_coded(self) -> Result<(CodedLabels, SeriesRuns), FileError> {
        let mut series = SeriesRuns::default();
        self.each_batch(&|name| name == SERIES, None, |rows| count_rows(rows, &mut series))?;
        let mut end = 0;
        let first_rows = series.rows.iter().map(|rows| {
            let first = end;
            end += rows;
            first..first + 1
        });
        let first_rows: Vec<_> = first_rows.collect();
        let first_rows = RowSelection::from_consecutive_ranges(first_rows.into_iter(), end);
        let unused = self.unused_columns();
        let is_used = |name: &str| has_labels(name) && !unused.contains(&name);
        let mut coder = LabelCoder::default();
        self.each_batch(&is_used, Some(first_rows), |rows| read_labels(rows, &mut coder))?;
        let labels = coder.finish();
        if labels.len() != series.rows.len() {
            return Err(foreign(&self.file, "it has fewer labels than series".to_owned()));
        }
        if let Some(position) = labels.find_duplicate() {
            let what = format!("series {} has a duplicate label", series.numbers[position]);
            return Err(foreign(&self.file, what));
        }
        Ok((labels, series))
    }

    /// The columns that are null in every row, by their statistics. A row group of a few metrics uses few of a table's labels.
    fn unused_columns(&self) -> Vec<&str> {
        let group = self.metadata.metadata().row_group(self.row_group);
        let unused = group.columns().iter().filter_map(|column| {
            let [name] = column.column_path().parts() else { return None };
            let nulls = column.statistics()?.null_count_opt()?;
            (nulls == group.num_rows().cast_unsigned()).then_some(name.as_str())
        });
        unused.collect()
    }

    /// Decodes some columns of these rows, or of all.
    fn each_batch(
        &self,
        is_wanted: &dyn Fn(&str) -> bool,
        rows: Option<RowSelection>,
        mut take: impl FnMut(&RecordBatch) -> Result<(), ColumnError>,
    ) -> Result<(), FileError> {
        let failed = |error| FileError::of_reader(self.file.name(), error);
        for batch in self.reader(is_wanted, rows).map_err(failed)?.into_iter().flatten() {
            let batch = batch.map_err(|error| failed(error.into()))?;
            take(&batch).map_err(|error| foreign(&self.file, error.to_string()))?;
        }
        Ok(())
    }

    fn reader(
        &self,
        is_wanted: &dyn Fn(&str) -> bool,
        rows: Option<RowSelection>,
    ) -> Result<Option<ParquetRecordBatchReader>, ParquetError> {
        let mut builder = ParquetPushDecoderBuilder::new_with_metadata(self.metadata.clone())
            .with_row_groups(vec![self.row_group])
            .with_projection(projection(&self.metadata, is_wanted))
            .with_batch_size(BATCH_ROWS)
            .with_row_selection_policy(RowSelectionPolicy::Auto {
                threshold: SKIPPED_RUN_ROWS_MIN,
            });
        if let Some(rows) = rows {
            builder = builder.with_row_selection(rows);
        }
        let mut decoder = builder.build()?;
        decoder.push_ranges(self.ranges.clone(), self.chunks.clone())?;
        match decoder.try_next_reader()? {
            DecodeResult::Data(reader) => Ok(Some(reader)),
            DecodeResult::Finished => Ok(None),
            DecodeResult::NeedsData(_) => {
                Err(ParquetError::General("a page lies outside of its column".to_owned()))
            }
        }
    }
}

impl fmt::Debug for FetchedLabels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FetchedLabels").field("file", self.file.name()).finish_non_exhaustive()
    }
}

/// The columns of a file whose names are wanted.
pub(super) fn projection(
    metadata: &ArrowReaderMetadata,
    is_wanted: impl Fn(&str) -> bool,
) -> ProjectionMask {
    let columns = metadata.schema().fields().iter().enumerate();
    let columns = columns.filter(|(_, field)| is_wanted(field.name())).map(|(at, _)| at);
    ProjectionMask::roots(metadata.parquet_schema(), columns)
}

fn has_labels(column: &str) -> bool {
    LabelColumns::is_label(column) || column == LABELS_REST
}

fn foreign(file: &CheckedFile, what: String) -> FileError {
    FileError::Foreign { file: Arc::clone(file.name()), what }
}

fn missing(column: &str) -> ColumnError {
    ColumnError(column.to_owned())
}

/// Appends the series of rows, each once and without its labels: its rows stand one after the other.
fn count_rows(rows: &RecordBatch, series: &mut SeriesRuns) -> Result<(), ColumnError> {
    let numbers = numbers::<Int32Type>(rows, SERIES).map_err(|column| missing(column.0))?;
    for run in numbers.values().chunk_by(|a, b| a == b) {
        match series.rows.last_mut().filter(|_| series.numbers.last() == Some(&run[0])) {
            // The series began in the previous batch.
            Some(rows) => *rows += run.len(),
            None => {
                series.numbers.push(run[0]);
                series.rows.push(run.len());
            }
        }
    }
    Ok(())
}

/// Adds the labels of the next series, of which each row has those of one.
fn read_labels(rows: &RecordBatch, coder: &mut LabelCoder) -> Result<(), ColumnError> {
    let rest = RestColumn::of(rows).ok_or_else(|| missing(LABELS_REST))?;
    let mut columns = Vec::new();
    for (field, column) in rows.schema_ref().fields().iter().zip(rows.columns()) {
        if LabelColumns::is_label(field.name()) {
            let places = column.as_dictionary_opt::<Int32Type>();
            let column = places.and_then(|places| {
                let values: &StringArray = places.values().as_string_opt()?;
                Some(LabelColumn {
                    name: field.name(),
                    places,
                    values,
                    pairs: vec![None; values.len()],
                })
            });
            columns.push(column.ok_or_else(|| missing(field.name()))?);
        }
    }
    for row in 0..rows.num_rows() {
        columns.iter_mut().for_each(|column| column.add(row, coder));
        if rest.rows.is_valid(row) {
            for (name, value) in rest.pairs(row) {
                let pair = coder.number(name, value);
                coder.push(pair);
            }
        }
        coder.end_series();
    }
    Ok(())
}

/// How many rows the first series has, of rows whose series have these numbers.
pub(super) fn rows_of_first(numbers: &[i32]) -> usize {
    numbers.iter().take_while(|number| **number == numbers[0]).count()
}

impl LabelColumn<'_> {
    /// Adds the label of a row to the current series, unless it is null.
    fn add(&mut self, row: usize, coder: &mut LabelCoder) {
        let Some(code) = self.places.key(row) else { return };
        let number = || coder.number(self.name, self.values.value(code));
        let pair = *self.pairs[code].get_or_insert_with(number);
        coder.push(pair);
    }
}

impl<'a> RestColumn<'a> {
    fn of(rows: &'a RecordBatch) -> Option<Self> {
        let rows = rows.column_by_name(LABELS_REST)?.as_map_opt()?;
        let (names, values) = (rows.keys().as_string_opt()?, rows.values().as_string_opt()?);
        Some(Self { rows, names, values })
    }

    fn pairs(&self, row: usize) -> impl Iterator<Item = (&'a str, &'a str)> {
        let [start, end] = [row, row + 1].map(|at| self.rows.value_offsets()[at]);
        let places = usize::try_from(start).unwrap_or(0)..usize::try_from(end).unwrap_or(0);
        let (names, values) = (self.names, self.values);
        places.map(move |at| (names.value(at), values.value(at)))
    }
}
