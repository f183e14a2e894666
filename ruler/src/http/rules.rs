//! `/api/v1/rules`: all groups, with how their rules are.

use std::collections::BTreeMap;
use std::sync::Arc;

use alerting::group::{AlertingRule, Rule};
use axum::extract::{Request, State};
use axum::response::Response;
use chassis::form::Form;
use cluster::rule_filter::{RuleFilter, RuleGroupPage};
use model::calendar::rfc3339;
use model::{Failure, TimestampMs};
use serde::Serialize;
use serde_json::Value;

use super::alerts::{AlertView, ShownAlert};
use super::{RulesApi, ShownGroup, answer};
use crate::rules::status::RuleStatus;

/// What Go writes for a time that never was.
const NEVER: &str = "0001-01-01T00:00:00Z";

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct GroupEntry {
    name: String,
    file: String,
    rules: Vec<RuleEntry>,
    interval: Value,
    limit: usize,
    evaluation_time: Value,
    last_evaluation: String,
}

/// The fields of both kinds of rules, in Prometheus' order. Those that a kind does not have are left out.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RuleEntry {
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<&'static str>,
    name: String,
    query: String,
    #[serde(flatten)]
    of_alerts: Option<AlertTimes>,
    labels: BTreeMap<String, String>,
    #[serde(flatten)]
    alerts: Option<RuleAlerts>,
    #[serde(flatten)]
    health: RuleHealth,
    r#type: &'static str,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct AlertTimes {
    duration: Value,
    keep_firing_for: Value,
}

#[derive(Debug, Serialize)]
struct RuleAlerts {
    annotations: BTreeMap<String, String>,
    /// `null` for those who do not want any.
    alerts: Option<Vec<ShownAlert>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RuleHealth {
    health: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
    evaluation_time: Value,
    last_evaluation: String,
}

pub(super) async fn rules(State(api): State<Arc<RulesApi>>, request: Request) -> Response {
    answer(list(&api, request).await)
}

async fn list(
    api: &RulesApi,
    request: Request,
) -> Result<(RuleGroupPage<GroupEntry>, Vec<String>), Failure> {
    let tenant = api.tenant(&request)?;
    let form = Form::read(request).await.and_then(Form::whole)?;
    let filter = RuleFilter::read(&form)?;
    let (groups, warnings) = api.groups(&tenant).await?;
    Ok((api.with_alerts(&tenant, |view| select(&groups, &filter, view))?, warnings))
}

fn select(
    groups: &[ShownGroup],
    filter: &RuleFilter,
    view: &AlertView<'_>,
) -> Result<RuleGroupPage<GroupEntry>, Failure> {
    let groups =
        groups.iter().map(|it| (it.held.id.namespace.as_str(), it.held.id.name.as_str(), it));
    filter.select(groups, |group| {
        Some(GroupEntry::new(group, filter, view)).filter(|entry| !entry.rules.is_empty())
    })
}

fn is_selected(rule: &Rule, filter: &RuleFilter) -> bool {
    let (is_alerting, labels) = (matches!(rule, Rule::Alerting(_)), rule.labels());
    filter.shows_rule(is_alerting, rule.name(), |name| labels.get(name).copied())
}

impl GroupEntry {
    fn new(group: &ShownGroup, filter: &RuleFilter, view: &AlertView<'_>) -> Self {
        let ShownGroup { held, status } = group;
        let unknown = RuleStatus::default();
        let view = (!filter.excludes_alerts).then_some(view);
        let rules = held.rules.rules.iter().zip(&held.rule_keys);
        let rules = rules.filter(|(rule, _)| is_selected(rule, filter)).map(|(rule, key)| {
            RuleEntry::new(rule, status.rules.get(key).unwrap_or(&unknown), view)
        });
        Self {
            name: held.id.name.clone(),
            file: held.id.namespace.clone(),
            rules: rules.collect(),
            interval: number(held.interval.as_secs_f64()),
            limit: held.rules.limit,
            evaluation_time: number(status.took_s),
            last_evaluation: time(status.evaluated_ms),
        }
    }
}

impl RuleEntry {
    /// Without a `view`, the rule's alerts are left out.
    fn new(rule: &Rule, status: &RuleStatus, view: Option<&AlertView<'_>>) -> Self {
        let labels = rule.labels().into_iter();
        let alerting = match rule {
            Rule::Alerting(rule) => Some(rule),
            Rule::Recording(_) => None,
        };
        Self {
            state: alerting.map(|_| status.state.map_or("unknown", |state| state.text())),
            name: rule.name().to_owned(),
            query: rule.expression().expr().to_string(),
            of_alerts: alerting.map(AlertTimes::new),
            labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            alerts: alerting.map(|rule| {
                let texts = rule.annotations.iter();
                RuleAlerts {
                    annotations: texts.map(|(k, v)| (k.clone(), v.text().to_owned())).collect(),
                    alerts: view.map(|view| status.alerts.iter().map(|it| view.show(it)).collect()),
                }
            }),
            health: RuleHealth::new(status),
            r#type: if alerting.is_some() { "alerting" } else { "recording" },
        }
    }
}

impl AlertTimes {
    fn new(rule: &AlertingRule) -> Self {
        Self {
            duration: number(rule.for_duration.as_secs_f64()),
            keep_firing_for: number(rule.keep_firing_for.as_secs_f64()),
        }
    }
}

impl RuleHealth {
    fn new(status: &RuleStatus) -> Self {
        Self {
            health: match (&status.error, status.evaluated_ms) {
                (Some(_), _) => "err",
                (None, Some(_)) => "ok",
                (None, None) => "unknown",
            },
            last_error: status.error.clone(),
            evaluation_time: number(status.took_s),
            last_evaluation: time(status.evaluated_ms),
        }
    }
}

fn time(ms: Option<TimestampMs>) -> String {
    ms.map_or_else(|| NEVER.to_owned(), rfc3339)
}

/// A number as Go writes it: whole ones have no point.
#[expect(clippy::cast_possible_truncation, reason = "it is checked")]
fn number(value: f64) -> Value {
    let whole = value as i64;
    if whole as f64 == value { whole.into() } else { value.into() }
}

#[cfg(test)]
mod tests;
