//! Section G of a frame: native histograms, as chunks of consecutive samples of one series.
//!
//! A sender mostly sends one histogram of each series, so most chunks have one sample; a sender that
//! catches up sends several of one series, which then share their layout.

use crate::TimestampMs;
use crate::chunk::HistogramChunk;
use crate::chunk::histogram::{EncodedHistogram, HistogramReader, SAMPLES_MAX, first_ms};
use crate::histogram::{Histogram, HistogramError};

/// Bytes before a chunk: the series' ref and the chunk's length.
const HEADER_BYTES: usize = 8;

/// Histograms as they come; the last chunk is still open.
#[derive(Debug, Default)]
pub(super) struct HistogramsBuilder {
    closed: Vec<u8>,
    /// The series of the open chunk, if there is one.
    open_series: Option<u32>,
    /// Its buffers are reused for each series.
    open: HistogramChunk,
    pub(super) count: u32,
    pub(super) newest_ms: Option<TimestampMs>,
}

/// Consecutive histograms of one series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistogramRun<'a> {
    /// The series; see [`super::FrameRef::decode`].
    pub series: u32,
    /// Its samples, for [`crate::chunk::histogram::decode`].
    pub chunk: &'a [u8],
}

impl HistogramsBuilder {
    pub(super) fn clear(&mut self) {
        self.closed.clear();
        (self.open_series, self.count, self.newest_ms) = (None, 0, None);
    }

    pub(super) fn push(
        &mut self,
        series: u32,
        timestamp_ms: TimestampMs,
        start_ms: Option<TimestampMs>,
        histogram: &Histogram,
    ) -> Result<(), HistogramError> {
        if self.open_series != Some(series) || self.open.samples() == SAMPLES_MAX {
            if let Some(previous) = self.open_series.replace(series) {
                put(&mut self.closed, previous, self.open.bytes());
            }
            self.open.clear();
        }
        self.open.append(timestamp_ms, start_ms, Some(histogram))?;
        self.count += 1;
        self.newest_ms = self.newest_ms.max(Some(timestamp_ms));
        Ok(())
    }

    pub(super) fn push_encoded(&mut self, series: u32, histogram: EncodedHistogram<'_>) {
        if let Some(previous) = self.open_series.take().filter(|_| self.open.samples() > 0) {
            put(&mut self.closed, previous, self.open.bytes());
        }
        put(&mut self.closed, series, histogram.bytes());
        self.count += 1;
        self.newest_ms = self.newest_ms.max(Some(histogram.timestamp_ms));
    }

    /// The open chunk, unless it is empty.
    fn open_run(&self) -> Option<HistogramRun<'_>> {
        let series = self.open_series.filter(|_| self.open.samples() > 0)?;
        Some(HistogramRun { series, chunk: self.open.bytes() })
    }

    /// The size of what [`HistogramsBuilder::write_to`] writes.
    pub(super) fn bytes(&self) -> usize {
        self.closed.len() + self.open_run().map_or(0, |run| HEADER_BYTES + run.chunk.len())
    }

    pub(super) const fn capacity_bytes(&self) -> usize {
        self.closed.capacity() + self.open.capacity_bytes()
    }

    pub(super) fn write_to(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.closed);
        if let Some(run) = self.open_run() {
            put(out, run.series, run.chunk);
        }
    }
}

impl HistogramRun<'_> {
    /// Samples in the chunk, by its own word.
    pub(super) fn samples(&self) -> u32 {
        match self.chunk {
            [_, high, low, ..] => u32::from(u16::from_be_bytes([*high, *low])),
            _ => 0,
        }
    }
}

fn put(out: &mut Vec<u8>, series: u32, chunk: &[u8]) {
    out.extend_from_slice(&series.to_le_bytes());
    out.extend_from_slice(&u32::try_from(chunk.len()).unwrap_or(u32::MAX).to_le_bytes());
    out.extend_from_slice(chunk);
}

/// Takes a run off the front of the section.
pub(super) fn take<'a>(rest: &mut &'a [u8]) -> Option<HistogramRun<'a>> {
    let (series, tail) = rest.split_first_chunk::<4>()?;
    let (len, tail) = tail.split_first_chunk::<4>()?;
    let (chunk, tail) = tail.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    *rest = tail;
    Some(HistogramRun { series: u32::from_le_bytes(*series), chunk })
}

/// Checks that `section` is made of whole chunks that claim `count` samples in all, of known series
/// or of those below `new_series`. What the chunks hold is checked by [`check_chunks`].
pub(super) fn check(mut section: &[u8], count: u32, new_series: u32) -> Result<(), &'static str> {
    let mut left = count;
    while !section.is_empty() {
        let run = take(&mut section).ok_or("section G is truncated")?;
        let too_many = "section G has too many histograms";
        left = left.checked_sub(run.samples()).ok_or(too_many)?;
        super::check_ref(run.series, new_series)?;
    }
    (left == 0).then_some(()).ok_or("section G has too few histograms")
}

/// Checks that every chunk can be decoded.
pub(super) fn check_chunks(mut section: &[u8]) -> Result<(), &'static str> {
    if section.is_empty() {
        return Ok(());
    }
    let mut reader = HistogramReader::default();
    while let Some(run) = take(&mut section) {
        reader.check(run.chunk).map_err(|_| "a histogram chunk cannot be decoded")?;
    }
    Ok(())
}

/// The timestamps of the `count` samples in a section that has passed [`check_chunks`].
pub(super) fn times(mut section: &[u8], count: usize) -> Vec<TimestampMs> {
    let (mut reader, mut times) = (None, Vec::with_capacity(count));
    while let Some(run) = take(&mut section) {
        if run.samples() == 1 {
            times.extend(first_ms(run.chunk));
        } else {
            let reader = reader.get_or_insert_with(HistogramReader::default);
            reader.each(run.chunk, |sample| times.push(sample.timestamp_ms)).ok();
        }
    }
    times
}
