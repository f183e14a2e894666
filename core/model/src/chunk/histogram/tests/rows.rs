//! Rows of numbers under one layout, against an encoder that follows the format's description literally.

use proptest::prelude::{Just, Strategy, any, prop, prop_assert_eq, prop_oneof, proptest};

use super::{Samples, decode_all, pictured};
use crate::chunk::histogram::{HistogramChunk, HistogramReader, flag};
use crate::histogram::{Histogram, Side};
use crate::varint::{put_uvarint, zigzag};

#[expect(clippy::cast_possible_truncation, reason = "the result is compared with the number")]
fn whole(number: f64) -> Option<i64> {
    let integer = number as i64;
    let is_exact = (integer as f64).to_bits() == number.to_bits();
    (is_exact && integer.unsigned_abs() <= 1 << 53).then_some(integer)
}

/// Whether `row` is whole, and its tokens.
fn tokens(before: &[f64], row: &[f64]) -> (bool, Vec<u8>) {
    let is_whole = row.iter().all(|number| whole(*number).is_some());
    let changed = |(before, number): &(f64, f64)| before.to_bits() ^ number.to_bits();
    let pairs: Vec<(f64, f64)> = before.iter().copied().zip(row.iter().copied()).collect();
    let mut out = Vec::new();
    for run in pairs.chunk_by(|a, b| changed(a) == 0 && changed(b) == 0) {
        let ((before, number), changed) = (run[0], changed(&run[0]));
        if changed == 0 {
            put_uvarint(&mut out, 2 * run.len() as u64 - 1);
        } else if is_whole {
            put_uvarint(&mut out, 2 * zigzag(whole(number).unwrap() - whole(before).unwrap_or(0)));
        } else {
            put_uvarint(&mut out, 2 * u64::from(changed.trailing_zeros()));
            put_uvarint(&mut out, changed >> changed.trailing_zeros());
        }
    }
    (is_whole, out)
}

/// Counts whose tokens have any length.
pub(super) fn counts() -> impl Strategy<Value = f64> {
    prop_oneof![
        (0..40_u32).prop_map(f64::from),
        (11..64_u32, any::<u64>()).prop_map(|(shift, bits)| (bits >> shift) as f64),
        (0..53_u32, 0..2_u64).prop_map(|(bit, less)| ((1_u64 << bit) - less) as f64),
    ]
}

/// A position, a factor for the number there, and what is then added to it.
pub(super) fn changes() -> impl Strategy<Value = (prop::sample::Index, f64, f64)> {
    let near_limits = (51..54_u32, -2..3_i64, prop::sample::select(vec![-1, 1_i64]));
    let other = prop_oneof![
        counts(),
        near_limits.prop_map(|(bit, off, sign)| (((1_i64 << bit) + off) * sign) as f64),
        prop::sample::select(vec![-0.0, -1.0, 0.5, 2_251_799_813_685_247.5, f64::NAN]),
    ];
    let at = any::<prop::sample::Index>;
    prop_oneof![4 => (at(), Just(1.0), counts()), 1 => (at(), Just(-0.0), other)]
}

/// Short rows, those whose runs are about to need two bytes, and those beyond the fast paths.
pub(super) fn lengths() -> impl Strategy<Value = usize> {
    prop_oneof![2..8_usize, 62..68_usize, 2..300_usize]
}

pub(super) fn histogram(row: &[f64]) -> Histogram {
    let (positive, negative) = row[2..].split_at((row.len() - 2) * 2 / 3);
    Histogram {
        count: row[0],
        zero_count: row[1],
        positive: Side::consecutive(0, positive.to_vec()),
        negative: Side::consecutive(0, negative.to_vec()),
        ..Histogram::default()
    }
}

proptest! {
    #[test]
    fn rows_have_the_bytes_of_the_format_and_are_read_back(
        len in lengths(),
        steps in prop::collection::vec(
            (prop::option::weighted(0.2, counts()), prop::collection::vec(changes(), 0..5)),
            1..8,
        ),
    ) {
        let (mut chunk, mut row) = (HistogramChunk::default(), vec![0.0; len]);
        let mut samples: Samples = vec![(0, None, Some(histogram(&row)))];
        chunk.append(0, None, Some(&histogram(&row))).unwrap();
        for (added_to_all, changes) in steps {
            let (before, start) = (row.clone(), chunk.bytes().len());
            if let Some(added) = added_to_all {
                row.iter_mut().for_each(|number| *number += added);
            }
            for (at, factor, added) in changes {
                let number = at.get_mut(&mut row);
                *number = *number * factor + added;
            }
            chunk.append(0, None, Some(&histogram(&row))).unwrap();
            samples.push((0, None, Some(histogram(&row))));
            let (is_whole, tokens) = tokens(&before, &row);
            // The flags, then an unchanged timestamp and sum.
            let expected = [vec![if is_whole { flag::WHOLE } else { 0 }, 0, 64], tokens].concat();
            prop_assert_eq!(&chunk.bytes()[start..], &expected[..]);
        }
        prop_assert_eq!(pictured(&decode_all(chunk.bytes()).unwrap()), pictured(&samples));
    }

    #[test]
    fn the_check_fails_exactly_if_decoding_does(
        len in lengths(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), counts()), 0..9),
        damage in prop::collection::vec(
            (any::<prop::sample::Index>(), 0..3_usize, any::<u8>(), prop_oneof![0..2_usize, 0..12_usize]),
            0..3,
        ),
    ) {
        let mut row = vec![0.0; len];
        for (at, count) in changes {
            *at.get_mut(&mut row) = count;
        }
        let mut chunk = HistogramChunk::default();
        chunk.append(0, None, Some(&histogram(&row))).unwrap();
        let mut bytes = chunk.bytes().to_vec();
        for (at, removed, byte, inserted) in damage {
            let at = at.index(bytes.len() + 1);
            bytes.splice(at..(at + removed).min(bytes.len()), vec![byte; inserted]);
        }
        prop_assert_eq!(HistogramReader::default().check(&bytes), decode_all(&bytes).map(drop));
    }
}
