//! Rewrites that read or compute less, and change no result and no error.
//!
//! **Matcher propagation.** Series that a binary operator matches agree in the matching labels. So a matcher on such a
//! label that all series of one operand satisfy can be added to the selector of the other. A missing label equals the empty
//! string on both sides, so this holds for all four kinds of matchers.
//!
//! ```text
//!  rate(x{namespace="a"}[5m]) * on (namespace, pod) group_left () max by (namespace, pod) (info)
//!         └───────────────────────────────────────────────────────────────────────────────► {namespace="a"}
//! ```
//!
//! The series that are no longer read must not have been able to fail the query:
//!
//! - Duplicates on the "one" side are an error even without a partner, unless the other side is empty. Narrowing either
//!   side could hide it, so the "one" side has to be provably unique. Set operators have no such error.
//! - A matcher passes only operators that cannot fail for some series. So it does not enter a nested join.
//!
//! **Rankings** of groups that have a single number are omitted.

use std::fmt;

use model::labels::METRIC_NAME;
use model::{MatchOp, Matcher};

use crate::ast::{
    Aggregate, AggregateOp, Binary, BinaryOp, Expr, ExprKind, Grouping, MatchCardinality, Span,
    ValueType, VectorSelector,
};
use crate::bind::METADATA_LABELS;
use crate::fragment::{CounterSign, MapFunction, RangeFunction};

/// The most matchers that are added to a query. Each may be a regular expression that partitions compile.
const ADDED_MAX: usize = 128;

/// The most matchers that are tracked for one operand.
const KNOWN_MAX: usize = 16;

/// The longest matcher that is copied.
const MATCHER_BYTES_MAX: usize = 16 << 10;

/// The most pairs of names that are compared for two lists of labels.
const NAME_PAIRS_MAX: usize = 1 << 12;

/// How a program differs from the text of its query.
#[derive(Debug, Clone, Default)]
pub struct Rewrites {
    narrowed: Vec<NarrowedSelector>,
    pub(super) omitted: Vec<AggregateOp>,
}

#[derive(Debug, Clone)]
struct NarrowedSelector {
    span: Span,
    metric: Option<String>,
    added: Vec<Matcher>,
}

/// The labels that group or match series. Labels that an operator may drop with the name are never among them.
#[derive(Debug, Clone, Copy)]
struct LabelNames<'a> {
    is_without: bool,
    names: &'a [String],
}

struct Propagation {
    rewrites: Rewrites,
    /// Whether series of one metric may differ only in their type or unit.
    has_type_labels: bool,
}

impl Rewrites {
    /// Propagates the matchers of `expr`.
    pub(super) fn propagate(expr: &Expr, counters: CounterSign) -> Self {
        let has_type_labels = counters == CounterSign::Type;
        let mut propagation = Propagation { rewrites: Self::default(), has_type_labels };
        propagation.visit(expr);
        propagation.rewrites
    }

    /// The matchers that were added to any selector.
    pub fn added(&self) -> impl Iterator<Item = &Matcher> {
        self.narrowed.iter().flat_map(|selector| &selector.added)
    }

    /// The matchers that were added to the selector at `span`.
    pub(super) fn added_at(&self, span: Span) -> &[Matcher] {
        let narrowed = self.narrowed.iter().find(|selector| selector.span == span);
        narrowed.map_or(&[], |selector| &selector.added)
    }
}

impl fmt::Display for Rewrites {
    /// One line for each.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for NarrowedSelector { metric, added, .. } in &self.narrowed {
            let added: Vec<String> = added.iter().map(ToString::to_string).collect();
            let metric = metric.as_deref().unwrap_or("a selector");
            writeln!(f, "rewrite: added {{{}}} to {metric}", added.join(", "))?;
        }
        for op in &self.omitted {
            writeln!(f, "rewrite: omitted {}, whose groups have one series", op.as_str())?;
        }
        Ok(())
    }
}

impl Propagation {
    /// Narrows the selectors in `expr`, and returns matchers that all of its series satisfy.
    fn visit<'a>(&mut self, expr: &'a Expr) -> Vec<&'a Matcher> {
        match &expr.kind {
            ExprKind::Number { .. } | ExprKind::String(_) | ExprKind::Bytes(_) => vec![],
            ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. } => {
                selector.matchers.iter().filter(|it| is_worth_copying(it)).take(KNOWN_MAX).collect()
            }
            ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => self.visit(inner),
            ExprKind::Subquery(subquery) => self.visit(&subquery.inner),
            ExprKind::Call { function, args } => {
                let known = args.iter().flat_map(|arg| self.visit(arg)).collect();
                if is_per_series(function.name) { known } else { vec![] }
            }
            ExprKind::Aggregate(aggregate) => {
                if let Some(param) = &aggregate.param {
                    self.visit(param);
                }
                let mut known = self.visit(&aggregate.inner);
                known.retain(|it| groups_by(aggregate, it.name()));
                known
            }
            ExprKind::Binary(binary) => {
                let (left, right) = (self.visit(&binary.left), self.visit(&binary.right));
                match vector_operand(binary) {
                    Some(_) => [left, right].concat(),
                    None => self.join(binary, &left, &right),
                }
            }
        }
    }

    /// As [`Self::visit`], for two vectors whose series satisfy `left` and `right`.
    fn join<'a>(
        &mut self,
        binary: &Binary,
        left: &[&'a Matcher],
        right: &[&'a Matcher],
    ) -> Vec<&'a Matcher> {
        let (op, matching) = (binary.op, &binary.matching);
        // These also return series without a partner.
        if op == BinaryOp::Or || matching.fill_left.or(matching.fill_right).is_some() {
            return vec![];
        }
        let right = if op == BinaryOp::Unless { &[] } else { right };
        let (many, one, one_side) = match matching.cardinality {
            MatchCardinality::OneToMany => (right, left, &binary.left),
            _ => (left, right, &binary.right),
        };
        let matched = LabelNames { is_without: !matching.is_on, names: &matching.labels };
        if op.is_set() || is_unique(one_side, matched) {
            self.narrow(&binary.left, right, matched);
            self.narrow(&binary.right, left, matched);
        }
        let is_kept = |name: &str| {
            matching.cardinality != MatchCardinality::OneToOne
                && matching.include.iter().all(|it| it != name)
        };
        let of_many = many.iter().filter(|it| matched.contains(it.name()) || is_kept(it.name()));
        let of_one = one.iter().filter(|it| matched.contains(it.name()) && !many.contains(it));
        of_many.chain(of_one).copied().take(KNOWN_MAX).collect()
    }

    /// Adds to the selector of `expr` those of `known` that are on `matched` labels, and can reach it.
    fn narrow(&mut self, mut expr: &Expr, known: &[&Matcher], matched: LabelNames<'_>) {
        let mut matchers = known.to_vec();
        matchers.retain(|it| matched.contains(it.name()));
        let mut drops_name = false;
        while !matchers.is_empty() {
            match &expr.kind {
                // Series that differ only in what is dropped are an error.
                ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. }
                    if !drops_name || (metric(selector).is_some() && !self.has_type_labels) =>
                {
                    self.add(selector, expr.span, &matchers);
                }
                ExprKind::Aggregate(aggregate) => {
                    matchers.retain(|it| groups_by(aggregate, it.name()));
                }
                ExprKind::Binary(binary) => {
                    drops_name |= binary.is_bool || binary.op.makes_metric();
                }
                ExprKind::Unary { .. } | ExprKind::Call { .. } => drops_name = true,
                _ => {}
            }
            let Some(inner) = operand(expr) else { return };
            expr = inner;
        }
    }

    fn add(&mut self, selector: &VectorSelector, span: Span, matchers: &[&Matcher]) {
        let new =
            matchers.iter().filter(|it| !selector.matchers.iter().any(|own| implies(own, it)));
        let room = ADDED_MAX - self.rewrites.added().count();
        let added: Vec<Matcher> = new.take(room).copied().cloned().collect();
        if !added.is_empty() {
            let metric = metric(selector).map(str::to_owned);
            self.rewrites.narrowed.push(NarrowedSelector { span, metric, added });
        }
    }
}

impl<'a> LabelNames<'a> {
    const ALL: Self = Self { is_without: true, names: &[] };

    fn of(grouping: &'a Grouping) -> Self {
        Self { is_without: grouping.is_without, names: &grouping.labels }
    }

    fn contains(self, name: &str) -> bool {
        !METADATA_LABELS.contains(&name)
            && self.names.iter().any(|it| it == name) != self.is_without
    }

    /// Whether series that differ in `other` certainly differ in these.
    fn includes(self, other: Self) -> bool {
        self.names.len().saturating_mul(other.names.len()) <= NAME_PAIRS_MAX
            && match other.is_without {
                false => other.names.iter().all(|name| self.contains(name)),
                true => self.is_without && self.names.iter().all(|it| other.names.contains(it)),
            }
    }
}

/// Whether `aggregate` is a `topk` or `bottomk` that returns its whole operand, without an annotation.
pub(super) fn is_redundant(aggregate: &Aggregate) -> bool {
    use AggregateOp::{Bottomk, Count, Group, Max, Min, Topk};
    let ExprKind::Aggregate(inner) = &aggregate.inner.unparen().kind else { return false };
    // A ranking drops histograms, which sums and averages may return. A larger `k` may be an error.
    matches!((aggregate.op, inner.op), (Topk | Bottomk, Max | Min | Count | Group))
        && literal_parameter(aggregate).is_some_and(|k| (1.0..1e18).contains(&k))
        && LabelNames::of(&aggregate.grouping).includes(LabelNames::of(&inner.grouping))
}

/// Whether it is proven that no two series of `expr` agree in the `matched` labels at one step.
fn is_unique(expr: &Expr, matched: LabelNames<'_>) -> bool {
    use AggregateOp::{Bottomk, CountValues, LimitRatio, Limitk, Topk};
    match &expr.kind {
        ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. } => {
            metric(selector).is_some() && matched.includes(LabelNames::ALL)
        }
        // A window holds the series of several steps.
        ExprKind::Subquery(_) => false,
        ExprKind::Aggregate(aggregate) => {
            let has_unique_groups = matched.includes(LabelNames::of(&aggregate.grouping));
            match aggregate.op {
                CountValues | LimitRatio => false,
                Topk | Bottomk | Limitk => {
                    (has_unique_groups && literal_parameter(aggregate) == Some(1.0))
                        || is_unique(&aggregate.inner, matched)
                }
                _ => has_unique_groups,
            }
        }
        _ => operand(expr).is_some_and(|inner| is_unique(inner, matched)),
    }
}

/// The only operand that has series, unless `expr` is a barrier.
fn operand(expr: &Expr) -> Option<&Expr> {
    match &expr.kind {
        ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => Some(inner),
        ExprKind::Subquery(subquery) => Some(&subquery.inner),
        ExprKind::Aggregate(aggregate) => Some(&aggregate.inner),
        ExprKind::Binary(binary) => vector_operand(binary),
        ExprKind::Call { function, args } if is_per_series(function.name) => {
            args.iter().find(|arg| arg.value_type() != ValueType::Scalar)
        }
        _ => None,
    }
}

/// The vector of an operation between a vector and a scalar.
fn vector_operand(binary: &Binary) -> Option<&Expr> {
    match (binary.left.value_type(), binary.right.value_type()) {
        (ValueType::Vector, ValueType::Scalar) => Some(&binary.left),
        (ValueType::Scalar, ValueType::Vector) => Some(&binary.right),
        _ => None,
    }
}

/// Whether a function computes each series from one with the same labels, and fails for none.
fn is_per_series(name: &str) -> bool {
    match RangeFunction::named(name) {
        // It checks its factors only if there are samples.
        Some(function) => function != RangeFunction::DoubleExponentialSmoothing,
        None => name == "timestamp" || MapFunction::named(name).is_some(),
    }
}

/// Whether each result of `aggregate` depends only on series that have its value of the label `name`.
fn groups_by(aggregate: &Aggregate, name: &str) -> bool {
    aggregate.op != AggregateOp::CountValues && LabelNames::of(&aggregate.grouping).contains(name)
}

fn literal_parameter(aggregate: &Aggregate) -> Option<f64> {
    match aggregate.param.as_ref()?.unparen().kind {
        ExprKind::Number { value, .. } => Some(value),
        _ => None,
    }
}

/// The metric of all series of `selector`, if it can only be one.
fn metric(selector: &VectorSelector) -> Option<&str> {
    let is_name = |it: &&Matcher| it.name() == METRIC_NAME && it.op() == MatchOp::Equal;
    selector.matchers.iter().find(is_name).map(Matcher::value)
}

fn is_worth_copying(matcher: &Matcher) -> bool {
    let matches_all = matcher.op() == MatchOp::Regex && matcher.value() == ".*";
    !matches_all
        && matcher.name() != METRIC_NAME
        && matcher.name().len() + matcher.value().len() <= MATCHER_BYTES_MAX
}

/// Whether it is proven that series that satisfy `matcher` also satisfy `other`.
fn implies(matcher: &Matcher, other: &Matcher) -> bool {
    let is_exact = matcher.op() == MatchOp::Equal && matcher.name() == other.name();
    matcher == other || (is_exact && other.matches(matcher.value()))
}

#[cfg(test)]
mod tests;
