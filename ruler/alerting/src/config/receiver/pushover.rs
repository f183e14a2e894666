//! `pushover_configs`: messages on phones, by Pushover.

use config::inline::Check;
use config::sections::client::at_most_one;
use config::values::{Period, Secret};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, one_of};

/// A user or a group of Pushover, and the application that writes to them. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Pushover {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub user_key: Option<Secret>,
    pub user_key_file: Option<String>,
    pub token: Option<Secret>,
    pub token_file: Option<String>,
    pub title: Option<String>,
    pub message: Option<String>,
    pub url: Option<String>,
    pub url_title: Option<String>,
    pub device: Option<String>,
    pub sound: Option<String>,
    /// 2 for alerts that fire, which somebody has to confirm, and 0 for others, unless given.
    pub priority: Option<String>,
    /// How often phones ring until somebody confirms; a minute unless given.
    #[serde(default, deserialize_with = "super::values::go_duration")]
    pub retry: Option<Period>,
    /// For how long; an hour unless given.
    #[serde(default, deserialize_with = "super::values::go_duration")]
    pub expire: Option<Period>,
    #[serde(default, deserialize_with = "super::values::go_duration")]
    pub ttl: Option<Period>,
    pub html: Option<bool>,
    pub monospace: Option<bool>,
}

impl Check for Pushover {
    fn check(&self, (): &()) -> Result<(), String> {
        one_of("user_key", &self.user_key, &self.user_key_file)?;
        one_of("token", &self.token, &self.token_file)?;
        at_most_one("monospace & html", &[self.monospace, self.html].map(|it| it == Some(true)))
    }
}

impl Settings for Pushover {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.user_key_file, &mut self.token_file]
    }
}
