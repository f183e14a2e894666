//! Aggregations of which each group has one result.

use promql::ast::{Aggregate, AggregateOp, Span};

use super::aggregate::Group;
use super::annotations::{conflicting_resets, mixed_schemas, reconciled};
use super::eval::{EvalStep, Evaluator};
use super::over_time::{Averaged, HistogramTotal};
use super::vector::Sample;
use crate::engine::SampleValue;
use crate::sums::{mean, quantile, sum, variance};

/// Aggregates each group; one may have no result.
pub(super) fn evaluate(
    evaluator: &Evaluator<'_>,
    aggregate: &Aggregate,
    param: f64,
    groups: Vec<Group>,
    scope: EvalStep,
) -> Vec<Sample> {
    let span = aggregate.inner.unparen().span;
    let fold = Fold { evaluator, op: aggregate.op, param, span };
    let mut result = Vec::new();
    for group in groups {
        if let Some(value) = fold.value(&group.samples) {
            let mut sample = Sample::new(group.labels, value, scope.at_ms);
            if group.samples.iter().any(|sample| sample.drops_name) {
                evaluator.drop_name(&mut sample);
            }
            result.push(sample);
        }
    }
    result
}

struct Fold<'a> {
    evaluator: &'a Evaluator<'a>,
    op: AggregateOp,
    param: f64,
    span: Span,
}

impl Fold<'_> {
    fn value(&self, samples: &[Sample]) -> Option<SampleValue> {
        let floats: Vec<f64> = samples.iter().filter_map(|sample| sample.value.float()).collect();
        let n_histograms = samples.len() - floats.len();
        let is_total = matches!(self.op, AggregateOp::Sum | AggregateOp::Avg);
        if is_total && floats.is_empty() {
            return self.total_of_histograms(samples);
        }
        let is_of_all = matches!(self.op, AggregateOp::Count | AggregateOp::Group);
        if is_total && n_histograms > 0 {
            let text = "encountered a mix of histograms and floats for aggregation".to_owned();
            self.evaluator.warn(self.span, text);
            return None;
        }
        if !is_of_all && n_histograms > 0 {
            let text = format!("ignored histogram in {} aggregation", self.op.as_str());
            self.evaluator.inform(self.span, text);
        }
        if !is_of_all && floats.is_empty() {
            return None;
        }
        // NaN is neither the least nor the greatest, unless there is nothing else.
        let extreme = |is_better: fn(&f64, &f64) -> bool| {
            let numbers = floats.iter().copied().filter(|float| !float.is_nan());
            let better = |a, b| if is_better(&b, &a) { b } else { a };
            numbers.reduce(better).unwrap_or(f64::NAN)
        };
        let number = match self.op {
            AggregateOp::Count => samples.len() as f64,
            AggregateOp::Group => 1.0,
            AggregateOp::Min => extreme(f64::lt),
            AggregateOp::Max => extreme(f64::gt),
            _ => self.computed(&floats),
        };
        Some(SampleValue::Float(number))
    }

    fn computed(&self, floats: &[f64]) -> f64 {
        let greatest = floats.iter().fold(0.0_f64, |greatest, it| greatest.max(it.abs()));
        let moved = |result, greatest| self.evaluator.rounding.moved(result, greatest);
        match self.op {
            AggregateOp::Sum => moved(sum(floats.iter().copied()), greatest),
            AggregateOp::Avg => moved(mean(floats), greatest),
            AggregateOp::Stdvar => moved(variance(floats), greatest * greatest),
            AggregateOp::Stddev => moved(variance(floats).sqrt(), greatest),
            AggregateOp::Quantile => moved(quantile(self.param, floats), greatest),
            _ => f64::NAN,
        }
    }

    fn total_of_histograms(&self, samples: &[Sample]) -> Option<SampleValue> {
        let mut total: Option<HistogramTotal> = None;
        for sample in samples {
            let histogram = sample.value.histogram()?;
            match &mut total {
                None => total = Some(HistogramTotal::new(histogram, Averaged::of(self.op))),
                Some(total) => {
                    if total.add(histogram).is_err() {
                        self.evaluator.warn(self.span, mixed_schemas(sample.name()));
                        self.annotate(total);
                        return None;
                    }
                }
            }
        }
        let total = total?;
        self.annotate(&total);
        Some(total.value()?.compacted().into())
    }

    fn annotate(&self, total: &HistogramTotal) {
        if total.bounds_reconciled {
            self.evaluator.inform(self.span, reconciled("aggregation"));
        }
        if total.has_conflicting_resets() {
            self.evaluator.warn(self.span, conflicting_resets("aggregation"));
        }
    }
}
