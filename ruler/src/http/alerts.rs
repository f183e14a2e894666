//! `/api/v1/alerts`: alerts that are pending or firing; `/api/v1/alertmanagers`: who else is told of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use alerting::alert::Alert;
use alerting::group::Rule;
use axum::extract::{Request, State};
use axum::response::Response;
use chassis::status::api;
use model::calendar::rfc3339;
use model::{Failure, TenantId};
use serde::Serialize;

use super::{RulesApi, ShownGroup, answer};
use crate::status::RuleStatus;

#[derive(Serialize)]
struct Alerts {
    alerts: Vec<ShownAlert>,
}

/// An alert as Prometheus shows it.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ShownAlert {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    state: &'static str,
    active_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_firing_since: Option<String>,
    value: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownAlertmanagers {
    active_alertmanagers: Vec<AlertmanagerUrl>,
    dropped_alertmanagers: Vec<AlertmanagerUrl>,
}

#[derive(Serialize)]
struct AlertmanagerUrl {
    url: String,
}

pub(super) async fn alerts(State(api): State<Arc<RulesApi>>, request: Request) -> Response {
    let tenant = api.tenant(&request);
    answer(match tenant {
        Ok(tenant) => list(&api, &tenant).await,
        Err(failure) => Err(failure),
    })
}

async fn list(api: &RulesApi, tenant: &TenantId) -> Result<(Alerts, Vec<String>), Failure> {
    let (groups, warnings) = api.groups(tenant).await?;
    Ok((Alerts { alerts: groups.iter().flat_map(alerts_of).collect() }, warnings))
}

/// The alerts of a group: of firing rules first, and by the names of rules.
fn alerts_of(group: &ShownGroup) -> Vec<ShownAlert> {
    let rules = group.held.rules.rules.iter().zip(&group.held.rule_keys);
    let rules = rules.filter(|(rule, _)| matches!(rule, Rule::Alerting(_)));
    let mut rules: Vec<(&str, &RuleStatus)> =
        rules.filter_map(|(rule, key)| Some((rule.name(), group.status.rules.get(key)?))).collect();
    rules.sort_by_key(|(name, status)| (Reverse(status.state), *name));
    rules.into_iter().flat_map(|(_, status)| &status.alerts).map(ShownAlert::new).collect()
}

pub(super) async fn alertmanagers(State(rules): State<Arc<RulesApi>>) -> Response {
    let found = rules.alertmanagers.found();
    let url = |url: &String| AlertmanagerUrl { url: url.clone() };
    api(Ok(ShownAlertmanagers {
        active_alertmanagers: found.entries.iter().flat_map(|entry| &entry.urls).map(url).collect(),
        dropped_alertmanagers: {
            found.entries.iter().flat_map(|entry| &entry.dropped_urls).map(url).collect()
        },
    }))
}

impl ShownAlert {
    pub(super) fn new(alert: &Alert) -> Self {
        let labels = alert.labels.iter();
        Self {
            labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            annotations: alert.annotations.clone(),
            state: alert.state.text(),
            active_at: rfc3339(alert.active_at_ms),
            keep_firing_since: alert.keep_firing_since_ms.map(rfc3339),
            value: exponent_form(alert.value),
        }
    }
}

/// `9.5e+01`, as Go writes it.
fn exponent_form(value: f64) -> String {
    if !value.is_finite() {
        let text = if value > 0.0 { "+Inf" } else { "-Inf" };
        return if value.is_nan() { "NaN" } else { text }.to_owned();
    }
    let text = format!("{value:e}");
    let (digits, exponent) = text.split_once('e').expect("the form has an exponent");
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |rest| ('-', rest));
    format!("{digits}e{sign}{exponent:0>2}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_gos_exponent_form() {
        for (value, expected) in [
            (0.0, "0e+00"),
            (1.0, "1e+00"),
            (95.9, "9.59e+01"),
            (-0.000_15, "-1.5e-04"),
            (1e100, "1e+100"),
            (f64::INFINITY, "+Inf"),
            (f64::NEG_INFINITY, "-Inf"),
            (f64::NAN, "NaN"),
        ] {
            assert_eq!(exponent_form(value), expected);
        }
    }
}
