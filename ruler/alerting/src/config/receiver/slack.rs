//! `slack_configs`: a channel, by a webhook or by a bot's token.

use config::inline::{Check, Checked};
use config::sections::client::at_most_one;
use config::values::{HttpUrl, Period, Secret, is_given};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{
    HttpConfig, SecretUrl, has_secret, inherit_secret, not_both, set_bearer_token,
};
use crate::config::global::Global;

/// A channel, and what its messages look like. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Slack {
    /// False unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub api_url: Option<SecretUrl>,
    pub api_url_file: Option<String>,
    pub app_token: Option<Secret>,
    pub app_token_file: Option<String>,
    pub app_url: Option<HttpUrl>,
    pub channel: Option<String>,
    pub username: Option<String>,
    pub color: Option<String>,
    pub title: Option<String>,
    pub title_link: Option<String>,
    pub pretext: Option<String>,
    pub text: Option<String>,
    pub message_text: Option<String>,
    pub fields: Option<Vec<Checked<SlackField>>>,
    /// Whether fields are short that do not say it themselves.
    pub short_fields: Option<bool>,
    pub footer: Option<String>,
    pub fallback: Option<String>,
    pub callback_id: Option<String>,
    pub icon_emoji: Option<String>,
    pub icon_url: Option<String>,
    pub image_url: Option<String>,
    pub thumb_url: Option<String>,
    pub link_names: Option<bool>,
    pub mrkdwn_in: Option<Vec<String>>,
    pub actions: Option<Vec<Checked<SlackAction>>>,
    /// Whether the first message about a group is changed, and no other one sent.
    pub update_message: Option<bool>,
    #[serde(default, deserialize_with = "super::values::go_duration")]
    pub timeout: Option<Period>,
}

/// A line in a table below the text.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SlackField {
    pub title: Option<String>,
    pub value: Option<String>,
    pub short: Option<bool>,
}

/// A button.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SlackAction {
    pub r#type: Option<String>,
    pub text: Option<String>,
    pub url: Option<String>,
    pub style: Option<String>,
    pub name: Option<String>,
    pub value: Option<String>,
    pub confirm: Option<Checked<SlackConfirmation>>,
}

/// What a button asks before it acts.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SlackConfirmation {
    pub text: Option<String>,
    pub title: Option<String>,
    pub ok_text: Option<String>,
    pub dismiss_text: Option<String>,
}

/// Where bots post messages.
pub(crate) const APP_URL: &str = "https://slack.com/api/chat.postMessage";

/// The last part of that URL.
const POST_METHOD: &str = "/chat.postMessage";

/// The method beside it that changes messages.
const UPDATE_METHOD: &str = "/chat.update";

impl Slack {
    /// Where a message is changed that was posted to `url`.
    #[must_use]
    pub fn update_url(url: &str) -> Option<String> {
        Some(format!("{}{UPDATE_METHOD}", url.strip_suffix(POST_METHOD)?))
    }

    fn has_token(&self) -> bool {
        has_secret(&self.app_token, &self.app_token_file)
    }

    fn has_url(&self) -> bool {
        has_secret(&self.api_url, &self.api_url_file)
    }

    fn has_authorization(&self) -> bool {
        self.http_config.as_ref().is_some_and(|http| http.inline.authorization.is_some())
    }

    /// Has the client show the bot's token.
    fn authorize(&mut self, global: &Global) -> Result<(), String> {
        if self.has_authorization() {
            return Err("http authorization can't be set when using Slack App tokens".to_owned());
        }
        let token = (self.app_token.clone(), self.app_token_file.clone());
        set_bearer_token(&mut self.http_config, global, token);
        let url = self.app_url.as_ref().map_or(APP_URL, AsRef::as_ref);
        self.api_url = Some(url.parse()?);
        self.api_url_file = None;
        Ok(())
    }
}

impl Check for Slack {
    fn check(&self, (): &()) -> Result<(), String> {
        not_both("api_url", &self.api_url, &self.api_url_file)?;
        not_both("app_token", &self.app_token, &self.app_token_file)?;
        at_most_one(
            "api_url/api_url_file & app_token/app_token_file",
            &[self.has_url(), self.has_token()],
        )?;
        let url = self.api_url.as_ref().map(AsRef::as_ref);
        let can_update = self.has_token() || url.and_then(Self::update_url).is_some();
        match self.update_message == Some(true) && !can_update {
            true => Err(format!(
                "update_message can only be used with bot tokens. api_url must be set to {APP_URL}"
            )),
            false => Ok(()),
        }
    }
}

impl Settings for Slack {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.api_url_file, &mut self.app_token_file]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        if self.app_url.is_none() {
            self.app_url.clone_from(&global.slack_app_url);
        }
        let has_http_token = self.http_config.as_ref().is_some_and(|http| http.inline.has_token());
        let has_global_url = global.slack_api_url.is_some();
        if !(self.has_url() || self.has_authorization() || has_http_token && has_global_url) {
            inherit_secret(
                (&mut self.app_token, &mut self.app_token_file),
                (global.slack_app_token.as_ref(), global.slack_app_token_file.as_ref()),
            );
        }
        inherit_secret(
            (&mut self.api_url, &mut self.api_url_file),
            (global.slack_api_url.as_ref(), global.slack_api_url_file.as_ref()),
        );
        if self.has_token() {
            return self.authorize(global);
        }
        match self.has_url() {
            true => Ok(()),
            false => {
                Err("no Slack API URL nor App token set either inline or in a file".to_owned())
            }
        }
    }
}

impl Check for SlackField {
    fn check(&self, (): &()) -> Result<(), String> {
        let missing = match (is_given(self.title.as_ref()), is_given(self.value.as_ref())) {
            (false, _) => "title",
            (_, false) => "value",
            _ => return Ok(()),
        };
        Err(format!("missing {missing} in Slack field configuration"))
    }
}

impl Check for SlackAction {
    fn check(&self, (): &()) -> Result<(), String> {
        let missing = if !is_given(self.url.as_ref()) && !is_given(self.name.as_ref()) {
            "name or url"
        } else if !is_given(self.r#type.as_ref()) {
            "type"
        } else if !is_given(self.text.as_ref()) {
            "text"
        } else {
            return Ok(());
        };
        Err(format!("missing {missing} in Slack action configuration"))
    }
}

impl Check for SlackConfirmation {
    fn check(&self, (): &()) -> Result<(), String> {
        match is_given(self.text.as_ref()) {
            true => Ok(()),
            false => Err("missing text in Slack confirmation configuration".to_owned()),
        }
    }
}
