//! `pagerduty_configs`: incidents at PagerDuty.

use std::collections::BTreeMap;

use config::inline::Check;
use config::values::{HttpUrl, Period, Secret};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Settings;
use super::values::{HttpConfig, has_secret, not_both};
use crate::config::global::Global;

/// An integration of a service at PagerDuty: `routing_key` for events of version 2, `service_key` for version 1. All texts
/// are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PagerDuty {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub service_key: Option<Secret>,
    pub service_key_file: Option<String>,
    pub routing_key: Option<Secret>,
    pub routing_key_file: Option<String>,
    /// For version 2.
    pub url: Option<HttpUrl>,
    pub client: Option<String>,
    pub client_url: Option<String>,
    pub description: Option<String>,
    /// Beside those that are always there, or instead of them.
    pub details: Option<BTreeMap<String, Value>>,
    pub images: Option<Vec<PagerDutyImage>>,
    pub links: Option<Vec<PagerDutyLink>>,
    /// As `client` unless given.
    pub source: Option<String>,
    /// `error` unless given.
    pub severity: Option<String>,
    pub class: Option<String>,
    pub component: Option<String>,
    pub group: Option<String>,
    #[serde(default, deserialize_with = "super::values::go_duration")]
    pub timeout: Option<Period>,
}

/// An image beside an incident.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PagerDutyImage {
    pub src: Option<String>,
    pub alt: Option<String>,
    pub href: Option<String>,
}

/// A link beside an incident.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PagerDutyLink {
    pub href: Option<String>,
    pub text: Option<String>,
}

impl PagerDuty {
    /// Whether events have the old form.
    #[must_use]
    pub fn is_version_1(&self) -> bool {
        has_secret(&self.service_key, &self.service_key_file)
    }
}

impl Check for PagerDuty {
    fn check(&self, (): &()) -> Result<(), String> {
        if !has_secret(&self.routing_key, &self.routing_key_file) && !self.is_version_1() {
            return Err("missing service or routing key in PagerDuty config".to_owned());
        }
        not_both("routing_key", &self.routing_key, &self.routing_key_file)?;
        not_both("service_key", &self.service_key, &self.service_key_file)
    }
}

impl Settings for PagerDuty {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.service_key_file, &mut self.routing_key_file]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        if self.url.is_none() {
            self.url.clone_from(&global.pagerduty_url);
        }
        Ok(())
    }
}
