//! Decodes XOR2, the float encoding of Prometheus 3 that has start timestamps (`docs/internals/formats/tsdb.md`).

use super::ChunkDecodeError;
use super::bit_reader::{BitReader, XorValue};
use crate::codec::FieldReader;
use crate::sample::STALE_NAN_BITS;
use crate::time::TimestampMs;

/// Passes the timestamp, value and start timestamp (0 if unknown) of each sample to `take`.
///
/// # Errors
/// When the chunk is truncated. The samples passed so far are then invalid.
pub fn decode_xor2(
    chunk: &[u8],
    take: impl FnMut(TimestampMs, f64, TimestampMs),
) -> Result<(), ChunkDecodeError> {
    decode(chunk, take).ok_or(ChunkDecodeError::Truncated)
}

fn decode(chunk: &[u8], mut take: impl FnMut(TimestampMs, f64, TimestampMs)) -> Option<()> {
    let mut header = FieldReader(chunk);
    let (samples, flags) = (u16::from_be_bytes(header.take().ok()?), header.u8().ok()?);
    if samples == 0 {
        return Some(());
    }
    let (mut t, first) = (header.varint().ok()?, u64::from_be_bytes(header.take().ok()?));
    let mut start_ms = if flags & 0x80 == 0 { 0 } else { t.wrapping_sub(header.varint().ok()?) };
    take(t, f64::from_bits(first), start_ms);
    if samples == 1 {
        return Some(());
    }
    let starts_from = if flags & 0x7f == 0 { samples } else { u16::from(flags & 0x7f) };
    let (mut delta_ms, mut age_ms) = (header.uvarint().ok()?.cast_signed(), 0_i64);
    // A staleness marker is never the base of the next value.
    let mut value = XorValue::new(if first == STALE_NAN_BITS { 0 } else { first });
    let input = &mut BitReader::new(header.0);
    for index in 1..samples {
        let bits = match (index > 1).then(|| input.prefix(5)) {
            None => read_value(input, &mut value),
            Some(0) => value.bits,
            Some(1) => {
                let has_window = input.bits(1) == 1;
                value.read_change(input, has_window)
            }
            Some(ones @ 2..=4) => {
                delta_ms = delta_ms.wrapping_add(input.signed([13, 20, 64][ones as usize - 2]));
                read_value(input, &mut value)
            }
            Some(_) => STALE_NAN_BITS,
        };
        if index >= starts_from {
            age_ms = age_ms.wrapping_add(input.int());
            start_ms = t.wrapping_sub(age_ms);
        }
        t = t.wrapping_add(delta_ms);
        take(t, f64::from_bits(bits), start_ms);
    }
    input.left().map(drop)
}

#[inline]
fn read_value(input: &mut BitReader<'_>, value: &mut XorValue) -> u64 {
    match input.prefix(3) {
        0 => value.bits,
        3 => STALE_NAN_BITS,
        ones => value.read_change(input, ones == 2),
    }
}
