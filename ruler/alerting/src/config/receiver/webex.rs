//! `webex_configs`: rooms of Webex, where a bot writes.

use config::inline::Check;
use config::values::{HttpUrl, is_given};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, inherit};
use crate::config::global::Global;

/// A room. The bot's token is the `authorization` of `http_config`. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Webex {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub api_url: Option<HttpUrl>,
    pub message: Option<String>,
    pub room_id: Option<String>,
}

impl Check for Webex {
    fn check(&self, (): &()) -> Result<(), String> {
        if !is_given(self.room_id.as_ref()) {
            return Err("missing room_id on webex_config".to_owned());
        }
        let http = self.http_config.as_ref();
        match http.is_some_and(|http| http.inline.has_token()) {
            true => Ok(()),
            false => Err("missing webex_configs.http_config.authorization".to_owned()),
        }
    }
}

impl Settings for Webex {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        inherit(&mut self.api_url, global.webex_api_url.as_ref());
        Ok(())
    }
}
