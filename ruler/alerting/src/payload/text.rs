//! The texts of one message: templates that are expanded, secrets, and the lengths that services allow.

use serde_json::{Map, Value};

use super::{PayloadContext, PayloadError};
use crate::notification::Notification;
use crate::template::NotificationScope;

/// What stands where a text has been cut.
const ELLIPSIS: char = '…';

/// Expands templates for one notification.
pub(super) struct Texts<'a> {
    pub(super) notification: &'a Notification,
    pub(super) context: &'a PayloadContext<'a>,
    data: NotificationScope,
}

impl<'a> Texts<'a> {
    pub(super) fn new(notification: &'a Notification, context: &'a PayloadContext<'a>) -> Self {
        let data = NotificationScope::new(notification, context.external_url);
        Self { notification, context, data }
    }

    /// Expands the value of a setting. `key` names it in errors.
    pub(super) fn expand(&self, key: &str, text: &str) -> Result<String, PayloadError> {
        if !text.contains("{{") {
            return Ok(text.to_owned());
        }
        let template = self.context.templates.parse(key, text).map_err(PayloadError::Template)?;
        template.expand(&self.data).map_err(PayloadError::Expansion)
    }

    /// The same for HTML.
    pub(super) fn expand_html(&self, key: &str, text: &str) -> Result<String, PayloadError> {
        let template = self.context.templates.parse_html(key, text);
        template
            .map_err(PayloadError::Template)?
            .expand(&self.data)
            .map_err(PayloadError::Expansion)
    }

    /// Expands a setting, or the usual text if it is not given.
    pub(super) fn get(
        &self,
        key: &str,
        own: Option<&String>,
        usual: &str,
    ) -> Result<String, PayloadError> {
        self.expand(key, own.map_or(usual, String::as_str))
    }

    /// A URL that is a secret. An empty file would otherwise cause an error about the URL's scheme.
    pub(super) fn secret_url(
        &self,
        own: Option<&impl AsRef<str>>,
        file: Option<&String>,
    ) -> Result<String, PayloadError> {
        let url = self.secret(own, file)?;
        match file.filter(|path| url.is_empty() && !path.is_empty()) {
            Some(path) => {
                Err(PayloadError::Secret(format!("{path} is empty; it must contain a URL")))
            }
            None => Ok(url),
        }
    }

    /// A secret, or what is in its file.
    pub(super) fn secret(
        &self,
        own: Option<&impl AsRef<str>>,
        file: Option<&String>,
    ) -> Result<String, PayloadError> {
        read_secret(self.context, own, file)
    }

    /// Expands all texts in a value. What comes of one may be a number, a list or a mapping in YAML, and then is one. What
    /// stands in these is not expanded again: it may come from anybody's labels.
    pub(super) fn expand_value(&self, key: &str, value: &Value) -> Result<Value, PayloadError> {
        Ok(match value {
            Value::String(text) => read_value(self.expand(key, text)?),
            Value::Array(items) => {
                let items = items.iter().map(|item| self.expand_value(key, item));
                Value::Array(items.collect::<Result<_, _>>()?)
            }
            Value::Object(fields) => {
                let mut expanded = Map::new();
                for (name, value) in fields {
                    expanded.insert(self.expand(key, name)?, self.expand_value(key, value)?);
                }
                Value::Object(expanded)
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        })
    }
}

/// A secret, or what is in its file; empty if there is neither.
pub(super) fn read_secret(
    context: &PayloadContext<'_>,
    own: Option<&impl AsRef<str>>,
    file: Option<&String>,
) -> Result<String, PayloadError> {
    let own = own.map_or("", AsRef::as_ref);
    match file.filter(|path| own.is_empty() && !path.is_empty()) {
        None => Ok(own.to_owned()),
        Some(path) => {
            let text = (context.read_secret)(path).map_err(PayloadError::Secret)?;
            Ok(text.trim().to_owned())
        }
    }
}

/// What a text means in YAML, unless that is a text.
fn read_value(text: String) -> Value {
    // Most of what is no text is JSON, which is read faster.
    let value = serde_json::from_str(&text).ok().or_else(|| config::yaml::output_value(&text));
    match value {
        Some(Value::String(_)) | None => Value::String(text),
        Some(value) => value,
    }
}

/// Cuts what is longer than a service allows.
pub(super) fn truncate(text: String, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        None => text,
        Some(_) => text.chars().take(chars_max - 1).chain([ELLIPSIS]).collect(),
    }
}

/// The same for services that count bytes.
pub(super) fn truncate_bytes(text: String, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text;
    }
    let kept = begin(&text, bytes_max - ELLIPSIS.len_utf8());
    format!("{kept}{ELLIPSIS}")
}

/// As much of a text as fits, in whole characters.
pub(super) fn begin(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// Whether anything still fires.
pub(super) fn is_firing(notification: &Notification) -> bool {
    notification.alerts.iter().any(|alert| !alert.is_resolved_at(notification.at_ms))
}
