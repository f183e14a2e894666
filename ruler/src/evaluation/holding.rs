//! What a [hold](crate::hold) means for one alerting rule. No alert ends. One may begin only if missing samples cannot be the
//! cause: `up == 0` may fire, while `absent(up)`, `count(up) < 3` and `rate(x[5m]) == 0` wait. Since an outage of
//! some partitions can last, rules such as `rate(errors[5m]) > 1` wait only for [`WITHHELD_MS_MAX`].
//!
//! While only some targets or series are missing, all alerts may begin, and a threshold's alert ends if its series is still there.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use alerting::alert::{ALERT_NAME, Alert, AlertState};
use alerting::evaluation::EvaluatedAlerts;
use alerting::group::{AlertingRule, Rule};
use alerting::posted_alert::Fingerprint;
use model::{Failure, Labels, TimestampMs};
use promql::ast::{Expr, ExprKind, VectorSelector};

use super::expressions::{is_threshold, selectors, tests_absence, tests_shortage};
use super::{RuleEvaluation, RuleState};
use crate::hold::Hold;

/// A result that lasts longer is no side effect of samples that have just stopped, or are just returning.
const WITHHELD_MS_MAX: i64 = 10 * 60_000;

/// How much of a rule's result counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// Alerts begin and end.
    Complete,
    /// Alerts begin, and end only if their own series show that.
    OfPresentSeries,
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
        state: &mut RuleState,
        has_result: bool,
    ) -> Evidence {
        let expr = rule.expression.expr();
        let withheld_since_ms = state.withheld_since_ms.take();
        let without_outage = match self.runner.hold.lacks_samples(&self.group.id.tenant) {
            true => Evidence::OfPresentSeries,
            false => Evidence::Complete,
        };
        let may_begin = match self.runner.hold.at(self.sample_ms()) {
            None => return without_outage,
            Some(Hold::Outage | Hold::CatchUp { .. }) => {
                let is_certain =
                    has_result && is_threshold(expr) && !self.reads_recorded_series(expr);
                if has_result
                    && !is_certain
                    && !self.detects_missing_samples(expr)
                    && self.has_recent_samples(expr).await
                {
                    state.withheld_since_ms = withheld_since_ms.or(Some(self.at_ms));
                }
                let has_lasted = |since_ms: TimestampMs| self.at_ms - since_ms >= WITHHELD_MS_MAX;
                is_certain || state.withheld_since_ms.is_some_and(has_lasted)
            }
            Some(Hold::Backlog { since_ms }) => {
                let tests_absence = tests_absence(expr);
                let may_change =
                    (has_result && tests_absence) || state.alerts.values().any(is_active);
                if !may_change || !self.lacks_series(expr, since_ms).await {
                    return without_outage;
                }
                !tests_absence
            }
        };
        if may_begin { Evidence::Partial } else { Evidence::Unusable }
    }

    /// Keeps the alerts active whose end the `evidence` does not show.
    pub(super) async fn keep_held(
        &self,
        rule: &AlertingRule,
        evidence: Evidence,
        evaluated: &mut EvaluatedAlerts,
        known: &BTreeMap<Fingerprint, Alert>,
    ) -> Result<(), Failure> {
        let (mut kept, tenant) = (ending(evaluated, known), &self.group.id.tenant);
        if evidence == Evidence::Complete
            && (kept.is_empty()
                || !self.runner.hold.follows_delete(tenant, self.sample_ms()).await?)
        {
            return Ok(());
        }
        if matches!(evidence, Evidence::Complete | Evidence::OfPresentSeries) {
            self.release_recovered(rule, &mut kept).await;
        }
        keep_active(evaluated, &kept);
        Ok(())
    }

    /// Removes those of the `ending` alerts of a threshold for which each selector still has a series.
    async fn release_recovered(
        &self,
        rule: &AlertingRule,
        ending: &mut BTreeMap<Fingerprint, &Alert>,
    ) {
        let expr = rule.expression.expr();
        if ending.is_empty() || !is_threshold(expr) || self.reads_recorded_series(expr) {
            return;
        }
        let identity = |labels: &Labels| {
            labels.retain(|name| {
                !matches!(name, "__name__" | ALERT_NAME) && !rule.labels.contains_key(name)
            })
        };
        let mut present: Vec<HashSet<Labels>> = Vec::new();
        for selector in selectors(expr) {
            let Ok(series) = self.query_text(&instant(selector, expr), self.sample_ms()).await
            else {
                return;
            };
            present.push(series.iter().map(|it| identity(&it.labels)).collect());
        }
        ending.retain(|_, alert| {
            let labels = identity(&alert.labels);
            !present.iter().all(|series| series.contains(&labels))
        });
    }

    /// Whether an expression may read what recording rules have computed from incomplete samples.
    fn reads_recorded_series(&self, expr: &Expr) -> bool {
        let groups = self.runner.book.of_tenant(&self.group.id.tenant).unwrap_or_default();
        let rules = groups.iter().flat_map(|group| &group.rules.rules);
        let recorded: BTreeSet<&str> =
            rules.filter(|rule| matches!(rule, Rule::Recording(_))).map(Rule::name).collect();
        selectors(expr).iter().any(|it| it.name.is_empty() || recorded.contains(it.name.as_str()))
    }

    /// Whether missing samples alone can give an expression a lasting result, also through the recording rules that it reads.
    fn detects_missing_samples(&self, expr: &Expr) -> bool {
        let groups = self.runner.book.of_tenant(&self.group.id.tenant).unwrap_or_default();
        let rules = groups.iter().flat_map(|group| &group.rules.rules);
        let recording: Vec<&Rule> = rules.filter(|it| matches!(it, Rule::Recording(_))).collect();
        let (mut open, mut names) = (vec![expr], BTreeSet::new());
        while let Some(part) = open.pop() {
            if tests_absence(part) || tests_shortage(part) {
                return true;
            }
            for selector in selectors(part).into_iter().filter(|it| names.insert(&it.name)) {
                let sources = recording.iter().filter(|rule| rule.name() == selector.name);
                open.extend(sources.map(|rule| rule.expression().expr()));
            }
        }
        false
    }

    /// Whether some series of an expression still get samples.
    async fn has_recent_samples(&self, expr: &Expr) -> bool {
        for selector in selectors(expr) {
            let text =
                counting(&VectorSelector { offset: None, at: None, ..selector.clone() }, expr);
            if self.count(&text, self.sample_ms()).await.is_some_and(|count| count > 0.0) {
                return true;
            }
        }
        false
    }

    /// Whether a selector of an expression has fewer series than at `since_ms`, or that is not known.
    async fn lacks_series(&self, expr: &Expr, since_ms: TimestampMs) -> bool {
        for selector in selectors(expr) {
            let text = counting(selector, expr);
            let before = self.count(&text, since_ms).await;
            let now = self.count(&text, self.sample_ms()).await;
            if before.zip(now).is_none_or(|(before, now)| now < before) {
                return true;
            }
        }
        false
    }

    async fn count(&self, text: &str, at_ms: TimestampMs) -> Option<f64> {
        let series = self.query_text(text, at_ms).await.ok()?;
        Some(series.first().and_then(|it| it.samples.first()).map_or(0.0, |sample| sample.value))
    }
}

/// The active alerts that were not in the result of an evaluation.
fn ending<'a>(
    evaluated: &EvaluatedAlerts,
    known: &'a BTreeMap<Fingerprint, Alert>,
) -> BTreeMap<Fingerprint, &'a Alert> {
    let was_in_result = |new: &Alert| is_active(new) && new.keep_firing_since_ms.is_none();
    let ending = known.iter().filter(|(fingerprint, old)| {
        is_active(old) && !evaluated.alerts.get(*fingerprint).is_some_and(was_in_result)
    });
    ending.map(|(fingerprint, old)| (*fingerprint, old)).collect()
}

/// Undoes what an evaluation has done to the `kept` alerts.
fn keep_active(evaluated: &mut EvaluatedAlerts, kept: &BTreeMap<Fingerprint, &Alert>) {
    evaluated.alerts.extend(kept.iter().map(|(fingerprint, old)| (*fingerprint, (*old).clone())));
    evaluated.changed.retain(|fingerprint| !kept.contains_key(fingerprint));
    evaluated.series = evaluated.alerts.values().flat_map(Alert::series).collect();
}

/// The query for the number of series that a selector of `expr` matches.
fn counting(selector: &VectorSelector, expr: &Expr) -> String {
    format!("count({})", instant(selector, expr))
}

/// The query for those series.
fn instant(selector: &VectorSelector, expr: &Expr) -> String {
    let instant = VectorSelector { extension: None, ..selector.clone() };
    Expr { kind: ExprKind::Vector(instant), span: expr.span }.to_string()
}

fn is_active(alert: &Alert) -> bool {
    alert.state != AlertState::Inactive
}
