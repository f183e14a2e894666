//! Bit packing: numbers of equal width, least significant bit first.
//!
//! Eight numbers of `W` bits fill exactly `W` bytes. Each width has its own loop over such units, in which all shifts
//! and offsets are constants, and nothing branches.

use std::hint::select_unpredictable;

use super::group::Line;

/// A number of up to this width lies within eight bytes, wherever it starts. Wider ones take all 64 bits.
const UNALIGNED_WIDTH_MAX: u8 = 56;

/// Calls `$function::<W>` for a valid width other than 0.
macro_rules! for_width {
    ($width:expr, $function:ident $arguments:tt) => {
        for_width!($width, $function $arguments,
            1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28
            29 30 31 32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48 49 50 51 52 53 54 55 56)
    };
    ($width:expr, $function:ident $arguments:tt, $($each:literal)*) => {
        match $width {
            $($each => $function::<$each> $arguments,)*
            _ => $function::<64> $arguments,
        }
    };
}

/// The number of significant bits.
#[inline]
pub(super) const fn bit_length(number: u64) -> u8 {
    (u64::BITS - number.leading_zeros()).to_le_bytes()[0]
}

/// The minimum and the maximum. With `min` and `max`, the compiler emits branches, which noise makes unpredictable.
pub(super) fn extremes(numbers: &[i64]) -> (i64, i64) {
    numbers.iter().fold((i64::MAX, i64::MIN), |(min, max), &it| {
        (select_unpredictable(it < min, it, min), select_unpredictable(it > max, it, max))
    })
}

/// The smallest valid width of at least `bits`.
#[inline]
pub(super) const fn valid_width(bits: u8) -> u8 {
    if bits > UNALIGNED_WIDTH_MAX { 64 } else { bits }
}

/// The size of `count` packed numbers.
#[inline]
pub(super) const fn packed_bytes(count: usize, width: u8) -> usize {
    count.wrapping_mul(width as usize).div_ceil(8)
}

/// Appends the low `width` bits of each number.
pub(super) fn pack(numbers: &[i64], width: u8, out: &mut Vec<u8>) {
    if width == 0 {
        return;
    }
    let end = out.len() + packed_bytes(numbers.len(), width);
    let mut put = |units: &[[i64; 8]]| for_width!(width, pack_units(units, out));
    let (units, rest) = numbers.as_chunks();
    put(units);
    if !rest.is_empty() {
        put(&[std::array::from_fn(|i| rest.get(i).copied().unwrap_or(0))]);
    }
    out.truncate(end);
}

#[inline(never)]
fn pack_units<const W: usize>(units: &[[i64; 8]], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + units.len() * W, 0);
    for (unit, bytes) in units.iter().zip(out[start..].as_chunks_mut::<W>().0) {
        let mut words = [0_u64; 8];
        for (i, number) in unit.iter().enumerate() {
            let number = number.cast_unsigned() & u64::MAX >> (64 - W);
            let (word, shift) = (i * W / 64, i * W % 64);
            words[word] |= number << shift;
            if shift + W > 64 {
                words[word + 1] |= number >> (64 - shift);
            }
        }
        for (bytes, word) in bytes.chunks_mut(8).zip(words) {
            bytes.copy_from_slice(&word.to_le_bytes()[..bytes.len()]);
        }
    }
}

/// Fills `out` with `line` plus the first numbers in `bytes`, or plus their running sum. `bytes` must hold that many.
#[inline]
pub(super) fn unpack(bytes: &[u8], width: u8, line: Line, accumulates: bool, out: &mut [i64]) {
    if width == 0 {
        let mut next = line.intercept;
        for number in out {
            (*number, next) = (next, next.wrapping_add(line.slope));
        }
        return;
    }
    let (units, rest) = out.as_chunks_mut();
    let mut sum = for_width!(width, unpack_width(bytes, line, accumulates, units));
    for (number, index) in rest.iter_mut().zip(units.len() * 8..) {
        sum = get(bytes, width, index).wrapping_add(if accumulates { sum } else { 0 });
        *number = line.at(index).wrapping_add(sum);
    }
}

#[inline(never)]
fn unpack_width<const W: usize>(
    bytes: &[u8],
    line: Line,
    accumulates: bool,
    units: &mut [[i64; 8]],
) -> i64 {
    if accumulates {
        unpack_units::<W, true>(bytes, line, units)
    } else {
        unpack_units::<W, false>(bytes, line, units)
    }
}

/// Returns the running sum. It is kept apart from the line, so that each number waits for only one addition.
#[inline]
fn unpack_units<const W: usize, const ACCUMULATES: bool>(
    bytes: &[u8],
    line: Line,
    units: &mut [[i64; 8]],
) -> i64 {
    let (mut sum, mut predicted) = (0_i64, line.intercept);
    for (bytes, unit) in bytes.as_chunks::<W>().0.iter().zip(units) {
        for (i, number) in unit.iter_mut().enumerate() {
            // The last loads of a unit start early, so that they end within it.
            let size = W.min(8);
            let start = (i * W / 8).min(W - size);
            let mut word = [0; 8];
            word[..size].copy_from_slice(&bytes[start..start + size]);
            let shifted = u64::from_le_bytes(word) >> (i * W - start * 8);
            let unpacked = (shifted & u64::MAX >> (64 - W)).cast_signed();
            sum = if ACCUMULATES { sum.wrapping_add(unpacked) } else { unpacked };
            *number = predicted.wrapping_add(sum);
            predicted = predicted.wrapping_add(line.slope);
        }
    }
    sum
}

/// The number at `index`. Missing bytes count as zeros.
#[inline]
pub(super) fn get(bytes: &[u8], width: u8, index: usize) -> i64 {
    let bit = index.wrapping_mul(usize::from(width));
    let word = first_word(bytes.get(bit / 8..).unwrap_or_default());
    (word >> (bit % 8) & !u64::MAX.unbounded_shl(u32::from(width))).cast_signed()
}

/// The first eight bytes, little endian. Missing bytes count as zeros.
#[inline]
pub(super) fn first_word(bytes: &[u8]) -> u64 {
    match bytes.first_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}
