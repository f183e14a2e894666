//! Round trips against the plain decoder, damaged input, and sizes.

mod examples;
mod golden;
mod reference;

use expect_test::expect;
use proptest::prelude::{Just, Strategy, any, prop, prop_oneof, proptest};
use proptest::sample::{Index, select};

use super::*;
use crate::sample::{is_stale, stale_nan};
use crate::{Rollup, TimeRange};
use examples::{BASE_MS, TIMESTAMPS, VALUES};

fn bits(values: &[f64]) -> Vec<u64> {
    values.iter().map(|value| value.to_bits()).collect()
}

/// Encodes with an encoder and an output that have been used before.
fn encode(put: impl Fn(&mut BlockEncoder, &mut Vec<u8>)) -> Vec<u8> {
    let (mut encoder, mut out) = (BlockEncoder::default(), Vec::new());
    encoder.put_values(&[0.5, stale_nan(), 7.0], &mut out);
    let start = out.len();
    put(&mut encoder, &mut out);
    out.split_off(start)
}

fn encode_values(values: &[f64]) -> Vec<u8> {
    encode(|encoder, out| encoder.put_values(values, out))
}

fn encode_timestamps(timestamps_ms: &[i64]) -> Vec<u8> {
    encode(|encoder, out| encoder.put_timestamps(BASE_MS, timestamps_ms, out))
}

fn check_timestamps(bytes: &[u8], expected: &[i64]) {
    let (block, mut decoded) = (BlockTimestamps::parse(BASE_MS, bytes).unwrap(), Vec::new());
    block.decode(0..block.count(), &mut decoded).unwrap();
    assert_eq!(decoded, expected);
    assert_eq!(reference::timestamps(BASE_MS, bytes).unwrap(), expected);
    assert_eq!((block.first_ms(), block.last_ms()), (expected[0], expected[expected.len() - 1]));
}

fn check_values(bytes: &[u8], expected: &[f64]) {
    let count = expected.len();
    let (block, mut decoded) = (BlockValues::parse(bytes, count).unwrap(), Vec::new());
    block.decode(0..count, &mut decoded).unwrap();
    assert_eq!(bits(&decoded), bits(expected));
    assert_eq!(reference::value_bits(bytes, count).unwrap(), bits(expected));
    let t = examples::timestamps(TIMESTAMPS[count % TIMESTAMPS.len()].1, 0, count);
    let summary = block.rollup(&BlockTimestamps::parse(BASE_MS, &encode_timestamps(&t)).unwrap());
    let rollup = Rollup::of_samples(&t, expected);
    assert!(summary.unwrap().same_bits(&rollup), "{summary:?} is not {rollup:?}");
    assert_eq!(block.has_stale_markers(), expected.iter().copied().any(is_stale));
}

fn counts() -> impl Strategy<Value = usize> {
    prop_oneof![1..12_usize, 126..131_usize, 1..600_usize]
}

/// Numbers of every magnitude.
fn integer() -> impl Strategy<Value = i64> {
    prop_oneof![
        4 => (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift),
        1 => select(&[0, 1, -1, 1 << 50, -(1 << 50), i64::MIN, i64::MAX][..]),
    ]
}

/// Lines and random walks, with noise of any width and density.
fn integers() -> impl Strategy<Value = Vec<i64>> {
    let noise = (any::<u64>(), 0..=64_u32, 1..9_u64, any::<bool>());
    let (slope, factor) = (prop_oneof![Just(0), integer()], prop_oneof![Just(1), integer()]);
    (counts(), integer(), slope, factor, noise).prop_map(
        |(count, mut level, slope, factor, noise)| {
            let (seed, shift, rarity, accumulates) = noise;
            let next = |random: u64| {
                let noise = random.unbounded_shr(shift) * u64::from(random.is_multiple_of(rarity));
                let number = level.wrapping_add(noise.cast_signed().wrapping_mul(factor));
                level = if accumulates { number } else { level }.wrapping_add(slope);
                number
            };
            examples::values(|_, random, _| random, seed, count).into_iter().map(next).collect()
        },
    )
}

/// Replaces a few elements, often the first or the last one.
fn with_outliers<T: std::fmt::Debug>(
    series: impl Strategy<Value = Vec<T>>,
    outlier: impl Strategy<Value = T>,
) -> impl Strategy<Value = Vec<T>> {
    let outliers = prop::collection::vec((0..4_usize, any::<Index>(), outlier), 0..4);
    (series, outliers).prop_map(|(mut series, outliers)| {
        for (end, index, outlier) in outliers {
            let at = [0, series.len() - 1].get(end).copied().unwrap_or(index.index(series.len()));
            series[at] = outlier;
        }
        series
    })
}

fn timestamps() -> impl Strategy<Value = Vec<i64>> {
    let typical = (0..TIMESTAMPS.len(), any::<u64>(), counts())
        .prop_map(|(kind, seed, count)| examples::timestamps(TIMESTAMPS[kind].1, seed, count));
    prop_oneof![typical, with_outliers(integers(), integer())]
}

fn value() -> impl Strategy<Value = f64> {
    prop_oneof![
        Just(stale_nan()),
        select(&[0.0, -0.0, 0.1, 5e-324, f64::MAX, f64::INFINITY, f64::NEG_INFINITY, f64::NAN][..]),
        any::<u64>().prop_map(f64::from_bits),
        any::<u64>().prop_map(|payload| f64::from_bits(payload | 0x7ff << 52)),
        integer().prop_map(|integer| integer as f64 / 1e4),
    ]
}

fn values() -> impl Strategy<Value = Vec<f64>> {
    let series =
        prop_oneof![
            (0..VALUES.len(), any::<u64>(), counts())
                .prop_map(|(kind, seed, count)| examples::values(VALUES[kind].1, seed, count)),
            (integers(), 0..18).prop_map(|(integers, exponent)| {
                integers.into_iter().map(|it| it as f64 / 10_f64.powi(exponent)).collect()
            }),
            integers().prop_map(|it| it.into_iter().map(decimals::from_bits).collect()),
            (value(), counts()).prop_map(|(value, count)| vec![value; count]),
        ];
    with_outliers(series, value())
}

proptest! {
    #[test]
    fn timestamps_round_trip(t in timestamps(), start: Index, end: Index) {
        let bytes = encode_timestamps(&t);
        check_timestamps(&bytes, &t);
        let end = end.index(t.len() + 1);
        let (range, mut part) = (start.index(end + 1)..end, vec![7]);
        BlockTimestamps::parse(BASE_MS, &bytes).unwrap().decode(range.clone(), &mut part).unwrap();
        assert_eq!(part, [&[7], &t[range]].concat());
    }

    #[test]
    fn a_time_range_gives_the_positions_of_its_timestamps(
        mut t in timestamps(),
        ends in [(any::<Index>(), -1..=1_i64), (any::<Index>(), -1..=1_i64)],
    ) {
        t.sort_unstable();
        let bytes = encode_timestamps(&t);
        let block = BlockTimestamps::parse(BASE_MS, &bytes).unwrap();
        let [start, end] = ends.map(|(at, shift_ms)| at.get(&t).saturating_add(shift_ms));
        for (start, end) in [(start, end), (i64::MIN, end), (start, i64::MAX)] {
            let range = TimeRange::new(start, end);
            assert_eq!(block.positions_in(range), Ok(regular::places_in(&t, range)));
        }
    }

    #[test]
    fn values_and_their_summary_round_trip(values in values()) {
        check_values(&encode_values(&values), &values);
    }

    #[test]
    fn any_part_of_the_values_can_be_decoded(values in values(), start: Index, end: Index, picks: Vec<Index>) {
        let (bytes, end) = (encode_values(&values), end.index(values.len() + 1));
        let block = BlockValues::parse(&bytes, values.len()).unwrap();
        let mut positions: Vec<u32> =
            picks.iter().map(|it| it.index(values.len()).try_into().unwrap()).collect();
        positions.sort_unstable();
        let (range, mut parts) = (start.index(end + 1)..end, vec![7.0]);
        block.decode(range.clone(), &mut parts).unwrap();
        block.decode_at(&positions, &mut parts).unwrap();
        let picked: Vec<f64> = positions.iter().map(|at| values[*at as usize]).collect();
        assert_eq!(bits(&parts), bits(&[&[7.0], &values[range], &picked].concat()));
    }

    #[test]
    fn damaged_bytes_give_the_requested_count_or_an_error(
        t in timestamps(),
        values in values(),
        damage: [(Index, u8); 16],
    ) {
        let intact = [encode_timestamps(&t), encode_values(&values)];
        for (i, (at, byte)) in damage.into_iter().enumerate() {
            let mut both = intact.clone();
            let bytes = &mut both[i % 2];
            // Headers are at the start.
            let at = at.index(if i < 8 { bytes.len().min(30) } else { bytes.len() });
            if i < 14 { bytes[at] = byte } else { bytes.truncate(at) }
            _ = read_damaged(&both[0], &both[1], values.len());
        }
    }
}

fn read_damaged(
    time_bytes: &[u8],
    value_bytes: &[u8],
    count: usize,
) -> Result<Rollup, DamagedBlock> {
    let (timestamps, mut t) = (BlockTimestamps::parse(BASE_MS, time_bytes)?, Vec::new());
    let wanted = timestamps.count().min(1_000);
    assert_eq!(timestamps.decode(0..wanted, &mut t).map_or(0, |()| wanted), t.len());
    let positions = timestamps.positions_in(TimeRange::new(0, BASE_MS + 60_000)).unwrap_or(0..0);
    assert!(positions.start <= positions.end && positions.end <= timestamps.count());
    let (values, mut all, mut some) = (BlockValues::parse(value_bytes, count)?, vec![], vec![]);
    assert_eq!(values.decode(0..count, &mut all).map_or(0, |()| count), all.len());
    let ends = [0, u32::try_from(count - 1).unwrap()];
    assert_eq!(values.decode_at(&ends, &mut some).map_or(0, |()| 2), some.len());
    values.rollup(&timestamps)
}

#[test]
fn every_width_round_trips() {
    let random = examples::values(|_, random, _| random, 1, 141);
    for shift in 0..64 {
        let noise: Vec<i64> = random.iter().map(|it| (it >> shift).cast_signed()).collect();
        let add = |sum: &mut i64, it: &i64| Some(std::mem::replace(sum, sum.wrapping_add(*it)));
        for t in [noise.iter().scan(0, add).collect(), noise] {
            check_timestamps(&encode_timestamps(&t), &t);
        }
    }
}

#[test]
fn regular_timestamps_may_wrap_around() {
    let t = [i64::MAX - 1, i64::MAX, i64::MIN];
    check_timestamps(&encode_timestamps(&t), &t);
}

#[test]
fn a_million_samples_round_trip() {
    let values = examples::values(VALUES[4].1, 0, 1_000_003);
    check_values(&encode_values(&values), &values);
}

#[test]
fn invalid_positions_and_counts_are_rejected() {
    let (time_bytes, bytes) = (encode_timestamps(&[1, 2]), encode_values(&[1.0, 1.0]));
    let timestamps = BlockTimestamps::parse(BASE_MS, &time_bytes).unwrap();
    let values = BlockValues::parse(&bytes, 2).unwrap();
    assert_eq!(timestamps.decode(0..3, &mut vec![]), Err(DamagedBlock));
    assert_eq!(values.decode(0..3, &mut vec![]), Err(DamagedBlock));
    assert_eq!(values.decode_at(&[2], &mut vec![]), Err(DamagedBlock));
    assert_eq!(values.decode_at(&[1, 0], &mut vec![]), Err(DamagedBlock));
    assert!(BlockValues::parse(&bytes, SAMPLES_MAX + 1).is_err());
    assert!(BlockTimestamps::parse(0, &[0x82, 0x80, 0x80, 0x08, 0, 1]).is_err());
}

#[test]
fn typical_series_of_480_samples_take_few_bytes() {
    let line = |kind: &str, encode: &dyn Fn(u64) -> Vec<u8>| {
        format!("{kind}: {}\n", (0..20).flat_map(encode).count() / 20)
    };
    let values = VALUES
        .map(|(kind, of)| line(kind, &|seed| encode_values(&examples::values(of, seed, 480))));
    let timestamps = TIMESTAMPS.map(|(kind, of)| {
        line(kind, &|seed| encode_timestamps(&examples::timestamps(of, seed, 480)))
    });
    expect![[r#"
        constant: 3
        rare increments: 43
        counter: 632
        steady counter: 627
        counter with resets: 675
        CPU seconds: 515
        accumulated sum: 765
        memory pages: 222
        decimal gauge: 879
        spikes: 95
        stale markers: 552
        single precision: 1263
        full entropy: 3405
        regular: 6
        late scrapes: 58
        jitter: 203
        jitter and gaps: 263
    "#]]
    .assert_eq(&(values.concat() + &timestamps.concat()));
}
