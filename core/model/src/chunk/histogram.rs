//! The histogram chunk: samples of one series that are native histograms, without loss of a bit.
//!
//! The layout (schema, zero threshold, spans, custom bounds) is written once and holds until one
//! differs. A sample then costs the difference of its time's differences, a hint, and each number
//! as its difference to the sample before: whole counts as integers, others as xor. Runs of
//! unchanged buckets cost one byte. The format is written down in `docs/internals/formats/histogram_chunk.md`.
//!
//! [`HistogramChunk`] appends, [`decode()`] reads samples into columns, and [`HistogramReader`] reads them one by one.
//! [`PackedHistogram`] and [`CounterSample`] are faster ways to write the same bytes.
//! A chunk and a reader allocate only when their buffers grow, or when custom bounds change.

mod bytes;
mod columns;
mod decode;
mod increases;
mod transcode;

pub(crate) use decode::first_ms;
pub use decode::{
    Columns, DecodedSample, HistogramChunkError, HistogramReader, decode, decode_range,
};
pub use transcode::{CounterSample, EncodedHistogram, PackedHistogram, TranscodeBuffer};

use std::borrow::Cow;
use std::sync::Arc;

use crate::histogram::{Histogram, HistogramError, ResetHint};
use crate::time::TimestampMs;
use crate::varint::{put_varint, zigzag};

/// The first byte of a chunk.
pub const VERSION: u8 = 1;

/// The samples after which a chunk is sealed.
pub const SAMPLES_MAX: usize = 120;

/// The most buckets of a histogram in a chunk, so that damaged bytes cannot ask for more.
pub const BUCKETS_MAX: usize = 16_384;

/// Bytes before the samples: the version and the number of samples.
const HEADER_BYTES: usize = 3;

/// The flags of a sample; its lowest two bits are the hint.
mod flag {
    pub(super) const HINT: u8 = 0b11;
    /// The series ended: a stale marker, nothing but times follows.
    pub(super) const STALE: u8 = 1 << 2;
    /// A layout comes before the numbers.
    pub(super) const LAYOUT: u8 = 1 << 3;
    /// Counts are whole numbers.
    pub(super) const WHOLE: u8 = 1 << 4;
    /// There is a start timestamp.
    pub(super) const START: u8 = 1 << 5;
    /// The start timestamp is not that of the sample before, and is written.
    pub(super) const NEW_START: u8 = 1 << 6;
    pub(super) const UNUSED: u8 = 1 << 7;
}

/// A chunk that still grows.
#[derive(Debug, Clone)]
pub struct HistogramChunk {
    bytes: Vec<u8>,
    state: State,
}

/// The previous sample, against which the next one is encoded. The writer and the reader update it in the same way.
#[derive(Debug, Clone, Default)]
struct State {
    samples: usize,
    timestamp_ms: TimestampMs,
    delta_ms: i64,
    start_ms: Option<TimestampMs>,
    /// The newest sample that is not a stale marker.
    histogram: Histogram,
    /// What its counts are; `None` before the first layout, when only its sum of 0 has a meaning.
    numbers: Option<Numbers>,
    /// Whether the newest sample is a stale marker.
    is_stale: bool,
}

/// The kind of a histogram's count, zero count and buckets, which decides how they are encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Numbers {
    /// All are integers of at most 2^53.
    Whole,
    /// Any floats.
    Floats,
}

impl Default for HistogramChunk {
    fn default() -> Self {
        Self { bytes: vec![VERSION, 0, 0], state: State::default() }
    }
}

impl HistogramChunk {
    /// Goes on where a chunk ended.
    ///
    /// # Errors
    /// When the bytes are no chunk.
    pub fn resume(chunk: &[u8]) -> Result<Self, HistogramChunkError> {
        let mut state = State::default();
        decode::replay(chunk, &mut state, |_, _| true)?;
        Ok(Self { bytes: chunk.to_vec(), state })
    }

    /// Removes all samples and keeps the buffers.
    pub(crate) fn clear(&mut self) {
        self.bytes.truncate(1);
        self.bytes.extend_from_slice(&[0, 0]);
        self.state.clear();
    }

    /// Bytes of its buffers, roughly.
    pub(crate) const fn capacity_bytes(&self) -> usize {
        let Histogram { positive, negative, .. } = &self.state.histogram;
        let spans = positive.spans.capacity() + negative.spans.capacity();
        let counts = positive.counts.capacity() + negative.counts.capacity();
        self.bytes.capacity() + (spans + counts) * size_of::<f64>()
    }

    /// Samples in the chunk.
    #[must_use]
    pub const fn samples(&self) -> usize {
        self.state.samples
    }

    /// Timestamp of the newest sample; `None` when there is none.
    #[must_use]
    pub fn last_ms(&self) -> Option<TimestampMs> {
        (self.state.samples > 0).then_some(self.state.timestamp_ms)
    }

    /// The newest sample, as it was appended: the stale marker is a histogram whose sum is one.
    /// `None` when there is none.
    #[must_use]
    pub fn newest(&self) -> Option<Cow<'_, Histogram>> {
        (self.state.samples > 0).then(|| self.state.newest())
    }

    /// Loads what the next append to each of `chunks` uses into the CPU's caches.
    ///
    /// A head's chunks leave the caches between two scrapes. In these short loops their misses overlap, while an append
    /// would wait for each of its own in turn.
    pub fn prefetch(chunks: &[&Self]) {
        let mut touched = 0;
        for Self { bytes: written, .. } in chunks {
            touched ^= u64::from(written[0] ^ written[written.len() - 1]);
        }
        for Self { state, .. } in chunks {
            touched ^= state.samples as u64 ^ state.histogram.sum.to_bits();
            for side in [&state.histogram.positive, &state.histogram.negative] {
                touched ^= side.spans.first().map_or(0, |span| u64::from(span.length));
                let lines = side.counts.as_chunks::<8>().0;
                touched = lines.iter().fold(touched, |touched, line| touched ^ line[0].to_bits());
            }
        }
        std::hint::black_box(touched);
    }

    /// The whole chunk.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Appends a histogram, or the stale marker for `None` and for a histogram that is one.
    ///
    /// # Errors
    /// When spans and counts do not fit together, or there are more than [`BUCKETS_MAX`] buckets;
    /// nothing was appended then.
    ///
    /// # Panics
    /// When the chunk holds [`SAMPLES_MAX`] samples already: the caller seals it at that number.
    pub fn append(
        &mut self,
        timestamp_ms: TimestampMs,
        start_ms: Option<TimestampMs>,
        histogram: Option<&Histogram>,
    ) -> Result<(), HistogramError> {
        let hint = histogram.map_or(ResetHint::Unknown, |histogram| histogram.hint);
        self.append_with_hint(timestamp_ms, start_ms, histogram, hint)
    }

    /// As [`HistogramChunk::append`], but stores `hint` instead of the histogram's own.
    ///
    /// # Errors
    /// As [`HistogramChunk::append`].
    ///
    /// # Panics
    /// As [`HistogramChunk::append`].
    pub fn append_with_hint(
        &mut self,
        timestamp_ms: TimestampMs,
        start_ms: Option<TimestampMs>,
        histogram: Option<&Histogram>,
        hint: ResetHint,
    ) -> Result<(), HistogramError> {
        assert!(self.state.samples < SAMPLES_MAX, "the caller seals a full chunk");
        let histogram = histogram.filter(|histogram| !histogram.is_stale());
        histogram.map_or(Ok(()), check)?;
        let (flags_at, mut flags) = self.begin_sample(timestamp_ms, start_ms);
        flags |= if histogram.is_some() { hint as u8 } else { flag::STALE };
        let (state, out) = (&mut self.state, &mut self.bytes);
        state.is_stale = histogram.is_none();
        if let Some(histogram) = histogram {
            state.histogram.hint = hint;
            if !state.has_layout_of(histogram) {
                flags |= flag::LAYOUT;
                state.set_layout(histogram);
                bytes::put_layout(out, histogram);
            }
            bytes::put_xor(out, state.histogram.sum, histogram.sum);
            state.histogram.sum = histogram.sum;
            let was_whole = state.numbers == Some(Numbers::Whole);
            let numbers = bytes::put_numbers(out, &mut state.histogram, was_whole, histogram);
            state.numbers = Some(numbers);
            if numbers == Numbers::Whole {
                flags |= flag::WHOLE;
            }
        }
        self.end_sample(flags_at, flags);
        Ok(())
    }

    /// Writes a sample up to its layout. Returns the position of its flags, and those of its start timestamp.
    #[inline]
    fn begin_sample(
        &mut self,
        timestamp_ms: TimestampMs,
        start_ms: Option<TimestampMs>,
    ) -> (usize, u8) {
        let (state, out) = (&mut self.state, &mut self.bytes);
        let (flags_at, mut flags) = (out.len(), 0);
        out.push(0);
        let delta_ms = timestamp_ms.wrapping_sub(state.timestamp_ms);
        bytes::put_long_uvarint(out, zigzag(delta_ms.wrapping_sub(state.delta_ms)));
        // The first difference would be the distance to 1970, which tells nothing about the next.
        state.delta_ms = if state.samples == 0 { 0 } else { delta_ms };
        state.timestamp_ms = timestamp_ms;
        if let Some(start_ms) = start_ms {
            flags |= flag::START;
            if state.start_ms != Some(start_ms) {
                flags |= flag::NEW_START;
                put_varint(out, timestamp_ms.wrapping_sub(start_ms));
                state.start_ms = Some(start_ms);
            }
        }
        (flags_at, flags)
    }

    #[inline]
    fn end_sample(&mut self, flags_at: usize, flags: u8) {
        self.bytes[flags_at] = flags;
        self.state.samples += 1;
        #[expect(clippy::cast_possible_truncation, reason = "at most SAMPLES_MAX")]
        let [high, low] = (self.state.samples as u16).to_be_bytes();
        (self.bytes[1], self.bytes[2]) = (high, low);
    }
}

/// Whether a histogram can be stored and read again.
fn check(histogram: &Histogram) -> Result<(), HistogramError> {
    use crate::histogram::SideName::{Negative, Positive};
    for (side, name) in [(&histogram.positive, Positive), (&histogram.negative, Negative)] {
        let needed: u64 = side.spans.iter().map(|span| u64::from(span.length)).sum();
        let found = side.counts.len();
        if needed != found as u64 || found > BUCKETS_MAX / 2 {
            return Err(HistogramError::SpansMismatch { side: name, needed, found });
        }
    }
    Ok(())
}

fn stale_marker() -> Histogram {
    Histogram { sum: crate::sample::stale_nan(), ..Histogram::default() }
}

impl State {
    /// Returns to the state before the first sample, and keeps the buffers.
    const fn clear(&mut self) {
        (self.samples, self.timestamp_ms, self.delta_ms, self.start_ms) = (0, 0, 0, None);
        (self.histogram.sum, self.numbers, self.is_stale) = (0.0, None, false);
    }

    /// The newest sample, which must exist.
    #[inline]
    fn newest(&self) -> Cow<'_, Histogram> {
        match self.is_stale || self.histogram.is_stale() {
            true => Cow::Owned(stale_marker()),
            false => Cow::Borrowed(&self.histogram),
        }
    }

    fn has_layout_of(&self, histogram: &Histogram) -> bool {
        let own = &self.histogram;
        let bounds = own.custom_bounds.iter().map(|bound| bound.to_bits());
        self.numbers.is_some()
            && own.schema == histogram.schema
            && own.zero_threshold.to_bits() == histogram.zero_threshold.to_bits()
            && own.positive.spans == histogram.positive.spans
            && own.negative.spans == histogram.negative.spans
            && bounds.eq(histogram.custom_bounds.iter().map(|bound| bound.to_bits()))
    }

    fn set_layout(&mut self, histogram: &Histogram) {
        copy_layout(histogram, &mut self.histogram);
        self.numbers = Some(Numbers::Whole);
    }
}

/// Gives `to` the layout of `from`, with counts of 0.
fn copy_layout(from: &Histogram, to: &mut Histogram) {
    (to.schema, to.zero_threshold) = (from.schema, from.zero_threshold);
    (to.count, to.zero_count) = (0.0, 0.0);
    for (from, to) in [(&from.positive, &mut to.positive), (&from.negative, &mut to.negative)] {
        to.spans.clone_from(&from.spans);
        bytes::reset_counts(&mut to.counts, from.counts.len());
    }
    // All threads share the reference count of empty bounds.
    if !Arc::ptr_eq(&from.custom_bounds, &to.custom_bounds) {
        to.custom_bounds = Arc::clone(&from.custom_bounds);
    }
}

#[cfg(test)]
mod tests;
