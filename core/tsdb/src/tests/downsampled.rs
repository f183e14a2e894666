//! Rollups from aggregate chunks are compared with those from the raw samples.

use model::Rollup;
use model::chunk::prometheus::encode_series;
use model::rollup::RolledSeries;
use model::varint::put_uvarint;
use proptest::prelude::{any, prop, proptest};

use crate::DownsampledSeries;

const WIDTH_MS: i64 = 300_000;

fn exact(samples: &[(i64, f64)]) -> RolledSeries {
    let mut rolled = RolledSeries::default();
    samples
        .iter()
        .for_each(|(t, value)| rolled.push((t / WIDTH_MS + 1) * WIDTH_MS, &Rollup::of(*t, *value)));
    rolled
}

/// The counter without resets at the end of each window.
fn totals(rolled: &RolledSeries) -> Vec<f64> {
    let totals = rolled.rollups.iter().scan(Rollup::EMPTY, |all, rollup| {
        *all = all.then(rollup);
        Some(all.last + all.corrections)
    });
    totals.collect()
}

fn nested(encoding: u8, chunk: &[u8]) -> Vec<u8> {
    let mut length = Vec::new();
    put_uvarint(&mut length, chunk.len() as u64);
    [&length[..], &[encoding], chunk].concat()
}

fn xor(times: &[i64], values: &[f64]) -> Vec<u8> {
    nested(1, &encode_series(times, values, &[])[0].bytes)
}

pub(super) fn aggregated(samples: &[(i64, f64)]) -> Vec<u8> {
    let (rolled, first, last) = (exact(samples), samples[0], samples[samples.len() - 1]);
    let times: Vec<i64> = rolled.ends_ms.iter().map(|end_ms| last.0.min(end_ms - 1)).collect();
    let column =
        |of: fn(&Rollup) -> f64| xor(&times, &rolled.rollups.iter().map(of).collect::<Vec<_>>());
    let counter = xor(
        &[&[first.0][..], &times, &[last.0]].concat(),
        &[vec![first.1], totals(&rolled), vec![last.1]].concat(),
    );
    [
        column(|it| it.count as f64),
        column(|it| it.sum),
        column(|it| it.min),
        column(|it| it.max),
        counter,
    ]
    .concat()
}

fn estimated(samples: &[(i64, f64)], chunk_samples: usize) -> RolledSeries {
    let mut series = DownsampledSeries::default();
    samples
        .chunks(chunk_samples)
        .for_each(|part| series.decode(WIDTH_MS, 0xff, &aggregated(part)).unwrap());
    series.rolled
}

fn every_minute(value: fn(i64) -> i64) -> Vec<(i64, f64)> {
    (0..50).map(|i| (30_000 + i * 60_000, value(i) as f64)).collect()
}

#[test]
fn a_counter_keeps_its_last_values_and_resets() {
    let samples = every_minute(|i| 3 + i % 22 * 10);
    for (found, expected) in estimated(&samples, 50).rollups.iter().zip(exact(&samples).rollups) {
        assert_eq!(
            (found.last, found.corrections, found.resets),
            (expected.last, expected.corrections, expected.resets)
        );
        assert!(
            found.first_ms.abs_diff(expected.first_ms) <= 1
                && found.last_ms.abs_diff(expected.last_ms) <= 1
        );
    }
}

#[test]
fn a_gauge_shows_its_mean() {
    let window = estimated(&every_minute(|i| 100 + i % 2 * 10), 50).rollups[2];
    assert_eq!((window.first, window.last), (104.0, 104.0));
}

#[test]
fn histograms_are_counted_and_raw_chunks_are_rolled_up_once() {
    let histograms =
        encode_series(&[], &[], &[(1, "{{count:0.5 buckets:[0.5]}}".parse().unwrap())]);
    let sum = nested(3, &histograms[0].bytes);
    let mut series = DownsampledSeries::default();
    series
        .decode(WIDTH_MS, 0xff, &[xor(&[1], &[1.0]), sum.clone(), vec![0, 0], sum].concat())
        .unwrap();
    let raw = encode_series(&[5, 6], &[1.0, 2.0], &[]).remove(0).bytes;
    for chunk in [&[0, 0][..], &raw, &raw] {
        series.decode(WIDTH_MS, 1, chunk).unwrap();
    }
    assert_eq!((series.histograms, series.rolled), (1, exact(&[(5, 1.0), (6, 2.0)])));
}

proptest! {
    #[test]
    fn aggregates_and_increases_equal_those_of_the_samples(
        steps in prop::collection::vec((1_i64..20, -300_i32..1000, 0..12), 1..200),
        chunk_samples in 1_usize..100,
        is_gauge in any::<bool>(),
    ) {
        let samples: Vec<_> = steps.into_iter().scan((0, 0.0), |(t, value), (gap, change, dice)| {
            *t += gap * 10_000;
            *value = match dice {
                _ if is_gauge => f64::from(change),
                0 => 0.0,
                _ => *value + f64::from(change.max(0)),
            };
            Some((*t, *value))
        }).collect();
        let (found, expected) = (estimated(&samples, chunk_samples), exact(&samples));
        assert_eq!(found.ends_ms, expected.ends_ms);
        for ((a, b), end_ms) in found.rollups.iter().zip(&expected.rollups).zip(&found.ends_ms) {
            assert_eq!((a.count, a.sum, a.min, a.max), (b.count, b.sum, b.min, b.max));
            assert!([end_ms - WIDTH_MS + 1, a.first_ms, a.last_ms, *end_ms].is_sorted(), "{a:?}");
            assert!([a.min, a.first, a.max].is_sorted() && [a.min, a.last, a.max].is_sorted());
        }
        for (a, b) in totals(&found).into_iter().zip(totals(&expected)) {
            assert!((a - b).abs() < 1e-6, "{a} {b}");
        }
    }
}
