//! `wechat_configs`: users, departments and tags of WeCom, which is WeChat for companies.

use config::inline::Check;
use config::values::{HttpUrl, Secret, is_given};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::{HttpConfig, has_secret, inherit, inherit_secret, not_both};
use crate::config::global::Global;

/// An application of a company, and whom it writes to. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct WeChat {
    /// False unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    pub api_secret: Option<Secret>,
    pub api_secret_file: Option<String>,
    pub corp_id: Option<String>,
    pub message: Option<String>,
    pub api_url: Option<HttpUrl>,
    pub to_user: Option<String>,
    pub to_party: Option<String>,
    pub to_tag: Option<String>,
    pub agent_id: Option<String>,
    /// `text` unless given, or `markdown`.
    pub message_type: Option<String>,
}

impl Check for WeChat {
    fn check(&self, (): &()) -> Result<(), String> {
        let kind = self.message_type.as_deref().unwrap_or_default();
        if !matches!(kind, "" | "text" | "markdown") {
            return Err(format!(
                "weChat message type {kind:?} does not match valid options ^(text|markdown)$"
            ));
        }
        not_both("api_secret", &self.api_secret, &self.api_secret_file)
    }
}

impl Settings for WeChat {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![&mut self.api_secret_file]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        inherit(&mut self.api_url, global.wechat_api_url.as_ref());
        inherit(&mut self.corp_id, global.wechat_api_corp_id.as_ref());
        inherit_secret(
            (&mut self.api_secret, &mut self.api_secret_file),
            (global.wechat_api_secret.as_ref(), global.wechat_api_secret_file.as_ref()),
        );
        if !has_secret(&self.api_secret, &self.api_secret_file) {
            let why = "no global Wechat Api Secret set either inline or in a file";
            return Err(why.to_owned());
        }
        match is_given(self.corp_id.as_ref()) {
            true => Ok(()),
            false => Err("no global Wechat CorpID set".to_owned()),
        }
    }
}
