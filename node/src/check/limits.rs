//! `varve check limits`: reads files with limits of tenants as a node does.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::bail;
use chassis::limits::blocked_queries::BlockedQuery;
use chassis::limits::file::LimitsFile;
use chassis::limits::{LimitsTable, TenantLimits};
use promql::parse::{ParseOptions, parse};

use crate::cli::print;

/// Checks every file, so that one mistake does not hide the next file's.
pub(super) fn check(files: &[PathBuf]) -> anyhow::Result<()> {
    let (default, mut errors) = (Arc::new(TenantLimits::default()), Vec::new());
    for path in files {
        match LimitsFile::read(path, &default) {
            Ok(LimitsFile { table, mut warnings }) => {
                warnings.extend(ineffective_patterns(&table));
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
