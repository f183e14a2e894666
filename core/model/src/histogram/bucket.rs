//! Buckets with their bounds.

use super::bounds::{custom_bound, exponential_bound};
use super::{Histogram, IndexedBuckets};

/// One bucket and where it lies.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Bucket {
    /// The lower bound.
    pub lower: f64,
    /// The upper bound.
    pub upper: f64,
    /// Whether the lower bound itself counts here.
    pub includes_lower: bool,
    /// Whether the upper bound itself counts here.
    pub includes_upper: bool,
    /// Observations.
    pub count: f64,
}

/// The side and the index of a bucket.
#[derive(Debug, Clone, Copy)]
pub(super) enum BucketLocation {
    Negative(i32),
    Zero,
    Positive(i32),
}

impl Histogram {
    /// The upper bound of positive bucket `index`, or of custom bucket `index`.
    #[inline]
    #[must_use]
    pub fn bound(&self, index: i32) -> f64 {
        if self.is_custom() {
            custom_bound(index, &self.custom_bounds)
        } else {
            exponential_bound(index, self.schema)
        }
    }

    /// The zero bucket, populated or not; custom buckets have none.
    #[must_use]
    pub fn zero_bucket(&self) -> Option<Bucket> {
        (!self.is_custom()).then_some(Bucket {
            lower: -self.zero_threshold,
            upper: self.zero_threshold,
            includes_lower: true,
            includes_upper: true,
            count: self.zero_count,
        })
    }

    /// The buckets above zero, or the custom ones, ascending.
    pub fn positive_buckets(&self) -> impl DoubleEndedIterator<Item = Bucket> + Clone + '_ {
        self.positive.indexed().map(|(index, count)| self.positive_bucket(index, count))
    }

    /// The buckets below zero, away from zero: descending.
    pub fn negative_buckets(&self) -> impl DoubleEndedIterator<Item = Bucket> + Clone + '_ {
        let buckets: IndexedBuckets<'_> = self.negative.indexed();
        buckets.map(|(index, count)| self.negative_bucket(index, count))
    }

    /// All present buckets ascending, the zero bucket only when it is populated. Buckets that
    /// overlap with the zero bucket begin (or end) at the zero threshold.
    pub fn buckets(&self) -> impl DoubleEndedIterator<Item = Bucket> + '_ {
        self.located_counts().map(|(location, count)| self.bucket(location, count))
    }

    /// As [`Histogram::buckets`], without the bounds, which take far longer to compute than a count takes to add.
    pub(super) fn located_counts(
        &self,
    ) -> impl DoubleEndedIterator<Item = (BucketLocation, f64)> + '_ {
        let negative =
            self.negative.indexed().map(|(i, count)| (BucketLocation::Negative(i), count));
        let positive =
            self.positive.indexed().map(|(i, count)| (BucketLocation::Positive(i), count));
        let has_zero = !self.is_custom() && self.zero_count > 0.0;
        let zero = has_zero.then_some((BucketLocation::Zero, self.zero_count));
        negative.rev().chain(zero).chain(positive)
    }

    /// The bucket that [`Histogram::buckets`] yields for one of [`Histogram::located_counts`].
    #[inline]
    pub(super) fn bucket(&self, location: BucketLocation, count: f64) -> Bucket {
        let mut bucket = match location {
            BucketLocation::Negative(index) => self.negative_bucket(index, count),
            BucketLocation::Zero => self.zero_bucket().unwrap_or_default(),
            BucketLocation::Positive(index) => self.positive_bucket(index, count),
        };
        let threshold = self.zero_threshold;
        if bucket.upper < 0.0 && bucket.upper > -threshold {
            bucket.upper = -threshold;
        } else if bucket.lower > 0.0 && bucket.lower < threshold {
            bucket.lower = threshold;
        }
        bucket
    }

    fn positive_bucket(&self, index: i32, count: f64) -> Bucket {
        Bucket {
            lower: self.bound(index.wrapping_sub(1)),
            upper: self.bound(index),
            includes_lower: self.is_custom() && index == 0,
            includes_upper: true,
            count,
        }
    }

    fn negative_bucket(&self, index: i32, count: f64) -> Bucket {
        Bucket {
            lower: -exponential_bound(index, self.schema),
            upper: -exponential_bound(index.wrapping_sub(1), self.schema),
            includes_lower: true,
            includes_upper: false,
            count,
        }
    }
}
