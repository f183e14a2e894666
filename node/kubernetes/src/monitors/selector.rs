//! A Kubernetes label selector, as relabeling rules or as the text that the API server takes.
//!
//! Keys and values are validated as Kubernetes does, so they cannot change the structure of either form. They are not
//! escaped: as with the operator, a dot in a value matches any character in a rule.

use std::collections::BTreeMap;

use serde_json::Value;

use super::fields::{Fields, is_object_name};
use super::relabeling::{filter, sanitize};
use crate::object::Invalid;

/// Requirements that must all hold.
#[derive(Default)]
pub(super) struct LabelSelector(Vec<Requirement>);

struct Requirement {
    key: String,
    /// Empty if only the label's presence matters.
    values: Vec<String>,
    is_negated: bool,
}

impl LabelSelector {
    pub(super) fn read(fields: &mut Fields) -> Result<Self, Invalid> {
        let labels: BTreeMap<String, String> = fields.get("matchLabels")?.unwrap_or_default();
        let mut requirements = Vec::new();
        for (key, value) in labels {
            let requirement = Requirement { key, values: vec![value], is_negated: false };
            requirements.push(requirement.checked(fields, "matchLabels", "matchLabels")?);
        }
        requirements.extend(fields.list("matchExpressions", Requirement::read)?);
        Ok(Self(requirements))
    }

    /// The rules that keep the targets whose `service`, `pod` or `ingress` matches.
    pub(super) fn rules(&self, role: &str) -> Vec<Value> {
        self.0.iter().map(|requirement| requirement.rule(role)).collect()
    }

    pub(super) fn text(&self) -> String {
        self.0.iter().map(Requirement::text).collect::<Vec<_>>().join(",")
    }
}

impl Requirement {
    fn read(fields: &mut Fields) -> Result<Self, Invalid> {
        let (key, operator) = (fields.required_text("key")?, fields.required_text("operator")?);
        let values = fields.texts("values")?;
        let (needs_values, is_negated) = match operator.as_str() {
            "In" => (true, false),
            "NotIn" => (true, true),
            "Exists" => (false, false),
            "DoesNotExist" => (false, true),
            _ => {
                return Err(
                    fields.invalid("operator", "expected In, NotIn, Exists or DoesNotExist")
                );
            }
        };
        if needs_values == values.is_empty() {
            let count = if needs_values { "at least one value" } else { "no values" };
            return Err(fields.invalid("values", format!("{operator} takes {count}")));
        }
        Self { key, values, is_negated }.checked(fields, "key", "values")
    }

    /// Rejects what no Kubernetes label can be, and names the field that has it.
    fn checked(self, fields: &Fields, key_field: &str, value_field: &str) -> Result<Self, Invalid> {
        let is_key = match self.key.split_once('/') {
            Some((prefix, name)) => is_object_name(prefix) && is_label_text(name),
            None => is_label_text(&self.key),
        };
        if !is_key {
            let reason = format!("{:?} is not a valid Kubernetes label name", self.key);
            return Err(fields.invalid(key_field, reason));
        }
        if let Some(value) = self.values.iter().find(|it| !it.is_empty() && !is_label_text(it)) {
            let reason = format!("{value:?} is not a valid Kubernetes label value");
            return Err(fields.invalid(value_field, reason));
        }
        Ok(self)
    }

    fn rule(&self, role: &str) -> Value {
        let action = if self.is_negated { "drop" } else { "keep" };
        let name = sanitize(&self.key);
        let label = format!("__meta_kubernetes_{role}_label_{name}");
        let present = format!("__meta_kubernetes_{role}_labelpresent_{name}");
        if self.values.is_empty() {
            return filter(action, &[present.as_str()], "true");
        }
        let regex = format!("({});true", self.values.join("|"));
        filter(action, &[label.as_str(), present.as_str()], &regex)
    }

    fn text(&self) -> String {
        let key = &self.key;
        match (self.values.as_slice(), self.is_negated) {
            ([], false) => key.clone(),
            ([], true) => format!("!{key}"),
            ([value], false) => format!("{key}={value}"),
            (values, false) => format!("{key} in ({})", values.join(",")),
            (values, true) => format!("{key} notin ({})", values.join(",")),
        }
    }
}

/// Whether `text` can be the value of a label, or its name without a prefix.
fn is_label_text(text: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    text.len() <= 63
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || "-_.".contains(c))
}
