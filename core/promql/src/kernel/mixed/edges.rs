//! `anchored` and `smoothed`: the edges of a window have values, taken from the samples beside it or
//! computed between them, and nothing is extrapolated (`extendedRate`, `extendedHistogramRate`).

use std::sync::Arc;

use model::histogram::ResetHint;
use model::{Histogram, TimestampMs};

use super::MixedWindow;
use super::rate::{add, subtract};
use crate::fragment::Edges;
use crate::kernel::annotation::{WindowAnnotation, WindowAnnotations};
use crate::kernel::rate::RateFunction;
use crate::row::Value;
use crate::source::SeriesSamples;

/// The samples from which the edges of a window are made.
#[derive(Debug, Clone, Copy)]
struct EdgeSamples {
    first: usize,
    last: usize,
}

impl EdgeSamples {
    /// The last sample at or before the start, or the first one of all; and the first sample at or
    /// after the end if it is smoothed, else the last one of all.
    fn find(window: &MixedWindow<'_>, edges: Edges, t: &[TimestampMs]) -> Option<Self> {
        let is_smoothed = matches!(edges, Edges::Smoothed { .. });
        let (newest, rest) = t.split_last()?;
        let first = rest.partition_point(|at| *at <= window.start_ms).saturating_sub(1);
        let last =
            if is_smoothed { rest.partition_point(|at| *at < window.end_ms) } else { rest.len() };
        let last_ms = rest.get(last).unwrap_or(newest);
        let is_outside = *last_ms <= window.start_ms || (is_smoothed && t[first] > window.end_ms);
        (!is_outside).then_some(Self { first, last })
    }
}

/// One sample beside an edge.
#[derive(Debug, Clone, Copy)]
struct SampleAt<T> {
    at_ms: TimestampMs,
    value: T,
}

impl SampleAt<&f64> {
    const fn copied(self) -> SampleAt<f64> {
        SampleAt { at_ms: self.at_ms, value: *self.value }
    }
}

/// `rate`, `increase`, `delta` between the edges.
pub(super) fn rate(
    window: &MixedWindow<'_>,
    edges: Edges,
    function: RateFunction,
    annotations: &mut WindowAnnotations,
) -> Option<Value> {
    if window.samples.histograms.values.is_empty() {
        return rate_of_numbers(window, edges, function).map(Value::Number);
    }
    HistogramEdges::find(window, edges, function, annotations)?
        .rate(annotations)
        .map(|rate| Value::Histogram(Arc::new(rate)))
}

fn rate_of_numbers(window: &MixedWindow<'_>, edges: Edges, function: RateFunction) -> Option<f64> {
    let (t, v) = (window.samples.timestamps_ms, window.samples.values);
    let at = EdgeSamples::find(window, edges, t)?;
    let (left, right) = values_at_edges(window, edges, at, function.is_counter);
    let mut increase = right - left;
    if function.is_counter {
        // What is outside, or at the edges, is in their values already.
        let is_inside = |i: &usize| window.start_ms < t[*i] && t[*i] < window.end_ms;
        let inside = (at.first..=at.last).filter(is_inside).map(|i| v[i]);
        let mut before = left;
        for value in inside.chain([right]) {
            if value < before {
                increase += before;
            }
            before = value;
        }
    }
    Some(function.per_s.map_or(increase, |per_s| increase / per_s))
}

fn values_at_edges(
    window: &MixedWindow<'_>,
    edges: Edges,
    EdgeSamples { first, last }: EdgeSamples,
    is_counter: bool,
) -> (f64, f64) {
    let (t, v) = (window.samples.timestamps_ms, window.samples.values);
    let is_smoothed = matches!(edges, Edges::Smoothed { .. });
    let sample = |i: usize| SampleAt { at_ms: t[i], value: v[i] };
    let between = |i: usize, at_ms| between(sample(i), sample(i + 1), at_ms, is_counter);
    let left = if is_smoothed && t[first] < window.start_ms && first + 1 < t.len() {
        between(first, window.start_ms)
    } else {
        v[first]
    };
    let right = if is_smoothed && last > 0 && t[last] > window.end_ms {
        between(last - 1, window.end_ms)
    } else {
        v[last]
    };
    (left, right)
}

/// The value on the line between two samples. A counter that was reset is taken to begin at 0.
fn between(
    before: SampleAt<f64>,
    after: SampleAt<f64>,
    at_ms: TimestampMs,
    is_counter: bool,
) -> f64 {
    let low = if is_counter && after.value < before.value { 0.0 } else { before.value };
    let elapsed_ms = (at_ms - before.at_ms) as f64;
    low + (after.value - low) * elapsed_ms / (after.at_ms - before.at_ms) as f64
}

/// The histograms at the edges of a window, and those between them.
struct HistogramEdges<'a> {
    values: &'a [Arc<Histogram>],
    at: EdgeSamples,
    function: RateFunction,
    left: Histogram,
    right: Histogram,
    /// Whether the left edge lies between two samples.
    is_left_between: bool,
}

impl<'a> HistogramEdges<'a> {
    fn find(
        window: &MixedWindow<'a>,
        edges: Edges,
        function: RateFunction,
        annotations: &mut WindowAnnotations,
    ) -> Option<Self> {
        let samples = window.samples.histograms;
        let (t, values) = (samples.timestamps_ms, samples.values);
        let at = EdgeSamples::find(window, edges, t)?;
        for histogram in &values[at.first..=at.last] {
            if histogram.is_custom() != values[at.first].is_custom() {
                annotations.add(WindowAnnotation::MixedSchemas);
                return None;
            }
            if function.is_counter && histogram.hint == ResetHint::Gauge {
                annotations.add(WindowAnnotation::NotACounter);
            }
        }
        let is_smoothed = matches!(edges, Edges::Smoothed { .. });
        let is_left_between = is_smoothed && t[at.first] < window.start_ms;
        let mut between = |i: usize, at_ms| {
            let sample = |i: usize| SampleAt { at_ms: t[i], value: &*values[i] };
            histogram_between(sample(i), sample(i + 1), at_ms, function.is_counter, annotations)
        };
        let left = if is_left_between && at.first + 1 < t.len() {
            between(at.first, window.start_ms)?
        } else {
            Histogram::clone(&values[at.first])
        };
        let right = if is_smoothed && at.last > 0 && t[at.last] > window.end_ms {
            between(at.last - 1, window.end_ms)?
        } else {
            Histogram::clone(&values[at.last])
        };
        Some(Self { values, at, function, left, right, is_left_between })
    }

    fn rate(&self, annotations: &mut WindowAnnotations) -> Option<Histogram> {
        let edges = [&self.left, &self.right];
        if !self.function.is_counter && edges.iter().any(|edge| edge.hint != ResetHint::Gauge) {
            annotations.add(WindowAnnotation::NotAGauge);
        }
        let mut rate = self.right.clone();
        subtract(&mut rate, &self.left, annotations)?;
        if self.function.is_counter
            && let Some(correction) = self.correction(annotations)?
        {
            add(&mut rate, &correction, annotations)?;
        }
        if let Some(per_s) = self.function.per_s {
            rate.div(per_s);
        }
        rate.hint = ResetHint::Gauge;
        rate.compact(0);
        Some(rate)
    }

    /// What was counted before the resets between the edges, if there was any; the outer `None` when
    /// it cannot be added up. The edges stand for the samples beside them; a reset between the two
    /// samples of the left edge is in its value already.
    fn correction(&self, annotations: &mut WindowAnnotations) -> Option<Option<Histogram>> {
        let EdgeSamples { first, last } = self.at;
        let (mut from, mut before) = (first + 1, &self.left);
        if self.is_left_between
            && let Some(next) = self.values.get(first + 1)
            && next.is_reset_after(&self.values[first])
        {
            before = next;
            from += 1;
        }
        if from > last {
            return Some(None);
        }
        let mut correction: Option<Histogram> = None;
        let inner = self.values[from..last].iter().map(|it| &**it);
        for histogram in inner.chain([&self.right]) {
            if histogram.is_reset_after(before) {
                match &mut correction {
                    Some(correction) => add(correction, before, annotations)?,
                    None => correction = Some(before.clone()),
                }
            }
            before = histogram;
        }
        Some(correction)
    }
}

/// The histogram on the line between two; `None` when they do not go together.
fn histogram_between(
    SampleAt { at_ms: t0, value: before }: SampleAt<&Histogram>,
    SampleAt { at_ms: t1, value: after }: SampleAt<&Histogram>,
    at_ms: TimestampMs,
    is_counter: bool,
    annotations: &mut WindowAnnotations,
) -> Option<Histogram> {
    if at_ms == t0 || at_ms == t1 {
        return Some(if at_ms == t0 { before.clone() } else { after.clone() });
    }
    let share = (at_ms - t0) as f64 / (t1 - t0) as f64;
    let mut between = after.clone();
    if is_counter && after.is_reset_after(before) {
        between.mul(share);
        return Some(between);
    }
    subtract(&mut between, before, annotations)?;
    between.mul(share);
    add(&mut between, before, annotations)?;
    Some(between)
}

/// A smoothed instant selector: the value on the line between the samples around the end of `window`,
/// or the newest one before it (`smoothSeries`).
pub(in crate::kernel) fn smoothed_instant(
    window: &MixedWindow<'_>,
    annotations: &mut WindowAnnotations,
) -> Option<Value> {
    let SeriesSamples { timestamps_ms, values, histograms, .. } = window.samples;
    if !values.is_empty() && !histograms.values.is_empty() {
        annotations.add(WindowAnnotation::MixedTypes);
        return None;
    }
    let at_ms = window.end_ms;
    if histograms.values.is_empty() {
        let number = match Around::find(timestamps_ms, values, at_ms)? {
            Around::One(number) | Around::Before(number) => *number,
            Around::Both(before, after) => between(before.copied(), after.copied(), at_ms, false),
        };
        return Some(Value::Number(number));
    }
    let histogram = match Around::find(histograms.timestamps_ms, histograms.values, at_ms)? {
        Around::One(histogram) => Arc::clone(histogram),
        // The hint compares the sample with the one before it, and says nothing about this instant.
        Around::Before(newest) => {
            Arc::new(Histogram { hint: ResetHint::Unknown, ..Histogram::clone(newest) })
        }
        Around::Both(before, after) => {
            if before.value.is_custom() != after.value.is_custom() {
                annotations.add(WindowAnnotation::MixedSchemas);
                return None;
            }
            let is_counter = [before, after].iter().any(|it| it.value.hint != ResetHint::Gauge);
            let [before, after] = [before, after]
                .map(|sample| SampleAt { at_ms: sample.at_ms, value: &**sample.value });
            Arc::new(histogram_between(before, after, at_ms, is_counter, annotations)?)
        }
    };
    Some(Value::Histogram(histogram))
}

/// The samples next to an instant.
enum Around<'a, T> {
    /// One is exactly there.
    One(&'a T),
    /// The last one is before it.
    Before(&'a T),
    /// It lies between two.
    Both(SampleAt<&'a T>, SampleAt<&'a T>),
}

impl<'a, T> Around<'a, T> {
    /// `None` if all samples are later.
    fn find(timestamps_ms: &[TimestampMs], values: &'a [T], at_ms: TimestampMs) -> Option<Self> {
        let next = timestamps_ms.partition_point(|t| *t < at_ms);
        let sample =
            |i: usize| Some(SampleAt { at_ms: *timestamps_ms.get(i)?, value: values.get(i)? });
        let before = next.checked_sub(1).and_then(sample);
        match (before, sample(next)) {
            (_, Some(there)) if there.at_ms == at_ms => Some(Self::One(there.value)),
            (Some(before), Some(after)) => Some(Self::Both(before, after)),
            (Some(newest), None) => Some(Self::Before(newest.value)),
            (None, _) => None,
        }
    }
}

/// The numbers of an extended window as a range selector that is the answer shows them: those at its
/// edges, and those between.
pub(in crate::kernel) fn samples_with_edges(
    window: &MixedWindow<'_>,
    edges: Edges,
) -> Option<(Vec<TimestampMs>, Vec<f64>)> {
    let (t, v) = (window.samples.timestamps_ms, window.samples.values);
    let at = EdgeSamples::find(window, edges, t)?;
    let (left, right) = values_at_edges(window, edges, at, false);
    let inside = (0..t.len()).filter(|i| window.start_ms < t[*i] && t[*i] < window.end_ms);
    let (mut timestamps_ms, mut values) = (vec![window.start_ms], vec![left]);
    for i in inside {
        timestamps_ms.push(t[i]);
        values.push(v[i]);
    }
    timestamps_ms.push(window.end_ms);
    values.push(right);
    Some((timestamps_ms, values))
}
