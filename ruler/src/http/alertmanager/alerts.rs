//! `GET /alerts`: the alerts that have not ended, and why some are silent.

use std::sync::Arc;

use alerting::annotations::Annotations;
use alerting::config::receiver::Receiver;
use alerting::posted_alert::PostedAlert;
use axum::extract::{Request, State};
use axum::response::Response;
use chassis::form::Form;
use model::{Labels, TimestampMs};
use serde::{Serialize, Serializer};

use super::answer::{Refusal, json};
use super::query::{AlertQuery, ShownAlerts, receiver_labels};
use super::{date, tenant_of};
use crate::dispatch::Dispatcher;
use crate::dispatch::held_alert::HeldAlert;
use crate::dispatch::tenant_alerts::TenantAlerts;

/// An alert as the API shows it, in Alertmanager's order.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ShownAlert {
    annotations: Annotations,
    #[serde(serialize_with = "date::serialize")]
    ends_at: TimestampMs,
    pub(super) fingerprint: String,
    pub(super) receivers: Vec<ShownReceiver>,
    #[serde(serialize_with = "date::serialize")]
    starts_at: TimestampMs,
    pub(super) status: AlertStatus,
    #[serde(serialize_with = "date::serialize")]
    updated_at: TimestampMs,
    #[serde(rename = "generatorURL", skip_serializing_if = "String::is_empty")]
    generator_url: String,
    #[serde(serialize_with = "label_map")]
    labels: Labels,
}

/// A receiver without its settings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct ShownReceiver {
    #[serde(serialize_with = "label_map")]
    labels: Labels,
    name: String,
}

/// Why people are notified of an alert, or are not.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AlertStatus {
    inhibited_by: Vec<String>,
    muted_by: Vec<String>,
    silenced_by: Vec<String>,
    state: &'static str,
}

/// `GET /alerts`
pub(super) async fn list(
    State(dispatcher): State<Arc<Dispatcher>>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = tenant_of(&dispatcher, &request)?;
    let query = AlertQuery::read(&Form::read(request).await?)?;
    let known = dispatcher.known(&tenant).await?;
    let (alerts, now_ms) = (known.alerts.read(), dispatcher.now_ms());
    let mut shown = Vec::new();
    for held in alerts.alerts() {
        // Of many alerts only the status is looked at, which is remembered.
        let status = AlertStatus::new(&alerts, held, now_ms);
        let alert = &held.alert;
        if !status.is_shown(alert, query.shown, now_ms) || !query.filter.matches(&alert.labels) {
            continue;
        }
        let receivers = held.groups.iter().filter_map(|group| alerts.receiver(group));
        let receivers: Vec<&Receiver> = receivers.collect();
        if receivers.iter().any(|receiver| query.selects(receiver)) {
            let receivers = receivers.into_iter().map(ShownReceiver::new).collect();
            shown.push(ShownAlert::new(&alerts, alert, (receivers, status), now_ms));
        }
    }
    shown.sort_unstable_by(|a, b| a.fingerprint.cmp(&b.fingerprint));
    Ok(json(&shown))
}

impl ShownAlert {
    pub(super) fn new(
        alerts: &TenantAlerts,
        alert: &PostedAlert,
        (receivers, status): (Vec<ShownReceiver>, AlertStatus),
        now_ms: TimestampMs,
    ) -> Self {
        Self {
            annotations: alert.annotations.clone(),
            // Nobody says when an alert of our own rules will end. Clients want a date all the same.
            ends_at: alert
                .ends_at_ms
                .unwrap_or_else(|| now_ms + alerts.routing.resolve_timeout_ms()),
            fingerprint: alert.fingerprint().to_string(),
            receivers,
            starts_at: alert.starts_at_ms,
            status,
            updated_at: alert.updated_at_ms,
            generator_url: alert.generator_url.clone(),
            labels: alert.labels.clone(),
        }
    }
}

impl ShownReceiver {
    pub(super) fn new(receiver: &Receiver) -> Self {
        Self { labels: receiver_labels(receiver), name: receiver.name.clone() }
    }
}

impl AlertStatus {
    pub(super) fn new(alerts: &TenantAlerts, held: &HeldAlert, now_ms: TimestampMs) -> Self {
        let inhibited_by = alerts.inhibitions.inhibited_by(&held.alert.labels, now_ms);
        let inhibited_by: Vec<_> = inhibited_by.iter().map(ToString::to_string).collect();
        let silenced_by = held.silenced_by(&alerts.silences, now_ms);
        let is_silent = !inhibited_by.is_empty() || !silenced_by.is_empty();
        let state = if is_silent { "suppressed" } else { "active" };
        Self { inhibited_by, muted_by: Vec::new(), silenced_by, state }
    }

    /// The same where a route is mute because of time intervals.
    pub(super) fn muted_by(self, intervals: &[String]) -> Self {
        let state = if intervals.is_empty() { self.state } else { "suppressed" };
        Self { muted_by: intervals.to_vec(), state, ..self }
    }

    /// Whether an alert with this status is asked for.
    pub(super) fn is_shown(
        &self,
        alert: &PostedAlert,
        shown: ShownAlerts,
        now_ms: TimestampMs,
    ) -> bool {
        (shown.active || self.state != "active")
            && (shown.silenced || self.silenced_by.is_empty())
            && (shown.inhibited || self.inhibited_by.is_empty())
            && !alert.is_resolved_at(now_ms)
    }
}

/// Writes labels as an object.
pub(super) fn label_map<S: Serializer>(labels: &Labels, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(labels)
}
