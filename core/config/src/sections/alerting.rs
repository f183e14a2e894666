//! `alerting`: the Alertmanagers that get the alerts.

use serde::{Deserialize, Serialize};

use super::client::at_most_one;
use super::relabel::Rules;
use super::remote::SigV4;
use super::scrape::{Scheme, Targets};
use crate::inline::{Check, With};
use crate::values::Period;

/// The Alertmanagers, and what relabels the alerts on their way.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Alerting {
    pub alert_relabel_configs: Option<Rules>,
    pub alertmanagers: Option<Vec<With<Targets, Alertmanager>>>,
}

/// How alerts are sent to Alertmanagers.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Alertmanager {
    pub scheme: Option<Scheme>,
    pub path_prefix: Option<String>,
    /// Ten seconds unless given.
    pub timeout: Option<Period>,
    pub api_version: Option<ApiVersion>,
    pub relabel_configs: Option<Rules>,
    pub alert_relabel_configs: Option<Rules>,
    pub sigv4: Option<SigV4>,
}

/// The only version that Alertmanagers still have.
#[derive(Debug, Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ApiVersion {
    V2,
}

impl Check<Targets> for Alertmanager {
    fn check(&self, targets: &Targets) -> Result<(), String> {
        let logins = [targets.client.has_login(), self.sigv4.is_some()];
        at_most_one("basic_auth, authorization, oauth2, & sigv4", &logins)?;
        self.sigv4.as_ref().map_or(Ok(()), |sigv4| sigv4.check(&()))?;
        targets.check_addresses(self.relabel_configs.as_ref())
    }
}
