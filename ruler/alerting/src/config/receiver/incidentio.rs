//! `incidentio_configs`: alert sources of incident.io.

use config::inline::Check;
use config::values::{Count, HttpUrl, Period, Secret};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, has_secret, not_both, one_of, set_bearer_token};
use crate::config::global::Global;

/// An alert source, and the token with which it takes alerts.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct IncidentIo {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub url: Option<HttpUrl>,
    pub url_file: Option<String>,
    pub alert_source_token: Option<Secret>,
    pub alert_source_token_file: Option<String>,
    /// All unless given, and if it is 0.
    pub max_alerts: Option<Count>,
    #[serde(default, deserialize_with = "super::values::go_duration")]
    pub timeout: Option<Period>,
}

impl IncidentIo {
    fn has_token(&self) -> bool {
        has_secret(&self.alert_source_token, &self.alert_source_token_file)
    }
}

impl Check for IncidentIo {
    fn check(&self, (): &()) -> Result<(), String> {
        one_of("url", &self.url, &self.url_file)?;
        not_both("alert_source_token", &self.alert_source_token, &self.alert_source_token_file)?;
        match (&self.http_config, self.has_token()) {
            (Some(http), true) if http.inline.authorization.is_some() => {
                Err("cannot specify alert_source_token or alert_source_token_file when using \
                                       http_config.authorization")
            }
            (Some(http), false) if !http.inline.has_token() => {
                Err("at least one of alert_source_token, alert_source_token_file or \
                                         http_config.authorization must be configured")
            }
            _ => Ok(()),
        }
        .map_err(str::to_owned)
    }
}

impl Settings for IncidentIo {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.url_file, &mut self.alert_source_token_file]
    }

    /// Has the client show the token, and nothing else that `http_config` may have.
    fn complete(&mut self, global: &Global) -> Result<(), String> {
        if self.has_token() {
            let token = (self.alert_source_token.clone(), self.alert_source_token_file.clone());
            set_bearer_token(&mut self.http_config, global, token);
        }
        Ok(())
    }
}
