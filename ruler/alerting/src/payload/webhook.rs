//! The message to webhooks, version 4: everything that is known, in Alertmanager's order.

use std::borrow::Cow;

use config::values::Count;
use serde_json::Value;

use super::text::Texts;
use super::{HttpMessage, PayloadError, message_key};
use crate::config::receiver::webhook::Webhook;
use crate::notification::Notification;

/// Lets the receiver detect a repeated message.
const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Of the body.
const VERSION: &str = "4";

/// One request, with a key that is equal if it is sent again.
pub(super) fn messages(
    webhook: &Webhook,
    texts: &Texts<'_>,
    truncated_alerts: usize,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let url = texts.secret_url(webhook.url.as_ref(), webhook.url_file.as_ref())?;
    let url = texts.expand("url", &url)?;
    if url.is_empty() {
        return Err(PayloadError::Unusable("webhook URL is empty after templating".to_owned()));
    }
    let mut message = match &webhook.payload {
        Some(payload) => HttpMessage::post(url, &texts.expand_value("payload", payload)?),
        None => HttpMessage::post(url, &body(texts, VERSION, truncated_alerts)?),
    };
    message.headers.push((IDEMPOTENCY_KEY, message_key(texts)));
    Ok(vec![message])
}

/// The notification with as many alerts as a receiver wants, and how many that leaves out.
pub(super) fn limited(
    notification: &Notification,
    alerts_max: Option<Count>,
) -> (Cow<'_, Notification>, usize) {
    let alerts_max = alerts_max.map(|count| usize::try_from(count.0).unwrap_or(usize::MAX));
    let alerts_max = alerts_max.filter(|count| *count > 0).unwrap_or(usize::MAX);
    match notification.alerts.len().saturating_sub(alerts_max) {
        0 => (Cow::Borrowed(notification), 0),
        truncated_alerts => {
            let alerts = notification.alerts[..alerts_max].to_vec();
            (Cow::Owned(Notification { alerts, ..notification.clone() }), truncated_alerts)
        }
    }
}

/// The data of templates, and three fields more.
pub(super) fn body(
    texts: &Texts<'_>,
    version: &str,
    truncated_alerts: usize,
) -> Result<Value, PayloadError> {
    let mut body = texts.expand_value("body", &Value::from("{{ toJson . }}"))?;
    body["version"] = version.into();
    body["groupKey"] = texts.notification.group_key.as_str().into();
    body["truncatedAlerts"] = truncated_alerts.into();
    Ok(body)
}
