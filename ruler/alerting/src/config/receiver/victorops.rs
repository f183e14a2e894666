//! `victorops_configs`: incidents at Splunk On-Call, which was VictorOps.

use std::collections::BTreeMap;

use config::inline::Check;
use config::values::{HttpUrl, Secret, Text, is_given};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, has_secret, inherit, inherit_secret, not_both};
use crate::config::global::Global;

/// A route at Splunk On-Call. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct VictorOps {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub api_key: Option<Secret>,
    pub api_key_file: Option<String>,
    pub api_url: Option<HttpUrl>,
    pub routing_key: Option<String>,
    /// `CRITICAL` unless given. What has ended is `RECOVERY`.
    pub message_type: Option<String>,
    pub state_message: Option<String>,
    pub entity_display_name: Option<String>,
    pub monitoring_tool: Option<String>,
    pub custom_fields: Option<BTreeMap<String, Text>>,
}

/// Fields that no custom one may replace.
const OWN_FIELDS: [&str; 7] = [
    "routing_key",
    "message_type",
    "state_message",
    "entity_display_name",
    "monitoring_tool",
    "entity_id",
    "entity_state",
];

impl Check for VictorOps {
    fn check(&self, (): &()) -> Result<(), String> {
        if !is_given(self.routing_key.as_ref()) {
            return Err("missing Routing key in VictorOps config".to_owned());
        }
        not_both("api_key", &self.api_key, &self.api_key_file)?;
        let custom = self.custom_fields.iter().flatten().map(|(name, _)| name.as_str());
        match custom.into_iter().find(|name| OWN_FIELDS.contains(name)) {
            Some(name) => Err(format!(
                "victorOps config contains custom field {name} which cannot be used as it conflicts with the \
                 fixed/static fields"
            )),
            None => Ok(()),
        }
    }
}

impl Settings for VictorOps {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.api_key_file]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        inherit(&mut self.api_url, global.victorops_api_url.as_ref());
        inherit_secret(
            (&mut self.api_key, &mut self.api_key_file),
            (global.victorops_api_key.as_ref(), global.victorops_api_key_file.as_ref()),
        );
        match has_secret(&self.api_key, &self.api_key_file) {
            true => Ok(()),
            false => Err("no global VictorOps API Key set".to_owned()),
        }
    }
}
