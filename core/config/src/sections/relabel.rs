//! Rules that change labels: of targets, of what they expose, of alerts, of what is sent on.

use std::str::FromStr;
use std::sync::{Arc, LazyLock};

use model::GoRegex;
use model::labels::is_legacy_name;
use model::relabel::{LabelRule, RelabelAction, RuleSettings};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::global::ValidationScheme;
use crate::inline::{Check, Checked};
use crate::mistake::refused;
use crate::values::{Count, Pattern};

/// Rules in their order.
pub type Rules = Vec<Checked<RelabelRule>>;

/// One rule.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RelabelRule {
    pub source_labels: Option<Vec<String>>,
    /// `;` unless given.
    #[serde(default, deserialize_with = "maybe_empty")]
    pub separator: Option<String>,
    /// `(.*)` unless given.
    #[serde(default, deserialize_with = "maybe_empty")]
    pub regex: Option<Pattern>,
    pub modulus: Option<Count>,
    pub target_label: Option<String>,
    /// `$1` unless given.
    #[serde(default, deserialize_with = "maybe_empty")]
    pub replacement: Option<String>,
    /// `replace` unless given.
    #[serde(default, deserialize_with = "in_any_case")]
    pub action: Option<Action>,
}

/// What a rule does.
#[derive(Debug, Clone, Copy)]
pub struct Action(pub RelabelAction);

/// The names of actions, for who has misspelled one.
static ACTION_NAMES: LazyLock<[&str; RelabelAction::NAMED.len()]> =
    LazyLock::new(|| RelabelAction::NAMED.map(|(name, _)| name));

/// What a template for a label's name looks like if names are limited.
static LEGACY_TEMPLATE: LazyLock<GoRegex> = LazyLock::new(|| {
    GoRegex::new(r"(?:[a-zA-Z_]|\$(?:\{\w+\}|\w+))(?:\w|\$(?:\{\w+\}|\w+))*")
        .expect("it is a constant")
});

/// Makes rules ready to be applied. `names` says which names labels may have.
///
/// # Errors
/// When Prometheus does not take a rule, in its words.
pub fn compile(rules: Option<&Rules>, names: ValidationScheme) -> Result<Arc<[LabelRule]>, String> {
    let rules = rules.into_iter().flatten().map(|Checked(rule)| {
        LabelRule::new(rule.settings(names)?).map_err(|error| error.to_string())
    });
    rules.collect()
}

/// Reads a text. A key without a value stands for the empty text, not for the default.
fn maybe_empty<'de, D: Deserializer<'de>, T: FromStr<Err: ToString>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?.unwrap_or_default();
    text.parse().map(Some).map_err(|reason: T::Err| refused(&reason.to_string()))
}

/// Reads an action, which has to be there if its key is.
fn in_any_case<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Action>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    let text = text.ok_or_else(|| refused("relabel action cannot be empty"))?;
    let name = text.to_lowercase();
    let known = RelabelAction::NAMED.into_iter().find(|(known, _)| *known == name);
    let (_, action) = known.ok_or_else(|| D::Error::unknown_variant(&name, &*ACTION_NAMES))?;
    Ok(Some(Action(action)))
}

impl Serialize for Action {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl Check for RelabelRule {
    fn check(&self, (): &()) -> Result<(), String> {
        // Which names are valid is known when the whole file has been read.
        self.settings(ValidationScheme::Utf8).map(drop)
    }
}

impl RelabelRule {
    /// The rule with Prometheus' defaults.
    ///
    /// # Errors
    /// When Prometheus does not take it, in its words.
    pub fn settings(&self, names: ValidationScheme) -> Result<RuleSettings, String> {
        let default = RuleSettings::default();
        let given = |text: &Option<String>, default| text.clone().unwrap_or(default);
        let settings = RuleSettings {
            action: self.action.map_or(default.action, |Action(action)| action),
            source_labels: self.source_labels.clone().unwrap_or_default(),
            separator: given(&self.separator, default.separator),
            regex: self.regex.as_ref().map_or(default.regex, |Pattern(regex)| regex.clone()),
            modulus: self.modulus.map_or(0, |Count(modulus)| modulus),
            target_label: given(&self.target_label, default.target_label),
            replacement: given(&self.replacement, default.replacement),
            has_legacy_names: names == ValidationScheme::Legacy,
        };
        check_names(&settings)?;
        self.check_unused(&settings)?;
        Ok(settings)
    }

    /// Refuses settings that the action does not look at.
    fn check_unused(&self, rule: &RuleSettings) -> Result<(), String> {
        let action = rule.action;
        let default = RuleSettings::default();
        let has_replacement = rule.replacement != default.replacement;
        let has_others =
            has_replacement || rule.modulus != 0 || rule.separator != default.separator;
        let (used, has_unused) = match action {
            RelabelAction::Lowercase
            | RelabelAction::Uppercase
            | RelabelAction::KeepEqual
            | RelabelAction::DropEqual
                if has_replacement =>
            {
                return Err(format!("'replacement' can not be set for {action} action"));
            }
            RelabelAction::KeepEqual | RelabelAction::DropEqual => {
                ("'source_labels' and `target_label`", has_others || self.regex.is_some())
            }
            RelabelAction::LabelDrop | RelabelAction::LabelKeep => {
                let has_names = self.source_labels.is_some() || !rule.target_label.is_empty();
                ("'regex'", has_others || has_names)
            }
            _ => return Ok(()),
        };
        match has_unused {
            true => Err(format!("{action} action requires only {used}, and no other fields")),
            false => Ok(()),
        }
    }
}

/// Refuses names that no label can have, and rules without the names that they need.
fn check_names(rule: &RuleSettings) -> Result<(), String> {
    let (action, target) = (rule.action, &rule.target_label);
    let is_name = |name: &str| match rule.has_legacy_names {
        true => is_legacy_name(name),
        false => !name.is_empty(),
    };
    let is_template = |name: &str| match rule.has_legacy_names {
        true => LEGACY_TEMPLATE.captures(name).is_some(),
        false => !name.is_empty(),
    };
    let is_valid = match action {
        RelabelAction::Keep
        | RelabelAction::Drop
        | RelabelAction::LabelDrop
        | RelabelAction::LabelKeep => return Ok(()),
        RelabelAction::LabelMap if is_template(&rule.replacement) => return Ok(()),
        RelabelAction::LabelMap => {
            let name = &rule.replacement;
            return Err(format!("{name:?} is invalid 'replacement' for {action} action"));
        }
        RelabelAction::HashMod if rule.modulus == 0 => {
            let reason = "relabel configuration for hashmod requires non-zero modulus";
            return Err(reason.to_owned());
        }
        RelabelAction::Replace => is_template(target),
        _ => is_name(target),
    };
    match is_valid {
        true => Ok(()),
        false if target.is_empty() => {
            Err(format!("relabel configuration for {action} action requires 'target_label' value"))
        }
        false => Err(format!("{target:?} is invalid 'target_label' for {action} action")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a rule from a YAML mapping and compiles it; returns why that fails.
    fn refusal(rule: &str, names: ValidationScheme) -> Option<String> {
        let rules: Result<Rules, _> = crate::yaml::read(&format!("[{{{rule}}}]"));
        match rules {
            Ok(rules) => compile(Some(&rules), names).err(),
            Err(error) => Some(error.to_string()),
        }
    }

    #[test]
    fn what_prometheus_refuses_is_refused_in_its_words() {
        use ValidationScheme::{Legacy, Unset, Utf8};
        let some = "source_labels: [a], regex: 'some-([^-]+)-([^,]+)', replacement: '${1}'";
        for (names, rule, expected) in [
            // TestRelabelValidate
            (Utf8, "action: ", "relabel action cannot be empty"),
            (Utf8, "action: replace", "for replace action requires 'target_label' value"),
            (Utf8, "action: lowercase", "for lowercase action requires 'target_label' value"),
            (Utf8, "action: lowercase, target_label: '${3}'", ""),
            (
                Legacy,
                "action: lowercase, target_label: '${3}'",
                r#""${3}" is invalid 'target_label' for lowercase action"#,
            ),
            (Utf8, &format!("{some}, target_label: '${{3}}'"), ""),
            (Utf8, &format!("{some}, target_label: '0${{3}}'"), ""),
            (Utf8, &format!("{some}, target_label: '-${{3}}'"), ""),
            (Legacy, "action: labelmap, regex: '__meta_label_(strimzi_io_.+)'", ""),
            (Legacy, "action: labelmap, regex: '__meta_(.+)', replacement: '${1}'", ""),
            // The rest of what it refuses.
            (
                Legacy,
                "action: labelmap, replacement: 'a-$1'",
                r#""a-$1" is invalid 'replacement' for labelmap action"#,
            ),
            (
                Unset,
                "action: labelmap, replacement: ''",
                r#""" is invalid 'replacement' for labelmap action"#,
            ),
            (Legacy, "target_label: a.b", r#""a.b" is invalid 'target_label' for replace action"#),
            (
                Legacy,
                "action: hashmod, modulus: 2, target_label: 'a$1'",
                r#""a$1" is invalid 'target_label' for hashmod action"#,
            ),
            (Utf8, "action: hashmod, target_label: a", "hashmod requires non-zero modulus"),
            (
                Utf8,
                "action: Uppercase, target_label: a, replacement: b",
                "'replacement' can not be set for uppercase action",
            ),
            (
                Utf8,
                "action: keepequal, source_labels: [a], target_label: b, regex: (.*)",
                "keepequal action requires only 'source_labels' and `target_label`, and no other fields",
            ),
            (
                Utf8,
                "action: labelkeep, regex: a, source_labels: [b]",
                "labelkeep action requires only 'regex', and no other fields",
            ),
            (Utf8, "regex: a(, target_label: a", "error parsing regexp: missing closing ): `a(`"),
            // Defaults that are written out are no settings.
            (
                Utf8,
                "action: dropequal, source_labels: [a], target_label: b, separator: ;, replacement: $1",
                "",
            ),
            (Utf8, "action: LabelDrop, regex: a, separator: ;, replacement: $1", ""),
        ] {
            let refused = refusal(rule, names).unwrap_or_default();
            assert_eq!(refused.is_empty(), expected.is_empty(), "{rule}: {refused}");
            assert!(refused.contains(expected), "{rule}: {refused}");
        }
    }

    /// TestTargetLabelLegacyValidity
    #[test]
    fn legacy_names_may_have_references() {
        let valid = [
            "label",
            "label${1}",
            "${1}label",
            "${1}",
            "${1}label",
            "$1",
            "asd$2asd",
            "_${1}_",
            "foo${bar}foo",
        ];
        let invalid = ["-label", "${", "$", "${}", "foo${", "-foo${1}bar-", "bar.foo${1}bar"];
        for (name, is_valid) in
            valid.map(|name| (name, true)).into_iter().chain(invalid.map(|name| (name, false)))
        {
            let refused = refusal(&format!("target_label: '{name}'"), ValidationScheme::Legacy);
            assert_eq!(refused.is_none(), is_valid, "{name}: {refused:?}");
        }
    }

    #[test]
    fn a_key_without_a_value_is_empty() {
        let compiled = |rule: &str| {
            let rules: Rules = crate::yaml::read(&format!("[{{{rule}}}]")).unwrap();
            compile(Some(&rules), ValidationScheme::Unset).unwrap()[0].settings().clone()
        };
        let default = RuleSettings { target_label: "a".to_owned(), ..RuleSettings::default() };
        assert_eq!(compiled("target_label: a"), default);
        let empty = RuleSettings {
            separator: String::new(),
            regex: String::new(),
            replacement: String::new(),
            ..default
        };
        assert_eq!(compiled("target_label: a, regex: , separator: ~, replacement: null"), empty);
    }
}
