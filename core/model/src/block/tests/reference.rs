//! A plain decoder that follows `docs/internals/formats/block_encoding.md` one bit at a time.

use std::num::Wrapping;

use crate::codec::FieldReader;

fn unpack(reader: &mut FieldReader<'_>, count: usize, width: u8) -> Option<Vec<i64>> {
    let width = if width > 56 { 64 } else { usize::from(width) };
    let bytes = reader.bytes((count * width).div_ceil(8)).ok()?;
    let bit = |at: usize| i64::from(bytes[at / 8] >> (at % 8) & 1);
    Some((0..count).map(|i| (0..width).fold(0, |all, k| all | bit(i * width + k) << k)).collect())
}

/// The high bits of every residual of a group with exceptions.
fn high_bits(reader: &mut FieldReader<'_>, count: usize) -> Option<Vec<i64>> {
    let (exceptions, width, min) =
        (usize::from(reader.u8().ok()?), reader.u8().ok()?, reader.varint().ok()?);
    let indexes: Vec<usize> = if exceptions <= count.div_ceil(8) {
        reader.bytes(exceptions).ok()?.iter().map(|index| usize::from(*index)).collect()
    } else {
        let bitmap = unpack(reader, count, 1)?;
        (0..count).filter(|index| bitmap[*index] == 1).collect()
    };
    let mut highs = vec![0; count];
    for (index, high) in indexes.into_iter().zip(unpack(reader, exceptions, width)?) {
        highs[index] = min.wrapping_add(high);
    }
    Some(highs)
}

fn integers(
    reader: &mut FieldReader<'_>,
    first: i64,
    divisor: u64,
    total: usize,
) -> Option<Vec<i64>> {
    let mut all = if divisor == 0 { vec![first; total] } else { Vec::new() };
    let (mut line, mut slope) = (Wrapping(0_i64), Wrapping(0_i64));
    while all.len() < total {
        let (count, flags) = ((total - all.len()).min(128), reader.u8().ok()?);
        line += reader.varint().ok()?;
        slope += reader.varint().ok()?;
        let highs = if flags & 0x80 == 0 { vec![0; count] } else { high_bits(reader, count)? };
        let mut sum = Wrapping(0);
        for (low, high) in unpack(reader, count, flags & 0x3f)?.into_iter().zip(highs) {
            let residual = Wrapping(high << (flags & 0x3f) | low);
            sum = if flags & 0x40 == 0 { residual } else { sum + residual };
            all.push((Wrapping(first) + Wrapping(divisor.cast_signed()) * (line + sum)).0);
            line += slope;
        }
    }
    reader.is_empty().then_some(all)
}

pub(super) fn timestamps(base_ms: i64, bytes: &[u8]) -> Option<Vec<i64>> {
    let mut reader = FieldReader(bytes);
    let header = reader.length(usize::MAX).ok()?;
    let (first, divisor) = (base_ms.wrapping_add(reader.varint().ok()?), reader.uvarint().ok()?);
    if header & 1 == 0 {
        return Some((0..).take(header / 2).map(|i| first + i * divisor.cast_signed()).collect());
    }
    reader.varint().ok()?;
    integers(&mut reader, first, divisor, header / 2)
}

pub(super) fn value_bits(bytes: &[u8], count: usize) -> Option<Vec<u64>> {
    let mut reader = FieldReader(bytes);
    let (flags, first) = (reader.u8().ok()?, reader.varint().ok()?);
    let (divisor, summary_bytes) = (reader.uvarint().unwrap_or(0), reader.u8().unwrap_or(0));
    reader.bytes(usize::from(summary_bytes)).ok()?;
    let mut corrections = vec![0; count];
    if flags & 0x20 != 0 {
        let length = reader.length(usize::MAX).ok()?;
        let mut reader = FieldReader(reader.bytes(length).ok()?);
        let (first, divisor) = (reader.varint().ok()?, reader.uvarint().ok()?);
        corrections = integers(&mut reader, first, divisor, count)?;
    }
    let bits = |integer: i64| match flags & 0x1f {
        16 => integer.cast_unsigned(),
        exponent => (integer as f64 / 10_i64.pow(u32::from(exponent)) as f64).to_bits(),
    };
    let pairs = integers(&mut reader, first, divisor, count)?.into_iter().zip(corrections);
    Some(pairs.map(|(integer, correction)| bits(integer).wrapping_add_signed(correction)).collect())
}
