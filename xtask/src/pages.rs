//! The web pages of `ui/`, which npm builds and tests. A build of the program needs none of this: `ui/dist` is committed.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::machine::{self, CHROMIUM};
use crate::process::succeed;
use crate::{build, servers};

/// Checks that `ui/dist` matches its sources, and drives the pages of real nodes in Chromium.
///
/// # Errors
/// When something cannot be built or installed, or a test fails.
pub(crate) fn test(varve: &Path, filters: &[String]) -> Result<()> {
    succeed(npm()?.args(["ci", "--no-audit", "--no-fund"]))?;
    let mut test = npm()?;
    test.arg("test").args(filters).env("VARVE", varve);
    test.env("VARVE_FLASK_PYTHON3", servers::FLASK.provide()?);
    if std::env::var_os("CHROMIUM").is_none() {
        test.envs(machine::first_on_path(CHROMIUM).map(|browser| ("CHROMIUM", browser)));
    }
    succeed(&mut test)
}

/// npm in the directory `ui`.
fn npm() -> Result<Command> {
    let mut npm = servers::npm()?;
    npm.current_dir(build::root().join("ui"));
    Ok(npm)
}
