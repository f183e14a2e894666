//! What a notification looks like when it leaves: the requests and mails of each service, field for field as Alertmanager
//! sends them, and what the answers mean.
//!
//! ```text
//!  Notification + Integration ─► Requests ─► HttpMessage ─► (sent) ─► HttpAnswer ─► the next one, delivered, or why not
//!                            └─► mail ─► Mail
//! ```

mod answer;
mod discord;
mod email;
mod endpoint;
mod incidentio;
mod inspection;
mod jira;
mod mattermost;
mod opsgenie;
mod pagerduty;
mod pushover;
mod requests;
mod rocketchat;
mod slack;
mod sns;
mod teams;
mod telegram;
mod text;
mod truncated;
mod victorops;
mod webex;
mod webhook;
mod wechat;

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use url::form_urlencoded::Serializer;

pub use self::answer::{FailureReason, HttpAnswer, Rejection};
pub(crate) use self::email::mail_problems;
pub use self::email::{EncodedMail, Mail, SmtpLogin, login, mail};
pub(crate) use self::inspection::templates_of;
pub use self::requests::Requests;
use self::text::Texts;
use crate::notification::Notification;
use crate::route::{group_hash, hex_digest};
use crate::template::{TemplateError, TemplateSet};

/// What messages are made with.
#[derive(Clone, Copy)]
pub struct PayloadContext<'a> {
    /// With the default texts, and those of the configuration's files.
    pub templates: &'a TemplateSet,
    /// Where users reach this cluster.
    pub external_url: &'a str,
    /// What the receiver calls the integration ([`integration_key`](crate::config::receiver::Receiver::integration_key)).
    pub integration: &'a str,
    /// What the integration has kept of its earlier messages about the group.
    pub kept: &'a BTreeMap<String, String>,
    /// What the service has given to prove oneself with ([`Requests::access_token`]). Without it, services that do so are
    /// asked.
    pub access_token: Option<&'a str>,
    /// Reads a file with a secret.
    pub read_secret: &'a (dyn Fn(&str) -> Result<String, String> + Sync),
}

/// A request to a service.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpMessage {
    /// `GET`, `POST` or `PUT`.
    pub method: &'static str,
    /// Often a secret. Empty for a service of Amazon, whose address depends on the region.
    pub url: String,
    /// Beside those of the client.
    pub headers: Vec<(&'static str, String)>,
    /// JSON, unless a header says otherwise.
    pub body: String,
}

/// Why there is no message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// A text of the configuration is no template.
    #[error("{0}")]
    Template(TemplateError),
    /// A template fails for this notification.
    #[error("{0}")]
    Expansion(TemplateError),
    /// A file with a secret cannot be read.
    #[error("{0}")]
    Secret(String),
    /// The service would not know what to do with it.
    #[error("{0}")]
    Unusable(String),
}

/// What identifies an incident at services: the hash of the group's key, equal to Alertmanager's, so that an incident
/// stays one when its alerts move here.
fn incident_key(notification: &Notification) -> String {
    group_hash(&notification.group_key)
}

/// What distinguishes a repeated message from a new one: equal for all attempts to deliver the same.
fn message_key(texts: &Texts<'_>) -> String {
    let Notification { group_key, receiver, number, .. } = texts.notification;
    hex_digest(&[group_key, receiver, texts.context.integration, &number.to_string()])
}

impl fmt::Debug for PayloadContext<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("PayloadContext");
        shown.field("integration", &self.integration).finish_non_exhaustive()
    }
}

impl HttpMessage {
    /// A JSON message with no headers of its own.
    fn post(url: String, body: &impl Serialize) -> Self {
        // Only maps with keys that are no texts could fail.
        let body = serde_json::to_string(body).expect("messages have texts as keys");
        Self { method: "POST", url, headers: vec![], body }
    }

    /// A form with these names and values.
    fn form<N: AsRef<str>>(url: String, fields: &[(N, String)]) -> Self {
        let body = Serializer::new(String::new()).extend_pairs(fields).finish();
        let headers = vec![("content-type", "application/x-www-form-urlencoded".to_owned())];
        Self { method: "POST", url, headers, body }
    }

    fn get(url: String) -> Self {
        Self { method: "GET", url, headers: vec![], body: String::new() }
    }
}

impl fmt::Debug for HttpMessage {
    /// Without what may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("HttpMessage");
        shown.field("method", &self.method).field("body", &self.body).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests;
