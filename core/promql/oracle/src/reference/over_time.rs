//! Functions of all samples of a window: `avg_over_time` and its like.

use std::sync::Arc;

use promql::ast::AggregateOp;

use super::annotations::{
    bad_quantile, conflicting_resets, ignored_histograms, mixed_schemas, mixed_types, reconciled,
};
use super::eval::Fallible;
use super::vector::{FloatPoint, seconds};
use super::windowed::WindowCall;
use crate::engine::SampleValue;
use crate::histogram::{CounterResetHint, FloatHistogram, IncompatibleSchemas};
use crate::sums::{mean, quantile, regression, sum, variance};

/// Evaluates one of the functions; `None` when there is no result.
pub(super) fn evaluate(applied: &WindowCall<'_>, name: &str) -> Fallible<Option<SampleValue>> {
    let window = applied.window;
    let times = || window.times().into_iter().map(|time| time.t);
    let number = match name {
        "sum_over_time" => return Ok(total(applied, Averaged::No)),
        "avg_over_time" => return Ok(total(applied, Averaged::Yes)),
        "first_over_time" => return Ok(window.samples().into_iter().next().map(|(_, it)| it)),
        "last_over_time" => return Ok(window.samples().pop().map(|(_, it)| it)),
        "count_over_time" => Some(times().count() as f64),
        "present_over_time" => Some(1.0),
        "ts_of_first_over_time" => times().min().map(seconds),
        "ts_of_last_over_time" => times().max().map(seconds),
        _ => return of_floats_only(applied, name),
    };
    Ok(number.map(SampleValue::Float))
}

/// Functions that ignore histograms, and say so.
fn of_floats_only(applied: &WindowCall<'_>, name: &str) -> Fallible<Option<SampleValue>> {
    let floats = &applied.window.floats;
    let least = match name {
        "deriv" | "predict_linear" | "double_exponential_smoothing" => 2,
        _ => 1,
    };
    if name == "double_exponential_smoothing" {
        check_smoothing(applied.scalars)?;
    }
    let needs_quantile_check = name == "quantile_over_time" && !floats.is_empty();
    if let (true, Some(quantile)) = (needs_quantile_check, applied.scalars.first())
        && !(0.0..=1.0).contains(quantile)
    {
        applied.warn(bad_quantile(*quantile));
    }
    if !floats.is_empty() && !applied.window.histograms.is_empty() {
        applied.inform(ignored_histograms(applied.window.name()));
    }
    if floats.len() < least {
        return Ok(None);
    }
    let values: Vec<f64> = floats.iter().map(|point| point.v).collect();
    let scalar = |i: usize| applied.scalars.get(i).copied().unwrap_or(f64::NAN);
    let line_at = |t: i64| {
        let point = |point: &FloatPoint| (seconds(point.t - floats[0].t), point.v);
        let points: Vec<(f64, f64)> = floats.iter().map(point).collect();
        regression(&points, seconds(t - floats[0].t))
    };
    let number = match name {
        "min_over_time" => extreme(floats, |new, old| new < old).v,
        "max_over_time" => extreme(floats, |new, old| new > old).v,
        "ts_of_min_over_time" => seconds(extreme(floats, |new, old| new <= old).t),
        "ts_of_max_over_time" => seconds(extreme(floats, |new, old| new >= old).t),
        "stdvar_over_time" => variance(&values),
        "stddev_over_time" => variance(&values).sqrt(),
        "quantile_over_time" => quantile(scalar(0), &values),
        "mad_over_time" if values.iter().any(|value| value.is_nan()) => f64::NAN,
        "mad_over_time" => {
            let median = quantile(0.5, &values);
            let distances: Vec<f64> = values.iter().map(|value| (value - median).abs()).collect();
            quantile(0.5, &distances)
        }
        "deriv" => line_at(floats[0].t).0,
        "predict_linear" => {
            let (slope, now) = line_at(applied.scope.at_ms);
            now + slope * scalar(0)
        }
        "double_exponential_smoothing" => smoothed(&values, scalar(0), scalar(1)),
        _ => return Err(format!("unknown function {name}")),
    };
    Ok(Some(SampleValue::Float(number)))
}

/// The last float that is better than all before it; NaN is worse than anything.
fn extreme(floats: &[FloatPoint], is_better: impl Fn(f64, f64) -> bool) -> FloatPoint {
    let better = |best: FloatPoint, point: &FloatPoint| {
        if is_better(point.v, best.v) || best.v.is_nan() { *point } else { best }
    };
    floats.iter().fold(floats[0], better)
}

fn check_smoothing(scalars: &[f64]) -> Fallible<()> {
    for (factor, (what, letter)) in scalars.iter().zip([("smoothing", "sf"), ("trend", "tf")]) {
        if *factor <= 0.0 || *factor >= 1.0 {
            return Err(format!(
                "invalid {what} factor. Expected: 0 < {letter} < 1, got: {factor:.6}"
            ));
        }
    }
    Ok(())
}

/// Holt's linear method: the level and its trend after each value follow from those before.
fn smoothed(values: &[f64], smoothing: f64, trending: f64) -> f64 {
    let begin = (values[0], values[1] - values[0]);
    let next = |(level, trend): (f64, f64), value: &f64| {
        let next = smoothing * value + (1.0 - smoothing) * (level + trend);
        (next, trending * (next - level) + (1.0 - trending) * trend)
    };
    values[1..].iter().fold(begin, next).0
}

fn total(applied: &WindowCall<'_>, averaged: Averaged) -> Option<SampleValue> {
    let window = applied.window;
    let mut histograms = window.histograms.iter();
    let Some(first) = histograms.next() else {
        let values: Vec<f64> = window.floats.iter().map(|point| point.v).collect();
        let number = match averaged {
            Averaged::Yes => mean(&values),
            Averaged::No => sum(values),
        };
        return Some(SampleValue::Float(number));
    };
    if !window.floats.is_empty() {
        applied.warn(mixed_types(window.name()));
        return None;
    }
    let mut total = HistogramTotal::new(&first.h, averaged);
    for point in histograms {
        if total.add(&point.h).is_err() {
            applied.warn(mixed_schemas(window.name()));
            return None;
        }
    }
    if total.has_conflicting_resets() {
        applied.warn(conflicting_resets("aggregation"));
    }
    if total.bounds_reconciled {
        applied.inform(reconciled("aggregation"));
    }
    total.value().map(|histogram| SampleValue::Histogram(Arc::new(histogram)))
}

/// Whether a total is divided by the number of its parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Averaged {
    Yes,
    No,
}

/// The sum or mean of histograms. What rounding takes is kept beside it, and a mean goes over to fractions as soon as
/// the sum overflows.
pub(super) struct HistogramTotal {
    averaged: Averaged,
    total: FloatHistogram,
    lost: Option<FloatHistogram>,
    count: f64,
    is_incremental: bool,
    hints: Vec<CounterResetHint>,
    pub(super) bounds_reconciled: bool,
}

impl Averaged {
    pub(super) fn of(op: AggregateOp) -> Self {
        if op == AggregateOp::Avg { Self::Yes } else { Self::No }
    }
}

impl HistogramTotal {
    pub(super) fn new(first: &FloatHistogram, averaged: Averaged) -> Self {
        Self {
            averaged,
            total: first.clone(),
            lost: None,
            count: 1.0,
            is_incremental: false,
            hints: vec![first.counter_reset_hint],
            bounds_reconciled: false,
        }
    }

    pub(super) fn add(&mut self, histogram: &FloatHistogram) -> Result<(), IncompatibleSchemas> {
        self.hints.push(histogram.counter_reset_hint);
        self.count += 1.0;
        if !self.is_incremental {
            let before = (self.total.clone(), self.lost.clone());
            self.add_to_total(histogram)?;
            if self.averaged == Averaged::No || !self.total.has_overflow() {
                return Ok(());
            }
            (self.total, self.lost) = before;
            self.is_incremental = true;
            self.each_part(|part, count| part.div(count - 1.0));
        }
        self.each_part(|part, count| part.mul((count - 1.0) / count));
        let mut fraction = histogram.clone();
        fraction.div(self.count);
        self.add_to_total(&fraction)
    }

    fn add_to_total(&mut self, histogram: &FloatHistogram) -> Result<(), IncompatibleSchemas> {
        let (lost, reconciliation) = self.total.kahan_add(histogram, self.lost.take())?;
        self.lost = Some(lost);
        self.bounds_reconciled |= reconciliation.bounds_reconciled;
        Ok(())
    }

    fn each_part(&mut self, change: impl Fn(&mut FloatHistogram, f64)) {
        let parts = std::iter::once(&mut self.total).chain(&mut self.lost);
        parts.for_each(|part| change(part, self.count));
    }

    pub(super) fn has_conflicting_resets(&self) -> bool {
        let has = |hint| self.hints.contains(&hint);
        has(CounterResetHint::CounterReset) && has(CounterResetHint::NotCounterReset)
    }

    pub(super) fn value(mut self) -> Option<FloatHistogram> {
        if self.averaged == Averaged::Yes && !self.is_incremental {
            self.each_part(FloatHistogram::div);
        }
        if let Some(lost) = &self.lost {
            self.total.add(lost).ok()?;
        }
        Some(self.total)
    }
}
