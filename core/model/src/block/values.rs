//! The values of a block, behind their [summary].
//!
//! They are [integers](super::integers): [decimal mantissas](decimals) with optional corrections, or else the bits
//! of the doubles. Nearby doubles have nearby bits, so deltas and the common divisor still save space there.

use std::ops::Range;

use super::decimals::{self, from_bits, to_bits};
use super::integers::{Basis, Integers, put_groups};
use super::scale::POWERS;
use super::summary::{self, ValueUnit};
use super::{BlockEncoder, BlockTimestamps, DamagedBlock, SAMPLES_MAX, append_or_restore};
use crate::codec::FieldReader;
use crate::rollup::Rollup;
use crate::varint::{put_uvarint, put_varint};

// The first byte.
const EXPONENT_MASK: u8 = 0x1f;
const CORRECTIONS: u8 = 0x20;
const STALE_MARKERS: u8 = 0x40;

/// In place of an exponent: the integers are the bits of the doubles.
const RAW_BITS: u8 = 16;

/// The divisor and the summary length of a plain constant, which are omitted.
const CONSTANT_SUFFIX: [u8; 2] = [0, 0];

impl BlockEncoder {
    /// Appends values and their summary.
    ///
    /// # Panics
    /// If there are none, or more than [`SAMPLES_MAX`].
    pub fn put_values(&mut self, values: &[f64], out: &mut Vec<u8>) {
        let count = values.len();
        assert!((1..=SAMPLES_MAX).contains(&count), "a block cannot have {count} values");
        self.positions.extend(self.positions.len() as i64..count as i64);
        let rollup = Rollup::of_samples(&self.positions[..count], values);
        let differing_bits =
            || values.iter().fold(0, |all, it| all | (to_bits(*it) ^ to_bits(values[0])));
        // A constant has no groups, so its first value is enough.
        let values =
            if rollup.changes == 0 && differing_bits() == 0 { &values[..1] } else { values };

        let start = out.len();
        if let Some(exponent) = decimals::split(values, &mut self.integers, &mut self.corrections) {
            self.put_integers(exponent, &rollup, count, out);
            // Raw bits are only worth a try if corrections dominate.
            if 2 * self.correction_bytes.len() < out.len() - start {
                return;
            }
        }
        let decimal = start..out.len();
        self.corrections.clear();
        self.integers.clear();
        self.integers.extend(values.iter().copied().map(to_bits));
        self.put_integers(RAW_BITS, &rollup, count, out);
        if (1..out.len() - decimal.end).contains(&decimal.len()) {
            out.truncate(decimal.end);
        } else {
            out.drain(decimal);
        }
    }

    /// Appends the encoding of `count` values whose integers and corrections are in the buffers.
    fn put_integers(&mut self, exponent: u8, rollup: &Rollup, count: usize, out: &mut Vec<u8>) {
        let has_corrections = !self.corrections.is_empty();
        let has_stale_markers = rollup.count < count as u64;
        out.push(
            exponent
                | (u8::from(has_corrections) * CORRECTIONS)
                | (u8::from(has_stale_markers) * STALE_MARKERS),
        );
        let basis = Basis::extract(&mut self.integers);
        put_varint(out, basis.first);
        let suffix = out.len();
        put_uvarint(out, basis.divisor.cast_unsigned());
        summary::put(rollup, count, unit(basis, exponent), out);
        self.correction_bytes.clear();
        if has_corrections {
            let (basis, bytes) =
                (Basis::extract(&mut self.corrections), &mut self.correction_bytes);
            put_varint(bytes, basis.first);
            put_uvarint(bytes, basis.divisor.cast_unsigned());
            put_groups(basis, &self.corrections, bytes);
            put_uvarint(out, bytes.len() as u64);
            out.extend_from_slice(bytes);
        }
        put_groups(basis, &self.integers, out);
        if out[suffix..] == CONSTANT_SUFFIX {
            out.truncate(suffix);
        }
    }
}

#[inline]
fn unit(basis: Basis, exponent: u8) -> ValueUnit {
    ValueUnit { basis, power: POWERS.get(usize::from(exponent)).copied() }
}

/// Encoded values and their summary.
#[derive(Debug, Clone, Copy)]
pub struct BlockValues<'a> {
    flags: u8,
    basis: Basis,
    count: usize,
    summary: &'a [u8],
    /// The corrections, if any, and the groups.
    body: &'a [u8],
}

impl<'a> BlockValues<'a> {
    /// Reads the header of what [`BlockEncoder::put_values`] has written for `count` values.
    ///
    /// # Errors
    /// If the header or the count is invalid.
    #[inline]
    pub fn parse(bytes: &'a [u8], count: usize) -> Result<Self, DamagedBlock> {
        Self::read_header(FieldReader(bytes), count).ok_or(DamagedBlock)
    }

    #[inline]
    fn read_header(mut reader: FieldReader<'a>, count: usize) -> Option<Self> {
        let (flags, first) = (reader.u8().ok()?, reader.varint().ok()?);
        if flags & EXPONENT_MASK > RAW_BITS || !(1..=SAMPLES_MAX).contains(&count) {
            return None;
        }
        if reader.is_empty() {
            reader = FieldReader(&CONSTANT_SUFFIX);
        }
        let basis = Basis { first, divisor: reader.uvarint().ok()?.cast_signed() };
        let summary_bytes = usize::from(reader.u8().ok()?);
        Some(Self {
            flags,
            basis,
            count,
            summary: reader.bytes(summary_bytes).ok()?,
            body: reader.0,
        })
    }

    /// Whether any value is a stale marker.
    #[must_use]
    #[inline]
    pub const fn has_stale_markers(&self) -> bool {
        self.flags & STALE_MARKERS != 0
    }

    /// [`Rollup::of_samples`] of the whole block, bit for bit. Decodes no values, and timestamps only if the block begins or
    /// ends with a stale marker.
    ///
    /// # Errors
    /// If the bytes are invalid.
    #[inline]
    pub fn rollup(&self, timestamps: &BlockTimestamps<'_>) -> Result<Rollup, DamagedBlock> {
        summary::read(self.summary, self.unit(), timestamps).ok_or(DamagedBlock)
    }

    /// Appends the values at `positions`, including stale markers.
    ///
    /// # Errors
    /// If the bytes are invalid or a position does not exist. `out` is then unchanged.
    pub fn decode(&self, positions: Range<usize>, out: &mut Vec<f64>) -> Result<(), DamagedBlock> {
        if positions.start.max(positions.end) > self.count {
            return Err(DamagedBlock);
        }
        append_or_restore(out, |out| {
            self.append(positions.len(), |it, consume| it.read(positions.clone(), consume), out)
        })
    }

    /// Appends the values at ascending positions, which may repeat.
    ///
    /// # Errors
    /// If the bytes are invalid, or a position is out of order or does not exist. `out` is then unchanged.
    pub fn decode_at(&self, positions: &[u32], out: &mut Vec<f64>) -> Result<(), DamagedBlock> {
        if !positions.is_sorted() || positions.last().is_some_and(|it| *it as usize >= self.count) {
            return Err(DamagedBlock);
        }
        append_or_restore(out, |out| {
            self.append(positions.len(), |it, consume| it.read_at(positions, consume), out)
        })
    }

    #[inline]
    fn unit(&self) -> ValueUnit {
        unit(self.basis, self.flags & EXPONENT_MASK)
    }

    /// Appends the `selected` values whose offsets `read` takes from a sequence.
    fn append(
        &self,
        selected: usize,
        read: impl Fn(&Integers<'_>, &mut dyn FnMut(&[i64])) -> Option<()>,
        out: &mut Vec<f64>,
    ) -> Option<()> {
        let (Self { basis, count, .. }, unit) = (*self, self.unit());
        let (mut body, mut start) = (FieldReader(self.body), out.len());
        let correction_bytes =
            if self.flags & CORRECTIONS == 0 { 0 } else { body.length(usize::MAX).ok()? };
        let mut corrections = FieldReader(body.bytes(correction_bytes).ok()?);
        if basis.divisor == 0 {
            out.resize(start + selected, unit.value(0));
        } else {
            read(&Integers { basis, count, groups: body.0 }, &mut |offsets| match unit.power {
                Some(power) => decimals::join(basis, power, offsets, out),
                None => basis.extend(offsets, out, from_bits),
            })?;
        }
        if correction_bytes == 0 {
            return Some(());
        }
        let basis = Basis {
            first: corrections.varint().ok()?,
            divisor: corrections.uvarint().ok()?.cast_signed(),
        };
        read(&Integers { basis, count, groups: corrections.0 }, &mut |offsets| {
            decimals::correct(basis, offsets, &mut out[start..]);
            start += offsets.len();
        })
    }
}
