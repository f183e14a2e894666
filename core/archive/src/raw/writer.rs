//! Writes a file of a table: series in their order, each with all that the file has of it.
//!
//! Memory is bounded: rows are encoded a page at a time, and what is encoded leaves with its row group.

use std::io::Write;
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::SchemaRef;
use model::Labels;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;

use super::checksums::{FileTail, SummedWrite};
use super::columns::SeriesColumns;
use super::day::DaySamples;
use super::encodings::{CHECKSUMS_KEY, ColumnEncodings, FileSizes, properties};
use super::error::FileError;
use super::labels::{LabelColumns, compare_series};
use super::names::{NamesWriter, StoredNames};
use super::table::{RowsBuilder, Table, schema};

/// Size at which a file is full, in bytes; the series at hand still goes in.
pub const FILE_BYTES: u64 = 512 << 20;

/// Rows after which a row group ends, however small they are. Readers look at the labels of each row.
const ROW_GROUP_ROWS_MAX: usize = 1 << 20;

/// Writes one file of the table `T`.
#[derive(Debug)]
pub struct TableWriter<W: Write + Send, T: Table> {
    file: LabelledFile<W>,
    /// Rows that are not encoded yet.
    rows: T::Builder,
    last: Option<Labels>,
    names: NamesWriter,
}

/// A file, and the labels of the rows that it gets next.
#[derive(Debug)]
struct LabelledFile<W: Write + Send> {
    writer: ArrowWriter<SummedWrite<W>>,
    schema: SchemaRef,
    series: SeriesColumns,
    sizes: FileSizes,
    /// The first series of the row group.
    group_start: i32,
    is_group_full: bool,
    contents: FileContents,
}

/// What a file holds, for the table's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileContents {
    /// Its end, by which readers know that it is whole.
    pub tail: FileTail,
    /// Series.
    pub series: i32,
    /// Rows.
    pub rows: u64,
    /// Samples, staleness markers among them; for rollups, those that they come from, without markers.
    pub samples: u64,
    /// The least metric name, and the greatest.
    pub metrics: (String, String),
    /// The file's label names and metric names, if it stores them.
    pub names: Option<StoredNames>,
}

impl<W: Write + Send, T: Table> TableWriter<W, T> {
    /// Begins a file whose labels stand in these columns.
    ///
    /// # Errors
    /// When `out` takes no bytes.
    pub fn new(out: W, labels: LabelColumns) -> Result<Self, FileError> {
        Self::with_encodings(out, labels, T::ENCODINGS)
    }

    /// The same with other encodings than the table's.
    pub(crate) fn with_encodings(
        out: W,
        labels: LabelColumns,
        encodings: ColumnEncodings,
    ) -> Result<Self, FileError> {
        let schema = Arc::new(schema::<T>(&labels));
        let options = ArrowWriterOptions::new()
            .with_properties(properties(&schema, encodings)?)
            .with_skip_arrow_metadata(true);
        let out = SummedWrite::new(out);
        let file = LabelledFile {
            writer: ArrowWriter::try_new_with_options(out, Arc::clone(&schema), options)?,
            schema,
            series: SeriesColumns::new(labels),
            sizes: encodings.sizes,
            group_start: 0,
            is_group_full: false,
            contents: FileContents {
                tail: FileTail { file_bytes: 0, tail_bytes: 0, crc32c: 0 },
                series: 0,
                rows: 0,
                samples: 0,
                metrics: Default::default(),
                names: None,
            },
        };
        Ok(Self { file, rows: T::Builder::default(), last: None, names: NamesWriter::default() })
    }

    /// Adds a series with its samples or rollups. Without any nothing is added.
    ///
    /// # Errors
    /// When series or samples are not in order, or the file cannot be written.
    pub fn push(
        &mut self,
        labels: &Labels,
        samples: DaySamples<'_, T::Value>,
    ) -> Result<(), FileError> {
        self.check(labels, samples)?;
        if samples.values.is_empty() {
            return Ok(());
        }
        let Self { file, rows, last, names } = self;
        names.add(labels, last.as_ref());
        let metrics = &mut file.contents.metrics;
        let metric = labels.metric_name();
        if last.is_none() {
            metric.clone_into(&mut metrics.0);
        }
        if last.is_none() || metrics.1 != metric {
            metric.clone_into(&mut metrics.1);
        }
        *last = Some(labels.clone());
        rows.append(samples, &mut |rows, count| file.add_rows(labels, rows, count))?;
        file.contents.series += 1;
        file.contents.samples += T::samples(samples.values);
        if file.is_row_group_full() { file.end_row_group(rows) } else { Ok(()) }
    }

    /// Refuses what a reader would not get back as it was.
    fn check(&self, labels: &Labels, samples: DaySamples<'_, T::Value>) -> Result<(), FileError> {
        let is_next = |last: &Labels| compare_series(last, labels).is_lt();
        let what = if !self.last.as_ref().is_none_or(is_next) {
            "it is out of order"
        } else if !samples.is_in_order() {
            "its samples are not in timestamp order"
        } else if let Err(what) = T::check(samples) {
            what
        } else if self.file.contents.series == i32::MAX {
            "the file has reached the maximum number of series"
        } else {
            return Ok(());
        };
        Err(FileError::Unfit { series: labels.clone(), what })
    }

    /// Whether the next series belongs into another file.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.bytes() >= FILE_BYTES || self.file.contents.series >= self.file.sizes.file_series
    }

    /// The approximate size so far.
    pub(crate) fn bytes(&self) -> u64 {
        let writer = &self.file.writer;
        (writer.bytes_written() + writer.in_progress_size()) as u64
    }

    /// Where the file goes. Bytes that have arrived there may be taken away, as parts of an upload.
    pub fn out_mut(&mut self) -> &mut W {
        self.file.writer.inner_mut().out_mut()
    }

    /// Ends the file.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn finish(self) -> Result<(W, FileContents), FileError> {
        let Self { mut file, mut rows, names, .. } = self;
        file.end_row_group(&mut rows)?;
        let LabelledFile { mut writer, contents, .. } = file;
        let names = names.finish(contents.series).map_err(ParquetError::from)?;
        writer.write_all(names.as_deref().unwrap_or_default()).map_err(ParquetError::from)?;
        let names =
            names.map(|it| StoredNames { bytes: it.len() as u64, crc32c: crc32c::crc32c(&it) });
        writer.sync().map_err(ParquetError::from)?;
        let (data_bytes, sums) = writer.inner_mut().end_data();
        writer.write_all(&sums).map_err(ParquetError::from)?;
        let place = KeyValue::new(CHECKSUMS_KEY.to_owned(), data_bytes.to_string());
        writer.append_key_value_metadata(place);
        let (out, tail) = writer.into_inner()?.finish();
        Ok((out, FileContents { tail, names, ..contents }))
    }
}

impl<W: Write + Send> LabelledFile<W> {
    /// Gives rows of the next series their labels.
    fn add_rows<R: RowsBuilder>(
        &mut self,
        labels: &Labels,
        rows: &mut R,
        count: usize,
    ) -> Result<(), FileError> {
        let number = self.contents.series;
        self.series.append(labels, number, count).map_err(ParquetError::from)?;
        self.contents.rows += count as u64;
        if rows.is_full() { self.encode(rows) } else { Ok(()) }
    }

    fn encode<R: RowsBuilder>(&mut self, rows: &mut R) -> Result<(), FileError> {
        let mut columns: Vec<ArrayRef> = self.series.finish().collect();
        columns.extend(rows.finish());
        let rows = RecordBatch::try_new(Arc::clone(&self.schema), columns);
        self.writer.write(&rows.map_err(ParquetError::from)?)?;
        self.is_group_full = self.writer.in_progress_size() >= self.sizes.group_bytes
            || self.writer.in_progress_rows() >= ROW_GROUP_ROWS_MAX;
        Ok(())
    }

    const fn is_row_group_full(&self) -> bool {
        self.is_group_full || self.contents.series - self.group_start >= self.sizes.group_series
    }

    /// Ends the row group, between two series: readers take one group at a time.
    fn end_row_group<R: RowsBuilder>(&mut self, rows: &mut R) -> Result<(), FileError> {
        self.encode(rows)?;
        self.is_group_full = false;
        self.group_start = self.contents.series;
        Ok(self.writer.flush()?)
    }
}
