//! Messages of a bot in a chat of Telegram.

use serde::Serialize;

use super::text::{Texts, truncate};
use super::{HttpMessage, PayloadError};
use crate::config::receiver::telegram::{ParseMode, Telegram};

/// Where bots send messages, unless the configuration says otherwise.
const API_URL: &str = "https://api.telegram.org";

/// Telegram's limit.
const CHARS_MAX: usize = 4_096;

/// Instead of HTML that is too long: cut in a tag, Telegram would refuse it.
const TOO_LONG: &str = r#"{{ template "__subject" . }}

This message was too long for Telegram. All alerts: {{ template "__alertmanagerURL" . }}"#;

/// All values are texts, which Telegram reads as well.
#[derive(Serialize)]
struct Body {
    chat_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    disable_notification: Option<&'static str>,
    disable_web_page_preview: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_thread_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parse_mode: Option<ParseMode>,
    text: String,
}

pub(super) fn messages(
    telegram: &Telegram,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let chat_id = telegram.chat_id.filter(|id| *id != 0).map(|id| id.to_string());
    let chat_id = texts.secret(chat_id.as_ref(), telegram.chat_id_file.as_ref())?;
    if chat_id.parse::<i64>().is_err() {
        return Err(PayloadError::Unusable(
            "chat_id_file does not contain a numeric chat ID".to_owned(),
        ));
    }
    let parse_mode = telegram.parse_mode.unwrap_or(ParseMode::Html);
    let body = Body {
        chat_id,
        disable_notification: (telegram.disable_notifications == Some(true)).then_some("true"),
        disable_web_page_preview: "true",
        message_thread_id: telegram
            .message_thread_id
            .filter(|id| *id != 0)
            .map(|id| id.to_string()),
        parse_mode: Some(parse_mode).filter(|mode| *mode != ParseMode::Plain),
        text: text(telegram, texts, parse_mode)?,
    };
    let token = texts.secret(telegram.bot_token.as_ref(), telegram.bot_token_file.as_ref())?;
    let url = telegram.api_url.as_ref().map_or(API_URL, AsRef::as_ref).trim_end_matches('/');
    Ok(vec![HttpMessage::post(format!("{url}/bot{token}/sendMessage"), &body)])
}

fn text(
    telegram: &Telegram,
    texts: &Texts<'_>,
    parse_mode: ParseMode,
) -> Result<String, PayloadError> {
    let usual = r#"{{ template "telegram.default.message" . }}"#;
    let template = telegram.message.as_deref().unwrap_or(usual);
    if parse_mode != ParseMode::Html {
        return Ok(truncate(texts.expand("message", template)?, CHARS_MAX));
    }
    let text = texts.expand_html("message", template)?;
    match text.chars().count() > CHARS_MAX {
        // The subject has the alerts' labels, so it may be long as well.
        true => Ok(truncate(texts.expand_html("message", TOO_LONG)?, CHARS_MAX)),
        false => Ok(text),
    }
}
