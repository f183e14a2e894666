//! Rollups from aggregate chunks are compared with those from the raw samples.

use model::chunk::prometheus::encode_series;
use model::histogram::{ResetHint, Side};
use model::rollup::{HistogramRollup, RolledSeries, SampleRollup as _};
use model::varint::put_uvarint;
use model::{Histogram, Rollup};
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
fn a_gauge_keeps_its_slope_at_any_phase_and_across_a_jump() {
    let values: [fn(i64) -> i64; 4] =
        [|i| 9_000_000 - i * 6_000, |i| -5 - i * 6_000, |i| 5 + i * 7, |i| 900 - i % 27 * 10];
    // Around a jump, the values are those of the adjacent samples.
    let cases = [(7_000, 1e-6), (59_000, 1e-6), (1, 1e-6), (30_000, 10.0)];
    for (value, (offset_ms, step)) in values.into_iter().zip(cases) {
        let samples: Vec<_> = (0..50).map(|i| (offset_ms + i * 60_000, value(i) as f64)).collect();
        for (a, b) in estimated(&samples, 20).rollups.iter().zip(exact(&samples).rollups) {
            assert_eq!((a.first_ms, a.last_ms), (b.first_ms, b.last_ms));
            assert!((a.first - b.first).abs().max((a.last - b.last).abs()) <= step, "{a:?} {b:?}");
        }
    }
}

#[test]
fn changes_are_counted_by_the_shape_of_a_window() {
    let shapes: [fn(i64) -> i64; 6] = [
        |i| if i < 22 { 1_700_000_000 } else { 1_700_090_000 },
        |i| i64::from(!(21..23).contains(&i)),
        |i| if i == 22 { 100 } else { 1 },
        |i| i / 3,
        |i| i * 6_000,
        |i| 9_000_000 - i * 6_000,
    ];
    let events = |rolled: RolledSeries| {
        let all = rolled.rollups.iter().fold(Rollup::EMPTY, |all, it| all.then(it));
        (all.changes, all.resets)
    };
    for (number, shape) in shapes.into_iter().enumerate() {
        let samples = every_minute(shape);
        assert_eq!(events(estimated(&samples, 50)), events(exact(&samples)), "shape {number}");
    }
}

fn histogram(count: f64, hint: ResetHint) -> Histogram {
    let positive = Side::consecutive(0, vec![count]);
    Histogram { hint, count, sum: count / 2.0, positive, ..Histogram::default() }
}

/// Decodes windows of histograms, each given by the counts of its sum and of its counter, and joins them.
fn histogram_windows(chunks: &[&[(f64, f64)]], hint: ResetHint) -> HistogramRollup {
    let (mut series, mut ends) = (DownsampledSeries::default(), (1..).map(|i| i * WIDTH_MS - 1));
    for windows in chunks {
        let times: Vec<i64> = ends.by_ref().take(windows.len()).collect();
        let column = |of: &dyn Fn(&(f64, f64)) -> Histogram| {
            let samples: Vec<_> = times.iter().copied().zip(windows.iter().map(of)).collect();
            let chunks = encode_series(&[], &[], &samples);
            assert_eq!(chunks.len(), 1);
            nested(2, &chunks[0].bytes)
        };
        let chunk = [
            xor(&times, &vec![5.0; times.len()]),
            column(&|it| histogram(it.0, ResetHint::Gauge)),
            vec![0, 0],
            column(&|it| histogram(it.1, hint)),
        ];
        series.decode(WIDTH_MS, 0xff, &chunk.concat()).unwrap();
    }
    assert_eq!((series.skipped, series.rolled.rollups.len()), (0, 0));
    series.histograms.rollups.iter().fold(HistogramRollup::default(), |all, it| all.then(it))
}

#[test]
fn a_counter_of_histograms_keeps_its_increase_across_chunks_and_resets() {
    let increase = |chunks: &[&[(f64, f64)]]| {
        let all = histogram_windows(chunks, ResetHint::Unknown);
        let lost = all.corrections.map_or(0.0, |it| it.count);
        ((all.last.count - all.first.count + lost).round(), all.resets)
    };
    // It starts at 10, and grows by 10 with each sample.
    let steady = [(150.0, 50.0), (400.0, 100.0), (650.0, 150.0), (900.0, 200.0)];
    assert_eq!(increase(&[&steady[..2], &steady[2..]]), (190.0, 0));
    assert_eq!(increase(&[&steady, &steady]), (390.0, 1));
    // The sample after 210 is 10.
    let reset = [&steady[..], &[(310.0, 250.0), (350.0, 300.0), (600.0, 350.0)]].concat();
    assert_eq!(increase(&[&reset]), (340.0, 1));
    // The values after a reset are lower bounds, so the step to the next chunk is too large.
    assert_eq!(increase(&[&reset, &[(850.0, 190.0)]]), (390.0 + 20.0, 1));
    // In 1h chunks, Thanos adds the first value of that chunk as a whole.
    let jump = [&reset[..], &[(850.0, 540.0), (1_100.0, 590.0)]].concat();
    assert_eq!(increase(&[&jump]), (440.0 - 30.0, 1));
}

#[test]
fn a_rounding_error_between_chunks_of_histograms_is_no_reset() {
    let chunks: [&[(f64, f64)]; 2] = [&[(505.0, 101.0)], &[(500.0, 100.0)]];
    assert_eq!(histogram_windows(&chunks, ResetHint::Unknown).resets, 1);
    let large = 1e12;
    let chunks: [&[(f64, f64)]; 2] = [&[(5.0 * large, large + 1.0)], &[(5.0 * large, large)]];
    assert_eq!(histogram_windows(&chunks, ResetHint::Unknown).resets, 0);
}

#[test]
fn a_block_of_histograms_starts_at_its_mean_and_joins_the_previous_one_without_a_reset() {
    // A straight line through the later window would start at 1000, below the earlier one's last value.
    let earlier = histogram_windows(&[&[(5_150.0, 1_050.0)]], ResetHint::Unknown);
    let later = histogram_windows(&[&[(5_500.0, 1_200.0)]], ResetHint::Unknown);
    assert!((later.first.count - 1_100.0).abs() < 1e-9, "{later:?}");
    let both = earlier.then(&later);
    assert_eq!((both.resets, both.last.count), (0, 1_200.0));
}

#[test]
fn a_gauge_of_histograms_keeps_its_sum_and_last_value() {
    let all = histogram_windows(&[&[(500.0, 90.0), (100.0, 7.0)]], ResetHint::Gauge);
    assert_eq!((all.count, all.sum.unwrap().count), (10, 600.0));
    assert_eq!((all.last.count, all.last.hint), (7.0, ResetHint::Gauge));
}

#[test]
fn incomplete_histograms_are_counted_and_raw_chunks_are_rolled_up_once() {
    let histograms =
        encode_series(&[], &[], &[(1, "{{count:0.5 buckets:[0.5]}}".parse().unwrap())]);
    let chunk = [xor(&[1], &[1.0]), nested(3, &histograms[0].bytes), vec![0, 0, 0]].concat();
    let mut series = DownsampledSeries::default();
    series.decode(WIDTH_MS, 0xff, &chunk).unwrap();
    let raw = encode_series(&[5, 6], &[1.0, 2.0], &[]).remove(0).bytes;
    for chunk in [&[0, 0][..], &raw, &raw] {
        series.decode(WIDTH_MS, 1, chunk).unwrap();
    }
    assert_eq!((series.skipped, series.rolled), (1, exact(&[(5, 1.0), (6, 2.0)])));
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
