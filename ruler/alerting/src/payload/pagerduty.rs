//! Events for PagerDuty: one that triggers an incident, or one that resolves it. Both have the incident's key.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::text::{Texts, is_firing, truncate};
use super::{HttpMessage, PayloadError, incident_key};
use crate::config::receiver::pagerduty::PagerDuty;

/// Where events of version 2 go, unless the configuration says otherwise.
const URL: &str = "https://events.pagerduty.com/v2/enqueue";

/// Where events of version 1 go.
const URL_1: &str = "https://events.pagerduty.com/generic/2010-04-15/create_event.json";

/// PagerDuty's limits: of a summary, in characters, and of an event.
const SUMMARY_CHARS_MAX: usize = 1_024;
const EVENT_BYTES_MAX: usize = 512_000;

/// Instead of details that make an event too large.
const TOO_LARGE: &str =
    "Custom details have been removed because the original event exceeds the maximum size of 512KB";

/// The details that are always there.
const DETAILS: [(&str, &str); 4] = [
    ("firing", "{{ .Alerts.Firing | toJson }}"),
    ("resolved", "{{ .Alerts.Resolved | toJson }}"),
    ("num_firing", "{{ .Alerts.Firing | len }}"),
    ("num_resolved", "{{ .Alerts.Resolved | len }}"),
];

/// The default of `client`, and of `source`.
const CLIENT: &str = r#"{{ template "pagerduty.default.client" . }}"#;

type Details = BTreeMap<String, Value>;

#[derive(Serialize)]
struct Event {
    routing_key: String,
    dedup_key: String,
    event_action: &'static str,
    payload: Payload,
    #[serde(skip_serializing_if = "String::is_empty")]
    client: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    client_url: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    images: Vec<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    links: Vec<Value>,
}

#[derive(Serialize)]
struct Payload {
    summary: String,
    source: String,
    severity: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    class: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    component: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    group: String,
    custom_details: Details,
}

#[derive(Serialize)]
struct Event1 {
    service_key: String,
    incident_key: String,
    event_type: &'static str,
    description: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    client: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    client_url: String,
    details: Details,
}

pub(super) fn messages(
    pagerduty: &PagerDuty,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let action = if is_firing(texts.notification) { "trigger" } else { "resolve" };
    let key = incident_key(texts.notification);
    let message = match pagerduty.is_version_1() {
        true => {
            post(URL_1, Event1::new(pagerduty, texts, action, key)?, |event| &mut event.details)
        }
        false => {
            let url = pagerduty.url.as_ref().map_or(URL, AsRef::as_ref);
            post(url, Event::new(pagerduty, texts, action, key)?, |event| {
                &mut event.payload.custom_details
            })
        }
    };
    Ok(vec![message])
}

/// Without its details, if it is too large with them.
fn post<E: Serialize>(url: &str, mut event: E, details: fn(&mut E) -> &mut Details) -> HttpMessage {
    let message = HttpMessage::post(url.to_owned(), &event);
    if message.body.len() < EVENT_BYTES_MAX {
        return message;
    }
    *details(&mut event) = Details::from([("error".to_owned(), TOO_LARGE.into())]);
    HttpMessage::post(url.to_owned(), &event)
}

fn details(pagerduty: &PagerDuty, texts: &Texts<'_>) -> Result<Details, PayloadError> {
    let usual = DETAILS.iter().map(|(name, text)| ((*name).to_owned(), Value::from(*text)));
    let mut details: Details = usual.collect();
    details.extend(pagerduty.details.clone().into_iter().flatten());
    let expanded = details.into_iter().map(|(name, value)| {
        let value = texts.expand_value(&format!("details: {name}"), &value)?;
        Ok((name, value))
    });
    expanded.collect()
}

fn summary(pagerduty: &PagerDuty, texts: &Texts<'_>) -> Result<String, PayloadError> {
    let usual = r#"{{ template "pagerduty.default.description" . }}"#;
    let summary = texts.get("description", pagerduty.description.as_ref(), usual)?;
    Ok(truncate(summary, SUMMARY_CHARS_MAX))
}

fn client_url(pagerduty: &PagerDuty, texts: &Texts<'_>) -> Result<String, PayloadError> {
    let usual = r#"{{ template "pagerduty.default.clientURL" . }}"#;
    texts.get("client_url", pagerduty.client_url.as_ref(), usual)
}

/// Refuses a key that is empty after all.
fn key(name: &str, key: String) -> Result<String, PayloadError> {
    match key.is_empty() {
        true => Err(PayloadError::Unusable(format!("{name} key cannot be empty"))),
        false => Ok(key),
    }
}

impl Event {
    fn new(
        pagerduty: &PagerDuty,
        texts: &Texts<'_>,
        event_action: &'static str,
        dedup_key: String,
    ) -> Result<Self, PayloadError> {
        let routing_key =
            texts.secret(pagerduty.routing_key.as_ref(), pagerduty.routing_key_file.as_ref())?;
        let source = pagerduty.source.as_ref().filter(|text| !text.is_empty());
        let severity = pagerduty.severity.as_ref().filter(|text| !text.is_empty());
        let payload = Payload {
            summary: summary(pagerduty, texts)?,
            source: texts.get("source", source.or(pagerduty.client.as_ref()), CLIENT)?,
            severity: texts.get("severity", severity, "error")?,
            class: texts.get("class", pagerduty.class.as_ref(), "")?,
            component: texts.get("component", pagerduty.component.as_ref(), "")?,
            group: texts.get("group", pagerduty.group.as_ref(), "")?,
            custom_details: details(pagerduty, texts)?,
        };
        Ok(Self {
            routing_key: key("routing", texts.expand("routing_key", &routing_key)?)?,
            dedup_key,
            event_action,
            payload,
            client: texts.get("client", pagerduty.client.as_ref(), CLIENT)?,
            client_url: client_url(pagerduty, texts)?,
            images: images(pagerduty, texts)?,
            links: links(pagerduty, texts)?,
        })
    }
}

/// Those that have a source.
fn images(pagerduty: &PagerDuty, texts: &Texts<'_>) -> Result<Vec<Value>, PayloadError> {
    let mut images = Vec::new();
    for image in pagerduty.images.iter().flatten() {
        let src = texts.get("images: src", image.src.as_ref(), "")?;
        let alt = texts.get("images: alt", image.alt.as_ref(), "")?;
        let href = texts.get("images: href", image.href.as_ref(), "")?;
        if !src.is_empty() {
            images.push(json!({ "src": src, "alt": alt, "href": href }));
        }
    }
    Ok(images)
}

/// Those that lead somewhere.
fn links(pagerduty: &PagerDuty, texts: &Texts<'_>) -> Result<Vec<Value>, PayloadError> {
    let mut links = Vec::new();
    for link in pagerduty.links.iter().flatten() {
        let href = texts.get("links: href", link.href.as_ref(), "")?;
        let text = texts.get("links: text", link.text.as_ref(), "")?;
        if !href.is_empty() {
            links.push(json!({ "href": href, "text": text }));
        }
    }
    Ok(links)
}

impl Event1 {
    fn new(
        pagerduty: &PagerDuty,
        texts: &Texts<'_>,
        event_type: &'static str,
        incident_key: String,
    ) -> Result<Self, PayloadError> {
        let service_key =
            texts.secret(pagerduty.service_key.as_ref(), pagerduty.service_key_file.as_ref())?;
        let (client, client_url) = match event_type {
            "trigger" => (
                texts.get("client", pagerduty.client.as_ref(), CLIENT)?,
                client_url(pagerduty, texts)?,
            ),
            _ => Default::default(),
        };
        Ok(Self {
            service_key: key("service", texts.expand("service_key", &service_key)?)?,
            incident_key,
            event_type,
            description: summary(pagerduty, texts)?,
            client,
            client_url,
            details: details(pagerduty, texts)?,
        })
    }
}
