//! How far back an expression reads.

use promql::ast::{At, DurationExpr, DurationKind, Expr, ExprKind};

/// An upper bound of how far ranges and offsets take an expression into the past.
pub(super) fn lookback_ms(expr: &Expr) -> i64 {
    match &expr.kind {
        ExprKind::Vector(it) => own_ms(None, it.offset.as_ref(), it.at),
        ExprKind::Matrix { selector: it, range, .. } => {
            own_ms(Some(range), it.offset.as_ref(), it.at)
        }
        ExprKind::Subquery(it) => own_ms(Some(&it.range), it.offset.as_ref(), it.at)
            .saturating_add(lookback_ms(&it.inner)),
        ExprKind::Paren(inner) | ExprKind::Unary { inner, .. } => lookback_ms(inner),
        ExprKind::Binary(it) => lookback_ms(&it.left).max(lookback_ms(&it.right)),
        ExprKind::Aggregate(it) => {
            it.param.iter().map(lookback_ms).fold(lookback_ms(&it.inner), i64::max)
        }
        ExprKind::Call { args, .. } => args.iter().map(lookback_ms).fold(0, i64::max),
        _ => 0,
    }
}

fn own_ms(range: Option<&DurationExpr>, offset: Option<&DurationExpr>, at: Option<At>) -> i64 {
    let length_ms = |duration: &DurationExpr| match &duration.kind {
        DurationKind::Literal(ms) => (*ms).max(0),
        _ => i64::MAX,
    };
    match at {
        Some(At::Timestamp(_)) => i64::MAX,
        _ => range.map_or(0, length_ms).saturating_add(offset.map_or(0, length_ms)),
    }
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
