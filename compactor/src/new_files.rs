//! New files of a table, which are read back and compared with what went in before anybody may use them.

use std::sync::Arc;

use archive::day_files::{DayReader, DayWriter, MetricRanges};
use archive::delta::{DataFile, DeltaTable};
use archive::digest::{Bits, SeriesDigest};
use archive::raw::{DayBuffer, DaySamples, LabelColumns, Table};
use archive::tables::Partition;
use model::{Failure, FailureKind, Labels};

use crate::archive::Archive;
use crate::turns::Turns;

/// Series after which others get a turn, such as the renewal of a claim. If memory answers, nothing else may pause.
const SERIES_AT_ONCE: u64 = 256;

/// Series after which the free memory is checked again.
const SERIES_PER_CHECK: u64 = 4_096;

/// Files that take series.
#[derive(Debug)]
pub(crate) struct NewFiles<T: Table> {
    table: DeltaTable,
    writer: DayWriter<T>,
    turns: Turns,
    /// What went in.
    written: SeriesDigest,
}

/// Why new files cannot be used.
pub(crate) fn differs(table: &DeltaTable, what: &str) -> Failure {
    let text = format!("new files of {} {what}; they are not used", table.path());
    Failure::new(FailureKind::Corrupt, "err-varve-archive-file-damaged", text)
}

impl<T: Table<Value: Bits>> NewFiles<T> {
    pub(crate) fn new(
        archive: &Archive,
        table: DeltaTable,
        partition: Partition,
        columns: &LabelColumns,
    ) -> Self {
        let Archive { store, clock, .. } = archive;
        let (of_writer, columns) = (table.clone(), columns.clone());
        let writer = DayWriter::new(store, of_writer, partition, columns, clock.now_ms());
        Self {
            table,
            writer,
            turns: archive.workers.turns.clone(),
            written: SeriesDigest::default(),
        }
    }

    /// Writes separate files for each of these ranges.
    pub(crate) fn with_ranges(self, ranges: MetricRanges) -> Self {
        Self { writer: self.writer.with_ranges(ranges), ..self }
    }

    /// Compresses at no higher level than this.
    pub(crate) fn with_zstd_level_max(self, level: i32) -> Self {
        Self { writer: self.writer.with_zstd_level_max(level), ..self }
    }

    /// Writes the version file of a day instead of series.
    pub(crate) async fn into_version_file(
        mut self,
        archive: &Archive,
    ) -> Result<Vec<Arc<DataFile>>, Failure> {
        self.writer.write_version_file().await?;
        Ok(self.finish(archive).await?.0)
    }

    /// Adds a series, in the order of files.
    pub(crate) async fn push(
        &mut self,
        labels: &Labels,
        samples: DaySamples<'_, T::Value>,
    ) -> Result<(), Failure> {
        let is_due = self.written.series.is_multiple_of(SERIES_PER_CHECK);
        if is_due && !samples.values.is_empty() && self.turns.must_save_memory() {
            Box::pin(self.writer.save_memory()).await?;
        }
        self.written.add(labels, samples);
        if self.written.series.is_multiple_of(SERIES_AT_ONCE) {
            tokio::task::yield_now().await;
        }
        Ok(self.writer.push(labels, samples).await?)
    }

    pub(crate) const fn table(&self) -> &DeltaTable {
        &self.table
    }

    /// Ends the files, reads them, and compares them with what went in.
    pub(crate) async fn finish(
        self,
        archive: &Archive,
    ) -> Result<(Vec<Arc<DataFile>>, SeriesDigest), Failure> {
        let Self { table, writer, written, .. } = self;
        let files = writer.finish().await?;
        let mut reader = DayReader::<T>::new(&archive.store, table.clone(), &files);
        let (mut found, mut samples) = (SeriesDigest::default(), DayBuffer::default());
        while let Some(labels) = reader.next(&mut samples).await? {
            found.add::<T::Value>(&labels, samples.samples());
            if found.series.is_multiple_of(SERIES_AT_ONCE) {
                tokio::task::yield_now().await;
            }
        }
        if found == written {
            return Ok((files, written));
        }
        Err(differs(
            &table,
            &format!(
                "differ from what was written in their checksum; they have {} of {} series and {} of {} samples",
                found.series, written.series, found.samples, written.samples
            ),
        ))
    }
}
