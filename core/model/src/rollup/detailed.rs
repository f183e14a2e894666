//! Rollups with more detail, for series that want it.

use std::sync::Arc;

use super::{Distribution, Rollup, SampleRollup};
use crate::sample::is_stale;
use crate::time::TimestampMs;

/// A rollup, and how its values are spread if that is kept of the series.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DetailedRollup {
    /// The rollup.
    pub rollup: Rollup,
    /// `None` also without samples.
    pub distribution: Option<Arc<Distribution>>,
}

impl DetailedRollup {
    /// About how much memory it takes, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.distribution.as_ref().map_or(0, |it| it.bytes())
    }
}

impl SampleRollup for DetailedRollup {
    type Sample = f64;

    /// As [`Rollup::of_samples`], with their distribution.
    fn of_samples(timestamps_ms: &[TimestampMs], values: &[f64]) -> Self {
        let rollup = Rollup::of_samples(timestamps_ms, values);
        let distribution = match usize::try_from(rollup.count) {
            Ok(0) => return rollup.into(),
            Ok(count) if count == values.len() => Distribution::of_values(values),
            _ => {
                let live = values.iter().copied().filter(|value| !is_stale(*value));
                Distribution::of_values(&live.collect::<Vec<_>>())
            }
        };
        Self { rollup, distribution: Some(Arc::new(distribution)) }
    }

    fn then(&self, later: &Self) -> Self {
        let known = |of: &Rollup| (of.count as f64, of.mean());
        let distribution = match (&self.distribution, &later.distribution) {
            (one, _) if later.rollup.count == 0 => one.clone(),
            (_, other) if self.rollup.count == 0 => other.clone(),
            (Some(one), Some(other)) => {
                let both = one.with(known(&self.rollup), other, known(&later.rollup));
                Some(Arc::new(both))
            }
            _ => None,
        };
        Self { rollup: self.rollup.then(&later.rollup), distribution }
    }

    fn count(&self) -> u64 {
        self.rollup.count
    }

    fn times_ms(&self) -> (TimestampMs, TimestampMs) {
        self.rollup.times_ms()
    }
}

impl From<Rollup> for DetailedRollup {
    fn from(rollup: Rollup) -> Self {
        Self { rollup, distribution: None }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::rollup::distribution::variance;
    use crate::sample::stale_nan;

    fn joined(parts: &[DetailedRollup]) -> DetailedRollup {
        parts.iter().fold(DetailedRollup::default(), |before, it| before.then(it))
    }

    proptest! {
        #[test]
        fn however_samples_are_put_together_their_distribution_is_that_of_all(
            values in vec(prop_oneof![9 => -1e6_f64..1e6, 1 => Just(stale_nan())], 1..300),
            part in 1_usize..50,
            first in 0_usize..10,
        ) {
            let times: Vec<i64> = (0..).take(values.len()).collect();
            let parts = times.chunks(part).zip(values.chunks(part));
            let parts: Vec<_> = parts.map(|(t, v)| DetailedRollup::of_samples(t, v)).collect();
            let (before, after) = parts.split_at(first.min(parts.len()));
            let live: Vec<f64> = values.iter().copied().filter(|value| !is_stale(*value)).collect();
            let expected = Distribution::of_values(&live);
            for found in [joined(&parts), joined(before).then(&joined(after))] {
                let Some(found) = found.distribution else {
                    prop_assert!(live.is_empty());
                    continue;
                };
                prop_assert_eq!(&found.buckets, &expected.buckets);
                let apart = (found.variance - variance(&live)).abs();
                prop_assert!(apart <= 1e-9 * expected.variance, "{} {}", found.variance, expected.variance);
            }
        }
    }

    #[test]
    fn equal_values_have_no_variance_and_large_ones_keep_theirs() {
        let of = |values: &[f64]| DetailedRollup::of_samples(&vec![0; values.len()], values);
        let variance_of = |one: &[f64], other: &[f64]| {
            of(one).then(&of(other)).distribution.map(|of| of.variance).unwrap()
        };
        assert_eq!(variance_of(&[0.1; 7], &[0.1; 1_000]), 0.0);
        assert_eq!(variance_of(&[1e12, 1e12 + 4.0], &[1e12, 1e12 + 4.0]), 4.0);
        assert!(variance_of(&[1.0], &[f64::INFINITY]).is_nan());
        // Nobody knows the other part's.
        assert_eq!(of(&[1.0]).then(&Rollup::of(1, 2.0).into()).distribution, None);
    }
}
