//! Translates a PrometheusRule into rule groups. Its `spec` is a rule file, so the parser of those validates it.
//!
//! All PromQL features are accepted here. The ruler checks those of its process, and the limits, when it stores the groups.

use std::collections::BTreeMap;

use alerting::group::{Rule, RuleGroup};
use alerting::kubernetes::{EnforcedLabel, RuleObject};
use alerting::rule_file::{RuleFile, RuleFileOptions};
use model::Matcher;
use model::tenant::TENANT_LABEL;
use promql::parse::ParseOptions;
use serde_json::{Value, json};

use crate::object::{Invalid, Resource, Translation};
use crate::policy::{Policy, UNTRUSTED_INTERVAL_MIN};

/// The most warnings that are kept for an object.
const WARNINGS_MAX: usize = 20;

/// The definition allows an empty string for these. It means that they are not set.
const DURATIONS: [&str; 3] = ["interval", "query_offset", "for"];

/// Validates a PrometheusRule, and applies the policy of its namespace.
pub(crate) fn translate(
    resource: &Resource,
    policy: &Policy,
) -> Result<Translation<RuleObject>, Invalid> {
    let object = invalid(&resource.id.namespace, policy);
    let (mut groups, mut warnings) = (BTreeMap::new(), Vec::new());
    for (index, spec) in groups_of(&resource.spec)?.iter().enumerate() {
        let path = format!("spec.groups[{index}]");
        let Some(mut group) = read_group(spec, &path, &mut warnings)? else { continue };
        if !policy.is_trusted {
            confine(&mut group, object.enforced_label.as_ref(), &path, &mut warnings)?;
        }
        if groups.insert(group.name.clone(), group.to_yaml()).is_some() {
            let reason = format!("another group is also named {:?}; rename one", group.name);
            return Err(Invalid::Field { path: format!("{path}.name"), reason });
        }
    }
    warnings.truncate(WARNINGS_MAX);
    Ok(Translation { value: RuleObject { is_invalid: false, groups, ..object }, warnings })
}

/// What the ruler gets for an object without a valid version: only the policy of its namespace.
pub(crate) fn invalid(namespace: &str, policy: &Policy) -> RuleObject {
    let name = policy.enforced_namespace_label.clone().filter(|_| !policy.is_trusted);
    RuleObject {
        tenant: policy.tenant.clone(),
        is_trusted: policy.is_trusted,
        enforced_label: name.map(|name| EnforcedLabel { name, value: namespace.to_owned() }),
        is_invalid: true,
        groups: BTreeMap::new(),
    }
}

fn groups_of(spec: &Value) -> Result<&[Value], Invalid> {
    let invalid = |path: &str, reason: &str| {
        Err(Invalid::Field { path: path.to_owned(), reason: reason.to_owned() })
    };
    let Value::Object(fields) = spec else { return invalid("spec", "must be a mapping") };
    if let Some(key) = fields.keys().find(|key| *key != "groups") {
        return invalid(&format!("spec.{key}"), "unknown field; only 'groups' is supported");
    }
    match fields.get("groups") {
        None | Some(Value::Null) => Ok(&[]),
        Some(Value::Array(groups)) => Ok(groups),
        Some(_) => invalid("spec.groups", "must be a list"),
    }
}

/// Reads a group as a file of its own, so that every error can name it. `None` for an empty list item.
fn read_group(
    spec: &Value,
    path: &str,
    warnings: &mut Vec<String>,
) -> Result<Option<RuleGroup>, Invalid> {
    let subject = format!("group {:?}", spec["name"].as_str().unwrap_or_default());
    let mut spec = spec.clone();
    remove_empty_durations(&mut spec);
    if let Some(Value::Array(rules)) = spec.get_mut("rules") {
        rules.iter_mut().for_each(remove_empty_durations);
    }
    let options = RuleFileOptions { promql: ParseOptions::all(), ignores_unknown_keys: false };
    let text = config::yaml::from_json(&json!({ "groups": [spec] }));
    let mut file = RuleFile::read("", &text, &options).map_err(|errors| {
        let first = errors.first().map_or("", |error| error.text.as_str());
        let reason = match first.starts_with(&subject) {
            true => first.to_owned(),
            false => format!("{subject}: {first}"),
        };
        Invalid::Field { path: path.to_owned(), reason }
    })?;
    for warning in &file.warnings {
        // The line and column are those of a text that the user has never seen.
        let text = warning.split_once(": ").map_or(warning.as_str(), |(_, text)| text);
        warnings.push(format!("{path}: {subject}: {text}"));
    }
    Ok(file.groups.pop())
}

fn remove_empty_durations(mapping: &mut Value) {
    if let Value::Object(fields) = mapping {
        fields.retain(|key, value| !DURATIONS.contains(&key.as_str()) || *value != "");
    }
}

/// Keeps a group of an untrusted namespace within its tenant and, with an enforced label, within its namespace.
fn confine(
    group: &mut RuleGroup,
    label: Option<&EnforcedLabel>,
    path: &str,
    warnings: &mut Vec<String>,
) -> Result<(), Invalid> {
    if group.reads_sources {
        let reason = format!("group {:?} reads other systems", group.name);
        return Err(Invalid::Untrusted { path: format!("{path}.sources"), reason });
    }
    if group.interval.is_some_and(|it| !it.is_zero() && it < UNTRUSTED_INTERVAL_MIN) {
        let reason = format!("group {:?} is evaluated more than once a second", group.name);
        return Err(Invalid::Untrusted { path: format!("{path}.interval"), reason });
    }
    for (index, rule) in group.rules.iter_mut().enumerate() {
        let path = format!("{path}.rules[{index}]");
        let subject = format!("group {:?}, rule {}, {:?}", group.name, index + 1, rule.name());
        let selects_tenant = has_matcher(rule, |matcher| matcher.name() == TENANT_LABEL);
        if selects_tenant || rule.labels().contains_key(TENANT_LABEL) {
            let reason = format!("{subject} uses the label {TENANT_LABEL}");
            return Err(Invalid::Untrusted { path, reason });
        }
        let Some(label) = label else { continue };
        let EnforcedLabel { name, value } = label;
        if has_matcher(rule, |matcher| matcher.name() == name && !matcher.matches(value)) {
            warnings.push(format!(
                "{path}: {subject}: enforced_namespace_label replaces a matcher with {name}={value:?}"
            ));
        }
        label.apply(rule).map_err(|error| Invalid::Field {
            path: format!("{path}.expr"),
            reason: format!("{subject}: {error}"),
        })?;
    }
    Ok(())
}

fn has_matcher(rule: &Rule, is_wanted: impl Fn(&Matcher) -> bool) -> bool {
    rule.expression().expr().selectors().into_iter().flatten().any(is_wanted)
}

#[cfg(test)]
mod tests;
