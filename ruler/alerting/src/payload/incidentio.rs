//! Messages to incident.io: those of webhooks, with a version of their own.

use serde_json::Value;

use super::text::Texts;
use super::{HttpMessage, PayloadError, webhook};
use crate::config::receiver::incidentio::IncidentIo;

/// The limit of incident.io.
const BODY_BYTES_MAX: usize = 512 << 10;

const VERSION: &str = "1";

/// The token is a part of `http_config` ([`IncidentIo`]).
pub(super) fn messages(
    incidentio: &IncidentIo,
    texts: &Texts<'_>,
    truncated_alerts: usize,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let url = texts.secret_url(incidentio.url.as_ref(), incidentio.url_file.as_ref())?;
    let mut body = webhook::body(texts, VERSION, truncated_alerts)?;
    let message = HttpMessage::post(url.clone(), &body);
    if message.body.len() <= BODY_BYTES_MAX {
        return Ok(vec![message]);
    }
    // A group is one incident, which one alert opens as well as many.
    if let Some(Value::Array(alerts)) = body.get_mut("alerts") {
        alerts.truncate(1);
    }
    let all = texts.notification.alerts.len() + truncated_alerts;
    body["truncatedAlerts"] = all.saturating_sub(1).into();
    Ok(vec![HttpMessage::post(url, &body)])
}
