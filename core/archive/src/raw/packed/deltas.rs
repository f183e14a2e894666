//! Parquet's `DELTA_BINARY_PACKED` integers, with an index for random access.
//!
//! The encoding has miniblocks of differences, each packed at one bit width. One pass over a page records the integer at
//! which each miniblock starts. The packed bytes stay as they are.

use std::ops::Range;

use model::block::scale::Scale;
use model::varint::{take_uvarint, unzigzag};

/// The fewest integers of a segment. The length of a miniblock is a multiple of it.
const SEGMENT_MIN: usize = 32;

/// The most integers of a segment.
const SEGMENT_MAX: usize = 2 * SEGMENT_MIN;

/// Bytes after the packed ones, so that every integer can be read with one wide load.
const PADDING: usize = 16;

/// The widest differences of which four fit into a word, so that they can be added together.
const SUMMED_WIDTH_MAX: u8 = 16;

/// A list of integers.
#[derive(Debug, Default)]
pub(super) struct Deltas {
    packed: Vec<u8>,
    segments: Vec<Segment>,
    /// A segment has `1 << shift` integers.
    shift: u32,
    /// Integers of the first segment that precede the list.
    skipped: usize,
    len: usize,
}

/// A miniblock, or a part of a long one. Its last difference leads to the first integer of the next segment.
#[derive(Debug, Clone, Copy)]
struct Segment {
    first: i64,
    min_delta: i64,
    offset: u32,
    width: u8,
    may_fall: bool,
}

/// Reads a list, and keeps the segment that it decoded last.
pub(super) struct DeltaCursor<'a> {
    list: &'a Deltas,
    segment: usize,
    decoded: [i64; SEGMENT_MAX],
}

impl Deltas {
    /// The first `len` integers of a page; `None` if it is malformed or has fewer.
    ///
    /// The first `unread` differences are not added up. If there are any, their integers cannot be read, and the others only after
    /// [`Self::anchor`].
    pub(super) fn parse(page: &[u8], unread: usize, len: usize) -> Option<Self> {
        if len == 0 {
            return Some(Self::default());
        }
        // The last miniblock does not have to be complete.
        let packed = [page, &[0; SEGMENT_MAX * size_of::<i64>() + PADDING]].concat();
        let mut rest = page;
        let mut size = || usize::try_from(take_uvarint(&mut rest)?).ok();
        let (block, miniblocks, count) = (size()?, size()?, size()?);
        let miniblock = block.checked_div(miniblocks)?;
        if miniblock == 0 || !miniblock.is_multiple_of(SEGMENT_MIN) || count < len {
            return None;
        }
        let size = if miniblock.is_multiple_of(SEGMENT_MAX) { SEGMENT_MAX } else { SEGMENT_MIN };
        let (mut first, mut decoded) = (unzigzag(take_uvarint(&mut rest)?), [0; SEGMENT_MAX]);
        let (wanted, decoded) = ((len - 1).div_ceil(size), &mut decoded[..size]);
        let mut segments = Vec::with_capacity(wanted + 1);
        let offset_of = |rest: &[u8]| u32::try_from(page.len() - rest.len()).ok();
        while segments.len() < wanted {
            let min_delta = unzigzag(take_uvarint(&mut rest)?);
            let widths = rest.split_off(..miniblocks)?.iter();
            let widths = widths.flat_map(|width| std::iter::repeat_n(*width, miniblock / size));
            for width in widths.take(wanted - segments.len()) {
                let needed = size.min(len - 1 - segments.len() * size) * usize::from(width);
                if width > 64 || rest.len() < needed.div_ceil(8) {
                    return None;
                }
                let offset = offset_of(rest)?;
                let mut segment = Segment { first, min_delta, offset, width, may_fall: false };
                if (segments.len() + 1) * size > unread {
                    (first, segment.may_fall) = segment.survey(&packed, decoded);
                }
                segments.push(segment);
                rest = rest.get(size / 8 * usize::from(width)..).unwrap_or_default();
            }
        }
        // For a last integer that starts a segment.
        let offset = offset_of(rest)?;
        segments.push(Segment { first, min_delta: 0, offset, width: 0, may_fall: false });
        Some(Self { packed, segments, shift: size.ilog2(), skipped: 0, len })
    }

    /// Adds the same number to all integers, so that the one at `position` becomes `integer`.
    pub(super) fn anchor(&mut self, position: usize, integer: i64) {
        let difference = integer.wrapping_sub(self.cursor().get(position));
        self.segments.iter_mut().for_each(|it| it.first = it.first.wrapping_add(difference));
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn memory_bytes(&self) -> usize {
        self.packed.len() + self.segments.len() * size_of::<Segment>()
    }

    /// A copy of some integers.
    pub(super) fn slice(&self, positions: Range<usize>) -> Self {
        let segments = &self.segments[self.segments_of(&positions)];
        let (Some(first), Some(last)) = (segments.first(), segments.last()) else {
            return Self::default();
        };
        let end = last.offset as usize + (usize::from(last.width) << self.shift) / 8 + PADDING;
        let moved = |it: &Segment| Segment { offset: it.offset - first.offset, ..*it };
        Self {
            packed: self.packed[first.offset as usize..end].to_vec(),
            segments: segments.iter().map(moved).collect(),
            shift: self.shift,
            skipped: (self.skipped + positions.start) % (1 << self.shift),
            len: positions.len(),
        }
    }

    pub(super) const fn cursor(&self) -> DeltaCursor<'_> {
        DeltaCursor { list: self, segment: usize::MAX, decoded: [0; SEGMENT_MAX] }
    }

    pub(super) fn append_to(&self, positions: Range<usize>, integers: &mut Vec<i64>) {
        integers.reserve(positions.len());
        self.cursor().visit(positions, |decoded| integers.extend_from_slice(decoded));
    }

    /// Appends the values that the integers at `positions` stand for. Many series rarely change, and a constant segment
    /// is converted only once.
    pub(super) fn append_values(
        &self,
        positions: Range<usize>,
        scale: Scale,
        values: &mut Vec<f64>,
    ) {
        let mut cursor = self.cursor();
        for segment in self.segments_of(&positions) {
            let Range { start, end } = self.positions_of(segment);
            let wanted = start.max(positions.start)..end.min(positions.end);
            if let Segment { first, min_delta: 0, width: 0, .. } = self.segments[segment] {
                values.resize(values.len() + wanted.len(), scale.value(first));
            } else {
                scale.join(&cursor.rest_of_segment(wanted.start)[..wanted.len()], values);
            }
        }
    }

    /// Ascending ranges within `positions`. If an integer is less than the one before, exactly one range has both.
    pub(super) fn falls(&self, positions: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        let falling = self.segments_of(&positions).filter(|at| self.segments[*at].may_fall);
        falling.map(move |segment| {
            let Range { start, end } = self.positions_of(segment);
            start.max(positions.start)..(end + 1).min(positions.end)
        })
    }

    const fn segment_of(&self, position: usize) -> usize {
        (self.skipped + position) >> self.shift
    }

    fn segments_of(&self, positions: &Range<usize>) -> Range<usize> {
        if positions.is_empty() {
            return 0..0;
        }
        self.segment_of(positions.start)..self.segment_of(positions.end - 1) + 1
    }

    fn positions_of(&self, segment: usize) -> Range<usize> {
        let start = |segment: usize| (segment << self.shift).saturating_sub(self.skipped);
        start(segment)..start(segment + 1).min(self.len)
    }
}

impl DeltaCursor<'_> {
    #[inline]
    pub(super) fn get(&mut self, position: usize) -> i64 {
        self.rest_of_segment(position)[0]
    }

    /// Passes the integers at `positions` to `take`, some at a time.
    #[inline]
    pub(super) fn visit(&mut self, mut positions: Range<usize>, mut take: impl FnMut(&[i64])) {
        while !positions.is_empty() {
            let decoded = self.rest_of_segment(positions.start);
            let count = decoded.len().min(positions.len());
            take(&decoded[..count]);
            positions.start += count;
        }
    }

    /// The number of integers up to and including `limit`, in an ascending list from [`Deltas::slice`].
    pub(super) fn count_until(&mut self, limit: i64) -> usize {
        // The first segment may start in another list.
        let Some(later) = self.list.segments.get(1..) else { return 0 };
        // Limits usually ascend, and are a few segments apart.
        let is_reached = |it: &Segment| it.first <= limit;
        let near = self.segment.saturating_sub(1);
        let segment = match later.get(near..).and_then(<[_]>::first_chunk::<6>) {
            Some(few @ [first, .., last]) if is_reached(first) && !is_reached(last) => {
                near + few.iter().filter(|it| is_reached(it)).count()
            }
            _ => later.partition_point(is_reached),
        };
        let positions = self.list.positions_of(segment);
        let decoded = &self.rest_of_segment(positions.start)[..positions.len()];
        positions.start + decoded.partition_point(|integer| *integer <= limit)
    }

    #[inline]
    fn rest_of_segment(&mut self, position: usize) -> &[i64] {
        let list = self.list;
        let (segment, size) = (list.segment_of(position), 1 << list.shift);
        if segment != self.segment {
            list.segments[segment].decode(&list.packed, &mut self.decoded[..size]);
            self.segment = segment;
        }
        &self.decoded[(list.skipped + position) & (size - 1)..size]
    }
}

impl Segment {
    /// The first integer of the next segment, and [`Self::may_fall`]. `scratch` has the length of a segment.
    fn survey(&self, packed: &[u8], scratch: &mut [i64]) -> (i64, bool) {
        let has_negative_delta = self.min_delta < 0;
        if self.width <= SUMMED_WIDTH_MAX {
            let line = self.min_delta.wrapping_mul(scratch.len() as i64);
            let rise = line.wrapping_add(self.sum(packed, scratch.len()));
            return (self.first.wrapping_add(rise), has_negative_delta);
        }
        let next = self.decode(packed, scratch);
        (next, has_negative_delta && (next < scratch[scratch.len() - 1] || !scratch.is_sorted()))
    }

    /// The sum of `count` packed differences of at most [`SUMMED_WIDTH_MAX`] bits, without unpacking them.
    fn sum(&self, packed: &[u8], count: usize) -> i64 {
        let width = usize::from(self.width);
        if width == 0 {
            return 0;
        }
        let (one, two) = ((1_u64 << width) - 1, (1_u64 << (2 * width)) - 1);
        let first_and_third = one | (one << (2 * width));
        let sum_of_four = |word: u64| {
            let pairs = (word & first_and_third).wrapping_add((word >> width) & first_and_third);
            (pairs & two).wrapping_add(pairs >> (2 * width))
        };
        let (mut rest, mut sum) = (&packed[self.offset as usize..], 0_u64);
        for _ in 0..count / 8 {
            let word = |at: usize| rest[at..].first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
            let (low, high) = (word(0), word(width / 2) >> (width % 2 * 4));
            sum = sum.wrapping_add(sum_of_four(low)).wrapping_add(sum_of_four(high));
            rest = &rest[width..];
        }
        sum.cast_signed()
    }

    /// Fills `integers`, and returns the one after them.
    fn decode(&self, packed: &[u8], integers: &mut [i64]) -> i64 {
        let packed = &packed[self.offset as usize..];
        macro_rules! by_width {
            ($($width:literal)*) => {
                match self.width {
                    $($width => self.unpack($width, packed, integers),)*
                    width => self.unpack(usize::from(width), packed, integers),
                }
            };
        }
        by_width!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32)
    }

    #[inline(always)] // With a constant width, all offsets and shifts are constants.
    fn unpack(&self, width: usize, mut packed: &[u8], integers: &mut [i64]) -> i64 {
        let mask = if width == 0 { 0 } else { u64::MAX >> (64 - width) };
        // With one sum, each integer would wait for two additions.
        let (mut line, mut above) = (self.first, 0_i64);
        for eight in integers.as_chunks_mut::<8>().0 {
            let bytes = &packed[..width + PADDING];
            let word =
                |at: usize| bytes[at..].first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
            for (i, integer) in eight.iter_mut().enumerate() {
                let (byte, bit) = (i * width / 8, i * width % 8);
                let high = if bit + width > 64 { word(byte + 8) << (64 - bit) } else { 0 };
                let delta = ((word(byte) >> bit | high) & mask).cast_signed();
                *integer = line.wrapping_add(above);
                (line, above) = (line.wrapping_add(self.min_delta), above.wrapping_add(delta));
            }
            packed = &packed[width..];
        }
        line.wrapping_add(above)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn a_survey_ends_where_decoding_does(
            width in 0..20_u8,
            min_delta in -9..9_i64,
            packed in prop::collection::vec(any::<u8>(), 200),
        ) {
            let segment = Segment { first: 7, min_delta, offset: 3, width, may_fall: false };
            let mut integers = [0; SEGMENT_MAX];
            let (next, may_fall) = segment.survey(&packed, &mut integers);
            prop_assert_eq!(next, segment.decode(&packed, &mut integers));
            prop_assert_eq!(may_fall || integers.is_sorted(), true);
        }

        #[test]
        fn segments_without_bits_have_the_values_of_a_line(
            slope in -2..3_i64,
            start in 0..129_usize,
            end in 0..130_usize,
        ) {
            let zigzag = u8::try_from((slope << 1) ^ (slope >> 63)).unwrap();
            let list = Deltas::parse(&[128, 1, 4, 129, 1, 9, zigzag, 0, 0, 0, 0], 0, 129).unwrap();
            let (scale, end) = (Scale { mul: 3, div: 10.0 }, end.max(start));
            let line = (start..end).map(|at| scale.value(-5 + slope * at as i64));
            let (expected, mut values, mut sliced) = (line.collect::<Vec<_>>(), vec![], vec![]);
            list.append_values(start..end, scale, &mut values);
            list.slice(start..end).append_values(0..end - start, scale, &mut sliced);
            prop_assert_eq!((&values, &sliced), (&expected, &expected));
            prop_assert_eq!(list.falls(0..129).count(), if slope < 0 { 4 } else { 0 });
        }

        #[test]
        fn any_bytes_are_rejected_or_can_be_read(
            widths in prop::array::uniform4(0..70_u8),
            packed in prop::collection::vec(any::<u8>(), 0..900),
            len in 1..128_usize,
        ) {
            let page = [&[128, 1, 4, 127, 9, 3], &widths[..], &packed].concat();
            if let Some(list) = Deltas::parse(&page, 0, len) {
                let (mut all, mut tail) = (vec![], vec![]);
                list.append_to(0..len, &mut all);
                list.slice(len / 2..len).append_to(0..len - len / 2, &mut tail);
                prop_assert_eq!((all[0], &all[len / 2..]), (-5, &tail[..]));

                let mut anchored = Deltas::parse(&page, len / 2, len).unwrap();
                anchored.anchor(len / 2, tail[0]);
                all.clear();
                anchored.append_to(len / 2..len, &mut all);
                prop_assert_eq!(all, tail);
            }
        }
    }
}
