//! Targets from lists: in this file, in other files, behind a URL, in DNS.

use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Serialize};

use crate::inline::Check;
use crate::sections::client::HttpClient;
use crate::values::{HttpUrl, LabelSet, Period, Text};

/// Addresses with labels that they share.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Static {
    pub targets: Option<Vec<Text>>,
    pub labels: Option<LabelSet>,
}

/// Files with such lists.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct File {
    pub files: Vec<String>,
    /// Five minutes unless given.
    pub refresh_interval: Option<Period>,
}

/// A URL that answers with such a list.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct HttpList {
    pub url: HttpUrl,
    /// A minute unless given.
    pub refresh_interval: Option<Period>,
}

/// Names in DNS.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Dns {
    pub names: Vec<String>,
    /// `SRV` unless given.
    pub r#type: Option<String>,
    pub port: Option<u16>,
    /// Thirty seconds unless given.
    pub refresh_interval: Option<Period>,
}

/// A path with a star in its last part at most, which ends as JSON or YAML does.
static LIST_PATH: LazyLock<Regex> = LazyLock::new(|| {
    let path = r"^[^*]*(\*[^/]*)?\.(json|yml|yaml|JSON|YML|YAML)$";
    Regex::new(path).expect("the expression is tested")
});

impl Static {
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.targets.iter().flatten().map(|Text(address)| address.as_str())
    }
}

impl Check for File {
    fn check(&self, (): &()) -> Result<(), String> {
        if self.files.is_empty() {
            return Err(
                "file service discovery config must contain at least one path name".to_owned()
            );
        }
        match self.files.iter().find(|path| !LIST_PATH.is_match(path)) {
            Some(path) => Err(format!("path name {path:?} is not valid for file discovery")),
            None => Ok(()),
        }
    }
}

impl Check<HttpClient> for HttpList {}

impl Check for Dns {
    fn check(&self, (): &()) -> Result<(), String> {
        if self.names.is_empty() {
            return Err("DNS-SD config must contain at least one SRV record name".to_owned());
        }
        match self.r#type.as_ref().map(|kind| kind.to_uppercase()).as_deref() {
            None | Some("SRV") => Ok(()),
            Some("A" | "AAAA" | "MX" | "NS") if self.port.is_some() => Ok(()),
            Some("A" | "AAAA" | "MX" | "NS") => {
                Err("a port is required in DNS-SD configs for all record types except SRV"
                    .to_owned())
            }
            Some(kind) => Err(format!("invalid DNS-SD records type {kind}")),
        }
    }
}
