//! Estimates the first and last value of a window of floats, and how often the value changed.
//!
//! Thanos' counter adds each rise, and the whole value after each fall. So it shows whether a window only rose, only fell, or
//! had one reset, and then both values follow from the extremes. Otherwise, they follow from the adjacent windows.

use model::Rollup;
use model::rollup::RolledSeries;

use super::times::ChunkWindow;
use super::whole;
use crate::ChunkSamples;

/// The relative rounding error of Thanos' counter, which adds up each sample's increase.
const COUNTER_TOLERANCE: f64 = 1e-12;

/// The same for the sum of one window.
const SUM_TOLERANCE: f64 = 1e-14;

/// What Thanos' counter says about a window.
#[derive(Debug, Clone, Copy)]
struct Growth {
    /// The value before the window, which may be an estimate.
    previous: f64,
    /// The least that it can really be.
    previous_min: f64,
    /// From there to the window's last sample.
    increase: f64,
    error: f64,
}

/// What is known about a window besides its own aggregates.
#[derive(Debug, Clone, Copy)]
struct Evidence {
    /// The adjacent windows. The later one has only its aggregates.
    before: Option<Rollup>,
    after: Option<Rollup>,
    /// Whether the later one only falls.
    falls_after: bool,
    growth: Option<Growth>,
    /// The raw values at the ends of a chunk.
    first: Option<f64>,
    last: Option<f64>,
}

/// Appends the `windows` of a chunk, whose first raw value is `first`.
pub(super) fn push(
    windows: &[ChunkWindow],
    [counts, sum, min, max, counter]: &[ChunkSamples; 5],
    first: Option<f64>,
    rolled: &mut RolledSeries,
) {
    let lead = usize::from(first.is_some());
    let is_aligned = counter.timestamps_ms[lead..].starts_with(&counts.timestamps_ms);
    let totals = if is_aligned { &counter.values[lead..] } else { &[] };
    let aggregates = |window: &ChunkWindow| {
        let ChunkWindow { index, count, first_ms, last_ms, .. } = *window;
        let (sum, min, max) = (sum.values[index], min.values[index], max.values[index]);
        Rollup { count, first_ms, last_ms, sum, min, max, ..Rollup::EMPTY }
    };
    for (at, window) in windows.iter().enumerate() {
        let (i, mut rollup) = (window.index, aggregates(window));
        let is_adjacent =
            |end_ms: i64| end_ms.abs_diff(window.end_ms) <= window.width_ms.unsigned_abs();
        let first = first.filter(|_| i == 0);
        let (previous, previous_min, base) = match (rolled.rollups.last(), totals.get(..i)) {
            (Some(previous), Some([.., total])) => (previous.last, previous.min, *total),
            _ => [first.unwrap_or(rollup.min); 3].into(),
        };
        let error = |total: &f64| total.abs() * COUNTER_TOLERANCE;
        let after = windows.get(at + 1).filter(|it| is_adjacent(it.end_ms)).map(aggregates);
        let is_continued = rolled.ends_ms.last().is_some_and(|end_ms| is_adjacent(*end_ms));
        let evidence = Evidence {
            before: rolled.rollups.last().copied().filter(|it| is_continued && it.count > 0),
            after,
            falls_after: match (after, totals.get(i..)) {
                (Some(after), Some([own, next, ..])) => {
                    after.min > 0.0 && (next - own - after.sum).abs() <= error(next)
                }
                _ => false,
            },
            growth: totals.get(i).map(|total| Growth {
                previous,
                previous_min,
                increase: total - base,
                error: error(total),
            }),
            first,
            last: totals.get(i + 1).copied().filter(|_| i + 1 == counts.values.len()),
        };
        evidence.estimate_values(&mut rollup);
        evidence.estimate_events(&mut rollup);
        rolled.push(window.end_ms, &rollup);
    }
}

/// What PromQL counts as the increase between consecutive samples.
fn step(from: f64, to: f64) -> f64 {
    if to < from { to } else { to - from }
}

/// The value of a window whose samples are all equal.
fn constant(window: Option<Rollup>) -> Option<f64> {
    window.filter(|it| it.count > 1 && it.min == it.max).map(|it| it.min)
}

impl Growth {
    /// The first and the last value, if the window only rises, only falls, or has one reset.
    fn edges(self, rollup: &Rollup) -> Option<(f64, f64)> {
        let (Self { previous, previous_min, increase, error }, Rollup { min, max, .. }) =
            (self, *rollup);
        if (step(previous, min) + (max - min) - increase).abs() <= error {
            return Some((min, max));
        }
        if self.only_falls(rollup) {
            return Some((max, min));
        }
        let after_reset = increase - (max - previous);
        if previous <= max && (min - error..=max + error).contains(&after_reset) {
            return Some((previous.max(min), after_reset.max(min).min(max)));
        }
        let rising = max - min - error..=max - previous_min + error;
        (min >= previous_min && rising.contains(&increase)).then_some((min, max))
    }

    /// Whether the counter has added each value but the first as a whole. Single peaks above zero have that effect too.
    fn only_falls(self, rollup: &Rollup) -> bool {
        let Rollup { sum, min, max, .. } = *rollup;
        let entries = [max, step(self.previous, max)];
        (min > 0.0 || self.previous >= max)
            && entries.iter().any(|entry| (entry + sum - max - self.increase).abs() <= self.error)
    }
}

impl Evidence {
    fn estimate_values(&self, rollup: &mut Rollup) {
        let Rollup { min, max, .. } = *rollup;
        let edges = self.growth.and_then(|growth| growth.edges(rollup));
        let (first, last) = edges.unwrap_or_else(|| self.interpolate(rollup));
        let level = |window| constant(window).filter(|value| [min, max].contains(value));
        rollup.first = self.first.or(level(self.before)).unwrap_or(first.max(min).min(max));
        rollup.last = self.last.or(level(self.after)).unwrap_or(last.max(min).min(max));
        if let Some(Growth { previous, increase, error, .. }) = self.growth {
            let missing = increase - step(previous, rollup.first) - (rollup.last - rollup.first);
            if missing.is_finite() && missing.abs() > error {
                rollup.corrections = missing;
            }
        }
    }

    /// The nearest value of a neighbor that has a clear direction, or else the trend of the means.
    fn interpolate(&self, rollup: &Rollup) -> (f64, f64) {
        let mean = rollup.mean();
        let slope = match (self.before, self.after) {
            (Some(before), Some(after)) => {
                let (entry, exit) = (mean - before.mean(), after.mean() - mean);
                // The gentler of both, and none at a turning point, so that a jump does not tilt its neighbors.
                entry.min(exit).max(0.0) + entry.max(exit).min(0.0)
            }
            (Some(before), None) => mean - before.mean(),
            (None, Some(after)) => after.mean() - mean,
            (None, None) => 0.0,
        };
        let half = slope * (1.0 - 1.0 / rollup.count as f64) / 2.0;
        let before = self.before.filter(|it| [it.min, it.max].contains(&it.last));
        let after = self.after.filter(|it| self.falls_after || it.min == it.max);
        (before.map_or(mean - half, |it| it.last), after.map_or(mean + half, |it| it.max))
    }

    /// Sets `changes` and `resets`.
    fn estimate_events(&self, rollup: &mut Rollup) {
        let Rollup { count, first, last, sum, min, max, corrections, .. } = *rollup;
        if count < 2 || min == max {
            return;
        }
        let (steps, is_rising) = (count - 1, (first, last) == (min, max));
        // Each fall adds at most the maximum to the corrections.
        let falls = whole(corrections / max).max(u64::from(!is_rising)).min(steps);
        let has_two_levels = self.has_two_levels(rollup);
        let neighbors = [self.before, self.after];
        let is_isolated = neighbors.iter().any(Option::is_some)
            && neighbors.iter().flatten().all(|it| constant(Some(*it)).is_some());
        let (changes, resets) = if has_two_levels || is_isolated {
            let rises = (falls + u64::from(last > first)).saturating_sub(u64::from(last < first));
            (falls + rises + u64::from(!has_two_levels && falls + rises == 1), falls)
        } else if !is_rising && self.growth.is_some_and(|growth| growth.only_falls(rollup)) {
            (steps, steps)
        } else if self.growth.is_some() && min >= 0.0 && [min, max, sum].iter().all(is_integer) {
            // Each change of an integer adds at least 1 to the counter, except for a fall to zero.
            (whole(last - first + corrections).saturating_add(falls), falls)
        } else {
            (steps, falls)
        };
        rollup.changes = changes.clamp(1, steps);
        rollup.resets = resets.min(rollup.changes);
    }

    /// Whether each sample seems to be either the minimum or the maximum.
    fn has_two_levels(&self, rollup: &Rollup) -> bool {
        let Rollup { sum, min, max, .. } = *rollup;
        let (count, range) = (rollup.count as f64, max - min);
        let high = (sum - count * min) / range;
        let fits = (high - high.round()).abs() * range <= sum.abs() * SUM_TOLERANCE;
        let is_level = |window| constant(window).is_some_and(|value| [min, max].contains(&value));
        // The sum of a straight line always fits, and that of small integers often does.
        let is_unlikely = range > count && 2.0 * high.round() != count;
        fits && (is_unlikely || is_level(self.before) || is_level(self.after))
    }
}

fn is_integer(value: &f64) -> bool {
    value.fract() == 0.0
}
