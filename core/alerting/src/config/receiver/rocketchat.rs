//! `rocketchat_configs`: channels of Rocket.Chat, where a user of one's own writes.

use config::inline::Check;
use config::sections::client::at_most_one;
use config::values::{HttpUrl, Secret, is_given};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Settings;
use super::values::{HttpConfig, inherit, inherit_secret};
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
    pub fields: Option<Vec<RocketChatField>>,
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

/// A line in a table below the text.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RocketChatField {
    pub title: Option<String>,
    pub value: Option<String>,
    pub short: Option<bool>,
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
        let token = [is_given(self.token.as_ref()), is_given(self.token_file.as_ref())];
        at_most_one("token & token_file", &token)?;
        let id = [is_given(self.token_id.as_ref()), is_given(self.token_id_file.as_ref())];
        at_most_one("token_id & token_id_file", &id)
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
        let id = is_given(self.token_id.as_ref()) || is_given(self.token_id_file.as_ref());
        let token = is_given(self.token.as_ref()) || is_given(self.token_file.as_ref());
        let missing = match (id, token) {
            (false, _) => "TokenID",
            (_, false) => "Token",
            _ => return Ok(()),
        };
        Err(format!("no global Rocketchat {missing} set either inline or in a file"))
    }
}
