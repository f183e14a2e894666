//! Estimates the part of a rollup that lies inside a window.

use model::{Rollup, TimestampMs};

use super::widened::Period;

/// With fewer changes, a rollup may hold a step, such as the start of an outage.
const STEADY_CHANGES_MIN: u64 = 10;

/// The part inside `window` of a rollup that only rises or only falls, like a meter. `None` for any other.
pub(super) fn steady_part(rollup: &Rollup, window: Period) -> Option<Rollup> {
    let Rollup { first, last, min, max, resets, changes, .. } = *rollup;
    // The counts of an imported rollup are estimates, so its extremes must agree.
    let rises = resets == 0 && (first, last) == (min, max);
    let falls = resets == changes && (first, last) == (max, min);
    let is_finite = rollup.sum.is_finite() && (last - first).is_finite();
    let first_ms = rollup.first_ms.max(window.after_ms.saturating_add(1));
    let last_ms = rollup.last_ms.min(window.until_ms);
    if changes < STEADY_CHANGES_MIN || !(rises || falls) || !is_finite || first_ms > last_ms {
        return None;
    }
    let value_at = |t: TimestampMs| match t < rollup.last_ms {
        true => first + (last - first) * share_until(rollup, t),
        false => last,
    };
    let first = value_at(first_ms);
    let last = value_at(last_ms);
    let count = count_inside(rollup, window).max(1);
    let sum = first.midpoint(last) * count as f64;
    let min = first.min(last);
    let max = first.max(last);
    Some(Rollup { count, first_ms, last_ms, first, last, sum, min, max, ..*rollup })
}

/// A rollup with the same extremes and average, and as many samples as `window` probably has of it.
pub(super) fn scaled_part(rollup: &Rollup, window: Period) -> Rollup {
    let count = count_inside(rollup, window);
    Rollup { count, sum: rollup.sum * (count as f64 / rollup.count as f64), ..*rollup }
}

/// The first or the last sample of a rollup that `window` cuts, if it contains one of them.
pub(super) fn known_part(rollup: &Rollup, window: Period) -> Option<Rollup> {
    let samples = [(rollup.first_ms, rollup.first), (rollup.last_ms, rollup.last)];
    let inside = samples.into_iter().find(|(t, _)| window.contains(*t));
    inside.map(|(t, value)| Rollup::of(t, value))
}

/// The number of a rollup's samples in `window`, if they are evenly spaced.
fn count_inside(rollup: &Rollup, window: Period) -> u64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a share of a count"
    )]
    let count_until = |t: TimestampMs| match t {
        _ if t < rollup.first_ms => 0,
        _ if t >= rollup.last_ms => rollup.count,
        _ => 1 + (share_until(rollup, t) * rollup.count.saturating_sub(1) as f64) as u64,
    };
    count_until(window.until_ms).saturating_sub(count_until(window.after_ms))
}

/// The share of the time between a rollup's first and last sample that has passed at `t`.
fn share_until(rollup: &Rollup, t: TimestampMs) -> f64 {
    let length_ms = rollup.last_ms.saturating_sub(rollup.first_ms);
    t.saturating_sub(rollup.first_ms) as f64 / length_ms as f64
}
