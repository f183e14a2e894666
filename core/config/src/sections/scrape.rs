//! `scrape_configs`: jobs, each with its targets and how it scrapes them.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::client::HttpClient;
use super::discovery::Discovery;
use super::global::{EscapingScheme, Global, ScrapeProtocol, ValidationScheme, check_protocols};
use super::relabel::Rules;
use crate::inline::{Check, Inline, With};
use crate::values::{Count, Period, Size, join_folder};

/// A job with its targets.
pub type Job = With<Targets, JobSettings>;

/// Targets, and the HTTP client that reaches them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize)]
pub struct Targets {
    #[serde(flatten)]
    pub discovery: Discovery,
    #[serde(flatten)]
    pub client: HttpClient,
}

/// How a job scrapes. `global` has the defaults of many settings.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct JobSettings {
    pub job_name: Option<String>,
    pub scrape_interval: Option<Period>,
    pub scrape_timeout: Option<Period>,
    pub scrape_protocols: Option<Vec<ScrapeProtocol>>,
    #[serde(default, deserialize_with = "crate::values::unless_empty")]
    pub fallback_scrape_protocol: Option<ScrapeProtocol>,
    pub scrape_native_histograms: Option<bool>,
    pub always_scrape_classic_histograms: Option<bool>,
    pub convert_classic_histograms_to_nhcb: Option<bool>,
    pub extra_scrape_metrics: Option<bool>,
    pub scrape_failure_log_file: Option<String>,
    /// `/metrics` unless given.
    pub metrics_path: Option<String>,
    pub scheme: Option<Scheme>,
    pub params: Option<BTreeMap<String, Vec<String>>>,
    pub honor_labels: Option<bool>,
    /// True unless given.
    pub honor_timestamps: Option<bool>,
    pub track_timestamps_staleness: Option<bool>,
    /// True unless given.
    pub enable_compression: Option<bool>,
    pub relabel_configs: Option<Rules>,
    pub metric_relabel_configs: Option<Rules>,
    pub body_size_limit: Option<Size>,
    pub sample_limit: Option<Count>,
    pub target_limit: Option<Count>,
    pub label_limit: Option<Count>,
    pub label_name_length_limit: Option<Count>,
    pub label_value_length_limit: Option<Count>,
    pub native_histogram_bucket_limit: Option<Count>,
    pub native_histogram_min_bucket_factor: Option<f64>,
    pub keep_dropped_targets: Option<Count>,
    pub metric_name_validation_scheme: Option<ValidationScheme>,
    pub metric_name_escaping_scheme: Option<EscapingScheme>,
}

/// `http` unless given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Scheme {
    Http,
    Https,
}

impl<'de> Deserialize<'de> for Scheme {
    /// In any case, as in a URL.
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match String::deserialize(deserializer)?.to_ascii_lowercase().as_str() {
            "http" => Ok(Self::Http),
            "https" => Ok(Self::Https),
            other => Err(serde::de::Error::unknown_variant(other, &["http", "https"])),
        }
    }
}

impl Targets {
    /// Refuses URLs where addresses belong, as long as no rule can make addresses of them.
    pub fn check_addresses(&self, rules: Option<&Rules>) -> Result<(), String> {
        let has_rules = rules.is_some_and(|rules| !rules.is_empty());
        match self.discovery.addresses().find(|address| !has_rules && address.contains('/')) {
            Some(address) => Err(format!(
                "{address:?} is not a valid hostname; write host:port, and set the scheme and the path in their own keys"
            )),
            None => Ok(()),
        }
    }

    /// Has relative paths begin in `folder`.
    pub fn set_folder(&mut self, folder: &Path) {
        self.discovery.set_folder(folder);
        self.client.set_folder(folder);
    }
}

impl Inline for Targets {
    fn keys() -> Vec<&'static [&'static str]> {
        [Discovery::keys(), HttpClient::keys()].concat()
    }

    fn read<'de, A: serde::de::MapAccess<'de>>(
        &mut self,
        key: &str,
        map: &mut A,
    ) -> Result<bool, A::Error> {
        Ok(self.discovery.read(key, map)? || self.client.read(key, map)?)
    }
}

impl Check for Targets {
    fn check(&self, (): &()) -> Result<(), String> {
        self.client.check(&())
    }
}

impl JobSettings {
    /// Has relative paths begin in `folder`.
    pub fn set_folder(&mut self, folder: &Path) {
        self.scrape_failure_log_file.iter_mut().for_each(|path| join_folder(folder, path));
    }

    /// Gives each setting that the job lacks the value that it has nevertheless: `global`'s, or Prometheus' default. As
    /// there, a limit of zero is none of the job's own.
    ///
    /// # Errors
    /// When a setting cannot be together with one that the job inherits.
    pub fn inherit(&mut self, global: &Global) -> Result<(), String> {
        let interval = self.scrape_interval.filter(|interval| interval.ms > 0);
        let interval = interval.unwrap_or_else(|| global.interval());
        let timeout = self.scrape_timeout.filter(|timeout| timeout.ms > 0);
        let timeout = timeout.unwrap_or_else(|| global.timeout().min(interval));
        if timeout > interval {
            let job = self.job_name.as_deref().unwrap_or_default();
            return Err(format!(
                "scrape timeout greater than scrape interval for scrape config with job name {job:?}"
            ));
        }
        (self.scrape_interval, self.scrape_timeout) = (Some(interval), Some(timeout));
        self.metrics_path.get_or_insert_with(|| "/metrics".to_owned());
        self.scheme.get_or_insert(Scheme::Http);
        self.honor_timestamps.get_or_insert(true);
        self.enable_compression.get_or_insert(true);
        self.inherit_formats(global);
        self.inherit_limits(global);
        if self.scrape_failure_log_file.as_ref().is_none_or(String::is_empty) {
            self.scrape_failure_log_file.clone_from(&global.scrape_failure_log_file);
        }
        self.inherit_names(global)
    }

    fn inherit_formats(&mut self, global: &Global) {
        for (own, inherited) in [
            (&mut self.scrape_native_histograms, global.scrape_native_histograms),
            (&mut self.always_scrape_classic_histograms, global.always_scrape_classic_histograms),
            (
                &mut self.convert_classic_histograms_to_nhcb,
                global.convert_classic_histograms_to_nhcb,
            ),
            (&mut self.extra_scrape_metrics, global.extra_scrape_metrics),
        ] {
            *own = own.or(inherited);
        }
        let has_native = self.scrape_native_histograms == Some(true);
        let inherited = || {
            let protocols = global.scrape_protocols.clone();
            protocols.unwrap_or_else(|| ScrapeProtocol::usual(has_native))
        };
        self.scrape_protocols.get_or_insert_with(inherited);
    }

    fn inherit_limits(&mut self, global: &Global) {
        for (own, inherited) in [
            (&mut self.sample_limit, global.sample_limit),
            (&mut self.target_limit, global.target_limit),
            (&mut self.label_limit, global.label_limit),
            (&mut self.label_name_length_limit, global.label_name_length_limit),
            (&mut self.label_value_length_limit, global.label_value_length_limit),
            (&mut self.keep_dropped_targets, global.keep_dropped_targets),
        ] {
            *own = own.filter(|Count(limit)| *limit > 0).or(inherited);
        }
        let own = self.body_size_limit.filter(|limit| limit.bytes > 0);
        self.body_size_limit = own.or(global.body_size_limit);
    }

    /// A job that says which names are valid says also how others are escaped, if nothing else does.
    fn inherit_names(&mut self, global: &Global) -> Result<(), String> {
        let valid = |scheme: &ValidationScheme| *scheme != ValidationScheme::Unset;
        let escaping = |scheme: &EscapingScheme| *scheme != EscapingScheme::Unset;
        let inherited = global.metric_name_validation_scheme.filter(valid);
        let inherited = inherited.unwrap_or(ValidationScheme::Utf8);
        let own = self.metric_name_validation_scheme.filter(valid);
        let names = own.unwrap_or(inherited);
        let of_global = global.metric_name_escaping_scheme.filter(escaping);
        let of_global = of_global.filter(|_| own.is_none());
        let escaped = self.metric_name_escaping_scheme.filter(escaping).or(of_global);
        let escaped = escaped.unwrap_or_else(|| names.escaping());
        if escaped == EscapingScheme::AllowUtf8 && names != ValidationScheme::Utf8 {
            return Err(
                "utf8 metric names requested but validation scheme is not set to UTF8".to_owned()
            );
        }
        self.metric_name_validation_scheme = Some(names);
        self.metric_name_escaping_scheme = Some(escaped);
        Ok(())
    }
}

impl Check<Targets> for JobSettings {
    fn check(&self, targets: &Targets) -> Result<(), String> {
        if self.job_name.as_ref().is_none_or(String::is_empty) {
            return Err("job_name is empty".to_owned());
        }
        check_protocols(self.scrape_protocols.as_ref())?;
        targets.check_addresses(self.relabel_configs.as_ref())
    }
}
