//! `deriv` and `predict_linear`: least squares (`linearRegression`).

use model::{TimestampMs, kahan};

use crate::tile::ABSENT;

/// A line through samples.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Line {
    /// Per second.
    pub slope: f64,
    /// The value at the origin.
    pub intercept: f64,
}

/// Samples that count as if they had the same time and value.
#[derive(Debug, Clone, Copy)]
pub(super) struct WeightedPoint {
    /// The time since the origin.
    pub(super) seconds: f64,
    pub(super) value: f64,
    /// The number of samples.
    pub(super) weight: f64,
}

/// The slope per second; absent with fewer than two samples.
#[must_use]
pub fn slope(t: &[TimestampMs], v: &[f64]) -> f64 {
    let origin_ms = t.first().copied().unwrap_or_default();
    line(t, v, origin_ms).map_or(ABSENT, |line| line.slope)
}

/// The line with the least squares of distances; `None` with fewer than two samples.
#[must_use]
pub fn line(t: &[TimestampMs], v: &[f64], origin_ms: TimestampMs) -> Option<Line> {
    let [first, _, ..] = v else { return None };
    if v.iter().all(|value| value == first) {
        let (slope, intercept) =
            if first.is_infinite() { (f64::NAN, f64::NAN) } else { (0.0, *first) };
        return Some(Line { slope, intercept });
    }
    // Pairs of sum and compensation.
    let (mut x, mut y, mut xy, mut x2) = ((0.0, 0.0), (0.0, 0.0), (0.0, 0.0), (0.0, 0.0));
    let add = |sum: &mut (f64, f64), term| *sum = kahan::add(sum.0, sum.1, term);
    for (time, value) in t.iter().zip(v) {
        let seconds = (time - origin_ms) as f64 / 1e3;
        add(&mut x, seconds);
        add(&mut y, *value);
        add(&mut xy, seconds * value);
        add(&mut x2, seconds * seconds);
    }
    let n = v.len() as f64;
    let (x, y, xy, x2) = (x.0 + x.1, y.0 + y.1, xy.0 + xy.1, x2.0 + x2.1);
    let (covariance, variance) = (xy - x * y / n, x2 - x * x / n);
    let slope = covariance / variance;
    Some(Line { slope, intercept: y / n - slope * x / n })
}

/// As [`line()`], for points with weights.
pub(super) fn weighted_line(points: impl Iterator<Item = WeightedPoint> + Clone) -> Option<Line> {
    // Distances from one of the points are exactly 0 for a constant, and keep the sums small.
    let base = points.clone().nth(1)?;
    let mut weight = 0.0;
    let mut seconds = 0.0;
    let mut value = 0.0;
    for point in points.clone() {
        weight += point.weight;
        seconds += point.weight * (point.seconds - base.seconds);
        value += point.weight * (point.value - base.value);
    }
    let center_s = base.seconds + seconds / weight;
    let mean = base.value + value / weight;
    let mut covariance = 0.0;
    let mut variance = 0.0;
    for point in points {
        let apart_s = point.seconds - center_s;
        covariance += point.weight * apart_s * (point.value - mean);
        variance += point.weight * apart_s * apart_s;
    }
    let slope = covariance / variance;
    Some(Line { slope, intercept: mean - slope * center_s })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_its_slope() {
        let t: Vec<i64> = (0..10).map(|i| i * 1_000).collect();
        let v: Vec<f64> = (0..10).map(|i| 3.0 + 2.0 * f64::from(i)).collect();
        assert_eq!(slope(&t, &v), 2.0);
        assert_eq!(line(&t, &v, 20_000), Some(Line { slope: 2.0, intercept: 43.0 }));
    }

    #[test]
    fn constants_have_none() {
        assert_eq!(slope(&[0, 1, 2], &[5.0, 5.0, 5.0]), 0.0);
        assert!(slope(&[0, 1], &[f64::INFINITY, f64::INFINITY]).is_nan());
        assert!(crate::tile::is_absent(slope(&[0], &[1.0])));
    }
}
