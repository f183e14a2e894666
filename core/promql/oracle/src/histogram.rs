//! Native histograms, naively: Prometheus' algebra (`model/histogram/float_histogram.go`) over maps from bucket to
//! count.
//!
//! Two histograms get the same buckets ([`layout`]) before they meet; then each number is treated alone.

mod bounds;
pub(crate) mod interval;
mod layout;
mod trim;

use std::collections::BTreeMap;
use std::fmt;

use crate::number::general;

/// The schema of histograms with custom bounds.
pub const CUSTOM_BUCKETS_SCHEMA: i32 = -53;

/// Observations by bucket.
pub type BucketCounts = BTreeMap<i32, f64>;

/// What is known about a counter's reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CounterResetHint {
    /// Nothing.
    #[default]
    Unknown,
    /// It was reset since the sample before.
    CounterReset,
    /// It was not.
    NotCounterReset,
    /// It is no counter.
    Gauge,
}

/// A histogram of floats. Bucket `i` of schema `s` reaches from `2^((i-1)/2^s)`, exclusive, to
/// `2^(i/2^s)`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct FloatHistogram {
    /// Whether the counter was reset.
    pub counter_reset_hint: CounterResetHint,
    /// The resolution, or [`CUSTOM_BUCKETS_SCHEMA`].
    pub schema: i32,
    /// Up to where, on both sides, observations count as 0.
    pub zero_threshold: f64,
    /// Observations around 0.
    pub zero_count: f64,
    /// All observations.
    pub count: f64,
    /// Their sum.
    pub sum: f64,
    /// Observations above 0, or in custom buckets.
    pub positive: BucketCounts,
    /// Observations below 0, by the absolute value.
    pub negative: BucketCounts,
    /// The upper bounds of custom buckets; one more bucket has none.
    pub custom_values: Vec<f64>,
}

/// A bucket with its bounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct BoundedBucket {
    /// The lower bound.
    pub lower: f64,
    /// The upper bound.
    pub upper: f64,
    /// The observations.
    pub count: f64,
}

/// What came up when histograms were combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reconciliation {
    /// One says that it was reset, the other that it was not.
    pub counter_reset_collision: bool,
    /// Only the bounds that both have are left.
    pub bounds_reconciled: bool,
}

/// Histograms that cannot be combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("exponential and custom buckets cannot be combined")]
pub struct IncompatibleSchemas;

impl FloatHistogram {
    /// Whether its bounds are its own.
    #[must_use]
    pub const fn uses_custom_buckets(&self) -> bool {
        self.schema == CUSTOM_BUCKETS_SCHEMA
    }

    /// Adds `other`.
    ///
    /// # Errors
    /// When only one has custom buckets.
    pub fn add(&mut self, other: &Self) -> Result<Reconciliation, IncompatibleSchemas> {
        self.combine(other, |a, b| a + b)
    }

    /// Subtracts `other`.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn sub(&mut self, other: &Self) -> Result<Reconciliation, IncompatibleSchemas> {
        self.combine(other, |a, b| a - b)
    }

    fn combine(
        &mut self,
        other: &Self,
        with: impl Fn(f64, f64) -> f64,
    ) -> Result<Reconciliation, IncompatibleSchemas> {
        let mut other = other.clone();
        let bounds_reconciled = layout::align(self, &mut other)?;
        let counter_reset_collision = self.merge_hint(other.counter_reset_hint);
        self.each_with(&other, with);
        if bounds_reconciled {
            self.compact();
        }
        Ok(Reconciliation { counter_reset_collision, bounds_reconciled })
    }

    /// Adds `other` and returns what rounding took, together with what it took before.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn kahan_add(
        &mut self,
        other: &Self,
        lost: Option<Self>,
    ) -> Result<(Self, Reconciliation), IncompatibleSchemas> {
        let mut other = other.clone();
        let bounds_reconciled = layout::align(self, &mut other)?;
        let counter_reset_collision = self.merge_hint(other.counter_reset_hint);
        let mut lost = match lost {
            Some(lost) => lost.fitted(self),
            None => self.without_observations(),
        };
        let mut rounding = self.clone();
        rounding.each_with(&other, |sum, summand| {
            let total = sum + summand;
            match sum.abs() >= summand.abs() {
                _ if total.is_infinite() => f64::NAN,
                true => (sum - total) + summand,
                false => (summand - total) + sum,
            }
        });
        lost.each_with(&rounding, |lost, more| if more.is_nan() { 0.0 } else { lost + more });
        self.each_with(&other, |a, b| a + b);
        if bounds_reconciled {
            self.compact();
            lost.compact();
        }
        lost.counter_reset_hint = self.counter_reset_hint;
        Ok((lost, Reconciliation { counter_reset_collision, bounds_reconciled }))
    }

    /// A gauge makes a gauge, the unknown makes unknown; returns whether the two contradict.
    fn merge_hint(&mut self, other: CounterResetHint) -> bool {
        use CounterResetHint::{Gauge, Unknown};
        let hint = self.counter_reset_hint;
        if hint == other || hint == Gauge {
            return false;
        }
        self.counter_reset_hint = if other == Gauge { Gauge } else { Unknown };
        hint != Unknown && other != Unknown && other != Gauge
    }

    /// Combines number by number; buckets that one lacks have no observations.
    fn each_with(&mut self, other: &Self, with: impl Fn(f64, f64) -> f64) {
        self.zero_count = with(self.zero_count, other.zero_count);
        self.count = with(self.count, other.count);
        self.sum = with(self.sum, other.sum);
        let sides = [(&mut self.positive, &other.positive), (&mut self.negative, &other.negative)];
        for (own, others) in sides {
            for index in others.keys() {
                own.entry(*index).or_insert(0.0);
            }
            for (index, count) in own {
                *count = with(*count, others.get(index).copied().unwrap_or(0.0));
            }
        }
    }

    /// The same buckets, empty.
    fn without_observations(&self) -> Self {
        let mut empty = self.clone();
        empty.each_with(self, |_, _| 0.0);
        empty
    }

    /// Multiplies all counts and the sum.
    pub fn mul(&mut self, factor: f64) {
        self.numbers().for_each(|number| *number *= factor);
        if factor < 0.0 {
            self.counter_reset_hint = CounterResetHint::Gauge;
        }
    }

    /// Divides all counts and the sum; by 0, there are no buckets left.
    pub fn div(&mut self, divisor: f64) {
        self.numbers().for_each(|number| *number /= divisor);
        if divisor == 0.0 {
            self.positive.clear();
            self.negative.clear();
        }
        if divisor < 0.0 {
            self.counter_reset_hint = CounterResetHint::Gauge;
        }
    }

    /// All of them; custom buckets have no zero bucket.
    fn numbers(&mut self) -> impl Iterator<Item = &mut f64> {
        let zeros = usize::from(!self.uses_custom_buckets());
        let totals = [&mut self.count, &mut self.sum];
        let buckets = self.positive.values_mut().chain(self.negative.values_mut());
        std::iter::once(&mut self.zero_count).take(zeros).chain(totals).chain(buckets)
    }

    /// Forgets the buckets without observations.
    pub fn compact(&mut self) {
        self.positive.retain(|_, count| *count != 0.0);
        self.negative.retain(|_, count| *count != 0.0);
    }

    /// As [`Self::compact`].
    #[must_use]
    pub fn compacted(mut self) -> Self {
        self.compact();
        self
    }

    /// Whether all but the hint is the same, bit by bit.
    #[must_use]
    pub fn equals(&self, other: &Self) -> bool {
        let [a, b] = [self, other].map(|histogram| {
            let it = histogram.clone().compacted();
            let buckets = |counts: &BucketCounts| -> Vec<(i32, u64)> {
                counts.iter().map(|(index, count)| (*index, count.to_bits())).collect()
            };
            let numbers = [it.zero_threshold, it.zero_count, it.count, it.sum].map(f64::to_bits);
            let bounds: Vec<u64> = it.custom_values.iter().map(|bound| bound.to_bits()).collect();
            (it.schema, numbers, buckets(&it.positive), buckets(&it.negative), bounds)
        });
        a == b
    }

    /// Whether a counter began anew after `previous`: its hint says so, or something counts less.
    #[must_use]
    pub fn detect_reset(&self, previous: &Self) -> bool {
        match self.counter_reset_hint {
            CounterResetHint::CounterReset => return true,
            CounterResetHint::NotCounterReset => return false,
            CounterResetHint::Unknown | CounterResetHint::Gauge => {}
        }
        let is_finer =
            self.schema > previous.schema || self.zero_threshold < previous.zero_threshold;
        if self.count < previous.count || (is_finer && !self.uses_custom_buckets()) {
            return true;
        }
        let (mut now, mut before) = (self.clone(), previous.clone());
        let Ok(is_reconciled) = layout::align(&mut now, &mut before) else { return true };
        if is_reconciled {
            // Buckets were added up, and one that is not there counts as nothing.
            let of = |counts: &BucketCounts, index| counts.get(index).copied().unwrap_or(0.0);
            let mut indexes = now.positive.keys().chain(before.positive.keys());
            return indexes.any(|index| of(&now.positive, index) < of(&before.positive, index));
        }
        let is_threshold_moved = now.zero_threshold.to_bits() != self.zero_threshold.to_bits();
        is_threshold_moved || now.counts_less_than(&before)
    }

    /// Whether a bucket has fewer observations than in `before`, or has gone.
    fn counts_less_than(&self, before: &Self) -> bool {
        let is_less = |now: &BucketCounts, before: &BucketCounts| {
            before.iter().any(|(index, before)| match now.get(index) {
                Some(now) => now < before,
                None => *before != 0.0,
            })
        };
        self.zero_count < before.zero_count
            || is_less(&self.positive, &before.positive)
            || is_less(&self.negative, &before.negative)
    }

    /// Whether a number is infinite.
    #[must_use]
    pub fn has_overflow(&self) -> bool {
        self.clone().numbers().any(|number| number.is_infinite())
    }

    /// All buckets in ascending order, none of which reaches into the zero bucket; that one only if it
    /// is populated.
    pub fn all_buckets(&self) -> impl Iterator<Item = BoundedBucket> {
        let (zero, is_custom) = (self.zero_threshold, self.uses_custom_buckets());
        self.bounded(self.zero_count > 0.0).into_iter().map(move |bucket| {
            let BoundedBucket { lower, upper, .. } = bucket;
            match (is_custom, lower, upper) {
                (false, 0.0.., _) => BoundedBucket { lower: lower.max(zero), ..bucket },
                (false, _, ..=0.0) => BoundedBucket { upper: upper.min(-zero), ..bucket },
                _ => bucket,
            }
        })
    }

    /// All buckets in ascending order, the zero bucket only if `has_zero`.
    fn bounded(&self, has_zero: bool) -> Vec<BoundedBucket> {
        let (threshold, count) = (self.zero_threshold, self.zero_count);
        let zero = BoundedBucket { lower: -threshold, upper: threshold, count };
        let negative = self.negative.iter().rev().map(|(index, count)| BoundedBucket {
            lower: -self.upper(*index),
            upper: -self.lower(*index),
            count: *count,
        });
        let positive = self.positive.iter().map(|(index, count)| BoundedBucket {
            lower: self.lower(*index),
            upper: self.upper(*index),
            count: *count,
        });
        negative.chain(has_zero.then_some(zero)).chain(positive).collect()
    }
}

impl fmt::Display for FloatHistogram {
    /// `{count:4, sum:5, (0.5,1]:1, (1,2]:3}`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{count:{}, sum:{}", general(self.count), general(self.sum))?;
        let buckets = self.bounded(self.zero_count != 0.0).into_iter();
        for BoundedBucket { lower, upper, count } in buckets.filter(|it| it.count != 0.0) {
            let (is_closed_below, is_closed_above) = match self.uses_custom_buckets() {
                true => (lower == f64::NEG_INFINITY, true),
                false => (lower.is_sign_negative(), upper >= 0.0),
            };
            let open = if is_closed_below { '[' } else { '(' };
            let close = if is_closed_above { ']' } else { ')' };
            let [lower, upper, count] = [lower, upper, count].map(general);
            write!(f, ", {open}{lower},{upper}{close}:{count}")?;
        }
        f.write_str("}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exponential(schema: i32, buckets: &[f64]) -> FloatHistogram {
        let total = buckets.iter().sum();
        let positive = (0..).zip(buckets.iter().copied()).collect();
        FloatHistogram { schema, count: total, sum: total, positive, ..FloatHistogram::default() }
    }

    #[test]
    fn the_coarser_resolution_wins() {
        let mut sum = exponential(1, &[1.0, 2.0, 4.0]);
        sum.add(&exponential(0, &[10.0, 20.0])).unwrap();
        assert_eq!((sum.schema, sum.count), (0, 37.0));
        assert_eq!(sum.to_string(), "{count:37, sum:37, (0.5,1]:11, (1,2]:26}");
    }

    #[test]
    fn a_wider_zero_bucket_takes_populated_buckets_whole() {
        let mut sum = exponential(0, &[1.0, 2.0]);
        let zero = FloatHistogram {
            zero_threshold: 0.75,
            zero_count: 5.0,
            count: 5.0,
            ..FloatHistogram::default()
        };
        sum.add(&zero).unwrap();
        assert_eq!((sum.zero_threshold, sum.zero_count), (1.0, 6.0));
        assert_eq!(sum.positive, BucketCounts::from([(1, 2.0)]));
    }

    #[test]
    fn a_lower_bucket_is_a_reset_even_if_the_count_grows() {
        let (before, now) = (exponential(0, &[2.0, 1.0]), exponential(0, &[1.0, 5.0]));
        assert!(now.detect_reset(&before) && !before.detect_reset(&before));
    }
}
