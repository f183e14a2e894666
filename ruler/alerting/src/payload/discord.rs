//! Messages to channels of Discord: one with an embed.

use serde::Serialize;

use super::text::{Texts, is_firing, truncate};
use super::{HttpMessage, PayloadError};
use crate::config::receiver::discord::Discord;

/// Discord's limits, in characters.
const CONTENT_CHARS_MAX: usize = 2_000;
const TITLE_CHARS_MAX: usize = 256;
const DESCRIPTION_CHARS_MAX: usize = 4_096;

const RED: u32 = 0x99_2d_22;
const GREEN: u32 = 0x2e_cc_71;

#[derive(Serialize)]
struct Body<'a> {
    content: String,
    embeds: [Embed; 1],
    #[serde(skip_serializing_if = "str::is_empty")]
    username: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    avatar_url: &'a str,
}

#[derive(Serialize)]
struct Embed {
    title: String,
    description: String,
    color: u32,
}

pub(super) fn messages(
    discord: &Discord,
    texts: &Texts<'_>,
) -> Result<Vec<HttpMessage>, PayloadError> {
    let get = |key, own: &Option<String>, usual, chars_max| {
        Ok::<_, PayloadError>(truncate(texts.get(key, own.as_ref(), usual)?, chars_max))
    };
    let (title, message) = (
        r#"{{ template "discord.default.title" . }}"#,
        r#"{{ template "discord.default.message" . }}"#,
    );
    let embed = Embed {
        title: get("title", &discord.title, title, TITLE_CHARS_MAX)?,
        description: get("message", &discord.message, message, DESCRIPTION_CHARS_MAX)?,
        color: if is_firing(texts.notification) { RED } else { GREEN },
    };
    let body = Body {
        content: get("content", &discord.content, "", CONTENT_CHARS_MAX)?,
        embeds: [embed],
        username: discord.username.as_deref().unwrap_or_default(),
        avatar_url: discord.avatar_url.as_deref().unwrap_or_default(),
    };
    let url = texts.secret_url(discord.webhook_url.as_ref(), discord.webhook_url_file.as_ref())?;
    Ok(vec![HttpMessage::post(url, &body)])
}
