//! `/api/v1/alerts`: the pending and firing alerts of rules, and then the built-in ones. `/api/v1/alertmanagers`: the external
//! Alertmanagers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use alerting::alert::{Alert, AlertState};
use alerting::group::Rule;
use axum::extract::{Request, State};
use axum::response::Response;
use chassis::form::Form;
use chassis::status::api;
use model::calendar::rfc3339;
use model::{Failure, Labels, TenantId, TimestampMs};
use serde::Serialize;
use serde_json::json;

use super::{RulesApi, ShownGroup, answer};
use crate::dispatch::held_alert::HeldAlert;
use crate::dispatch::tenant_alerts::TenantAlerts;
use crate::rules::status::RuleStatus;

#[derive(Serialize)]
struct Alerts {
    alerts: Vec<ShownAlert>,
}

/// An alert as Prometheus shows it. The fields after `value` are additions.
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
    #[serde(skip_serializing_if = "Vec::is_empty")]
    silenced_by: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    inhibited_by: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    builtin: bool,
}

/// Shows a tenant's alerts with what suppresses their notifications.
pub(super) struct AlertView<'a> {
    alerts: &'a TenantAlerts,
    now_ms: TimestampMs,
}

pub(super) async fn alerts(State(api): State<Arc<RulesApi>>, request: Request) -> Response {
    answer(list(&api, request).await)
}

async fn list(api: &RulesApi, request: Request) -> Result<(Alerts, Vec<String>), Failure> {
    let tenant = api.tenant(&request)?;
    let form = Form::read(request).await.and_then(Form::whole)?;
    // Built-in alerts are known without a quorum, and without asking other rulers.
    let (groups, warnings) = match form.first("builtin") {
        "true" => (Vec::new(), Vec::new()),
        _ => api.groups(&tenant).await?,
    };
    let alerts = api.with_alerts(&tenant, |view| {
        let of_rules = groups.iter().flat_map(alerts_of).map(|alert| view.show(alert));
        of_rules.chain(view.builtin()).collect()
    });
    Ok((Alerts { alerts }, warnings))
}

/// The alerts of a group: of firing rules first, and by the names of rules.
fn alerts_of(group: &ShownGroup) -> Vec<&Alert> {
    let rules = group.held.rules.rules.iter().zip(&group.held.rule_keys);
    let rules = rules.filter(|(rule, _)| matches!(rule, Rule::Alerting(_)));
    let mut rules: Vec<(&str, &RuleStatus)> =
        rules.filter_map(|(rule, key)| Some((rule.name(), group.status.rules.get(key)?))).collect();
    rules.sort_by_key(|(name, status)| (Reverse(status.state), *name));
    rules.into_iter().flat_map(|(_, status)| &status.alerts).collect()
}

pub(super) async fn alertmanagers(State(rules): State<Arc<RulesApi>>) -> Response {
    let found = rules.alertmanagers.found();
    let url = |url: &String| json!({ "url": url });
    let active: Vec<_> = found.entries.iter().flat_map(|it| &it.urls).map(url).collect();
    let dropped: Vec<_> = found.entries.iter().flat_map(|it| &it.dropped_urls).map(url).collect();
    api(Ok(json!({ "activeAlertmanagers": active, "droppedAlertmanagers": dropped })))
}

impl RulesApi {
    pub(super) fn with_alerts<T>(
        &self,
        tenant: &TenantId,
        show: impl FnOnce(&AlertView<'_>) -> T,
    ) -> T {
        let tenant = self.dispatcher.store.tenant(tenant);
        let alerts = tenant.alerts.read();
        show(&AlertView { alerts: &alerts, now_ms: self.dispatcher.now_ms() })
    }
}

impl AlertView<'_> {
    pub(super) fn show(&self, alert: &Alert) -> ShownAlert {
        let held = self.alerts.of_rule(&alert.labels).filter(|_| alert.state == AlertState::Firing);
        let silenced_by = held.map(|it| it.silenced_by(&self.alerts.silences, self.now_ms));
        let inhibited_by =
            held.and_then(|it| self.alerts.inhibitions.inhibited_by(&it.alert.labels, self.now_ms));
        let labels = alert.labels.iter();
        ShownAlert {
            labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            annotations: alert.annotations.clone(),
            state: alert.state.text(),
            active_at: rfc3339(alert.active_at_ms),
            keep_firing_since: alert.keep_firing_since_ms.map(rfc3339),
            value: exponent_form(alert.value),
            silenced_by: silenced_by.unwrap_or_default(),
            inhibited_by: inhibited_by.iter().map(ToString::to_string).collect(),
            builtin: false,
        }
    }

    /// The built-in alerts that fire, by name.
    fn builtin(&self) -> Vec<ShownAlert> {
        let firing = self.alerts.alerts().filter(|held| !held.alert.is_resolved_at(self.now_ms));
        let shown = firing.filter_map(|held| Some(self.show_builtin(held, held.builtin_labels()?)));
        let mut shown: Vec<ShownAlert> = shown.collect();
        shown.sort_unstable_by(|a, b| a.labels.cmp(&b.labels));
        shown
    }

    fn show_builtin(&self, held: &HeldAlert, labels: &Labels) -> ShownAlert {
        let alert = Alert {
            annotations: (&held.alert.annotations).into(),
            state: AlertState::Firing,
            value: 1.0,
            ..Alert::pending(labels.clone(), held.alert.starts_at_ms)
        };
        ShownAlert { builtin: true, ..self.show(&alert) }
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
