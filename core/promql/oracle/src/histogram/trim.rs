//! `</` and `>/`: what is left of a histogram below or above a value (`TrimBuckets`). Each bucket is cut in two, and one
//! part goes.
//!
//! Count and sum become those of the buckets that are left, if anything was taken from one: the sum as if all
//! observations of a bucket were in its middle.

use super::FloatHistogram;
use super::interval::Interval;
use crate::sums::sum;

/// Where to trim.
#[derive(Debug, Clone, Copy)]
struct Cut {
    at: f64,
    /// Whether what is below is kept.
    keeps_below: bool,
}

impl FloatHistogram {
    /// Forgets the observations above `at` if `keeps_below`, else those below it.
    pub fn trim(&mut self, at: f64, keeps_below: bool) {
        let cut = Cut { at, keeps_below };
        let mut left = self.clone().compacted();
        let (has_negative, has_positive) = (!left.negative.is_empty(), !left.positive.is_empty());
        let (mut parts, mut is_trimmed) = (Vec::new(), false);
        let mut keep = |part: Interval, count: &mut f64| {
            is_trimmed |= part.count.to_bits() != count.to_bits();
            *count = part.count;
            parts.push(part);
        };
        let is_logarithmic = !self.uses_custom_buckets();
        let interval = |lower, upper, count, is_logarithmic| Interval {
            lower,
            upper,
            count,
            below: 0.0,
            is_logarithmic,
        };
        for (index, count) in &mut left.negative {
            let (lower, upper) = (-self.upper(*index), -self.lower(*index));
            keep(cut.of_bucket(interval(lower, upper, *count, is_logarithmic)), count);
        }
        for (index, count) in &mut left.positive {
            let (lower, upper) = (self.lower(*index), self.upper(*index));
            keep(cut.of_bucket(interval(lower, upper, *count, is_logarithmic)), count);
        }
        if left.zero_count > 0.0 {
            let is_positive = has_positive && !has_negative;
            let is_negative = has_negative && !has_positive;
            let lower = if is_positive { 0.0 } else { -self.zero_threshold };
            let upper = if is_negative { 0.0 } else { self.zero_threshold };
            keep(cut.part(interval(lower, upper, left.zero_count, false)), &mut left.zero_count);
        }
        if is_trimmed {
            let middles = parts.iter().filter(|part| part.count != 0.0).map(Interval::middle_sum);
            left.sum = sum(middles);
            left.count = sum(parts.iter().map(|part| part.count));
            left.compact();
            *self = left;
        }
    }
}

impl Cut {
    /// What is kept of a bucket. One that is compared with NaN is on neither side. How observations lie in a bucket
    /// without a lower bound is not known: it is taken to begin at 0, and goes when it is cut below that.
    fn of_bucket(self, bucket: Interval) -> Interval {
        let is_inside = bucket.lower < self.at && self.at < bucket.upper;
        let is_open = bucket.lower == f64::NEG_INFINITY && bucket.upper > 0.0;
        let is_unknown = bucket.upper == f64::INFINITY || (self.at < 0.0 && !self.keeps_below);
        if self.at.is_nan() || (is_open && is_inside && is_unknown) {
            return Interval { count: 0.0, ..bucket };
        }
        let begins_at_zero = is_open && bucket.upper < f64::INFINITY;
        self.part(Interval { lower: if begins_at_zero { 0.0 } else { bucket.lower }, ..bucket })
    }

    /// The part of an interval that is kept.
    fn part(self, of: Interval) -> Interval {
        let share = of.share_up_to(self.at);
        let is_whole = share == if self.keeps_below { 1.0 } else { 0.0 };
        let is_nothing = share == if self.keeps_below { 0.0 } else { 1.0 };
        let count = match self.keeps_below {
            _ if is_whole => of.count,
            _ if is_nothing => 0.0,
            true => of.count * share,
            false => of.count - of.count * share,
        };
        match self.keeps_below {
            true => Interval { count, upper: of.upper.min(self.at), ..of },
            false => Interval { count, lower: of.lower.max(self.at), ..of },
        }
    }
}

impl Interval {
    /// The sum of its observations if all were in the middle: the geometric one on a logarithmic scale, the only bound
    /// where there is one.
    fn middle_sum(&self) -> f64 {
        let Self { lower, upper, .. } = *self;
        let middle = match (lower, upper) {
            (f64::NEG_INFINITY, f64::INFINITY) => 0.0,
            (f64::NEG_INFINITY, bound) | (bound, f64::INFINITY) => bound,
            _ if self.is_logarithmic => (lower.abs().sqrt() * upper.abs().sqrt()).copysign(upper),
            _ => f64::midpoint(lower, upper),
        };
        middle * self.count
    }
}
