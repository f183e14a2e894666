//! `webhook_configs`: a server of one's own, which gets all that is known.

use config::inline::Check;
use config::values::{Count, Period};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Settings;
use super::values::{HttpConfig, TemplateUrl, one_of};

/// Where notifications are posted as JSON.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Webhook {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub url: Option<TemplateUrl>,
    pub url_file: Option<String>,
    /// All unless given, and if it is 0.
    pub max_alerts: Option<Count>,
    #[serde(default, deserialize_with = "super::values::go_duration")]
    pub timeout: Option<Period>,
    /// What is sent instead of the usual body. Its texts are templates.
    pub payload: Option<Value>,
}

impl Check for Webhook {
    fn check(&self, (): &()) -> Result<(), String> {
        one_of("url", &self.url, &self.url_file)
    }
}

impl Settings for Webhook {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.url_file]
    }
}
