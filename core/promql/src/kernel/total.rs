//! The sum or the mean of native histograms at one step, as a state that merges.
//!
//! Sums are compensated number by number. A mean is a sum and a count until a number would overflow,
//! then a mean that grows by fractions, as that of floats ([`super::aggregate`]).

use std::sync::Arc;

use model::Histogram;
use model::histogram::ResetHint;

/// A sum beyond which adding may overflow.
const LARGE: f64 = f64::MAX / 4.0;

/// A sum or mean so far.
#[derive(Debug, Clone)]
pub(super) struct Total {
    /// The sum or the mean.
    sum: Histogram,
    /// What rounding took from it; `None` once a histogram came that cannot be added.
    compensation: Option<Histogram>,
    /// How many were added; negative once the sum is a mean.
    pub(super) count: f64,
    /// The hints of all that were added, as far as they contradict each other: both a reset and no
    /// reset are [`ResetHint::Gauge`].
    seen: ResetHint,
}

/// What happened while a histogram was added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Added {
    /// It has other buckets than those before: there will be no result.
    pub(super) is_incompatible: bool,
    /// Custom bounds differed: only those of both are left.
    pub(super) is_reconciled: bool,
}

impl Total {
    pub(super) fn of(first: &Histogram) -> Self {
        let seen = Self::of_hint(first.hint);
        let compensation = Some(first.no_compensation());
        Self { sum: first.clone(), compensation, count: 1.0, seen }
    }

    /// Adds one histogram to the sum or mean.
    pub(super) fn add(&mut self, histogram: &Histogram, is_mean: bool) -> Added {
        let total = self.count.abs() + 1.0;
        self.see(Self::of_hint(histogram.hint));
        let mut added = Added::default();
        if self.count > 0.0 {
            if !is_mean || !(is_large(&self.sum) || is_large(histogram)) {
                self.count = total;
                return self.add_parts(histogram, None);
            }
            let before = self.clone();
            added = self.add_parts(histogram, None);
            if added.is_incompatible || !self.sum.has_overflow() {
                self.count = total;
                return added;
            }
            *self = before;
            self.become_mean();
        }
        self.scale((total - 1.0) / total);
        let mut share = histogram.clone();
        share.div(total);
        self.count = -total;
        let again = self.add_parts(&share, None);
        Added {
            is_incompatible: added.is_incompatible || again.is_incompatible,
            is_reconciled: added.is_reconciled || again.is_reconciled,
        }
    }

    /// Merges the total of another partition.
    fn merge(&mut self, mut other: Self, is_mean: bool) -> Added {
        self.see(other.seen);
        let total = self.count.abs() + other.count.abs();
        if self.compensation.is_none() || other.compensation.is_none() {
            self.compensation = None;
            return Added::default();
        }
        let is_plain = self.count > 0.0 && other.count > 0.0;
        let may_overflow = is_mean && (is_large(&self.sum) || is_large(&other.sum));
        if is_plain && !may_overflow {
            self.count = total;
            return self.add_parts(&other.sum, other.compensation.as_ref());
        }
        if is_plain {
            let before = self.clone();
            let added = self.add_parts(&other.sum, other.compensation.as_ref());
            if added.is_incompatible || !self.sum.has_overflow() {
                self.count = total;
                return added;
            }
            *self = before;
        }
        for part in [&mut *self, &mut other] {
            let share = part.count.abs() / total;
            part.become_mean();
            part.scale(share);
        }
        self.count = -total;
        self.add_parts(&other.sum, other.compensation.as_ref())
    }

    /// Merges a total as [`Total::to_parts`] has sent it; a plain sum without a copy.
    pub(super) fn merge_parts(
        &mut self,
        sum: &Histogram,
        compensation: Option<&mut Histogram>,
        count: f64,
        is_mean: bool,
    ) -> Added {
        match compensation {
            Some(compensation) if !is_mean => {
                self.see(std::mem::replace(&mut compensation.hint, sum.hint));
                self.count += count;
                self.add_parts(sum, Some(compensation))
            }
            other => self.merge(Self::from_parts(sum, other.as_deref(), count), is_mean),
        }
    }

    /// The result, and whether hints contradicted each other; `None` when something could not be
    /// added.
    pub(super) fn finish(&self, is_mean: bool) -> Option<(Histogram, bool)> {
        let (mut sum, mut compensation) = (self.sum.clone(), self.compensation.clone()?);
        if is_mean && self.count > 0.0 {
            sum.div(self.count);
            compensation.div(self.count);
        }
        compensation.hint = sum.hint;
        sum.add(&compensation).ok()?;
        Some((sum, self.seen == ResetHint::Gauge))
    }

    /// The total as it travels: the sum and, unless something could not be added, the compensation
    /// with the hints that were seen for its own. The count travels apart.
    pub(super) fn to_parts(&self) -> impl Iterator<Item = Arc<Histogram>> {
        let compensation = self.compensation.clone().map(|mut compensation| {
            compensation.hint = self.seen;
            Arc::new(compensation)
        });
        std::iter::once(Arc::new(self.sum.clone())).chain(compensation)
    }

    /// As it was before [`Total::to_parts`].
    pub(super) fn from_parts(
        sum: &Histogram,
        compensation: Option<&Histogram>,
        count: f64,
    ) -> Self {
        let seen = compensation.map_or(ResetHint::Unknown, |compensation| compensation.hint);
        let mut compensation = compensation.cloned();
        if let Some(compensation) = &mut compensation {
            compensation.hint = sum.hint;
        }
        Self { sum: sum.clone(), compensation, count, seen }
    }

    const fn of_hint(hint: ResetHint) -> ResetHint {
        match hint {
            ResetHint::Reset | ResetHint::NotReset => hint,
            ResetHint::Unknown | ResetHint::Gauge => ResetHint::Unknown,
        }
    }

    fn see(&mut self, other: ResetHint) {
        self.seen = match (self.seen, other) {
            (seen, ResetHint::Unknown) => seen,
            (ResetHint::Unknown, other) => other,
            (seen, other) if seen == other => seen,
            _ => ResetHint::Gauge,
        };
    }

    fn add_parts(&mut self, sum: &Histogram, lost: Option<&Histogram>) -> Added {
        let mut added = Added::default();
        for part in std::iter::once(sum).chain(lost) {
            let Some(compensation) = &mut self.compensation else { return added };
            match self.sum.kahan_add(part, compensation) {
                Ok(combined) => added.is_reconciled |= combined.bounds_reconciled,
                Err(_) => {
                    self.compensation = None;
                    added.is_incompatible = true;
                }
            }
        }
        added
    }

    fn become_mean(&mut self) {
        if self.count > 0.0 {
            let count = self.count;
            self.sum.div(count);
            if let Some(compensation) = &mut self.compensation {
                compensation.div(count);
            }
            self.count = -count;
        }
    }

    fn scale(&mut self, factor: f64) {
        self.sum.mul(factor);
        if let Some(compensation) = &mut self.compensation {
            compensation.mul(factor);
        }
    }
}

fn is_large(histogram: &Histogram) -> bool {
    let numbers = [histogram.zero_count, histogram.count, histogram.sum];
    let counts = histogram.positive.counts.iter().chain(&histogram.negative.counts);
    numbers.iter().chain(counts).any(|number| number.abs() > LARGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn literal(text: &str) -> Histogram {
        text.parse().unwrap()
    }

    fn total(texts: &[&str], is_mean: bool) -> (Total, Added) {
        let mut total = Total::of(&literal(texts[0]));
        let mut all = Added::default();
        for text in &texts[1..] {
            let added = total.add(&literal(text), is_mean);
            all.is_incompatible |= added.is_incompatible;
            all.is_reconciled |= added.is_reconciled;
        }
        (total, all)
    }

    fn shown(total: &Total, is_mean: bool) -> String {
        total.finish(is_mean).map(|(histogram, _)| histogram.to_literal()).unwrap_or_default()
    }

    const A: &str = "{{schema:0 count:4 sum:5 buckets:[1 3]}}";
    const B: &str = "{{schema:0 count:2 sum:1 buckets:[1 1]}}";
    const HUGE: &str = "{{schema:0 count:1e308 sum:1e308 buckets:[1e308]}}";

    #[test]
    fn sums_and_means() {
        let sum = total(&[A, B], false).0;
        assert_eq!(shown(&sum, false), literal("{{count:6 sum:6 buckets:[2 4]}}").to_literal());
        let mean = total(&[A, B], true).0;
        assert_eq!(shown(&mean, true), literal("{{count:3 sum:3 buckets:[1 2]}}").to_literal());
    }

    #[test]
    fn a_mean_does_not_overflow() {
        let (mean, _) = total(&[HUGE, HUGE, HUGE], true);
        assert_eq!((shown(&mean, true), mean.count), (literal(HUGE).to_literal(), -3.0));
        let mut merged = total(&[HUGE], true).0;
        merged.merge(total(&[HUGE], true).0, true);
        assert_eq!(shown(&merged, true), literal(HUGE).to_literal());
        let (sum, _) = total(&[HUGE, HUGE], false);
        assert!(sum.finish(false).unwrap().0.count.is_infinite());
    }

    #[test]
    fn what_cannot_be_added_leaves_nothing() {
        let custom = "{{schema:-53 count:1 sum:1 custom_values:[5] buckets:[1]}}";
        let (mixed, added) = total(&[A, custom, B], false);
        assert!(added.is_incompatible && mixed.finish(false).is_none());
        let mut merged = total(&[A], false).0;
        assert!(!merged.merge(mixed, false).is_incompatible && merged.finish(false).is_none());
    }

    #[test]
    fn a_sum_is_merged_from_its_parts_as_from_a_total() {
        let reset = "{{schema:0 count:1 sum:0.1 offset:3 buckets:[1] counter_reset_hint:reset}}";
        let not_reset = "{{schema:0 count:1 sum:1 buckets:[1] counter_reset_hint:not_reset}}";
        let (mut ours, theirs) = (total(&[A, not_reset], false).0, total(&[B, reset], false).0);
        let parts: Vec<_> = theirs.to_parts().collect();
        let (mut expected, mut compensation) = (ours.clone(), Histogram::clone(&parts[1]));
        expected.merge(theirs, false);
        ours.merge_parts(&parts[0], Some(&mut compensation), 1.0, false);
        assert_eq!(ours.finish(false), expected.finish(false));
        assert!(ours.finish(false).unwrap().1, "the hints conflict");
    }

    #[test]
    fn parts_travel() {
        let reset = "{{schema:0 count:1 sum:1 buckets:[1] counter_reset_hint:reset}}";
        let not_reset = "{{schema:0 count:1 sum:1 buckets:[1] counter_reset_hint:not_reset}}";
        let (mut ours, theirs) = (total(&[A, reset], true).0, total(&[B, not_reset], true).0);
        let parts: Vec<_> = theirs.to_parts().collect();
        let arrived = Total::from_parts(&parts[0], parts.get(1).map(|part| &**part), theirs.count);
        ours.merge(arrived, true);
        let (mean, is_conflicting) = ours.finish(true).unwrap();
        assert_eq!((mean.count, mean.sum, is_conflicting), (2.0, 2.0, true));
    }
}
