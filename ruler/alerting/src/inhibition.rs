//! Which alerts are kept quiet by others that fire.
//!
//! The sources of each rule are found by the labels that must be equal, so an alert is judged by one look-up for each rule,
//! however many fire. An alert that meets the conditions of both sides of a rule is not kept quiet by another that does, too,
//! nor by itself.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use model::{Labels, TimestampMs};

use crate::alert_matcher::AlertMatchers;
use crate::config::inhibit_rule::InhibitRule;
use crate::posted_alert::{Fingerprint, PostedAlert};

/// The alerts that keep others quiet.
#[derive(Debug, Clone, Default)]
pub struct InhibitionIndex {
    rules: Vec<IndexedRule>,
}

/// A rule, and the alerts that meet the conditions of its source.
#[derive(Debug, Clone)]
struct IndexedRule {
    source: AlertMatchers,
    target: AlertMatchers,
    /// Labels that must be equal.
    equal: BTreeSet<String>,
    /// By the values of these labels.
    sources: HashMap<Labels, BTreeMap<Fingerprint, Source>>,
}

#[derive(Debug, Clone, Copy)]
struct Source {
    ends_at_ms: Option<TimestampMs>,
    /// Whether it meets the target's conditions, too.
    is_target: bool,
}

impl InhibitionIndex {
    /// The rules of a configuration, while nothing fires.
    #[must_use]
    pub fn new(rules: &[InhibitRule]) -> Self {
        Self { rules: rules.iter().map(IndexedRule::new).collect() }
    }

    /// Takes note of an alert that is new or has changed. Silenced ones keep others quiet, too.
    pub fn put(&mut self, alert: &PostedAlert) {
        let fingerprint = alert.fingerprint();
        for rule in &mut self.rules {
            if !rule.source.matches(&alert.labels) {
                continue;
            }
            let is_target = rule.target.matches(&alert.labels);
            let source = Source { ends_at_ms: alert.ends_at_ms, is_target };
            let equal = rule.equal_labels(&alert.labels);
            rule.sources.entry(equal).or_default().insert(fingerprint, source);
        }
    }

    /// Forgets an alert.
    pub fn remove(&mut self, labels: &Labels) {
        let fingerprint = Fingerprint::of(labels);
        for rule in &mut self.rules {
            let equal = rule.equal_labels(labels);
            let Some(sources) = rule.sources.get_mut(&equal) else { continue };
            sources.remove(&fingerprint);
            if sources.is_empty() {
                rule.sources.remove(&equal);
            }
        }
    }

    /// An alert that fires at a time, and keeps one with these labels quiet.
    #[must_use]
    pub fn inhibited_by(&self, labels: &Labels, now_ms: TimestampMs) -> Option<Fingerprint> {
        self.rules.iter().find_map(|rule| rule.inhibited_by(labels, now_ms))
    }
}

impl IndexedRule {
    fn new(rule: &InhibitRule) -> Self {
        Self {
            source: rule.source().into(),
            target: rule.target().into(),
            equal: rule.equal.iter().flatten().cloned().collect(),
            sources: HashMap::new(),
        }
    }

    /// A label that is missing equals one that is missing.
    fn equal_labels(&self, labels: &Labels) -> Labels {
        labels.retain(|name| self.equal.contains(name))
    }

    fn inhibited_by(&self, labels: &Labels, now_ms: TimestampMs) -> Option<Fingerprint> {
        if !self.target.matches(labels) {
            return None;
        }
        let sources = self.sources.get(&self.equal_labels(labels))?;
        let is_source = self.source.matches(labels);
        let is_quieting = |source: &Source| {
            let has_ended = source.ends_at_ms.is_some_and(|end_ms| end_ms <= now_ms);
            let is_on_both_sides = is_source && source.is_target;
            !has_ended && !is_on_both_sides
        };
        sources.iter().find(|(_, source)| is_quieting(source)).map(|(fingerprint, _)| *fingerprint)
    }
}

#[cfg(test)]
mod tests;
