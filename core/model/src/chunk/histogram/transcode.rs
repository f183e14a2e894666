//! The write path of the usual native histogram: exponential buckets with integer counts, one sample at a time.
//!
//! It goes from a sender's varints to the chunk of a frame, and from that to a head's chunk, in one pass each. The bytes are
//! those that [`HistogramChunk::append_with_hint`] writes. Anything else, valid or not, is declined and left to that.

use super::increases::{Increases, SHORT_ROW_BYTES};
use super::{BUCKETS_MAX, HistogramChunk, Numbers, SAMPLES_MAX, VERSION, bytes, flag};
use crate::codec::FieldReader;
use crate::histogram::{Histogram, ResetHint, SCHEMA_MAX, SCHEMA_MIN};
use crate::sample::is_stale;
use crate::time::TimestampMs;
use crate::varint::{put_varint, take_uvarint, unzigzag, zigzag};

/// The header of a chunk with one sample.
const ONE_SAMPLE: [u8; 3] = [VERSION, 0, 1];

/// An unchecked sample with integer counts, whose buckets are still encoded as in protobuf.
#[derive(Debug, Clone, Copy)]
pub struct PackedHistogram<'a> {
    /// Its timestamp.
    pub timestamp_ms: TimestampMs,
    /// When counting began, if that is known.
    pub start_ms: Option<TimestampMs>,
    /// Its hint, sum and layout. The counts are ignored.
    pub value: &'a Histogram,
    /// All observations.
    pub count: u64,
    /// Observations in the zero bucket.
    pub zero_count: u64,
    /// For the positive and the negative side: each count less the previous one, as signed varints.
    pub deltas: [&'a [u8]; 2],
}

/// A chunk with one valid sample.
#[derive(Debug, Clone, Copy)]
pub struct EncodedHistogram<'a> {
    pub(crate) timestamp_ms: TimestampMs,
    chunk: &'a [u8],
}

/// The only sample of a chunk, read up to its layout. Its counts are whole, and its sender has not reported a reset.
#[derive(Debug, Clone, Copy)]
pub struct CounterSample<'a> {
    /// Its timestamp.
    pub timestamp_ms: TimestampMs,
    start_ms: Option<TimestampMs>,
    rest: &'a [u8],
}

/// What the passes reuse from one sample to the next.
#[derive(Debug, Default)]
pub struct TranscodeBuffer {
    chunk: Vec<u8>,
    numbers: Vec<f64>,
    /// Empty until it is used.
    tokens: Vec<u8>,
}

impl PackedHistogram<'_> {
    /// Checks the sample and encodes it in `buffer`. `None` if it is invalid or unusual.
    #[inline]
    pub fn encode<'b>(&self, buffer: &'b mut TranscodeBuffer) -> Option<EncodedHistogram<'b>> {
        let Self { timestamp_ms, start_ms, value, .. } = *self;
        let is_exponential =
            (SCHEMA_MIN..=SCHEMA_MAX).contains(&value.schema) && value.custom_bounds.is_empty();
        if !is_exponential || value.sum.is_nan() {
            return None;
        }
        let mut buckets = [0; 2];
        for (side, buckets) in [&value.positive, &value.negative].into_iter().zip(&mut buckets) {
            *buckets = side.spans.iter().map(|span| u64::from(span.length)).sum();
            let is_backwards = side.spans.iter().skip(1).any(|span| span.offset < 0);
            if is_backwards || *buckets > BUCKETS_MAX as u64 / 2 {
                return None;
            }
        }
        let TranscodeBuffer { chunk, tokens, .. } = buffer;
        tokens.resize(SHORT_ROW_BYTES, 0);
        let len = self.accumulate(buckets, tokens.first_chunk_mut()?)?;
        let start = if start_ms.is_some() { flag::START | flag::NEW_START } else { 0 };
        chunk.clear();
        chunk.extend_from_slice(&ONE_SAMPLE);
        chunk.push(value.hint as u8 | flag::LAYOUT | flag::WHOLE | start);
        bytes::put_long_uvarint(chunk, zigzag(timestamp_ms));
        if let Some(start_ms) = start_ms {
            put_varint(chunk, timestamp_ms.wrapping_sub(start_ms));
        }
        bytes::put_layout(chunk, value);
        bytes::put_xor(chunk, 0.0, value.sum);
        chunk.extend_from_slice(&tokens[..len]);
        Some(EncodedHistogram { timestamp_ms, chunk })
    }

    /// Encodes the numbers in `tokens`, and returns their length. `None` unless each side has its number of `buckets`, no
    /// count is negative, the counts add up, and the row is short.
    #[inline(never)]
    fn accumulate(&self, buckets: [u64; 2], tokens: &mut [u8; SHORT_ROW_BYTES]) -> Option<usize> {
        let (mut row, mut total) = (Increases::new(tokens), self.zero_count);
        row.push_count(self.count)?;
        row.push_count(self.zero_count)?;
        for (deltas, buckets) in self.deltas.iter().zip(&buckets) {
            let (mut deltas, mut bucket) = (*deltas, 0_u64);
            for _ in 0..*buckets {
                bucket = bucket.wrapping_add_signed(unzigzag(take_short(&mut deltas)?));
                // A negative count is too large here. The row is full before the total can wrap.
                row.push_count(bucket)?;
                total = total.wrapping_add(bucket);
            }
            deltas.is_empty().then_some(())?;
        }
        (total == self.count).then(|| row.tokens().len())
    }
}

impl<'a> EncodedHistogram<'a> {
    /// The chunk.
    #[must_use]
    pub const fn bytes(&self) -> &'a [u8] {
        self.chunk
    }
}

impl<'a> CounterSample<'a> {
    /// `None` if `chunk` has anything else.
    #[must_use]
    pub fn of(chunk: &'a [u8]) -> Option<Self> {
        const PLAIN: u8 = flag::LAYOUT | flag::WHOLE;
        const STARTED: u8 = PLAIN | flag::START | flag::NEW_START;
        let mut reader = FieldReader(chunk.strip_prefix(&ONE_SAMPLE)?);
        let flags = reader.u8().ok()? & !(ResetHint::NotReset as u8);
        let timestamp_ms = unzigzag(reader.long_uvarint()?);
        let start_ms = match flags {
            PLAIN => None,
            STARTED => Some(timestamp_ms.wrapping_sub(reader.varint().ok()?)),
            _ => return None,
        };
        Some(Self { timestamp_ms, start_ms, rest: reader.0 })
    }
}

impl HistogramChunk {
    /// Appends `sample` as not reset, if the newest sample is a whole counter with the same layout and no higher count.
    /// Otherwise returns `None` and changes nothing.
    pub fn append_counter(
        &mut self,
        sample: CounterSample<'_>,
        buffer: &mut TranscodeBuffer,
    ) -> Option<()> {
        let (state, mut reader) = (&self.state, FieldReader(sample.rest));
        let own = &state.histogram;
        let is_counter = !state.is_stale && !own.is_stale() && own.hint != ResetHint::Gauge;
        if !is_counter || state.numbers != Some(Numbers::Whole) || state.samples >= SAMPLES_MAX {
            return None;
        }
        skip_same_layout(&mut reader, own)?;
        let sum = reader.xor(0.0).filter(|sum| !is_stale(*sum))?;
        let TranscodeBuffer { numbers, tokens, .. } = buffer;
        numbers.clear();
        numbers.extend([own.count, own.zero_count]);
        numbers.extend_from_slice(&own.positive.counts);
        numbers.extend_from_slice(&own.negative.counts);
        tokens.resize(SHORT_ROW_BYTES, 0);
        let len = replace_numbers(reader.0, numbers, tokens.first_chunk_mut()?)?;

        let (flags_at, flags) = self.begin_sample(sample.timestamp_ms, sample.start_ms);
        let own = &mut self.state.histogram;
        bytes::put_xor(&mut self.bytes, own.sum, sum);
        self.bytes.extend_from_slice(&tokens[..len]);
        (own.hint, own.sum) = (ResetHint::NotReset, sum);
        (own.count, own.zero_count) = (numbers[0], numbers[1]);
        let (positive, negative) = numbers[2..].split_at(own.positive.counts.len());
        own.positive.counts.copy_from_slice(positive);
        own.negative.counts.copy_from_slice(negative);
        self.end_sample(flags_at, flags | flag::WHOLE | ResetHint::NotReset as u8);
        Some(())
    }
}

/// Reads a layout. `None` unless it is that of `own`, and has neither custom bounds nor NaN, which differs from itself.
fn skip_same_layout(reader: &mut FieldReader<'_>, own: &Histogram) -> Option<()> {
    let mut is_same = reader.varint() == Ok(own.schema.into())
        && reader.u64() == Ok(own.zero_threshold.to_bits())
        && !own.zero_threshold.is_nan();
    for side in [&own.positive, &own.negative] {
        is_same &= reader.uvarint() == Ok(side.spans.len() as u64);
        for span in &side.spans {
            is_same &= reader.varint() == Ok(span.offset.into());
            is_same &= reader.uvarint() == Ok(span.length.into());
        }
    }
    (is_same && reader.u8() == Ok(0) && own.custom_bounds.is_empty()).then_some(())
}

/// Replaces `numbers` with those of `row`, the first whole row of a layout, and encodes their increases in `tokens`. Returns the
/// length of those; `None` if a number is negative, 2^52 or more, or has decreased, or if the row is damaged or too long.
#[inline(never)]
fn replace_numbers(
    mut row: &[u8],
    numbers: &mut [f64],
    tokens: &mut [u8; SHORT_ROW_BYTES],
) -> Option<usize> {
    let (mut increases, mut numbers) = (Increases::new(tokens), numbers.iter_mut());
    while let Some(number) = numbers.next() {
        let token = take_short(&mut row)?;
        if token & 0b11 == 0 {
            let before = std::mem::replace(number, (token >> 2).cast_signed() as f64);
            increases.push_change(before, *number)?;
            continue;
        }
        // Unless it is a negative number, it is a run of zeros.
        (token & 1 == 1 && *number == 0.0).then_some(())?;
        increases.push(0)?;
        for _ in 0..token / 2 {
            numbers.next().filter(|number| **number == 0.0)?;
            increases.push(0)?;
        }
    }
    row.is_empty().then(|| increases.tokens().len())
}

/// As [`take_uvarint`], without its loop for up to three bytes. `None` also if the value is 2^54 or more.
#[inline(always)]
fn take_short(bytes: &mut &[u8]) -> Option<u64> {
    let low = |byte: &u8| u64::from(byte & 0x7f);
    let (value, rest) = match *bytes {
        [a @ 0..0x80, rest @ ..] => (u64::from(*a), rest),
        [a, b @ 0..0x80, rest @ ..] => (low(a) | u64::from(*b) << 7, rest),
        [a, b, c @ 0..0x80, rest @ ..] => (low(a) | low(b) << 7 | u64::from(*c) << 14, rest),
        // With a copy, `bytes` stays in registers.
        mut rest => (take_uvarint(&mut rest).filter(|value| *value < 1 << 54)?, rest),
    };
    *bytes = rest;
    Some(value)
}
