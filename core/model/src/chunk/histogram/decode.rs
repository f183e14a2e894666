//! Reads a histogram chunk, into columns or sample by sample.

use super::{
    HEADER_BYTES, Numbers, SAMPLES_MAX, State, VERSION, bytes, copy_layout, flag, stale_marker,
};
use crate::codec::FieldReader;
use crate::histogram::{Histogram, ResetHint};
use crate::sample::stale_nan;
use crate::time::{TimeRange, TimestampMs};
use crate::varint::unzigzag;

/// Why bytes are no histogram chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HistogramChunkError {
    /// Another version, or no chunk at all.
    #[error("histogram chunk has version {0}, this program reads version 1")]
    Version(u8),
    /// More samples than a chunk can have.
    #[error("histogram chunk claims {0} samples, the limit is 120")]
    Samples(usize),
    /// The bytes end too early, or say what cannot be.
    #[error("histogram chunk of {bytes} bytes is damaged at sample {sample}")]
    Damaged {
        /// Bytes at hand.
        bytes: usize,
        /// The sample, counted from 0, that could not be read.
        sample: usize,
    },
    /// Bytes behind the last sample.
    #[error("histogram chunk has {0} bytes after its last sample")]
    Trailing(usize),
}

/// Decoded samples, one entry of each column a sample. Buckets of all samples lie in one vector.
#[derive(Debug, Clone, Default)]
pub struct Columns {
    /// Times.
    pub timestamps_ms: Vec<TimestampMs>,
    /// When counting began, where that is known.
    pub starts_ms: Vec<Option<TimestampMs>>,
    /// Sums; the stale marker where the series ended.
    pub sums: Vec<f64>,
    /// Hints.
    pub hints: Vec<ResetHint>,
    /// The layout of each sample: an index into `layouts`. Means nothing for a stale marker.
    pub layout_idx: Vec<u32>,
    /// Schema, zero threshold, spans and custom bounds; their numbers mean nothing.
    pub layouts: Vec<Histogram>,
    /// Where the numbers of each sample begin in `numbers`.
    pub first_number: Vec<usize>,
    /// Count, zero count, positive buckets and negative buckets of one sample after the other.
    pub numbers: Vec<f64>,
}

/// A sample whose histogram is borrowed.
#[derive(Debug, Clone, Copy)]
pub struct DecodedSample<'a> {
    /// Its timestamp.
    pub timestamp_ms: TimestampMs,
    /// When counting began, if that is known.
    pub start_ms: Option<TimestampMs>,
    /// Its value. A stale marker is a histogram whose sum is one.
    pub value: &'a Histogram,
}

/// Reads chunks sample by sample, and reuses its buffers from one chunk to the next.
#[derive(Debug, Default)]
pub struct HistogramReader(State);

impl HistogramReader {
    /// Checks that a chunk can be decoded.
    ///
    /// # Errors
    /// When it cannot.
    pub fn check(&mut self, chunk: &[u8]) -> Result<(), HistogramChunkError> {
        match self.is_one_whole_sample(chunk) {
            Some(true) => Ok(()),
            _ => replay(chunk, &mut self.0, |_, _| true),
        }
    }

    /// Recognizes the usual chunk of a frame by counting its numbers, which is faster than decoding them.
    fn is_one_whole_sample(&mut self, chunk: &[u8]) -> Option<bool> {
        let mut reader = FieldReader(chunk.strip_prefix(&[VERSION, 0, 1])?);
        self.0.clear();
        let flags = read_up_to_numbers(&mut reader, &mut self.0)?;
        let Histogram { positive, negative, .. } = &self.0.histogram;
        let numbers = 2 + positive.counts.len() + negative.counts.len();
        let expected = flag::LAYOUT | flag::WHOLE;
        let is_whole = flags & (flag::STALE | expected) == expected;
        Some(is_whole && bytes::covered_numbers(reader.0)? == numbers)
    }

    /// Calls `visit` with each sample of a chunk.
    ///
    /// # Errors
    /// When the bytes are no chunk; the samples before the damage have been visited then.
    pub fn each(
        &mut self,
        chunk: &[u8],
        mut visit: impl FnMut(DecodedSample<'_>),
    ) -> Result<(), HistogramChunkError> {
        replay(chunk, &mut self.0, |state, flags| {
            let (timestamp_ms, start_ms) = (state.timestamp_ms, start_ms(state, flags));
            visit(DecodedSample { timestamp_ms, start_ms, value: &state.newest() });
            true
        })
    }
}

impl Columns {
    /// Forgets all samples and keeps the buffers.
    pub fn clear(&mut self) {
        self.timestamps_ms.clear();
        self.starts_ms.clear();
        self.sums.clear();
        self.hints.clear();
        self.layout_idx.clear();
        self.layouts.clear();
        self.first_number.clear();
        self.numbers.clear();
    }

    /// The number of samples.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.timestamps_ms.len()
    }

    /// Whether there are no samples.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.timestamps_ms.is_empty()
    }

    /// Writes sample `i` into `histogram`, whose buffers are reused. False for a stale marker,
    /// which is written as one, and for a sample that is not there.
    pub fn get(&self, i: usize, histogram: &mut Histogram) -> bool {
        let layout = self.layout_idx.get(i).and_then(|idx| self.layouts.get(*idx as usize));
        let numbers = self.first_number.get(i).and_then(|first| self.numbers.get(*first..));
        let (Some(layout), Some([count, zero_count, buckets @ ..])) = (layout, numbers) else {
            *histogram = stale_marker();
            return false;
        };
        if crate::sample::is_stale(self.sums[i]) {
            *histogram = stale_marker();
            return false;
        }
        histogram.clone_from(layout);
        (histogram.count, histogram.zero_count) = (*count, *zero_count);
        (histogram.sum, histogram.hint) = (self.sums[i], self.hints[i]);
        let mut buckets = buckets;
        for side in [&mut histogram.positive, &mut histogram.negative] {
            side.counts.iter_mut().zip(buckets).for_each(|(count, bucket)| *count = *bucket);
            buckets = buckets.get(side.counts.len()..).unwrap_or_default();
        }
        true
    }

    /// Appends the newest sample of `state`, under the last of the layouts. Its numbers begin at `first_number`.
    #[inline]
    fn push_newest(&mut self, state: &State, flags: u8, first_number: usize) {
        self.timestamps_ms.push(state.timestamp_ms);
        self.starts_ms.push(start_ms(state, flags));
        self.sums.push(if state.is_stale { stale_nan() } else { state.histogram.sum });
        self.hints.push(hint(flags));
        let layout = self.layouts.len().saturating_sub(1);
        self.layout_idx.push(u32::try_from(layout).unwrap_or(u32::MAX));
        self.first_number.push(first_number);
    }
}

/// Appends all samples of a chunk to `columns`; returns their number.
///
/// # Errors
/// When the bytes are no chunk; `columns` may hold some of its samples then.
pub fn decode(chunk: &[u8], columns: &mut Columns) -> Result<usize, HistogramChunkError> {
    let before = columns.len();
    decode_range(chunk, TimeRange::ALL, columns)?;
    Ok(columns.len() - before)
}

/// Appends the samples in `range` to `columns`, and stops reading at the first later one.
///
/// # Errors
/// As [`decode()`], for the part that is read.
pub fn decode_range(
    chunk: &[u8],
    range: TimeRange,
    columns: &mut Columns,
) -> Result<(), HistogramChunkError> {
    // The newest row is decoded in place, at the end of the numbers. The next one overwrites it unless it is kept.
    let (mut row, mut is_kept, mut has_new_layout) = (columns.numbers.len(), false, false);
    let decoded = read_samples(chunk, &mut State::default(), |reader, state| {
        let flags = read_up_to_numbers(reader, state)?;
        if state.timestamp_ms > range.end_ms {
            return Some(false);
        }
        let is_wanted = state.timestamp_ms >= range.start_ms;
        let next_row = if is_kept { columns.numbers.len() } else { row };
        if !state.is_stale {
            if flags & flag::LAYOUT != 0 {
                let Histogram { positive, negative, .. } = &state.histogram;
                let buckets = positive.counts.len() + negative.counts.len();
                columns.numbers.truncate(next_row);
                columns.numbers.resize(next_row + 2 + buckets, 0.0);
                has_new_layout = true;
            } else if is_kept {
                columns.numbers.extend_from_within(row..);
            }
            (row, is_kept) = (next_row, is_wanted);
            let (was_whole, numbers) = next_numbers(state, flags)?;
            reader.row([&mut columns.numbers[row..]], was_whole, numbers)?;
            if is_wanted && std::mem::take(&mut has_new_layout) {
                let mut layout = Histogram::default();
                copy_layout(&state.histogram, &mut layout);
                columns.layouts.push(layout);
            }
        }
        if is_wanted {
            columns.push_newest(state, flags, next_row);
        }
        Some(true)
    });
    if !is_kept {
        columns.numbers.truncate(row);
    }
    decoded
}

/// The timestamp of a chunk's first sample, without reading its value.
pub(crate) fn first_ms(chunk: &[u8]) -> Option<TimestampMs> {
    // It follows the header and the sample's flags.
    FieldReader(chunk.get(HEADER_BYTES + 1..)?).varint().ok()
}

/// Reads a chunk into `state`. After each sample, calls `visit` with the sample's flags, and stops if it returns false.
pub(super) fn replay(
    chunk: &[u8],
    state: &mut State,
    mut visit: impl FnMut(&State, u8) -> bool,
) -> Result<(), HistogramChunkError> {
    read_samples(chunk, state, |reader, state| {
        let flags = read_up_to_numbers(reader, state)?;
        if !state.is_stale {
            let (was_whole, numbers) = next_numbers(state, flags)?;
            reader.numbers(&mut state.histogram, was_whole, numbers)?;
        }
        Some(visit(state, flags))
    })
}

/// Calls `read` for each sample of a chunk. It returns whether to continue, or `None` if the sample is damaged.
fn read_samples(
    chunk: &[u8],
    state: &mut State,
    mut read: impl FnMut(&mut FieldReader<'_>, &mut State) -> Option<bool>,
) -> Result<(), HistogramChunkError> {
    let Some(([version, high, low], body)) = chunk.split_first_chunk::<HEADER_BYTES>() else {
        return Err(HistogramChunkError::Damaged { bytes: chunk.len(), sample: 0 });
    };
    if *version != VERSION {
        return Err(HistogramChunkError::Version(*version));
    }
    let samples = usize::from(u16::from_be_bytes([*high, *low]));
    if samples > SAMPLES_MAX {
        return Err(HistogramChunkError::Samples(samples));
    }
    let mut reader = FieldReader(body);
    state.clear();
    for sample in 0..samples {
        let damaged = HistogramChunkError::Damaged { bytes: chunk.len(), sample };
        if !read(&mut reader, state).ok_or(damaged)? {
            return Ok(());
        }
        state.samples += 1;
    }
    match reader.left() {
        0 => Ok(()),
        left => Err(HistogramChunkError::Trailing(left)),
    }
}

/// Notes the kind of a sample's numbers. Returns whether the previous ones were whole, and that kind; `None` without a layout.
#[inline]
fn next_numbers(state: &mut State, flags: u8) -> Option<(bool, Numbers)> {
    let numbers = if flags & flag::WHOLE == 0 { Numbers::Floats } else { Numbers::Whole };
    Some((state.numbers.replace(numbers)? == Numbers::Whole, numbers))
}

/// Reads a sample's flags, times, layout and sum, and returns the flags.
#[inline]
fn read_up_to_numbers(reader: &mut FieldReader<'_>, state: &mut State) -> Option<u8> {
    let flags = reader.u8().ok().filter(|flags| flags & flag::UNUSED == 0)?;
    let delta_ms = state.delta_ms.wrapping_add(unzigzag(reader.long_uvarint()?));
    state.timestamp_ms = state.timestamp_ms.wrapping_add(delta_ms);
    state.delta_ms = if state.samples == 0 { 0 } else { delta_ms };
    if flags & flag::NEW_START != 0 {
        state.start_ms = Some(state.timestamp_ms.wrapping_sub(reader.varint().ok()?));
    }
    state.is_stale = flags & flag::STALE != 0;
    if !state.is_stale {
        state.histogram.hint = hint(flags);
        if flags & flag::LAYOUT != 0 {
            reader.layout(&mut state.histogram)?;
            state.numbers = Some(Numbers::Whole);
        }
        state.histogram.sum = reader.xor(state.histogram.sum)?;
    }
    Some(flags)
}

#[inline]
fn start_ms(state: &State, flags: u8) -> Option<TimestampMs> {
    state.start_ms.filter(|_| flags & flag::START != 0)
}

fn hint(flags: u8) -> ResetHint {
    ResetHint::of_number((flags & flag::HINT).into()).unwrap_or_default()
}
