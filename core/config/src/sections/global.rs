//! `global`: defaults for jobs and rules, and the external labels.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::inline::Check;
use crate::values::{Count, LabelSet, Period, Size, join_folder};

/// Each setting holds for jobs and rules that have none of their own.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Global {
    /// A minute unless given.
    pub scrape_interval: Option<Period>,
    /// Ten seconds unless given, or the interval if that is shorter.
    pub scrape_timeout: Option<Period>,
    pub scrape_protocols: Option<Vec<ScrapeProtocol>>,
    pub scrape_native_histograms: Option<bool>,
    pub always_scrape_classic_histograms: Option<bool>,
    pub convert_classic_histograms_to_nhcb: Option<bool>,
    pub extra_scrape_metrics: Option<bool>,
    pub scrape_failure_log_file: Option<String>,
    /// A minute unless given.
    pub evaluation_interval: Option<Period>,
    pub rule_query_offset: Option<Period>,
    pub query_log_file: Option<String>,
    pub external_labels: Option<LabelSet>,
    pub body_size_limit: Option<Size>,
    pub sample_limit: Option<Count>,
    pub target_limit: Option<Count>,
    pub label_limit: Option<Count>,
    pub label_name_length_limit: Option<Count>,
    pub label_value_length_limit: Option<Count>,
    pub keep_dropped_targets: Option<Count>,
    pub metric_name_validation_scheme: Option<ValidationScheme>,
    pub metric_name_escaping_scheme: Option<EscapingScheme>,
}

/// Prometheus' default.
const SCRAPE_INTERVAL: Period = Period { ms: 60_000 };

/// Prometheus' default for `evaluation_interval`.
pub const EVALUATION_INTERVAL: Period = Period { ms: 60_000 };

/// Prometheus' default, or the interval if that is shorter.
const SCRAPE_TIMEOUT: Period = Period { ms: 10_000 };

/// A format that targets are asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
pub enum ScrapeProtocol {
    PrometheusProto,
    #[serde(rename = "PrometheusText0.0.4")]
    PrometheusText0,
    #[serde(rename = "PrometheusText1.0.0")]
    PrometheusText1,
    #[serde(rename = "OpenMetricsText0.0.1")]
    OpenMetricsText0,
    #[serde(rename = "OpenMetricsText1.0.0")]
    OpenMetricsText1,
}

/// Which names metrics and labels may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ValidationScheme {
    #[serde(rename = "")]
    Unset,
    Utf8,
    Legacy,
}

/// How targets that know only legacy names escape all others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum EscapingScheme {
    #[serde(rename = "")]
    Unset,
    #[serde(rename = "allow-utf-8")]
    AllowUtf8,
    Underscores,
    Dots,
    Values,
}

/// Refuses a list of formats that is empty or has one twice.
pub fn check_protocols(protocols: Option<&Vec<ScrapeProtocol>>) -> Result<(), String> {
    let Some(protocols) = protocols else { return Ok(()) };
    if protocols.is_empty() {
        return Err("scrape_protocols cannot be empty".to_owned());
    }
    let is_twice = |(i, protocol)| protocols[..i].contains(protocol);
    match protocols.iter().enumerate().any(is_twice) {
        true => Err("duplicated protocol in scrape_protocols".to_owned()),
        false => Ok(()),
    }
}

impl ScrapeProtocol {
    /// What targets are asked for unless the file says otherwise. Only protobuf has native histograms.
    pub fn usual(has_native_histograms: bool) -> Vec<Self> {
        let texts = [
            Self::OpenMetricsText1,
            Self::OpenMetricsText0,
            Self::PrometheusText1,
            Self::PrometheusText0,
        ];
        has_native_histograms.then_some(Self::PrometheusProto).into_iter().chain(texts).collect()
    }
}

impl ValidationScheme {
    /// How targets are asked to write names that are not valid.
    pub const fn escaping(self) -> EscapingScheme {
        match self {
            Self::Legacy => EscapingScheme::Underscores,
            Self::Unset | Self::Utf8 => EscapingScheme::AllowUtf8,
        }
    }
}

impl Global {
    /// The interval of jobs that have none of their own. As in Prometheus, zero stands for the default.
    pub fn interval(&self) -> Period {
        self.scrape_interval.filter(|interval| interval.ms > 0).unwrap_or(SCRAPE_INTERVAL)
    }

    /// The timeout of jobs that have none of their own and scrape often enough.
    pub fn timeout(&self) -> Period {
        let own = self.scrape_timeout.filter(|timeout| timeout.ms > 0);
        own.unwrap_or_else(|| SCRAPE_TIMEOUT.min(self.interval()))
    }

    /// Has relative paths begin in `folder`.
    pub fn set_folder(&mut self, folder: &Path) {
        let paths = [&mut self.scrape_failure_log_file, &mut self.query_log_file];
        paths.into_iter().flatten().for_each(|path| join_folder(folder, path));
    }
}

impl Check for Global {
    fn check(&self, (): &()) -> Result<(), String> {
        if self.scrape_timeout > Some(self.interval()) {
            return Err("global scrape timeout greater than scrape interval".to_owned());
        }
        if self.external_labels.iter().flatten().any(|(name, _)| name.is_empty()) {
            return Err(r#""" is not a valid label name"#.to_owned());
        }
        check_protocols(self.scrape_protocols.as_ref())
    }
}
