//! Sorted runs of series, and the merge of many of them into one.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use archive::day_files::{DayReader, MetricRange};
use archive::inbox::{ShipmentReader, ShippedRow};
use archive::raw::{DayBuffer, Floats, Histograms};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use head::{DamagedChunk, ShippedChunks};
use model::deletes::DeleteFilter;
use model::{Failure, FailureKind, Histogram, Labels, TimeRange};

use super::piece::Kind as _;
use super::series_day::SeriesDay;
use crate::error::MergeError;
use crate::next_series::NextSeries;

/// Runs that are opened at a time: each waits for the store.
const OPENED_AT_ONCE: usize = 16;

/// Series after which others get a turn, such as the renewal of a claim. Nothing else may pause a merge whose input is
/// there.
const SERIES_AT_ONCE: u32 = 256;

/// Series in the order of files, with some of their samples of a day.
#[derive(Debug)]
pub(crate) enum Run {
    /// An object of the inbox, its place in the merge, and what was deleted after it was written.
    Shipment {
        at: usize,
        reader: Box<ShipmentReader>,
        row: Option<ShippedRow>,
        deleted: DeleteFilter,
    },
    /// Numbers that are in files already.
    Numbers(Box<DayReader<Floats>>, DayBuffer<f64>, MetricRange),
    /// Histograms that are in files already.
    Histograms(Box<DayReader<Histograms>>, DayBuffer<Arc<Histogram>>, MetricRange),
}

/// All series of some runs, each once.
#[derive(Debug)]
pub(crate) struct SeriesMerge {
    range: TimeRange,
    /// Of two values for a timestamp, that of the earlier run stays.
    runs: Vec<Run>,
    /// The next series of each run, the least on top.
    next: BinaryHeap<Reverse<NextSeries>>,
    chunks: ShippedChunks,
    series: u32,
    /// Shipped series that were read.
    pub(crate) read: u64,
}

fn is_in(metrics: &MetricRange) -> impl Fn(&Labels) -> bool + Send + Sync {
    move |labels| metrics.contains(labels.metric_name())
}

/// Adds the samples of a shipped series that are in `range`, and not deleted.
fn read_row(
    row: &ShippedRow,
    deleted: &DeleteFilter,
    range: TimeRange,
    chunks: &mut ShippedChunks,
    day: &mut SeriesDay,
) -> Result<(), DamagedChunk> {
    let (bytes, block) = (row.chunks.iter().map(Bytes::as_ref), day.block());
    if deleted.is_empty() {
        return chunks.read(row.series, bytes, range, block);
    }
    for part in deleted.ranges(&row.labels).remaining(range) {
        let first = block.histograms.values.len();
        chunks.read(row.series, bytes.clone(), part, block)?;
        if part.start_ms > range.start_ms {
            block.histograms.values.get_mut(first).into_iter().for_each(Histograms::detach);
        }
    }
    Ok(())
}

impl Run {
    pub(crate) fn shipment(at: usize, reader: ShipmentReader, deleted: DeleteFilter) -> Self {
        Self::Shipment { at, reader: Box::new(reader), row: None, deleted }
    }

    pub(crate) fn numbers(reader: DayReader<Floats>, metrics: &MetricRange) -> Self {
        Self::Numbers(Box::new(reader), DayBuffer::default(), metrics.clone())
    }

    pub(crate) fn histograms(reader: DayReader<Histograms>, metrics: &MetricRange) -> Self {
        Self::Histograms(Box::new(reader), DayBuffer::default(), metrics.clone())
    }

    /// Reads the next series, and returns its labels.
    async fn advance(&mut self) -> Result<Option<Labels>, MergeError> {
        match self {
            Self::Shipment { at, reader, row, .. } => {
                *row = reader.next().await.map_err(MergeError::of_input(*at))?;
                Ok(row.as_ref().map(|row| row.labels.clone()))
            }
            Self::Numbers(reader, samples, metrics) => {
                Ok(reader.next_of(samples, is_in(metrics)).await?)
            }
            Self::Histograms(reader, samples, metrics) => {
                Ok(reader.next_of(samples, is_in(metrics)).await?)
            }
        }
    }

    /// Adds the samples of the series that was read.
    fn put(
        &self,
        range: TimeRange,
        chunks: &mut ShippedChunks,
        day: &mut SeriesDay,
    ) -> Result<(), MergeError> {
        match self {
            Self::Shipment { at, row: Some(row), deleted, .. } => {
                read_row(row, deleted, range, chunks, day).map_err(|error| {
                    let text = format!("series {} of a shipment is damaged: {error}", row.labels);
                    let id = "err-varve-archive-file-damaged";
                    MergeError::Input(*at, Failure::new(FailureKind::Corrupt, id, text))
                })?;
            }
            Self::Shipment { row: None, .. } => {}
            Self::Numbers(_, samples, _) => day.put_numbers(samples.samples()),
            Self::Histograms(_, samples, _) => day.put_histograms(samples.samples()),
        }
        day.end_run();
        Ok(())
    }
}

impl SeriesMerge {
    /// Opens the runs. Only samples in `range` are taken.
    pub(crate) async fn new(runs: Vec<Run>, range: TimeRange) -> Result<Self, MergeError> {
        let opened = stream::iter(runs).map(|mut run| async {
            let first = run.advance().await?;
            Ok::<_, MergeError>((run, first))
        });
        let opened: Vec<_> = opened.buffered(OPENED_AT_ONCE).try_collect().await?;
        let (mut runs, mut next) = (Vec::new(), BinaryHeap::new());
        for (run, first) in opened {
            next.extend(first.map(|labels| Reverse(NextSeries { labels, run: runs.len() })));
            runs.push(run);
        }
        Ok(Self { range, runs, next, chunks: ShippedChunks::default(), series: 0, read: 0 })
    }

    /// Reads the next series into `day`, which is forgotten before; `None` after the last one.
    pub(crate) async fn next(&mut self, day: &mut SeriesDay) -> Result<Option<Labels>, MergeError> {
        self.series = self.series.wrapping_add(1);
        if self.series.is_multiple_of(SERIES_AT_ONCE) {
            tokio::task::yield_now().await;
        }
        day.clear();
        let Some(Reverse(first)) = self.next.peek() else { return Ok(None) };
        let labels = first.labels.clone();
        while let Some(Reverse(next)) = self.next.peek()
            && next.labels == labels
        {
            let at = next.run;
            let run = &mut self.runs[at];
            run.put(self.range, &mut self.chunks, day)?;
            self.read += u64::from(matches!(run, Run::Shipment { .. }));
            let following = run.advance().await?;
            self.next.pop();
            self.next.extend(following.map(|labels| Reverse(NextSeries { labels, run: at })));
        }
        day.join();
        Ok(Some(labels))
    }
}
