//! The series of one response, as blocks and chunks that are charged to the query.
//!
//! They are buffered because kernels need all labels before the first sample, and the protocols interleave the two.
//!
//! Invariant: decoding cannot fail. Each chunk is validated when it arrives, while a bad one can still be treated as a
//! failure of its source. Later, other series of that source would already be part of the result.

mod builder;
mod floats;
mod windows;

use std::ops::Range;
use std::sync::Arc;

use model::{Labels, TimeRange};
use promql::source::SampleBlock;
use tsdb::ChunkSamples;

pub use self::builder::FetchedSeriesBuilder;
use self::floats::BLOCK_ENCODING;
use self::windows::WindowRun;
use crate::charge::Charge;

/// The validated series of one response.
#[derive(Debug)]
pub struct FetchedSeries {
    /// The endpoint's own warnings. Data may be missing if there is one.
    pub warnings: Vec<String>,
    /// A label that the matchers require, if series were omitted because they arrived without it. Thanos Query removes
    /// replica labels after it has applied the matchers.
    pub missing_label: Option<String>,
    /// The size of the response.
    pub response_bytes: u64,
    range: TimeRange,
    labels: Vec<Labels>,
    /// The positions in `parts` of each series.
    series: Vec<Range<usize>>,
    parts: Vec<Part>,
    chunks: Vec<ChunkPosition>,
    window_runs: Vec<WindowRun>,
    aggregate_chunks: Vec<ChunkPosition>,
    /// The bytes of all chunks. A page is never reallocated.
    pages: Vec<Vec<u8>>,
    samples: u64,
    charge: Charge,
}

/// Chunks of one series that arrived consecutively.
#[derive(Debug)]
struct Part {
    chunks: Range<usize>,
    /// Its positions in `window_runs`.
    windows: Range<usize>,
    /// From the first sample of `chunks` to the last one.
    extent: Option<TimeRange>,
    decoded_bytes: usize,
    /// Whether all are blocks, in order and without overlap.
    is_plain: bool,
}

#[derive(Debug)]
struct ChunkPosition {
    bytes: Range<usize>,
    page: u32,
    encoding: u8,
}

impl Default for FetchedSeries {
    fn default() -> Self {
        Self {
            warnings: vec![],
            missing_label: None,
            response_bytes: 0,
            range: TimeRange::ALL,
            labels: vec![],
            series: vec![],
            parts: vec![],
            chunks: vec![],
            window_runs: vec![],
            aggregate_chunks: vec![],
            pages: vec![],
            samples: 0,
            charge: Charge::default(),
        }
    }
}

impl FetchedSeries {
    /// The labels of the series, sorted and distinct. All satisfy the request's matchers.
    #[must_use]
    pub fn labels(&self) -> &[Labels] {
        &self.labels
    }

    /// The number of series.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.labels.len()
    }

    /// Whether there is no series.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    /// The number of samples in the requested range and of windows, including duplicates.
    #[must_use]
    pub const fn samples(&self) -> u64 {
        self.samples
    }

    /// An upper bound of what [`Self::decode`] appends.
    #[must_use]
    pub fn decoded_bytes(&self, series: usize) -> usize {
        self.parts[self.series[series].clone()].iter().map(|part| part.decoded_bytes).sum()
    }

    /// Appends the samples of a series that are in the requested range, strictly ascending. Does not close the series.
    /// A store that may have windows extends the range to whole hours.
    pub fn decode(&self, series: usize, block: &mut SampleBlock) {
        match &self.parts[self.series[series].clone()] {
            [part] if part.is_plain => self.decode_plain(part, block),
            parts => self.decode_parts(parts, block),
        }
        if !block.starts_ms.is_empty() {
            block.starts_ms.resize(block.values.len(), 0);
        }
        if !block.histograms.starts_ms.is_empty() {
            block.histograms.starts_ms.resize(block.histograms.values.len(), 0);
        }
    }

    /// A store gateway sends a series once for each resolution. These parts mostly follow each other, and need no sorting.
    fn decode_parts(&self, parts: &[Part], block: &mut SampleBlock) {
        let mut sorted: Vec<_> = parts.iter().filter_map(|it| Some((it.extent?, it))).collect();
        sorted.sort_by_key(|(extent, _)| extent.start_ms);
        let are_disjoint = sorted.is_sorted_by(|(a, _), (b, _)| a.end_ms < b.start_ms);
        match are_disjoint && parts.iter().all(|part| part.is_plain) {
            true => sorted.iter().for_each(|(_, part)| self.decode_plain(part, block)),
            false => self.decode_mixed(parts, block),
        }
    }

    fn decode_plain(&self, part: &Part, block: &mut SampleBlock) {
        for (_, bytes) in self.chunks_of(part) {
            floats::decode(bytes, &mut block.timestamps_ms, &mut block.values);
        }
    }

    fn decode_mixed(&self, parts: &[Part], block: &mut SampleBlock) {
        let mut samples = ChunkSamples::default();
        for (encoding, chunk) in parts.iter().flat_map(|part| self.chunks_of(part)) {
            if encoding == BLOCK_ENCODING {
                floats::decode(chunk, &mut samples.timestamps_ms, &mut samples.values);
            } else {
                samples.decode(encoding, chunk).expect("the chunk was validated");
            }
        }
        if !samples.starts_ms.is_empty() {
            samples.starts_ms.resize(samples.values.len(), 0);
        }
        samples.retain(|t| self.range.contains(t));
        samples.sort();
        let histogram_times = std::mem::take(&mut samples.histogram_timestamps_ms);
        block.histograms.timestamps_ms.extend_from_slice(&histogram_times);
        block.histograms.values.extend(samples.histograms.drain(..).map(Arc::new));
        // A timestamp has one sample. Dropping the float keeps the histograms' reset hints valid.
        samples.retain(|t| histogram_times.binary_search(&t).is_err());
        if !samples.starts_ms.is_empty() {
            block.starts_ms.resize(block.values.len(), 0);
            block.starts_ms.extend_from_slice(&samples.starts_ms);
        }
        block.timestamps_ms.extend_from_slice(&samples.timestamps_ms);
        block.values.extend_from_slice(&samples.values);
    }

    fn chunks_of(&self, part: &Part) -> impl Iterator<Item = (u8, &[u8])> {
        self.chunks[part.chunks.clone()].iter().map(|position| self.chunk(position))
    }

    fn chunk(&self, position: &ChunkPosition) -> (u8, &[u8]) {
        (position.encoding, &self.pages[position.page as usize][position.bytes.clone()])
    }
}

/// The positions of the ascending timestamps that are in `range`.
fn within(times: &[i64], range: TimeRange) -> Range<usize> {
    times.partition_point(|t| *t < range.start_ms)..times.partition_point(|t| *t <= range.end_ms)
}

#[cfg(test)]
mod tests;
