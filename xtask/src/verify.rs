//! `verify` and `lint` check and never write; `fix` writes what can be written mechanically.

use std::path::Path;

use anyhow::Result;

use crate::build::{self, Cargo};
use crate::checks::Checks;
use crate::process::{output, succeed};
use crate::suite::Test;
use crate::{benchmark_chart, dashboards, notices, servers, tidy};

/// Everything that is compiled: tests and benches, and with the features (each is called `bench`) what
/// only benches see.
const LINTED: [&str; 3] = ["--workspace", "--all-targets", "--all-features"];

/// The version that CI uses.
const RUST_VERSION: &str = env!("CARGO_PKG_RUST_VERSION");

const DENY: &str = "--deny=warnings";

/// Runs every check, also after one has failed, and names those that did.
///
/// # Errors
/// When a check fails.
pub(crate) fn verify(cargo: &Cargo) -> Result<()> {
    let mut checks = Checks::default();
    checks.record("tidy", tidy::run(&build::root()));
    checks.record("deny", deny(cargo, false));
    checks.record("lint", lint(cargo));
    checks.record("doc", doc(cargo));
    checks.record("test", Test::default().run(cargo));
    checks.finish()?;
    println!("verify: all checks passed");
    Ok(())
}

/// Runs rustfmt and clippy.
///
/// # Errors
/// When either finds something.
pub(crate) fn lint(cargo: &Cargo) -> Result<()> {
    let mut checks = Checks::default();
    checks.record("rustfmt", succeed(&mut cargo.command(&["fmt", "--all", "--", "--check"])));
    let build = cargo.dev()?;
    let mut clippy = build.command(&["clippy"]);
    clippy.args(LINTED).args(["--keep-going", "--", lint_level(cargo)?]);
    checks.record("clippy", succeed(&mut clippy));
    checks.finish()
}

/// Checks the dependencies by `deny.toml`. Once they are downloaded, only `advisories` need the network.
///
/// # Errors
/// When a rule is broken, or cargo-deny cannot be installed.
pub(crate) fn deny(cargo: &Cargo, advisories: bool) -> Result<()> {
    let program = servers::CARGO_DENY.provide()?;
    let mut deny = cargo.program(&program, &["--locked", "check", "licenses", "bans", "sources"]);
    succeed(deny.args(advisories.then_some("advisories")))
}

fn doc(cargo: &Cargo) -> Result<()> {
    let build = cargo.dev()?;
    let mut doc = build.command(&["doc"]);
    doc.args(["--workspace", "--no-deps", "--document-private-items"]);
    succeed(doc.env("RUSTDOCFLAGS", lint_level(cargo)?))
}

/// The flag that decides whether lints fail a check.
fn lint_level(cargo: &Cargo) -> Result<&'static str> {
    let version = output(&mut cargo.program(Path::new("rustc"), &["--version"]))?;
    let level = lint_level_for(&version, RUST_VERSION);
    if level != DENY {
        println!(
            "lints are only warnings with {}; CI denies those of Rust {RUST_VERSION}",
            version.trim()
        );
    }
    Ok(level)
}

/// Each release of Rust adds lints, and a contributor is not responsible for what they find in existing code.
fn lint_level_for(rustc_version: &str, expected: &str) -> &'static str {
    if rustc_version.starts_with(&format!("rustc {expected}.")) { DENY } else { "--cap-lints=warn" }
}

/// Formats, applies what clippy can apply, and generates the generated documents again.
///
/// # Errors
/// When a tool fails.
pub(crate) fn fix(cargo: &Cargo) -> Result<()> {
    let build = cargo.dev()?;
    succeed(build.command(&["clippy"]).args(["--fix", "--allow-dirty"]).args(LINTED))?;
    succeed(&mut cargo.command(&["fmt", "--all"]))?;
    dashboards::write(&build::root())?;
    benchmark_chart::write(&build::root())?;
    notices::write(&build::root())?;
    let reference = ["--workspace", "--test", "inside", "--", "reference", "--include-ignored"];
    succeed(build.command(&["test"]).args(reference).env("UPDATE_EXPECT", "1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lints_of_the_workspaces_rust_version_are_denied() {
        for (version, is_denied) in [
            ("rustc 1.100.1 (20ddd0171 2026-11-25)", true),
            ("rustc 1.100.0", true),
            ("rustc 1.101.0", false),
            ("rustc 1.1000.0-nightly", false),
        ] {
            assert_eq!(lint_level_for(version, "1.100") == DENY, is_denied, "{version}");
        }
    }

    #[test]
    fn ci_has_the_rust_version_whose_lints_are_denied() {
        let workflow =
            std::fs::read_to_string(build::root().join(".github/workflows/ci.yml")).unwrap();
        assert!(workflow.contains(&format!("container: rust:{RUST_VERSION}-")));
    }
}
