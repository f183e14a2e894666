//! Sequences of integers: `first + divisor · offset`, with the offsets in [groups](group).
//!
//! All arithmetic wraps, so every sequence of `i64` has an encoding, and no bytes cause an overflow.

mod group;
mod packing;
mod plan;

use std::ops::Range;

use super::scale::common_divisor;
use crate::codec::FieldReader;
use group::{GROUP_SAMPLES, Group, Line};
use plan::Planner;

/// Turns offsets into integers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Basis {
    pub(super) first: i64,
    /// The greatest common divisor of all differences. If it is 0, the integers are equal, and there are no groups.
    pub(super) divisor: i64,
}

impl Basis {
    /// Replaces the integers, of which there is at least one, by their offsets.
    pub(super) fn extract(integers: &mut [i64]) -> Self {
        let (first, mut used_bits) = (integers[0], 0);
        for integer in &mut *integers {
            *integer = integer.wrapping_sub(first);
            used_bits |= *integer;
        }
        if used_bits == 0 {
            return Self { first, divisor: 0 };
        }
        let (shift, odd) = (used_bits.trailing_zeros(), odd_divisor(integers));
        if odd > 1 {
            let inverse = modular_inverse(odd);
            integers.iter_mut().for_each(|it| *it = (*it >> shift).wrapping_mul(inverse));
        } else if shift > 0 {
            integers.iter_mut().for_each(|it| *it >>= shift);
        }
        Self { first, divisor: odd << shift }
    }

    #[inline]
    pub(super) const fn integer(self, offset: i64) -> i64 {
        self.first.wrapping_add(self.divisor.wrapping_mul(offset))
    }

    /// Appends what `convert` makes of the integer of each offset.
    #[inline]
    pub(super) fn extend<T>(self, offsets: &[i64], out: &mut Vec<T>, convert: impl Fn(i64) -> T) {
        // SSE2 has no 64-bit multiplication.
        if self.divisor.cast_unsigned().is_power_of_two() {
            let shift = self.divisor.trailing_zeros();
            out.extend(offsets.iter().map(move |it| convert(self.first.wrapping_add(it << shift))));
        } else {
            out.extend(offsets.iter().map(move |it| convert(self.integer(*it))));
        }
    }
}

/// The greatest odd number that divides all numbers.
fn odd_divisor(numbers: &[i64]) -> i64 {
    let (mut divisor, mut inverse, mut quotient_max) = (0, 1, 0);
    for number in numbers.iter().map(|number| number.unsigned_abs()) {
        // The product is the quotient if there is no remainder, and otherwise larger than any quotient.
        if number.wrapping_mul(inverse) > quotient_max {
            divisor = common_divisor(divisor, (number >> number.trailing_zeros()).cast_signed());
            if divisor == 1 {
                break;
            }
            inverse = modular_inverse(divisor).cast_unsigned();
            quotient_max = u64::MAX / divisor.cast_unsigned();
        }
    }
    divisor
}

/// The inverse of an odd number modulo 2^64. Each step of Newton's method doubles the correct bits, starting at three.
fn modular_inverse(odd: i64) -> i64 {
    (0..5).fold(odd, |it, _| it.wrapping_mul(2_i64.wrapping_sub(odd.wrapping_mul(it))))
}

/// Appends the groups of the offsets that [`Basis::extract`] has left.
pub(super) fn put_groups(basis: Basis, offsets: &[i64], out: &mut Vec<u8>) {
    if basis.divisor == 0 {
        return;
    }
    let (mut planner, mut expected) = (Planner::new(offsets), Line::default());
    for offsets in offsets.chunks(GROUP_SAMPLES) {
        let (layout, residuals) = planner.plan(offsets);
        group::put(layout, residuals, expected, out);
        expected = layout.line.continued();
    }
}

/// An encoded sequence.
#[derive(Debug, Clone, Copy)]
pub(super) struct Integers<'a> {
    pub(super) basis: Basis,
    pub(super) count: usize,
    pub(super) groups: &'a [u8],
}

impl Integers<'_> {
    /// Passes the offsets at `positions` to `consume`, in order, a group at a time. Of earlier groups, only the headers are
    /// read. The positions must exist.
    pub(super) fn read(
        &self,
        positions: Range<usize>,
        consume: &mut dyn FnMut(&[i64]),
    ) -> Option<()> {
        let (mut groups, mut buffer) = (Groups::new(self), [0; GROUP_SAMPLES]);
        let mut next = positions.start;
        while next < positions.end {
            let start = next - next % GROUP_SAMPLES;
            let needed = next - start..(positions.end - start).min(GROUP_SAMPLES);
            groups.seek(start)?.decode(needed.clone(), &mut buffer);
            consume(&buffer[needed]);
            next = start + GROUP_SAMPLES;
        }
        Some(())
    }

    /// Like [`Self::read`], for single positions in ascending order.
    pub(super) fn read_at(
        &self,
        mut positions: &[u32],
        consume: &mut dyn FnMut(&[i64]),
    ) -> Option<()> {
        let (mut groups, mut buffer) = (Groups::new(self), [0; GROUP_SAMPLES]);
        let mut selected = [0; GROUP_SAMPLES / 4];
        let index = |position: u32| position as usize % GROUP_SAMPLES;
        while let [first, ..] = *positions {
            let start = first as usize - index(first);
            let count = positions.partition_point(|it| (*it as usize) < start + GROUP_SAMPLES);
            let (group, inside) = (groups.seek(start)?, positions.split_off(..count)?);
            let is_direct = group.has_random_access() && count <= selected.len();
            if !is_direct {
                group.decode(index(first)..index(inside[count - 1]) + 1, &mut buffer);
            }
            let get = |index| if is_direct { group.get(index) } else { buffer[index] };
            for batch in inside.chunks(selected.len()) {
                selected.iter_mut().zip(batch).for_each(|(offset, at)| *offset = get(index(*at)));
                consume(&selected[..batch.len()]);
            }
        }
        Some(())
    }
}

/// Reads groups in ascending order.
struct Groups<'a> {
    integers: &'a Integers<'a>,
    reader: FieldReader<'a>,
    /// The first position of the next group.
    next: usize,
    expected: Line,
}

impl<'a> Groups<'a> {
    fn new(integers: &'a Integers<'a>) -> Self {
        Self { integers, reader: FieldReader(integers.groups), next: 0, expected: Line::default() }
    }

    /// The group that starts at position `start`, which is behind those read so far and below the count.
    #[inline]
    fn seek(&mut self, start: usize) -> Option<Group<'a>> {
        if self.integers.basis.divisor == 0 {
            return Some(Group::default());
        }
        loop {
            let count = (self.integers.count - self.next).min(GROUP_SAMPLES);
            let group = Group::parse(&mut self.reader, count, self.expected)?;
            self.expected = group.layout.line.continued();
            self.next += GROUP_SAMPLES;
            if self.next > start {
                return Some(group);
            }
        }
    }
}
