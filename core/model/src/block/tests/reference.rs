//! A plain decoder that follows `docs/formats/block_encoding.md` one bit at a time.

use std::num::Wrapping;

use crate::chunk::cursor::Cursor;

fn unpack(cursor: &mut Cursor<'_>, count: usize, width: u8) -> Option<Vec<i64>> {
    let width = if width > 56 { 64 } else { usize::from(width) };
    let bytes = cursor.bytes((count * width).div_ceil(8))?;
    let bit = |at: usize| i64::from(bytes[at / 8] >> (at % 8) & 1);
    Some((0..count).map(|i| (0..width).fold(0, |all, k| all | bit(i * width + k) << k)).collect())
}

/// The high bits of every residual of a group with exceptions.
fn high_bits(cursor: &mut Cursor<'_>, count: usize) -> Option<Vec<i64>> {
    let (exceptions, width, min) = (usize::from(cursor.byte()?), cursor.byte()?, cursor.varint()?);
    let indexes: Vec<usize> = if exceptions <= count.div_ceil(8) {
        cursor.bytes(exceptions)?.iter().map(|index| usize::from(*index)).collect()
    } else {
        let bitmap = unpack(cursor, count, 1)?;
        (0..count).filter(|index| bitmap[*index] == 1).collect()
    };
    let mut highs = vec![0; count];
    for (index, high) in indexes.into_iter().zip(unpack(cursor, exceptions, width)?) {
        highs[index] = min.wrapping_add(high);
    }
    Some(highs)
}

fn integers(cursor: &mut Cursor<'_>, first: i64, divisor: u64, total: usize) -> Option<Vec<i64>> {
    let mut all = if divisor == 0 { vec![first; total] } else { Vec::new() };
    let (mut line, mut slope) = (Wrapping(0_i64), Wrapping(0_i64));
    while all.len() < total {
        let (count, flags) = ((total - all.len()).min(128), cursor.byte()?);
        line += cursor.varint()?;
        slope += cursor.varint()?;
        let highs = if flags & 0x80 == 0 { vec![0; count] } else { high_bits(cursor, count)? };
        let mut sum = Wrapping(0);
        for (low, high) in unpack(cursor, count, flags & 0x3f)?.into_iter().zip(highs) {
            let residual = Wrapping(high << (flags & 0x3f) | low);
            sum = if flags & 0x40 == 0 { residual } else { sum + residual };
            all.push((Wrapping(first) + Wrapping(divisor.cast_signed()) * (line + sum)).0);
            line += slope;
        }
    }
    (cursor.left() == 0).then_some(all)
}

pub(super) fn timestamps(base_ms: i64, bytes: &[u8]) -> Option<Vec<i64>> {
    let mut cursor = Cursor::new(bytes);
    let header = cursor.length(usize::MAX)?;
    let (first, divisor) = (base_ms.wrapping_add(cursor.varint()?), cursor.uvarint()?);
    if header & 1 == 0 {
        return Some((0..).take(header / 2).map(|i| first + i * divisor.cast_signed()).collect());
    }
    cursor.varint()?;
    integers(&mut cursor, first, divisor, header / 2)
}

pub(super) fn value_bits(bytes: &[u8], count: usize) -> Option<Vec<u64>> {
    let mut cursor = Cursor::new(bytes);
    let (flags, first) = (cursor.byte()?, cursor.varint()?);
    let (divisor, summary_bytes) = (cursor.uvarint().unwrap_or(0), cursor.byte().unwrap_or(0));
    cursor.bytes(usize::from(summary_bytes))?;
    let mut corrections = vec![0; count];
    if flags & 0x20 != 0 {
        let length = cursor.length(usize::MAX)?;
        let mut cursor = Cursor::new(cursor.bytes(length)?);
        let (first, divisor) = (cursor.varint()?, cursor.uvarint()?);
        corrections = integers(&mut cursor, first, divisor, count)?;
    }
    let bits = |integer: i64| match flags & 0x1f {
        16 => integer.cast_unsigned(),
        exponent => (integer as f64 / 10_i64.pow(u32::from(exponent)) as f64).to_bits(),
    };
    let pairs = integers(&mut cursor, first, divisor, count)?.into_iter().zip(corrections);
    Some(pairs.map(|(integer, correction)| bits(integer).wrapping_add_signed(correction)).collect())
}
