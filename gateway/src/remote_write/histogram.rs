//! One native histogram of remote write: read from its message, checked, and as floats. Both versions have the
//! same message; a start comes with 2.0 only.
//!
//! ```text
//!  Histogram   1 count_int uint64      2 count_float double     3 sum double     4 schema sint32
//!              5 zero_threshold double 6 zero_count_int uint64  7 zero_count_float double
//!              8 negative_spans*       9 negative_deltas sint64* 10 negative_counts double*
//!             11 positive_spans*      12 positive_deltas sint64* 13 positive_counts double*
//!             14 reset_hint enum      15 timestamp int64        16 custom_values double*
//!             17 start_timestamp int64
//!  BucketSpan  1 offset sint32  2 length uint32
//! ```
//!
//! A histogram whose count is an integer has deltas, else counts; Prometheus looks at nothing else.
//! Numbers come packed or one by one. No list is longer than the limit of buckets, whatever the
//! message holds, and nothing is allocated by what a span says about its length.

use std::sync::Arc;

use exposition::protobuf::{FIXED64, MessageReader, ProtobufError, Tag, VARINT, low32};
use model::TimestampMs;
use model::histogram::{
    BucketSpan, DeltaSide, Histogram, HistogramError, IntegerHistogram, ResetHint, Side,
};
use model::varint::unzigzag;

use crate::batch::SentHistogram;
use crate::rejections::InvalidHistogram;

/// What a message says, unchecked. Histograms that targets expose are messages with the same fields in another order.
#[derive(Debug, Default)]
pub(crate) struct RawHistogram {
    pub(crate) timestamp_ms: TimestampMs,
    /// 0 when it is not known.
    pub(crate) start_ms: TimestampMs,
    pub(crate) is_float: bool,
    pub(crate) count_int: u64,
    pub(crate) count: f64,
    pub(crate) zero: Zero,
    pub(crate) sum: f64,
    pub(crate) schema: i32,
    pub(crate) zero_threshold: f64,
    pub(crate) hint: ResetHint,
    pub(crate) positive: RawSide,
    pub(crate) negative: RawSide,
    pub(crate) custom: Vec<f64>,
}

/// The zero bucket's count in both forms; of a message that has both the last one counts.
#[derive(Debug, Default)]
pub(crate) struct Zero {
    pub(crate) int: u64,
    pub(crate) float: f64,
}

/// One side of zero in both forms.
#[derive(Debug, Default)]
pub(crate) struct RawSide {
    pub(crate) spans: Vec<BucketSpan>,
    pub(crate) deltas: Vec<i64>,
    pub(crate) counts: Vec<f64>,
}

/// Lists that may grow to a limit.
#[derive(Debug)]
pub(crate) struct Bounded {
    pub(crate) limit: usize,
    pub(crate) is_over: bool,
}

/// Reads a histogram. The inner error is why it is refused.
///
/// # Errors
/// When the bytes are not such a message; nothing of the request is stored then.
pub(crate) fn read(
    message: MessageReader<'_>,
    buckets_max: usize,
) -> Result<Result<SentHistogram, InvalidHistogram>, ProtobufError> {
    let mut bounded = Bounded { limit: buckets_max, is_over: false };
    let raw = RawHistogram::read(message, &mut bounded)?;
    if bounded.is_over || raw.buckets() > buckets_max {
        return Ok(Err(InvalidHistogram::TooMany { limit: buckets_max }));
    }
    let (timestamp_ms, start_ms) = (raw.timestamp_ms, raw.start_ms);
    let checked = raw.into_histogram();
    let start_ms = Some(start_ms).filter(|start_ms| *start_ms != 0);
    let sent = |value| SentHistogram { timestamp_ms, start_ms, value };
    Ok(checked.map(sent).map_err(InvalidHistogram::Malformed))
}

impl RawHistogram {
    fn read(mut message: MessageReader<'_>, bounded: &mut Bounded) -> Result<Self, ProtobufError> {
        let mut raw = Self::default();
        while let Some(tag) = message.tag()? {
            match tag.field {
                1 => {
                    raw.count_int = message.varint_field(tag)?;
                    raw.is_float = false;
                }
                2 => {
                    raw.count = f64::from_bits(message.fixed64(tag)?);
                    raw.is_float = true;
                }
                3 => raw.sum = f64::from_bits(message.fixed64(tag)?),
                4 => raw.schema = sint32(message.varint_field(tag)?),
                5 => raw.zero_threshold = f64::from_bits(message.fixed64(tag)?),
                6 => raw.zero = Zero { int: message.varint_field(tag)?, float: 0.0 },
                7 => raw.zero = Zero { int: 0, float: f64::from_bits(message.fixed64(tag)?) },
                8 => bounded.push(&mut raw.negative.spans, span(message.message(tag)?)?),
                9 => bounded.sint64s(&mut message, tag, &mut raw.negative.deltas)?,
                10 => bounded.doubles(&mut message, tag, &mut raw.negative.counts)?,
                11 => bounded.push(&mut raw.positive.spans, span(message.message(tag)?)?),
                12 => bounded.sint64s(&mut message, tag, &mut raw.positive.deltas)?,
                13 => bounded.doubles(&mut message, tag, &mut raw.positive.counts)?,
                14 => {
                    raw.hint = ResetHint::of_number(message.varint_field(tag)?).unwrap_or_default();
                }
                15 => raw.timestamp_ms = message.varint_field(tag)?.cast_signed(),
                16 => bounded.doubles(&mut message, tag, &mut raw.custom)?,
                17 => raw.start_ms = message.varint_field(tag)?.cast_signed(),
                _ => message.skip(tag)?,
            }
        }
        Ok(raw)
    }

    fn buckets(&self) -> usize {
        let of = |side: &RawSide| side.deltas.len().max(side.counts.len());
        of(&self.positive) + of(&self.negative)
    }

    /// The histogram, checked.
    pub(crate) fn into_histogram(self) -> Result<Histogram, HistogramError> {
        if self.is_float { self.into_checked() } else { self.into_integer().into_float() }
    }

    fn into_integer(self) -> IntegerHistogram {
        let side = |side: RawSide| DeltaSide { spans: side.spans, deltas: side.deltas };
        IntegerHistogram {
            hint: self.hint,
            schema: self.schema,
            zero_threshold: self.zero_threshold,
            zero_count: self.zero.int,
            count: self.count_int,
            sum: self.sum,
            positive: side(self.positive),
            negative: side(self.negative),
            custom_bounds: Arc::from(self.custom),
        }
    }

    fn into_checked(self) -> Result<Histogram, HistogramError> {
        let side = |side: RawSide| Side { spans: side.spans, counts: side.counts };
        let mut histogram = Histogram {
            hint: self.hint,
            schema: self.schema,
            zero_threshold: self.zero_threshold,
            zero_count: self.zero.float,
            count: self.count,
            sum: self.sum,
            positive: side(self.positive),
            negative: side(self.negative),
            custom_bounds: Arc::from(self.custom),
        };
        histogram.fit_resolution()?;
        histogram.validate()?;
        Ok(histogram)
    }
}

impl Bounded {
    pub(crate) fn push<T>(&mut self, list: &mut Vec<T>, item: T) {
        if list.len() < self.limit {
            list.push(item);
        } else {
            self.is_over = true;
        }
    }

    pub(crate) fn sint64s(
        &mut self,
        message: &mut MessageReader<'_>,
        tag: Tag,
        list: &mut Vec<i64>,
    ) -> Result<(), ProtobufError> {
        if tag.wire_type == VARINT {
            let one = message.varint_field(tag)?;
            self.push(list, unzigzag(one));
            return Ok(());
        }
        let mut packed = message.message(tag)?;
        while !packed.rest().is_empty() {
            let one = packed.varint()?;
            self.push(list, unzigzag(one));
        }
        Ok(())
    }

    pub(crate) fn doubles(
        &mut self,
        message: &mut MessageReader<'_>,
        tag: Tag,
        list: &mut Vec<f64>,
    ) -> Result<(), ProtobufError> {
        if tag.wire_type == FIXED64 {
            let one = message.fixed64(tag)?;
            self.push(list, f64::from_bits(one));
            return Ok(());
        }
        let mut packed = message.message(tag)?;
        let single = tag.of_fixed64();
        while !packed.rest().is_empty() {
            let one = packed.fixed64(single)?;
            self.push(list, f64::from_bits(one));
        }
        Ok(())
    }
}

pub(crate) fn span(mut message: MessageReader<'_>) -> Result<BucketSpan, ProtobufError> {
    let mut span = BucketSpan::default();
    while let Some(tag) = message.tag()? {
        match tag.field {
            1 => span.offset = sint32(message.varint_field(tag)?),
            2 => span.length = low32(message.varint_field(tag)?),
            _ => message.skip(tag)?,
        }
    }
    Ok(span)
}

pub(crate) const fn sint32(varint: u64) -> i32 {
    let zigzag = low32(varint);
    (zigzag >> 1).cast_signed() ^ -((zigzag & 1).cast_signed())
}

#[cfg(test)]
mod tests;
