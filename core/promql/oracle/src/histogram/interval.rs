//! Where the observations of a bucket are taken to lie. Quantiles, fractions and trimmed histograms all follow from it,
//! for native histograms as for classic ones.
//!
//! | bucket | its observations lie |
//! |---|---|
//! | custom, classic, around zero | evenly |
//! | exponential | evenly on a logarithmic scale |
//! | custom or classic, open to one side | beyond all numbers on that side |
//!
//! Source: Prometheus' specification of native histograms, `promql/quantile.go`.

use super::{BoundedBucket, FloatHistogram};

/// A bucket as a part of an axis.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Interval {
    pub(crate) lower: f64,
    pub(crate) upper: f64,
    pub(crate) count: f64,
    /// Observations in all intervals below.
    pub(crate) below: f64,
    pub(crate) is_logarithmic: bool,
}

impl Interval {
    /// The share of its observations that is at most `value`.
    pub(crate) fn share_up_to(&self, value: f64) -> f64 {
        let Self { lower, upper, .. } = *self;
        if value <= lower {
            0.0
        } else if value >= upper || lower == f64::NEG_INFINITY {
            1.0
        } else if upper == f64::INFINITY {
            0.0
        } else if !self.is_logarithmic {
            (value - lower) / (upper - lower)
        } else if lower < 0.0 {
            1.0 - self.mirrored().share_up_to(-value)
        } else {
            (value / lower).ln() / (upper / lower).ln()
        }
    }

    /// The value up to which that share of its observations lies: a mean of the bounds, weighted.
    pub(crate) fn value_at(&self, share: f64) -> f64 {
        let Self { lower, upper, .. } = *self;
        if !self.is_logarithmic {
            return match (lower, upper) {
                (f64::NEG_INFINITY, _) => upper,
                (_, f64::INFINITY) => lower,
                _ => lower + (upper - lower) * share,
            };
        }
        if lower < 0.0 {
            return -self.mirrored().value_at(1.0 - share);
        }
        lower.powf(1.0 - share) * upper.powf(share)
    }

    /// The same on the other side of 0.
    const fn mirrored(&self) -> Self {
        Self { lower: -self.upper, upper: -self.lower, ..*self }
    }
}

/// How many observations are at most `value`, of `total`.
pub(crate) fn rank(intervals: &[Interval], value: f64, total: f64) -> f64 {
    let reaches_it = |interval: &&Interval| interval.upper > value || interval.lower >= value;
    match intervals.iter().find(reaches_it) {
        Some(interval) if interval.lower >= value => interval.below,
        Some(interval) => interval.below + interval.count * interval.share_up_to(value),
        None => total,
    }
}

/// The part of `total` observations that lies between two values.
pub(crate) fn fraction(intervals: &[Interval], lower: f64, upper: f64, total: f64) -> f64 {
    // A rank that is NaN stays.
    let rank = |value| match rank(intervals, value, total) {
        rank if rank > total => total,
        rank => rank,
    };
    rank(upper) - rank(lower)
}

impl FloatHistogram {
    /// Its buckets in ascending order. Without negative buckets, nothing around zero is taken to be negative, and without
    /// positive ones nothing positive; nor is anything in the first custom bucket if that ends above 0.
    pub(crate) fn intervals(&self) -> Vec<Interval> {
        let is_custom = self.uses_custom_buckets();
        let is_positive = self.negative.is_empty() && !self.positive.is_empty();
        let is_negative = self.positive.is_empty() && !self.negative.is_empty();
        let mut below = 0.0;
        let interval = |BoundedBucket { lower, upper, count }| {
            let is_around_zero = lower <= 0.0 && upper >= 0.0 && !is_custom;
            let is_first = lower == f64::NEG_INFINITY && upper > 0.0;
            let begins_at_zero = (is_around_zero && is_positive) || is_first;
            let interval = Interval {
                lower: if begins_at_zero { 0.0 } else { lower },
                upper: if is_around_zero && is_negative { 0.0 } else { upper },
                count,
                below,
                is_logarithmic: !is_custom && !is_around_zero,
            };
            below += count;
            interval
        };
        self.all_buckets().map(interval).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_of_observations_ends_at_its_value() {
        for (lower, upper, is_logarithmic) in
            [(1.0, 3.0, false), (-2.0, 2.0, false), (1.0, 4.0, true), (-4.0, -1.0, true)]
        {
            let it = Interval { lower, upper, count: 1.0, below: 0.0, is_logarithmic };
            for share in [0.0, 0.25, 0.5, 1.0] {
                let value = it.value_at(share);
                assert!((it.share_up_to(value) - share).abs() < 1e-12, "{it:?} {share} {value}");
            }
        }
        let doubled =
            Interval { lower: 1.0, upper: 4.0, count: 1.0, below: 0.0, is_logarithmic: true };
        assert_eq!(doubled.value_at(0.5), 2.0);
    }
}
