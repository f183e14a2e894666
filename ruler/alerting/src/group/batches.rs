//! Which rules of a group may be evaluated at the same time.
//!
//! Two rules depend on each other if one may read what the other writes, or if both may write the same series. That
//! follows from the names and labels of rules and the selectors in their expressions. A selector without a name may
//! read anything; so may a template with a query.

use std::ops::Range;

use model::Matcher;
use model::labels::METRIC_NAME;

use super::{Rule, RuleGroup, RuleText};
use crate::alert::{ALERT_NAME, ALERTS, ALERTS_FOR_STATE};

/// The most rules of a batch. No node evaluates as many of a group at a time, and each is compared with all others.
const BATCH_RULES_MAX: usize = 64;

/// The labels that are known of series before they are written.
type KnownLabels<'a> = Vec<(&'a str, &'a str)>;

impl RuleGroup {
    /// The rules, cut so that those of one piece may be evaluated at the same time. If the pieces are evaluated one
    /// after the other, the results are those of all rules in their order.
    #[must_use]
    pub fn batches(&self) -> Vec<Range<usize>> {
        let mut batches: Vec<Range<usize>> = vec![];
        for (next, rule) in self.rules.iter().enumerate() {
            let is_independent = |batch: &&mut Range<usize>| {
                let others = &self.rules[batch.start..batch.end];
                others.len() < BATCH_RULES_MAX && !others.iter().any(|other| depend(other, rule))
            };
            match batches.last_mut().filter(is_independent) {
                Some(batch) => batch.end = next + 1,
                None => batches.push(next..next + 1),
            }
        }
        batches
    }

    /// Whether a template of one of its rules may evaluate an expression.
    #[must_use]
    pub fn has_template_queries(&self) -> bool {
        self.rules.iter().any(has_query)
    }
}

fn depend(one: &Rule, other: &Rule) -> bool {
    may_read(one, other) || may_read(other, one) || may_write_the_same(one, other)
}

fn may_read(reader: &Rule, writer: &Rule) -> bool {
    let selectors = reader.expression().expr().selectors();
    let may_select = |selector: &&[Matcher]| {
        writes(writer).iter().any(|series| {
            selector.iter().all(|matcher| {
                let known = series.iter().find(|(name, _)| *name == matcher.name());
                known.is_none_or(|(_, value)| matcher.matches(value))
            })
        })
    };
    has_query(reader) || selectors.iter().any(may_select)
}

fn may_write_the_same(one: &Rule, other: &Rule) -> bool {
    let differ = |one: &KnownLabels<'_>, other: &KnownLabels<'_>| {
        let value = |name: &str| other.iter().find(|(other, _)| *other == name);
        one.iter().any(|(name, here)| value(name).is_some_and(|(_, there)| there != here))
    };
    let others = writes(other);
    writes(one).iter().any(|one| others.iter().any(|other| !differ(one, other)))
}

/// What is known of the series that a rule writes.
fn writes(rule: &Rule) -> Vec<KnownLabels<'_>> {
    match rule {
        Rule::Recording(rule) => {
            let labels = rule.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            vec![labels.chain([(METRIC_NAME, rule.name.as_str())]).collect()]
        }
        Rule::Alerting(rule) => {
            let labels = rule.labels.iter();
            let labels = labels.filter_map(|(name, text)| Some((name.as_str(), text.literal()?)));
            let labels: Vec<_> = labels.filter(|(name, _)| *name != ALERT_NAME).collect();
            let series = |metric| {
                let own = [(METRIC_NAME, metric), (ALERT_NAME, rule.name.as_str())];
                labels.iter().copied().chain(own).collect()
            };
            vec![series(ALERTS), series(ALERTS_FOR_STATE)]
        }
    }
}

/// Whether a template of the rule may evaluate an expression.
fn has_query(rule: &Rule) -> bool {
    let Rule::Alerting(rule) = rule else { return false };
    let mut texts = rule.labels.values().chain(rule.annotations.values());
    texts.any(|text: &RuleText| text.literal().is_none() && text.text().contains("query"))
}
