//! The web pages of `ui/`, which npm builds and tests. A build of the program needs none of this: `ui/dist` is committed.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::machine::{self, PAGES};
use crate::process::succeed;
use crate::{build, servers};

/// The oldest major version of Node that the tests run on. Debian 12 has 18.
const NODE_MIN: u32 = 20;

/// Checks that `ui/dist` is what its sources give, and drives the pages of real nodes in Chromium.
///
/// # Errors
/// When something cannot be built or installed, or a test fails.
pub(crate) fn test(varve: &Path) -> Result<()> {
    machine::provide(&[PAGES])?;
    let path = path_with_node()?;
    succeed(npm(&["ci", "--no-audit", "--no-fund"]).env("PATH", &path))?;
    succeed(npm(&["test"]).env("PATH", &path).env("VARVE", varve))
}

/// A search path whose Node is new enough: the system's, or that of conda-forge.
fn path_with_node() -> Result<OsString> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let version = Command::new("node").arg("--version").output();
    if version.is_ok_and(|version| is_new_enough(&String::from_utf8_lossy(&version.stdout))) {
        return Ok(path);
    }
    let node = servers::from_conda_forge("nodejs", &NODE_MIN.to_string(), "node")?;
    let folders = node.parent().map(Into::into).into_iter().chain(std::env::split_paths(&path));
    std::env::join_paths(folders).context("a folder's name has a colon")
}

fn is_new_enough(version: &str) -> bool {
    let major = version.trim_start_matches('v').split('.').next();
    major.and_then(|major| major.parse::<u32>().ok()).is_some_and(|major| major >= NODE_MIN)
}

fn npm(args: &[&str]) -> Command {
    let mut npm = Command::new("npm");
    npm.current_dir(build::root().join("ui")).args(args);
    npm
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_node_of_debian_12_is_too_old() {
        let versions = ["v18.19.0\n", "v20.0.0\n", "v100.1.2\n", ""];
        assert_eq!(versions.map(super::is_new_enough), [false, true, true, false]);
    }
}
