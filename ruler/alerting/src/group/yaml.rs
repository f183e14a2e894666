//! A group of rules as YAML, in the form of rule files.

use std::collections::BTreeMap;
use std::time::Duration;

use model::time::{format_duration, millis};
use serde::Serialize;

use super::{Rule, RuleGroup};

/// A PromQL string. Every version parses it, and fails a rule that has it as its expression.
const UNSUPPORTED: &str = r#""this node does not support sources: all; upgrade it""#;

/// The same for a group with an enforced label.
const UNENFORCED: &str = r#""this node does not support enforced_namespace_label; upgrade it""#;

/// A group with the keys of a file.
#[derive(Serialize)]
struct GroupKeys<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    interval: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    query_offset: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sources: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partial_response_strategy: Option<&'static str>,
    rules: Vec<RuleKeys<'a>>,
}

/// A rule with the keys of a file.
#[derive(Default, Serialize)]
struct RuleKeys<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    record: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    alert: Option<&'a str>,
    expr: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    r#for: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_firing_for: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    annotations: BTreeMap<&'a str, &'a str>,
}

impl RuleGroup {
    /// The group in the form of rule files. Its labels are among those of its rules.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        self.keys().to_yaml()
    }

    /// What versions without `sources` evaluate instead: the same rules, all of which fail, so their alerts stay as they are.
    /// These versions would resolve the alerts of a group that they cannot parse, or that they evaluate without its sources.
    #[must_use]
    pub fn to_failing_yaml(&self) -> String {
        self.with_expression(UNSUPPORTED)
    }

    /// The same for versions that would not add an enforced label to the queries of templates.
    #[must_use]
    pub fn to_unenforceable_yaml(&self) -> String {
        self.with_expression(UNENFORCED)
    }

    fn with_expression(&self, expression: &'static str) -> String {
        let mut group = GroupKeys { sources: None, partial_response_strategy: None, ..self.keys() };
        for rule in &mut group.rules {
            rule.expr = expression;
            rule.annotations.clear();
        }
        group.to_yaml()
    }

    fn keys(&self) -> GroupKeys<'_> {
        GroupKeys {
            name: &self.name,
            interval: self.interval.map(text),
            query_offset: self.query_offset.map(text),
            limit: (self.limit > 0).then_some(self.limit),
            sources: self.reads_sources.then_some("all"),
            partial_response_strategy: self.allows_partial_response.then_some("warn"),
            rules: self.rules.iter().map(RuleKeys::new).collect(),
        }
    }
}

impl GroupKeys<'_> {
    fn to_yaml(&self) -> String {
        serde_saphyr::to_string(self).expect("texts and numbers have a form in YAML")
    }
}

impl<'a> RuleKeys<'a> {
    fn new(rule: &'a Rule) -> Self {
        let keys =
            Self { expr: rule.expression().text(), labels: rule.labels(), ..Self::default() };
        match rule {
            Rule::Recording(rule) => Self { record: Some(&rule.name), ..keys },
            Rule::Alerting(rule) => Self {
                alert: Some(&rule.name),
                r#for: (!rule.for_duration.is_zero()).then(|| text(rule.for_duration)),
                keep_firing_for: (!rule.keep_firing_for.is_zero())
                    .then(|| text(rule.keep_firing_for)),
                annotations: rule
                    .annotations
                    .iter()
                    .map(|(name, text)| (name.as_str(), text.text()))
                    .collect(),
                ..keys
            },
        }
    }
}

/// Writes `1d1h` as `25h`, as all versions do, because nodes compare this text with the stored one.
fn text(duration: Duration) -> String {
    const HOUR_MS: i64 = 3_600_000;
    let ms = millis(duration);
    match (ms / HOUR_MS, ms % HOUR_MS) {
        (hours, 0) if hours % 24 != 0 => format!("{hours}h"),
        (hours @ 1.., rest_ms @ 1..) => format!("{hours}h{}", format_duration(rest_ms)),
        _ => format_duration(ms),
    }
}
