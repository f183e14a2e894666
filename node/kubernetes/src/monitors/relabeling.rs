//! Relabeling rules: those that an object lists, and the forms of those that are generated for it.

use config::inline::Checked;
use config::sections::relabel::RelabelRule;
use serde_json::{Value, json};

use super::fields::{Fields, Section, set};
use super::translator::Translator;
use crate::object::Invalid;

/// The rules in the list `key`, checked as those of `prometheus.yml` are.
pub(super) fn user_rules(
    parent: &mut Fields,
    key: &str,
    translator: &mut Translator<'_>,
) -> Result<Vec<Value>, Invalid> {
    if translator.only_lists_references {
        return parent.get::<Value>(key).map(|_| Vec::new());
    }
    // Before any is compiled, because all other objects wait meanwhile.
    translator.check_room(parent.peek(key).as_array().map_or(0, Vec::len))?;
    let rules = parent.list(key, |fields| user_rule(fields, translator))?;
    for (index, rule) in rules.iter().enumerate() {
        config::yaml::read::<Checked<RelabelRule>>(&config::yaml::from_json(rule))
            .map_err(|error| parent.invalid(&format!("{key}[{index}]"), error.reason))?;
    }
    Ok(rules)
}

fn user_rule(fields: &mut Fields, translator: &mut Translator<'_>) -> Result<Value, Invalid> {
    let mut rule = Section::new();
    fields.copy::<Vec<String>>(&[("sourceLabels", "source_labels")], &mut rule)?;
    // Unlike the other fields, these differ from their defaults when they are empty.
    for key in ["separator", "replacement"] {
        set(&mut rule, key, fields.get::<String>(key)?);
    }
    if let Some(label) = fields.text("targetLabel")? {
        translator.check_label(&fields.path("targetLabel"), &label);
        set(&mut rule, "target_label", Some(label));
    }
    if let Some(regex) = fields.text("regex")? {
        translator.check_regex(fields.path("regex"), &regex)?;
        set(&mut rule, "regex", Some(regex));
    }
    set(&mut rule, "modulus", fields.get::<u64>("modulus")?.filter(|modulus| *modulus > 0));
    set(&mut rule, "action", fields.text("action")?.map(|action| action.to_lowercase()));
    Ok(Value::Object(rule))
}

/// The first rule of every job. It saves the job's name for users' rules.
pub(super) fn save_job_name() -> Value {
    copy_label("job", "__tmp_prometheus_job_name")
}

pub(super) fn copy_label(source: &str, target: &str) -> Value {
    json!({"source_labels": [source], "target_label": target})
}

/// A rule whose `action` is `keep` or `drop`.
pub(super) fn filter(action: &str, sources: &[&str], regex: &str) -> Value {
    json!({"action": action, "source_labels": sources, "regex": regex})
}

/// The name that service discovery gives a Kubernetes label.
pub(super) fn sanitize(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}
