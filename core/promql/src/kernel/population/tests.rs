//! Selection over runs gives the results of their values, which keep what is known of each rollup.

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::*;
use crate::kernel::over_time;

fn rollup(values: &[f64]) -> Rollup {
    Rollup::of_samples(&vec![0; values.len()], values)
}

fn expanded(rollup: &Rollup) -> Vec<f64> {
    let values = |run: Run| (0..run.count).map(move |i| run.at(i));
    runs_of(rollup).into_iter().flat_map(values).collect()
}

fn is_close(found: f64, expected: f64) -> bool {
    found == expected
        || (found.is_nan() && expected.is_nan())
        || (found - expected).abs() <= 1e-9 * expected.abs().max(1.0)
}

/// Constants, two levels, noise, or noise with a peak.
fn finite_values() -> impl Strategy<Value = Vec<f64>> {
    let levels = (0_u8..2).prop_map(f64::from);
    let peaks = prop_oneof![50 => 0.0_f64..1.0, 1 => Just(1e4)];
    prop_oneof![
        vec(Just(0.1), 1..200),
        vec(levels, 1..200),
        vec(-1e3_f64..1e3, 1..200),
        vec(peaks, 1..200)
    ]
}

fn any_values() -> impl Strategy<Value = Vec<f64>> {
    let odd = [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, f64::MAX, f64::MIN, 1.0, 2.0];
    prop_oneof![30 => finite_values(), 1 => vec(proptest::sample::select(odd.to_vec()), 1..9)]
}

proptest! {
    #[test]
    fn a_rollup_keeps_its_count_extremes_and_average(values in finite_values()) {
        let rollup = rollup(&values);
        let found = expanded(&rollup);
        prop_assert_eq!(found.len(), values.len());
        prop_assert_eq!(over_time::min(&found), rollup.min);
        prop_assert_eq!(over_time::max(&found), rollup.max);
        prop_assert!(is_close(over_time::avg(&found), over_time::avg(&values)));
        prop_assert!(is_close(variance_of(&rollup), over_time::variance(&found)));
    }

    #[test]
    fn selection_gives_the_results_of_the_expanded_runs(
        rolled in vec(any_values(), 1..20),
        raw in any_values(),
        phi in prop_oneof![Just(0.0), Just(0.5), Just(1.0), 0.0_f64..1.0],
    ) {
        let mut population = Population::default();
        let mut all = raw.clone();
        population.reset(&raw);
        for values in &rolled {
            population.add_rollup(&rollup(values));
            all.extend(expanded(&rollup(values)));
        }
        let found = population.clone().take_quantile(phi);
        let expected = over_time::quantile(phi, &all, &mut vec![]);
        prop_assert!(is_close(found, expected), "{found} {expected}");
        let found = population.take_mad();
        let expected = over_time::mad(&all, &mut vec![]);
        prop_assert!(is_close(found, expected), "{found} {expected}");
    }

    #[test]
    fn a_sketch_keeps_its_extremes_and_a_hundredth(values in vec(1.0_f64..1e4, 1..600), phi in 0.0_f64..1.0) {
        for (phi, error) in [(0.0, 0.0), (1.0, 0.0), (phi, 0.01)] {
            let mut population = Population::default();
            population.add_sketch(&rollup(&values), &Distribution::of_values(&values));
            let expected = over_time::quantile(phi, &values, &mut vec![]);
            prop_assert!((population.take_quantile(phi) - expected).abs() <= error * expected);
        }
    }
}

#[test]
fn values_that_are_not_finite_stay_outliers() {
    let median = |values: &[f64]| over_time::quantile(0.5, &expanded(&rollup(values)), &mut vec![]);
    for odd in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        let values = [5.0, 5.0, odd, 5.0, 5.0];
        assert_eq!(median(&values), 5.0, "{odd}");
        assert!(variance_of(&rollup(&values)).is_nan(), "{odd}");
    }
    assert!(median(&[f64::NAN; 5]).is_nan());
}

#[test]
fn a_billion_samples_take_a_few_runs() {
    let day = Rollup { count: 1_000_000_000, sum: 5e8, ..rollup(&[0.0, 1.0]) };
    let mut population = Population::default();
    population.add_rollup(&day);
    assert!((population.take_quantile(0.95) - 0.95).abs() < 1e-8);
    assert!(population.values.capacity() < 1_000);
}
