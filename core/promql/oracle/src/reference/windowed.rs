//! Functions of range vectors: one window of one series at a time.

use promql::ast::{Expr, RangeExtension, Span, ValueType};

use super::call::exact_labels;
use super::eval::{EvalStep, Evaluator, Fallible};
use super::rate::{self, RateKind};
use super::vector::{FloatPoint, Sample, Window};
use super::{changes, over_time};
use crate::engine::SampleValue;

/// A function applied to a window.
pub(super) struct WindowCall<'a> {
    pub(super) evaluator: &'a Evaluator<'a>,
    pub(super) window: &'a Window,
    /// The scalar arguments in their order.
    pub(super) scalars: &'a [f64],
    /// Where the first argument stands.
    pub(super) first_span: Span,
    pub(super) scope: EvalStep,
}

/// Functions that can handle samples before the window.
const ANCHORED: &[&str] = &["changes", "delta", "increase", "rate", "resets"];

/// Functions that can handle samples on both sides of the window.
const SMOOTHED: &[&str] = &["delta", "increase", "rate"];

/// Functions that compute; the others choose, count, or do what everybody does.
const COMPUTED: &[&str] = &[
    "avg_over_time",
    "delta",
    "deriv",
    "double_exponential_smoothing",
    "increase",
    "predict_linear",
    "quantile_over_time",
    "rate",
    "stddev_over_time",
    "stdvar_over_time",
    "sum_over_time",
];

/// Evaluates a function with a range vector argument.
pub(super) fn evaluate(
    evaluator: &Evaluator<'_>,
    name: &str,
    args: &[Expr],
    scope: EvalStep,
) -> Fallible<Vec<Sample>> {
    let (mut windows, mut scalars) = (Vec::new(), Vec::new());
    for arg in args {
        match arg.value_type() {
            ValueType::Matrix => {
                check_extension(name, arg)?;
                windows = evaluator.windows(arg, scope)?;
            }
            _ => scalars.push(evaluator.scalar(arg, scope)?),
        }
    }
    let matrix = args.iter().find(|arg| arg.value_type() == ValueType::Matrix);
    if name == "absent_over_time" {
        let absent = matrix.filter(|_| windows.is_empty()).map(exact_labels);
        let one = |labels| Sample::new(labels, SampleValue::Float(1.0), scope.at_ms);
        return Ok(absent.into_iter().map(one).collect());
    }
    let mut vector = Vec::new();
    for window in &windows {
        let first_span = args.first().map_or_else(Span::default, |arg| arg.unparen().span);
        let applied = WindowCall { evaluator, window, scalars: &scalars, first_span, scope };
        let Some(value) = applied.value(name)? else { continue };
        let value = applied.moved(name, value);
        let sample = Sample::new(window.labels.clone(), value, scope.at_ms);
        let mut sample = Sample { drops_name: window.drops_name, ..sample };
        if !matches!(name, "first_over_time" | "last_over_time") {
            evaluator.drop_name(&mut sample);
        }
        vector.push(sample);
    }
    evaluator.distinct(vector, scope)
}

fn check_extension(name: &str, arg: &Expr) -> Fallible<()> {
    let promql::ast::ExprKind::Matrix { selector, .. } = &arg.unparen().kind else { return Ok(()) };
    let (word, allowed) = match selector.extension {
        None => return Ok(()),
        Some(RangeExtension::Anchored) => ("anchored", ANCHORED),
        Some(RangeExtension::Smoothed) => ("smoothed", SMOOTHED),
    };
    if allowed.contains(&name) {
        return Ok(());
    }
    let allowed = allowed.join(", ");
    Err(format!("{word} modifier can only be used with: {allowed} - not with {name}"))
}

impl WindowCall<'_> {
    fn value(&self, name: &str) -> Fallible<Option<SampleValue>> {
        Ok(match name {
            "rate" => self.counter_rate(true),
            "increase" => self.counter_rate(false),
            "delta" => rate::extrapolated(self, RateKind::Delta),
            "irate" => rate::instant(self, true),
            "idelta" => rate::instant(self, false),
            "resets" => changes::resets(self).map(SampleValue::Float),
            "changes" => changes::changes(self).map(SampleValue::Float),
            _ => over_time::evaluate(self, name)?,
        })
    }

    /// Moves the last bits of what other ways lead to.
    fn moved(&self, name: &str, value: SampleValue) -> SampleValue {
        let SampleValue::Float(float) = value else { return value };
        let largest = |largest: f64, point: &FloatPoint| largest.max(point.v.abs());
        let finite = self.window.floats.iter().filter(|point| point.v.is_finite());
        let greatest = finite.fold(float.abs(), largest);
        let greatest = if name == "stdvar_over_time" { greatest * greatest } else { greatest };
        match COMPUTED.contains(&name) {
            true => SampleValue::Float(self.evaluator.rounding.moved(float, greatest)),
            false => value,
        }
    }

    /// Says so if a metric has a rate whose name is none of a counter's.
    fn counter_rate(&self, is_per_second: bool) -> Option<SampleValue> {
        let kind = if is_per_second { RateKind::Rate } else { RateKind::Increase };
        let value = rate::extrapolated(self, kind);
        let name = self.window.name();
        let is_counter =
            ["_total", "_sum", "_count", "_bucket"].iter().any(|suffix| name.ends_with(suffix));
        if matches!(value, Some(SampleValue::Float(_))) && !name.is_empty() && !is_counter {
            let text = format!(
                "metric might not be a counter, name does not end in _total/_sum/_count/_bucket: \
                 {name:?}"
            );
            self.evaluator.inform(self.first_span, text);
        }
        value
    }

    pub(super) fn warn(&self, text: String) {
        self.evaluator.warn(self.first_span, text);
    }

    pub(super) fn inform(&self, text: String) {
        self.evaluator.inform(self.first_span, text);
    }
}
