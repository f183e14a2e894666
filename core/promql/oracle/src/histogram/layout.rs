//! How two histograms get the same buckets: the coarser schema, the wider zero bucket, the bounds that both have.

use super::bounds::upper_bound;
use super::{BucketCounts, FloatHistogram, IncompatibleSchemas};

/// Gives both the same buckets; returns whether custom bounds were given up for it.
pub(super) fn align(
    a: &mut FloatHistogram,
    b: &mut FloatHistogram,
) -> Result<bool, IncompatibleSchemas> {
    if a.uses_custom_buckets() != b.uses_custom_buckets() {
        return Err(IncompatibleSchemas);
    }
    if a.uses_custom_buckets() {
        if a.custom_values == b.custom_values {
            return Ok(false);
        }
        let in_b = |bound: &f64| b.custom_values.contains(bound);
        let bounds: Vec<f64> = a.custom_values.iter().copied().filter(in_b).collect();
        a.keep_bounds(&bounds);
        b.keep_bounds(&bounds);
        return Ok(true);
    }
    let mut zero = b.clone();
    while a.zero_threshold.to_bits() != zero.zero_threshold.to_bits() {
        zero.widen_zero(a.zero_threshold);
        a.widen_zero(zero.zero_threshold);
    }
    (b.zero_count, b.zero_threshold) = (zero.zero_count, zero.zero_threshold);
    let schema = a.schema.min(b.schema);
    a.reduce(schema);
    b.reduce(schema);
    // Prometheus leaves out what is in the zero bucket only now: of a bucket that the coarser schema
    // has made reach beyond it, nothing.
    b.leave_out_zero();
    Ok(false)
}

impl FloatHistogram {
    /// These numbers, which once had the buckets of `other`, in the buckets that `other` has now.
    pub(super) fn fitted(mut self, other: &Self) -> Self {
        if self.uses_custom_buckets() {
            self.keep_bounds(&other.custom_values);
        } else {
            self.absorb(other.zero_threshold);
            self.reduce(other.schema);
        }
        self
    }

    /// Goes down to a coarser schema, in which each bucket has a power of 2 of these.
    pub(crate) fn reduce(&mut self, schema: i32) {
        let by = self.schema - schema;
        if by <= 0 || self.uses_custom_buckets() {
            return;
        }
        for side in [&mut self.positive, &mut self.negative] {
            let mut reduced = BucketCounts::new();
            for (index, count) in &*side {
                *reduced.entry(((index - 1) >> by) + 1).or_default() += count;
            }
            *side = reduced;
        }
        self.schema = schema;
    }

    /// Merges custom buckets until only these bounds are left.
    fn keep_bounds(&mut self, bounds: &[f64]) {
        let mut merged = BucketCounts::new();
        for (index, count) in &self.positive {
            let upper = self.upper(*index);
            let below = bounds.iter().filter(|bound| **bound < upper).count();
            *merged.entry(i32::try_from(below).unwrap_or(i32::MAX)).or_default() += count;
        }
        self.positive = merged;
        self.custom_values = bounds.to_vec();
    }

    /// The upper bound of a positive bucket.
    pub(super) fn upper(&self, index: i32) -> f64 {
        if self.uses_custom_buckets() {
            let bound = usize::try_from(index).ok().and_then(|i| self.custom_values.get(i));
            return bound.copied().unwrap_or(f64::INFINITY);
        }
        upper_bound(index, self.schema)
    }

    /// The lower bound of a positive bucket.
    pub(super) fn lower(&self, index: i32) -> f64 {
        let is_first = self.uses_custom_buckets() && index == 0;
        if is_first { f64::NEG_INFINITY } else { self.upper(index - 1) }
    }

    /// Makes the zero bucket reach at least to `threshold`; a populated bucket that the threshold
    /// would cut goes in whole.
    fn widen_zero(&mut self, threshold: f64) {
        if threshold <= self.zero_threshold {
            return;
        }
        let mut threshold = threshold;
        let populated = || self.positive.iter().chain(&self.negative).filter(|(_, n)| **n != 0.0);
        while let Some((index, _)) = populated()
            .find(|(index, _)| self.lower(**index) < threshold && self.upper(**index) > threshold)
        {
            threshold = self.upper(*index);
        }
        self.absorb(threshold);
    }

    /// Forgets the buckets that end within the zero bucket.
    fn leave_out_zero(&mut self) {
        let (schema, threshold) = (self.schema, self.zero_threshold);
        for side in [&mut self.positive, &mut self.negative] {
            side.retain(|index, _| upper_bound(*index, schema) > threshold);
        }
    }

    /// Moves all buckets that begin below `threshold` into the zero bucket. Prometheus forgets those that
    /// are empty by then, wherever they lie.
    fn absorb(&mut self, threshold: f64) {
        let schema = self.schema;
        for side in [&mut self.positive, &mut self.negative] {
            side.retain(|index, count| {
                let is_inside = upper_bound(index - 1, schema) < threshold;
                self.zero_count += if is_inside { *count } else { 0.0 };
                !is_inside && *count != 0.0
            });
        }
        self.zero_threshold = threshold;
    }
}
