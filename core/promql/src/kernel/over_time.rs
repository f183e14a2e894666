//! The `*_over_time` family, `changes` and `resets`; each over the values of one window.

/// `stdvar_over_time`
pub use model::rollup::variance;
use model::{TimestampMs, kahan};

use super::lanes::{self, WINDOW_LANES};
use super::select::Scratch;
use super::window::Windows;
use crate::source::NumberSamples;
use crate::tile::ABSENT;

/// `sum_over_time`
#[must_use]
pub fn sum(values: &[f64]) -> f64 {
    let (sum, compensation) =
        values.iter().fold((0.0, 0.0), |(sum, comp), value| kahan::add(sum, comp, *value));
    if sum.is_infinite() { sum } else { sum + compensation }
}

/// `avg_over_time`: sum by count; from where the sum would overflow, an incremental mean.
#[must_use]
pub fn avg(values: &[f64]) -> f64 {
    let Some((first, rest)) = values.split_first() else { return f64::NAN };
    let (mut sum, mut compensation, mut count) = (*first, 0.0, 1.0);
    let mut is_incremental = false;
    for value in rest {
        count += 1.0;
        if !is_incremental {
            let (new_sum, new_compensation) = kahan::add(sum, compensation, *value);
            if !new_sum.is_infinite() {
                (sum, compensation) = (new_sum, new_compensation);
                continue;
            }
            is_incremental = true;
            sum /= count - 1.0;
            compensation /= count - 1.0;
        }
        let share = (count - 1.0) / count;
        (sum, compensation) = kahan::add(share * sum, share * compensation, value / count);
    }
    if is_incremental { sum + compensation } else { sum / count + compensation / count }
}

/// Fills a row with [`sum`] or, if `is_mean`, with [`avg`]. Each addition has to wait for the one before, and a running
/// sum would not have Prometheus' bits, so several windows are summed side by side.
pub(super) fn sums(
    windows: &Windows,
    NumberSamples { timestamps_ms, values }: NumberSamples<'_>,
    row: &mut [f64],
    is_mean: bool,
) -> usize {
    let (mut spans, mut present) = (windows.spans(timestamps_ms), 0);
    for cells in row.chunks_mut(WINDOW_LANES) {
        let mut inside: [&[f64]; WINDOW_LANES] = [&[]; WINDOW_LANES];
        for (inside, span) in inside[..cells.len()].iter_mut().zip(&mut spans) {
            *inside = span.of(values);
        }
        let totals = lanes::sum_windows(inside);
        for ((cell, inside), (total, compensation)) in cells.iter_mut().zip(inside).zip(totals) {
            let count = inside.len() as f64;
            present += usize::from(!inside.is_empty());
            *cell = match (compensation.is_finite(), is_mean) {
                _ if inside.is_empty() => ABSENT,
                (true, true) => total / count + compensation / count,
                (true, false) => total + compensation,
                (false, true) => avg(inside),
                (false, false) => sum(inside),
            };
        }
    }
    present
}

/// `min_over_time`; NaN only when there is nothing else.
#[must_use]
pub fn min(values: &[f64]) -> f64 {
    first_equal(values, lanes::best(values, f64::INFINITY, |value, min| value < min))
}

/// `max_over_time`; NaN only when there is nothing else.
#[must_use]
pub fn max(values: &[f64]) -> f64 {
    first_equal(values, lanes::best(values, f64::NEG_INFINITY, |value, max| value > max))
}

/// The first value that equals `best`, which decides the sign of a zero. If there is none, all are NaN.
#[inline]
fn first_equal(values: &[f64], best: f64) -> f64 {
    if best != 0.0 && best.is_finite() {
        return best;
    }
    values.iter().find(|value| **value == best).or(values.last()).copied().unwrap_or(f64::NAN)
}

/// `ts_of_min_over_time`: when the last of the least values was taken, in seconds. There is at least
/// one.
#[must_use]
pub fn time_of_min(t: &[TimestampMs], v: &[f64]) -> f64 {
    time_of_best(t, v, |new, best| new <= best)
}

/// `ts_of_max_over_time`: when the last of the greatest values was taken, in seconds. There is at
/// least one.
#[must_use]
pub fn time_of_max(t: &[TimestampMs], v: &[f64]) -> f64 {
    time_of_best(t, v, |new, best| new >= best)
}

fn time_of_best(t: &[TimestampMs], v: &[f64], is_better: impl Fn(f64, f64) -> bool) -> f64 {
    let better = |best: usize, new: usize| {
        if is_better(v[new], v[best]) || v[best].is_nan() { new } else { best }
    };
    t[(1..v.len()).fold(0, better)] as f64 / 1000.0
}

/// `mad_over_time`: the median of the distances from the median; NaN when any value is.
#[must_use]
pub fn mad(values: &[f64], scratch: &mut Vec<f64>) -> f64 {
    if values.iter().any(|value| value.is_nan()) {
        return f64::NAN;
    }
    let median = quantile(0.5, values, scratch);
    let distances: Vec<f64> = values.iter().map(|value| (value - median).abs()).collect();
    quantile(0.5, &distances, scratch)
}

/// Whether a φ is worth a warning.
#[must_use]
pub fn is_odd_quantile(phi: f64) -> bool {
    !(0.0..=1.0).contains(&phi)
}

/// `quantile_over_time`.
#[must_use]
pub fn quantile(phi: f64, values: &[f64], scratch: &mut Vec<f64>) -> f64 {
    if values.is_empty() || phi.is_nan() {
        return f64::NAN;
    }
    if phi < 0.0 {
        return f64::NEG_INFINITY;
    }
    if phi > 1.0 {
        return f64::INFINITY;
    }
    scratch.clear();
    scratch.extend_from_slice(values);
    let rank = phi * (values.len() - 1) as f64;
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "0 ≤ φ ≤ 1, so the rank is an index"
    )]
    let lower = rank.floor() as usize;
    // NaN comes first, as in Prometheus.
    let order = |a: &f64, b: &f64| a.partial_cmp(b).unwrap_or_else(|| b.is_nan().cmp(&a.is_nan()));
    let (_, lower, above) = scratch.select_nth_unstable_by(lower, order);
    let lower = *lower;
    let upper = above.iter().copied().min_by(order).unwrap_or(lower);
    let weight = rank - rank.floor();
    lower * (1.0 - weight) + upper * weight
}

/// `changes`: how often a value differs from its predecessor in the window; NaN equals NaN.
pub(super) fn changes(
    windows: &Windows,
    samples: NumberSamples<'_>,
    row: &mut [f64],
    scratch: &mut Scratch,
) -> usize {
    let differs = |prev: f64, curr: f64| prev != curr && !(prev.is_nan() && curr.is_nan());
    count_pairs(windows, samples, row, scratch, differs)
}

/// `resets`: how often a value is less than its predecessor in the window.
pub(super) fn resets(
    windows: &Windows,
    samples: NumberSamples<'_>,
    row: &mut [f64],
    scratch: &mut Scratch,
) -> usize {
    count_pairs(windows, samples, row, scratch, |prev, curr| curr < prev)
}

/// Counts neighbours inside each window by the difference of running counts, which are exact.
fn count_pairs(
    windows: &Windows,
    samples: NumberSamples<'_>,
    row: &mut [f64],
    scratch: &mut Scratch,
    counts: impl Fn(f64, f64) -> bool,
) -> usize {
    let (running, v) = (&mut scratch.positions, samples.values);
    running.clear();
    let (mut total, mut prev) = (0, v.first().copied().unwrap_or_default());
    running.extend(v.iter().map(|curr| {
        total += u32::from(counts(prev, *curr));
        prev = *curr;
        total
    }));
    // The pair before the first sample is not one: nothing counts a value against itself.
    windows.fill(samples.timestamps_ms, row, |span| {
        f64::from(running[span.past - 1] - running[span.first])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn averages_survive_an_overflowing_sum() {
        assert_eq!(avg(&[1e308, 1e308, 1e308]), 1e308);
        assert!(avg(&[f64::MAX, f64::MAX, -f64::MAX, -f64::MAX]).abs() < 1e293);
        assert_eq!(avg(&[1.0, 2.0, 6.0]), 3.0);
        assert_eq!(avg(&[f64::INFINITY, 1.0]), f64::INFINITY);
        assert!(avg(&[f64::INFINITY, f64::NEG_INFINITY]).is_nan());
        assert_eq!(avg(&[-1e308, -1e308]), -1e308);
    }

    #[test]
    fn sums_are_compensated() {
        assert_eq!(sum(&[5.0, 1e100, 5.0, -1e100]), 10.0);
        assert_eq!(sum(&[f64::INFINITY, 1.0]), f64::INFINITY);
        assert!(sum(&[f64::NAN, 1.0]).is_nan());
    }

    #[test]
    fn nan_is_the_last_choice_of_min_and_max() {
        assert_eq!(min(&[f64::NAN, 2.0, 1.0, f64::NAN]), 1.0);
        assert_eq!(max(&[f64::NAN, 2.0, 1.0, f64::NAN]), 2.0);
        assert!(min(&[f64::NAN]).is_nan());
        assert_eq!(max(&[f64::NEG_INFINITY]), f64::NEG_INFINITY);
    }

    #[test]
    fn the_last_of_equal_extremes_counts() {
        let t = [1_000, 2_000, 3_000, 4_000];
        assert_eq!(time_of_min(&t, &[f64::NAN, 1.0, 1.0, 2.0]), 3.0);
        assert_eq!(time_of_max(&t, &[2.0, 2.0, f64::NAN, 1.0]), 2.0);
        assert_eq!(time_of_max(&t[..1], &[f64::NAN]), 1.0);
    }

    #[test]
    fn deviations_from_the_median() {
        assert_eq!(mad(&[4.0, 6.0, 2.0, 1.0, 999.0, 1.0, 2.0], &mut vec![]), 1.0);
        assert!(mad(&[1.0, f64::NAN], &mut vec![]).is_nan());
    }

    #[test]
    fn variance_is_that_of_the_population() {
        assert_eq!(variance(&[10.0, 10.0, 40.0]), 200.0);
        assert_eq!(variance(&[0.0, 2.0]), 1.0);
        assert_eq!(variance(&[1.5990505637277868; 3]), 0.0);
        assert_eq!(variance(&[2.0]), 0.0);
    }

    #[test]
    fn quantiles_interpolate_and_nan_sorts_first() {
        let q = |phi, values: &[f64]| quantile(phi, values, &mut vec![]);
        assert_eq!(q(0.5, &[3.0, 1.0]), 2.0);
        assert_eq!(q(0.75, &[0.0, 1.0, 2.0]), 1.5);
        assert_eq!(q(1.0, &[0.0, 1.0, 2.0]), 2.0);
        assert_eq!(q(-1.0, &[0.0]), f64::NEG_INFINITY);
        assert_eq!(q(2.0, &[0.0]), f64::INFINITY);
        assert!(q(f64::NAN, &[0.0]).is_nan());
        assert!(q(0.0, &[0.0, f64::NAN]).is_nan());
        assert_eq!(q(1.0, &[0.0, f64::NAN]), 0.0);
    }

    #[test]
    fn pairs_are_counted_inside_windows_only() {
        use crate::grid::Grid;
        let t: Vec<i64> = (1..=6).map(|i| i * 10).collect();
        let v = [1.0, 2.0, f64::NAN, f64::NAN, 0.0, -1.0];
        let windows = Windows::new(&Grid::range(20, 60, 20), 30, 0);
        let mut row = [0.0; 3];
        let samples = NumberSamples { timestamps_ms: &t, values: &v };
        changes(&windows, samples, &mut row, &mut Scratch::default());
        assert_eq!(row, [1.0, 1.0, 2.0]);
        resets(&windows, samples, &mut row, &mut Scratch::default());
        assert_eq!(row, [0.0, 0.0, 1.0]);
    }
}
