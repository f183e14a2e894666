//! Which metrics and labels an expression uses.
//!
//! A label is unused if the result stays the same when series that differ only in it are replaced by their sum. That is
//! true below `sum`, and where only the presence of series matters. Everything else uses all labels: a maximum or a count
//! cannot be computed from a sum.
//!
//! Below `rate`, `irate` and `increase`, the sum is that of the counters' increases. Their results are equal for series that
//! are sampled at the same times, and otherwise differ in the extrapolation to the edges of the window.

use std::borrow::Cow;
use std::collections::BTreeSet;

use model::labels::METRIC_NAME;
use model::{MatchOp, Matcher};

use crate::ast::{Aggregate, AggregateOp, Binary, BinaryOp, Expr, ExprKind};
use crate::fragment::{Fragment, MapStep, RangeFunction, Window};

/// The labels that a result depends on.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum LabelUse {
    /// Only these.
    Only(BTreeSet<String>),
    /// All others.
    AllExcept(BTreeSet<String>),
}

/// What a query uses of the series of one selector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelectorUse<'a> {
    /// Which series.
    pub matchers: Cow<'a, [Matcher]>,
    /// Which of their labels, including those of the matchers. The metric name is always used, and not listed.
    pub labels: LabelUse,
    /// The innermost aggregation around the selector.
    pub aggregation: Option<AggregateOp>,
}

/// What the rest of a query needs of a subexpression: the sum or the presence of each group of its series.
#[derive(Clone, Copy)]
struct Demand<'a> {
    is_without: bool,
    labels: &'a [String],
    needs_values: bool,
    aggregation: Option<AggregateOp>,
}

/// What `expr` uses of each selector, including the implicit one of `info()`.
#[must_use]
pub fn selector_uses(expr: &Expr) -> Vec<SelectorUse<'_>> {
    let mut uses = vec![];
    Demand::EVERYTHING.visit(expr, &mut uses);
    uses
}

impl LabelUse {
    /// Every label.
    pub const ALL: Self = Self::AllExcept(BTreeSet::new());
    /// No label.
    pub const NONE: Self = Self::Only(BTreeSet::new());

    /// Only `names`.
    #[must_use]
    pub fn only(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::Only(names.into_iter().map(Into::into).collect())
    }

    /// Whether the label `name` is used.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        name == METRIC_NAME
            || match self {
                Self::Only(used) => used.contains(name),
                Self::AllExcept(unused) => !unused.contains(name),
            }
    }

    /// Marks the label `name` as used.
    pub fn insert(&mut self, name: &str) {
        if !self.contains(name) {
            match self {
                Self::Only(used) => used.insert(name.to_owned()),
                Self::AllExcept(unused) => unused.remove(name),
            };
        }
    }

    /// Marks the labels of `other` as used.
    pub fn merge(&mut self, other: &Self) {
        match other {
            Self::Only(used) => used.iter().for_each(|name| self.insert(name)),
            Self::AllExcept(unused) => {
                let unused = unused.iter().filter(|name| !self.contains(name)).cloned().collect();
                *self = Self::AllExcept(unused);
            }
        }
    }
}

impl<'a> SelectorUse<'a> {
    /// The use of `labels`, and of the labels in `matchers`.
    #[must_use]
    pub fn new(matchers: &'a [Matcher], mut labels: LabelUse) -> Self {
        matchers.iter().for_each(|matcher| labels.insert(matcher.name()));
        Self { matchers: Cow::Borrowed(matchers), labels, aggregation: None }
    }

    /// What a fragment uses, whatever the rest of its query is.
    #[must_use]
    pub fn of_fragment(fragment: &'a Fragment) -> Self {
        let is_additive = matches!(
            fragment.window,
            Window::Instant { .. }
                | Window::Range {
                    function: RangeFunction::Rate | RangeFunction::Irate | RangeFunction::Increase,
                    ..
                }
        ) && fragment
            .maps
            .iter()
            .all(|map| matches!(map, MapStep::DropName | MapStep::Negate));
        let demand = fragment.aggregate.as_ref().map_or(Demand::EVERYTHING, |it| {
            Demand::EVERYTHING.below(it.op, it.grouping.is_without, &it.grouping.labels)
        });
        demand.through(is_additive).on(&fragment.selector.matchers)
    }

    /// The metric, if the selector names exactly one.
    #[must_use]
    pub fn metric(&self) -> Option<&str> {
        metric_of(&self.matchers)
    }

    /// Whether it selects no particular series, as an export of `{__name__=~".+"}` does.
    #[must_use]
    pub fn is_bulk(&self) -> bool {
        self.matchers.iter().all(|matcher| match matcher.op() {
            MatchOp::Equal => false,
            MatchOp::Regex => matches!(matcher.value(), ".+" | ".*" | "..*"),
            MatchOp::NotEqual | MatchOp::NotRegex => matcher.value().is_empty(),
        })
    }

    /// The same, independent of its expression.
    #[must_use]
    pub fn into_owned(self) -> SelectorUse<'static> {
        let Self { matchers, labels, aggregation } = self;
        SelectorUse { matchers: Cow::Owned(matchers.into_owned()), labels, aggregation }
    }
}

impl<'a> Demand<'a> {
    const EVERYTHING: Self =
        Self { is_without: true, labels: &[], needs_values: true, aggregation: None };

    /// The demand on the operand of an operation. It is additive if applying it to a sum gives the sum of its results.
    const fn through(self, is_additive: bool) -> Self {
        if is_additive { self } else { self.each_series() }
    }

    const fn each_series(self) -> Self {
        Self { aggregation: self.aggregation, ..Self::EVERYTHING }
    }

    const fn presence(self, is_without: bool, labels: &'a [String]) -> Self {
        Self { is_without, labels, needs_values: false, ..self }
    }

    /// The demand on the operand of an aggregation.
    const fn below(self, op: AggregateOp, is_without: bool, labels: &'a [String]) -> Self {
        let sum = Self { is_without, labels, needs_values: true, aggregation: Some(op) };
        match op {
            AggregateOp::Sum => sum,
            AggregateOp::Count if self.needs_values => sum.presence(true, &[]),
            AggregateOp::Count | AggregateOp::Group => sum.presence(is_without, labels),
            _ => sum.each_series(),
        }
    }

    fn on(self, matchers: &'a [Matcher]) -> SelectorUse<'a> {
        // Series of several metrics may need any label to stay distinct once their names are dropped.
        let demand = self.through(metric_of(matchers).is_some());
        let mut names = BTreeSet::new();
        names.extend(demand.labels.iter().filter(|name| *name != METRIC_NAME).cloned());
        let labels =
            if demand.is_without { LabelUse::AllExcept(names) } else { LabelUse::Only(names) };
        SelectorUse { aggregation: self.aggregation, ..SelectorUse::new(matchers, labels) }
    }

    fn visit(self, expr: &'a Expr, uses: &mut Vec<SelectorUse<'a>>) {
        match &expr.kind {
            ExprKind::Number { .. } | ExprKind::String(_) | ExprKind::Bytes(_) => {}
            ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. } => {
                uses.push(self.on(&selector.matchers));
            }
            ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => self.visit(inner, uses),
            ExprKind::Binary(binary) => self.visit_binary(binary, uses),
            ExprKind::Aggregate(aggregate) => {
                let Aggregate { op, inner, param, grouping } = &**aggregate;
                if let Some(param) = param {
                    self.each_series().visit(param, uses);
                }
                self.below(*op, grouping.is_without, &grouping.labels).visit(inner, uses);
            }
            ExprKind::Call { function, args } => self.visit_call(function.name, args, uses),
            ExprKind::Subquery(subquery) => self.each_series().visit(&subquery.inner, uses),
        }
    }

    fn visit_binary(self, binary: &'a Binary, uses: &mut Vec<SelectorUse<'a>>) {
        let Binary { op, left, right, matching, .. } = binary;
        let scales_left = matches!(op, BinaryOp::Mul | BinaryOp::Div) && is_factor(right);
        self.through(scales_left).visit(left, uses);
        let on_right = match op {
            BinaryOp::And | BinaryOp::Unless => self.presence(!matching.is_on, &matching.labels),
            _ => self.through(*op == BinaryOp::Mul && is_factor(left)),
        };
        on_right.visit(right, uses);
    }

    fn visit_call(self, name: &str, args: &'a [Expr], uses: &mut Vec<SelectorUse<'a>>) {
        let (demand, args) = match (name, args) {
            ("rate" | "irate" | "increase" | "histogram_count" | "histogram_sum", _) => {
                (self, args)
            }
            ("absent" | "absent_over_time", _) => (self.presence(false, &[]), args),
            ("info", [_, selector @ ..]) => {
                uses.push(info_series(selector));
                (self.each_series(), &args[..1])
            }
            _ => (self.each_series(), args),
        };
        args.iter().for_each(|arg| demand.visit(arg, uses));
    }
}

fn metric_of(matchers: &[Matcher]) -> Option<&str> {
    let is_name = |it: &&Matcher| it.name() == METRIC_NAME && it.op() == MatchOp::Equal;
    matchers.iter().find(is_name).map(Matcher::value)
}

/// Whether `expr` is a constant by which scaling never gives NaN.
fn is_factor(expr: &Expr) -> bool {
    matches!(expr.unparen().kind, ExprKind::Number { value, .. } if value.is_normal())
}

/// The series that `info()` joins, given its optional second argument.
fn info_series(selector: &[Expr]) -> SelectorUse<'static> {
    let mut matchers: Vec<Matcher> =
        selector.iter().flat_map(Expr::selectors).flatten().cloned().collect();
    if matchers.iter().all(|matcher| matcher.name() != METRIC_NAME) {
        matchers.push(Matcher::equal(METRIC_NAME, "target_info"));
    }
    SelectorUse { matchers: Cow::Owned(matchers), labels: LabelUse::ALL, aggregation: None }
}

#[cfg(test)]
mod tests;
