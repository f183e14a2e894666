//! How the values of consecutive samples are spread: what `stddev_over_time` and `quantile_over_time` need beside a
//! [`super::Rollup`].
//!
//! Quantiles come from a sketch (DDSketch): each value is counted in a bucket, and every bucket reaches 2 % further than the
//! one before. So the number in the middle of a bucket is within 1 % of all values in it, whatever their size. Sketches are
//! joined by adding their counts, and nothing is lost.

use crate::kahan;

/// How many times the lower bound of a bucket its upper one is.
const GROWTH: f64 = 1.02;

/// The natural logarithm of [`GROWTH`].
const LN_GROWTH: f64 = 0.019_802_627_296_179_73;

/// The bucket whose upper bound is 1. Positive doubles are in those from 2,408 to 75,843.
const BUCKET_OF_ONE: i32 = 40_000;

/// The bucket of infinity.
const BUCKET_OF_INFINITY: i32 = 80_000;

/// The bucket of NaN, which comes before all numbers, as for `quantile_over_time`.
const BUCKET_OF_NAN: i32 = -BUCKET_OF_INFINITY - 1;

/// The most buckets of a sketch, which are enough for values of 35 orders of magnitude. If there are more, the lowest ones
/// are joined.
pub const BUCKETS_MAX: usize = 4096;

/// How some values are spread.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Distribution {
    /// Their variance, as `stdvar_over_time` has it.
    pub variance: f64,
    /// Buckets with any of them, ascending.
    pub buckets: Vec<SketchBucket>,
}

/// How many values lie between two bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SketchBucket {
    /// Which bucket: the greater, the greater are its values.
    pub number: i32,
    /// How many values.
    pub count: u32,
}

impl Distribution {
    /// Of values without stale markers.
    #[must_use]
    pub fn of_values(values: &[f64]) -> Self {
        let one = |value: &f64| SketchBucket { number: SketchBucket::number_of(*value), count: 1 };
        Self { variance: variance(values), buckets: join(values.iter().map(one).collect()) }
    }

    /// Of the values of both. Each comes with how many they are, and their mean.
    pub(super) fn with(
        &self,
        (count, mean): (f64, f64),
        other: &Self,
        (other_count, other_mean): (f64, f64),
    ) -> Self {
        let (share, apart) = (count / (count + other_count), other_mean - mean);
        let inside = share * self.variance + (1.0 - share) * other.variance;
        Self {
            variance: inside + share * (1.0 - share) * apart * apart,
            buckets: join([&*self.buckets, &*other.buckets].concat()),
        }
    }

    /// About how much memory it takes, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        size_of::<Self>() + self.buckets.capacity() * size_of::<SketchBucket>()
    }
}

/// Makes one bucket of all that have the same number.
fn join(mut buckets: Vec<SketchBucket>) -> Vec<SketchBucket> {
    // Those of a sketch ascend already, and such runs are merged in one pass.
    buckets.sort_by_key(|bucket| bucket.number);
    buckets.dedup_by(|next, kept| {
        let is_same = next.number == kept.number;
        if is_same {
            kept.count = kept.count.saturating_add(next.count);
        }
        is_same
    });
    let excess = buckets.len().saturating_sub(BUCKETS_MAX);
    let lowest = buckets.drain(..excess).fold(0, |sum: u32, it| sum.saturating_add(it.count));
    if let Some(first) = buckets.first_mut() {
        first.count = first.count.saturating_add(lowest);
    }
    buckets
}

impl SketchBucket {
    /// The number of the bucket that has `value`.
    #[must_use]
    pub fn number_of(value: f64) -> i32 {
        if value.is_nan() {
            return BUCKET_OF_NAN;
        }
        if value == 0.0 {
            return 0;
        }
        let number = if value.is_infinite() {
            BUCKET_OF_INFINITY
        } else {
            #[expect(
                clippy::cast_possible_truncation,
                reason = "at most 37,593 on both sides of 0"
            )]
            let from_one = (value.abs().ln() / LN_GROWTH).ceil() as i32;
            BUCKET_OF_ONE + from_one
        };
        if value < 0.0 { -number } else { number }
    }

    /// A number that is within 1 % of all values in the bucket `number`.
    #[must_use]
    pub fn value_of(number: i32) -> f64 {
        if number <= BUCKET_OF_NAN {
            return f64::NAN;
        }
        let size = match number.abs() {
            0 => 0.0,
            BUCKET_OF_INFINITY.. => f64::INFINITY,
            number => {
                let upper = (f64::from(number - BUCKET_OF_ONE) * LN_GROWTH).exp();
                upper * (2.0 / (1.0 + GROWTH))
            }
        };
        if number < 0 { -size } else { size }
    }
}

/// The variance of all values, by Welford's method with compensated sums, as Prometheus has it.
#[must_use]
pub fn variance(values: &[f64]) -> f64 {
    let (mut count, mut mean, mut squares) = (0.0, (0.0, 0.0), (0.0, 0.0));
    for value in values {
        count += 1.0;
        let delta = value - (mean.0 + mean.1);
        mean = kahan::add(mean.0, mean.1, delta / count);
        squares = kahan::add(squares.0, squares.1, delta * (value - (mean.0 + mean.1)));
    }
    (squares.0 + squares.1) / count
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn numbers() -> impl Strategy<Value = f64> {
        prop_oneof![
            4 => (-20_i32..100).prop_map(|number| f64::from(number) / 8.0),
            1 => any::<u64>().prop_map(f64::from_bits),
        ]
    }

    proptest! {
        #[test]
        fn a_bucket_tells_each_value_within_a_hundredth_and_keeps_their_order(
            value in numbers(),
            other in numbers(),
        ) {
            let found = SketchBucket::value_of(SketchBucket::number_of(value));
            // At the ends of the doubles there is no hundredth left.
            if value.is_normal() && value.abs() < 1e308 {
                prop_assert!((found - value).abs() <= 0.01 * value.abs(), "{found} {value}");
            }
            prop_assert_eq!((found.is_nan(), found == 0.0), (value.is_nan(), value == 0.0));
            if value <= other || value.is_nan() {
                prop_assert!(SketchBucket::number_of(value) <= SketchBucket::number_of(other));
            }
        }

        #[test]
        fn it_does_not_matter_in_which_order_sketches_are_joined(
            parts in vec(vec((0_i32..20_000, 1_u32..5), 0..3_000), 3),
        ) {
            let sketch = |part: &Vec<(i32, u32)>| {
                join(part.iter().map(|(number, count)| SketchBucket { number: *number, count: *count }).collect())
            };
            let [a, b, c] = [0, 1, 2].map(|part| sketch(&parts[part]));
            let both = |one: &[SketchBucket], other: &[SketchBucket]| join([one, other].concat());
            let joined = both(&both(&a, &b), &c);
            prop_assert_eq!(&joined, &both(&a, &both(&c, &b)));
            prop_assert!(joined.len() <= BUCKETS_MAX);
            let all: u32 = parts.iter().flatten().map(|(_, count)| count).sum();
            prop_assert_eq!(joined.iter().map(|bucket| bucket.count).sum::<u32>(), all);
        }
    }

    #[test]
    fn numbers_of_buckets_are_those_in_stored_files() {
        for (value, number) in [
            (f64::NAN, -80_001),
            (f64::NEG_INFINITY, -80_000),
            (-1.0, -40_000),
            (-0.0, 0),
            (5e-324, 2_408),
            (0.5, 39_965),
            (1.0, 40_000),
            (1.01, 40_001),
            (100.0, 40_233),
            (f64::MAX, 75_843),
            (f64::INFINITY, 80_000),
        ] {
            assert_eq!(SketchBucket::number_of(value), number, "{value}");
        }
        assert!(SketchBucket::value_of(i32::MIN).is_nan());
    }
}
