//! Decodes Prometheus' histogram chunks. They are untrusted, so each length is checked before it is allocated.

use super::bit_reader::{BitReader, XorValue};
use super::{Encoding, hint_bits};
use crate::histogram::{BucketSpan, Histogram, ResetHint, SCHEMAS_RESERVED, Side};
use crate::time::TimestampMs;

/// The buckets and spans of all samples of a chunk: 32 MiB decoded. Prometheus aims at chunks of 1 KiB.
const NUMBERS_MAX: usize = 1 << 22;

/// Why a chunk of Prometheus cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ChunkDecodeError {
    /// It has fewer samples than its header states.
    #[error("the chunk ends before its last sample")]
    Truncated,
    /// The schema, spans or bounds are impossible.
    #[error("the chunk has an invalid bucket layout")]
    Layout,
    /// It would take too much memory.
    #[error("the samples of the chunk have more than {NUMBERS_MAX} buckets in total")]
    TooLarge,
}

/// A count, which is relative to that of the previous sample.
trait Count: Copy {
    fn first_total(input: &mut BitReader<'_>) -> Self;
    fn first_bucket(input: &mut BitReader<'_>) -> Self;
    fn advance(&mut self, input: &mut BitReader<'_>);
    fn total(self) -> f64;
    fn buckets(side: &[Self]) -> Vec<f64>;
}

#[derive(Clone, Copy)]
struct DeltaOfDelta {
    value: i64,
    delta: i64,
}

/// Appends the samples of a histogram chunk, with the reset hints that Prometheus reads.
///
/// # Errors
/// When the chunk is invalid. The columns are then unchanged.
pub fn decode_histograms(
    encoding: Encoding,
    chunk: &[u8],
    timestamps_ms: &mut Vec<TimestampMs>,
    values: &mut Vec<Histogram>,
) -> Result<(), ChunkDecodeError> {
    let [high, low, flags, body @ ..] = chunk else { return Err(ChunkDecodeError::Truncated) };
    let count = usize::from(u16::from_be_bytes([*high, *low]));
    if count == 0 {
        return Ok(());
    }
    let input = &mut BitReader::new(body);
    let mut layout = read_layout(input).ok_or(ChunkDecodeError::Layout)?;
    if u64::from(flags & 0xc0) == hint_bits(ResetHint::Gauge) {
        layout.hint = ResetHint::Gauge;
    }
    let samples = match encoding {
        Encoding::Histogram => read_samples::<DeltaOfDelta>(input, layout, count)?,
        Encoding::FloatHistogram => read_samples::<XorValue>(input, layout, count)?,
        Encoding::Xor => return Err(ChunkDecodeError::Layout),
    };
    timestamps_ms.extend(samples.iter().map(|(t, _)| *t));
    values.extend(samples.into_iter().map(|(_, histogram)| histogram));
    Ok(())
}

fn read_samples<C: Count>(
    input: &mut BitReader<'_>,
    mut layout: Histogram,
    samples: usize,
) -> Result<Vec<(TimestampMs, Histogram)>, ChunkDecodeError> {
    let length = |side: &Side| side.spans.iter().map(|it| it.length as usize).sum::<usize>();
    let (positive, negative) = (length(&layout.positive), length(&layout.negative));
    let spans = layout.positive.spans.len() + layout.negative.spans.len();
    if input.left().is_none_or(|bits| bits < positive + negative) {
        return Err(ChunkDecodeError::Truncated);
    }
    if positive + negative + spans > NUMBERS_MAX / samples {
        return Err(ChunkDecodeError::TooLarge);
    }
    let mut time = DeltaOfDelta { value: input.int(), delta: 0 };
    let (mut count, mut zero_count) = (C::first_total(input), C::first_total(input));
    layout.sum = input.float();
    let mut sum = XorValue::new(layout.sum.to_bits());
    let mut buckets: Vec<C> = (0..positive + negative).map(|_| C::first_bucket(input)).collect();
    let mut out = Vec::new();
    loop {
        input.left().ok_or(ChunkDecodeError::Truncated)?;
        let mut histogram = Histogram { sum: layout.sum, ..Histogram::default() };
        if !layout.is_stale() {
            histogram.clone_from(&layout);
            (histogram.count, histogram.zero_count) = (count.total(), zero_count.total());
            histogram.positive.counts = C::buckets(&buckets[..positive]);
            histogram.negative.counts = C::buckets(&buckets[positive..]);
            histogram.fit_resolution().map_err(|_| ChunkDecodeError::Layout)?;
        }
        out.push((time.value, histogram));
        if out.len() == samples {
            return Ok(out);
        }
        if layout.hint == ResetHint::Unknown {
            layout.hint = ResetHint::NotReset;
        }
        time.advance(input);
        count.advance(input);
        zero_count.advance(input);
        layout.sum = sum.read(input);
        if !layout.is_stale() {
            buckets.iter_mut().for_each(|bucket| bucket.advance(input));
        }
    }
}

fn read_layout(input: &mut BitReader<'_>) -> Option<Histogram> {
    let zero_threshold = match input.bits(8) {
        0 => 0.0,
        255 => input.float(),
        exponent => f64::from_bits((exponent + 1023 - 244) << 52),
    };
    let schema = i32::try_from(input.int()).ok()?;
    let (positive, negative) = (read_side(input)?, read_side(input)?);
    let mut layout =
        Histogram { zero_threshold, schema, positive, negative, ..Histogram::default() };
    if layout.is_custom() {
        let bounds = (0..read_length(input)?).map(|_| match input.uint() {
            0 => input.float(),
            thousandths => (thousandths - 1) as f64 / 1000.0,
        });
        layout.custom_bounds = bounds.collect();
    }
    (layout.is_custom() || SCHEMAS_RESERVED.contains(&schema)).then_some(layout)
}

fn read_side(input: &mut BitReader<'_>) -> Option<Side> {
    let spans = (0..read_length(input)?).map(|_| {
        let length = u32::try_from(input.uint()).ok()?;
        Some(BucketSpan { length, offset: i32::try_from(input.int()).ok()? })
    });
    Some(Side { spans: spans.collect::<Option<_>>()?, counts: Vec::new() })
}

fn read_length(input: &mut BitReader<'_>) -> Option<usize> {
    let length = usize::try_from(input.uint()).ok()?;
    (length <= input.left()?.min(NUMBERS_MAX)).then_some(length)
}

impl Count for DeltaOfDelta {
    fn first_total(input: &mut BitReader<'_>) -> Self {
        Self { value: input.uint().cast_signed(), delta: 0 }
    }

    fn first_bucket(input: &mut BitReader<'_>) -> Self {
        Self { value: input.int(), delta: 0 }
    }

    fn advance(&mut self, input: &mut BitReader<'_>) {
        self.delta = self.delta.wrapping_add(input.int());
        self.value = self.value.wrapping_add(self.delta);
    }

    fn total(self) -> f64 {
        self.value.cast_unsigned() as f64
    }

    fn buckets(side: &[Self]) -> Vec<f64> {
        let mut count = 0_i64;
        let counts = side.iter().map(|difference| {
            count = count.wrapping_add(difference.value);
            count as f64
        });
        counts.collect()
    }
}

impl Count for XorValue {
    fn first_total(input: &mut BitReader<'_>) -> Self {
        Self::new(input.bits(64))
    }

    fn first_bucket(input: &mut BitReader<'_>) -> Self {
        Self::first_total(input)
    }

    fn advance(&mut self, input: &mut BitReader<'_>) {
        self.read(input);
    }

    fn total(self) -> f64 {
        f64::from_bits(self.bits)
    }

    fn buckets(side: &[Self]) -> Vec<f64> {
        side.iter().map(|count| count.total()).collect()
    }
}
