//! Incidents at Splunk On-Call: a message that opens, changes or ends the one with the group's key.

use std::collections::BTreeMap;

use config::values::Text;

use super::endpoint::endpoint;
use super::text::{Texts, is_firing, truncate};
use super::{HttpMessage, PayloadError, incident_key};
use crate::config::receiver::victorops::VictorOps;

/// Where messages go, unless the configuration says otherwise.
const API_URL: &str = "https://alert.victorops.com/integrations/generic/20131114/alert/";

/// Splunk's limit.
const STATE_MESSAGE_CHARS_MAX: usize = 20_480;

/// Types of messages that open an incident or add to it; the last one is what all others become.
const FIRING_TYPES: [&str; 3] = ["INFO", "WARNING", "CRITICAL"];
const CRITICAL: &str = "CRITICAL";
const RECOVERY: &str = "RECOVERY";

pub(super) fn messages(
    victorops: &VictorOps,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let get = |key, own: &Option<String>, usual| texts.get(key, own.as_ref(), usual);
    let kind = get("message_type", &victorops.message_type, CRITICAL)?;
    let kind = match kind.as_str() {
        _ if !is_firing(texts.notification) => RECOVERY,
        kind if FIRING_TYPES.contains(&kind) => kind,
        _ => CRITICAL,
    };
    let state = r#"{{ template "victorops.default.state_message" . }}"#;
    let name = r#"{{ template "victorops.default.entity_display_name" . }}"#;
    let tool = r#"{{ template "victorops.default.monitoring_tool" . }}"#;
    let state = get("state_message", &victorops.state_message, state)?;
    let mut body = BTreeMap::from([
        ("message_type", kind.to_owned()),
        ("entity_id", incident_key(texts.notification)),
        ("entity_display_name", get("entity_display_name", &victorops.entity_display_name, name)?),
        ("state_message", truncate(state, STATE_MESSAGE_CHARS_MAX)),
        ("monitoring_tool", get("monitoring_tool", &victorops.monitoring_tool, tool)?),
    ]);
    for (name, Text(text)) in victorops.custom_fields.iter().flatten() {
        body.insert(name, texts.expand(&format!("custom_fields: {name}"), text)?);
    }
    let url = victorops.api_url.as_ref().map_or(API_URL, AsRef::as_ref);
    let key = texts.secret(victorops.api_key.as_ref(), victorops.api_key_file.as_ref())?;
    let route = get("routing_key", &victorops.routing_key, "")?;
    Ok(vec![HttpMessage::post(endpoint(url, &format!("{key}/{route}"), ""), &body)])
}
