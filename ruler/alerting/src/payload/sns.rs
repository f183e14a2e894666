//! Messages that Amazon's Simple Notification Service publishes. Whoever sends them signs them.

use std::collections::BTreeMap;

use config::aws_error::AwsError;
use config::values::{Text, is_given};

use super::answer::shown;
use super::text::{Texts, begin};
use super::{HttpMessage, PayloadError, incident_key, message_key};
use crate::config::receiver::sns::Sns;

/// The version of the API.
const VERSION: &str = "2010-03-31";

/// Amazon's limits: of messages, of those to phones, and of subjects.
const MESSAGE_BYTES_MAX: usize = 256 << 10;
const PHONE_MESSAGE_BYTES_MAX: usize = 1_600;
const SUBJECT_CHARS_MAX: usize = 99;

/// Topics whose messages keep their order have names that end in this.
const ORDERED: &str = ".fifo";

pub(super) fn messages(sns: &Sns, texts: &Texts<'_>) -> Result<Vec<HttpMessage>, PayloadError> {
    let get = |key, own: &Option<String>, usual| texts.get(key, own.as_ref(), usual);
    let topic = get("topic_arn", &sns.topic_arn, "")?;
    let is_ordered = topic.ends_with(ORDERED);
    let message = get("message", &sns.message, r#"{{ template "sns.default.message" . }}"#)?;
    let bytes_max = match is_given(sns.phone_number.as_ref()) {
        true => PHONE_MESSAGE_BYTES_MAX,
        false => MESSAGE_BYTES_MAX,
    };
    let cut = begin(&message, bytes_max);
    let subject = get("subject", &sns.subject, r#"{{ template "sns.default.subject" . }}"#)?;
    let mut form = vec![
        ("Action".to_owned(), "Publish".to_owned()),
        ("Version".to_owned(), VERSION.to_owned()),
        ("TopicArn".to_owned(), topic),
        ("PhoneNumber".to_owned(), get("phone_number", &sns.phone_number, "")?),
        ("TargetArn".to_owned(), get("target_arn", &sns.target_arn, "")?),
        ("Subject".to_owned(), on_one_line(&subject)),
        ("Message".to_owned(), cut.to_owned()),
    ];
    if is_ordered {
        // With the group's key for both, as in Alertmanager, Amazon would drop what follows within five minutes.
        form.push(("MessageGroupId".to_owned(), incident_key(texts.notification)));
        form.push(("MessageDeduplicationId".to_owned(), message_key(texts)));
    }
    form.retain(|(_, value)| !value.is_empty());

    let mut attributes = BTreeMap::new();
    for (name, Text(value)) in sns.attributes.iter().flatten() {
        attributes.insert(texts.expand("attributes", name)?, texts.expand("attributes", value)?);
    }
    if cut.len() < message.len() {
        attributes.insert("truncated".to_owned(), "true".to_owned());
    }
    for (number, (name, value)) in (1..).zip(attributes) {
        let entry = format!("MessageAttributes.entry.{number}");
        form.push((format!("{entry}.Name"), name));
        form.push((format!("{entry}.Value.DataType"), "String".to_owned()));
        form.push((format!("{entry}.Value.StringValue"), value));
    }
    let url = get("api_url", &sns.api_url, "")?;
    let has_scheme = url.is_empty() || url.contains("://");
    let url = if has_scheme { url } else { format!("https://{url}") };
    Ok(vec![HttpMessage::form(url, &form)])
}

/// Amazon takes no other subjects.
fn on_one_line(subject: &str) -> String {
    let subject = subject.chars().map(|c| if c.is_control() { ' ' } else { c });
    subject.take(SUBJECT_CHARS_MAX).collect()
}

/// Whether Amazon only wants to hear of it later.
pub(super) fn is_throttled(body: &str) -> bool {
    AwsError::read(body).is_some_and(|error| error.code.starts_with("Throttl"))
}

/// What is wrong with a message.
pub(super) fn details(body: &str) -> String {
    AwsError::read(body).map_or_else(|| shown(body), |error| shown(&error.to_string()))
}
