//! A rule with what it remembers from one evaluation of a test to the next.

use std::collections::{BTreeMap, HashSet};

use model::sample::stale_nan;
use model::time::millis;
use model::{Labels, TimestampMs};
use promql::expression::Expression;
use promql::parse::ParseOptions;
use promql::row::Value;

use super::test_storage::TestStorage;
use super::{ShownAlert, UnitTest};
use crate::alert::{Alert, AlertState};
use crate::evaluation::{AlertingStep, EvaluatedAlerts, StepOutcome, ended_series, recorded};
use crate::group::{AlertingRule, Rule, RuleGroup};
use crate::posted_alert::Fingerprint;
use crate::template::{QueryAnswers, QuerySample};

/// A rule of a test.
#[derive(Debug)]
pub(super) struct EvaluatedRule<'a> {
    group: &'a RuleGroup,
    pub(super) rule: &'a Rule,
    alerts: BTreeMap<Fingerprint, Alert>,
    /// What it wrote last.
    series: HashSet<Labels>,
}

/// Where and when the templates of a rule ask.
struct TemplateScope<'a> {
    test: &'a UnitTest,
    promql: ParseOptions,
    at_ms: TimestampMs,
    storage: &'a TestStorage,
}

impl<'a> EvaluatedRule<'a> {
    /// A rule of `group` before its first evaluation.
    pub(super) fn new(group: &'a RuleGroup, rule: &'a Rule) -> Self {
        Self { group, rule, alerts: BTreeMap::new(), series: HashSet::new() }
    }

    /// Evaluates it once, and stores what it writes. Fails with a reason for people.
    pub(super) fn evaluate(
        &mut self,
        test: &UnitTest,
        promql: ParseOptions,
        at_ms: TimestampMs,
        storage: &mut TestStorage,
    ) -> Result<(), String> {
        let sample_ms = at_ms.saturating_sub(millis(self.group.query_offset.unwrap_or_default()));
        let result = storage.query(self.rule.expression(), sample_ms)?;
        let series = match self.rule {
            Rule::Recording(rule) => {
                recorded(rule, self.group.limit, result).map_err(|error| error.to_string())?
            }
            Rule::Alerting(rule) => {
                let result = result.into_iter().map(|(labels, value)| (labels, number(&value)));
                let result: Vec<_> = result.collect();
                let scope = TemplateScope { test, promql, at_ms, storage };
                let evaluated = self.alerts_after(rule, &result, &scope)?;
                self.alerts = evaluated.alerts;
                let series = evaluated.series.into_iter();
                series.map(|(labels, number)| (labels, Value::Number(number))).collect()
            }
        };
        let now = series.iter().map(|(labels, _)| labels.clone()).collect();
        let ended = ended_series(&self.series, &now).into_iter();
        self.series = now;
        let ended = ended.map(|labels| (labels, Value::Number(stale_nan())));
        for (labels, value) in series.into_iter().chain(ended) {
            storage.append(&labels, sample_ms, value);
        }
        Ok(())
    }

    /// Its firing alerts, if it is the alerting rule `name`.
    pub(super) fn firing(&self, name: &str) -> impl Iterator<Item = ShownAlert> {
        let is_asked = matches!(self.rule, Rule::Alerting(rule) if rule.name == name);
        let alerts =
            self.alerts.values().filter(move |alert| is_asked && alert.state == AlertState::Firing);
        alerts.map(|alert| ShownAlert {
            labels: alert.labels.iter().map(|(name, value)| (name.into(), value.into())).collect(),
            annotations: alert.annotations.clone(),
        })
    }

    fn alerts_after(
        &self,
        rule: &AlertingRule,
        result: &[(Labels, f64)],
        scope: &TemplateScope<'_>,
    ) -> Result<EvaluatedAlerts, String> {
        let mut answers = QueryAnswers::default();
        loop {
            let outcome = AlertingStep {
                rule,
                limit: self.group.limit,
                known: &self.alerts,
                result,
                at_ms: scope.at_ms,
                outage: None,
                bytes_max: usize::MAX,
                external_labels: &scope.test.external_labels,
                external_url: &scope.test.external_url,
                local_zone: &scope.test.local_zone,
                answers: &answers,
            }
            .run();
            match outcome.map_err(|error| error.to_string())? {
                StepOutcome::Done(evaluated) => return Ok(evaluated),
                StepOutcome::Queries(queries) => {
                    for query in queries {
                        let answer = scope.answer(&query);
                        answers.insert(query, answer);
                    }
                }
            }
        }
    }
}

impl TemplateScope<'_> {
    fn answer(&self, query: &str) -> Result<Vec<QuerySample>, String> {
        let expression = Expression::parse(query, self.promql);
        let expression = expression.map_err(|errors| errors.to_string())?;
        let series = self.storage.query(&expression, self.at_ms)?.into_iter();
        Ok(series.map(|(labels, value)| QuerySample { labels, value: number(&value) }).collect())
    }
}

/// Native histograms count as zero, as in Prometheus.
const fn number(value: &Value) -> f64 {
    match value {
        Value::Number(number) => *number,
        Value::Histogram(_) => 0.0,
    }
}
