//! Infos for sums, counts and subqueries of gauges that were read from rollups.
//!
//! A rollup does not record when its series was absent, so an intermittent gauge appears to be present throughout. The infos
//! are derived from the expression instead of its plan, so that they do not depend on pushdown, fusion or caching.

use super::Annotation;
use crate::ast::{AggregateOp, Expr, ExprKind, MatchCardinality, Span};

const TOTAL: &str = "sums and counts of intermittent gauges can be many times too high on downsampled days, because a series \
                     appears to be present throughout each rollup; sum(sum_over_time(x[1d])), sum(count_over_time(x[1d])) and \
                     avg_over_time(x[1d]) are exact for ranges of whole rollups, such as UTC days; divide the first two by \
                     the number of scrapes in the range";

const SUBQUERY: &str = "subqueries of intermittent or changing gauges can be far too high or too low on downsampled days, \
                        because one value stands for each rollup; without a subquery, sum_over_time(x[1d]), \
                        count_over_time(x[1d]) and avg_over_time(x[1d]) are exact for ranges of whole rollups, such as UTC days";

/// Functions whose results are not scaled back to a range that was widened, unlike those of `rate` and `sum_over_time`.
const UNSCALED: [&str; 7] = [
    "avg_over_time",
    "first_over_time",
    "last_over_time",
    "max_over_time",
    "min_over_time",
    "present_over_time",
    "quantile_over_time",
];

/// The position of a selector whose values are approximate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ApproximateRead {
    span: Span,
    is_widened: bool,
}

/// A selector whose result depends on when its series were present.
struct Gauge {
    span: Span,
    is_range: bool,
    /// The info for the sum, count or subquery around the selector, if there is one.
    info: Option<&'static str>,
}

impl ApproximateRead {
    /// The read that `annotation` reports, if it is about downsampling.
    pub(super) fn of(annotation: &Annotation) -> Option<Self> {
        let span = annotation.downsampling.and(annotation.span)?;
        // Other nodes, including released versions, report widening only in the text.
        Some(Self { span, is_widened: annotation.text.contains(" was widened to ") })
    }

    const fn affects(self, gauge: &Gauge) -> bool {
        self.span.start <= gauge.span.start
            && gauge.span.end <= self.span.end
            && (self.is_widened || !gauge.is_range)
    }
}

/// The infos for those selectors of `expr` that `reads` affect.
pub(super) fn infos(expr: &Expr, reads: &[ApproximateRead]) -> Vec<Annotation> {
    if reads.is_empty() {
        return vec![];
    }
    let mut gauges = vec![];
    collect(expr, None, false, &mut gauges);
    gauges.retain(|gauge| reads.iter().any(|read| read.affects(gauge)));
    let first = |text: &'static str| {
        let gauge = gauges.iter().find(|gauge| gauge.info == Some(text))?;
        Some(Annotation::info(gauge.span, text))
    };
    [TOTAL, SUBQUERY].into_iter().filter_map(first).collect()
}

/// `is_counted` is whether the series of `expr` are counted, in which case scaling their values does not correct the result.
fn collect(expr: &Expr, info: Option<&'static str>, is_counted: bool, gauges: &mut Vec<Gauge>) {
    match &expr.kind {
        ExprKind::Number { .. } | ExprKind::String(_) | ExprKind::Bytes(_) => {}
        ExprKind::Vector(_) | ExprKind::Matrix { .. } => {
            gauges.push(Gauge { span: expr.span, is_range: is_range(expr), info });
        }
        ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => {
            collect(inner, info, is_counted, gauges);
        }
        ExprKind::Binary(binary) => {
            // The "one" side of a join is usually an info metric, which only adds labels.
            let unless = |cardinality| info.filter(|_| binary.matching.cardinality != cardinality);
            collect(&binary.left, unless(MatchCardinality::OneToMany), is_counted, gauges);
            collect(&binary.right, unless(MatchCardinality::ManyToOne), is_counted, gauges);
        }
        ExprKind::Aggregate(aggregate) => {
            if let Some(param) = &aggregate.param {
                collect(param, None, false, gauges);
            }
            let is_count = matches!(aggregate.op, AggregateOp::Count | AggregateOp::CountValues);
            let is_total = is_count || matches!(aggregate.op, AggregateOp::Sum);
            let is_counted = is_counted || is_count;
            collect(
                &aggregate.inner,
                if is_total { Some(TOTAL) } else { info },
                is_counted,
                gauges,
            );
        }
        ExprKind::Call { function, args } => {
            let is_unscaled = is_counted || UNSCALED.contains(&function.name);
            for arg in args.iter().filter(|arg| is_unscaled || !is_range(arg)) {
                collect(arg, info, is_counted, gauges);
            }
        }
        ExprKind::Subquery(subquery) => collect(&subquery.inner, Some(SUBQUERY), false, gauges),
    }
}

fn is_range(expr: &Expr) -> bool {
    matches!(expr.unparen().kind, ExprKind::Matrix { .. })
}
