//! `anchored` and `smoothed`: a series is a curve with a value at every time, at the edges of a window, too. An anchored
//! one is a flight of stairs, a smoothed one has lines between its samples (`extendedRate`, `smoothSeries`).

use promql::ast::{RangeExtension, Span};

use super::annotations::{mixed_schemas, mixed_types, not_a_counter, not_a_gauge, reconciled};
use super::eval::Evaluator;
use super::rate::{self, RateKind};
use super::vector::{FloatPoint, HistogramPoint, Window, seconds};
use super::windowed::WindowCall;
use crate::engine::SampleValue;
use crate::histogram::{CounterResetHint, FloatHistogram};

/// The samples on both sides of a time; both are the same if one is exactly there.
struct Neighbours<'a, T> {
    before: Option<&'a T>,
    after: Option<&'a T>,
}

/// How to compute histograms between two others.
struct Interpolation<'a> {
    evaluator: &'a Evaluator<'a>,
    span: Span,
    name: &'a str,
    is_counter: bool,
}

fn neighbours<T>(points: &[T], t: i64, time: impl Fn(&T) -> i64) -> Neighbours<'_, T> {
    Neighbours {
        before: points.iter().rev().find(|point| time(point) <= t),
        after: points.iter().find(|point| time(point) >= t),
    }
}

/// Whether samples say anything about a window: one is behind its start, and for a smoothed one, one before its end.
fn reaches(window: &Window, times: &[i64]) -> bool {
    let is_smoothed = window.extension == Some(RangeExtension::Smoothed);
    times.iter().any(|t| *t > window.start_ms)
        && (!is_smoothed || times.iter().any(|t| *t <= window.end_ms))
}

impl Window {
    /// The value of the curve at an edge; there is at least one sample. A counter that was reset began at 0.
    fn float_at(&self, t: i64, is_counter: bool) -> f64 {
        let is_smoothed = self.extension == Some(RangeExtension::Smoothed);
        match neighbours(&self.floats, t, |point| point.t) {
            Neighbours { before: Some(before), after: Some(after) }
                if is_smoothed && before.t < after.t =>
            {
                let low = if is_counter && after.v < before.v { 0.0 } else { before.v };
                low + (after.v - low) * seconds(t - before.t) / seconds(after.t - before.t)
            }
            Neighbours { before, after } => before.or(after).map_or(f64::NAN, |point| point.v),
        }
    }

    /// What is between the edges, and at them.
    fn floats_between_edges(&self, is_counter: bool) -> Option<Vec<FloatPoint>> {
        let times: Vec<i64> = self.floats.iter().map(|point| point.t).collect();
        let edge = |t| FloatPoint { t, v: self.float_at(t, is_counter), start_ms: 0 };
        let is_inside = |point: &&FloatPoint| self.start_ms < point.t && point.t < self.end_ms;
        let inside = self.floats.iter().filter(is_inside);
        let inside = inside.map(|point| FloatPoint { start_ms: 0, ..*point });
        let all = std::iter::once(edge(self.start_ms)).chain(inside).chain([edge(self.end_ms)]);
        reaches(self, &times).then(|| all.collect())
    }
}

/// `rate`, `increase` and `delta` between the edges.
pub(super) fn rate(applied: &WindowCall<'_>, kind: RateKind) -> Option<SampleValue> {
    let (window, is_counter) = (applied.window, kind != RateKind::Delta);
    let per_second = if kind == RateKind::Rate { window.seconds() } else { 1.0 };
    if window.histograms.is_empty() {
        let floats = window.floats_between_edges(is_counter)?;
        let rise = rate::rise_of_floats(&floats, is_counter, floats[0].v);
        return Some(SampleValue::Float(rise / per_second));
    }
    let mut change = histogram_change(applied, is_counter)?;
    if kind == RateKind::Rate {
        change.div(per_second);
    }
    change.counter_reset_hint = CounterResetHint::Gauge;
    Some(change.compacted().into())
}

fn histogram_change(applied: &WindowCall<'_>, is_counter: bool) -> Option<FloatHistogram> {
    let (window, name) = (applied.window, applied.window.name());
    let points = &window.histograms;
    let times: Vec<i64> = points.iter().map(|point| point.t).collect();
    if !reaches(window, &times) {
        return None;
    }
    // The samples that the edges are made of, and those between them.
    let first = times.iter().rposition(|t| *t <= window.start_ms).unwrap_or(0);
    let is_smoothed = window.extension == Some(RangeExtension::Smoothed);
    let behind = times.iter().position(|t| *t >= window.end_ms).filter(|_| is_smoothed);
    let last = behind.unwrap_or(points.len() - 1);
    let is_gauge = |h: &FloatHistogram| h.counter_reset_hint == CounterResetHint::Gauge;
    for point in &points[first..=last] {
        if point.h.uses_custom_buckets() != points[first].h.uses_custom_buckets() {
            applied.warn(mixed_schemas(name));
            return None;
        }
        if is_counter && is_gauge(&point.h) {
            applied.warn(not_a_counter(name));
        }
    }
    let (evaluator, span) = (applied.evaluator, applied.first_span);
    let between = Interpolation { evaluator, span, name, is_counter };
    let at = |t| match neighbours(points, t, |point| point.t) {
        Neighbours { before: Some(before), after: Some(after) } if is_smoothed => {
            between.at(t, before, after)
        }
        Neighbours { before, after } => Some(FloatHistogram::clone(&before.or(after)?.h)),
    };
    let (left, right) = (at(window.start_ms)?, at(window.end_ms)?);
    if !is_counter && (!is_gauge(&left) || !is_gauge(&right)) {
        applied.warn(not_a_gauge(name));
    }
    let mut change = right.clone();
    rate::subtract(applied, &mut change, &left)?;
    if !is_counter {
        return Some(change);
    }
    // A reset before the first sample inside is in the left edge's value already.
    let is_between = is_smoothed && times[first] < window.start_ms;
    let begins_reset = is_between && points[first + 1].h.detect_reset(&points[first].h);
    let inner = points.get(first + 1..last).unwrap_or_default().iter().map(|point| &*point.h);
    let path: Vec<&FloatHistogram> = [&left].into_iter().chain(inner).chain([&right]).collect();
    let mut lost: Option<FloatHistogram> = None;
    let is_one_sample = first == last;
    for pair in path.windows(2).skip(usize::from(begins_reset || is_one_sample)) {
        match &mut lost {
            _ if !pair[1].detect_reset(pair[0]) => {}
            Some(lost) => rate::add(applied, lost, pair[0])?,
            None => lost = Some(pair[0].clone()),
        }
    }
    if let Some(lost) = lost {
        rate::add(applied, &mut change, &lost)?;
    }
    Some(change)
}

impl Interpolation<'_> {
    /// The histogram on the line between two samples.
    fn at(
        &self,
        t: i64,
        before: &HistogramPoint,
        after: &HistogramPoint,
    ) -> Option<FloatHistogram> {
        if t == before.t || t == after.t {
            return Some(FloatHistogram::clone(if t == before.t { &before.h } else { &after.h }));
        }
        let share = seconds(t - before.t) / seconds(after.t - before.t);
        let mut result = FloatHistogram::clone(&after.h);
        if self.is_counter && after.h.detect_reset(&before.h) {
            result.mul(share);
            return Some(result);
        }
        let difference = result.sub(&before.h).ok().or_else(|| self.refuse())?;
        result.mul(share);
        let sum = result.add(&before.h).ok().or_else(|| self.refuse())?;
        for (reconciliation, operation) in [(difference, "subtraction"), (sum, "addition")] {
            if reconciliation.bounds_reconciled {
                self.evaluator.inform(self.span, reconciled(operation));
            }
        }
        Some(result)
    }

    fn refuse<T>(&self) -> Option<T> {
        self.evaluator.warn(self.span, mixed_schemas(self.name));
        None
    }
}

/// A smoothed selector's value at `t`: on the line between the samples around it, or the newest. Histograms are
/// counters unless both are gauges.
pub(super) fn smoothed(
    evaluator: &Evaluator<'_>,
    window: &Window,
    t: i64,
    span: Span,
) -> Option<SampleValue> {
    let (floats, histograms, name) = (&window.floats, &window.histograms, window.name());
    if !floats.is_empty() && !histograms.is_empty() {
        evaluator.warn(span, mixed_types(name));
        return None;
    }
    if histograms.is_empty() {
        neighbours(floats, t, |point| point.t).before?;
        return Some(SampleValue::Float(window.float_at(t, false)));
    }
    let Neighbours { before, after } = neighbours(histograms, t, |point| point.t);
    let Some(after) = after else {
        // The hint compares the sample with the one before it, and says nothing about this time.
        let counter_reset_hint = CounterResetHint::Unknown;
        return Some(FloatHistogram { counter_reset_hint, ..(*before?.h).clone() }.into());
    };
    let before = before?;
    if before.h.uses_custom_buckets() != after.h.uses_custom_buckets() {
        evaluator.warn(span, mixed_schemas(name));
        return None;
    }
    let hints = [&before.h, &after.h].map(|h| h.counter_reset_hint);
    let is_counter = hints != [CounterResetHint::Gauge; 2];
    Interpolation { evaluator, span, name, is_counter }.at(t, before, after).map(SampleValue::from)
}

/// An extended window whose first and last samples lie on its edges.
pub(super) fn with_edges(mut window: Window) -> Window {
    if window.extension.is_some() && !window.floats.is_empty() {
        window.floats = window.floats_between_edges(false).unwrap_or_default();
    }
    window
}
