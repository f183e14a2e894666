//! Adds deltas to totals, for floats and native histograms alike.

use std::sync::Arc;

use model::Histogram;
use model::histogram::ResetHint;

use crate::lookup::StoredValue;

/// Buckets on one side of a total before its resolution is reduced, unless a delta had more. A delta with few observations
/// has the finest resolution, so the union of such deltas keeps growing.
const SIDE_BUCKETS_MAX: usize = 320;

impl StoredValue {
    #[inline]
    pub(super) fn is_stale(&self) -> bool {
        match self {
            Self::Float(bits) => *bits == model::sample::STALE_NAN_BITS,
            Self::Histogram(histogram) => histogram.is_stale(),
        }
    }

    /// The number of buckets; 0 for a float.
    #[inline]
    pub(super) fn buckets(&self) -> usize {
        match self {
            Self::Float(_) => 0,
            Self::Histogram(it) => it.positive.counts.len() + it.negative.counts.len(),
        }
    }

    /// The sum; `None` if it is not finite, or the two differ in type or in custom bounds.
    #[inline]
    pub(super) fn plus(&self, delta: &Self) -> Option<Self> {
        match (self, delta) {
            (Self::Float(total), Self::Float(delta)) => {
                let sum = f64::from_bits(*total) + f64::from_bits(*delta);
                sum.is_finite().then(|| Self::Float(sum.to_bits()))
            }
            (Self::Histogram(total), Self::Histogram(delta)) => {
                add_histograms(total, delta).map(|sum| Self::Histogram(Arc::new(sum)))
            }
            _ => None,
        }
    }

    /// The total before this delta, if it is the first.
    pub(super) fn zero(&self) -> Self {
        match self {
            Self::Float(_) => Self::Float(0),
            Self::Histogram(delta) => Self::Histogram(Arc::new(Histogram {
                schema: delta.schema,
                zero_threshold: delta.zero_threshold,
                custom_bounds: Arc::clone(&delta.custom_bounds),
                ..Histogram::default()
            })),
        }
    }

    /// A copy of a counter reset must not be another reset.
    pub(super) fn without_hint(mut self) -> Self {
        if let Self::Histogram(histogram) = &mut self {
            Arc::make_mut(histogram).hint = ResetHint::Unknown;
        }
        self
    }
}

fn add_histograms(total: &Histogram, delta: &Histogram) -> Option<Histogram> {
    // A sum would have only the common bounds, for the life of the series.
    if total.custom_bounds != delta.custom_bounds || total.is_custom() != delta.is_custom() {
        return None;
    }
    // An empty histogram has an arbitrary schema, often 0, which must not reduce the resolution.
    let has_buckets = |it: &Histogram| {
        it.positive.counts.iter().chain(&it.negative.counts).any(|count| *count != 0.0)
    };
    let (base, other) = if has_buckets(total) { (total, delta) } else { (delta, total) };
    let mut sum = base.clone();
    // But a higher schema is a counter reset, which would count the total's zero bucket again.
    if has_buckets(other) || (total.count != 0.0 && !has_buckets(total)) {
        sum.add(other).ok()?;
    } else {
        sum.add(&Histogram { schema: base.schema, ..other.clone() }).ok()?;
    }
    sum.hint = ResetHint::Unknown;
    let buckets = |it: &Histogram| it.positive.counts.len().max(it.negative.counts.len());
    let buckets_max = match sum.is_custom() {
        true => model::chunk::histogram::BUCKETS_MAX / 2,
        false => SIDE_BUCKETS_MAX.max(buckets(total)).max(buckets(delta)),
    };
    sum.compact(0);
    while buckets(&sum) > buckets_max {
        sum.reduce_resolution(sum.schema - 1).ok()?;
    }
    (!sum.has_overflow() && !sum.sum.is_nan()).then_some(sum)
}
