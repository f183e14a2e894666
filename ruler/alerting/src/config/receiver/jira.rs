//! `jira_configs`: issues at Jira, one for each group of alerts.

use std::collections::BTreeMap;

use config::inline::Check;
use config::values::{HttpUrl, Period, is_given};
use config::yaml::Shorthand;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use url::Url;

use super::Settings;
use super::values::{HttpConfig, inherit};
use crate::config::global::Global;

/// A project at Jira, and what becomes of its issues. All texts but those of transitions are templates.
#[expect(missing_docs, reason = "these are Alertmanager's own keys; its manual describes them")]
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Jira {
    /// True unless given.
    pub send_resolved: Option<bool>,
    pub http_config: Option<HttpConfig>,
    /// With the API's version: `https://company.atlassian.net/rest/api/2/`.
    pub api_url: Option<HttpUrl>,
    /// `cloud` is Atlassian's own, `datacenter` any other. `auto` unless given: cloud if the host is below `atlassian.net`.
    pub api_type: Option<String>,
    pub project: Option<String>,
    pub issue_type: Option<String>,
    pub summary: Option<JiraText>,
    pub description: Option<JiraText>,
    pub labels: Option<JiraLabels>,
    pub priority: Option<String>,
    /// What opens an issue again that is done; without it, a new one is made.
    pub reopen_transition: Option<String>,
    /// What an issue goes through when its alerts have ended; without it, it stays open.
    pub resolve_transition: Option<String>,
    /// Issues with this resolution stay closed.
    pub wont_fix_resolution: Option<String>,
    /// For how long after its end an issue is opened again.
    pub reopen_duration: Option<Period>,
    pub fields: Option<BTreeMap<String, Value>>,
}

/// A text of an issue, and whether later notifications change it.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(from = "Shorthand<String, TextMapping>")]
pub struct JiraText {
    /// The default text unless given.
    pub template: Option<String>,
    /// True unless given.
    pub enable_update: Option<bool>,
}

/// Labels of an issue, and whether later notifications change them.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(from = "Shorthand<Vec<String>, LabelsMapping>")]
pub struct JiraLabels {
    /// Templates.
    pub values: Option<Vec<String>>,
    /// True unless given.
    pub enable_update: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TextMapping {
    template: Option<String>,
    enable_update: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LabelsMapping {
    values: Option<Vec<String>>,
    enable_update: Option<bool>,
}

/// Which kind of Jira it may be; Atlassian's own searches by another call.
const KINDS: [&str; 3] = ["auto", "cloud", "datacenter"];

impl Jira {
    /// Whether it is Atlassian's own.
    #[must_use]
    pub fn is_cloud(&self) -> bool {
        let url = self.api_url.as_ref().map_or("", AsRef::as_ref);
        let host = Url::parse(url).ok().and_then(|url| url.host_str().map(str::to_owned));
        match self.api_type.as_deref() {
            Some("cloud") => true,
            Some("datacenter") => false,
            _ => host.is_some_and(|host| host.ends_with("atlassian.net")),
        }
    }
}

impl Check for Jira {
    fn check(&self, (): &()) -> Result<(), String> {
        let kind = self.api_type.as_deref().unwrap_or("auto");
        let wrong = if !is_given(self.project.as_ref()) {
            "missing project in jira_config"
        } else if !is_given(self.issue_type.as_ref()) {
            "missing issue_type in jira_config"
        } else if !KINDS.contains(&kind) {
            "unknown api_type on jira_config, must be auto, cloud or datacenter"
        } else {
            return Ok(());
        };
        Err(wrong.to_owned())
    }
}

impl Settings for Jira {
    fn files_mut(&mut self) -> Vec<&mut Option<String>> {
        vec![]
    }

    fn complete(&mut self, global: &Global) -> Result<(), String> {
        inherit(&mut self.api_url, global.jira_api_url.as_ref());
        match is_given(self.api_url.as_ref()) {
            true => Ok(()),
            false => Err("no global Jira Cloud URL set".to_owned()),
        }
    }
}

impl From<Shorthand<String, TextMapping>> for JiraText {
    fn from(written: Shorthand<String, TextMapping>) -> Self {
        match written {
            Shorthand::Short(text) => Self { template: Some(text), enable_update: None },
            Shorthand::Mapping(TextMapping { template, enable_update }) => {
                Self { template, enable_update }
            }
        }
    }
}

impl From<Shorthand<Vec<String>, LabelsMapping>> for JiraLabels {
    fn from(written: Shorthand<Vec<String>, LabelsMapping>) -> Self {
        match written {
            Shorthand::Short(values) => Self { values: Some(values), enable_update: None },
            Shorthand::Mapping(LabelsMapping { values, enable_update }) => {
                Self { values, enable_update }
            }
        }
    }
}
