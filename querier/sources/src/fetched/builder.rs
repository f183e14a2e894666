//! Validates and stores the series of a response as they arrive.

use std::fmt::Display;

use model::chunk::histogram::BUCKETS_MAX;
use model::chunk::prometheus::encode_series;
use model::matcher::satisfies;
use model::{Histogram, Labels, Matcher, Tier, TimeRange, TimestampMs};
use promql::roster::labels_bytes;
use promql::row::histogram_bytes;
use tsdb::{ChunkSamples, DownsampledSeries};

use super::floats::{BLOCK_ENCODING, FloatBuffer};
use super::windows::{Aggregates, encode};
use super::{ChunkPosition, FetchedSeries, Part, within};
use crate::charge::Charge;
use crate::protocol::{add_warning, missing_label};
use crate::{SampleRequest, SourceError};

/// Pages double in size, so that the small responses of many sources stay small.
const PAGE_BYTES_MIN: usize = 1 << 10;
const PAGE_BYTES_MAX: usize = 256 << 10;

/// The entries of a part in all lists, with their spare capacity.
const PART_BYTES: usize = 3 * size_of::<(Labels, Part)>();

const OUT_OF_ORDER: &str = "samples are out of order";

/// Builds [`FetchedSeries`]. A series may come several times, and its chunks may overlap.
#[derive(Debug)]
pub struct FetchedSeriesBuilder {
    fetched: FetchedSeries,
    matchers: Vec<Matcher>,
    reads_samples: bool,
    parts: Vec<(Labels, Part)>,
    /// `None` while a series is ignored.
    open: Option<OpenPart>,
    scratch: ChunkSamples,
    /// Boxed, because the builder is part of futures.
    window_scratch: Box<DownsampledSeries>,
    /// Of the open part.
    floats: Box<FloatBuffer>,
}

#[derive(Debug)]
struct OpenPart {
    labels: Labels,
    part: Part,
    is_kept: bool,
}

impl FetchedSeriesBuilder {
    /// A builder for the response to `request`.
    #[must_use]
    pub fn new(request: SampleRequest<'_>) -> Self {
        let SampleRequest { matchers, range, reads_samples, account, .. } = request;
        Self {
            fetched: FetchedSeries {
                range,
                charge: Charge::new(account),
                ..FetchedSeries::default()
            },
            matchers: matchers.to_vec(),
            reads_samples,
            parts: vec![],
            open: None,
            scratch: ChunkSamples::default(),
            window_scratch: Box::default(),
            floats: Box::default(),
        }
    }

    /// Starts a series. Returns whether it satisfies the matchers; otherwise its samples are ignored.
    ///
    /// # Errors
    /// When the query exceeds its memory limit.
    pub fn begin(&mut self, labels: Labels) -> Result<bool, SourceError> {
        if self.open.as_ref().is_some_and(|open| open.labels == labels) {
            return Ok(true);
        }
        self.close()?;
        if !satisfies(&labels, &self.matchers) {
            if self.fetched.missing_label.is_none() {
                self.fetched.missing_label = missing_label(&labels, &self.matchers);
            }
            return Ok(false);
        }
        self.fetched.charge.grow(labels_bytes(&labels) + PART_BYTES)?;
        let (chunk, run) = (self.fetched.chunks.len(), self.fetched.window_runs.len());
        let (chunks, windows) = (chunk..chunk, run..run);
        let part = Part { chunks, windows, extent: None, decoded_bytes: 0, is_plain: true };
        self.open = Some(OpenPart { labels, part, is_kept: false });
        Ok(true)
    }

    /// Adds a chunk to the current series. `encoding` is Prometheus' number.
    ///
    /// # Errors
    /// When the chunk is invalid, or the query exceeds its memory limit.
    pub fn push_chunk(&mut self, encoding: u8, chunk: &[u8]) -> Result<(), SourceError> {
        let Self { open: Some(open), scratch, fetched, floats, reads_samples, .. } = self else {
            return Ok(());
        };
        scratch.clear();
        scratch.decode(encoding, chunk).map_err(|why| open.invalid(why))?;
        scratch.histograms.iter().try_for_each(|histogram| open.check(histogram))?;
        let times = if scratch.values.is_empty() {
            &scratch.histogram_timestamps_ms
        } else {
            &scratch.timestamps_ms
        };
        // VictoriaMetrics can store a timestamp twice.
        let is_distinct = times.is_sorted_by(|a, b| a < b);
        if !is_distinct && !times.is_sorted() {
            return Err(open.invalid(OUT_OF_ORDER));
        }
        let kept = within(times, fetched.range);
        open.is_kept |= !kept.is_empty();
        if kept.is_empty() || !*reads_samples {
            return Ok(());
        }
        fetched.samples += kept.len() as u64;
        let fits_block = scratch.histograms.is_empty() && scratch.starts_ms.is_empty();
        if fits_block {
            floats.extend(&times[kept.clone()], &scratch.values[kept]);
        }
        // Samples are stored in the order of their arrival, because the first of a timestamp counts.
        if !fits_block || floats.is_full() {
            open.store_floats(floats, fetched)?;
        }
        if !fits_block {
            open.store(encoding, chunk, fetched)?;
        }
        open.part.decoded_bytes += decoded_bytes(scratch);
        let extent = open.part.extent;
        let follows = extent.is_none_or(|extent| extent.end_ms < times[0]);
        open.part.is_plain &= fits_block && is_distinct && follows;
        let start_ms = extent.map_or(times[0], |extent| extent.start_ms);
        open.part.extent = Some(TimeRange::new(start_ms, times[times.len() - 1]));
        Ok(())
    }

    /// Adds consecutive windows of `tier` to the current series.
    pub(crate) fn push_windows(
        &mut self,
        tier: Tier,
        aggregates: Aggregates<'_>,
    ) -> Result<(), SourceError> {
        let Self { open: Some(open), window_scratch, fetched, .. } = self else { return Ok(()) };
        fetched.store_run(tier, aggregates, window_scratch)?.map_err(|why| open.invalid(why))?;
        open.part.windows.end += 1;
        open.is_kept = true;
        if window_scratch.skipped > 0 {
            let labels = &open.labels;
            let text = format!("some downsampled histograms of {labels} are incomplete or invalid");
            add_warning(&mut fetched.warnings, &text);
        }
        Ok(())
    }

    /// The same for aggregates that are not compressed yet.
    pub(crate) fn push_window_columns(
        &mut self,
        tier: Tier,
        columns: [&ChunkSamples; 5],
    ) -> Result<(), SourceError> {
        let Some(open) = &self.open else { return Ok(()) };
        columns.iter().flat_map(|it| &it.histograms).try_for_each(|it| open.check(it))?;
        let encoded = columns.map(encode);
        let chunks = encoded.each_ref().map(|chunks| {
            chunks.iter().map(|it| (it.encoding as u8, &it.bytes[..])).collect::<Vec<_>>()
        });
        self.push_windows(tier, chunks.each_ref().map(Vec::as_slice))
    }

    /// The same for one of several replicas of the current series.
    pub(crate) fn push_replica_columns(
        &mut self,
        replica: usize,
        tier: Tier,
        columns: [&ChunkSamples; 5],
    ) -> Result<(), SourceError> {
        let start = self.fetched.window_runs.len();
        self.push_window_columns(tier, columns)?;
        self.fetched.window_runs[start..].iter_mut().for_each(|run| run.replica = replica);
        Ok(())
    }

    /// Compresses samples, and adds them to the current series.
    ///
    /// # Errors
    /// When they are invalid or out of order, or the query exceeds its memory limit.
    pub fn push_samples(
        &mut self,
        timestamps_ms: &[TimestampMs],
        values: &[f64],
        histograms: &[(TimestampMs, Histogram)],
    ) -> Result<(), SourceError> {
        let Some(open) = &self.open else { return Ok(()) };
        if !timestamps_ms.is_sorted() || !histograms.is_sorted_by_key(|(t, _)| *t) {
            return Err(open.invalid(OUT_OF_ORDER));
        }
        histograms.iter().try_for_each(|(_, histogram)| open.check(histogram))?;
        let chunks = encode_series(timestamps_ms, values, histograms);
        chunks.iter().try_for_each(|chunk| self.push_chunk(chunk.encoding as u8, &chunk.bytes))
    }

    /// Keeps the current series even if it has no sample in the requested range.
    pub const fn keep_series(&mut self) {
        if let Some(open) = &mut self.open {
            open.is_kept = true;
        }
    }

    /// Whether exactly `count` series have ended, in ascending order and therefore distinct.
    pub(crate) fn has_sorted_series(&self, count: usize) -> bool {
        self.parts.len() == count && self.parts.is_sorted_by(|a, b| a.0 < b.0)
    }

    /// Adds a warning of the endpoint. Only the first few are kept.
    pub fn warn(&mut self, warning: &str) {
        add_warning(&mut self.fetched.warnings, warning);
    }

    /// Sorts the series. Of samples with equal timestamps, the first one counts.
    ///
    /// # Errors
    /// When the query exceeds its memory limit.
    pub fn finish(mut self) -> Result<FetchedSeries, SourceError> {
        self.close()?;
        let Self { mut fetched, mut parts, .. } = self;
        parts.sort_by(|a, b| a.0.cmp(&b.0));
        for (position, (labels, part)) in parts.into_iter().enumerate() {
            fetched.parts.push(part);
            match fetched.series.last_mut() {
                Some(series) if fetched.labels.last() == Some(&labels) => series.end += 1,
                _ => {
                    fetched.series.push(position..position + 1);
                    fetched.labels.push(labels);
                }
            }
        }
        Ok(fetched)
    }

    fn close(&mut self) -> Result<(), SourceError> {
        if let Some(mut open) = self.open.take().filter(|open| open.is_kept) {
            open.store_floats(&mut self.floats, &mut self.fetched)?;
            self.parts.push((open.labels, open.part));
        }
        Ok(())
    }
}

impl OpenPart {
    fn store_floats(
        &mut self,
        floats: &mut FloatBuffer,
        fetched: &mut FetchedSeries,
    ) -> Result<(), SourceError> {
        floats.take_block().map_or(Ok(()), |block| self.store(BLOCK_ENCODING, block, fetched))
    }

    fn store(
        &mut self,
        encoding: u8,
        chunk: &[u8],
        fetched: &mut FetchedSeries,
    ) -> Result<(), SourceError> {
        let position = fetched.store(encoding, chunk)?;
        fetched.chunks.push(position);
        self.part.chunks.end += 1;
        Ok(())
    }

    fn check(&self, histogram: &Histogram) -> Result<(), SourceError> {
        if histogram.custom_bounds.len() > BUCKETS_MAX {
            return Err(self.invalid(format!("a histogram has more than {BUCKETS_MAX} bounds")));
        }
        histogram.validate().map_err(|why| self.invalid(why))
    }

    fn invalid(&self, why: impl Display) -> SourceError {
        SourceError::invalid(format!("{why}, in series {}", self.labels))
    }
}

impl FetchedSeries {
    pub(super) fn store(
        &mut self,
        encoding: u8,
        chunk: &[u8],
    ) -> Result<ChunkPosition, SourceError> {
        self.charge.grow(2 * size_of::<ChunkPosition>())?;
        let (len, capacity) = self.pages.last().map_or((0, 0), |it| (it.len(), it.capacity()));
        if len + chunk.len() > capacity {
            let bytes = (2 * capacity).clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX).max(chunk.len());
            self.charge.grow(bytes)?;
            self.pages.push(Vec::with_capacity(bytes));
        }
        let page = self.pages.len() - 1;
        let start = self.pages[page].len();
        self.pages[page].extend_from_slice(chunk);
        let page = u32::try_from(page).map_err(SourceError::invalid)?;
        Ok(ChunkPosition { bytes: start..start + chunk.len(), page, encoding })
    }
}

fn decoded_bytes(chunk: &ChunkSamples) -> usize {
    // The histograms of a chunk share their bounds.
    let bounds = chunk.histograms.first().map_or(0, |it| it.custom_bounds.len());
    (2 * chunk.len() + chunk.starts_ms.len() + bounds) * size_of::<f64>()
        + chunk.histograms.iter().map(histogram_bytes).sum::<usize>()
}
