//! Estimated samples have the extremes and the increase of the raw samples, as Prometheus computes these.

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::*;
use crate::histogram::Side;
use crate::rollup::SampleRollup as _;

fn times(count: usize) -> Vec<TimestampMs> {
    (1..).map(|i| i * 15_000).take(count).collect()
}

/// The values that stand for windows of so many samples.
fn exported(values: &[f64], window: usize) -> Vec<f64> {
    let (times, mut samples) = (times(values.len()), vec![]);
    for (t, v) in times.chunks(window).zip(values.chunks(window)) {
        let rollup = Rollup::of_samples(t, v);
        samples.push((rollup.first_ms, rollup.first));
        samples.extend(rollup.estimated_samples());
        samples.extend((rollup.count > 1).then_some((rollup.last_ms, rollup.last)));
    }
    assert!(samples.is_sorted_by(|a, b| a.0 < b.0), "{samples:?}");
    samples.into_iter().map(|(_, value)| value).collect()
}

/// `None` if all are NaN.
fn extremes(values: &[f64]) -> Option<(f64, f64)> {
    let numbers = || values.iter().copied().filter(|it| !it.is_nan());
    numbers().reduce(f64::min).zip(numbers().reduce(f64::max))
}

/// What `increase` adds to the difference between the last and the first value.
fn corrections(values: &[f64]) -> f64 {
    values.windows(2).filter(|pair| pair[1] < pair[0]).map(|pair| pair[0]).sum()
}

fn has_same_increase(found: &[f64], raw: &[f64]) -> bool {
    let ends = |values: &[f64]| [values[0], values[values.len() - 1]].map(f64::to_bits);
    let (a, b) = (corrections(found), corrections(raw));
    ends(found) == ends(raw) && (a == b || (a - b).abs() <= 1e-9 * b.abs().max(1e3))
}

fn any_value() -> impl Strategy<Value = f64> {
    prop_oneof![
        10 => (-3..4).prop_map(f64::from),
        10 => (-1_000..1_000).prop_map(|it: i32| f64::from(it) / 7.0),
        2 => Just(f64::NAN),
        1 => Just(f64::INFINITY),
        1 => Just(f64::NEG_INFINITY),
    ]
}

/// Each run starts at zero, and has at least four samples.
fn counter() -> impl Strategy<Value = Vec<f64>> {
    let run = (4..40, 1..1_000).prop_map(|(samples, speed): (i32, i32)| {
        (0..samples).map(|i| f64::from(i * speed) / 7.0).collect::<Vec<f64>>()
    });
    vec(run, 1..40).prop_map(|runs| runs.concat())
}

proptest! {
    #[test]
    fn any_series_keeps_its_extremes(values in vec(any_value(), 1..300), window in 1_usize..300) {
        for raw in values.chunks(window) {
            let found = exported(raw, window);
            prop_assert_eq!(extremes(&found), extremes(raw));
            prop_assert!(found.len() <= 13 || Rollup::of_samples(&times(raw.len()), raw).resembles_counter());
        }
    }

    #[test]
    fn any_series_with_few_decreases_keeps_its_increase(values in vec(any_value(), 1..60), window in 1_usize..=5) {
        let found = exported(&values, window);
        prop_assert!(has_same_increase(&found, &values), "{:?}", found);
    }

    #[test]
    fn a_counter_keeps_its_increase_within_and_across_windows(values in counter(), window in 1_usize..400) {
        for raw in values.chunks(window).chain([&values[..]]) {
            let found = exported(raw, window);
            prop_assert!(has_same_increase(&found, raw), "{:?}", found);
            prop_assert_eq!(extremes(&found), extremes(raw));
        }
    }

    #[test]
    fn a_counter_histogram_keeps_its_increase(counts in vec((0_u8..9, 1_u8..9), 2..40)) {
        let histogram = |&(low, high): &(u8, u8)| {
            let (low, high) = (f64::from(low), f64::from(high));
            let positive = Side::consecutive(1, vec![low, high]);
            Arc::new(Histogram { count: low + high, sum: low + 3.0 * high, positive, ..Histogram::default() })
        };
        let values: Vec<Arc<Histogram>> = counts.iter().map(histogram).collect();
        let raw = HistogramRollup::of_samples(&times(values.len()), &values);
        let mut samples = raw.estimated_samples();
        samples.insert(0, (raw.first_ms, Arc::clone(&raw.first)));
        samples.push((raw.last_ms, Arc::clone(&raw.last)));
        prop_assert!(samples.len() <= 4 && samples.is_sorted_by(|a, b| a.0 < b.0));
        let (t, v): (Vec<TimestampMs>, Vec<Arc<Histogram>>) = samples.into_iter().unzip();
        let found = HistogramRollup::of_samples(&t, &v);
        let [found, raw] = [found, raw].map(|it| it.corrections.unwrap_or_default());
        prop_assert!(found.same_bits(&raw), "{:?} {:?}", found, raw);
    }
}

#[test]
fn usual_series_need_few_samples() {
    let of = |value: fn(i32) -> i32, count: i32| {
        exported(&(0..count).map(|i| f64::from(value(i))).collect::<Vec<_>>(), 240)
    };
    assert_eq!(of(|i| i, 240), [0.0, 239.0]);
    assert_eq!(of(|i| if i == 30 { 100 } else { 1 }, 240), [1.0, 100.0, 1.0]);
    assert_eq!(of(|i| (i + 50) % 100, 240), [50.0, 99.0, 0.0, 99.0, 0.0, 89.0]);
    assert_eq!(of(|i| 1_000 - i, 240), [1_000.0, 761.0]);
    assert_eq!(of(|i| 50 - 10 * i, 5), [50.0, 40.0, 30.0, 20.0, 10.0]);
    assert_eq!(of(|i| 1_000 + (i * 7 + 3) % 11, 240), [1_003.0, 1_000.0, 1_010.0, 1_004.0]);
}

#[test]
fn an_imported_rollup_gets_as_many_resets_as_its_corrections_need() {
    let raw = Rollup::of_samples(&times(40), &[0.0, 1.0, 2.0, 9.0].repeat(10));
    assert_eq!(Rollup { resets: 1, ..raw }.estimated_samples(), raw.estimated_samples());
}

#[test]
fn extremes_fit_between_adjacent_milliseconds() {
    let rollup = Rollup::of_samples(&[1, 2, 3, 4], &[5.0, 1.0, 9.0, 4.0]);
    assert_eq!(rollup.estimated_samples(), [(2, 9.0), (3, 1.0)]);
}

#[test]
fn a_gauge_histogram_gets_no_reset() {
    let gauge =
        |count| Arc::new(Histogram { hint: ResetHint::Gauge, count, ..Histogram::default() });
    let rollup = HistogramRollup::of_samples(&times(3), &[1.0, 9.0, 2.0].map(gauge));
    assert!(rollup.corrections.is_some() && rollup.estimated_samples().is_empty());
}
