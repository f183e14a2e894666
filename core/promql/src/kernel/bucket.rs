//! Quantiles and fractions of classic histograms (`promql/quantile.go`: `BucketQuantile`,
//! `BucketFraction`).

/// Counts that differ by less than this share are taken to be equal: sums of rates are rounded.
const TOLERANCE: f64 = 1e-12;

/// How many observations are at most `upper_bound`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct BucketCount {
    /// The bound.
    pub upper_bound: f64,
    /// The count, cumulative.
    pub count: f64,
}

/// Where counts had to be raised, because they were lower than those of lower bounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Raised {
    /// The lowest bound.
    pub lowest: f64,
    /// The highest bound.
    pub highest: f64,
    /// The greatest difference.
    pub difference: f64,
}

/// The φ-quantile of a histogram whose buckets ascend; interpolated linearly. `buckets` is
/// changed: equal bounds become one bucket and counts ascend afterwards.
///
/// NaN without observations, with fewer than two buckets or without a `+Inf` bucket; the bound below
/// when the quantile lies in the `+Inf` bucket.
#[must_use]
pub fn bucket_quantile(phi: f64, buckets: &mut Vec<BucketCount>) -> (f64, Option<Raised>) {
    let plain = |value| (value, None);
    if phi.is_nan() {
        return plain(f64::NAN);
    }
    if phi < 0.0 {
        return plain(f64::NEG_INFINITY);
    }
    if phi > 1.0 {
        return plain(f64::INFINITY);
    }
    if buckets.last().is_none_or(|last| last.upper_bound != f64::INFINITY) {
        return plain(f64::NAN);
    }
    coalesce(buckets);
    let raised = make_monotonic(buckets);
    interpolate(phi, buckets.len(), |i| buckets[i]).map_or(plain(f64::NAN), |value| (value, raised))
}

/// The quantile of `buckets` distinct bounds whose counts ascend; `None` without observations or a finite bound.
#[inline]
fn interpolate(phi: f64, buckets: usize, bucket: impl Fn(usize) -> BucketCount) -> Option<f64> {
    let finite = buckets.checked_sub(1).filter(|finite| *finite > 0)?;
    let total = bucket(finite).count;
    if total == 0.0 {
        return None;
    }
    let rank = phi * total;
    let at = first_where(finite, |i| bucket(i).count >= rank);
    if at == finite {
        return Some(bucket(finite - 1).upper_bound);
    }
    let above = bucket(at);
    if at == 0 && above.upper_bound <= 0.0 {
        return Some(above.upper_bound);
    }
    let below = at.checked_sub(1).map_or(BucketCount { upper_bound: 0.0, count: 0.0 }, bucket);
    let share = (rank - below.count) / (above.count - below.count);
    Some(below.upper_bound + (above.upper_bound - below.upper_bound) * share)
}

/// The buckets of a histogram at all steps.
///
/// At most steps, all buckets are there and need no correction. Those are found for whole rows at a time, and their quantiles
/// then look only at the buckets that the bisection visits.
#[derive(Debug)]
pub(crate) struct BucketRows<'a> {
    /// Ascending bounds with their counts.
    rows: &'a [(f64, &'a [f64])],
    /// Zero at the steps that need no correction. Masks as wide as the counts need no shuffles.
    is_odd: Vec<u64>,
}

impl<'a> BucketRows<'a> {
    pub(crate) fn new(rows: &'a [(f64, &'a [f64])], steps: usize) -> Self {
        let is_complete = matches!(rows, [_, .., (last, _)] if *last == f64::INFINITY)
            && rows.is_sorted_by(|(a, _), (b, _)| a < b);
        let mut is_odd = vec![u64::from(!is_complete); steps];
        for [(_, lower), (_, upper)] in rows.array_windows() {
            for ((is_odd, a), b) in is_odd.iter_mut().zip(*lower).zip(*upper) {
                // Beyond what `almost_equal` accepts. False for absent counts, as for any NaN.
                let grows = b - a > (a.abs() + b.abs()) * (2.0 * TOLERANCE) + f64::MIN_POSITIVE;
                *is_odd |= if grows || a == b { 0 } else { u64::MAX };
            }
        }
        Self { rows, is_odd }
    }

    /// What [`bucket_quantile`] returns at `step`, unless it has more to do there than to interpolate.
    #[inline]
    pub(crate) fn quantile(&self, phi: f64, step: usize) -> Option<f64> {
        let bucket = |i: usize| {
            let (upper_bound, counts) = self.rows[i];
            BucketCount { upper_bound, count: counts[step] }
        };
        let is_plain = self.is_odd[step] == 0 && (0.0..=1.0).contains(&phi);
        is_plain.then(|| interpolate(phi, self.rows.len(), bucket).unwrap_or(f64::NAN))
    }
}

/// The share of observations between two values in a histogram whose buckets ascend; interpolated
/// linearly. `buckets` is changed: equal bounds become one bucket.
///
/// NaN without observations or without a `+Inf` bucket.
#[must_use]
pub fn bucket_fraction(lower: f64, upper: f64, buckets: &mut Vec<BucketCount>) -> f64 {
    if buckets.last().is_none_or(|last| last.upper_bound != f64::INFINITY) {
        return f64::NAN;
    }
    coalesce(buckets);
    let total = buckets.last().map_or(0.0, |last| last.count);
    if total == 0.0 || lower.is_nan() || upper.is_nan() {
        return f64::NAN;
    }
    if lower >= upper {
        return 0.0;
    }
    let capped = |rank: f64| if rank > total { total } else { rank };
    let rank = |value| capped(rank_of(value, buckets).unwrap_or(total));
    (rank(upper) - rank(lower)) / total
}

/// How many observations are at most `value`; `None` above all bounds.
fn rank_of(value: f64, buckets: &[BucketCount]) -> Option<f64> {
    let mut lower_bound = f64::NEG_INFINITY;
    if buckets.first()?.upper_bound > 0.0 {
        lower_bound = 0.0;
    }
    let mut rank = 0.0;
    for bucket in buckets {
        if lower_bound >= value {
            return Some(rank);
        }
        if bucket.upper_bound > value {
            // How observations lie towards −∞ is not known: they count as being below.
            let is_open = lower_bound == f64::NEG_INFINITY;
            let width = bucket.upper_bound - lower_bound;
            let within = (bucket.count - rank) * (value - lower_bound) / width;
            return Some(if is_open { bucket.count } else { rank + within });
        }
        (lower_bound, rank) = (bucket.upper_bound, bucket.count);
    }
    None
}

/// Go's `sort.Search`: the first index for which `holds`, by bisection; defined even when NaN
/// counts break the order.
fn first_where(len: usize, holds: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
    while low < high {
        let middle = low.midpoint(high);
        if holds(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    low
}

/// Adds up the counts of equal bounds.
fn coalesce(buckets: &mut Vec<BucketCount>) {
    buckets.dedup_by(|next, kept| {
        let is_same = next.upper_bound == kept.upper_bound;
        if is_same {
            kept.count += next.count;
        }
        is_same
    });
}

/// Takes rounding errors and then every decrease out of the counts; tells where there was one.
fn make_monotonic(buckets: &mut [BucketCount]) -> Option<Raised> {
    let (first, rest) = buckets.split_first_mut()?;
    let (mut accepted, mut raised) = (first.count, None);
    for bucket in rest {
        if almost_equal(accepted, bucket.count) {
            bucket.count = accepted;
        } else if bucket.count < accepted {
            let (bound, difference) = (bucket.upper_bound, accepted - bucket.count);
            let so_far = raised.get_or_insert(Raised { lowest: bound, highest: bound, difference });
            so_far.highest = bound;
            so_far.difference = so_far.difference.max(difference);
            bucket.count = accepted;
        } else {
            accepted = bucket.count;
        }
    }
    raised
}

/// `util/almost.Equal`.
fn almost_equal(a: f64, b: f64) -> bool {
    if (a.is_nan() && b.is_nan()) || a == b {
        return true;
    }
    let (sum, difference) = (a.abs() + b.abs(), (a - b).abs());
    if a == 0.0 || b == 0.0 || sum < f64::MIN_POSITIVE {
        return difference < TOLERANCE * f64::MIN_POSITIVE;
    }
    difference / sum.min(f64::MAX) < TOLERANCE
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quantile(phi: f64, buckets: &[(f64, f64)]) -> f64 {
        let mut buckets = counts(buckets);
        bucket_quantile(phi, &mut buckets).0
    }

    fn counts(buckets: &[(f64, f64)]) -> Vec<BucketCount> {
        let count = |(upper_bound, count): &(f64, f64)| BucketCount {
            upper_bound: *upper_bound,
            count: *count,
        };
        buckets.iter().map(count).collect()
    }

    const INF: f64 = f64::INFINITY;

    #[test]
    fn quantiles_are_interpolated() {
        // The example of `histograms.test`: testhistogram3.
        let positive = [(0.1, 5.0), (0.2, 7.0), (1e0, 11.0), (INF, 12.0)];
        assert_eq!(quantile(0.0, &positive), 0.0);
        assert_eq!(quantile(0.25, &positive), 0.1 * (3.0 / 5.0));
        assert_eq!(quantile(0.5, &positive), 0.1 + (0.2 - 0.1) * ((6.0 - 5.0) / 2.0));
        assert_eq!(quantile(1.0, &positive), 1.0);
        let negative = [(-0.2, 1.0), (-0.1, 2.0), (0.3, 2.0), (INF, 3.0)];
        assert_eq!(quantile(0.0, &negative), -0.2);
        assert_eq!(quantile(0.5, &negative), -0.2 + (-0.1 - -0.2) * (0.5 / 1.0));
    }

    #[test]
    fn odd_phis_and_odd_histograms() {
        let usual = [(1.0, 1.0), (INF, 2.0)];
        assert!(quantile(f64::NAN, &usual).is_nan());
        assert_eq!(quantile(-0.1, &usual), -INF);
        assert_eq!(quantile(1.1, &usual), INF);
        assert!(quantile(0.5, &[]).is_nan());
        assert!(quantile(0.5, &[(INF, 2.0)]).is_nan());
        assert!(quantile(0.5, &[(1.0, 1.0), (2.0, 2.0)]).is_nan());
        assert!(quantile(0.5, &[(1.0, 0.0), (INF, 0.0)]).is_nan());
        assert_eq!(quantile(-1.0, &[]), -INF);
    }

    #[test]
    fn counts_that_decrease_are_lifted() {
        let broken = [(1.0, 10.0), (2.0, 8.0), (3.0, 20.0), (INF, 20.0)];
        assert_eq!(quantile(0.75, &broken), 2.0 + (15.0 - 10.0) / 10.0);
        let rounded = [(1.0, 10.0), (2.0, 10.000000000000002), (INF, 10.000000000000002)];
        assert_eq!(quantile(1.0, &rounded), 1.0);
    }

    #[test]
    fn rows_have_the_quantiles_of_each_step_unless_it_needs_a_correction() {
        let odd = [crate::tile::ABSENT, f64::NAN, INF, -1.0, 0.0, 5e-324, 1.0, 1.0 + 1e-13, 3.0];
        let digit = |place: u32| (0..729).map(move |step| odd[step / 9_usize.pow(place) % 9]);
        let [a, b, c]: [Vec<f64>; 3] = [0, 1, 2].map(|place| digit(place).collect());
        for (bounds, is_complete) in [
            ([1.0, 2.0, INF], true),
            ([-1.0, 2.0, INF], true),
            ([1.0, 1.0, INF], false),
            ([1.0, 2.0, 3.0], false),
        ] {
            let rows = [(bounds[0], &a[..]), (bounds[1], &b[..]), (bounds[2], &c[..])];
            let (all, mut plain) = (BucketRows::new(&rows, 729), 0);
            for (phi, step) in (0..729).flat_map(|step| [0.0, 0.5, 1.0, 2.0].map(|it| (it, step))) {
                let Some(value) = all.quantile(phi, step) else { continue };
                let mut buckets = counts(&rows.map(|(bound, counts)| (bound, counts[step])));
                let (expected, raised) = bucket_quantile(phi, &mut buckets);
                assert!(value == expected || value.is_nan() && expected.is_nan(), "{buckets:?}");
                assert_eq!(raised, None);
                plain += 1;
            }
            assert_eq!(plain > 50, is_complete, "{bounds:?}: {plain}");
        }
    }

    #[test]
    fn decreases_are_told() {
        let mut broken = counts(&[(1.0, 10.0), (2.0, 8.0), (3.0, 20.0), (4.0, 15.0), (INF, 20.0)]);
        let raised = Raised { lowest: 2.0, highest: 4.0, difference: 5.0 };
        assert_eq!(bucket_quantile(0.5, &mut broken).1, Some(raised));
        assert_eq!(bucket_quantile(0.5, &mut broken).1, None);
    }

    #[test]
    fn fractions_lie_between_two_values() {
        let fraction = |lower, upper, buckets: &[(f64, f64)]| {
            bucket_fraction(lower, upper, &mut counts(buckets))
        };
        let usual = [(1.0, 2.0), (3.0, 6.0), (INF, 8.0)];
        assert_eq!(fraction(0.0, 2.0, &usual), 0.5);
        assert_eq!(fraction(-INF, INF, &usual), 1.0);
        assert_eq!(fraction(1.0, 1.0, &usual), 0.0);
        assert_eq!(fraction(-5.0, 0.5, &[(-1.0, 4.0), (INF, 8.0)]), 0.0);
        assert!(fraction(0.0, 1.0, &usual[..2]).is_nan());
        assert!(fraction(0.0, f64::NAN, &usual).is_nan());
    }

    #[test]
    fn equal_bounds_are_one_bucket() {
        let twice = [(1.0, 1.0), (1.0, 1.0), (INF, 2.0), (INF, 2.0)];
        assert_eq!(quantile(0.25, &twice), 0.5);
    }
}
