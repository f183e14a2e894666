//! Layouts, and rows of numbers as differences to the row before.

use super::increases::{Increases, ROUND, SHORT_ROW_BYTES};
use super::{BUCKETS_MAX, Numbers};
use crate::codec::FieldReader;
use crate::histogram::{BucketSpan, Histogram, Side};
use crate::varint::{put_uvarint, put_varint, unzigzag, varint_of_word, zigzag};

/// Every integer up to this one is a float.
const WHOLE_MAX: u64 = 1 << 53;

/// For each one-byte token of a whole row: what it adds to the current number, and how many numbers it covers. Runs and
/// differences alternate unpredictably, so a table is faster than a branch.
static SHORT_TOKENS: [(f64, usize); 0x80] = {
    let (mut table, mut token) = ([(0.0, 0); 0x80], 0_usize);
    while token < 0x80 {
        let difference = to_float(unzigzag(token as u64 >> 1));
        table[token] = if token & 1 == 1 { (0.0, token / 2 + 1) } else { (difference, 1) };
        token += 1;
    }
    table
};

impl FieldReader<'_> {
    fn side(&mut self, side: &mut Side) -> Option<()> {
        // A span takes two bytes at least.
        let n_spans = self.length(self.left() / 2).ok()?;
        side.spans.clear();
        side.spans.reserve(n_spans);
        let mut buckets = 0;
        for _ in 0..n_spans {
            let offset = self.varint32().ok()?;
            let length = self.length(BUCKETS_MAX / 2 - buckets).ok()?;
            buckets += length;
            side.spans.push(BucketSpan { offset, length: u32::try_from(length).ok()? });
        }
        reset_counts(&mut side.counts, buckets);
        Some(())
    }

    /// The counterpart of [`put_layout`]: gives `histogram` the layout, with counts of 0.
    pub(super) fn layout(&mut self, histogram: &mut Histogram) -> Option<()> {
        histogram.schema = self.varint32().ok()?;
        histogram.zero_threshold = f64::from_le_bytes(self.take().ok()?);
        (histogram.count, histogram.zero_count) = (0.0, 0.0);
        self.side(&mut histogram.positive)?;
        self.side(&mut histogram.negative)?;
        let n_bounds = self.length(self.left() / 8).ok()?;
        let bounds = self.bytes(n_bounds * 8).ok()?.as_chunks::<8>().0;
        histogram.set_custom_bounds(bounds.iter().map(|bound| f64::from_le_bytes(*bound)));
        Some(())
    }

    /// As [`FieldReader::uvarint`], but faster for the many bytes of timestamps and floats.
    #[inline]
    pub(super) fn long_uvarint(&mut self) -> Option<u64> {
        if let Some((word, [ninth, rest @ ..])) = self.0.split_first_chunk()
            && word[0] >= 0x80
        {
            let word = u64::from_le_bytes(*word);
            if let Some((value, len)) = varint_of_word(word) {
                self.0 = &self.0[len..];
                return Some(value);
            }
            if *ninth < 0x80 {
                self.0 = rest;
                return Some(varint_of_word(word & (u64::MAX >> 1))?.0 | (u64::from(*ninth) << 56));
            }
        }
        self.uvarint().ok()
    }

    /// The counterpart of [`put_xor`].
    #[inline]
    pub(super) fn xor(&mut self, before: f64) -> Option<f64> {
        match self.u8().ok()? {
            trailing @ 0..64 => {
                let changed = self.long_uvarint()?;
                Some(f64::from_bits(before.to_bits() ^ (changed << trailing)))
            }
            64 => Some(before),
            _ => None,
        }
    }

    /// The counterpart of [`put_numbers`]: changes the numbers of `histogram` into those of the next sample.
    pub(super) fn numbers(
        &mut self,
        histogram: &mut Histogram,
        was_whole: bool,
        numbers: Numbers,
    ) -> Option<()> {
        let Histogram { count, zero_count, positive, negative, .. } = histogram;
        let mut totals = [*count, *zero_count];
        let parts = [&mut totals[..], &mut positive.counts[..], &mut negative.counts[..]];
        self.row(parts, was_whole, numbers)?;
        [*count, *zero_count] = totals;
        Some(())
    }

    /// As [`FieldReader::numbers`], for a row that consists of `parts`.
    #[inline]
    pub(super) fn row<const N: usize>(
        &mut self,
        parts: [&mut [f64]; N],
        was_whole: bool,
        numbers: Numbers,
    ) -> Option<()> {
        let mut at = 0;
        for part in parts {
            if numbers == Numbers::Whole && !was_whole {
                part.iter_mut().for_each(|number| *number = to_float(whole(*number).unwrap_or(0)));
            }
            let end = match numbers {
                Numbers::Whole => self.differences(part, at)?,
                Numbers::Floats => self.xors(part, at)?,
            };
            // A run can continue in the next part.
            at = end - part.len();
        }
        (at == 0).then_some(())
    }

    /// Applies tokens to whole numbers from position `at` on. Returns the position after the last token.
    #[inline(never)]
    fn differences(&mut self, part: &mut [f64], mut at: usize) -> Option<usize> {
        // A local copy stays in registers.
        let mut reader = self.clone();
        while let Some(number) = part.get_mut(at) {
            let (first, rest) = reader.0.split_first()?;
            if let Some((difference, covered)) = SHORT_TOKENS.get(usize::from(*first)) {
                *number += difference;
                (reader.0, at) = (rest, at.wrapping_add(*covered));
                continue;
            }
            // Increases of two and three bytes, without the loop of a varint.
            let bits = |byte: &u8, shift: u32| (i32::from(byte & 0x7f) << shift) >> 2;
            let short = match rest {
                _ if first & 3 != 0 => None,
                [a @ 0..0x80, rest @ ..] => Some((bits(a, 7), rest)),
                [a, b @ 0..0x80, rest @ ..] => Some((bits(a, 7) | bits(b, 14), rest)),
                _ => None,
            };
            if let Some((high, rest)) = short {
                *number += f64::from(bits(first, 0) | high);
                (reader.0, at) = (rest, at + 1);
                continue;
            }
            let token = reader.uvarint().ok()?;
            if token & 1 == 1 {
                at += run_length(token)?;
                continue;
            }
            let difference = unzigzag(token >> 1);
            *number = match difference.unsigned_abs() <= WHOLE_MAX {
                true => *number + to_float(difference),
                false => to_float(whole(*number).unwrap_or(0).wrapping_add(difference)),
            };
            at += 1;
        }
        *self = reader;
        Some(at)
    }

    /// As [`FieldReader::differences`], for any floats.
    fn xors(&mut self, part: &mut [f64], mut at: usize) -> Option<usize> {
        while let Some(number) = part.get_mut(at) {
            let token = self.uvarint().ok()?;
            if token & 1 == 1 {
                at += run_length(token)?;
                continue;
            }
            let trailing = u32::try_from(token >> 1).ok()?;
            let changed = self.uvarint().ok()?.checked_shl(trailing)?;
            *number = f64::from_bits(number.to_bits() ^ changed);
            at += 1;
        }
        Some(at)
    }
}

/// The numbers that the tokens of a whole row cover, without decoding them. `None` if a token is truncated, or if the row,
/// a run or a difference is unusually long.
pub(super) fn covered_numbers(tokens: &[u8]) -> Option<usize> {
    let covered = |first: u8| ((first >> 1) & (first & 1).wrapping_neg()).wrapping_add(1);
    let (first, rest) = tokens.split_first().filter(|_| tokens.len() <= SHORT_ROW_BYTES)?;
    let (mut numbers, mut long_runs) = (u16::from(covered(*first)), first & (first << 7));
    // No loop has an early exit, so that they are vectorized.
    for (previous, byte) in tokens.iter().zip(rest) {
        let is_first = u8::from(*previous < 0x80).wrapping_neg();
        numbers = numbers.wrapping_add(u16::from(covered(*byte) & is_first));
        long_runs |= byte & (byte << 7) & is_first;
    }
    // A token that is too long contains an aligned word without a last byte.
    let words = tokens.as_chunks::<4>().0.iter().map(|word| u32::from_le_bytes(*word));
    let is_long = words.fold(false, |is_long, word| is_long | (!word & 0x8080_8080 == 0));
    (long_runs == 0 && !is_long && *tokens.last()? < 0x80).then_some(usize::from(numbers))
}

/// The numbers that an odd token covers; `None` if no row has that many.
fn run_length(token: u64) -> Option<usize> {
    usize::try_from(token / 2 + 1).ok().filter(|run| *run <= 2 + BUCKETS_MAX)
}

/// Replaces `counts` with `buckets` zeros. The buffer grows by no more than that, since each series of a head has one.
#[inline]
pub(super) fn reset_counts(counts: &mut Vec<f64>, buckets: usize) {
    counts.clear();
    counts.reserve_exact(buckets);
    counts.resize(buckets, 0.0);
}

/// A layout: schema, zero threshold, spans of both sides, custom bounds.
pub(super) fn put_layout(out: &mut Vec<u8>, histogram: &Histogram) {
    put_varint(out, i64::from(histogram.schema));
    out.extend_from_slice(&histogram.zero_threshold.to_le_bytes());
    for side in [&histogram.positive, &histogram.negative] {
        put_uvarint(out, side.spans.len() as u64);
        for span in &side.spans {
            put_varint(out, i64::from(span.offset));
            put_uvarint(out, u64::from(span.length));
        }
    }
    put_uvarint(out, histogram.custom_bounds.len() as u64);
    histogram.custom_bounds.iter().for_each(|bound| out.extend_from_slice(&bound.to_le_bytes()));
}

/// One float: the trailing zeros of the xor, then its other bits; 64 alone if nothing changed.
pub(super) fn put_xor(out: &mut Vec<u8>, before: f64, value: f64) {
    let changed = before.to_bits() ^ value.to_bits();
    out.push(changed.trailing_zeros().to_le_bytes()[0]);
    if changed != 0 {
        put_long_uvarint(out, changed >> changed.trailing_zeros());
    }
}

/// Writes the count, the zero count and the buckets of `histogram` as differences to those of `before`, and copies them
/// there. Both have the same layout. Returns the encoding that was used.
pub(super) fn put_numbers(
    out: &mut Vec<u8>,
    before: &mut Histogram,
    was_whole: bool,
    histogram: &Histogram,
) -> Numbers {
    let totals = [[before.count, before.zero_count], [histogram.count, histogram.zero_count]];
    let row = [
        (&totals[0][..], &totals[1][..]),
        (&before.positive.counts[..], &histogram.positive.counts[..]),
        (&before.negative.counts[..], &histogram.negative.counts[..]),
    ];
    let is_whole = row.iter().all(|(_, numbers)| are_whole(numbers));
    if !(is_whole && was_whole && put_increases(out, &row).is_some()) {
        put_changes(out, &row, is_whole);
    }
    [before.count, before.zero_count] = totals[1];
    before.positive.counts.copy_from_slice(&histogram.positive.counts);
    before.negative.counts.copy_from_slice(&histogram.negative.counts);
    if is_whole { Numbers::Whole } else { Numbers::Floats }
}

/// The previous and the new numbers of a sample: count and zero count, positive buckets, and negative buckets.
type Row<'a> = [(&'a [f64], &'a [f64]); 3];

fn put_changes(out: &mut Vec<u8>, row: &Row<'_>, is_whole: bool) {
    let mut unchanged = 0;
    for (before, numbers) in row {
        for (before, number) in before.iter().zip(*numbers) {
            let changed = before.to_bits() ^ number.to_bits();
            if changed == 0 {
                unchanged += 1;
                continue;
            }
            put_run(out, unchanged);
            unchanged = 0;
            if is_whole {
                let difference = whole(*number).unwrap_or(0) - whole(*before).unwrap_or(0);
                put_uvarint(out, zigzag(difference) << 1);
            } else {
                put_uvarint(out, u64::from(changed.trailing_zeros()) << 1);
                put_uvarint(out, changed >> changed.trailing_zeros());
            }
        }
    }
    put_run(out, unchanged);
}

/// A faster [`put_changes`] for counters, whose previous and new numbers are whole. Writes nothing and returns `None` if a
/// number has decreased, or the row is too long.
#[inline(never)]
fn put_increases(out: &mut Vec<u8>, row: &Row<'_>) -> Option<()> {
    let mut tokens = [0; SHORT_ROW_BYTES];
    let mut increases = Increases::new(&mut tokens);
    for (before, numbers) in row {
        for (before, number) in before.iter().zip(*numbers) {
            increases.push_change(*before, *number)?;
        }
    }
    out.extend_from_slice(increases.tokens());
    Some(())
}

/// As [`put_uvarint`], but faster for the many bytes of timestamps and floats.
#[inline]
pub(super) fn put_long_uvarint(out: &mut Vec<u8>, value: u64) {
    const CONTINUES: u64 = 0x8080_8080_8080_8080;
    if value < 0x80 {
        return put_uvarint(out, value);
    }
    // The inverse of `varint_of_word`.
    let x = (value & 0x0fff_ffff) | ((value << 4) & 0x0fff_ffff_0000_0000);
    let x = (x & 0x0000_3fff_0000_3fff) | ((x << 2) & 0x3fff_0000_3fff_0000);
    let x = (x & 0x007f_007f_007f_007f) | ((x << 1) & 0x7f00_7f00_7f00_7f00);
    if value >> 56 != 0 {
        out.extend_from_slice(&(x | CONTINUES).to_le_bytes());
        return put_uvarint(out, value >> 56);
    }
    let last = x.ilog2() / 8;
    let end = out.len() + 1 + last as usize;
    out.extend_from_slice(&(x | (CONTINUES & !(u64::MAX << (8 * last)))).to_le_bytes());
    out.truncate(end);
}

fn are_whole(numbers: &[f64]) -> bool {
    let faults = numbers.iter().fold(0, |faults, number| {
        let rounded = number + ROUND;
        let is_out_of_range = (rounded.to_bits() ^ ROUND.to_bits()) >> 52;
        faults | is_out_of_range | ((rounded - ROUND).to_bits() ^ number.to_bits())
    });
    faults == 0 || numbers.iter().all(|number| whole(*number).is_some())
}

#[inline]
fn put_run(out: &mut Vec<u8>, unchanged: u64) {
    if let Some(run) = unchanged.checked_sub(1) {
        put_uvarint(out, run << 1 | 1);
    }
}

/// The integer that `number` is, bit for bit, up to 2^53.
fn whole(number: f64) -> Option<i64> {
    const MOST: f64 = 9_007_199_254_740_992.0;
    if number.abs() <= MOST {
        #[expect(clippy::cast_possible_truncation, reason = "at most 2^53")]
        let integer = number as i64;
        return (to_float(integer).to_bits() == number.to_bits()).then_some(integer);
    }
    None
}

#[expect(clippy::cast_precision_loss, reason = "the writer takes only integers up to 2^53")]
const fn to_float(integer: i64) -> f64 {
    integer as f64
}
