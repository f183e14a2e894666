//! `mattermost_configs`: channels of Mattermost, by incoming webhooks.

use config::inline::{Check, Checked};
use config::values::is_given;
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, SecretUrl, has_secret, inherit_secret, not_both};
use crate::config::global::Global;

/// A channel, and what its messages look like. All texts are templates.
///
/// Without `attachments`, what belongs to one comes from the settings beside it.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Mattermost {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub webhook_url: Option<SecretUrl>,
    pub webhook_url_file: Option<String>,
    pub channel: Option<String>,
    pub username: Option<String>,
    pub text: Option<String>,
    pub fallback: Option<String>,
    pub color: Option<String>,
    pub pretext: Option<String>,
    pub author_name: Option<String>,
    pub author_link: Option<String>,
    pub author_icon: Option<String>,
    pub title: Option<String>,
    pub title_link: Option<String>,
    pub fields: Option<Vec<Checked<MattermostField>>>,
    pub thumb_url: Option<String>,
    pub footer: Option<String>,
    pub footer_icon: Option<String>,
    pub image_url: Option<String>,
    pub icon_url: Option<String>,
    pub icon_emoji: Option<String>,
    pub attachments: Option<Vec<MattermostAttachment>>,
    pub r#type: Option<String>,
    pub props: Option<MattermostProps>,
    pub priority: Option<MattermostPriority>,
}

/// A part of a message that stands out.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct MattermostAttachment {
    pub fallback: Option<String>,
    pub color: Option<String>,
    pub pretext: Option<String>,
    pub text: Option<String>,
    pub author_name: Option<String>,
    pub author_link: Option<String>,
    pub author_icon: Option<String>,
    pub title: Option<String>,
    pub title_link: Option<String>,
    pub fields: Option<Vec<Checked<MattermostField>>>,
    pub thumb_url: Option<String>,
    pub footer: Option<String>,
    pub footer_icon: Option<String>,
    pub image_url: Option<String>,
}

/// A line in a table below the text.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct MattermostField {
    pub title: Option<String>,
    pub value: Option<String>,
    pub short: Option<bool>,
}

/// More about a message.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct MattermostProps {
    /// A text at the side, which readers open.
    pub card: Option<String>,
}

/// How urgent a message is.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct MattermostPriority {
    /// `standard`, `important` or `urgent`.
    pub priority: Option<String>,
    /// Whether readers are asked to confirm it; not if it is `standard`.
    pub requested_ack: Option<bool>,
    /// Whether they are reminded until they do; only if it is `urgent`.
    pub persistent_notifications: Option<bool>,
}

impl Mattermost {
    /// The attachment that is described beside the other settings.
    #[must_use]
    pub fn own_attachment(&self) -> MattermostAttachment {
        MattermostAttachment {
            fallback: self.fallback.clone(),
            color: self.color.clone(),
            pretext: self.pretext.clone(),
            text: self.text.clone(),
            author_name: self.author_name.clone(),
            author_link: self.author_link.clone(),
            author_icon: self.author_icon.clone(),
            title: self.title.clone(),
            title_link: self.title_link.clone(),
            fields: self.fields.clone(),
            thumb_url: self.thumb_url.clone(),
            footer: self.footer.clone(),
            footer_icon: self.footer_icon.clone(),
            image_url: self.image_url.clone(),
        }
    }
}

impl Check for Mattermost {
    fn check(&self, (): &()) -> Result<(), String> {
        not_both("webhook_url", &self.webhook_url, &self.webhook_url_file)
    }
}

impl Settings for Mattermost {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.webhook_url_file]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        inherit_secret(
            (&mut self.webhook_url, &mut self.webhook_url_file),
            (global.mattermost_webhook_url.as_ref(), global.mattermost_webhook_url_file.as_ref()),
        );
        match has_secret(&self.webhook_url, &self.webhook_url_file) {
            true => Ok(()),
            false => Err("missing webhook_url or webhook_url_file on mattermost_config".to_owned()),
        }
    }
}

impl Check for MattermostField {
    fn check(&self, (): &()) -> Result<(), String> {
        let missing = match (is_given(self.title.as_ref()), is_given(self.value.as_ref())) {
            (false, _) => "title",
            (_, false) => "value",
            _ => return Ok(()),
        };
        Err(format!("missing {missing} in Mattermost field configuration"))
    }
}
