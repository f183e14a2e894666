//! Messages to channels of Rocket.Chat: one with an attachment.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::answer::{FailureReason, shown};
use super::endpoint::endpoint;
use super::text::{Texts, truncate};
use super::{HttpMessage, PayloadError, Rejection};
use crate::config::receiver::rocketchat::{RocketChat, RocketChatAction};
use crate::config::receiver::slack::SlackField;

/// Where messages go, unless the configuration says otherwise.
const API_URL: &str = "https://open.rocket.chat/";

/// The limit of titles.
const TITLE_CHARS_MAX: usize = 1_024;

const COLOR: &str = r#"{{ if eq .Status "firing" }}red{{ else }}green{{ end }}"#;

#[derive(Serialize)]
struct Body {
    #[serde(skip_serializing_if = "String::is_empty")]
    channel: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    emoji: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    avatar: String,
    attachments: [Attachment; 1],
}

#[derive(Serialize)]
struct Attachment {
    #[serde(skip_serializing_if = "String::is_empty")]
    title: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    title_link: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    image_url: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    thumb_url: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    color: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fields: Vec<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    actions: Vec<Action>,
}

#[derive(Serialize)]
struct Action {
    r#type: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    url: String,
    is_webview: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    msg: String,
    msg_in_chat_window: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    success: bool,
    error: String,
}

pub(super) fn messages(
    rocketchat: &RocketChat,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let body = Body {
        channel: texts.get("channel", rocketchat.channel.as_ref(), "")?,
        emoji: usual(texts, "emoji", rocketchat.emoji.as_ref())?,
        avatar: usual(texts, "icon_url", rocketchat.icon_url.as_ref())?,
        attachments: [Attachment::new(rocketchat, texts)?],
    };
    let url = rocketchat.api_url.as_ref().map_or(API_URL, AsRef::as_ref);
    let mut message = HttpMessage::post(endpoint(url, "api/v1/chat.postMessage", ""), &body);
    let token = texts.secret(rocketchat.token.as_ref(), rocketchat.token_file.as_ref())?;
    let id = texts.secret(rocketchat.token_id.as_ref(), rocketchat.token_id_file.as_ref())?;
    message.headers.extend([("x-auth-token", token), ("x-user-id", id)]);
    Ok(vec![message])
}

/// Expands a setting, or the default text with its name: `rocketchat.default.titlelink` for `title_link`.
fn usual(texts: &Texts<'_>, key: &str, own: Option<&String>) -> Result<String, PayloadError> {
    let name = key.replace('_', "");
    texts.get(key, own, &format!(r#"{{{{ template "rocketchat.default.{name}" . }}}}"#))
}

/// Some failures are answered with a success, and explained in the body.
pub(super) fn judge(body: &str) -> Result<(), Rejection> {
    let refused = |text| Rejection { text, is_retryable: false, reason: FailureReason::Client };
    match config::json::read(body.as_bytes()) {
        Ok(Answer { success: true, .. }) => Ok(()),
        Ok(Answer { error, .. }) => {
            Err(refused(format!("error response from Rocketchat: {}", shown(&error))))
        }
        Err(error) => {
            let text = format!("could not unmarshal JSON response {:?}: {error}", shown(body));
            Err(Rejection { is_retryable: true, ..refused(text) })
        }
    }
}

impl Attachment {
    fn new(rocketchat: &RocketChat, texts: &Texts<'_>) -> Result<Self, PayloadError> {
        let get = |key, own: &Option<String>| texts.get(key, own.as_ref(), "");
        let fields = rocketchat.fields.iter().flatten().map(|field| {
            let SlackField { title, value, short } = field;
            Ok::<_, PayloadError>(json!({
                "short": short.or(rocketchat.short_fields).unwrap_or(false),
                "title": get("fields: title", title)?,
                "value": get("fields: value", value)?,
            }))
        });
        let actions = rocketchat.actions.iter().flatten().map(|action| {
            let RocketChatAction { text, url, msg, .. } = action;
            Ok::<_, PayloadError>(Action {
                r#type: "button",
                text: get("actions: text", text)?,
                url: get("actions: url", url)?,
                is_webview: false,
                msg: get("actions: msg", msg)?,
                msg_in_chat_window: false,
            })
        });
        let title = usual(texts, "title", rocketchat.title.as_ref())?;
        Ok(Self {
            title: truncate(title, TITLE_CHARS_MAX),
            title_link: usual(texts, "title_link", rocketchat.title_link.as_ref())?,
            text: usual(texts, "text", rocketchat.text.as_ref())?,
            image_url: get("image_url", &rocketchat.image_url)?,
            thumb_url: get("thumb_url", &rocketchat.thumb_url)?,
            color: texts.get("color", rocketchat.color.as_ref(), COLOR)?,
            fields: fields.collect::<Result<_, _>>()?,
            actions: actions.collect::<Result<_, _>>()?,
        })
    }
}
