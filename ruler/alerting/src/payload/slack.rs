//! Messages to channels of Slack: one with an attachment, or a change of the one that the channel has.

use std::collections::BTreeMap;

use config::inline::Checked;
use serde::Serialize;

use super::text::{Texts, truncate};
use super::{HttpMessage, PayloadError};
use crate::config::receiver::slack::{Slack, SlackAction, SlackConfirmation, SlackField};

/// Under which names a channel and the time of its message are kept. Together they identify the message.
const CHANNEL: &str = "channel";
const TIMESTAMP: &str = "ts";

/// Slack's limit for titles.
const TITLE_CHARS_MAX: usize = 1_024;

/// What Slack formats unless the configuration says otherwise.
const FORMATTED: [&str; 3] = ["fallback", "pretext", "text"];

#[derive(Serialize)]
struct Body {
    #[serde(skip_serializing_if = "String::is_empty")]
    channel: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    username: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    icon_emoji: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    icon_url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    link_names: Option<bool>,
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
    attachments: [Attachment; 1],
}

#[derive(Serialize)]
struct Attachment {
    #[serde(skip_serializing_if = "String::is_empty")]
    title: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    title_link: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pretext: String,
    text: String,
    fallback: String,
    callback_id: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fields: Vec<Field>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    actions: Vec<BTreeMap<&'static str, ActionValue>>,
    #[serde(skip_serializing_if = "String::is_empty")]
    image_url: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    thumb_url: String,
    footer: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    color: String,
    mrkdwn_in: Vec<String>,
}

#[derive(Serialize)]
struct Field {
    title: String,
    value: String,
    short: bool,
}

#[derive(Serialize)]
#[serde(untagged)]
enum ActionValue {
    Text(String),
    Confirmation(BTreeMap<&'static str, Self>),
}

pub(super) fn messages(slack: &Slack, texts: &Texts<'_>) -> Result<Vec<HttpMessage>, PayloadError> {
    let mut url = texts.secret_url(slack.api_url.as_ref(), slack.api_url_file.as_ref())?;
    let mut body = Body {
        channel: texts.get("channel", slack.channel.as_ref(), "")?,
        ts: None,
        username: usual(texts, "username", slack.username.as_ref())?,
        icon_emoji: usual(texts, "icon_emoji", slack.icon_emoji.as_ref())?,
        icon_url: usual(texts, "icon_url", slack.icon_url.as_ref())?,
        link_names: slack.link_names.filter(|is_linked| *is_linked),
        text: texts.get("message_text", slack.message_text.as_ref(), "")?,
        attachments: [Attachment::new(slack, texts)?],
    };
    let earlier = texts.context.kept.get(CHANNEL).zip(texts.context.kept.get(TIMESTAMP));
    if slack.update_message == Some(true)
        && let Some((channel, ts)) = earlier
        && let Some(update_url) = Slack::update_url(&url)
    {
        (url, body.channel, body.ts) = (update_url, channel.clone(), Some(ts.clone()));
    }
    Ok(vec![HttpMessage::post(url, &body)])
}

/// What a later message about the same group needs of the answer.
pub(super) fn kept(channel: String, ts: String) -> BTreeMap<String, String> {
    BTreeMap::from([(CHANNEL.to_owned(), channel), (TIMESTAMP.to_owned(), ts)])
}

/// Expands a setting, or the default text with its name: `slack.default.titlelink` for `title_link`.
fn usual(texts: &Texts<'_>, key: &str, own: Option<&String>) -> Result<String, PayloadError> {
    let name = key.replace('_', "");
    texts.get(key, own, &format!(r#"{{{{ template "slack.default.{name}" . }}}}"#))
}

impl Attachment {
    fn new(slack: &Slack, texts: &Texts<'_>) -> Result<Self, PayloadError> {
        let fields = slack.fields.iter().flatten();
        let actions = slack.actions.iter().flatten();
        let formatted = slack.mrkdwn_in.clone().filter(|names| !names.is_empty());
        Ok(Self {
            title: truncate(usual(texts, "title", slack.title.as_ref())?, TITLE_CHARS_MAX),
            title_link: usual(texts, "title_link", slack.title_link.as_ref())?,
            pretext: usual(texts, "pretext", slack.pretext.as_ref())?,
            text: usual(texts, "text", slack.text.as_ref())?,
            fallback: usual(texts, "fallback", slack.fallback.as_ref())?,
            callback_id: usual(texts, "callback_id", slack.callback_id.as_ref())?,
            fields: fields
                .map(|Checked(field)| Field::new(field, slack.short_fields, texts))
                .collect::<Result<_, _>>()?,
            actions: actions
                .map(|Checked(action)| expand_action(action, texts))
                .collect::<Result<_, _>>()?,
            image_url: texts.get("image_url", slack.image_url.as_ref(), "")?,
            thumb_url: texts.get("thumb_url", slack.thumb_url.as_ref(), "")?,
            footer: usual(texts, "footer", slack.footer.as_ref())?,
            color: usual(texts, "color", slack.color.as_ref())?,
            mrkdwn_in: formatted.unwrap_or_else(|| FORMATTED.map(str::to_owned).to_vec()),
        })
    }
}

impl Field {
    fn new(
        field: &SlackField,
        are_short: Option<bool>,
        texts: &Texts<'_>,
    ) -> Result<Self, PayloadError> {
        Ok(Self {
            title: texts.get("fields: title", field.title.as_ref(), "")?,
            value: texts.get("fields: value", field.value.as_ref(), "")?,
            short: field.short.or(are_short).unwrap_or(false),
        })
    }
}

/// A button that opens a URL has nothing to send to Slack, and nothing to confirm.
fn expand_action(
    action: &SlackAction,
    texts: &Texts<'_>,
) -> Result<BTreeMap<&'static str, ActionValue>, PayloadError> {
    let SlackAction { r#type, text, url, style, name, value, confirm } = action;
    let opens_url = url.as_ref().is_some_and(|url| !url.is_empty());
    let sent = if opens_url { [&None, &None] } else { [name, value] };
    let settings = [
        ("type", r#type),
        ("text", text),
        ("url", url),
        ("style", style),
        ("name", sent[0]),
        ("value", sent[1]),
    ];
    let mut expanded = expand_all("actions", &settings, texts)?;
    if let Some(Checked(confirm)) = confirm.as_ref().filter(|_| !opens_url) {
        let SlackConfirmation { text, title, ok_text, dismiss_text } = confirm;
        let settings = [
            ("text", text),
            ("title", title),
            ("ok_text", ok_text),
            ("dismiss_text", dismiss_text),
        ];
        let confirm = expand_all("actions: confirm", &settings, texts)?;
        expanded.insert("confirm", ActionValue::Confirmation(confirm));
    }
    Ok(expanded)
}

/// The settings that come to something.
fn expand_all(
    place: &str,
    settings: &[(&'static str, &Option<String>)],
    texts: &Texts<'_>,
) -> Result<BTreeMap<&'static str, ActionValue>, PayloadError> {
    let mut expanded = BTreeMap::new();
    for (key, text) in settings {
        let text = texts.get(&format!("{place}: {key}"), text.as_ref(), "")?;
        if !text.is_empty() {
            expanded.insert(*key, ActionValue::Text(text));
        }
    }
    Ok(expanded)
}
