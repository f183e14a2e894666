//! The rollups and raw samples of one window, and the functions in which each rollup weighs as much as its samples.

use model::TimestampMs;
use model::rollup::{DetailedRollup, Rollup};

use crate::kernel::population::{self, Population};
use crate::kernel::regression::{self, Line, WeightedPoint};
use crate::kernel::widened::Period;
use crate::kernel::{cut, over_time};
use crate::source::NumberSamples;

/// The relative error with which samples still lie on a line.
const ROUNDING: f64 = 1e-12;

/// The input of a window.
#[derive(Debug)]
pub(super) struct WindowParts<'a> {
    window: Period,
    /// The parts of the rollups that the window cuts.
    head: Option<DetailedRollup>,
    tail: Option<DetailedRollup>,
    inner: &'a [DetailedRollup],
    /// Raw samples at other times.
    samples: NumberSamples<'a>,
}

impl<'a> WindowParts<'a> {
    /// `rollups` overlap `window`. Unless it `widens`, a cut rollup without a distribution gives only its real samples.
    pub(super) fn new(
        window: Period,
        rollups: &'a [DetailedRollup],
        samples: NumberSamples<'a>,
        widens: bool,
    ) -> Self {
        let is_cut = |it: &DetailedRollup| {
            let is_whole =
                window.contains(it.rollup.first_ms) && window.contains(it.rollup.last_ms);
            !is_whole && it.distribution.is_none()
        };
        let part = |DetailedRollup { rollup, .. }: &DetailedRollup| {
            let part = match widens {
                true => widened_part(rollup, window, !samples.values.is_empty()),
                false => cut::known_part(rollup, window),
            };
            part.map(DetailedRollup::from)
        };
        let mut parts = Self { window, head: None, tail: None, inner: rollups, samples };
        if let Some((head, rest)) = parts.inner.split_first().filter(|(it, _)| is_cut(it)) {
            parts.head = part(head);
            parts.inner = rest;
        }
        if let Some((tail, rest)) = parts.inner.split_last().filter(|(it, _)| is_cut(it)) {
            parts.tail = part(tail);
            parts.inner = rest;
        }
        parts
    }

    fn rollups(&self) -> impl DoubleEndedIterator<Item = &DetailedRollup> + Clone {
        self.head.iter().chain(self.inner).chain(&self.tail)
    }

    pub(super) fn has_rollups(&self) -> bool {
        self.rollups().next().is_some()
    }

    pub(super) fn fill(&self, population: &mut Population) {
        population.reset(self.samples.values);
        for DetailedRollup { rollup, distribution } in self.rollups() {
            match distribution {
                Some(distribution) => population.add_sketch(rollup, distribution),
                None => population.add_rollup(rollup),
            }
        }
    }

    /// The least value and the greatest one; NaN only if there is nothing else.
    pub(super) fn extremes(&self) -> (f64, f64) {
        let values = self.samples.values;
        let sampled = (over_time::min(values), over_time::max(values));
        self.rollups().fold(sampled, |(least, greatest), it| {
            (least.min(it.rollup.min), greatest.max(it.rollup.max))
        })
    }

    pub(super) fn variance(&self) -> f64 {
        let values = self.samples.values;
        let sampled = (values.len() as f64, over_time::avg(values), over_time::variance(values));
        let sampled = (!values.is_empty()).then_some(sampled);
        let rolled = self.rollups().map(|DetailedRollup { rollup, distribution }| {
            let known = distribution.as_ref().map(|it| it.variance);
            (
                rollup.count as f64,
                rollup.mean(),
                known.unwrap_or_else(|| population::variance_of(rollup)),
            )
        });
        let parts: Vec<(f64, f64, f64)> = rolled.chain(sampled).collect();
        let count: f64 = parts.iter().map(|(count, ..)| count).sum();
        // Distances from one of the means have smaller rounding errors than the means themselves.
        let origin = parts.first().map_or(0.0, |(_, mean, _)| *mean);
        let offsets = parts.iter().map(|(count, mean, _)| count * (mean - origin));
        let center = offsets.sum::<f64>() / count;
        let squares = parts.iter().map(|(count, mean, variance)| {
            let apart = mean - origin - center;
            count * (variance + apart * apart)
        });
        squares.sum::<f64>() / count
    }

    /// The regression line. The samples between a rollup's first and last one count as their average, at its middle.
    pub(super) fn line(&self, origin_ms: TimestampMs) -> Option<Line> {
        let point = move |t: TimestampMs, value| WeightedPoint {
            seconds: t.saturating_sub(origin_ms) as f64 / 1000.0,
            value,
            weight: 1.0,
        };
        // On a straight line, the known samples suffice. The average may not belong to the middle if a rollup has gaps.
        let is_straight = self.is_straight();
        let rolled = self.rollups().flat_map(move |DetailedRollup { rollup, .. }| {
            let first = point(rollup.first_ms, rollup.first);
            let last = point(rollup.last_ms, rollup.last);
            let middle = (rollup.count > 2 && !is_straight).then(|| WeightedPoint {
                seconds: first.seconds.midpoint(last.seconds),
                value: population::mean_without(rollup, [rollup.first, rollup.last]),
                weight: (rollup.count - 2) as f64,
            });
            [Some(first), middle, (rollup.count > 1).then_some(last)].into_iter().flatten()
        });
        regression::weighted_line(rolled.chain(self.raw().map(|(t, value)| point(t, value))))
    }

    /// Whether all known samples lie on one line, and no rollup has an extreme between its first and last sample.
    fn is_straight(&self) -> bool {
        let mut rollups = self.rollups().map(|it| &it.rollup);
        let ends = rollups.clone().flat_map(|it| [(it.first_ms, it.first), (it.last_ms, it.last)]);
        let mut known = ends.chain(self.raw());
        let Some((start_ms, start)) = known.next() else { return false };
        let Some((end_ms, end)) = self
            .raw()
            .next_back()
            .or_else(|| self.rollups().next_back().map(|it| (it.rollup.last_ms, it.rollup.last)))
        else {
            return false;
        };
        let slope = (end - start) / end_ms.saturating_sub(start_ms) as f64;
        let tolerance = ROUNDING * start.abs().max(end.abs());
        let is_on_line = |(t, value): (TimestampMs, f64)| {
            (start + slope * t.saturating_sub(start_ms) as f64 - value).abs() <= tolerance
        };
        let is_monotonic =
            |it: &Rollup| it.min == it.first.min(it.last) && it.max == it.first.max(it.last);
        known.all(is_on_line) && rollups.all(is_monotonic)
    }

    /// The time of the last greatest value, or of the last least one, in seconds.
    pub(super) fn time_of_extreme(&self, is_max: bool) -> Option<f64> {
        let rolled = self.rollups().map(|DetailedRollup { rollup, .. }| {
            let extreme = if is_max { rollup.max } else { rollup.min };
            let t = match extreme {
                _ if extreme == rollup.last => rollup.last_ms,
                _ if extreme == rollup.first => rollup.first_ms,
                _ => rollup.first_ms.midpoint(rollup.last_ms),
            };
            (t.max(self.window.after_ms.saturating_add(1)).min(self.window.until_ms), extreme)
        });
        // NaN has no rank, so it is chosen last.
        let rank = |value: f64| Some(if is_max { value } else { -value }).filter(|it| !it.is_nan());
        let ranked = rolled.chain(self.raw()).map(|(t, value)| (rank(value), t));
        let (_, t) = ranked.reduce(|best, next| if next > best { next } else { best })?;
        Some(t as f64 / 1000.0)
    }

    fn raw(&self) -> impl DoubleEndedIterator<Item = (TimestampMs, f64)> + Clone {
        self.samples.timestamps_ms.iter().copied().zip(self.samples.values.iter().copied())
    }
}

/// A window that is shorter than a rollup takes all of it, unless it has raw samples, which the rollup would outweigh.
fn widened_part(rollup: &Rollup, window: Period, has_samples: bool) -> Option<Rollup> {
    let is_short = window.length_ms() < rollup.last_ms.saturating_sub(rollup.first_ms);
    if is_short && !has_samples {
        return Some(*rollup);
    }
    let steady = cut::steady_part(rollup, window).filter(|_| !is_short);
    let part = steady.unwrap_or_else(|| cut::scaled_part(rollup, window));
    // So few samples cannot have both extremes and the average.
    if part.count > 2 { Some(part) } else { cut::known_part(rollup, window) }
}
