//! `varve check alertmanager-config`: says what `amtool check-config` says, by the code that rulers run.

use std::path::{Path, PathBuf};

use alerting::config::AlertmanagerConfig;
use alerting::template_report::TemplateReport;
use anyhow::bail;
use config::referenced_files::unreadable_files;
use ruler::AlertmanagerFile;

use crate::commands::output::print;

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

/// Reads the file that rulers would be given, only once: it may be a pipe.
fn read(path: &Path) -> anyhow::Result<(AlertmanagerConfig, String)> {
    let name = path.display().to_string();
    let text = config::read_text(path)?;
    let config = AlertmanagerConfig::read(&name, &text);
    Ok((config.map_err(|mistake| anyhow::anyhow!(mistake.line))?, text))
}

/// What amtool prints of a file, and whether the file is valid.
fn checked(path: &Path) -> (String, bool) {
    let name = path.display();
    let (config, source) = match read(path) {
        Ok(file) => file,
        Err(error) => return (format!("Checking '{name}'  FAILED: {error}\n"), false),
    };
    let (rules, receivers) = (config.inhibit_rules.len(), config.receivers.len());
    let mut text = format!(
        "Checking '{name}'  SUCCESS\nFound:\n - global config\n - route\n - {rules} inhibit rules\n \
         - {receivers} receivers\n - {} templates\n",
        config.templates.len()
    );
    let mut report = match AlertmanagerFile::from_text(name.to_string(), source) {
        Ok(file) => file.templates.report,
        // A node rejects the file if it cannot construct one of the receivers.
        Err(error) => TemplateReport { invalid: vec![error], ..TemplateReport::default() },
    };
    for receiver in &config.receivers {
        let files = unreadable_files(&serde_json::to_value(receiver).unwrap_or_default());
        report
            .warnings
            .extend(files.iter().map(|file| format!("receiver {:?}: {file}", receiver.name)));
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_node_cannot_use_is_reported() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (webhook, templates, passes, expected) in [
            ("url_file: absent", "", true, "webhook_configs.url_file: cannot read"),
            ("url: 'http://a'", "'a[.tmpl'", false, "FAILED: syntax error in pattern"),
            ("url: 'http://a', http_config: {proxy_url: 'ftp://a'}", "", false, "proxy"),
        ] {
            let receivers = format!("[{{name: a, webhook_configs: [{{{webhook}}}]}}]");
            let config =
                format!("route: {{receiver: a}}\nreceivers: {receivers}\ntemplates: [{templates}]");
            std::fs::write(&file, config).unwrap();
            let (text, is_valid) = checked(file.path());
            assert!(is_valid == passes && text.contains(expected), "{text}");
        }
    }
}
