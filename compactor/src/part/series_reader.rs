//! Reads files series by series, in step with other readers.

use std::sync::Arc;

use archive::day_files::{DayReader, MetricRange};
use archive::delta::{DataFile, DeltaTable};
use archive::raw::{DayBuffer, Table, compare_series};
use model::{Failure, Labels};

use crate::archive::Archive;

/// The files of a table that have the day.
pub(super) type DayInTable<'a> = (&'a DeltaTable, &'a [Arc<DataFile>]);

/// Has the next series at hand.
pub(super) struct SeriesReader<T: Table> {
    reader: Box<DayReader<T>>,
    metrics: MetricRange,
    /// The current series; `None` after the last one.
    pub(super) labels: Option<Labels>,
    values: DayBuffer<T::Value>,
}

impl<T: Table> SeriesReader<T> {
    pub(super) async fn open(archive: &Archive, files: DayInTable<'_>) -> Result<Self, Failure> {
        Self::open_range(archive, files, &MetricRange::default()).await
    }

    /// Reads only the series of `metrics`.
    pub(super) async fn open_range(
        archive: &Archive,
        (table, files): DayInTable<'_>,
        metrics: &MetricRange,
    ) -> Result<Self, Failure> {
        let files: Vec<_> = files.iter().filter(|file| metrics.overlaps(file)).cloned().collect();
        let reader = Box::new(DayReader::new(&archive.store, table.clone(), &files));
        let mut opened =
            Self { reader, metrics: metrics.clone(), labels: None, values: DayBuffer::default() };
        opened.advance().await?;
        Ok(opened)
    }

    /// Replaces `values` with what the files have of a series. Series are taken in the order of files.
    pub(super) async fn take(
        &mut self,
        labels: &Labels,
        values: &mut DayBuffer<T::Value>,
    ) -> Result<(), Failure> {
        values.clear();
        if self.labels.as_ref() == Some(labels) {
            std::mem::swap(values, &mut self.values);
            self.advance().await?;
        }
        Ok(())
    }

    /// Skips the series before `labels`.
    pub(super) async fn skip_to(&mut self, labels: &Labels) -> Result<(), Failure> {
        while self.labels.as_ref().is_some_and(|current| compare_series(current, labels).is_lt()) {
            self.advance().await?;
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }

    async fn advance(&mut self) -> Result<(), Failure> {
        let metrics = &self.metrics;
        let is_wanted = |labels: &Labels| metrics.contains(labels.metric_name());
        self.labels = self.reader.next_of(&mut self.values, is_wanted).await?;
        Ok(())
    }
}
