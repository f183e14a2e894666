//! A tenant's `metric_relabel_configs`, which decide whether a series is stored.
//!
//! Stored labels never change: removing a label would merge two counters into one series that seems to reset all the time.
//! Rules that change labels still run, on a copy, because a later `drop` or `keep` may depend on their result.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::marker::PhantomData;
use std::sync::Arc;

use config::mistake::{Mistake, refused};
use config::sections::global::ValidationScheme;
use config::sections::relabel::{Rules, compile};
use config::yaml::{Dialect, YamlDocument};
use model::TenantId;
use model::relabel::{LabelMap, LabelRule, RelabelAction, relabel};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::file::LimitsFile;

/// Rules see the tenant in this label, as in Mimir.
const TENANT_META_LABEL: &str = "__meta_tenant_id";

/// Relabeling rules in their order. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct DropRules {
    rules: Arc<[LabelRule]>,
    version: u64,
}

impl DropRules {
    /// Reads a list of rules, a mapping with `metric_relabel_configs`, or the rules of `tenant` in a limits file.
    ///
    /// # Errors
    /// For the first mistake in the text, or when a limits file does not list the tenant.
    pub fn parse(name: &str, text: &str, tenant: &TenantId) -> Result<Self, Mistake> {
        let mistake = |error| Mistake::new(name, &error);
        let document = YamlDocument::parse(text, Dialect::Own).map_err(mistake)?;
        document.check_end().map_err(mistake)?;
        let root = document.root();
        if root.entry("overrides").is_some() {
            let file = LimitsFile::parse(name, text, &Arc::default())?;
            let limits = file.table.overrides.get(tenant).ok_or_else(|| {
                Mistake::between_lines(name, &format!("overrides does not list tenant {tenant}"))
            })?;
            return Ok(limits.metric_relabel_configs.clone());
        }
        let list = root.entry("metric_relabel_configs").map_or(root, |entry| &entry.node);
        document.decode(list, PhantomData::<Self>).map_err(mistake)
    }

    /// All rules, including those that change labels.
    #[must_use]
    pub fn rules(&self) -> &[LabelRule] {
        &self.rules
    }

    /// Whether there are no rules.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// A hash of the rules, so that cached results survive a reload that leaves them unchanged. 0 without rules.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Whether any rule would change labels in Mimir.
    #[must_use]
    pub fn changes_labels(&self) -> bool {
        use RelabelAction::{Drop, DropEqual, Keep, KeepEqual};
        let mut actions = self.rules.iter().map(|rule| rule.settings().action);
        actions.any(|action| !matches!(action, Drop | Keep | DropEqual | KeepEqual))
    }

    /// The index of the rule that drops the series, if any does.
    pub fn dropped_by<'a>(
        &self,
        tenant: &TenantId,
        labels: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Option<usize> {
        let mut labels: LabelMap =
            labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        labels.insert(TENANT_META_LABEL.to_owned(), tenant.as_str().to_owned());
        self.rules.chunks(1).position(|rule| !relabel(rule, &mut labels))
    }
}

impl PartialEq for DropRules {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version
    }
}

impl<'de> Deserialize<'de> for DropRules {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let rules = Option::<Rules>::deserialize(deserializer)?;
        let rules = compile(rules.as_ref(), ValidationScheme::Utf8)
            .map_err(|reason| refused::<D::Error>(&reason))?;
        let mut hasher = DefaultHasher::new();
        rules.hash(&mut hasher);
        let version = if rules.is_empty() { 0 } else { hasher.finish().max(1) };
        Ok(Self { rules, version })
    }
}

impl Serialize for DropRules {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.rules.iter().map(LabelRule::settings).map(|rule| {
            serde_json::json!({
                "action": rule.action.to_string(),
                "source_labels": rule.source_labels,
                "separator": rule.separator,
                "regex": rule.regex,
                "modulus": rule.modulus,
                "target_label": rule.target_label,
                "replacement": rule.replacement,
            })
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<DropRules, String> {
        DropRules::parse("rules.yml", text, &TenantId::anonymous()).map_err(|mistake| mistake.line)
    }

    #[test]
    fn later_rules_see_changed_labels_and_the_tenant() {
        let rules = parse(
            "
- {source_labels: [__meta_tenant_id, job], regex: 'anonymous;(api|db)', target_label: __tmp_keep}
- {source_labels: [__tmp_keep], regex: .+, action: keep}
- {source_labels: [job], regex: db, action: drop}
",
        )
        .unwrap();
        let dropped_by = |job| rules.dropped_by(&TenantId::anonymous(), [("job", job)].into_iter());
        assert_eq!(["api", "web", "db"].map(dropped_by), [None, Some(1), Some(2)]);
        assert!(rules.changes_labels());
    }

    #[test]
    fn rules_are_read_from_a_list_a_section_or_a_limits_file() {
        let list = "[{source_labels: [job], regex: db, action: drop}]";
        let section = format!("{{metric_relabel_configs: {list}}}");
        let rules = parse(list).unwrap();
        assert!(!rules.is_empty() && !rules.changes_labels());
        assert_eq!(parse(&section).unwrap(), rules);
        assert_eq!(parse(&format!("overrides: {{anonymous: {section}}}")).unwrap(), rules);
        assert_ne!(parse(&list.replace("db", "api")).unwrap(), rules);
        let error = parse(&format!("overrides: {{other: {section}}}")).unwrap_err();
        assert!(error.contains("does not list tenant anonymous"), "{error}");
    }
}
