//! `GET /alerts/groups`: the alerts as receivers are notified of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerting::batch::{compare_alerts, compare_label_sets};
use alerting::posted_alert::Fingerprint;
use axum::extract::{Request, State};
use axum::response::Response;
use chassis::form::Form;
use model::Labels;
use serde::Serialize;

use super::alerts::{AlertStatus, ShownAlert, ShownReceiver, label_map};
use super::answer::{Refusal, json};
use super::query::AlertQuery;
use super::tenant_of;
use crate::dispatch::Dispatcher;

/// Alerts that one receiver is notified of together, in Alertmanager's order.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownGroup {
    alerts: Vec<ShownAlert>,
    #[serde(serialize_with = "label_map")]
    labels: Labels,
    receiver: ShownReceiver,
    #[serde(serialize_with = "label_map")]
    route_labels: Labels,
}

/// `GET /alerts/groups`
pub(super) async fn list(
    State(dispatcher): State<Arc<Dispatcher>>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = tenant_of(&dispatcher, &request)?;
    let query = AlertQuery::read(&Form::read(request).await?)?;
    let known = dispatcher.known(&tenant).await?;
    let (known, now_ms) = (known.alerts.read(), dispatcher.now_ms());
    let mut receivers: BTreeMap<Fingerprint, BTreeSet<ShownReceiver>> = BTreeMap::new();
    let mut groups = Vec::new();
    for (id, group) in known.groups() {
        let Some(receiver) = known.receiver(id).filter(|it| query.selects(it)) else { continue };
        let receiver = ShownReceiver::new(receiver);
        let muted_by = known.muted_by(id, now_ms);
        if !query.shown.muted && !muted_by.is_empty() {
            continue;
        }
        let mut alerts = Vec::new();
        for (fingerprint, held) in known.alerts_of(group) {
            let (alert, status) = (&held.alert, AlertStatus::new(&known, held, now_ms));
            if status.is_shown(alert, query.shown, now_ms) && query.filter.matches(&alert.labels) {
                receivers.entry(fingerprint).or_default().insert(receiver.clone());
                alerts.push((fingerprint, alert, status.muted_by(&muted_by)));
            }
        }
        if !alerts.is_empty() {
            alerts.sort_by(|(_, a, _), (_, b, _)| compare_alerts(&a.labels, &b.labels));
            groups.push((id, receiver, alerts));
        }
    }
    groups.sort_by(|(a, a_receiver, _), (b, b_receiver, _)| {
        compare_label_sets(&a.labels, &b.labels).then_with(|| a_receiver.cmp(b_receiver))
    });
    let shown = groups.into_iter().map(|(id, receiver, alerts)| {
        let alerts = alerts.into_iter().map(|(fingerprint, alert, status)| {
            let receivers = receivers.get(&fingerprint).into_iter().flatten().cloned().collect();
            ShownAlert::new(&known, alert, (receivers, status), now_ms)
        });
        let route_labels = known.route_labels(id, now_ms);
        ShownGroup { alerts: alerts.collect(), labels: id.labels.clone(), receiver, route_labels }
    });
    Ok(json(&shown.collect::<Vec<_>>()))
}
