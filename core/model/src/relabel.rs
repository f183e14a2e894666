//! Relabeling: rules that change labels, or drop whatever has them.
//!
//! They do what Prometheus' rules do (`model/relabel/relabel.go`). Rules run in their order, and a drop ends them. An
//! absent label has the empty value; one that becomes empty is removed.

mod letter_case;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};

use md5::{Digest, Md5};

use crate::labels::is_legacy_name;
use crate::matcher::{GoRegex, GoTemplate, MatchOp, Matcher, MatcherError};

/// Labels by name, for whoever changes them.
pub type LabelMap = BTreeMap<String, String>;

/// The largest compiled expression of a rule, in bytes. Rules are the operator's, so they may take more than those of
/// queries.
const REGEX_BYTES_MAX: usize = 64 << 20;

/// A rule as it is configured. The fields have Prometheus' names, and its defaults.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct RuleSettings {
    /// What the rule does.
    pub action: RelabelAction,
    /// The labels whose values are joined for the rule.
    pub source_labels: Vec<String>,
    /// Stands between these values.
    pub separator: String,
    /// Has to match all of the joined values, or of a label's name.
    pub regex: String,
    /// What hashes are taken modulo of; not 0.
    pub modulus: u64,
    /// The label that is set or compared.
    pub target_label: String,
    /// The new value, or the new name.
    pub replacement: String,
    /// Whether names are limited to ASCII letters, digits and underscores (`metric_name_validation_scheme: legacy`).
    pub has_legacy_names: bool,
}

/// What a rule does. Each is displayed as it is written in a configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RelabelAction {
    /// Sets a label if the expression matches.
    Replace,
    /// Drops what the expression does not match.
    Keep,
    /// Drops what the expression matches.
    Drop,
    /// Drops what has another value in the target label.
    KeepEqual,
    /// Drops what has the same value in the target label.
    DropEqual,
    /// Sets a label to the hash of the values.
    HashMod,
    /// Copies labels to other names.
    LabelMap,
    /// Removes the labels whose names the expression matches.
    LabelDrop,
    /// Removes all other labels.
    LabelKeep,
    /// Sets a label to the values in lower case.
    Lowercase,
    /// Sets a label to the values in upper case.
    Uppercase,
}

/// One rule, ready to be applied.
#[derive(Debug, Clone)]
pub struct LabelRule {
    settings: RuleSettings,
    step: Step,
}

/// A rule's action with what that needs.
#[derive(Debug, Clone)]
enum Step {
    Replace {
        regex: GoRegex,
        target: GoTemplate,
        value: GoTemplate,
    },
    /// Drops all whose values do not match.
    Keep(Matcher),
    /// Drops all but those whose values are equal, or are not.
    KeepEqual(bool),
    HashMod,
    MapLabels {
        regex: GoRegex,
        name: GoTemplate,
    },
    /// Removes labels whose names do not match.
    KeepLabels(Matcher),
    ChangeCase(fn(&str) -> String),
}

/// What a rule made of the labels, as users see it who look for a mistake in their rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelabelStep {
    /// The labels after the rule; none if it or one before it has dropped them.
    pub output: LabelMap,
    /// Whether nothing has dropped them.
    pub keep: bool,
}

/// Applies rules in their order. `false` if one of them drops what has the labels.
#[must_use]
pub fn relabel(rules: &[LabelRule], labels: &mut LabelMap) -> bool {
    rules.iter().all(|rule| rule.apply(labels))
}

/// What each rule makes of `labels`.
#[must_use]
pub fn relabel_steps(rules: &[LabelRule], mut labels: LabelMap) -> Vec<RelabelStep> {
    let mut keep = true;
    let steps = rules.iter().map(|rule| {
        keep = keep && rule.apply(&mut labels);
        RelabelStep { output: if keep { labels.clone() } else { LabelMap::new() }, keep }
    });
    steps.collect()
}

impl Default for RuleSettings {
    fn default() -> Self {
        Self {
            action: RelabelAction::Replace,
            source_labels: Vec::new(),
            separator: ";".to_owned(),
            regex: "(.*)".to_owned(),
            modulus: 0,
            target_label: String::new(),
            replacement: "$1".to_owned(),
            has_legacy_names: false,
        }
    }
}

impl RelabelAction {
    /// All of them in their order, each with its name in a configuration.
    pub const NAMED: [(&'static str, Self); 11] = [
        ("replace", Self::Replace),
        ("keep", Self::Keep),
        ("drop", Self::Drop),
        ("keepequal", Self::KeepEqual),
        ("dropequal", Self::DropEqual),
        ("hashmod", Self::HashMod),
        ("labelmap", Self::LabelMap),
        ("labeldrop", Self::LabelDrop),
        ("labelkeep", Self::LabelKeep),
        ("lowercase", Self::Lowercase),
        ("uppercase", Self::Uppercase),
    ];
}

impl fmt::Display for RelabelAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAMED[*self as usize].0)
    }
}

impl LabelRule {
    /// Compiles a rule.
    ///
    /// # Errors
    /// When its expression does not compile, or takes more than 64 MiB.
    pub fn new(settings: RuleSettings) -> Result<Self, MatcherError> {
        let regex = || GoRegex::with_size_limit(&settings.regex, REGEX_BYTES_MAX);
        let matcher = |op| Matcher::with_size_limit("", op, &settings.regex, REGEX_BYTES_MAX);
        let step = match settings.action {
            RelabelAction::Replace => {
                let regex = regex()?;
                let target = regex.template(&settings.target_label);
                Step::Replace { target, value: regex.template(&settings.replacement), regex }
            }
            RelabelAction::Keep => Step::Keep(matcher(MatchOp::Regex)?),
            RelabelAction::Drop => Step::Keep(matcher(MatchOp::NotRegex)?),
            RelabelAction::KeepEqual => Step::KeepEqual(true),
            RelabelAction::DropEqual => Step::KeepEqual(false),
            RelabelAction::HashMod => Step::HashMod,
            RelabelAction::LabelMap => {
                let regex = regex()?;
                Step::MapLabels { name: regex.template(&settings.replacement), regex }
            }
            RelabelAction::LabelKeep => Step::KeepLabels(matcher(MatchOp::Regex)?),
            RelabelAction::LabelDrop => Step::KeepLabels(matcher(MatchOp::NotRegex)?),
            RelabelAction::Lowercase => Step::ChangeCase(letter_case::lower),
            RelabelAction::Uppercase => Step::ChangeCase(letter_case::upper),
        };
        Ok(Self { settings, step })
    }

    /// What the rule was made of.
    #[must_use]
    pub const fn settings(&self) -> &RuleSettings {
        &self.settings
    }

    /// Whether this is a `keep` or `drop` rule that drops what has these label values.
    #[must_use]
    pub fn drops<'a>(&self, value: impl Fn(&str) -> &'a str) -> bool {
        let Step::Keep(matcher) = &self.step else { return false };
        !matcher.matches(&self.join(value))
    }

    /// Changes `labels`. `false` if the rule drops what has them.
    fn apply(&self, labels: &mut LabelMap) -> bool {
        match &self.step {
            Step::Keep(matcher) => return matcher.matches(&self.joined(labels)),
            Step::KeepEqual(is_kept) => {
                let is_equal = value(labels, &self.settings.target_label) == self.joined(labels);
                return is_equal == *is_kept;
            }
            Step::Replace { regex, target, value } => {
                let joined = self.joined(labels);
                let Some(captures) = regex.captures(&joined) else { return true };
                let (target, value) = (captures.expand(target), captures.expand(value));
                if self.is_name(&target) {
                    set(labels, &target, value);
                }
            }
            Step::MapLabels { regex, name } => {
                let copied = |(label, value): (&String, &String)| {
                    Some((regex.expand(label, name)?, value.clone()))
                };
                let copies: Vec<_> = labels.iter().filter_map(copied).collect();
                for (name, value) in copies.into_iter().filter(|(name, _)| !name.is_empty()) {
                    set(labels, &name, value);
                }
            }
            Step::KeepLabels(matcher) => labels.retain(|name, _| matcher.matches(name)),
            Step::HashMod => {
                let hash = u128::from_be_bytes(Md5::digest(self.joined(labels).as_bytes()).into());
                // Prometheus takes the last eight bytes only.
                let last = hash & u128::from(u64::MAX);
                let rest = last % u128::from(self.settings.modulus.max(1));
                set(labels, &self.settings.target_label, rest.to_string());
            }
            Step::ChangeCase(change) => {
                let value = change(&self.joined(labels));
                set(labels, &self.settings.target_label, value);
            }
        }
        true
    }

    /// The values of the source labels with the separator between them.
    fn joined<'a>(&self, labels: &'a LabelMap) -> Cow<'a, str> {
        self.join(|name| value(labels, name))
    }

    fn join<'a>(&self, value: impl Fn(&str) -> &'a str) -> Cow<'a, str> {
        match self.settings.source_labels.as_slice() {
            [name] => Cow::Borrowed(value(name)),
            names => {
                let values: Vec<&str> = names.iter().map(|name| value(name)).collect();
                Cow::Owned(values.join(&self.settings.separator))
            }
        }
    }

    fn is_name(&self, text: &str) -> bool {
        match self.settings.has_legacy_names {
            true => is_legacy_name(text),
            false => !text.is_empty(),
        }
    }
}

impl Hash for LabelRule {
    /// By its settings: what was made of them follows.
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.settings.hash(state);
    }
}

fn value<'a>(labels: &'a LabelMap, name: &str) -> &'a str {
    labels.get(name).map_or("", String::as_str)
}

fn set(labels: &mut LabelMap, name: &str, value: String) {
    if value.is_empty() {
        labels.remove(name);
    } else {
        labels.insert(name.to_owned(), value);
    }
}

#[cfg(test)]
mod tests;
