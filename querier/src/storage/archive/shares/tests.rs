//! Shares add up to what they were cut from.

use std::sync::Arc;

use model::Histogram;
use model::histogram::Side;
use model::rollup::{HistogramRollup, RolledHistograms, RolledSeries};
use model::sample::stale_nan;
use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

use super::*;

const MINUTE_MS: i64 = 60_000;

/// What samples come to each five minutes.
fn rolled(samples: &[(TimestampMs, f64)]) -> RolledSeries {
    let (t, v): (Vec<_>, Vec<_>) = samples.iter().copied().unzip();
    let step_ms = 5 * MINUTE_MS;
    let mut series = RolledSeries::default();
    series.roll_up(&t, &v, &CutGrid { first_ms: step_ms, step_ms, steps: 100, width_ms: 0 });
    series
}

/// What the rollups that end in `(start_ms, end_ms]` come to.
fn total(series: &RolledSeries, start_ms: TimestampMs, end_ms: TimestampMs) -> Rollup {
    let inside = series.ends_ms.iter().zip(&series.rollups);
    let inside = inside.filter(|(t, _)| start_ms < **t && **t <= end_ms);
    inside.fold(Rollup::EMPTY, |sum, (_, rollup)| sum.then(rollup))
}

fn growth(of: &Rollup) -> f64 {
    of.last - of.first + of.corrections
}

fn shares<R: Shares>(series: &RolledValues<R>, cuts: &CutGrid) -> RolledValues<R> {
    let mut shares = RolledValues::default();
    append(series, cuts, TimestampMs::MAX, &mut shares);
    shares
}

#[test]
fn a_window_gets_a_share_of_what_it_cuts() {
    // A counter that grows by 1 each 15 seconds.
    let samples: Vec<_> = (1..=20_i32).map(|i| (i64::from(i) * 15_000, f64::from(i))).collect();
    let cuts = CutGrid { first_ms: MINUTE_MS, step_ms: MINUTE_MS, steps: 5, width_ms: 0 };
    let minutes = shares(&rolled(&samples), &cuts);
    assert_eq!(minutes.ends_ms, [1, 2, 3, 4, 5].map(|minute| minute * MINUTE_MS));
    let counts: Vec<u64> = minutes.rollups.iter().map(|rollup| rollup.count).collect();
    assert_eq!(counts.iter().sum::<u64>(), 20);
    assert!(counts.iter().all(|count| (3..=5).contains(count)), "{counts:?}");
    let growths: Vec<f64> = minutes.rollups.iter().map(growth).collect();
    assert!((growths.iter().sum::<f64>() - 19.0).abs() < 1e-9);
    // The first one begins with the first sample.
    assert!(growths[1..].iter().all(|growth| (growth - 4.0).abs() < 1e-3), "{growths:?}");
    // No value is made up.
    assert!(minutes.rollups.iter().all(|of| of.last == 1.0 || of.last == 20.0));
}

#[test]
fn samples_on_one_side_of_a_cut_are_exact() {
    let cuts = CutGrid { first_ms: 2 * MINUTE_MS, step_ms: 1, steps: 1, width_ms: 0 };
    for (minutes, ends) in [([1, 2], vec![2]), ([3, 4], vec![5]), ([1, 4], vec![2, 5])] {
        let samples = minutes.map(|minute| (minute * MINUTE_MS, 1.0));
        let ends: Vec<i64> = ends.into_iter().map(|minute| minute * MINUTE_MS).collect();
        assert_eq!(shares(&rolled(&samples), &cuts).ends_ms, ends, "{minutes:?}");
    }
}

proptest! {
    #[test]
    fn shares_are_together_what_was_cut_and_each_is_within_its_bound(
        gaps in proptest::collection::vec((1_i64..200_000, -2_i32..9), 1..80),
        (first_ms, step_ms, width_ms) in (0_i64..3_000_000, 1_000_i64..2_000_000, 0_i64..4_000_000),
    ) {
        let (mut t, mut value) = (0, 0.0);
        let samples: Vec<_> = gaps.into_iter().map(|(gap_ms, more)| {
            t += gap_ms;
            // A counter that is reset now and then, and ends.
            value = if more == -1 { 0.0 } else { value + f64::from(more.max(0)) };
            (t, if more == -2 { stale_nan() } else { value })
        }).collect();
        let cuts = CutGrid { first_ms, step_ms, steps: 20, width_ms };
        let whole = rolled(&samples);
        let shares = shares(&whole, &cuts);
        prop_assert!(shares.ends_ms.is_sorted_by(|a, b| a < b));
        let (before, after) = (total(&whole, -1, i64::MAX), total(&shares, -1, i64::MAX));
        let exact = |of: &Rollup| {
            (of.count, of.first_ms, of.last_ms, of.resets, of.changes, of.is_stale)
        };
        prop_assert_eq!(exact(&before), exact(&after));
        let is_close = |a: f64, b: f64| (a - b).abs() <= 1e-9 * (1.0 + a.abs());
        prop_assert_eq!([before.first, before.last, before.min, before.max], [after.first, after.last, after.min, after.max]);
        prop_assert!(is_close(before.sum, after.sum) && is_close(before.corrections, after.corrections));
        // What a window finds is not less than the rollups inside, and not more than those that it touches.
        for end_ms in (0..20).map(|step| first_ms + step * step_ms) {
            let start_ms = end_ms - width_ms;
            let each_ms = 5 * MINUTE_MS;
            let up = |t: i64| t + (-t).rem_euclid(each_ms);
            let inside = total(&whole, up(start_ms), end_ms - end_ms.rem_euclid(each_ms));
            let touched = total(&whole, start_ms - start_ms.rem_euclid(each_ms), up(end_ms));
            let found = total(&shares, start_ms, end_ms);
            prop_assert!(inside.count <= found.count && found.count <= touched.count);
            let (least, most) = (growth(&inside) - 1e-6, growth(&touched) + 1e-6);
            prop_assert!(least <= growth(&found) && growth(&found) <= most, "{} {} {}", least, growth(&found), most);
        }
    }

    #[test]
    fn histograms_are_cut_as_numbers_are(
        gaps in proptest::collection::vec((1_i64..200_000, -1_i32..9), 1..60),
        (first_ms, step_ms) in (0_i64..3_000_000, 1_000_i64..2_000_000),
    ) {
        let (mut t, mut value) = (0, 0.0);
        let samples: Vec<_> = gaps.into_iter().map(|(gap_ms, more)| {
            t += gap_ms;
            value = if more == -1 { 0.0 } else { value + f64::from(more) };
            (t, value)
        }).collect();
        let cuts = CutGrid { first_ms, step_ms, steps: 20, width_ms: 0 };
        let numbers = shares(&rolled(&samples), &cuts);
        let (times, histograms): (Vec<_>, Vec<_>) = samples.iter().map(|(t, count)| {
            let positive = Side::consecutive(1, vec![*count]);
            (*t, Arc::new(Histogram { count: *count, positive, ..Histogram::default() }))
        }).unzip();
        let (step_ms, mut whole) = (5 * MINUTE_MS, RolledHistograms::default());
        let windows = CutGrid { first_ms: step_ms, step_ms, steps: 100, width_ms: 0 };
        whole.roll_up(&times, &histograms, &windows);
        let histograms = shares(&whole, &cuts);
        prop_assert_eq!(&numbers.ends_ms, &histograms.ends_ms);
        let is_close = |a: f64, b: f64| (a - b).abs() <= 1e-9 * (1.0 + a.abs());
        for (number, histogram) in numbers.rollups.iter().zip(&histograms.rollups) {
            let HistogramRollup { count, first, last, sum, corrections, resets, changes, .. } = histogram;
            let observed = |it: &Option<Arc<Histogram>>| it.as_ref().map_or(0.0, |it| it.count);
            prop_assert_eq!((number.count, number.resets, number.changes), (*count, *resets, *changes));
            prop_assert_eq!([number.first, number.last], [first.count, last.count]);
            prop_assert!(is_close(number.sum, observed(sum)), "{:?} {:?}", number, histogram);
            prop_assert!(is_close(number.corrections, observed(corrections)), "{:?} {:?}", number, histogram);
        }
    }
}

#[test]
fn an_imported_counter_does_not_fall_where_its_corrections_are_negative() {
    let mut series =
        rolled(&[(1, 90.0), (5 * MINUTE_MS, 100.0), (6 * MINUTE_MS, 60.0), (10 * MINUTE_MS, 60.0)]);
    // The counter has grown by 20, but the mean of 60 looks like a reset and a growth of 60.
    series.rollups[1].corrections = -40.0;
    let cut_ms = 8 * MINUTE_MS;
    let cut =
        shares(&series, &CutGrid { first_ms: cut_ms, step_ms: cut_ms, steps: 2, width_ms: 0 });
    let growths = [(0, cut_ms), (cut_ms, 2 * cut_ms), (0, 2 * cut_ms)]
        .map(|(start_ms, end_ms)| growth(&total(&cut, start_ms, end_ms)));
    assert_eq!(growths.to_vec(), vec![30.0, 0.0, 30.0]);
}
