//! Where the endpoints of a source are: listed URLs, or discovered targets after relabeling.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::HttpClient;
use config::sections::global::ValidationScheme;
use config::sections::query::SourceSection;
use config::sections::relabel::compile;
use config::sections::scrape::{Scheme, Targets};
use discovery::TargetGroups;
use model::Labels;
use model::relabel::{LabelMap, LabelRule, relabel};

use crate::SourceType;
use crate::endpoint::UrlParts;

/// The most endpoints of one entry of the file.
const ENDPOINTS_MAX: usize = 1_000;

pub(crate) const ADDRESS: &str = "__address__";
const SCHEME: &str = "__scheme__";
const PATH: &str = "__path__";

/// How the URLs of a source are found.
pub(crate) enum Locations {
    Listed(Vec<String>),
    Discovered {
        kind: SourceType,
        targets: Box<Targets>,
        defaults: LabelMap,
        rules: Arc<[LabelRule]>,
    },
}

impl Locations {
    pub(crate) fn new(section: &SourceSection, targets: &Targets) -> Result<Self, String> {
        let mut urls = Vec::new();
        for listed in section.urls.iter().flatten() {
            let url = complete_url(section.r#type, listed.url.as_ref())?;
            if !urls.contains(&url) {
                urls.push(url);
            }
            check_count(urls.len())?;
        }
        if !urls.is_empty() {
            if let Some(factor) = section.replication_factor.filter(|it| *it > urls.len()) {
                return Err(format!(
                    "replication_factor is {factor}, but the source has only {} different urls; list all its stores",
                    urls.len()
                ));
            }
            return Ok(Self::Listed(urls));
        }
        let scheme = if section.scheme == Some(Scheme::Https) { "https" } else { "http" };
        let defaults = [(SCHEME, scheme), (PATH, section.path.as_deref().unwrap_or_default())];
        Ok(Self::Discovered {
            kind: section.r#type,
            targets: Box::new(targets.clone()),
            defaults: defaults.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            rules: compile(section.relabel_configs.as_ref(), ValidationScheme::Unset)?,
        })
    }

    /// How many URLs are listed; 0 with discovery.
    pub(crate) fn count(&self) -> usize {
        match self {
            Self::Listed(urls) => urls.len(),
            Self::Discovered { .. } => 0,
        }
    }

    /// The settings of service discovery, if it is used.
    pub(crate) fn discovery(&self) -> Option<&Targets> {
        match self {
            Self::Listed(_) => None,
            Self::Discovered { targets, .. } => Some(targets),
        }
    }

    /// Each URL once, with its labels, in a stable order. One invalid target fails all: skipping it would silently
    /// omit its series.
    pub(crate) fn resolve(
        &self,
        groups: &TargetGroups,
        replica_labels: &[String],
    ) -> Result<Vec<(String, Labels)>, String> {
        let (kind, defaults, rules) = match self {
            Self::Listed(urls) => {
                return Ok(urls.iter().map(|url| (url.clone(), Labels::empty())).collect());
            }
            Self::Discovered { kind, defaults, rules, .. } => (*kind, defaults, rules),
        };
        let mut found = BTreeMap::new();
        for (group, target) in
            groups.iter().flat_map(|it| it.targets.iter().map(move |target| (it, target)))
        {
            let mut labels = defaults.clone();
            labels.extend(group.labels.clone().into_iter().chain(target.clone()));
            if !relabel(rules, &mut labels) {
                continue;
            }
            let url = complete_url(kind, &target_url(&labels)?)?;
            labels.retain(|name, value| {
                (!name.starts_with("__") || replica_labels.contains(name)) && !value.is_empty()
            });
            let labels = Labels::from_pairs(labels);
            if let Some(other) =
                found.insert(url.clone(), labels.clone()).filter(|other| *other != labels)
            {
                return Err(format!(
                    "{} was discovered with both {other} and {labels}, so its series would count twice; drop one in \
                     relabel_configs",
                    UrlParts::of(&url)
                ));
            }
            check_count(found.len())?;
        }
        if found.is_empty() {
            return Err("service discovery found no endpoints".to_owned());
        }
        Ok(found.into_iter().collect())
    }
}

impl std::fmt::Debug for Locations {
    /// Without URLs, which may have secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Locations").finish_non_exhaustive()
    }
}

fn check_count(endpoints: usize) -> Result<(), String> {
    match endpoints > ENDPOINTS_MAX {
        true => Err(format!(
            "a source can have at most {ENDPOINTS_MAX} endpoints; drop some, or divide the source"
        )),
        false => Ok(()),
    }
}

fn target_url(labels: &LabelMap) -> Result<String, String> {
    let value = |name: &str| labels.get(name).map(String::as_str).unwrap_or_default();
    let address = value(ADDRESS);
    if address.is_empty() || address.contains(['/', '?', '#']) {
        return Err("a discovered target has no host:port in __address__; fix or drop it in relabel_configs".to_owned());
    }
    Ok(format!("{}://{address}/{}", value(SCHEME), value(PATH).trim_start_matches('/')))
}

/// The URL of remote read, or the one that API paths are appended to.
fn complete_url(kind: SourceType, url: &str) -> Result<String, String> {
    let mut parts = UrlParts::of(url);
    if HttpClient::check_url(url).is_err() {
        return Err(format!("{parts} is not a valid HTTP URL"));
    }
    parts.path = match (kind, parts.path) {
        (SourceType::RemoteRead, "" | "/") => "/api/v1/read",
        (SourceType::RemoteRead, path) => path,
        (_, path) => path.trim_end_matches('/').trim_end_matches("/api/v1"),
    };
    Ok(parts.join(""))
}
