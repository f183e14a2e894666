//! Counter functions over whole rollups, with any edges: `anchored` and `smoothed` take the samples beside a window from the
//! adjacent rollups. Results are those of the samples, except that rollups have no start timestamps.

use super::values::weighted_sum;
use super::{RollupValues, TouchedRollups, WidenedSeries};
use crate::fragment::{Edges, RangeFunction};
use crate::kernel::annotation::{WindowAnnotation, WindowAnnotations};
use crate::kernel::extrapolation::{Extrapolation, SamplePositions};
use crate::kernel::rate::RateFunction;
use crate::row::Value;

impl<R: RollupValues> WidenedSeries<'_, R> {
    /// As [`Self::evaluate`], for `rate`, `increase`, `delta`, `resets` or `changes`.
    pub(in crate::kernel) fn evaluate_counter(
        &mut self,
        function: RangeFunction,
        edges: Edges,
        touched: &TouchedRollups,
        annotations: &mut WindowAnnotations,
    ) -> Option<Value> {
        if touched.inner != touched.all {
            return self.evaluate(function, touched, annotations);
        }
        let inner = self.inner(touched)?;
        let before = self.gap_before(touched, edges);
        let count = |of: fn(&R) -> u64| of(&inner) + before.as_ref().map_or(0, |(gap, _)| of(gap));
        let rate = RateFunction::new(function, touched.window.length_ms());
        let terms = match function {
            RangeFunction::Resets => return Some(number(count(|it| it.counts().resets))),
            RangeFunction::Changes => return Some(number(count(|it| it.counts().changes))),
            _ if edges == Edges::Extrapolated => {
                let factor = extrapolation(&inner, touched, rate.is_counter)?.factor();
                [Some((inner, factor)), None, None]
            }
            _ => [Some((inner, 1.0)), before, self.gap_after(touched, edges)],
        };
        let terms =
            terms.iter().flatten().map(|(it, share)| (it.difference(rate.is_counter), *share));
        let total = weighted_sum(terms, rate.per_s.unwrap_or(1.0));
        if total.is_none() {
            annotations.add(WindowAnnotation::MixedSchemas);
        }
        total
    }

    /// The samples on both sides of the window's start, as a rollup, and the share of their difference that counts.
    fn gap_before(&self, touched: &TouchedRollups, edges: Edges) -> Option<(R, f64)> {
        let first = touched.all.start;
        let after_ms = touched.window.after_ms;
        let previous = first.checked_sub(1)?;
        if self.extents[previous].last_ms <= after_ms.saturating_sub(edges.before_ms()) {
            return None;
        }
        let gap = self.last_of(previous).then(&self.first_of(first));
        let is_smoothed = matches!(edges, Edges::Smoothed { .. });
        let share = if is_smoothed { 1.0 - share_until(&gap, after_ms) } else { 1.0 };
        Some((gap, share))
    }

    /// The same at the window's end.
    fn gap_after(&self, touched: &TouchedRollups, edges: Edges) -> Option<(R, f64)> {
        let next = touched.all.end;
        let until_ms = touched.window.until_ms;
        if self.extents.get(next)?.first_ms > until_ms.saturating_add(edges.after_ms()) {
            return None;
        }
        let gap = self.last_of(next - 1).then(&self.first_of(next));
        let share = share_until(&gap, until_ms);
        Some((gap, share))
    }
}

/// `None` with fewer than two samples.
fn extrapolation<R: RollupValues>(
    inner: &R,
    touched: &TouchedRollups,
    is_counter: bool,
) -> Option<Extrapolation> {
    let (first_ms, last_ms) = inner.times_ms();
    let intervals = inner.count().checked_sub(1).filter(|intervals| *intervals > 0)?;
    let extrapolation = Extrapolation::new(SamplePositions {
        to_start_ms: first_ms.saturating_sub(touched.window.after_ms),
        sampled_ms: last_ms.saturating_sub(first_ms),
        to_end_ms: touched.window.until_ms.saturating_sub(last_ms),
        intervals: usize::try_from(intervals).unwrap_or(usize::MAX),
    });
    let [first, _] = inner.samples();
    let total = |value: Value| match value {
        Value::Number(number) => number,
        Value::Histogram(histogram) => histogram.count,
    };
    Some(match inner.difference(true).filter(|_| is_counter) {
        Some(increase) => extrapolation.starting_at_zero(total(R::value(first)), total(increase)),
        None => extrapolation,
    })
}

/// The share of the time between the two samples of `gap` that has passed at `t`.
fn share_until<R: RollupValues>(gap: &R, t: i64) -> f64 {
    let (first_ms, last_ms) = gap.times_ms();
    t.saturating_sub(first_ms) as f64 / last_ms.saturating_sub(first_ms) as f64
}

const fn number(count: u64) -> Value {
    Value::Number(count as f64)
}
