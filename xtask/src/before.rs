//! Builds the program of an earlier commit, for upgrade tests and benchmarks.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::build::Cargo;
use crate::cache;
use crate::checkout::{git, resolve};
use crate::machine::{self, GIT};
use crate::process::succeed;

/// The compiler's wrapper for 0.5.0 and earlier versions. With Rust 1.100, this pass of LLVM stalls on `head` of 0.5.0.
const WRAPPER: &str = r#"#!/bin/sh
[ "$CARGO_CRATE_NAME" = head ] && set -- "$@" -Cllvm-args=-enable-constraint-elimination=false
exec "$@"
"#;

/// A temporary checkout outside of this one, which is removed on drop.
#[derive(Debug)]
struct Worktree(PathBuf);

/// Builds `varve` as it was at `commit`, and returns its path. The program is kept for later calls.
///
/// # Errors
/// When there is no such commit, or it does not compile.
pub(crate) fn build(cargo: &Cargo, commit: &str) -> Result<PathBuf> {
    machine::provide(&[GIT])?;
    let commit = resolve(commit).context("--before")?;
    let folder = cargo.target_dir().join("before");
    let program = folder.join(format!("varve-{commit}"));
    if program.is_file() {
        return Ok(program);
    }
    println!("building varve as it was at {commit}");
    let worktree = Worktree::add(&commit)?;
    let built = build_in(worktree.path())?;
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    // An interrupted copy must not be taken for the program.
    let part = program.with_extension("part");
    let kept = fs::copy(built, &part);
    let kept = kept.and_then(|_| fs::rename(&part, &program));
    kept.with_context(|| format!("cannot keep {}", program.display()))?;
    Ok(program)
}

/// Builds a checkout with its own tools, because versions differ in how they get RocksDB.
fn build_in(checkout: &Path) -> Result<PathBuf> {
    let xtask = fs::read_to_string(checkout.join("xtask/src/main.rs")).unwrap_or_default();
    let arguments: &[&str] = match xtask.contains("Command::Build") {
        true => &["xtask", "build"],
        false => &["build", "--release", "--bin=varve"],
    };
    let mut build = Cargo::in_checkout(checkout).command(arguments);
    // These belong to this checkout and its `.cargo/config.toml`.
    for variable in ["ROCKSDB_LIB_DIR", "RUSTC_WORKSPACE_WRAPPER", "CARGO_TARGET_DIR"] {
        build.env_remove(variable);
    }
    // Later versions have this file, and are measured with all optimizations.
    if !checkout.join(".cargo/workspace-wrapper").exists() {
        // Each checkout needs its own wrapper, as `.cargo/config.toml` explains.
        let script = format!("{WRAPPER}# {}\n", checkout.display());
        let wrapper = cache::script("before-wrapper", &script)?.join("before-wrapper");
        build.env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    }
    succeed(&mut build)?;
    Ok(checkout.join("target/release/varve"))
}

impl Worktree {
    fn add(commit: &str) -> Result<Self> {
        let name = format!("varve-{}-{}", &commit[..12], std::process::id());
        let path = std::env::temp_dir().join(name);
        succeed(git(&["worktree", "add", "--quiet", "--detach"]).arg(&path).arg(commit))?;
        Ok(Self(path))
    }

    fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Worktree {
    fn drop(&mut self) {
        // After a failure, `git worktree list` shows the checkout.
        git(&["worktree", "remove", "--force"]).arg(self.path()).status().ok();
    }
}
