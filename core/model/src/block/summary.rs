//! The summary of a block: its [`Rollup`], bit for bit, in about ten bytes.
//!
//! A double is stored as an offset in the unit of the block's values, and a correction. Every field is defined so that it
//! is usually 0, and a mask lists the others. So a constant has no summary bytes, and a counter has three or four fields.

use super::BlockTimestamps;
use super::decimals::{corrected, correction, from_bits, to_bits};
use super::integers::Basis;
use crate::codec::FieldReader;
use crate::rollup::Rollup;
use crate::varint::{put_uvarint, put_varint};

// The fields, most frequent first. `LOST` is `Rollup::corrections`: what a counter has lost by resets.
const LAST: usize = 0;
const CHANGES: usize = 1;
const SUM: usize = 2;
const SUM_ULPS: usize = 3;
const RESETS: usize = 4;
const MIN: usize = 5;
const MAX: usize = 6;
const LOST: usize = 7;
const LOST_ULPS: usize = 8;
const FIRST_ULPS: usize = 9;
const LAST_ULPS: usize = 10;
const MIN_ULPS: usize = 11;
const MAX_ULPS: usize = 12;
const STALE: usize = 13;
const STALE_LEADING: usize = 14;
const STALE_TRAILING: usize = 15;
const FIELDS: usize = 16;

/// Maps offsets to doubles.
#[derive(Debug, Clone, Copy)]
pub(super) struct ValueUnit {
    pub(super) basis: Basis,
    /// What integers are divided by; `None` if they are the bits of doubles.
    pub(super) power: Option<f64>,
}

impl ValueUnit {
    #[inline]
    pub(super) fn value(self, offset: i64) -> f64 {
        let integer = self.basis.integer(offset);
        self.power.map_or(from_bits(integer), |power| integer as f64 / power)
    }

    /// The approximate sum of `terms` values whose offsets add up to `offset`. No operation here yields a NaN, whose bits
    /// would depend on the processor.
    #[inline]
    fn total(self, terms: i64, offset: i64) -> f64 {
        let Basis { first, divisor } = self.basis;
        match self.power {
            _ if terms == 0 => 0.0,
            Some(power) => (terms as f64 * first as f64 + offset as f64 * divisor as f64) / power,
            None if from_bits(first).is_nan() => from_bits(first),
            None => terms as f64 * from_bits(first),
        }
    }

    /// The offset and the correction for [`Self::value`].
    fn split_value(self, value: f64) -> (i64, i64) {
        let Basis { first, divisor } = self.basis;
        let offset = match self.power {
            Some(_) => self.nearest_offset(1, value),
            None => to_bits(value).wrapping_sub(first).checked_div(divisor).unwrap_or(0),
        };
        (offset, correction(self.value(offset), value))
    }

    /// The offset and the correction for [`Self::total`].
    fn split_total(self, terms: i64, total: f64) -> (i64, i64) {
        let offset = self.nearest_offset(terms, total);
        (offset, correction(self.total(terms, offset), total))
    }

    #[expect(clippy::cast_possible_truncation, reason = "the correction makes up for any offset")]
    fn nearest_offset(self, terms: i64, total: f64) -> i64 {
        let Some(power) = self.power else { return 0 };
        let offset =
            (total * power - terms as f64 * self.basis.first as f64) / self.basis.divisor as f64;
        if offset.is_finite() { (offset + 0.5_f64.copysign(offset)) as i64 } else { 0 }
    }
}

/// Appends the length and the summary of `count` values. The times in `rollup` are positions.
pub(super) fn put(rollup: &Rollup, count: usize, unit: ValueUnit, out: &mut Vec<u8>) {
    let [samples, resets, changes] =
        [rollup.count, rollup.resets, rollup.changes].map(u64::cast_signed);
    let mut fields = [0; FIELDS];
    fields[STALE] = count as i64 - samples;
    if samples > 0 {
        fields[STALE_LEADING] = rollup.first_ms;
        fields[STALE_TRAILING] = count as i64 - 1 - rollup.last_ms;
        fields[RESETS] = resets;
        fields[CHANGES] = if changes > samples / 2 { changes - samples } else { changes };
        fields[FIRST_ULPS] = correction(unit.value(0), rollup.first);
        (fields[LAST], fields[LAST_ULPS]) = unit.split_value(rollup.last);
        (fields[MIN], fields[MIN_ULPS]) = unit.split_value(rollup.min);
        (fields[MAX], fields[MAX_ULPS]) = unit.split_value(rollup.max);
        (fields[SUM], fields[SUM_ULPS]) = unit.split_total(samples, rollup.sum);
        (fields[LOST], fields[LOST_ULPS]) = unit.split_total(resets, rollup.corrections);
        fields[MIN] = fields[MIN].wrapping_sub(fields[LAST].min(0));
        fields[MAX] = fields[MAX].wrapping_sub(fields[LAST].max(0));
    }
    let start = out.len();
    out.push(0);
    let mask = fields.iter().rev().fold(0, |mask, field| mask << 1 | u64::from(*field != 0));
    if mask != 0 {
        put_uvarint(out, mask);
        fields.into_iter().filter(|field| *field != 0).for_each(|field| put_varint(out, field));
        // A field has at most ten bytes, so the length fits.
        out[start] = (out.len() - start - 1).to_le_bytes()[0];
    }
}

/// Decodes a summary, without its length.
#[inline]
pub(super) fn read(
    bytes: &[u8],
    unit: ValueUnit,
    timestamps: &BlockTimestamps<'_>,
) -> Option<Rollup> {
    let (mut reader, mut fields) = (FieldReader(bytes), [0; FIELDS]);
    let mut mask = if bytes.is_empty() { 0 } else { reader.uvarint().ok()? };
    while mask != 0 {
        *fields.get_mut(mask.trailing_zeros() as usize)? = reader.varint().ok()?;
        mask &= mask - 1;
    }
    let count = timestamps.count();
    let samples = count.checked_sub(usize::try_from(fields[STALE]).ok()?)? as i64;
    if samples == 0 {
        return Some(Rollup { is_stale: true, ..Rollup::EMPTY });
    }
    let markers = |field: usize| usize::try_from(fields[field]).ok().filter(|it| *it < count);
    let (leading, trailing) = (markers(STALE_LEADING)?, markers(STALE_TRAILING)?);
    let value = |offset: i64, ulps: usize| corrected(unit.value(offset), fields[ulps]);
    let (last, changes) = (fields[LAST], fields[CHANGES]);
    Some(Rollup {
        count: samples.cast_unsigned(),
        first_ms: if leading == 0 { timestamps.first_ms() } else { timestamps.at(leading)? },
        last_ms: if trailing == 0 {
            timestamps.last_ms()
        } else {
            timestamps.at(count - 1 - trailing)?
        },
        first: value(0, FIRST_ULPS),
        last: value(last, LAST_ULPS),
        sum: corrected(unit.total(samples, fields[SUM]), fields[SUM_ULPS]),
        min: value(fields[MIN].wrapping_add(last.min(0)), MIN_ULPS),
        max: value(fields[MAX].wrapping_add(last.max(0)), MAX_ULPS),
        corrections: corrected(unit.total(fields[RESETS], fields[LOST]), fields[LOST_ULPS]),
        resets: fields[RESETS].cast_unsigned(),
        changes: (if changes < 0 { changes + samples } else { changes }).cast_unsigned(),
        is_stale: trailing > 0,
    })
}
