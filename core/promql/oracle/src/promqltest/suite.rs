//! All scripts of a folder.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

use super::run::{ScriptReport, run};
use super::{mutate, script};
use crate::engine::Engine;

/// The scripts of a folder, sorted by name.
///
/// # Errors
/// When the folder cannot be listed or has none.
pub fn scripts(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let entries =
        std::fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))?;
    let mut paths = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "test") {
            paths.push(path);
        }
    }
    paths.sort();
    if paths.is_empty() {
        bail!("{} has no *.test files", folder.display());
    }
    Ok(paths)
}

/// The folder of Prometheus' own scripts, which `VARVE_PROMQLTEST_DIR` names. They are not part of the repository.
///
/// # Errors
/// When the variable is not set, or the folder has no scripts.
pub fn conformance_folder() -> anyhow::Result<PathBuf> {
    const REMEDY: &str = "run `cargo xtask conformance DIR`, where DIR is \
                          promql/promqltest/testdata of a Prometheus checkout";
    let folder = std::env::var_os("VARVE_PROMQLTEST_DIR").map(PathBuf::from);
    let folder = folder.with_context(|| format!("VARVE_PROMQLTEST_DIR is not set; {REMEDY}"))?;
    scripts(&folder).with_context(|| format!("VARVE_PROMQLTEST_DIR has no scripts; {REMEDY}"))?;
    Ok(folder)
}

/// Runs one script.
///
/// # Errors
/// When it cannot be read or is not of the language.
pub fn run_file(path: &Path, engine: &mut dyn Engine) -> anyhow::Result<ScriptReport> {
    run(&read(path)?, engine).map_err(anyhow::Error::msg)
}

/// Runs one script with a changed expectation, and returns the line of the change.
///
/// # Errors
/// When the script passes all the same.
pub fn run_mutated(path: &Path, engine: &mut dyn Engine) -> anyhow::Result<usize> {
    mutate::must_fail(read(path)?, read(path)?, engine)
        .map_err(anyhow::Error::msg)
        .with_context(|| path.display().to_string())
}

fn read(path: &Path) -> anyhow::Result<script::Script> {
    let place = || path.display().to_string();
    let text = std::fs::read_to_string(path).with_context(place)?;
    script::parse(&text).with_context(place)
}

/// One line a failed statement.
#[must_use]
pub fn complaints(name: &str, report: &ScriptReport) -> String {
    let mut text = String::new();
    for (line, reason) in &report.failures {
        // Writing to a string cannot fail.
        _ = writeln!(text, "  {name}:{line}: {reason}");
    }
    let ran = report.passed + report.failures.len();
    if ran != report.evals {
        _ = writeln!(text, "  {name}: only {ran} of {} statements ran", report.evals);
    }
    text
}
