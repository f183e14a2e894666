//! What the templates of a notification see as `.`: Alertmanager's `Data`.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::matcher::quote_meta;
use model::{Labels, TimestampMs};

use super::clock::{Time, ZERO_TIME_MS};
use super::value::{Field, ListKind, Pairs, RecordKind, Value};
use crate::notification::Notification;
use crate::posted_alert::PostedAlert;

/// All that the templates of a notification can print. Copies are cheap.
#[derive(Debug, Clone)]
pub struct NotificationScope {
    pub(super) value: Value,
    pub(super) route_labels: Labels,
    /// The time of the notification, which is `now` for all of its texts.
    pub(super) at_ms: TimestampMs,
}

static DATA: RecordKind = RecordKind {
    name: "*template.Data",
    fields: &[
        field("Receiver", "receiver"),
        field("Status", "status"),
        field("Alerts", "alerts"),
        field("NotificationReason", "notification_reason"),
        field("GroupLabels", "groupLabels"),
        field("CommonLabels", "commonLabels"),
        field("CommonAnnotations", "commonAnnotations"),
        field("RouteLabels", "routeLabels"),
        field("ExternalURL", "externalURL"),
    ],
};

static ALERT: RecordKind = RecordKind {
    name: "template.Alert",
    fields: &[
        field("Status", "status"),
        field("Labels", "labels"),
        field("Annotations", "annotations"),
        field("StartsAt", "startsAt"),
        field("EndsAt", "endsAt"),
        field("GeneratorURL", "generatorURL"),
        field("Fingerprint", "fingerprint"),
    ],
};

const fn field(name: &'static str, json: &'static str) -> Field {
    Field { name, json }
}

impl NotificationScope {
    /// What `notification` says. `external_url` is where users reach this cluster.
    #[must_use]
    pub fn new(notification: &Notification, external_url: &str) -> Self {
        let Notification { alerts, at_ms, .. } = notification;
        let fires = alerts.iter().any(|alert| !alert.is_resolved_at(*at_ms));
        let records: Vec<Value> = alerts.iter().map(|alert| record(alert, *at_ms)).collect();
        let labels = alerts.iter().map(|alert| alert.labels.iter());
        let annotations = alerts.iter().map(|alert| alert.annotations.iter());
        let values = [
            // Links select receivers by regular expressions.
            Value::from(quote_meta(&notification.receiver)),
            Value::text(status(!fires)),
            Value::records(ListKind::Alerts, records),
            Value::text(notification.reason.text()),
            Value::KeyValues(pairs(&notification.group_labels)),
            Value::KeyValues(common(labels)),
            Value::KeyValues(common(annotations)),
            Value::KeyValues(pairs(&notification.route_labels)),
            Value::text(external_url),
        ];
        let route_labels = notification.route_labels.clone();
        Self { value: Value::record(&DATA, values), route_labels, at_ms: *at_ms }
    }
}

/// A value of the type of an alert.
pub(super) fn example_alert() -> Value {
    record(&Notification::example(None).alerts[0], 0)
}

fn record(alert: &PostedAlert, now_ms: TimestampMs) -> Value {
    let is_resolved = alert.is_resolved_at(now_ms);
    let ends_at_ms = alert.ends_at_ms.filter(|_| is_resolved).unwrap_or(ZERO_TIME_MS);
    let values = [
        Value::text(status(is_resolved)),
        Value::KeyValues(pairs(&alert.labels)),
        Value::KeyValues(pairs(alert.annotations.iter())),
        Value::Time(Time::from_ms(alert.starts_at_ms)),
        Value::Time(Time::from_ms(ends_at_ms)),
        Value::text(&alert.generator_url),
        alert.fingerprint().to_string().into(),
    ];
    Value::record(&ALERT, values)
}

const fn status(is_resolved: bool) -> &'static str {
    if is_resolved { "resolved" } else { "firing" }
}

/// Pairs that come sorted by name.
fn pairs<'p>(sorted: impl IntoIterator<Item = (&'p str, &'p str)>) -> Pairs {
    sorted.into_iter().map(|(name, value)| (Arc::from(name), Arc::from(value))).collect()
}

/// What all have.
fn common<'p>(mut all: impl Iterator<Item = impl Iterator<Item = (&'p str, &'p str)>>) -> Pairs {
    let mut common: BTreeMap<&str, &str> = all.next().into_iter().flatten().collect();
    for one in all {
        let one: BTreeMap<&str, &str> = one.collect();
        common.retain(|name, value| one.get(name) == Some(value));
    }
    pairs(common)
}
