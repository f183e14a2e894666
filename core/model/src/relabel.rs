//! Relabeling: rules that change labels, or drop whatever has them.
//!
//! They do what Prometheus' rules do (`model/relabel/relabel.go`). Rules run in their order, and a drop ends them. An
//! absent label has the empty value; one that becomes empty is removed. Unlike in Prometheus, a rule drops labels that it
//! could grow beyond [`GROWN_BYTES_MAX`]: any team can write a monitor's rules, and a few dozen could exhaust the memory.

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

/// How large rules may make the names and values of one label set. Kubernetes limits annotations to 256 KiB.
const GROWN_BYTES_MAX: usize = 4 << 20;

/// Up to this size of a rule's output, the other labels are not measured.
const SMALL_OUTPUT_BYTES: usize = 1 << 10;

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
    /// How often the rule can copy its input.
    copies: usize,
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
        let templates = [&settings.replacement, &settings.target_label];
        let copies = templates.iter().map(|text| text.matches('$').count()).sum::<usize>().max(1);
        Ok(Self { settings, step, copies })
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
        self.join(value).is_none_or(|joined| !matcher.matches(&joined))
    }

    /// Changes `labels`. `false` if the rule drops what has them.
    fn apply(&self, labels: &mut LabelMap) -> bool {
        match &self.step {
            Step::MapLabels { regex, name } => {
                if !self.has_room(bytes(labels), labels.len(), labels) {
                    return false;
                }
                let copied = |(label, value): (&String, &String)| {
                    Some((regex.expand(label, name)?, value.clone()))
                };
                let copies: Vec<_> = labels.iter().filter_map(copied).collect();
                for (name, value) in copies.into_iter().filter(|(name, _)| !name.is_empty()) {
                    set(labels, &name, value);
                }
                true
            }
            Step::KeepLabels(matcher) => {
                labels.retain(|name, _| matcher.matches(name));
                true
            }
            _ => self.apply_to_values(labels),
        }
    }

    /// [`Self::apply`] for the rules that read their source labels.
    fn apply_to_values(&self, labels: &mut LabelMap) -> bool {
        let Some(joined) = self.join(|name| value(labels, name)) else { return false };
        let target = &self.settings.target_label;
        match &self.step {
            Step::Keep(matcher) => return matcher.matches(&joined),
            Step::KeepEqual(is_kept) => return (value(labels, target) == joined) == *is_kept,
            Step::Replace { regex, target, value } => {
                let Some(captures) = regex.captures(&joined) else { return true };
                if !self.has_room(joined.len(), 1, labels) {
                    return false;
                }
                let (target, value) = (captures.expand(target), captures.expand(value));
                if self.is_name(&target) {
                    set(labels, &target, value);
                }
            }
            Step::HashMod => {
                let hash = u128::from_be_bytes(Md5::digest(joined.as_bytes()).into());
                // Prometheus takes the last eight bytes only.
                let last = hash & u128::from(u64::MAX);
                let rest = last % u128::from(self.settings.modulus.max(1));
                set(labels, target, rest.to_string());
            }
            Step::ChangeCase(change) => {
                if !self.has_room(joined.len(), 1, labels) {
                    return false;
                }
                let value = change(&joined);
                set(labels, target, value);
            }
            Step::MapLabels { .. } | Step::KeepLabels(_) => {}
        }
        true
    }

    /// Whether `labels` stay within the limit if the rule makes `count` labels from `input_bytes`.
    fn has_room(&self, input_bytes: usize, count: usize, labels: &LabelMap) -> bool {
        let literal = count.saturating_mul(self.settings.replacement.len());
        let output = input_bytes.saturating_mul(self.copies).saturating_add(literal);
        output <= SMALL_OUTPUT_BYTES || output.saturating_add(bytes(labels)) <= GROWN_BYTES_MAX
    }

    /// The values of the source labels with the separator between them; `None` if that exceeds the limit.
    fn join<'a>(&self, value: impl Fn(&str) -> &'a str) -> Option<Cow<'a, str>> {
        let separator = &self.settings.separator;
        match self.settings.source_labels.as_slice() {
            [name] => Some(Cow::Borrowed(value(name))),
            names => {
                let values: Vec<&str> = names.iter().map(|name| value(name)).collect();
                let length: usize = values.iter().map(|value| value.len() + separator.len()).sum();
                (length <= GROWN_BYTES_MAX).then(|| Cow::Owned(values.join(separator)))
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

fn bytes(labels: &LabelMap) -> usize {
    labels.iter().map(|(name, value)| name.len() + value.len()).sum()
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
