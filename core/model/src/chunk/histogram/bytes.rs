//! Layouts, and rows of numbers as differences to the row before.

use super::{BUCKETS_MAX, Numbers};
use crate::codec::FieldReader;
use crate::histogram::{BucketSpan, Histogram, Side};
use crate::varint::{put_uvarint, put_varint, unzigzag, zigzag};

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

    /// The counterpart of [`put_xor`].
    pub(super) fn xor(&mut self, before: f64) -> Option<f64> {
        match self.u8().ok()? {
            trailing @ 0..64 => {
                let changed = self.uvarint().ok()?;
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
        let (mut totals, mut at) = ([*count, *zero_count], 0);
        for part in [&mut totals[..], &mut positive.counts[..], &mut negative.counts[..]] {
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
        [*count, *zero_count] = totals;
        (at == 0).then_some(())
    }

    /// Applies tokens to whole numbers from position `at` on. Returns the position after the last token.
    #[inline]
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
        put_uvarint(out, changed >> changed.trailing_zeros());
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
    let totals = [histogram.count, histogram.zero_count];
    let row = [&totals[..], &histogram.positive.counts[..], &histogram.negative.counts[..]];
    if row.into_iter().all(are_whole) {
        put_row(out, before, row, |out, before, number| {
            put_uvarint(out, zigzag(difference(before, was_whole, number)) << 1);
        });
        return Numbers::Whole;
    }
    put_row(out, before, row, |out, before, number| {
        let changed = before.to_bits() ^ number.to_bits();
        put_uvarint(out, u64::from(changed.trailing_zeros()) << 1);
        put_uvarint(out, changed >> changed.trailing_zeros());
    });
    Numbers::Floats
}

/// Writes runs of unchanged numbers, and calls `put_change` with the previous and the new value of each other one.
#[inline]
fn put_row(
    out: &mut Vec<u8>,
    before: &mut Histogram,
    row: [&[f64]; 3],
    put_change: impl Fn(&mut Vec<u8>, f64, f64),
) {
    let Histogram { count, zero_count, positive, negative, .. } = before;
    let (mut totals, mut unchanged) = ([*count, *zero_count], 0);
    let parts = [&mut totals[..], &mut positive.counts[..], &mut negative.counts[..]];
    for (before, part) in parts.into_iter().zip(row) {
        for (before, number) in before.iter_mut().zip(part) {
            if before.to_bits() == number.to_bits() {
                unchanged += 1;
                continue;
            }
            put_run(out, unchanged);
            unchanged = 0;
            put_change(out, *before, *number);
            *before = *number;
        }
    }
    put_run(out, unchanged);
    [*count, *zero_count] = totals;
}

/// The difference between a whole number and the previous one, which counts as 0 unless it is whole.
#[inline]
fn difference(before: f64, was_whole: bool, number: f64) -> i64 {
    #[expect(clippy::cast_possible_truncation, reason = "used only where it is exact")]
    let difference = (number - before) as i64;
    if was_whole && difference.unsigned_abs() < WHOLE_MAX {
        return difference;
    }
    whole(number).unwrap_or(0) - whole(before).unwrap_or(0)
}

fn are_whole(numbers: &[f64]) -> bool {
    /// Adding 2^52 rounds a smaller count to an integer. Unlike a cast, this can be vectorized.
    const ROUND: f64 = 4_503_599_627_370_496.0;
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
