//! A group: up to 128 offsets, as a line plus residuals, or plus the running sum of residuals.
//!
//! The low bits of all residuals are packed. A residual that does not fit is an exception, whose high bits are stored
//! separately, so that a counter reset or a missed scrape does not widen the others. Decoding a group requires only the
//! headers of the groups before it.

use std::ops::Range;

use super::packing::{self, bit_length, extremes, packed_bytes, valid_width};
use crate::codec::FieldReader;
use crate::varint::put_varint;

/// The size of every group but the last.
pub(super) const GROUP_SAMPLES: usize = 128;

// The first byte of a group.
const WIDTH_MASK: u8 = 0x3f;
const DELTA: u8 = 0x40;
const EXCEPTIONS: u8 = 0x80;

/// `intercept + slope · index`.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Line {
    pub(super) intercept: i64,
    pub(super) slope: i64,
}

impl Line {
    pub(super) const fn at(self, index: usize) -> i64 {
        self.intercept.wrapping_add(self.slope.wrapping_mul(index as i64))
    }

    /// The same line, for the indexes of the next group.
    pub(super) const fn continued(self) -> Self {
        Self { intercept: self.at(GROUP_SAMPLES), ..self }
    }
}

/// How a group is encoded.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Layout {
    pub(super) line: Line,
    /// Whether residuals accumulate.
    pub(super) is_delta: bool,
    /// The packed bits of each residual.
    pub(super) width: u8,
    pub(super) has_exceptions: bool,
}

/// Appends a group. Its line is stored as the difference to `expected`.
pub(super) fn put(layout: Layout, residuals: &[i64], expected: Line, out: &mut Vec<u8>) {
    let Layout { line, is_delta, width, has_exceptions } = layout;
    let flags = (u8::from(is_delta) * DELTA) | (u8::from(has_exceptions) * EXCEPTIONS);
    out.push(flags | width.min(WIDTH_MASK));
    put_varint(out, line.intercept.wrapping_sub(expected.intercept));
    put_varint(out, line.slope.wrapping_sub(expected.slope));
    if has_exceptions {
        put_exceptions(residuals, width, out);
    }
    packing::pack(residuals, width, out);
}

fn put_exceptions(residuals: &[i64], width: u8, out: &mut Vec<u8>) {
    let (mut indexes, mut highs) = ([0_u8; GROUP_SAMPLES], [0; GROUP_SAMPLES]);
    let (high_bits, mut count) = (-1 << width, 0_usize);
    // Without a branch, which would be unpredictable.
    for (index, residual) in residuals.iter().enumerate() {
        indexes[count % GROUP_SAMPLES] = index.to_le_bytes()[0];
        count = count.wrapping_add(usize::from(residual & high_bits != 0));
    }
    let (indexes, highs) = (&indexes[..count], &mut highs[..count]);
    for (high, index) in highs.iter_mut().zip(indexes) {
        *high = residuals[usize::from(*index)] >> width;
    }
    let (min, max) = extremes(highs);
    highs.iter_mut().for_each(|high| *high = high.wrapping_sub(min));
    let high_width = valid_width(bit_length(max.abs_diff(min)));
    out.extend([count.to_le_bytes()[0], high_width]);
    put_varint(out, min);
    let bitmap_bytes = residuals.len().div_ceil(8);
    if count <= bitmap_bytes {
        out.extend_from_slice(indexes);
    } else {
        let bitmap = indexes.iter().fold(0_u128, |bitmap, index| bitmap | 1 << index);
        out.extend_from_slice(&bitmap.to_le_bytes()[..bitmap_bytes]);
    }
    packing::pack(highs, high_width, out);
}

/// An encoded group. The default consists of zeros.
#[derive(Debug, Default)]
pub(super) struct Group<'a> {
    pub(super) layout: Layout,
    exceptions: Exceptions<'a>,
    /// The packed residuals and all that follows them, so that loads of whole words rarely reach the end.
    packed: &'a [u8],
}

#[derive(Debug, Default)]
struct Exceptions<'a> {
    count: usize,
    /// A byte for each exception, or a bitmap if that is shorter.
    indexes: &'a [u8],
    min: i64,
    width: u8,
    packed: &'a [u8],
}

impl<'a> Group<'a> {
    /// Reads the header of a group of `count` offsets, and moves `reader` behind the group.
    #[inline]
    pub(super) fn parse(
        reader: &mut FieldReader<'a>,
        count: usize,
        expected: Line,
    ) -> Option<Self> {
        let flags = reader.u8().ok()?;
        let layout = Layout {
            line: Line {
                intercept: expected.intercept.wrapping_add(reader.varint().ok()?),
                slope: expected.slope.wrapping_add(reader.varint().ok()?),
            },
            is_delta: flags & DELTA != 0,
            width: valid_width(flags & WIDTH_MASK),
            has_exceptions: flags & EXCEPTIONS != 0,
        };
        let exceptions = if layout.has_exceptions {
            Exceptions::parse(reader, count)?
        } else {
            Exceptions::default()
        };
        let packed = reader.0;
        reader.bytes(packed_bytes(count, layout.width)).ok()?;
        Some(Self { layout, exceptions, packed })
    }

    /// Whether [`Self::get`] may be used.
    pub(super) const fn has_random_access(&self) -> bool {
        !self.layout.has_exceptions && (!self.layout.is_delta || self.layout.width == 0)
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> i64 {
        self.layout.line.at(index).wrapping_add(packing::get(self.packed, self.layout.width, index))
    }

    /// Writes the offsets at `needed` to the same indexes of `out`. Its other elements become arbitrary.
    pub(super) fn decode(&self, needed: Range<usize>, out: &mut [i64; GROUP_SAMPLES]) {
        let Layout { line, is_delta, width, has_exceptions } = self.layout;
        if is_delta && has_exceptions {
            // The deltas must be patched before they are added up.
            let base = Line { intercept: line.slope, slope: 0 };
            packing::unpack(self.packed, width, base, false, &mut out[..needed.end]);
            self.exceptions.patch(width, out);
            let mut sum = line.intercept.wrapping_sub(line.slope);
            for number in &mut out[..needed.end] {
                sum = sum.wrapping_add(*number);
                *number = sum;
            }
            return;
        }
        let start = if is_delta { 0 } else { needed.start / 8 * 8 };
        let packed = &self.packed[packed_bytes(start, width)..];
        let line = Line { intercept: line.at(start), ..line };
        packing::unpack(packed, width, line, is_delta, &mut out[start..needed.end]);
        if has_exceptions {
            self.exceptions.patch(width, out);
        }
    }
}

impl<'a> Exceptions<'a> {
    #[inline]
    fn parse(reader: &mut FieldReader<'a>, group_count: usize) -> Option<Self> {
        let [count, width] = reader.take().ok()?;
        let (count, width, min) = (usize::from(count), valid_width(width), reader.varint().ok()?);
        let indexes = reader.bytes(count.min(group_count.div_ceil(8))).ok()?;
        let packed = reader.0;
        reader.bytes(packed_bytes(count, width)).ok()?;
        Some(Self { count, indexes, min, width, packed })
    }

    /// Adds the high bits to the residuals.
    #[inline(never)]
    fn patch(&self, low_width: u8, residuals: &mut [i64; GROUP_SAMPLES]) {
        let mut done = 0_usize;
        let mut patch = |index: usize| {
            let high = self.min.wrapping_add(packing::get(self.packed, self.width, done));
            let residual = &mut residuals[index % GROUP_SAMPLES];
            *residual = residual.wrapping_add(high.wrapping_shl(u32::from(low_width)));
            done = done.wrapping_add(1);
        };
        if self.indexes.len() == self.count {
            return self.indexes.iter().for_each(|index| patch(usize::from(*index)));
        }
        for (bytes, start) in self.indexes.chunks(8).zip([0, 64]) {
            let mut bitmap = packing::first_word(bytes);
            while bitmap != 0 {
                patch(start | bitmap.trailing_zeros() as usize);
                bitmap &= bitmap - 1;
            }
        }
    }
}
