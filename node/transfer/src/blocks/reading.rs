//! Passes one block to a sink. Only the chunks of the series and the time range that the sink needs are decoded.

use std::sync::Arc;

use archive::raw::DaySamples;
use model::rollup::RolledValues;
use model::{Labels, TimeRange};
use tsdb::{
    BlockFiles, ChunkSamples, DownsampledSeries, IndexReader, IndexedChunk, SegmentReader,
    Tombstones, TsdbError,
};

use super::listing::ListedBlock;
use crate::source::{HISTOGRAM_WINDOWS, INVALID_LABELS, InputError, SeriesSink};

/// The floats after which the sink is called. They fit into the processor's cache.
const BATCH_SAMPLES: usize = 8192;

#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Block(#[from] TsdbError),
    #[error(transparent)]
    Sink(#[from] InputError),
    #[error("the tombstones have changed since the block was listed")]
    TombstonesChanged,
}

struct Reading<'a> {
    segments: SegmentReader<'a>,
    sink: &'a mut dyn SeriesSink,
    block_range: TimeRange,
    wanted: TimeRange,
    samples: ChunkSamples,
    downsampled: DownsampledSeries,
}

struct Series<'a> {
    labels: Labels,
    chunks: &'a [IndexedChunk],
    deleted: &'a [TimeRange],
}

pub(super) fn read(
    files: &dyn BlockFiles,
    block: &ListedBlock,
    wanted: TimeRange,
    sink: &mut dyn SeriesSink,
) -> Result<(), ReadError> {
    let tombstones = Tombstones::read(files)?;
    if tombstones.checksum() != block.tombstones_checksum {
        return Err(ReadError::TombstonesChanged);
    }
    let mut index = IndexReader::open(files, &block.meta)?;
    let width_ms = block.meta.tier().resolution_ms();
    // A window ends after its timestamp in the chunk.
    let wanted =
        TimeRange::new(wanted.start_ms.saturating_sub(width_ms.unwrap_or(0)), wanted.end_ms);
    let mut reading = Reading {
        segments: SegmentReader::new(files),
        sink,
        block_range: block.meta.range(),
        wanted,
        samples: ChunkSamples::default(),
        downsampled: DownsampledSeries::default(),
    };
    while let Some(indexed) = index.next_series()? {
        if !indexed.chunks.iter().any(|chunk| chunk.range.overlaps(wanted)) {
            continue;
        }
        let series = match indexed.labels {
            Ok(labels) => {
                Series { labels, chunks: indexed.chunks, deleted: tombstones.of(indexed.id) }
            }
            Err(example) => {
                reading.sink.skipped(INVALID_LABELS, 1, &example);
                continue;
            }
        };
        match (reading.sink.series(&series.labels)?, width_ms) {
            (false, _) => {}
            (true, None) => reading.read_samples(&series)?,
            (true, Some(width_ms)) => reading.read_rollups(&series, width_ms)?,
        }
    }
    Ok(())
}

impl Reading<'_> {
    fn read_samples(&mut self, series: &Series<'_>) -> Result<(), ReadError> {
        let wanted = self.wanted;
        for chunk in series.chunks.iter().filter(|chunk| chunk.range.overlaps(wanted)) {
            self.segments.read(chunk, |encoding, bytes| self.samples.decode(encoding, bytes))?;
            if self.samples.len() >= BATCH_SAMPLES || !self.samples.histograms.is_empty() {
                self.flush(series)?;
            }
        }
        Ok(self.flush(series)?)
    }

    fn flush(&mut self, series: &Series<'_>) -> Result<(), InputError> {
        let Self { samples, sink, .. } = self;
        if !series.deleted.is_empty() {
            samples.retain(|t| !series.deleted.iter().any(|range| range.contains(t)));
        }
        // Early versions of Prometheus copied a chunk into each block that it touches.
        let (decoded, range) = (samples.len(), self.block_range);
        samples.retain(|t| range.start_ms <= t && t <= range.end_ms);
        if samples.len() < decoded {
            let count = (decoded - samples.len()) as u64;
            sink.skipped(
                "samples outside their block's time range",
                count,
                &series.labels.to_string(),
            );
        }
        let ChunkSamples { timestamps_ms, values, starts_ms, .. } = &*samples;
        if !values.is_empty() {
            sink.floats(DaySamples { timestamps_ms, values, starts_ms })?;
        }
        if !samples.histograms.is_empty() {
            let values: Vec<_> = samples.histograms.drain(..).map(Arc::new).collect();
            let timestamps_ms = &samples.histogram_timestamps_ms;
            sink.histograms(DaySamples { timestamps_ms, values: &values, starts_ms: &[] })?;
        }
        samples.clear();
        Ok(())
    }

    fn read_rollups(&mut self, series: &Series<'_>, width_ms: i64) -> Result<(), ReadError> {
        let mut chunks = series.chunks.to_vec();
        chunks.retain(|chunk| chunk.range.overlaps(self.wanted));
        chunks.sort_by_key(|chunk| chunk.range.start_ms);
        self.downsampled.clear();
        for chunk in &chunks {
            self.segments.read(chunk, |encoding, bytes| {
                self.downsampled.decode(width_ms, encoding, bytes)
            })?;
        }
        let DownsampledSeries { rolled, histograms, skipped, .. } = &mut self.downsampled;
        if *skipped > 0 {
            let example = series.labels.to_string();
            self.sink.skipped(HISTOGRAM_WINDOWS, *skipped, &example);
        }
        let is_kept = |end_ms: &i64| {
            let window = TimeRange::new(end_ms.saturating_sub(width_ms), end_ms - 1);
            self.block_range.contains(*end_ms)
                && !series.deleted.iter().any(|it| it.overlaps(window))
        };
        if let Some(rollups) = kept(rolled, is_kept) {
            self.sink.rollups(rollups)?;
        }
        if let Some(rollups) = kept(histograms, is_kept) {
            self.sink.histogram_rollups(rollups)?;
        }
        Ok(())
    }
}

/// Keeps the windows whose ends `is_kept` accepts. `None` if there are none.
fn kept<R>(
    rolled: &mut RolledValues<R>,
    is_kept: impl Fn(&i64) -> bool,
) -> Option<DaySamples<'_, R>> {
    let RolledValues { ends_ms, rollups } = rolled;
    let mut ends = ends_ms.iter();
    rollups.retain(|_| ends.next().is_some_and(&is_kept));
    ends_ms.retain(is_kept);
    let windows = DaySamples { timestamps_ms: &ends_ms[..], values: &rollups[..], starts_ms: &[] };
    (!windows.values.is_empty()).then_some(windows)
}
