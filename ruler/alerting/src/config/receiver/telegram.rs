//! `telegram_configs`: chats of Telegram.

use config::inline::Check;
use config::sections::client::at_most_one;
use config::values::{HttpUrl, Period, Secret, is_given};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, has_secret, inherit_secret, not_both};
use crate::config::global::Global;

/// A chat, and the bot that writes there.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Telegram {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub api_url: Option<HttpUrl>,
    pub bot_token: Option<Secret>,
    pub bot_token_file: Option<String>,
    pub chat_id: Option<i64>,
    pub chat_id_file: Option<String>,
    pub message_thread_id: Option<i64>,
    /// A template.
    pub message: Option<String>,
    pub disable_notifications: Option<bool>,
    /// `HTML` unless given.
    pub parse_mode: Option<ParseMode>,
    #[serde(default, deserialize_with = "super::values::go_duration")]
    pub timeout: Option<Period>,
}

/// How Telegram reads a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
pub enum ParseMode {
    /// As it is.
    #[serde(rename = "")]
    Plain,
    /// The old dialect.
    Markdown,
    /// The present one.
    MarkdownV2,
    /// With a few tags.
    #[serde(rename = "HTML")]
    Html,
}

impl Check for Telegram {
    fn check(&self, (): &()) -> Result<(), String> {
        not_both("bot_token", &self.bot_token, &self.bot_token_file)?;
        let chat = [self.chat_id.is_some_and(|id| id != 0), is_given(self.chat_id_file.as_ref())];
        if chat == [false; 2] {
            return Err("missing chat_id or chat_id_file on telegram_config".to_owned());
        }
        at_most_one("chat_id & chat_id_file", &chat)
    }
}

impl Settings for Telegram {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.bot_token_file, &mut self.chat_id_file]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        if self.api_url.is_none() {
            self.api_url.clone_from(&global.telegram_api_url);
        }
        inherit_secret(
            (&mut self.bot_token, &mut self.bot_token_file),
            (global.telegram_bot_token.as_ref(), global.telegram_bot_token_file.as_ref()),
        );
        match has_secret(&self.bot_token, &self.bot_token_file) {
            true => Ok(()),
            false => Err("missing bot_token or bot_token_file on telegram_config".to_owned()),
        }
    }
}
