//! `sns_configs`: topics, phones and apps, by Amazon's Simple Notification Service.

use std::collections::BTreeMap;

use config::inline::Check;
use config::sections::remote::SigV4;
use config::values::{Text, is_given};
use serde::{Deserialize, Serialize};

use super::Settings;
use super::values::HttpConfig;

/// One of a topic, a phone's number and an app's endpoint. All texts are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Sns {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    /// That of the region unless given.
    pub api_url: Option<String>,
    pub sigv4: Option<SigV4>,
    pub topic_arn: Option<String>,
    pub phone_number: Option<String>,
    pub target_arn: Option<String>,
    pub subject: Option<String>,
    pub message: Option<String>,
    pub attributes: Option<BTreeMap<String, Text>>,
    /// Without effect: there is one client.
    pub use_aws_http_client: Option<bool>,
}

impl Check for Sns {
    fn check(&self, (): &()) -> Result<(), String> {
        self.sigv4.as_ref().map_or(Ok(()), |sigv4| sigv4.check(&()))?;
        let targets = [&self.topic_arn, &self.phone_number, &self.target_arn];
        match targets.into_iter().filter(|target| is_given(target.as_ref())).count() {
            // Alertmanager also accepts all three, whose templates can select one.
            1 | 3 => Ok(()),
            _ => Err("must provide either a Target ARN, Topic ARN, or Phone Number for SNS config"
                .to_owned()),
        }
    }
}

impl Settings for Sns {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![]
    }
}
