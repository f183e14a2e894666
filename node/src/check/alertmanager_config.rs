//! `varve check alertmanager-config`: says what `amtool check-config` says, by the code that rulers run.

use std::path::{Path, PathBuf};

use alerting::config::AlertmanagerConfig;
use alerting::route::RouteTree;
use alerting::{default_templates, payload};
use anyhow::{Context, bail};
use config::matching;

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
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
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
    let templates = check_templates(&config);
    match &templates {
        Ok(()) if config.templates.is_empty() => {}
        Ok(()) => text += "  SUCCESS\n",
        Err(error) => text += &format!("  FAILED: {error:#}\n"),
    }
    for warning in config.warnings() {
        text += &format!("  warning: {warning}\n");
    }
    (text, templates.is_ok())
}

/// Reads the files with templates, and looks for mistakes in these and in those of routes and receivers.
fn check_templates(config: &AlertmanagerConfig) -> anyhow::Result<()> {
    let mut templates = default_templates::define();
    let files = config.templates.iter().flat_map(|pattern| matching(Path::new(pattern)));
    for path in files {
        let name = path.display().to_string();
        let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {name}"))?;
        templates.define(&name, &text)?;
    }
    for route in RouteTree::new(&config.route).nodes() {
        for (label, text) in &route.labels {
            let parsed = templates.parse(label, text);
            parsed.with_context(|| format!("label of the route {}", route.key))?;
        }
    }
    for receiver in &config.receivers {
        let checked = payload::check(receiver, &templates);
        checked.with_context(|| format!("receiver {:?}", receiver.name))?;
    }
    Ok(())
}
