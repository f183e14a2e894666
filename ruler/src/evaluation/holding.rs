//! What a [hold](crate::hold) means for one alerting rule. No alert ends. One may begin only if missing samples cannot be the
//! cause: `up == 0` may fire, while `absent(up)`, `count(up) < 3` and `rate(x[5m]) == 0` wait.

use std::collections::{BTreeMap, BTreeSet};

use alerting::alert::{Alert, AlertState};
use alerting::evaluation::EvaluatedAlerts;
use alerting::group::{AlertingRule, Rule};
use alerting::posted_alert::Fingerprint;
use model::TimestampMs;
use promql::ast::{BinaryOp, Expr, ExprKind, VectorSelector};
use promql::grid::Grid;

use super::{RuleEvaluation, RuleState};
use crate::hold::Hold;

/// How much of a rule's result counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// Alerts begin and end.
    Complete,
    /// Alerts begin, and none ends.
    Partial,
    /// Alerts stay as they are.
    Unusable,
}

impl RuleEvaluation<'_> {
    /// How much of a rule's result counts at this instant.
    pub(super) async fn evidence(
        &self,
        rule: &AlertingRule,
        state: &RuleState,
        has_result: bool,
    ) -> Evidence {
        let expr = rule.expression.expr();
        let may_begin = match self.runner.hold.at(self.sample_ms()) {
            None => return Evidence::Complete,
            Some(Hold::Outage | Hold::CatchUp { .. }) => {
                has_result && is_threshold(expr) && !self.reads_recorded_series(expr)
            }
            Some(Hold::Backlog { since_ms }) => {
                let tests_absence = tests_absence(expr);
                let may_change =
                    (has_result && tests_absence) || state.alerts.values().any(is_active);
                if !may_change || !self.lacks_series(expr, since_ms).await {
                    return Evidence::Complete;
                }
                !tests_absence
            }
        };
        if may_begin { Evidence::Partial } else { Evidence::Unusable }
    }

    /// Whether an expression may read what recording rules have computed from incomplete samples.
    fn reads_recorded_series(&self, expr: &Expr) -> bool {
        let groups = self.runner.book.of_tenant(&self.group.id.tenant).unwrap_or_default();
        let rules = groups.iter().flat_map(|group| &group.rules.rules);
        let recorded: BTreeSet<&str> =
            rules.filter(|rule| matches!(rule, Rule::Recording(_))).map(Rule::name).collect();
        selectors(expr).iter().any(|it| it.name.is_empty() || recorded.contains(it.name.as_str()))
    }

    /// Whether a selector of an expression has fewer series than at `since_ms`, or that is not known.
    async fn lacks_series(&self, expr: &Expr, since_ms: TimestampMs) -> bool {
        for selector in selectors(expr) {
            let instant = VectorSelector { extension: None, ..selector.clone() };
            let text =
                format!("count({})", Expr { kind: ExprKind::Vector(instant), span: expr.span });
            let before = self.count(&text, since_ms).await;
            let now = self.count(&text, self.sample_ms()).await;
            if before.zip(now).is_none_or(|(before, now)| now < before) {
                return true;
            }
        }
        false
    }

    async fn count(&self, text: &str, at_ms: TimestampMs) -> Option<f64> {
        let tenant = &self.group.id.tenant;
        let series =
            self.runner.select(tenant, text.to_owned(), Grid::instant(at_ms)).await.ok()?;
        Some(series.first().and_then(|it| it.samples.first()).map_or(0.0, |sample| sample.value))
    }
}

/// Undoes what an evaluation has done to the active alerts that were not in its result.
pub(super) fn keep_active(evaluated: &mut EvaluatedAlerts, known: &BTreeMap<Fingerprint, Alert>) {
    let mut kept = BTreeSet::new();
    for (fingerprint, old) in known.iter().filter(|(_, old)| is_active(old)) {
        let was_in_result = |new: &Alert| is_active(new) && new.keep_firing_since_ms.is_none();
        if !evaluated.alerts.get(fingerprint).is_some_and(was_in_result) {
            evaluated.alerts.insert(*fingerprint, old.clone());
            kept.insert(*fingerprint);
        }
    }
    evaluated.changed.retain(|fingerprint| !kept.contains(fingerprint));
    evaluated.series = evaluated.alerts.values().flat_map(Alert::series).collect();
}

fn is_active(alert: &Alert) -> bool {
    alert.state != AlertState::Inactive
}

/// Whether an expression only compares the latest samples of series, so that a missing sample can only shrink its result.
fn is_threshold(expr: &Expr) -> bool {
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
fn tests_absence(expr: &Expr) -> bool {
    subexpressions(expr).iter().any(|part| match &part.kind {
        ExprKind::Binary(binary) => matches!(binary.op, BinaryOp::Or | BinaryOp::Unless),
        ExprKind::Call { function, .. } => matches!(function.name, "absent" | "absent_over_time"),
        _ => false,
    })
}

fn selectors(expr: &Expr) -> Vec<&VectorSelector> {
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

    #[test]
    fn expressions_are_classified_by_what_missing_samples_do_to_them() {
        for (text, expected) in [
            ("up == 0", (true, false)),
            ("-(free / size) > -0.1 and readonly == 0", (true, false)),
            ("count(up) < 3", (false, false)),
            ("rate(requests[5m]) == 0", (false, false)),
            ("time() - heartbeat > 60", (false, false)),
            ("absent(up)", (false, true)),
            ("max_over_time(sum(absent_over_time(up[1m]))[5m:]) > 0", (false, true)),
            ("wanted unless up", (false, true)),
            ("(up or vector(0)) == 0", (false, true)),
        ] {
            let expr = parse(text, &ParseOptions::default()).unwrap();
            assert_eq!((is_threshold(&expr), tests_absence(&expr)), expected, "{text}");
        }
    }
}
