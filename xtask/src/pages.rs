//! The web pages of `ui/`, which npm builds and tests. A build of the program needs none of this: `ui/dist` is committed.

use std::process::Command;

use anyhow::Result;

use crate::build::{self, Cargo, succeed};
use crate::machine::{self, BUILD, PAGES};

/// Checks that `ui/dist` is what its sources give, and drives the pages of real nodes in Chromium.
///
/// # Errors
/// When something cannot be built or installed, or a test fails.
pub(crate) fn test(cargo: &Cargo) -> Result<()> {
    machine::provide(&[BUILD, PAGES])?;
    let varve = cargo.build("varve")?;
    succeed(&mut npm(&["ci", "--no-audit", "--no-fund"]))?;
    succeed(npm(&["test"]).env("VARVE", varve))
}

fn npm(args: &[&str]) -> Command {
    let mut npm = Command::new("npm");
    npm.current_dir(build::root().join("ui")).args(args);
    npm
}
