//! The laws of rollups: however samples are put together, it is the rollup of all of them, and that is what PromQL's
//! functions say.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{TestCaseError, TestRng, TestRunner};

use super::*;
use crate::sample::stale_nan;

type Samples = Vec<(TimestampMs, f64)>;

fn values() -> impl Strategy<Value = f64> {
    prop_oneof![
        8 => (-3_i32..6).prop_map(f64::from),
        4 => -1e6_f64..1e6,
        2 => Just(-0.0),
        2 => Just(stale_nan()),
        1 => Just(f64::NAN),
        1 => Just(f64::from_bits(crate::sample::NORMAL_NAN_BITS)),
        1 => Just(f64::INFINITY),
    ]
}

/// Series that are mostly numbers, or mostly not.
fn samples(count_max: usize) -> impl Strategy<Value = Samples> {
    let numbers = || (-40_i32..90).prop_map(|number| f64::from(number) / 8.0);
    let steps = || 1_i64..40;
    let series = prop_oneof![
        vec((steps(), numbers()), 0..count_max),
        vec((steps(), values()), 0..count_max.min(30)),
    ];
    series.prop_map(|series| {
        let mut t = -500;
        let at = |(step, value)| {
            t += step;
            (t, value)
        };
        series.into_iter().map(at).collect()
    })
}

fn rollup(samples: &[(TimestampMs, f64)]) -> Rollup {
    let (t, v): (Vec<_>, Vec<_>) = samples.iter().copied().unzip();
    Rollup::of_samples(&t, &v)
}

/// What the definitions say, one number after the other.
fn by_definition(samples: &[(TimestampMs, f64)]) -> Rollup {
    let live: Samples = samples.iter().copied().filter(|(_, v)| !is_stale(*v)).collect();
    let is_stale = samples.last().is_some_and(|(_, v)| is_stale(*v));
    let ([first, ..], [.., last]) = (&live[..], &live[..]) else {
        return Rollup { is_stale, ..Rollup::EMPTY };
    };
    let values = || live.iter().map(|(_, v)| *v);
    let pairs = || live.windows(2).map(|pair| (pair[0].1, pair[1].1));
    let resets = || pairs().filter(|(before, after)| after < before);
    let is_change = |(a, b): &(f64, f64)| a != b && !(a.is_nan() && b.is_nan());
    Rollup {
        count: live.len() as u64,
        first_ms: first.0,
        last_ms: last.0,
        first: first.1,
        last: last.1,
        sum: values().sum(),
        min: values().fold(f64::NAN, |min, v| if v < min || min.is_nan() { v } else { min }),
        max: values().fold(f64::NAN, |max, v| if v > max || max.is_nan() { v } else { max }),
        corrections: resets().map(|(before, _)| before).sum(),
        resets: resets().count() as u64,
        changes: pairs().filter(is_change).count() as u64,
        is_stale,
    }
}

/// Asserts that both are the same to the bit, but for the order in which numbers were added.
fn check_same(a: &Rollup, b: &Rollup) -> Result<(), TestCaseError> {
    let is_near = |a: f64, b: f64| a == b || (a.is_nan() && b.is_nan()) || (a - b).abs() < 1e-3;
    prop_assert!(is_near(a.sum, b.sum) && is_near(a.corrections, b.corrections), "{a:?} {b:?}");
    let b = Rollup { sum: a.sum, corrections: a.corrections, ..*b };
    prop_assert!(a.same_bits(&b), "{a:?} {b:?}");
    Ok(())
}

proptest! {
    #[test]
    fn samples_at_once_come_to_what_the_definitions_say(samples in samples(600)) {
        check_same(&rollup(&samples), &by_definition(&samples))?;
    }

    #[test]
    fn it_does_not_matter_what_is_joined_first(
        samples in samples(60), cuts in any::<[prop::sample::Index; 2]>(),
    ) {
        let mut cuts = cuts.map(|cut| cut.index(samples.len() + 1));
        cuts.sort_unstable();
        let [a, b, c] = [&samples[..cuts[0]], &samples[cuts[0]..cuts[1]], &samples[cuts[1]..]];
        let [a, b, c] = [a, b, c].map(rollup);
        let whole = rollup(&samples);
        check_same(&a.then(&b).then(&c), &whole)?;
        check_same(&a.then(&b.then(&c)), &whole)?;
        prop_assert!(whole.then(&Rollup::EMPTY).same_bits(&whole));
        prop_assert!(Rollup::EMPTY.then(&whole).same_bits(&whole));
    }

    #[test]
    fn every_window_is_made_of_the_rollups_in_it(
        samples in samples(200),
        first_ms in -600_i64..600,
        step_ms in prop_oneof![Just(0_i64), 1_i64..200],
        steps in 1_usize..12,
        width_ms in 0_i64..500,
        piece in 1_usize..200,
    ) {
        let cuts = CutGrid { first_ms, step_ms, steps, width_ms };
        let mut series = RolledSeries::default();
        for piece in samples.chunks(piece) {
            let (t, v): (Vec<_>, Vec<_>) = piece.iter().copied().unzip();
            series.roll_up(&t, &v, &cuts);
        }
        prop_assert!(series.ends_ms.is_sorted_by(|a, b| a < b), "{:?}", series.ends_ms);
        prop_assert_eq!(series.ends_ms.len(), series.rollups.len());
        for step in 0..steps {
            let end_ms = first_ms + step_ms * step as i64;
            let is_inside = |t: &TimestampMs| end_ms - width_ms < *t && *t <= end_ms;
            let inside: Samples = samples.iter().copied().filter(|(t, _)| is_inside(t)).collect();
            let rollups = series.ends_ms.iter().zip(&series.rollups);
            let rollups = rollups.filter(|(end_ms, _)| is_inside(end_ms));
            let joined = rollups.fold(Rollup::EMPTY, |before, (_, it)| before.then(it));
            check_same(&joined, &rollup(&inside))?;
        }
    }
}

#[test]
fn a_mistake_in_any_field_is_found() {
    type Mistake = fn(Rollup, Rollup, Rollup) -> Rollup;
    let mistakes: [(&str, Mistake); 12] = [
        ("count", |left, _, all| Rollup { count: left.count, ..all }),
        ("first_ms", |_, right, all| Rollup { first_ms: right.first_ms, ..all }),
        ("last_ms", |left, _, all| Rollup { last_ms: left.last_ms, ..all }),
        ("first", |_, right, all| Rollup { first: right.first, ..all }),
        ("last", |left, _, all| Rollup { last: left.last, ..all }),
        ("sum", |left, _, all| Rollup { sum: left.sum, ..all }),
        ("min", |left, _, all| Rollup { min: left.min, ..all }),
        ("max", |left, _, all| Rollup { max: left.max, ..all }),
        // These three forget what happens between the two sides.
        ("corrections", |a, b, all| Rollup { corrections: a.corrections + b.corrections, ..all }),
        ("resets", |a, b, all| Rollup { resets: a.resets + b.resets, ..all }),
        ("changes", |a, b, all| Rollup { changes: a.changes + b.changes, ..all }),
        ("is_stale", |left, _, all| Rollup { is_stale: left.is_stale, ..all }),
    ];
    let holds = |join: Mistake| {
        let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
        let random = TestRng::deterministic_rng(config.rng_algorithm);
        let law = |samples: Samples| {
            let (left, right) = samples.split_at(samples.len() / 2);
            let (left, right) = (rollup(left), rollup(right));
            check_same(&join(left, right, left.then(&right)), &by_definition(&samples))
        };
        TestRunner::new_with_rng(config, random).run(&samples(60), law).is_ok()
    };
    assert!(holds(|_, _, all| all));
    for (field, mistake) in mistakes {
        assert!(!holds(mistake), "{field}");
    }
}

#[test]
fn a_window_alone_is_one_rollup() {
    let cuts = CutGrid { first_ms: 100, step_ms: 0, steps: 5, width_ms: 50 };
    assert_eq!(
        [40, 50, 51, 100, 101].map(|t| cuts.next(t)),
        [Some(50), Some(50), Some(100), Some(100), None]
    );
    let mut series = RolledSeries::default();
    series.roll_up(&[60, 70, 100], &[1.0, 2.0, 4.0], &cuts);
    assert_eq!((&series.ends_ms[..], series.rollups[0].sum), (&[100][..], 7.0));
}

#[test]
fn cuts_stand_at_the_ends_of_time() {
    for first_ms in [TimestampMs::MIN, 0, TimestampMs::MAX] {
        let cuts = CutGrid { first_ms, step_ms: 1, steps: 1, width_ms: TimestampMs::MAX };
        for t in [TimestampMs::MIN, 0, TimestampMs::MAX] {
            assert!(cuts.next(t).is_none_or(|cut| cut >= t), "{first_ms} {t}");
        }
    }
}

#[test]
fn a_sum_is_accurate_unless_it_cancels_or_overflows() {
    for (values, is_accurate) in [
        (&[][..], true),
        (&[0.0, 0.0], true),
        (&[1.0, 1e100], true),
        (&[-1.0, -1e100], true),
        (&[3.0, -2.0], true),
        (&[1.0, 1e100, 1.0, -1e100], false),
        (&[f64::MAX, f64::MAX], false),
        (&[1.0, f64::NAN], false),
    ] {
        let rollup = Rollup::of_samples(&[1, 2, 3, 4][..values.len()], values);
        assert_eq!(rollup.has_accurate_sum(), is_accurate, "{values:?}");
    }
}

proptest! {
    #[test]
    fn ascending_values_have_the_rollup_of_the_definitions(samples in samples(600)) {
        let mut values: Vec<f64> = samples.iter().map(|it| it.1).filter(|it| it.is_finite()).collect();
        values.sort_by(|a, b| a.partial_cmp(b).unwrap());
        let samples: Samples = (0..).zip(values).collect();
        check_same(&rollup(&samples), &by_definition(&samples))?;
    }
}
