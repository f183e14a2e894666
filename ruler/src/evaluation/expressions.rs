//! How far back an expression reads.

use promql::ast::{At, DurationExpr, DurationKind, Expr, ExprKind};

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
