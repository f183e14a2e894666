//! Rule files, as the records that every ruler follows: one for each group, `unit/rules/TENANT/FILE/GROUP`.

use std::collections::BTreeMap;
use std::time::Duration;

use alerting::group::{RuleGroup, RuleGroupId};
use alerting::kubernetes::EnforcedLabel;
use alerting::record_key::key;
use alerting::rule_file::{RuleFile, RuleFileOptions};
use bytes::Bytes;
use config::ConfigFile;
use config::inline::Checked;
use model::TenantId;
use model::records::limits::VALUE_BYTES_MAX;
use serde::{Deserialize, Serialize};

use super::ProposedFile;
use crate::records::packed::pack;

/// Begins the keys of all groups.
pub(crate) const RULES: &str = "unit/rules";

/// The value of a group's record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupRecord {
    /// The group in the form of rule files, as every version can read it.
    yaml: String,
    /// A group with `sources: all`. Only earlier versions use `yaml` then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    global_yaml: Option<String>,
    /// A group whose templates need an enforced label. Only earlier versions use `yaml` then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    enforced_yaml: Option<String>,
    /// What it does not say itself.
    #[serde(flatten)]
    pub(crate) defaults: GroupDefaults,
    /// Whether it is from a file. Earlier versions would report or remove the group of a PrometheusRule if this were set.
    #[serde(default)]
    pub(crate) is_from_file: bool,
    /// Set if it is from a PrometheusRule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kubernetes: Option<ObjectPolicy>,
}

/// What applies to the groups of a PrometheusRule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ObjectPolicy {
    pub(crate) is_trusted: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) enforced_label: Option<EnforcedLabel>,
}

/// The global settings that a group inherits. They are in its record, so that they do not change with its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupDefaults {
    /// `global.evaluation_interval`.
    pub(crate) interval_ms: u64,
    /// `global.rule_query_offset`.
    pub(crate) query_offset_ms: u64,
}

impl GroupDefaults {
    pub(crate) fn new(file: &ConfigFile) -> Self {
        let global = file.sections().global.as_ref().map(|Checked(global)| global);
        let query_offset = global.and_then(|global| global.rule_query_offset);
        Self {
            interval_ms: file.evaluation_interval_ms().unsigned_abs(),
            query_offset_ms: query_offset.map_or(0, |offset| offset.ms.unsigned_abs()),
        }
    }

    pub(crate) fn interval(self, group: &RuleGroup) -> Duration {
        group.interval.unwrap_or(Duration::from_millis(self.interval_ms))
    }

    pub(crate) fn query_offset(self, group: &RuleGroup) -> Duration {
        group.query_offset.unwrap_or(Duration::from_millis(self.query_offset_ms))
    }
}

impl GroupRecord {
    pub(crate) fn new(group: &RuleGroup, defaults: GroupDefaults, is_from_file: bool) -> Self {
        let (yaml, global_yaml) = match group.reads_sources {
            true => (group.to_failing_yaml(), Some(group.to_yaml())),
            false => (group.to_yaml(), None),
        };
        Self { yaml, global_yaml, enforced_yaml: None, defaults, is_from_file, kubernetes: None }
    }

    /// The record of a PrometheusRule's group. It keeps the `text` that `group` was read from, by which changes are detected.
    pub(crate) fn of_object(
        group: &RuleGroup,
        text: &str,
        defaults: GroupDefaults,
        policy: ObjectPolicy,
    ) -> Self {
        let text = text.to_owned();
        let (yaml, global_yaml, enforced_yaml) =
            if policy.enforced_label.is_some() && group.has_template_queries() {
                (group.to_unenforceable_yaml(), None, Some(text))
            } else if group.reads_sources {
                (group.to_failing_yaml(), Some(text), None)
            } else {
                (text, None, None)
            };
        let kubernetes = Some(policy);
        Self { yaml, global_yaml, enforced_yaml, defaults, is_from_file: false, kubernetes }
    }

    /// Whether the tenant's limits of rules and groups apply. Files and trusted namespaces are the operator's.
    pub(crate) fn is_limited(&self) -> bool {
        !self.is_from_file && self.kubernetes.as_ref().is_none_or(|policy| !policy.is_trusted)
    }

    /// The group in the form of rule files.
    pub(crate) fn yaml(&self) -> &str {
        self.enforced_yaml.as_ref().or(self.global_yaml.as_ref()).unwrap_or(&self.yaml)
    }

    /// The record's value.
    ///
    /// # Errors
    /// When the group is too large for a record.
    pub(crate) fn pack(&self, group: &str) -> Result<Bytes, String> {
        let value = pack(self);
        match value.len() {
            ..=VALUE_BYTES_MAX => Ok(value),
            bytes => Err(format!(
                "group {group:?} has {bytes} bytes compressed, but the limit is {VALUE_BYTES_MAX}: split it"
            )),
        }
    }
}

/// Reads the text of the rule file `name`, and says which records it asks for.
///
/// # Errors
/// Lists all mistakes, a line each.
pub(crate) fn propose_rules(
    name: &str,
    text: &str,
    tenant: &TenantId,
    defaults: GroupDefaults,
    options: &RuleFileOptions,
) -> Result<ProposedFile, Vec<String>> {
    let file = RuleFile::read(name, text, options);
    let file = file.map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    file.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let (mut records, mut errors) = (BTreeMap::new(), Vec::new());
    for group in &file.groups {
        let record = GroupRecord::new(group, defaults, true);
        let id = RuleGroupId {
            tenant: tenant.clone(),
            namespace: name.to_owned(),
            name: group.name.clone(),
        };
        match record.pack(&group.name) {
            Ok(value) => drop(records.insert(id.unit(), value)),
            Err(error) => errors.push(format!("{name}: {error}")),
        }
    }
    if errors.is_empty() {
        let key = key(RULES, &[tenant.as_str(), name]);
        Ok(ProposedFile { name: name.to_owned(), key, records })
    } else {
        Err(errors)
    }
}
