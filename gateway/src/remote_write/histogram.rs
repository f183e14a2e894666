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

mod plain;

use std::borrow::Cow;

use exposition::protobuf::{FIXED64, MessageReader, ProtobufError, Tag, VARINT, low32};
use model::histogram::{BucketSpan, HistogramError, ResetHint};
use model::varint::unzigzag;

use crate::batch::{RawHistogram, SentHistogram};
use crate::rejections::InvalidHistogram;

/// Lists that may grow to a limit.
#[derive(Debug)]
pub(crate) struct Bounded {
    pub(crate) limit: usize,
    pub(crate) is_over: bool,
}

impl RawHistogram {
    /// Reads a histogram of remote write. The inner error is why it is refused.
    ///
    /// # Errors
    /// When the bytes are not such a message; nothing of the request is stored then.
    pub(crate) fn read(
        &mut self,
        message: MessageReader<'_>,
        buckets_max: usize,
    ) -> Result<Result<SentHistogram<'_>, InvalidHistogram>, ProtobufError> {
        let mut bounded = Bounded { limit: buckets_max, is_over: false };
        self.clear();
        self.read_fields(message, &mut bounded)?;
        if bounded.is_over || self.buckets() > buckets_max {
            return Ok(Err(InvalidHistogram::TooMany { limit: buckets_max }));
        }
        if let Err(error) = self.finish() {
            return Ok(Err(InvalidHistogram::Malformed(error)));
        }
        Ok(Ok(SentHistogram {
            timestamp_ms: self.timestamp_ms,
            start_ms: Some(self.start_ms).filter(|start_ms| *start_ms != 0),
            value: Cow::Borrowed(&self.value),
        }))
    }

    /// Gives all fields the values of an empty message.
    fn clear(&mut self) {
        let value = &mut self.value;
        (value.hint, value.schema, value.zero_threshold) = (ResetHint::Unknown, 0, 0.0);
        (value.count, value.zero_count, value.sum) = (0.0, 0.0, 0.0);
        for side in [&mut value.positive, &mut value.negative] {
            side.spans.clear();
            side.counts.clear();
        }
        (self.is_float, self.count, self.zero_count) = (false, 0, 0);
        (self.timestamp_ms, self.start_ms) = (0, 0);
        self.positive_deltas.clear();
        self.negative_deltas.clear();
        self.custom_bounds.clear();
    }

    fn read_fields(
        &mut self,
        mut message: MessageReader<'_>,
        bounded: &mut Bounded,
    ) -> Result<(), ProtobufError> {
        let value = &mut self.value;
        while let Some(tag) = message.tag()? {
            match tag.field {
                // Of the two forms of a count, the later one applies.
                1 => (self.count, self.is_float) = (message.varint_field(tag)?, false),
                2 => (value.count, self.is_float) = (f64::from_bits(message.fixed64(tag)?), true),
                3 => value.sum = f64::from_bits(message.fixed64(tag)?),
                4 => value.schema = sint32(message.varint_field(tag)?),
                5 => value.zero_threshold = f64::from_bits(message.fixed64(tag)?),
                6 => (self.zero_count, value.zero_count) = (message.varint_field(tag)?, 0.0),
                7 => {
                    (self.zero_count, value.zero_count) =
                        (0, f64::from_bits(message.fixed64(tag)?));
                }
                8 => bounded.push(&mut value.negative.spans, span(message.message(tag)?)?),
                9 => bounded.sint64s(&mut message, tag, &mut self.negative_deltas)?,
                10 => bounded.doubles(&mut message, tag, &mut value.negative.counts)?,
                11 => bounded.push(&mut value.positive.spans, span(message.message(tag)?)?),
                12 => bounded.sint64s(&mut message, tag, &mut self.positive_deltas)?,
                13 => bounded.doubles(&mut message, tag, &mut value.positive.counts)?,
                14 => {
                    value.hint =
                        ResetHint::of_number(message.varint_field(tag)?).unwrap_or_default();
                }
                15 => self.timestamp_ms = message.varint_field(tag)?.cast_signed(),
                16 => bounded.doubles(&mut message, tag, &mut self.custom_bounds)?,
                17 => self.start_ms = message.varint_field(tag)?.cast_signed(),
                _ => message.skip(tag)?,
            }
        }
        Ok(())
    }

    fn buckets(&self) -> usize {
        self.positive_deltas.len().max(self.value.positive.counts.len())
            + self.negative_deltas.len().max(self.value.negative.counts.len())
    }

    /// Completes `value` from the other fields, and checks it.
    pub(crate) fn finish(&mut self) -> Result<(), HistogramError> {
        self.value.set_custom_bounds(self.custom_bounds.iter().copied());
        if self.is_float {
            self.value.fit_resolution()?;
            return self.value.validate();
        }
        let (positive, negative) = (&self.positive_deltas, &self.negative_deltas);
        self.value.set_integer_counts(self.count, self.zero_count, positive, negative)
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
        let mut rest = packed.rest();
        list.reserve(rest.len().min(self.limit.saturating_sub(list.len())));
        while !rest.is_empty() {
            // Most deltas have one or two bytes.
            let (one, after) = match rest {
                [low @ 0..0x80, after @ ..] => (u64::from(*low), after),
                [low, high @ 0..0x80, after @ ..] => {
                    (u64::from(low & 0x7f) | u64::from(*high) << 7, after)
                }
                _ => {
                    packed.advance(packed.rest().len() - rest.len());
                    (packed.varint()?, packed.rest())
                }
            };
            rest = after;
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
        list.reserve((packed.rest().len() / 8).min(self.limit.saturating_sub(list.len())));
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
