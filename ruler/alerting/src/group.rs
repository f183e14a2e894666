//! Groups of rules: what is evaluated together, in which order, and when.
//!
//! ```text
//!  rule file ─► RuleGroup: rules in their order ─► batches: which may run at the same time
//!  RuleGroupId: tenant, namespace, name ─► slots: at which instants, the same on every node
//!                                       └► keys of its records
//! ```
//!
//! A rule sees what the rules before it have written at the same instant. Batches change nothing about that.

mod batches;
mod id;
mod yaml;

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use promql::expression::Expression;
use xxhash_rust::xxh3::Xxh3;

use crate::template::{
    Expansion, QueryAnswers, RuleScope, Template, TemplateError, TemplateMistake,
};

pub use id::RuleGroupId;

/// Rules that are evaluated at the same instants, one after the other.
#[derive(Debug, Clone)]
pub struct RuleGroup {
    /// Unique in its file.
    pub name: String,
    /// How often it is evaluated; `global.evaluation_interval` unless given.
    pub interval: Option<Duration>,
    /// How far before its instant it reads and writes; `global.rule_query_offset` unless given.
    pub query_offset: Option<Duration>,
    /// The most series that a recording rule may write, and alerts that an alerting rule may hold; 0 for any number.
    pub limit: usize,
    /// `sources: all`: its rules read `query.sources` as well as their own cluster.
    pub reads_sources: bool,
    /// `partial_response_strategy: warn`: its rules are evaluated without the sources that fail.
    pub allows_partial_response: bool,
    /// In their order, with the labels of the group among their own.
    pub rules: Vec<Rule>,
}

/// What is done with the result of an expression.
#[derive(Debug, Clone)]
pub enum Rule {
    /// It is stored.
    Recording(RecordingRule),
    /// It raises alerts.
    Alerting(AlertingRule),
}

/// Stores the result of an expression as new series.
#[derive(Debug, Clone)]
pub struct RecordingRule {
    /// The metric's name.
    pub name: String,
    /// What is evaluated.
    pub expression: Arc<Expression>,
    /// Set on each series. An empty value removes the label.
    pub labels: BTreeMap<String, String>,
}

/// Raises an alert for each series in the result of an expression.
#[derive(Debug, Clone)]
pub struct AlertingRule {
    /// The label `alertname`.
    pub name: String,
    /// What is evaluated.
    pub expression: Arc<Expression>,
    /// How long a series has to be in the result before its alert fires.
    pub for_duration: Duration,
    /// How long an alert goes on firing after its series has left the result.
    pub keep_firing_for: Duration,
    /// Set on each alert. An empty value removes the label.
    pub labels: BTreeMap<String, RuleText>,
    /// What people read.
    pub annotations: BTreeMap<String, RuleText>,
}

/// A label or an annotation of an alerting rule.
#[derive(Debug, Clone)]
pub struct RuleText {
    text: String,
    /// `None` if the text is the same for every alert.
    template: Option<Template>,
}

impl RuleGroup {
    /// A key for each rule, unique in the group, under which its alerts are kept. Rules with the same name and labels
    /// are counted in their order, so a change of anything else keeps the alerts, as in Prometheus.
    #[must_use]
    pub fn rule_keys(&self) -> Vec<String> {
        let mut seen = HashMap::new();
        let keys = self.rules.iter().map(|rule| {
            let mut key = format!("{}-{:016x}", rule.name(), rule.labels_hash());
            let count = seen.entry(key.clone()).or_insert(0_usize);
            *count += 1;
            if *count > 1 {
                write!(key, "-{count}").expect("a String takes any text");
            }
            key
        });
        keys.collect()
    }
}

impl Rule {
    /// The name of the metric or of the alert.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Recording(rule) => &rule.name,
            Self::Alerting(rule) => &rule.name,
        }
    }

    /// What is evaluated.
    #[must_use]
    pub const fn expression(&self) -> &Arc<Expression> {
        match self {
            Self::Recording(rule) => &rule.expression,
            Self::Alerting(rule) => &rule.expression,
        }
    }

    /// The labels as the file has them, templates and all.
    #[must_use]
    pub fn labels(&self) -> BTreeMap<&str, &str> {
        match self {
            Self::Recording(rule) => {
                rule.labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
            }
            Self::Alerting(rule) => {
                rule.labels.iter().map(|(name, value)| (name.as_str(), value.text())).collect()
            }
        }
    }

    fn labels_hash(&self) -> u64 {
        let mut hasher = Xxh3::new();
        hasher.update(&[u8::from(matches!(self, Self::Alerting(_)))]);
        for text in self.labels().into_iter().flat_map(|(name, value)| [name, value]) {
            hasher.update(text.as_bytes());
            // No text has this byte.
            hasher.update(&[0xff]);
        }
        hasher.digest()
    }
}

impl RuleText {
    /// Reads a text of the alerting rule `alert`.
    ///
    /// # Errors
    /// When it is a template with a mistake.
    pub fn parse(alert: &str, text: &str) -> Result<Self, TemplateError> {
        let template = match text.contains("{{") {
            true => Some(Template::parse_rule(&format!("__alert_{alert}"), text)?),
            false => None,
        };
        Ok(Self { text: text.to_owned(), template })
    }

    /// As it was written.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The parts that fail whenever they are expanded.
    pub(crate) fn mistakes(&self) -> Vec<TemplateMistake> {
        self.template.as_ref().map(Template::rule_mistakes).unwrap_or_default()
    }

    /// The text of every alert, if they all have the same.
    #[must_use]
    pub fn literal(&self) -> Option<&str> {
        self.template.is_none().then_some(&self.text)
    }

    /// The text of one alert, or the query that it needs first.
    ///
    /// # Errors
    /// When the template cannot be expanded.
    pub fn expand(
        &self,
        scope: &RuleScope<'_>,
        answers: &QueryAnswers,
    ) -> Result<Expansion, TemplateError> {
        match &self.template {
            Some(template) => template.expand_rule(scope, answers),
            None => Ok(Expansion::Text(self.text.clone())),
        }
    }
}

#[cfg(test)]
mod tests;
