//! `varve man`: manual pages, from the same definitions that parse the command line.

use std::fs;
use std::path::Path;

use anyhow::Context;
use clap::Command;
use clap_mangen::Man;

use crate::commands::output::print;

/// Prints the page that names all commands, for `man --local-file -`.
pub(super) fn show(command: Command) -> anyhow::Result<()> {
    let mut page = Vec::new();
    Man::new(command).render(&mut page).context("cannot write the page")?;
    print(String::from_utf8_lossy(&page).trim_end())
}

/// Writes a page for each command into `folder`: `varve.1`, `varve-run.1` and so on.
pub(super) fn write(command: Command, folder: &Path) -> anyhow::Result<()> {
    let written = fs::create_dir_all(folder);
    let written = written.and_then(|()| clap_mangen::generate_to(command, folder));
    written.with_context(|| format!("cannot write manual pages to {}", folder.display()))
}
