//! The part of a configuration file that a node cannot start without: known keys on the first two levels, and
//! external labels.
//!
//! A file that a node has started with must go on working after an upgrade. So a node starts with any other mistake,
//! and leaves out what has it.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::values::Text;

/// Prometheus' sections, `query` and `kubernetes_resources`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Outline {
    global: Option<Global>,
    runtime: Option<IgnoredAny>,
    scrape_configs: Option<IgnoredAny>,
    scrape_config_files: Option<IgnoredAny>,
    rule_files: Option<IgnoredAny>,
    alerting: Option<IgnoredAny>,
    remote_write: Option<IgnoredAny>,
    remote_read: Option<IgnoredAny>,
    query: Option<IgnoredAny>,
    kubernetes_resources: Option<IgnoredAny>,
    storage: Option<IgnoredAny>,
    tracing: Option<IgnoredAny>,
    otlp: Option<IgnoredAny>,
}

/// Prometheus' `global` section.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "read for the check of its keys")]
struct Global {
    scrape_interval: Option<IgnoredAny>,
    scrape_timeout: Option<IgnoredAny>,
    scrape_protocols: Option<IgnoredAny>,
    scrape_classic_histograms: Option<IgnoredAny>,
    scrape_native_histograms: Option<IgnoredAny>,
    always_scrape_classic_histograms: Option<IgnoredAny>,
    convert_classic_histograms_to_nhcb: Option<IgnoredAny>,
    scrape_failure_log_file: Option<IgnoredAny>,
    extra_scrape_metrics: Option<IgnoredAny>,
    evaluation_interval: Option<IgnoredAny>,
    rule_query_offset: Option<IgnoredAny>,
    external_labels: Option<BTreeMap<String, Text>>,
    query_log_file: Option<IgnoredAny>,
    body_size_limit: Option<IgnoredAny>,
    sample_limit: Option<IgnoredAny>,
    target_limit: Option<IgnoredAny>,
    label_limit: Option<IgnoredAny>,
    label_name_length_limit: Option<IgnoredAny>,
    label_value_length_limit: Option<IgnoredAny>,
    keep_dropped_targets: Option<IgnoredAny>,
    metric_name_validation_scheme: Option<IgnoredAny>,
    metric_name_escaping_scheme: Option<IgnoredAny>,
}

impl Outline {
    /// The external labels as they are written.
    pub(super) fn external_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let labels = self.global.as_ref().and_then(|global| global.external_labels.as_ref());
        labels.into_iter().flatten().map(|(name, Text(value))| (name.as_str(), value.as_str()))
    }

    /// The sections that are there.
    pub(super) fn sections(&self) -> Vec<&'static str> {
        let sections = [
            ("global", self.global.is_some()),
            ("runtime", self.runtime.is_some()),
            ("scrape_configs", self.scrape_configs.is_some()),
            ("scrape_config_files", self.scrape_config_files.is_some()),
            ("rule_files", self.rule_files.is_some()),
            ("alerting", self.alerting.is_some()),
            ("remote_write", self.remote_write.is_some()),
            ("remote_read", self.remote_read.is_some()),
            ("query", self.query.is_some()),
            ("kubernetes_resources", self.kubernetes_resources.is_some()),
            ("storage", self.storage.is_some()),
            ("tracing", self.tracing.is_some()),
            ("otlp", self.otlp.is_some()),
        ];
        sections.into_iter().filter_map(|(key, is_present)| is_present.then_some(key)).collect()
    }
}
