//! `varve check alertmanager-config`: says what `amtool check-config` says, by the code that rulers run.

use std::path::{Path, PathBuf};

use alerting::config::AlertmanagerConfig;
use anyhow::bail;
use ruler::TemplateFiles;

use crate::cli::print;

/// Checks every file, so that one mistake does not hide the next file's.
pub(super) fn check(files: &[PathBuf]) -> anyhow::Result<()> {
    let mut failed = 0;
    for path in files {
        let (text, is_valid) = checked(path);
        print(&text)?;
        failed += usize::from(!is_valid);
    }
    match failed {
        0 => Ok(()),
        _ => bail!("failed to validate {failed} file(s)"),
    }
}

/// Reads the file that rulers would be given.
fn read(path: &Path) -> anyhow::Result<AlertmanagerConfig> {
    let name = path.display().to_string();
    let text = config::read_text(path)?;
    AlertmanagerConfig::read(&name, &text).map_err(|mistake| anyhow::anyhow!(mistake.line))
}

/// What amtool prints of a file, and whether the file is valid.
fn checked(path: &Path) -> (String, bool) {
    let name = path.display();
    let config = match read(path) {
        Ok(config) => config,
        Err(error) => return (format!("Checking '{name}'  FAILED: {error:#}\n"), false),
    };
    let (rules, receivers) = (config.inhibit_rules.len(), config.receivers.len());
    let mut text = format!(
        "Checking '{name}'  SUCCESS\nFound:\n - global config\n - route\n - {rules} inhibit rules\n \
         - {receivers} receivers\n - {} templates\n",
        config.templates.len()
    );
    let report = TemplateFiles::read(&config).report;
    let errors = [report.invalid, report.failing].concat();
    if errors.is_empty() && !config.templates.is_empty() {
        text += "  SUCCESS\n";
    }
    for error in &errors {
        text += &format!("  FAILED: {error}\n");
    }
    for warning in config.warnings().iter().chain(&report.warnings) {
        text += &format!("  warning: {warning}\n");
    }
    (text, errors.is_empty())
}
