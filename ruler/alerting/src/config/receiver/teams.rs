//! `msteams_configs` and `msteamsv2_configs`: channels of Microsoft Teams, by the old connectors and by workflows.

use config::inline::Check;
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, SecretUrl, one_of};
use crate::config::global::Global;

/// A channel with an old connector. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Teams {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub webhook_url: Option<SecretUrl>,
    pub webhook_url_file: Option<String>,
    pub title: Option<String>,
    pub summary: Option<String>,
    pub text: Option<String>,
}

/// A channel with a workflow. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct TeamsV2 {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub webhook_url: Option<SecretUrl>,
    pub webhook_url_file: Option<String>,
    pub title: Option<String>,
    pub text: Option<String>,
}

impl Check for Teams {
    fn check(&self, (): &()) -> Result<(), String> {
        one_of("webhook_url", &self.webhook_url, &self.webhook_url_file)
    }
}

impl Settings for Teams {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.webhook_url_file]
    }
}

impl Check for TeamsV2 {
    fn check(&self, (): &()) -> Result<(), String> {
        one_of("webhook_url", &self.webhook_url, &self.webhook_url_file)
    }
}

impl Settings for TeamsV2 {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.webhook_url_file]
    }

    /// In Alertmanager, only this integration merges the global `proxy_url` into an `http_config` of its own.
    fn complete(&mut self, global: &Global) -> Result<(), String> {
        if let (Some(own), Some(global)) = (&mut self.http_config, &global.http_config)
            && own.inline.proxy_url.is_none()
            && own.inline.proxy_from_environment != Some(true)
        {
            own.inline.proxy_url.clone_from(&global.inline.proxy_url);
        }
        Ok(())
    }
}
