//! `query`: other systems that queries read. This section is Varve's own.
//!
//! Selectors, times and the rules between sources are checked by the `sources` crate, which has a PromQL parser. Their
//! positions are kept for its errors.

use serde::{Deserialize, Deserializer, Serialize};

use super::discovery::Discovery;
use super::relabel::Rules;
use super::scrape::{Scheme, Targets};
use crate::inline::{Check, With};
use crate::mistake::refused;
use crate::values::{HttpUrl, LabelSet, NonEmpty, Period};
use crate::yaml::Spanned;

/// The labels of this cluster, and the other sources.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct QuerySection {
    pub labels: Option<Spanned<LabelSet>>,
    pub replica_labels: Option<Vec<Spanned<String>>>,
    pub sources: Option<Vec<With<Targets, SourceSection>>>,
    /// The name of the file, for errors.
    #[serde(skip)]
    pub file: String,
}

/// One of `query.sources`.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SourceSection {
    pub name: Spanned<NonEmpty>,
    pub r#type: SourceType,
    pub urls: Option<Vec<SourceUrl>>,
    /// For discovered endpoints.
    pub scheme: Option<Scheme>,
    /// For discovered endpoints.
    pub path: Option<String>,
    pub relabel_configs: Option<Rules>,
    pub labels: Option<Spanned<LabelSet>>,
    pub r#match: Option<Spanned<String>>,
    pub replica_labels: Option<Vec<Spanned<String>>>,
    /// How many of its Thanos stores have each series; one unless given.
    pub replication_factor: Option<usize>,
    pub until: Option<Spanned<String>>,
    pub optional: Option<bool>,
    /// Thirty seconds unless given.
    pub timeout: Option<Period>,
    pub tenants: Option<Vec<Spanned<String>>>,
    pub tenant: Option<Spanned<String>>,
}

/// The protocol of a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceType {
    Varve,
    RemoteRead,
    QueryApi,
    ThanosStore,
}

/// A URL, or `host:port` as in Thanos' `--endpoint`.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct SourceUrl {
    #[serde(serialize_with = "HttpUrl::serialize_redacted")]
    pub url: HttpUrl,
    #[serde(skip)]
    lacks_scheme: bool,
}

impl SourceType {
    /// As it is written in the file.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Varve => "varve",
            Self::RemoteRead => "remote_read",
            Self::QueryApi => "query_api",
            Self::ThanosStore => "thanos_store",
        }
    }

    /// Whether endpoints with the same labels lead to the same data, so that one response is enough.
    #[must_use]
    pub const fn fails_over(self) -> bool {
        matches!(self, Self::Varve | Self::QueryApi)
    }
}

impl<'de> Deserialize<'de> for SourceUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let address = text.trim_start_matches("http://").trim_start_matches("https://");
        if ["dns+", "dnssrv+", "dnssrvnoa+", "dnsdualstack+"]
            .iter()
            .any(|it| address.starts_with(*it))
        {
            return Err(refused(
                "Thanos' prefixes such as dns+ and dnssrv+ are not supported; use dns_sd_configs instead of urls",
            ));
        }
        let lacks_scheme = !text.contains('/');
        let url = if lacks_scheme { format!("http://{text}") } else { text };
        Ok(Self { url: url.parse().map_err(|reason: String| refused(&reason))?, lacks_scheme })
    }
}

impl Check<Targets> for SourceSection {
    fn check(&self, targets: &Targets) -> Result<(), String> {
        let urls = self.urls.as_deref().unwrap_or_default();
        let is_discovered = targets.discovery != Discovery::default();
        let relabels =
            self.scheme.is_some() || self.path.is_some() || self.relabel_configs.is_some();
        let lacks_scheme = urls.iter().any(|url| url.lacks_scheme);
        let rules = [
            (urls.is_empty() && !is_discovered, "a source needs urls or service discovery"),
            (!urls.is_empty() && is_discovered, "use either urls or service discovery, not both"),
            (
                relabels && !is_discovered,
                "scheme, path and relabel_configs apply only to service discovery, not to urls",
            ),
            // A guess could send credentials unencrypted.
            (
                lacks_scheme && targets.client.tls_config.is_some(),
                "with tls_config, urls must start with https://",
            ),
            (
                lacks_scheme && self.r#type != SourceType::ThanosStore,
                "urls must start with http:// or https://",
            ),
            (
                self.replication_factor.is_some() && self.r#type != SourceType::ThanosStore,
                "replication_factor applies only to type: thanos_store; other replicas need replica_labels",
            ),
            (self.replication_factor == Some(0), "replication_factor must be at least 1"),
            (self.timeout.is_some_and(|it| it.ms <= 0), "timeout must be greater than zero"),
            (
                self.tenants.as_ref().is_some_and(Vec::is_empty),
                "tenants is empty; list the tenants that may read the source, or \"*\" for all",
            ),
            (
                targets.client.follow_redirects == Some(true),
                "sources never follow redirects; remove follow_redirects, and use the final URL",
            ),
        ];
        let broken = rules.into_iter().find_map(|(is_broken, rule)| is_broken.then_some(rule));
        match broken.map(str::to_owned).or_else(|| targets.discovery.unsupported_errors().pop()) {
            Some(reason) => Err(reason),
            None => targets.check_addresses(self.relabel_configs.as_ref()),
        }
    }
}
