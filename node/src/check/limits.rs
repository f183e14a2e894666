//! `varve check limits`: reads files with limits of tenants as a node does.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::bail;
use chassis::limits::TenantLimits;
use chassis::limits::file::LimitsFile;

use crate::cli::print;

/// Checks every file, so that one mistake does not hide the next file's.
pub(super) fn check(files: &[PathBuf]) -> anyhow::Result<()> {
    let (default, mut errors) = (Arc::new(TenantLimits::default()), Vec::new());
    for path in files {
        match LimitsFile::read(path, &default) {
            Ok(LimitsFile { table, warnings }) => {
                let (name, tenants) = (path.display(), table.overrides.len());
                print(&format!("{name} is valid; tenants with overrides: {tenants}"))?;
                warnings.iter().try_for_each(|line| print(&format!("  warning: {line}")))?;
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    if errors.is_empty() { Ok(()) } else { bail!(errors.join("\n")) }
}
