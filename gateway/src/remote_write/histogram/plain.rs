//! The usual histogram of remote write: integer counts, packed deltas, and fields in the order of their numbers.
//!
//! It is encoded for its frame straight from the message. Any other message, and each fault, is left to [`RawHistogram::read`].

use exposition::protobuf::{FIXED64, LEN, VARINT, low32};
use model::chunk::histogram::{EncodedHistogram, PackedHistogram};
use model::codec::FieldReader;
use model::histogram::{BucketSpan, ResetHint};

use super::sint32;
use crate::batch::RawHistogram;

/// The key of field 17.
const START_KEY: [u8; 2] = [0x88, 1];

/// Takes each field if it comes next, and otherwise returns its default value. `None` means that it is truncated.
struct OrderedFields<'a>(FieldReader<'a>);

impl RawHistogram {
    /// The sample of a valid and usual `message`.
    pub(crate) fn read_plain(
        &mut self,
        message: &[u8],
        buckets_max: usize,
    ) -> Option<EncodedHistogram<'_>> {
        let (mut fields, value) = (OrderedFields(FieldReader(message)), &mut self.value);
        let count = fields.varint(1)?;
        value.sum = fields.double(3)?;
        value.schema = sint32(fields.varint(4)?);
        value.zero_threshold = fields.double(5)?;
        let (zero_count, mut room) = (fields.varint(6)?, buckets_max);
        fields.spans(8, &mut value.negative.spans, &mut room)?;
        let negative = fields.bytes(9)?;
        fields.spans(11, &mut value.positive.spans, &mut room)?;
        let deltas = [fields.bytes(12)?, negative];
        value.hint = ResetHint::of_number(fields.varint(14)?).unwrap_or_default();
        let timestamp_ms = fields.varint(15)?.cast_signed();
        let start_ms = if fields.skip(&START_KEY) { fields.0.uvarint().ok()? } else { 0 };
        let start_ms = Some(start_ms.cast_signed()).filter(|start_ms| *start_ms != 0);
        fields.0.is_empty().then_some(())?;
        value.set_custom_bounds(std::iter::empty());
        PackedHistogram { timestamp_ms, start_ms, value, count, zero_count, deltas }
            .encode(&mut self.transcoded)
    }
}

impl<'a> OrderedFields<'a> {
    /// Takes `prefix` if it comes next, and returns whether it did.
    #[inline(always)]
    fn skip(&mut self, prefix: &[u8]) -> bool {
        let Some(rest) = self.0.0.strip_prefix(prefix) else { return false };
        self.0.0 = rest;
        true
    }

    #[inline(always)]
    fn varint(&mut self, field: u8) -> Option<u64> {
        if self.skip(&key(field, VARINT)) { self.0.uvarint().ok() } else { Some(0) }
    }

    #[inline(always)]
    fn double(&mut self, field: u8) -> Option<f64> {
        let bits = if self.skip(&key(field, FIXED64)) { self.0.u64().ok()? } else { 0 };
        Some(f64::from_bits(bits))
    }

    #[inline(always)]
    fn bytes(&mut self, field: u8) -> Option<&'a [u8]> {
        if self.skip(&key(field, LEN)) { self.0.prefixed_bytes().ok() } else { Some(&[]) }
    }

    /// Each span takes its length from `room`, and at least 1. `None` also if that is exceeded.
    #[inline(always)]
    fn spans(&mut self, field: u8, spans: &mut Vec<BucketSpan>, room: &mut usize) -> Option<()> {
        spans.clear();
        while self.skip(&key(field, LEN)) {
            let mut span = Self(FieldReader(self.0.prefixed_bytes().ok()?));
            let (offset, length) = (sint32(span.varint(1)?), low32(span.varint(2)?));
            *room = room.checked_sub(length.max(1) as usize).filter(|_| span.0.is_empty())?;
            spans.push(BucketSpan { offset, length });
        }
        Some(())
    }
}

/// The key of a field below 16.
const fn key(field: u8, wire_type: u8) -> [u8; 1] {
    [field << 3 | wire_type]
}
