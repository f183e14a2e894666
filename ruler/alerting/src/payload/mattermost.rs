//! Messages to channels of Mattermost, with attachments as Slack has them.

use config::inline::Checked;
use serde::Serialize;
use serde_json::{Value, json};

use super::text::{Texts, truncate};
use super::{HttpMessage, PayloadError};
use crate::config::receiver::mattermost::{
    Mattermost, MattermostAttachment, MattermostField, MattermostPriority,
};

/// Mattermost's limit.
const TEXT_CHARS_MAX: usize = 16_383;

const URGENT: &str = "urgent";
const IMPORTANT: &str = "important";
const STANDARD: &str = "standard";

#[derive(Serialize)]
struct Body {
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    channel: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    username: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    icon_url: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    icon_emoji: String,
    attachments: Vec<Attachment>,
    #[serde(skip_serializing_if = "String::is_empty")]
    r#type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    props: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<Priority>,
}

#[derive(Serialize)]
struct Attachment {
    #[serde(skip_serializing_if = "String::is_empty")]
    fallback: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    color: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pretext: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    author_name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    author_link: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    author_icon: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    title: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    title_link: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fields: Vec<Value>,
    #[serde(skip_serializing_if = "String::is_empty")]
    thumb_url: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    footer: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    footer_icon: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    image_url: String,
}

#[derive(Serialize)]
struct Priority {
    priority: &'static str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    requested_ack: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    persistent_notifications: bool,
}

pub(super) fn messages(
    mattermost: &Mattermost,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let get = |key, own: &Option<String>, usual| texts.get(key, own.as_ref(), usual);
    let others = mattermost.attachments.as_deref().unwrap_or_default();
    let (text, attachments) = if others.is_empty() {
        let own = with_defaults(mattermost.own_attachment());
        (String::new(), vec![Attachment::new(&own, texts)?])
    } else {
        let text = get("text", &mattermost.text, r#"{{ template "mattermost.default.text" . }}"#)?;
        let others = others.iter().map(|attachment| Attachment::new(attachment, texts));
        (truncate(text, TEXT_CHARS_MAX), others.collect::<Result<_, _>>()?)
    };
    let card = mattermost.props.as_ref().and_then(|props| props.card.as_ref());
    let card = card.filter(|card| !card.is_empty());
    let username = r#"{{ template "mattermost.default.username" . }}"#;
    let body = Body {
        text,
        channel: get("channel", &mattermost.channel, "")?,
        username: get("username", &mattermost.username, username)?,
        icon_url: get("icon_url", &mattermost.icon_url, "")?,
        icon_emoji: get("icon_emoji", &mattermost.icon_emoji, "")?,
        attachments,
        r#type: get("type", &mattermost.r#type, "")?,
        props: card
            .map(|card| {
                Ok::<_, PayloadError>(json!({ "card": texts.expand("props: card", card)? }))
            })
            .transpose()?,
        priority: match &mattermost.priority {
            Some(priority) => Priority::new(priority, texts)?,
            None => None,
        },
    };
    let url =
        texts.secret_url(mattermost.webhook_url.as_ref(), mattermost.webhook_url_file.as_ref())?;
    Ok(vec![HttpMessage::post(url, &body)])
}

/// The attachment that a message has if its configuration names none.
fn with_defaults(attachment: MattermostAttachment) -> MattermostAttachment {
    let usual = |own: Option<String>, name: &str| {
        own.or_else(|| Some(format!(r#"{{{{ template "mattermost.default.{name}" . }}}}"#)))
    };
    MattermostAttachment {
        fallback: usual(attachment.fallback, "fallback"),
        color: usual(attachment.color, "color"),
        text: usual(attachment.text, "text"),
        title: usual(attachment.title, "title"),
        title_link: usual(attachment.title_link, "titlelink"),
        ..attachment
    }
}

impl Attachment {
    fn new(settings: &MattermostAttachment, texts: &Texts<'_>) -> Result<Self, PayloadError> {
        let get =
            |key, own: &Option<String>| texts.get(&format!("attachments: {key}"), own.as_ref(), "");
        let fields = settings.fields.iter().flatten().map(|Checked(field)| {
            let MattermostField { title, value, short } = field;
            let mut field = json!({
                "title": get("fields: title", title)?,
                "value": get("fields: value", value)?,
            });
            if let Some(is_short) = short {
                field["short"] = (*is_short).into();
            }
            Ok::<_, PayloadError>(field)
        });
        Ok(Self {
            fallback: get("fallback", &settings.fallback)?,
            color: get("color", &settings.color)?,
            pretext: get("pretext", &settings.pretext)?,
            text: get("text", &settings.text)?,
            author_name: get("author_name", &settings.author_name)?,
            author_link: get("author_link", &settings.author_link)?,
            author_icon: get("author_icon", &settings.author_icon)?,
            title: get("title", &settings.title)?,
            title_link: get("title_link", &settings.title_link)?,
            fields: fields.collect::<Result<_, _>>()?,
            thumb_url: get("thumb_url", &settings.thumb_url)?,
            footer: get("footer", &settings.footer)?,
            footer_icon: get("footer_icon", &settings.footer_icon)?,
            image_url: get("image_url", &settings.image_url)?,
        })
    }
}

impl Priority {
    /// What Mattermost knows no priority for is `standard`, and asks for nothing.
    fn new(settings: &MattermostPriority, texts: &Texts<'_>) -> Result<Option<Self>, PayloadError> {
        let Some(priority) = settings.priority.as_ref().filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let priority = texts.expand("priority", priority)?.to_lowercase();
        let known = [URGENT, IMPORTANT].into_iter().find(|known| *known == priority);
        let priority = known.unwrap_or(STANDARD);
        Ok(Some(Self {
            priority,
            requested_ack: settings.requested_ack == Some(true) && priority != STANDARD,
            persistent_notifications: settings.persistent_notifications == Some(true)
                && priority == URGENT,
        }))
    }
}
