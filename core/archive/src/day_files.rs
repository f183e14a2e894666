//! A tenant's day in one table: written as one file after the other, and read as one run of series. So are several days of
//! rollups.
//!
//! The names of such files ascend as their series do. A merge rewrites some [`MetricRanges`] of a day, and one commit
//! puts their files in the place of those that were there.

mod changes;
mod ranges;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use model::Labels;
use object_store::ObjectStore;
use object_store::buffered::BufWriter;
use object_store::path::Path;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::blocking::on_runtime;
use crate::delta::{DataFile, DeltaTable};
use crate::error::ArchiveError;
use crate::random_id::random_id;
use crate::raw::{
    ColumnEncodings, DayBuffer, DaySamples, FileBytes, FileError, LabelColumns, RowSeries,
    SeriesReader, Table, TableFile, TableWriter,
};
use crate::store::ArchiveStore;
use crate::tables::{Partition, data_file, tail_of};

pub use changes::{
    delete_files, mark_as, mark_days, mark_distributions, mark_rest, replace_day, replace_rest,
    replace_rollups,
};
pub use ranges::{MetricRange, MetricRanges, is_version_file};

/// Bytes that are sent at a time. Stores want parts of at least 5 MiB, and take 10,000 of them.
const PART_BYTES: usize = 8 << 20;

/// Parts that are on their way at a time.
const PARTS_AHEAD: usize = 4;

/// Writes a day of the table `T`.
#[derive(Debug)]
pub struct DayWriter<T: Table> {
    objects: Arc<dyn ObjectStore>,
    table: DeltaTable,
    partition: Partition,
    labels: LabelColumns,
    encodings: ColumnEncodings,
    /// Whether it takes as little memory as it can.
    is_frugal: bool,
    /// When this began, by the writer's clock.
    written_ms: i64,
    /// Tells the files from those of other writers.
    id: Uuid,
    /// No file spans two of these.
    ranges: MetricRanges,
    /// The number of the range of the last series.
    range: usize,
    file: Option<OpenFile<T>>,
    files: Vec<Arc<DataFile>>,
}

/// A file that takes series.
#[derive(Debug)]
struct OpenFile<T: Table> {
    /// From the table's folder.
    path: Path,
    /// In the store.
    object: Path,
    /// Keeps bytes until they are enough for a part. Boxed, since futures hold it.
    writer: Box<TableWriter<Vec<u8>, T>>,
    /// Shared with the task that sends a part.
    upload: Arc<Mutex<BufWriter>>,
}

/// Reads a day of the table `T`, series by series.
#[derive(Debug)]
pub struct DayReader<T: Table> {
    objects: Arc<dyn ObjectStore>,
    table: DeltaTable,
    /// Those that were not opened yet.
    files: VecDeque<Arc<DataFile>>,
    /// The name of the open one.
    name: Arc<str>,
    /// The open one, and its next row group.
    file: Option<(TableFile, usize)>,
    series: std::vec::IntoIter<RowSeries>,
    samples: Option<SeriesReader<T>>,
}

impl<T: Table> DayWriter<T> {
    /// Begins files of `table`, whose labels stand in these columns. No reader sees one before it is committed.
    #[must_use]
    pub fn new(
        store: &ArchiveStore,
        table: DeltaTable,
        partition: impl Into<Partition>,
        labels: LabelColumns,
        written_ms: i64,
    ) -> Self {
        Self {
            objects: Arc::clone(store.objects()),
            table,
            partition: partition.into(),
            labels,
            encodings: T::ENCODINGS,
            is_frugal: false,
            written_ms,
            id: random_id(),
            ranges: MetricRanges::default(),
            range: 0,
            file: None,
            files: Vec::new(),
        }
    }

    /// Writes separate files for each of these ranges.
    #[must_use]
    pub fn with_ranges(self, ranges: MetricRanges) -> Self {
        Self { ranges, ..self }
    }

    /// Compresses at no higher level than this.
    #[must_use]
    pub fn with_zstd_level_max(mut self, level: i32) -> Self {
        self.encodings.zstd_level = self.encodings.zstd_level.min(level);
        self
    }

    /// Continues with as little memory as it can: in another file, with smaller row groups and less compression.
    ///
    /// # Errors
    /// When the store does not take the current file.
    pub async fn save_memory(&mut self) -> Result<(), ArchiveError> {
        if std::mem::replace(&mut self.is_frugal, true) {
            return Ok(());
        }
        self.encodings = self.encodings.frugal();
        self.end_file().await
    }

    /// Writes the version file of a day. It has no rows, and its name sorts before all others.
    ///
    /// # Errors
    /// When the store does not take it.
    pub async fn write_version_file(&mut self) -> Result<(), ArchiveError> {
        self.end_file().await?;
        let name = format!("{}{}.parquet", ranges::VERSION_PREFIX, self.id);
        self.file = Some(OpenFile::new(self, &name)?);
        self.end_file().await
    }

    /// Adds a series, in the order of [`crate::raw::compare_series`]. Without samples nothing is added.
    ///
    /// # Errors
    /// When the series is not the next one, or the store does not take the file.
    pub async fn push(
        &mut self,
        labels: &Labels,
        samples: DaySamples<'_, T::Value>,
    ) -> Result<(), ArchiveError> {
        if samples.values.is_empty() {
            return Ok(());
        }
        let range = self.ranges.number_of(labels.metric_name());
        if range > self.range || self.file.as_ref().is_some_and(|file| file.writer.is_full()) {
            self.end_file().await?;
            self.range = range;
        }
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let file = OpenFile::new(self, &self.name_of_next())?;
                self.file.insert(file)
            }
        };
        let pushed = file.writer.push(labels, samples);
        pushed.map_err(|error| ArchiveError::of_file(&file.object, error))?;
        file.send().await
    }

    /// Ends the last file. Returns all of them, to be committed.
    ///
    /// # Errors
    /// When the store does not take it.
    pub async fn finish(mut self) -> Result<Vec<Arc<DataFile>>, ArchiveError> {
        self.end_file().await?;
        Ok(self.files)
    }

    /// Their names ascend.
    fn name_of_next(&self) -> String {
        let prefix = ranges::prefix_of(&self.ranges.get(self.range).start);
        format!("{prefix}{}-{:05}.parquet", self.id, self.files.len())
    }

    async fn end_file(&mut self) -> Result<(), ArchiveError> {
        let Some(file) = self.file.take() else { return Ok(()) };
        let OpenFile { path, writer, upload, object } = file;
        let finished = writer.finish().map_err(|error| ArchiveError::of_file(&object, error));
        let (rest, contents) = finished?;
        let done = on_runtime(Box::pin(async move {
            let mut upload = upload.lock().await;
            upload.put(Bytes::from(rest)).await?;
            // It is an error of the store, which the writer's trait hides.
            upload.shutdown().await.map_err(|error| object_store::Error::Generic {
                store: "upload",
                source: Box::new(error),
            })
        }));
        done.await.map_err(not_written(&object))?;
        self.files.push(Arc::new(data_file(path, self.partition, &contents, self.written_ms)));
        Ok(())
    }
}

fn not_written(object: &Path) -> impl Fn(object_store::Error) -> ArchiveError {
    ArchiveError::store("write", object)
}

impl<T: Table> OpenFile<T> {
    fn new(day: &DayWriter<T>, name: &str) -> Result<Self, ArchiveError> {
        let path = Path::from(day.partition.to_string()).join(name);
        let object = day.table.locate(&path);
        let upload = BufWriter::with_capacity(Arc::clone(&day.objects), object.clone(), PART_BYTES)
            .with_max_concurrency(if day.is_frugal { 1 } else { PARTS_AHEAD });
        let writer = TableWriter::with_encodings(Vec::new(), day.labels.clone(), day.encodings);
        let writer = Box::new(writer.map_err(|error| ArchiveError::of_file(&object, error))?);
        Ok(Self { path, writer, upload: Arc::new(Mutex::new(upload)), object })
    }

    /// Sends what has gathered, if that is a part.
    async fn send(&mut self) -> Result<(), ArchiveError> {
        if self.writer.out_mut().len() < PART_BYTES {
            return Ok(());
        }
        let part = std::mem::take(self.writer.out_mut());
        let upload = Arc::clone(&self.upload);
        let sent = async move { upload.lock().await.put(Bytes::from(part)).await };
        on_runtime(Box::pin(sent)).await.map_err(not_written(&self.object))
    }
}

impl<T: Table> DayReader<T> {
    /// Reads the samples in `files`, which are all of a day and a table, or some that a [`DayWriter`] has written.
    #[must_use]
    pub fn new(store: &ArchiveStore, table: DeltaTable, files: &[Arc<DataFile>]) -> Self {
        let mut files = files.to_vec();
        files.sort_by(|one, other| one.path.cmp(&other.path));
        Self {
            objects: Arc::clone(store.objects()),
            table,
            files: files.into(),
            name: Arc::from(""),
            file: None,
            series: Vec::new().into_iter(),
            samples: None,
        }
    }

    /// Reads the next series into `samples`, which are forgotten before; `None` after the last one.
    ///
    /// # Errors
    /// When a file cannot be read, or is damaged.
    pub async fn next(
        &mut self,
        samples: &mut DayBuffer<T::Value>,
    ) -> Result<Option<Labels>, FileError> {
        self.next_of(samples, |_| true).await
    }

    /// As [`DayReader::next`], but without series that are not wanted. Of these only labels are read, so it has to be the
    /// same ones each time.
    ///
    /// # Errors
    /// As [`DayReader::next`].
    pub async fn next_of(
        &mut self,
        samples: &mut DayBuffer<T::Value>,
        is_wanted: impl Fn(&Labels) -> bool + Send + Sync,
    ) -> Result<Option<Labels>, FileError> {
        samples.clear();
        loop {
            if let Some(RowSeries { series, labels, .. }) = self.series.next()
                && let Some(reader) = &mut self.samples
            {
                if reader.next(samples).await? == Some(series) {
                    return Ok(Some(labels));
                }
                return Err(self.foreign(format!("it has no samples of series {series}")));
            }
            if !self.next_row_group(&is_wanted).await? {
                return Ok(None);
            }
        }
    }

    /// Opens the next row group, and the next file if need be.
    async fn next_row_group(
        &mut self,
        is_wanted: impl Fn(&Labels) -> bool + Send + Sync,
    ) -> Result<bool, FileError> {
        if let Some((file, row_group)) = &mut self.file
            && *row_group < file.row_groups()
        {
            let mut series = file.series(*row_group).await?;
            let (all, mut end, mut rows) = (series.len(), 0, Vec::new());
            series.retain(|series| {
                let start = end;
                end += series.rows;
                let is_wanted = is_wanted(&series.labels);
                rows.extend(is_wanted.then_some(start..end));
                is_wanted
            });
            self.samples = match series.len() {
                0 => None,
                wanted if wanted == all => Some(file.samples(*row_group)?),
                _ => Some(file.samples_of(*row_group, rows.into_iter(), &[])?),
            };
            self.series = series.into_iter();
            *row_group += 1;
            return Ok(true);
        }
        let Some(next) = self.files.pop_front() else { return Ok(false) };
        let path = self.table.locate(&next.path);
        self.name = Arc::from(path.as_ref());
        let tail = tail_of(&next);
        let tail = tail
            .ok_or_else(|| self.foreign("the table's log does not describe its tail".to_owned()))?;
        let bytes = FileBytes::Object(Arc::clone(&self.objects), path);
        self.file = Some((TableFile::open(bytes, tail).await?, 0));
        Ok(true)
    }

    fn foreign(&self, what: String) -> FileError {
        FileError::Foreign { file: Arc::clone(&self.name), what }
    }
}
