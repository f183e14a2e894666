//! `global`: what receivers take over unless they say it themselves.

use std::path::Path;

use config::inline::{Check, Checked};
use config::sections::client::{TlsConfig, at_most_one};
use config::values::{HttpUrl, Period, Secret, join_folder};
use serde::{Deserialize, Serialize};

use super::receiver::slack;
use super::receiver::values::{HostPort, HttpConfig, SecretUrl, has_secret, not_both};

/// What receivers of all kinds may take over.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Global {
    /// How long an alert without an end lasts after it was last posted; five minutes unless given.
    pub resolve_timeout: Option<Period>,
    pub http_config: Option<HttpConfig>,
    pub smtp_from: Option<String>,
    /// `localhost` unless given.
    pub smtp_hello: Option<String>,
    pub smtp_smarthost: Option<HostPort>,
    pub smtp_auth_username: Option<String>,
    pub smtp_auth_password: Option<Secret>,
    pub smtp_auth_password_file: Option<String>,
    pub smtp_auth_secret: Option<Secret>,
    pub smtp_auth_secret_file: Option<String>,
    pub smtp_auth_identity: Option<String>,
    /// True unless given.
    pub smtp_require_tls: Option<bool>,
    pub smtp_tls_config: Option<Checked<TlsConfig>>,
    pub smtp_force_implicit_tls: Option<bool>,
    pub slack_api_url: Option<SecretUrl>,
    pub slack_api_url_file: Option<String>,
    pub slack_app_token: Option<Secret>,
    pub slack_app_token_file: Option<String>,
    pub slack_app_url: Option<HttpUrl>,
    pub pagerduty_url: Option<HttpUrl>,
    pub opsgenie_api_url: Option<HttpUrl>,
    pub opsgenie_api_key: Option<Secret>,
    pub opsgenie_api_key_file: Option<String>,
    pub telegram_api_url: Option<HttpUrl>,
    pub telegram_bot_token: Option<Secret>,
    pub telegram_bot_token_file: Option<String>,
    pub jira_api_url: Option<HttpUrl>,
    pub mattermost_webhook_url: Option<SecretUrl>,
    pub mattermost_webhook_url_file: Option<String>,
    pub rocketchat_api_url: Option<HttpUrl>,
    pub rocketchat_token: Option<Secret>,
    pub rocketchat_token_file: Option<String>,
    pub rocketchat_token_id: Option<Secret>,
    pub rocketchat_token_id_file: Option<String>,
    pub victorops_api_url: Option<HttpUrl>,
    pub victorops_api_key: Option<Secret>,
    pub victorops_api_key_file: Option<String>,
    pub webex_api_url: Option<HttpUrl>,
    pub wechat_api_url: Option<HttpUrl>,
    pub wechat_api_secret: Option<Secret>,
    pub wechat_api_secret_file: Option<String>,
    pub wechat_api_corp_id: Option<String>,
}

/// Alertmanager's default for `resolve_timeout`.
const RESOLVE_TIMEOUT: Period = Period { ms: 300_000 };

impl Global {
    /// How long an alert without an end lasts after it was last posted.
    #[must_use]
    pub fn resolve_timeout(&self) -> Period {
        self.resolve_timeout.unwrap_or(RESOLVE_TIMEOUT)
    }

    /// Has relative paths begin in `folder`.
    pub fn set_folder(&mut self, folder: &Path) {
        let paths = [
            &mut self.smtp_auth_password_file,
            &mut self.smtp_auth_secret_file,
            &mut self.slack_api_url_file,
            &mut self.slack_app_token_file,
            &mut self.opsgenie_api_key_file,
            &mut self.telegram_bot_token_file,
            &mut self.mattermost_webhook_url_file,
            &mut self.rocketchat_token_file,
            &mut self.rocketchat_token_id_file,
            &mut self.victorops_api_key_file,
            &mut self.wechat_api_secret_file,
        ];
        paths.into_iter().flatten().for_each(|path| join_folder(folder, path));
        if let Some(Checked(tls)) = &mut self.smtp_tls_config {
            tls.files().into_iter().flatten().for_each(|path| join_folder(folder, path));
        }
        if let Some(http) = &mut self.http_config {
            http.inline.set_folder(folder);
        }
    }

    /// Slack's own tokens and the URLs of webhooks exclude each other, unless the URL is the one that takes tokens.
    fn check_slack(&self) -> Result<(), String> {
        let has_url = has_secret(&self.slack_api_url, &self.slack_api_url_file);
        let has_token = has_secret(&self.slack_app_token, &self.slack_app_token_file);
        let url = self.slack_api_url.as_ref().map(AsRef::as_ref);
        let app_url = self.slack_app_url.as_ref().map_or(slack::APP_URL, AsRef::as_ref);
        at_most_one(
            "slack_app_token/slack_app_token_file & slack_api_url/slack_api_url_file",
            &[has_token, has_url && url != Some(app_url)],
        )
    }
}

impl Check for Global {
    fn check(&self, (): &()) -> Result<(), String> {
        not_both("slack_app_token", &self.slack_app_token, &self.slack_app_token_file)?;
        not_both("slack_api_url", &self.slack_api_url, &self.slack_api_url_file)?;
        not_both("opsgenie_api_key", &self.opsgenie_api_key, &self.opsgenie_api_key_file)?;
        not_both("victorops_api_key", &self.victorops_api_key, &self.victorops_api_key_file)?;
        not_both("telegram_bot_token", &self.telegram_bot_token, &self.telegram_bot_token_file)?;
        not_both("smtp_auth_password", &self.smtp_auth_password, &self.smtp_auth_password_file)?;
        not_both("rocketchat_token", &self.rocketchat_token, &self.rocketchat_token_file)?;
        not_both("rocketchat_token_id", &self.rocketchat_token_id, &self.rocketchat_token_id_file)?;
        not_both("smtp_auth_secret", &self.smtp_auth_secret, &self.smtp_auth_secret_file)?;
        not_both("wechat_api_secret", &self.wechat_api_secret, &self.wechat_api_secret_file)?;
        not_both(
            "mattermost_webhook_url",
            &self.mattermost_webhook_url,
            &self.mattermost_webhook_url_file,
        )?;
        self.check_slack()
    }
}
