//! `discord_configs`: channels of Discord.

use config::inline::Check;
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, SecretUrl, one_of};

/// A channel's webhook, and what its messages look like.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Discord {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub webhook_url: Option<SecretUrl>,
    pub webhook_url_file: Option<String>,
    pub content: Option<String>,
    pub title: Option<String>,
    pub message: Option<String>,
    /// No template.
    pub username: Option<String>,
    /// No template.
    pub avatar_url: Option<String>,
}

impl Check for Discord {
    fn check(&self, (): &()) -> Result<(), String> {
        one_of("webhook_url", &self.webhook_url, &self.webhook_url_file)
    }
}

impl Settings for Discord {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.webhook_url_file]
    }
}
