//! Runs other programs, with errors that show the command.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Context, Result, bail};

/// Runs a command to its end.
///
/// # Errors
/// When it cannot be run or does not succeed.
pub(crate) fn succeed(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot run {}", typed(command)))?;
    if status.success() { Ok(()) } else { bail!("{} failed ({status})", typed(command)) }
}

/// Runs a command to its end, and returns its standard output.
///
/// # Errors
/// When it cannot be run or does not succeed.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot run {}", typed(command)))?;
    if !output.status.success() {
        bail!("{} failed ({})", typed(command), output.status);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a command to its end, and passes each line of its standard output to `take`.
///
/// # Errors
/// When it cannot be run, or `take` fails. The caller checks the exit status.
pub(crate) fn listen(
    command: &mut Command,
    mut take: impl FnMut(&str) -> Result<()>,
) -> Result<ExitStatus> {
    let child = command.stdout(Stdio::piped()).spawn();
    let mut child = child.with_context(|| format!("cannot run {}", typed(command)))?;
    let output = child.stdout.take().context("it has no standard output")?;
    for line in BufReader::new(output).lines() {
        take(&line.with_context(|| format!("cannot read the output of {}", typed(command)))?)?;
    }
    child.wait().with_context(|| format!("cannot wait for {}", typed(command)))
}

/// The command as a person would type it.
pub(crate) fn typed(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" ")
}

/// Finds a program on the `PATH`.
pub(crate) fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).map(|dir| dir.join(program)).find(|file| file.is_file())
}
