//! Reads a file of a table: first whose samples it has, then those of the rows that were chosen.

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, OnceLock};

use arrow_array::{Int32Array, RecordBatch};
use arrow_schema::{DataType, Field, Schema};
use model::chunk::histogram::Columns;
use model::labels::METRIC_NAME;
use model::{Labels, TimeRange};
use parquet::arrow::ParquetRecordBatchStreamBuilder;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, RowSelection,
};
use parquet::arrow::async_reader::ParquetRecordBatchStream;

use super::checksums::FileTail;
use super::columns::dictionary;
use super::day::DayBuffer;
use super::error::FileError;
use super::histograms::Histograms;
use super::labels::{LABELS_REST, LabelColumns};
use super::lists::numbers;
use super::series::{FetchedLabels, projection, rows_of_first};
use super::source::{CheckedFile, FileBytes};
use super::table::Table;
use crate::store::Requests;

/// A file of a table.
#[derive(Debug, Clone)]
pub struct TableFile {
    file: CheckedFile,
    metadata: ArrowReaderMetadata,
    /// [`Self::row_bytes`] of each row group. Every query needs it, and it is a sum over all columns.
    row_bytes: Arc<[u64]>,
    /// The position of the metric name among the columns.
    metric_column: Option<usize>,
    series_extents: Arc<[SeriesExtent]>,
}

/// The first and the last series of a row group, once its labels have been read.
type SeriesExtent = OnceLock<Option<RangeInclusive<Labels>>>;

/// A series of a row group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowSeries {
    /// Its number in the file.
    pub series: i32,
    /// Its labels.
    pub labels: Labels,
    /// How many rows it has. They stand one after the other, and all in this row group.
    pub rows: usize,
}

/// The samples of chosen rows, series by series.
#[derive(Debug)]
pub struct SeriesReader<T: Table> {
    file: Arc<str>,
    stream: ParquetRecordBatchStream<CheckedFile>,
    fetched: Option<FetchedSamples<T>>,
}

/// The samples of chosen rows, series by series, of which only the decoding is left.
pub struct FetchedSamples<T: Table> {
    file: Arc<str>,
    batches: Option<ParquetRecordBatchReader>,
    rows: Option<Rows<T>>,
    /// The next of these rows.
    row: usize,
}

/// Rows that were decoded.
struct Rows<T: Table> {
    series: Int32Array,
    arrays: T::Arrays,
}

impl TableFile {
    /// Opens a file by what the table's log says of its tail.
    ///
    /// # Errors
    /// When it cannot be read, is damaged, or is not as Varve writes it.
    #[chassis::boxed]
    pub async fn open(bytes: FileBytes, tail: FileTail) -> Result<Self, FileError> {
        let file = CheckedFile::open(bytes, tail).await?;
        let metadata = with_dictionaries(&file);
        let metadata = metadata.map_err(|error| FileError::of_reader(file.name(), error))?;
        let row_bytes = file.metadata().row_groups().iter().map(|group| {
            u64::try_from(group.compressed_size() / group.num_rows().max(1)).unwrap_or(0).max(1)
        });
        let mut columns = metadata.parquet_schema().columns().iter();
        let metric_column = columns.position(|column| column.path().parts() == [METRIC_NAME]);
        let series_extents = file.metadata().row_groups().iter().map(|_| OnceLock::new()).collect();
        Ok(Self { row_bytes: row_bytes.collect(), metric_column, series_extents, file, metadata })
    }

    /// The file below, for readers of other columns.
    #[must_use]
    pub const fn file(&self) -> &CheckedFile {
        &self.file
    }

    /// Parts that are read one at a time.
    #[must_use]
    pub fn row_groups(&self) -> usize {
        self.file.metadata().num_row_groups()
    }

    /// Whether a row group can have series of this metric; of none, if it is empty.
    pub(crate) fn may_contain(&self, row_group: usize, metric: &str) -> bool {
        let columns = self.file.metadata().row_group(row_group).columns();
        let named = self.metric_column.and_then(|position| columns.get(position));
        let Some(statistics) = named.and_then(|column| column.statistics()) else { return true };
        if metric.is_empty() {
            return statistics.null_count_opt() != Some(0);
        }
        let bounds = statistics.min_bytes_opt().zip(statistics.max_bytes_opt());
        bounds.is_some_and(|(least, greatest)| (least..=greatest).contains(&metric.as_bytes()))
    }

    /// The number of rows in a row group.
    pub(crate) fn rows(&self, row_group: usize) -> u64 {
        self.file.metadata().row_group(row_group).num_rows().unsigned_abs()
    }

    /// How many bytes a row of a row group has in the file, on average.
    pub(crate) fn row_bytes(&self, row_group: usize) -> u64 {
        self.row_bytes[row_group]
    }

    /// The first and the last series of a row group. They stay with the footer when the labels leave the cache.
    pub(crate) fn series_extent(&self, row_group: usize) -> &SeriesExtent {
        &self.series_extents[row_group]
    }

    /// What it takes in memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.file.metadata().memory_size()
    }

    /// Its path in the store.
    pub(crate) const fn name(&self) -> &Arc<str> {
        self.file.name()
    }

    /// The same file, with a count of its own for what is read of it.
    pub(crate) fn counted(&self, requests: &Arc<Requests>) -> Self {
        Self {
            file: self.file.counted(requests),
            metadata: self.metadata.clone(),
            row_bytes: Arc::clone(&self.row_bytes),
            metric_column: self.metric_column,
            series_extents: Arc::clone(&self.series_extents),
        }
    }

    /// The series of a row group, in the order of its rows.
    ///
    /// # Errors
    /// When they cannot be read.
    #[chassis::boxed]
    pub async fn series(&self, row_group: usize) -> Result<Vec<RowSeries>, FileError> {
        self.fetch_series(row_group).await?.decode()
    }

    /// As [`TableFile::series`], for somebody who decodes them elsewhere.
    ///
    /// # Errors
    /// When they cannot be read.
    #[chassis::boxed]
    pub async fn fetch_series(&self, row_group: usize) -> Result<FetchedLabels, FileError> {
        FetchedLabels::fetch(self.file.clone(), self.metadata.clone(), row_group).await
    }

    /// What a row group has of all series.
    ///
    /// # Errors
    /// When the file has no such row group.
    pub fn samples<T: Table>(&self, row_group: usize) -> Result<SeriesReader<T>, FileError> {
        let is_wanted = |name: &str| !LabelColumns::is_label(name) && name != LABELS_REST;
        self.reader(self.read(row_group, is_wanted))
    }

    /// What these rows of a row group have, which ascend, but for the columns that are `left_out`.
    ///
    /// # Errors
    /// When the file has no such row group.
    pub fn samples_of<T: Table>(
        &self,
        row_group: usize,
        rows: impl Iterator<Item = Range<usize>>,
        left_out: &[&str],
    ) -> Result<SeriesReader<T>, FileError> {
        let is_wanted = |name: &str| {
            !LabelColumns::is_label(name) && name != LABELS_REST && !left_out.contains(&name)
        };
        let group = self.file.metadata().row_groups().get(row_group);
        let end = group.map_or(0, |group| usize::try_from(group.num_rows()).unwrap_or(0));
        let rows = rows.filter(|rows| rows.end <= end);
        let selection = RowSelection::from_consecutive_ranges(rows, end);
        self.reader(self.read(row_group, is_wanted).with_row_selection(selection))
    }

    fn reader<T: Table>(
        &self,
        builder: ParquetRecordBatchStreamBuilder<CheckedFile>,
    ) -> Result<SeriesReader<T>, FileError> {
        let builder = builder.with_batch_size(T::BATCH_ROWS);
        let stream =
            builder.build().map_err(|error| FileError::of_reader(self.file.name(), error))?;
        Ok(SeriesReader { file: Arc::clone(self.file.name()), stream, fetched: None })
    }

    fn read(
        &self,
        row_group: usize,
        is_wanted: impl Fn(&str) -> bool,
    ) -> ParquetRecordBatchStreamBuilder<CheckedFile> {
        let metadata = self.metadata.clone();
        let columns = projection(&metadata, is_wanted);
        ParquetRecordBatchStreamBuilder::new_with_metadata(self.file.clone(), metadata)
            .with_row_groups(vec![row_group])
            .with_projection(columns)
    }
}

/// Has labels read as dictionaries: few texts for many rows.
fn with_dictionaries(file: &CheckedFile) -> parquet::errors::Result<ArrowReaderMetadata> {
    let options = ArrowReaderOptions::new;
    let found = ArrowReaderMetadata::try_new(Arc::clone(file.metadata()), options())?;
    let field = |field: &Arc<Field>| match field.data_type() {
        DataType::Utf8 => Arc::new(field.as_ref().clone().with_data_type(dictionary())),
        _ => Arc::clone(field),
    };
    let schema = Schema::new(found.schema().fields().iter().map(field).collect::<Vec<_>>());
    ArrowReaderMetadata::try_new(Arc::clone(file.metadata()), options().with_schema(schema.into()))
}

impl<T: Table> SeriesReader<T> {
    /// Reads all chosen rows of the next series into `samples`, which are forgotten before. Returns its number in the
    /// file; `None` after the last one.
    ///
    /// # Errors
    /// When rows cannot be read.
    pub async fn next(
        &mut self,
        samples: &mut DayBuffer<T::Value>,
    ) -> Result<Option<i32>, FileError> {
        if self.fetched.is_none() {
            self.fetched = Some(self.fetch().await?);
        }
        match &mut self.fetched {
            Some(fetched) => fetched.next(TimeRange::ALL, samples),
            None => Ok(None),
        }
    }

    /// Reads the bytes of all chosen rows, for somebody who decodes them elsewhere.
    ///
    /// # Errors
    /// When they cannot be read.
    pub async fn fetch(&mut self) -> Result<FetchedSamples<T>, FileError> {
        let batches = self.stream.next_row_group().await;
        let batches = batches.map_err(|error| FileError::of_reader(&self.file, error))?;
        Ok(FetchedSamples { file: Arc::clone(&self.file), batches, rows: None, row: 0 })
    }
}

impl FetchedSamples<Histograms> {
    /// The samples that the next series has in `range`, row by row. There has to be one.
    pub(crate) fn next_columns(&mut self, range: TimeRange) -> Result<Columns, FileError> {
        let mut columns = Columns::default();
        let series = self.visit_next(|arrays, mut rows| {
            rows.try_for_each(|row| arrays.read_columns(row, range, &mut columns))
        })?;
        self.expect_series(series).map(|()| columns)
    }
}

impl<T: Table> FetchedSamples<T> {
    /// As [`SeriesReader::next`], but only samples in `range`.
    ///
    /// # Errors
    /// When the file is damaged, or not as Varve writes it.
    pub fn next(
        &mut self,
        range: TimeRange,
        samples: &mut DayBuffer<T::Value>,
    ) -> Result<Option<i32>, FileError> {
        samples.clear();
        self.append(range, samples)
    }

    /// Appends the samples that the next series has in `range` to those of others. There has to be one.
    pub(crate) fn append_next(
        &mut self,
        range: TimeRange,
        samples: &mut DayBuffer<T::Value>,
    ) -> Result<(), FileError> {
        let series = if T::IS_ROW_A_VALUE || samples.values.is_empty() {
            self.append(range, samples)?
        } else {
            let mut own = DayBuffer::default();
            let series = self.append(range, &mut own)?;
            samples.append(own.samples());
            series
        };
        self.expect_series(series)
    }

    fn expect_series(&self, series: Option<i32>) -> Result<(), FileError> {
        match series {
            Some(_) => Ok(()),
            None => Err(self.foreign("it has fewer rows than series".to_owned())),
        }
    }

    fn append(
        &mut self,
        range: TimeRange,
        samples: &mut DayBuffer<T::Value>,
    ) -> Result<Option<i32>, FileError> {
        self.visit_next(|arrays, rows| T::read(arrays, rows, range, samples))
    }

    /// Calls `read` with the rows of the next series, which returns `None` if their columns contradict each other.
    fn visit_next(
        &mut self,
        mut read: impl FnMut(&T::Arrays, Range<usize>) -> Option<()>,
    ) -> Result<Option<i32>, FileError> {
        let mut series = None;
        loop {
            if self.rows.as_ref().is_none_or(|rows| self.row >= rows.series.len()) {
                let next = self.batches.as_mut().and_then(Iterator::next).transpose();
                let next = next.map_err(|error| FileError::of_reader(&self.file, error.into()))?;
                let rows = next.map(|rows| Rows::of(&rows)).transpose();
                self.rows = rows.map_err(|what| self.foreign(what))?;
                self.row = 0;
            }
            let Some(rows) = &self.rows else { return Ok(series) };
            let numbers = &rows.series.values()[self.row..];
            let Some(number) = numbers.first().copied() else { continue };
            if series.is_some_and(|series| series != number) {
                return Ok(series);
            }
            series = Some(number);
            let end = self.row + rows_of_first(numbers);
            read(&rows.arrays, self.row..end).ok_or_else(|| {
                self.foreign(format!("the columns of series {number} contradict each other"))
            })?;
            self.row = end;
        }
    }

    fn foreign(&self, what: String) -> FileError {
        FileError::Foreign { file: Arc::clone(&self.file), what }
    }
}

impl<T: Table> fmt::Debug for FetchedSamples<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FetchedSamples").field("file", &self.file).finish_non_exhaustive()
    }
}

impl<T: Table> Rows<T> {
    /// Looks at rows that have all columns but those of labels. Fails with the one that is missing.
    fn of(rows: &RecordBatch) -> Result<Self, String> {
        let missing = |name: &str| format!("its column {name} is missing or has the wrong type");
        Ok(Self {
            series: numbers(rows, "series").map_err(|column| missing(column.0))?,
            arrays: T::arrays(rows).map_err(missing)?,
        })
    }
}
