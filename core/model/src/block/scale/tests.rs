//! Integers and back: examples with their scale, and any bits at all.

use proptest::prelude::{Strategy, any, prop, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::*;
use crate::sample::{NORMAL_NAN_BITS, STALE_NAN_BITS};

/// What a row of these values is written as.
fn split(values: &[f64]) -> Option<(Vec<i64>, i64, f64)> {
    let mut ints = Vec::new();
    let scale = Scale::split(values, &mut ints)?;
    Some((ints, scale.mul, scale.div))
}

fn bits(values: &[f64]) -> Vec<u64> {
    values.iter().map(|value| value.to_bits()).collect()
}

#[test]
fn decimal_numbers_become_integers_with_the_least_power_of_ten() {
    for (values, ints, mul, div) in [
        (&[][..], &[][..], 1, 1e0),
        (&[0.0, 0.0], &[0, 0], 1, 1e0),
        (&[42.0, 42.0], &[1, 1], 42, 1e0),
        (&[0.0, 8192.0, 4096.0], &[0, 2, 1], 4096, 1e0),
        (&[0.29, 0.3], &[29, 30], 1, 1e2),
        (&[1.5, -2.0, 100.0], &[3, -4, 200], 5, 1e1),
        (&[1e-15], &[1], 1, 1e15),
        (&[9_007_199_254_740_991.0], &[1], 9_007_199_254_740_991, 1e0),
        (&[4_503_599_627_370_497.0, 1.0], &[4_503_599_627_370_497, 1], 1, 1e0),
        (&[900_719_925_474_099.1, 0.1], &[9_007_199_254_740_991, 1], 1, 1e1),
    ] {
        assert_eq!(split(values), Some((ints.to_vec(), mul, div)), "{values:?}");
    }
}

#[test]
fn a_row_with_one_value_that_is_no_decimal_number_has_no_integers() {
    for value in [
        f64::NAN,
        f64::from_bits(NORMAL_NAN_BITS),
        f64::from_bits(STALE_NAN_BITS),
        f64::INFINITY,
        f64::NEG_INFINITY,
        -0.0,
        f64::MIN_POSITIVE,
        f64::from_bits(1),
        f64::MAX,
        9_007_199_254_740_992.0,
        1e-16,
        0.1 + 0.2,
    ] {
        let mut ints = vec![7];
        assert_eq!(Scale::split(&[1.0, value, 2.0], &mut ints), None, "{value:?}");
        assert_eq!(ints, [7], "{value:?}");
    }
    // Each alone is one, but together they would need 54 bits.
    assert_eq!(split(&[0.1, 9_007_199_254_740_991.0]), None);
}

/// Values as series have them: all of a kind.
fn row() -> impl Strategy<Value = Vec<f64>> {
    let decimals =
        (0..=15_i32, 0..=53_u32, 1..=1_000_000_i64).prop_flat_map(|(power, size, mul)| {
            let int = -(1_i64 << size) + 1..1_i64 << size;
            prop::collection::vec(
                int.prop_map(move |int| (int / mul * mul) as f64 / 10_f64.powi(power)),
                0..200,
            )
        });
    let bits = prop::collection::vec(any::<u64>().prop_map(f64::from_bits), 0..200);
    let small = prop::collection::vec(
        (-1e3..1e3).prop_map(|value: f64| (value * 8.0).round() / 8.0),
        0..200,
    );
    prop_oneof![decimals, bits, small]
}

proptest! {
    #[test]
    fn integers_give_back_the_same_bits(values in row()) {
        let mut ints = Vec::new();
        if let Some(scale) = Scale::split(&values, &mut ints) {
            let mut back = Vec::new();
            scale.join(&ints, &mut back);
            prop_assert_eq!(bits(&back), bits(&values));
            prop_assert!(POWERS.contains(&scale.div));
            let is_small = |int: &i64| (int * scale.mul).unsigned_abs() < 1 << 53;
            prop_assert!(ints.iter().all(is_small));
        }
    }

    /// Nothing that has a power of ten is written as doubles.
    #[test]
    fn every_decimal_number_of_53_bits_has_an_integer(
        power in 0..=15_usize,
        ints in prop::collection::vec(-(1_i64 << 53) + 1..1_i64 << 53, 1..50)
    ) {
        let values: Vec<f64> = ints.iter().filter(|int| **int != 0).map(|int| *int as f64 / POWERS[power]).collect();
        let found = split(&values);
        prop_assert!(found.is_some_and(|(.., div)| div <= POWERS[power]), "{:?}", values);
    }
}
