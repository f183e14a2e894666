//! `global`: what receivers take over unless they say it themselves.

use std::path::Path;

use config::inline::{Check, Checked};
use config::sections::client::{TlsConfig, at_most_one};
use config::values::{HttpUrl, Period, Secret, is_given, join_folder};
use serde::{Deserialize, Serialize};

use super::receiver::slack;
use super::receiver::values::{HostPort, HttpConfig, SecretUrl};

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
        let has_url =
            is_given(self.slack_api_url.as_ref()) || is_given(self.slack_api_url_file.as_ref());
        let has_token =
            is_given(self.slack_app_token.as_ref()) || is_given(self.slack_app_token_file.as_ref());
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
        let secret = |secret: &Option<Secret>| is_given(secret.as_ref());
        let url = |url: &Option<SecretUrl>| is_given(url.as_ref());
        let pairs = [
            ("slack_app_token", secret(&self.slack_app_token), &self.slack_app_token_file),
            ("slack_api_url", url(&self.slack_api_url), &self.slack_api_url_file),
            ("opsgenie_api_key", secret(&self.opsgenie_api_key), &self.opsgenie_api_key_file),
            ("victorops_api_key", secret(&self.victorops_api_key), &self.victorops_api_key_file),
            ("telegram_bot_token", secret(&self.telegram_bot_token), &self.telegram_bot_token_file),
            ("smtp_auth_password", secret(&self.smtp_auth_password), &self.smtp_auth_password_file),
            ("rocketchat_token", secret(&self.rocketchat_token), &self.rocketchat_token_file),
            (
                "rocketchat_token_id",
                secret(&self.rocketchat_token_id),
                &self.rocketchat_token_id_file,
            ),
            ("smtp_auth_secret", secret(&self.smtp_auth_secret), &self.smtp_auth_secret_file),
            ("wechat_api_secret", secret(&self.wechat_api_secret), &self.wechat_api_secret_file),
            (
                "mattermost_webhook_url",
                url(&self.mattermost_webhook_url),
                &self.mattermost_webhook_url_file,
            ),
        ];
        for (key, is_inline, file) in pairs {
            at_most_one(&format!("{key} & {key}_file"), &[is_inline, is_given(file.as_ref())])?;
        }
        self.check_slack()
    }
}
