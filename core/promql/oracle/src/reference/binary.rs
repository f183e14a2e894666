//! Binary operators between vectors and scalars: matching, filling, set operators.

use std::collections::{BTreeMap, BTreeSet};

use promql::ast::{Binary, BinaryOp, MatchCardinality, Matching, Span, ValueType};

use super::eval::{EvalStep, Evaluator, Fallible, HistogramReading};
use super::operator::{self, OperatorAnnotation, changes_metric};
use super::vector::{Sample, is_metadata};
use crate::engine::SampleValue;
use crate::labels::LabelSet;

/// Evaluates an operator of which at least one side is a vector.
pub(super) fn evaluate(
    evaluator: &Evaluator<'_>,
    binary: &Binary,
    span: Span,
    scope: EvalStep,
) -> Fallible<Vec<Sample>> {
    let Binary { op, left, right, .. } = binary;
    // What is trimmed must have its buckets.
    let scope = match op {
        BinaryOp::TrimUpper | BinaryOp::TrimLower => {
            EvalStep { reading: HistogramReading::AlwaysWhole, ..scope }
        }
        _ => scope,
    };
    let operation = Operation { evaluator, binary, op: *op, is_bool: binary.is_bool, span };
    if left.value_type() == ValueType::Scalar {
        let scalar = SampleValue::Float(evaluator.scalar(left, scope)?);
        let vector = evaluator.vector(right, scope)?;
        return Ok(operation.with_scalar(vector, |value| (scalar.clone(), value)));
    }
    let vector = evaluator.vector(left, scope)?;
    if right.value_type() == ValueType::Scalar {
        let scalar = SampleValue::Float(evaluator.scalar(right, scope)?);
        return Ok(operation.with_scalar(vector, |value| (value, scalar.clone())));
    }
    let others = evaluator.vector(right, scope)?;
    match op {
        BinaryOp::And | BinaryOp::Or | BinaryOp::Unless => Ok(operation.set(vector, others)),
        _ => operation.matched(vector, others),
    }
}

struct Operation<'a> {
    evaluator: &'a Evaluator<'a>,
    binary: &'a Binary,
    op: BinaryOp,
    is_bool: bool,
    span: Span,
}

/// Two samples that match, and what they have in common.
struct Pair<'a> {
    many: &'a Sample,
    one: &'a Sample,
    group: LabelSet,
}

impl Operation<'_> {
    /// Combines each sample with a scalar; `operands` puts the two in order.
    fn with_scalar(
        &self,
        vector: Vec<Sample>,
        operands: impl Fn(SampleValue) -> (SampleValue, SampleValue),
    ) -> Vec<Sample> {
        let (mut result, mut last) = (Vec::new(), None);
        for mut sample in vector {
            let (left, right) = operands(sample.value.clone());
            let computed = match operator::compute(self.op, &left, &right) {
                Ok(computed) => computed,
                Err(annotation) => {
                    last = Some(annotation);
                    continue;
                }
            };
            if self.is_bool {
                sample.value = truth(computed.is_kept);
            } else if !self.op.is_comparison() {
                // A comparison keeps the vector's value, on whichever side the vector stands.
                sample.value = computed.value;
            }
            if computed.is_kept || self.is_bool {
                if changes_metric(self.op) || self.is_bool {
                    self.evaluator.drop_name(&mut sample);
                }
                result.push(sample);
            }
        }
        self.annotate(last);
        result
    }

    fn set(&self, left: Vec<Sample>, right: Vec<Sample>) -> Vec<Sample> {
        let groups = |vector: &[Sample]| -> BTreeSet<LabelSet> {
            vector.iter().map(|sample| self.group(&sample.labels)).collect()
        };
        let (in_left, in_right) = (groups(&left), groups(&right));
        let is_in = |sample: &Sample, groups: &BTreeSet<LabelSet>| {
            groups.contains(&self.group(&sample.labels))
        };
        match self.op {
            BinaryOp::And => left.into_iter().filter(|it| is_in(it, &in_right)).collect(),
            BinaryOp::Unless => left.into_iter().filter(|it| !is_in(it, &in_right)).collect(),
            _ => {
                let others = right.into_iter().filter(|it| !is_in(it, &in_left));
                left.into_iter().chain(others).collect()
            }
        }
    }

    /// Matches many samples of one side with at most one of the other.
    fn matched(&self, left: Vec<Sample>, right: Vec<Sample>) -> Fallible<Vec<Sample>> {
        let matching = &self.binary.matching;
        // Prometheus does not swap the fillings with the sides.
        let (fill_many, fill_one) = (matching.fill_left, matching.fill_right);
        let has_no_fill = fill_many.is_none() && fill_one.is_none();
        if (left.is_empty() || right.is_empty()) && has_no_fill {
            return Ok(Vec::new());
        }
        let is_swapped = matching.cardinality == MatchCardinality::OneToMany;
        let (many, ones) = if is_swapped { (right, left) } else { (left, right) };
        let partners = self.partners(&ones)?;
        let filled =
            |group: &LabelSet, fill| Sample::new(group.clone(), SampleValue::Float(fill), 0);
        let (mut result, mut last) = (Vec::new(), None);
        // Of each group the labels of its results, also of those that a comparison drops.
        let mut found: BTreeMap<LabelSet, BTreeSet<LabelSet>> = BTreeMap::new();
        for many in &many {
            let group = self.group(&many.labels);
            let substitute = fill_one.map(|fill| filled(&group, fill));
            if let Some(one) = partners.get(&group).copied().or(substitute.as_ref()) {
                result.extend(self.pair(Pair { many, one, group }, &mut found, &mut last)?);
            }
        }
        for one in &ones {
            let group = self.group(&one.labels);
            let Some(fill) = fill_many.filter(|_| !found.contains_key(&group)) else { continue };
            let many = &filled(&group, fill);
            result.extend(self.pair(Pair { many, one, group }, &mut found, &mut last)?);
        }
        self.annotate(last);
        Ok(result)
    }

    /// The samples of the one side by group.
    fn partners<'a>(&self, ones: &'a [Sample]) -> Fallible<BTreeMap<LabelSet, &'a Sample>> {
        let mut partners: BTreeMap<LabelSet, &Sample> = BTreeMap::new();
        for one in ones {
            let group = self.group(&one.labels);
            let Some(other) = partners.insert(group.clone(), one) else { continue };
            let is_left = self.binary.matching.cardinality == MatchCardinality::OneToMany;
            let side = if is_left { "left" } else { "right" };
            let mut both = [one, other].map(|sample| sample.labels.to_string());
            both.sort();
            return Err(format!(
                "found duplicate series for the match group {group} on the {side} hand-side of the \
                 operation: [{}];many-to-many matching not allowed: matching labels must be \
                 unique on one side",
                both.join(", "),
            ));
        }
        Ok(partners)
    }

    fn pair(
        &self,
        Pair { many, one, group }: Pair<'_>,
        found: &mut BTreeMap<LabelSet, BTreeSet<LabelSet>>,
        last: &mut Option<OperatorAnnotation>,
    ) -> Fallible<Option<Sample>> {
        let cardinality = self.binary.matching.cardinality;
        let is_swapped = cardinality == MatchCardinality::OneToMany;
        let (left, right) = if is_swapped { (one, many) } else { (many, one) };
        let computed = match operator::compute(self.op, &left.value, &right.value) {
            Ok(computed) => computed,
            Err(annotation) => {
                *last = Some(annotation);
                return Ok(None);
            }
        };
        if computed.annotation.is_some() {
            *last = computed.annotation;
        }
        let value = if self.is_bool { truth(computed.is_kept) } else { computed.value };
        let mut sample = Sample::new(self.result_labels(many, one), value, many.timestamp_ms);
        if self.is_bool {
            self.evaluator.drop_name(&mut sample);
        }
        let results = found.entry(group).or_default();
        let is_first = results.is_empty();
        let is_new = results.insert(sample.labels.clone());
        if cardinality == MatchCardinality::OneToOne && !is_first {
            return Err("multiple matches for labels: many-to-one matching must be explicit \
                        (group_left/group_right)"
                .to_owned());
        }
        if !is_new {
            return Err("multiple matches for labels: grouping labels must ensure unique matches"
                .to_owned());
        }
        Ok((computed.is_kept || self.is_bool).then_some(sample))
    }

    /// The labels of a result: the many side's, with those that are copied from the one side.
    fn result_labels(&self, many: &Sample, one: &Sample) -> LabelSet {
        let matching = &self.binary.matching;
        let mut labels = many.labels.filtered(|name| {
            let is_named = matching.labels.iter().any(|label| label == name);
            let is_one_to_one = matching.cardinality == MatchCardinality::OneToOne;
            let stays = !is_one_to_one || is_named == matching.is_on;
            stays && !(changes_metric(self.op) && is_metadata(name))
        });
        for name in &matching.include {
            labels.set(name, one.labels.get(name));
        }
        labels
    }

    /// What must be equal for two samples to match.
    fn group(&self, labels: &LabelSet) -> LabelSet {
        let Matching { is_on, labels: names, .. } = &self.binary.matching;
        let is_named = |name: &str| names.iter().any(|label| label == name);
        labels.filtered(
            |name| if *is_on { is_named(name) } else { !is_named(name) && name != "__name__" },
        )
    }

    /// Of all pairs, Prometheus says something about the last one only.
    fn annotate(&self, last: Option<OperatorAnnotation>) {
        match last {
            Some(last) if last.is_warning => self.evaluator.warn(self.span, last.text),
            Some(last) => self.evaluator.inform(self.span, last.text),
            None => {}
        }
    }
}

const fn truth(is_true: bool) -> SampleValue {
    SampleValue::Float(if is_true { 1.0 } else { 0.0 })
}
