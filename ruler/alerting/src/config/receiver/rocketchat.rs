//! `rocketchat_configs`: channels of Rocket.Chat, where a user of one's own writes.

use config::inline::Check;
use config::values::{HttpUrl, Secret};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Settings;
use super::slack::SlackField;
use super::values::{HttpConfig, has_secret, inherit, inherit_secret, not_both};
use crate::config::global::Global;

/// A channel, and what its messages look like. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RocketChat {
    /// False unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub api_url: Option<HttpUrl>,
    pub token_id: Option<Secret>,
    pub token_id_file: Option<String>,
    pub token: Option<Secret>,
    pub token_file: Option<String>,
    pub channel: Option<String>,
    pub color: Option<String>,
    pub title: Option<String>,
    pub title_link: Option<String>,
    pub text: Option<String>,
    pub fields: Option<Vec<SlackField>>,
    /// Whether fields are short that do not say it themselves.
    pub short_fields: Option<bool>,
    pub emoji: Option<String>,
    pub icon_url: Option<String>,
    pub image_url: Option<String>,
    pub thumb_url: Option<String>,
    /// Without effect, as in Alertmanager.
    pub link_names: Option<bool>,
    pub actions: Option<Vec<RocketChatAction>>,
}

/// A button. Of its settings, Alertmanager sends `text`, `url` and `msg`; the others are accepted without effect.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RocketChatAction {
    pub text: Option<String>,
    pub url: Option<String>,
    pub msg: Option<String>,
    pub r#type: Option<Value>,
    pub imageurl: Option<Value>,
    pub iswebview: Option<Value>,
    pub webviewheightratio: Option<Value>,
    pub msginchatwindow: Option<Value>,
    pub msgprocessingtype: Option<Value>,
}

impl Check for RocketChat {
    fn check(&self, (): &()) -> Result<(), String> {
        not_both("token", &self.token, &self.token_file)?;
        not_both("token_id", &self.token_id, &self.token_id_file)
    }
}

impl Settings for RocketChat {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.token_id_file, &mut self.token_file]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        inherit(&mut self.api_url, global.rocketchat_api_url.as_ref());
        inherit_secret(
            (&mut self.token_id, &mut self.token_id_file),
            (global.rocketchat_token_id.as_ref(), global.rocketchat_token_id_file.as_ref()),
        );
        inherit_secret(
            (&mut self.token, &mut self.token_file),
            (global.rocketchat_token.as_ref(), global.rocketchat_token_file.as_ref()),
        );
        let id = has_secret(&self.token_id, &self.token_id_file);
        let token = has_secret(&self.token, &self.token_file);
        let missing = match (id, token) {
            (false, _) => "TokenID",
            (_, false) => "Token",
            _ => return Ok(()),
        };
        Err(format!("no global Rocketchat {missing} set either inline or in a file"))
    }
}
