//! Rows of numbers under one layout, against an encoder that follows the format's description literally.

use proptest::prelude::{Strategy, any, prop, prop_assert_eq, prop_oneof, proptest};

use super::{Samples, decode_all, pictured};
use crate::chunk::histogram::{HistogramChunk, flag};
use crate::histogram::{Histogram, Side};
use crate::varint::{put_uvarint, zigzag};

/// Enough for runs whose tokens take two bytes.
const ROW_LEN: usize = 150;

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

fn numbers() -> impl Strategy<Value = f64> {
    let near_limits = (51..54_u32, -2..3_i64, prop::sample::select(vec![-1, 1_i64]));
    prop_oneof![
        8 => (0..40_u32).prop_map(f64::from),
        4 => (0..60_u32, any::<u64>()).prop_map(|(shift, bits)| (bits >> 11 >> shift) as f64),
        4 => near_limits.prop_map(|(bit, off, sign)| (((1_i64 << bit) + off) * sign) as f64),
        1 => prop::sample::select(vec![-0.0, -1.0, 0.5, 2_251_799_813_685_248.5, f64::NAN]),
    ]
}

proptest! {
    #[test]
    fn rows_have_the_bytes_of_the_format_and_are_read_back(
        negative_from in 2..=ROW_LEN,
        steps in prop::collection::vec(
            prop::collection::vec((prop_oneof![0..4_usize, 0..ROW_LEN], numbers()), 0..6),
            1..12,
        ),
    ) {
        let histogram = |row: &[f64]| Histogram {
            count: row[0],
            zero_count: row[1],
            positive: Side::consecutive(0, row[2..negative_from].to_vec()),
            negative: Side::consecutive(0, row[negative_from..].to_vec()),
            ..Histogram::default()
        };
        let (mut chunk, mut row) = (HistogramChunk::default(), [0.0; ROW_LEN]);
        let mut samples: Samples = vec![(0, None, Some(histogram(&row)))];
        chunk.append(0, None, Some(&histogram(&row))).unwrap();
        for changes in steps {
            let (before, start) = (row, chunk.bytes().len());
            for (at, number) in changes {
                row[at] = number;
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
}
