//! Alerts at Opsgenie: one a group, which is made, changed and closed by its alias.

use config::values::Text;
use serde::Serialize;
use serde_json::{Value, json};

use super::endpoint::endpoint;
use super::text::{Texts, is_firing, truncate};
use super::{HttpMessage, PayloadError, incident_key};
use crate::config::receiver::opsgenie::{Opsgenie, OpsgenieResponder};

/// Where alerts go, unless the configuration says otherwise.
const API_URL: &str = "https://api.opsgenie.com/";

/// Opsgenie's limit.
const MESSAGE_CHARS_MAX: usize = 130;

#[derive(Serialize)]
struct Alert<'a> {
    alias: &'a str,
    message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    description: String,
    details: Value,
    source: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    responders: Vec<Responder>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    note: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    priority: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    entity: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    actions: Vec<String>,
}

#[derive(Default, PartialEq, Eq, Serialize)]
struct Responder {
    #[serde(skip_serializing_if = "String::is_empty")]
    id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    username: String,
    r#type: String,
}

pub(super) fn messages(
    opsgenie: &Opsgenie,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let alias = incident_key(texts.notification);
    let mut messages = match is_firing(texts.notification) {
        true => firing(opsgenie, texts, &alias)?,
        false => {
            let body = json!({ "source": source(opsgenie, texts)? });
            vec![HttpMessage::post(url(opsgenie, &alias, "/close"), &body)]
        }
    };
    let key = texts.secret(opsgenie.api_key.as_ref(), opsgenie.api_key_file.as_ref())?;
    let authorization = format!("GenieKey {}", texts.expand("api_key", &key)?.trim());
    for message in &mut messages {
        message.headers.push(("authorization", authorization.clone()));
    }
    Ok(messages)
}

/// Makes the alert, which changes nothing if it is there. Its texts are changed by requests of their own.
fn firing(
    opsgenie: &Opsgenie,
    texts: &Texts<'_>,
    alias: &str,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let alert = Alert::new(opsgenie, texts, alias)?;
    let mut messages = vec![HttpMessage::post(url(opsgenie, "", ""), &alert)];
    if opsgenie.update_alerts == Some(true) {
        for (field, text) in [("message", alert.message), ("description", alert.description)] {
            let body = if text.is_empty() { json!({}) } else { json!({ field: text }) };
            let url = url(opsgenie, alias, &format!("/{field}"));
            messages.push(HttpMessage { method: "PUT", ..HttpMessage::post(url, &body) });
        }
    }
    Ok(messages)
}

/// The URL of all alerts, or of a part of the one with an alias.
fn url(opsgenie: &Opsgenie, alias: &str, part: &str) -> String {
    let api = opsgenie.api_url.as_ref().map_or(API_URL, AsRef::as_ref);
    match alias {
        "" => endpoint(api, "v2/alerts", ""),
        alias => endpoint(api, &format!("v2/alerts/{alias}{part}"), "identifierType=alias"),
    }
}

fn source(opsgenie: &Opsgenie, texts: &Texts<'_>) -> Result<String, PayloadError> {
    let usual = r#"{{ template "opsgenie.default.source" . }}"#;
    texts.get("source", opsgenie.source.as_ref(), usual)
}

/// The parts between commas.
fn split(text: &str) -> impl Iterator<Item = String> {
    text.trim().split(',').filter(|part| !part.is_empty()).map(str::to_owned)
}

/// Those that come to something. Teams are separate responders.
fn responders(
    settings: &[OpsgenieResponder],
    texts: &Texts<'_>,
) -> Result<Vec<Responder>, PayloadError> {
    let mut responders = Vec::new();
    for OpsgenieResponder { id, name, username, r#type } in settings {
        let responder = Responder {
            id: texts.get("responders: id", id.as_ref(), "")?,
            name: texts.get("responders: name", name.as_ref(), "")?,
            username: texts.get("responders: username", username.as_ref(), "")?,
            r#type: texts.get("responders: type", r#type.as_ref(), "")?,
        };
        if responder.r#type == "teams" {
            let team = |name| Responder { name, r#type: "team".to_owned(), ..Responder::default() };
            responders.extend(split(&responder.name).map(team));
        } else if responder != Responder::default() {
            responders.push(responder);
        }
    }
    Ok(responders)
}

impl<'a> Alert<'a> {
    fn new(opsgenie: &Opsgenie, texts: &Texts<'_>, alias: &'a str) -> Result<Self, PayloadError> {
        let message = r#"{{ template "opsgenie.default.message" . }}"#;
        let description = r#"{{ template "opsgenie.default.description" . }}"#;
        let get = |key, own: &Option<String>, usual| texts.get(key, own.as_ref(), usual);
        let labels = Value::from("{{ toJson .CommonLabels }}");
        let mut details = texts.expand_value("details", &labels)?;
        for (name, Text(text)) in opsgenie.details.iter().flatten() {
            details[name] = texts.expand(&format!("details: {name}"), text)?.into();
        }
        Ok(Self {
            alias,
            message: truncate(get("message", &opsgenie.message, message)?, MESSAGE_CHARS_MAX),
            description: get("description", &opsgenie.description, description)?,
            details,
            source: source(opsgenie, texts)?,
            responders: responders(opsgenie.responders.as_deref().unwrap_or_default(), texts)?,
            tags: split(&get("tags", &opsgenie.tags, "")?).collect(),
            note: get("note", &opsgenie.note, "")?,
            priority: get("priority", &opsgenie.priority, "")?,
            entity: get("entity", &opsgenie.entity, "")?,
            actions: split(&get("actions", &opsgenie.actions, "")?).collect(),
        })
    }
}
