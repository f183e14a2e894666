//! `rate`, `increase`, `delta` of numbers with start timestamps and of native histograms
//! (`extrapolatedRate`, `histogramRate`).
//!
//! A start timestamp inside of the window stands for a sample of 0 there: nothing is extrapolated
//! on that side, and a single sample has a rate.

use std::sync::Arc;

use model::Histogram;
use model::histogram::ResetHint;

use super::MixedWindow;
use super::edges;
use super::start::AllTimes;
use crate::fragment::Edges;
use crate::kernel::annotation::{WindowAnnotation, WindowAnnotations};
use crate::kernel::extrapolation::{Extrapolation, SamplePositions};
use crate::kernel::rate::RateFunction;
use crate::row::Value;
use crate::source::{HistogramSamples, SeriesSamples};

/// The function over a window.
pub(super) fn extended_or_extrapolated(
    window: &MixedWindow<'_>,
    edges: Edges,
    function: RateFunction,
    annotations: &mut WindowAnnotations,
) -> Option<Value> {
    let samples = &window.samples;
    if !samples.values.is_empty() && !samples.histograms.values.is_empty() {
        annotations.add(WindowAnnotation::MixedTypes);
        return None;
    }
    match edges {
        Edges::Extrapolated if samples.histograms.values.is_empty() => {
            rate_of_numbers(window, function, annotations).map(Value::Number)
        }
        Edges::Extrapolated => rate_of_histograms(window, function, annotations),
        Edges::Anchored { .. } | Edges::Smoothed { .. } => {
            edges::rate(window, edges, function, annotations)
        }
    }
}

fn rate_of_numbers(
    window: &MixedWindow<'_>,
    function: RateFunction,
    annotations: &mut WindowAnnotations,
) -> Option<f64> {
    let v = window.samples.values;
    let SeriesSamples { timestamps_ms, starts_ms, .. } = window.samples;
    let all = AllTimes { timestamps_ms, starts_ms };
    let (first, last) = (v.first()?, v.last()?);
    let mut increase = last - first;
    if function.is_counter {
        for i in 1..v.len() {
            if v[i] < v[i - 1] || all.restarts_at(i) {
                increase += v[i - 1];
            }
        }
    }
    let starts_inside = starts_inside(window, all, function, annotations);
    if v.len() < 2 && !starts_inside {
        return None;
    }
    let mut extrapolation = extrapolation(window, all, starts_inside);
    if starts_inside {
        increase += first;
    } else if function.is_counter {
        extrapolation = extrapolation.starting_at_zero(*first, increase);
    }
    Some(increase * function.per_window(extrapolation.factor()))
}

fn rate_of_histograms(
    window: &MixedWindow<'_>,
    function: RateFunction,
    annotations: &mut WindowAnnotations,
) -> Option<Value> {
    let HistogramSamples { timestamps_ms, starts_ms, values } = window.samples.histograms;
    let first = values.first()?;
    let all = AllTimes { timestamps_ms, starts_ms };
    let starts_inside = starts_inside(window, all, function, annotations);
    let increase = match values {
        [_] if starts_inside => Histogram::clone(first),
        [_] => return None,
        _ => {
            let mut increase = increase(values, all, function, annotations)?;
            if starts_inside {
                add(&mut increase, first, annotations)?;
            }
            increase
        }
    };
    let mut extrapolation = extrapolation(window, all, starts_inside);
    if function.is_counter && !starts_inside {
        extrapolation = extrapolation.starting_at_zero(first.count, increase.count);
    }
    let mut rate = increase;
    rate.mul(function.per_window(extrapolation.factor()));
    Some(Value::Histogram(Arc::new(rate)))
}

/// Whether the counter began inside of the window, before its first sample there.
fn starts_inside(
    window: &MixedWindow<'_>,
    all: AllTimes<'_>,
    function: RateFunction,
    annotations: &mut WindowAnnotations,
) -> bool {
    if !function.is_counter {
        return false;
    }
    if all.overlap() {
        annotations.add(WindowAnnotation::OverlappingStart);
    }
    let first = all.first();
    first.start_ms != 0 && first.start_ms > window.start_ms && first.start_ms < first.at_ms
}

/// The last histogram less the first one, and what was counted before each reset. `values` has two
/// or more.
fn increase(
    values: &[Arc<Histogram>],
    times: AllTimes<'_>,
    function: RateFunction,
    annotations: &mut WindowAnnotations,
) -> Option<Histogram> {
    let [first, inner @ .., last] = values else { return None };
    let is_reset =
        |i: usize, before: &Histogram| times.restarts_at(i) || values[i].is_reset_after(before);
    // Of a sample before a reset not even the layout matters.
    let nothing = (function.is_counter && is_reset(1, first)).then(|| Histogram {
        schema: values[1].schema,
        custom_bounds: Arc::clone(&values[1].custom_bounds),
        ..Histogram::default()
    });
    let base = nothing.as_ref().unwrap_or(first);
    let is_other = |histogram: &Histogram| histogram.is_custom() != base.is_custom();
    let is_inner_mixed = function.is_counter && inner.iter().any(|it| is_other(it));
    let is_gauge = |histogram: &Histogram| histogram.hint == ResetHint::Gauge;
    // A layout in the middle that does not fit makes Prometheus forget about gauges.
    if function.is_counter && (is_other(last) || !is_inner_mixed) {
        let seen = if is_other(last) { &[][..] } else { inner };
        if [first, last].into_iter().chain(seen).any(|it| is_gauge(it)) {
            annotations.add(WindowAnnotation::NotACounter);
        }
    }
    if is_other(last) || is_inner_mixed {
        annotations.add(WindowAnnotation::MixedSchemas);
        return None;
    }
    let seen = if function.is_counter { inner } else { &[] };
    let schema = seen.iter().fold(last.schema.min(base.schema), |least, it| least.min(it.schema));
    let mut increase = last.copy_to_schema(schema).ok()?;
    subtract(&mut increase, base, annotations)?;
    if function.is_counter {
        let mut before = base;
        for (i, histogram) in values.iter().enumerate().skip(1) {
            if is_reset(i, before) {
                add(&mut increase, before, annotations)?;
            }
            before = histogram;
        }
    } else if !is_gauge(first) || !is_gauge(last) {
        annotations.add(WindowAnnotation::NotAGauge);
    }
    increase.hint = ResetHint::Gauge;
    increase.compact(0);
    Some(increase)
}

/// Adds; `None` when the two do not go together.
pub(super) fn add(
    sum: &mut Histogram,
    other: &Histogram,
    annotations: &mut WindowAnnotations,
) -> Option<()> {
    let Ok(combined) = sum.add(other) else {
        annotations.add(WindowAnnotation::MixedSchemas);
        return None;
    };
    if combined.bounds_reconciled {
        annotations.add(WindowAnnotation::ReconciledAddition);
    }
    Some(())
}

/// Subtracts; `None` when the two do not go together.
pub(super) fn subtract(
    difference: &mut Histogram,
    other: &Histogram,
    annotations: &mut WindowAnnotations,
) -> Option<()> {
    let Ok(combined) = difference.sub(other) else {
        annotations.add(WindowAnnotation::MixedSchemas);
        return None;
    };
    if combined.bounds_reconciled {
        annotations.add(WindowAnnotation::ReconciledSubtraction);
    }
    Some(())
}

/// How far an increase is extrapolated. `all` are the times of the samples, one or more.
fn extrapolation(
    window: &MixedWindow<'_>,
    all: AllTimes<'_>,
    starts_inside: bool,
) -> Extrapolation {
    let (first, last) = (all.first(), all.last());
    let extrapolation = Extrapolation::new(SamplePositions {
        to_start_ms: first.at_ms.saturating_sub(window.start_ms),
        sampled_ms: last.at_ms.saturating_sub(first.at_ms),
        to_end_ms: window.end_ms.saturating_sub(last.at_ms),
        intervals: all.intervals(),
    });
    if !starts_inside {
        return extrapolation;
    }
    extrapolation.since_start(last.at_ms.saturating_sub(first.start_ms) as f64 / 1000.0)
}
