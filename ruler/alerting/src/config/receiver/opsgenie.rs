//! `opsgenie_configs`: alerts at Opsgenie.

use std::collections::BTreeMap;

use config::inline::Check;
use config::values::{HttpUrl, Secret, Text, is_given};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, has_secret, inherit_secret, not_both};
use crate::config::global::Global;

/// An account at Opsgenie, and who is notified there. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Opsgenie {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub api_key: Option<Secret>,
    pub api_key_file: Option<String>,
    pub api_url: Option<HttpUrl>,
    pub message: Option<String>,
    pub description: Option<String>,
    pub source: Option<String>,
    /// Beside the labels that all alerts have.
    pub details: Option<BTreeMap<String, Text>>,
    pub entity: Option<String>,
    pub responders: Option<Vec<OpsgenieResponder>>,
    /// Separated by commas.
    pub actions: Option<String>,
    /// Separated by commas.
    pub tags: Option<String>,
    pub note: Option<String>,
    pub priority: Option<String>,
    /// Whether message and description of an alert follow those of its group.
    pub update_alerts: Option<bool>,
}

/// Who looks after an alert: one of `id`, `name` and `username`.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct OpsgenieResponder {
    pub id: Option<String>,
    pub name: Option<String>,
    pub username: Option<String>,
    pub r#type: Option<String>,
}

/// What a responder may be. `teams` is a list of names with commas between them.
const RESPONDER_TYPES: [&str; 5] = ["team", "teams", "user", "escalation", "schedule"];

impl Check for Opsgenie {
    fn check(&self, (): &()) -> Result<(), String> {
        not_both("api_key", &self.api_key, &self.api_key_file)?;
        self.responders.iter().flatten().try_for_each(OpsgenieResponder::check)
    }
}

impl Settings for Opsgenie {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.api_key_file]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        if self.api_url.is_none() {
            self.api_url.clone_from(&global.opsgenie_api_url);
        }
        inherit_secret(
            (&mut self.api_key, &mut self.api_key_file),
            (global.opsgenie_api_key.as_ref(), global.opsgenie_api_key_file.as_ref()),
        );
        match has_secret(&self.api_key, &self.api_key_file) {
            true => Ok(()),
            false => Err("no global OpsGenie API Key set either inline or in a file".to_owned()),
        }
    }
}

impl OpsgenieResponder {
    fn check(&self) -> Result<(), String> {
        let Self { id, name, username, r#type } = self;
        let shown = || {
            let parts =
                [id, name, username, r#type].map(|text| text.as_deref().unwrap_or_default());
            format!("opsGenieConfig responder {{{}}}", parts.join(" "))
        };
        if ![id, name, username].into_iter().any(|text| is_given(text.as_ref())) {
            return Err(format!(
                "{} has to have at least one of id, username or name specified",
                shown()
            ));
        }
        let kind = r#type.as_deref().unwrap_or_default();
        match kind.contains("{{") || RESPONDER_TYPES.contains(&kind.to_lowercase().as_str()) {
            true => Ok(()),
            false => Err(format!(
                "{} type does not match valid options ^({})$",
                shown(),
                RESPONDER_TYPES.join("|")
            )),
        }
    }
}
