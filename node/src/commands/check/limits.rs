//! `varve check limits`: reads files with limits of tenants as a node does.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::bail;
use chassis::limits::blocked_queries::BlockedQuery;
use chassis::limits::file::LimitsFile;
use chassis::limits::{LimitsTable, TenantLimits};
use model::relabel::RelabelAction;
use promql::parse::{ParseOptions, parse};

use crate::commands::output::print;

/// Checks every file, so that one mistake does not hide the next file's.
pub(super) fn check(files: &[PathBuf]) -> anyhow::Result<()> {
    let (default, mut errors) = (Arc::new(TenantLimits::default()), Vec::new());
    for path in files {
        match LimitsFile::read(path, &default) {
            Ok(LimitsFile { table, mut warnings }) => {
                warnings.extend(ineffective_patterns(&table));
                warnings.extend(sql_patterns(&table));
                warnings.extend(unconditional_rules(&table));
                let (name, tenants) = (path.display(), table.overrides.len());
                print(&format!("{name} is valid; tenants with overrides: {tenants}"))?;
                warnings.iter().try_for_each(|line| print(&format!("  warning: {line}")))?;
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    if errors.is_empty() { Ok(()) } else { bail!(errors.join("\n")) }
}

/// A warning for each literal pattern that no query can equal.
fn ineffective_patterns(table: &LimitsTable) -> BTreeSet<String> {
    let entries = table.overrides.values().flat_map(|limits| &limits.blocked_queries);
    entries
        .filter_map(BlockedQuery::literal)
        .filter(|pattern| parse(pattern, &ParseOptions::all()).is_err())
        .map(|pattern| {
            format!("the pattern {pattern:?} is not PromQL and blocks no query; is `regex: true` missing?")
        })
        .collect()
}

/// A warning for each regular expression that seems to be meant for the text of SQL queries.
fn sql_patterns(table: &LimitsTable) -> BTreeSet<String> {
    let entries = table.overrides.values().flat_map(|limits| &limits.blocked_queries);
    let warning = |entry: &BlockedQuery| {
        let fields = serde_json::to_value(entry).ok()?;
        let pattern = fields["pattern"].as_str()?;
        let words = || pattern.split(|c: char| !c.is_alphanumeric() && c != '_');
        let has = |keyword: &str| words().any(|word| word.eq_ignore_ascii_case(keyword));
        (has("select") && has("from")).then(|| {
            format!("the pattern {pattern:?} looks like SQL, but only the selectors of SQL queries are matched")
        })
    };
    entries.filter(|entry| entry.literal().is_none()).filter_map(warning).collect()
}

/// A warning for each `drop` or `keep` that reads no label.
fn unconditional_rules(table: &LimitsTable) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for (tenant, limits) in &table.overrides {
        for (index, rule) in limits.metric_relabel_configs.rules().iter().enumerate() {
            let (number, rule) = (index + 1, rule.settings());
            if rule.source_labels.is_empty()
                && matches!(rule.action, RelabelAction::Drop | RelabelAction::Keep)
            {
                warnings.insert(format!(
                    "rule {number} in metric_relabel_configs of tenant {tenant} drops either all series or none; is \
                     `source_labels: [__name__]` missing?"
                ));
            }
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_without_labels_and_patterns_for_sql_cause_warnings() {
        let text = "
overrides:
  a:
    metric_relabel_configs: [{source_labels: [job], action: drop}, {regex: go_.*, action: keep}]
    blocked_queries: [{pattern: 'SELECT .* FROM up', regex: true}, {pattern: 'select_from.*', regex: true}]
";
        let table = LimitsFile::parse("limits.yml", text, &Arc::default()).unwrap().table;
        for (warnings, expected) in
            [(unconditional_rules(&table), "rule 2"), (sql_patterns(&table), "SELECT")]
        {
            assert_eq!(warnings.len(), 1, "{warnings:?}");
            assert!(warnings.iter().all(|it| it.contains(expected)), "{warnings:?}");
        }
    }
}
