//! What the form of an expression says: how missing samples change its result, and how far back it reads.

use promql::ast::{
    AggregateOp, At, BinaryOp, DurationExpr, DurationKind, Expr, ExprKind, VectorSelector,
};

/// Functions whose result shrinks when samples are missing.
const TOTALS: [&str; 6] =
    ["changes", "count_over_time", "delta", "increase", "rate", "sum_over_time"];

/// Whether an expression only compares the latest samples of series, so that a missing sample can only shrink its result.
pub(super) fn is_threshold(expr: &Expr) -> bool {
    subexpressions(expr).iter().all(|part| match &part.kind {
        ExprKind::Binary(binary) => !matches!(binary.op, BinaryOp::Or | BinaryOp::Unless),
        ExprKind::Number { .. }
        | ExprKind::Paren(_)
        | ExprKind::Unary { .. }
        | ExprKind::Vector(_) => true,
        _ => false,
    })
}

/// Whether an expression can have a result because a series is missing.
pub(super) fn tests_absence(expr: &Expr) -> bool {
    subexpressions(expr).iter().any(|part| match &part.kind {
        ExprKind::Binary(binary) => match binary.op {
            BinaryOp::Or => !is_condition(part),
            op => op == BinaryOp::Unless,
        },
        ExprKind::Call { function, .. } => matches!(function.name, "absent" | "absent_over_time"),
        _ => false,
    })
}

/// Whether an expression is made of comparisons. `or` between these is no fallback for a missing series.
fn is_condition(expr: &Expr) -> bool {
    let ExprKind::Binary(binary) = &expr.unparen().kind else { return false };
    match binary.op {
        BinaryOp::Or => is_condition(&binary.left) && is_condition(&binary.right),
        BinaryOp::And => is_condition(&binary.left) || is_condition(&binary.right),
        op => op.is_comparison() && !binary.is_bool,
    }
}

/// Whether an expression can have a result because a sum, a count or a rate is too low.
pub(super) fn tests_shortage(expr: &Expr) -> bool {
    let is_total = |side: &Expr| match &side.unparen().kind {
        ExprKind::Aggregate(it) => matches!(it.op, AggregateOp::Sum | AggregateOp::Count),
        ExprKind::Call { function, .. } => TOTALS.contains(&function.name),
        _ => false,
    };
    subexpressions(expr).iter().any(|part| {
        let ExprKind::Binary(binary) = &part.kind else { return false };
        match binary.op {
            BinaryOp::Lss | BinaryOp::Lte => is_total(&binary.left),
            BinaryOp::Gtr | BinaryOp::Gte => is_total(&binary.right),
            BinaryOp::Eql | BinaryOp::Neq => is_total(&binary.left) || is_total(&binary.right),
            _ => false,
        }
    })
}

/// An upper bound of how far ranges and offsets take an expression into the past.
pub(super) fn lookback_ms(expr: &Expr) -> i64 {
    let length_ms = |duration: Option<&DurationExpr>| match duration.map(|it| &it.kind) {
        None => 0,
        Some(DurationKind::Literal(ms)) => (*ms).max(0),
        Some(_) => i64::MAX,
    };
    let (mut selectors_ms, mut subqueries_ms) = (0_i64, 0_i64);
    for part in subexpressions(expr) {
        let (range, offset, at) = match &part.kind {
            ExprKind::Vector(selector) => (None, &selector.offset, selector.at),
            ExprKind::Matrix { selector, range, .. } => {
                (Some(range), &selector.offset, selector.at)
            }
            ExprKind::Subquery(it) => (Some(&it.range), &it.offset, it.at),
            _ => continue,
        };
        if matches!(at, Some(At::Timestamp(_))) {
            return i64::MAX;
        }
        let own_ms = length_ms(range).saturating_add(length_ms(offset.as_ref()));
        if matches!(part.kind, ExprKind::Subquery(_)) {
            subqueries_ms = subqueries_ms.saturating_add(own_ms);
        } else {
            selectors_ms = selectors_ms.max(own_ms);
        }
    }
    selectors_ms.saturating_add(subqueries_ms)
}

pub(super) fn selectors(expr: &Expr) -> Vec<&VectorSelector> {
    let selectors = subexpressions(expr).into_iter().filter_map(|part| match &part.kind {
        ExprKind::Vector(selector) | ExprKind::Matrix { selector, .. } => Some(selector),
        _ => None,
    });
    selectors.collect()
}

/// An expression and all below it.
fn subexpressions(expr: &Expr) -> Vec<&Expr> {
    let (mut found, mut open) = (Vec::new(), vec![expr]);
    while let Some(part) = open.pop() {
        match &part.kind {
            ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => open.push(inner),
            ExprKind::Binary(binary) => open.extend([&binary.left, &binary.right]),
            ExprKind::Aggregate(it) => open.extend(it.param.iter().chain([&it.inner])),
            ExprKind::Call { args, .. } => open.extend(args),
            ExprKind::Subquery(subquery) => open.push(&subquery.inner),
            _ => {}
        }
        found.push(part);
    }
    found
}

#[cfg(test)]
mod tests {
    use promql::parse::{ParseOptions, parse};

    use super::*;

    fn expr(text: &str) -> Expr {
        parse(text, &ParseOptions::default()).unwrap()
    }

    #[test]
    fn expressions_are_classified_by_what_missing_samples_do_to_them() {
        for (text, expected) in [
            ("up == 0", (true, false, false)),
            ("-(free / size) > -0.1 and readonly == 0", (true, false, false)),
            ("count(up) < 3", (false, false, true)),
            ("3 > (sum(up))", (false, false, true)),
            ("rate(requests[5m]) == 0", (false, false, true)),
            ("sum(rate(good[5m])) / sum(rate(requests[5m])) < 0.9", (false, false, false)),
            ("time() - heartbeat > 60", (false, false, false)),
            ("(slow > 1 and fast > 1) or errors > 5", (false, false, false)),
            ("absent(up)", (false, true, false)),
            ("max_over_time(sum(absent_over_time(up[1m]))[5m:]) > 0", (false, true, false)),
            ("wanted unless up", (false, true, false)),
            ("(up or vector(0)) == 0", (false, true, false)),
        ] {
            let expr = expr(text);
            let found = (is_threshold(&expr), tests_absence(&expr), tests_shortage(&expr));
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn ranges_and_offsets_add_up() {
        for (text, expected_ms) in [
            ("up", 0),
            ("rate(a[5s]) / rate(a[1s] offset 7s)", 8_000),
            ("max_over_time(rate(a[5s])[10s:1s] offset 1s)", 16_000),
            ("up @ 1000", i64::MAX),
        ] {
            assert_eq!(lookback_ms(&expr(text)), expected_ms, "{text}");
        }
    }
}
