//! Calls Cargo with its own `dev` and `release` profiles.
//!
//! xtask passes nothing that changes these builds, so plain `cargo` and editors share them
//! (docs/internals/decisions/code.md).

pub(crate) mod sysroot;

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use self::sysroot::Sysroot;
use crate::cache;
use crate::machine::{self, BUILD};
use crate::process::{output, succeed};

/// The empty package in `xtask/features`.
pub(crate) const FEATURES_PACKAGE: &str = "workspace-features";

/// Cargo expands the placeholder.
const PORTABLE_BUILD_DIR: &str = "{cargo-cache-home}/varve-build/portable";

/// The compiler's wrapper for the fuzz targets. It adds libFuzzer's coverage counters to the crates that parse.
const FUZZ_WRAPPER: &str = r#"#!/bin/sh
case "$CARGO_CRATE_NAME" in alerting | chassis | client | config | exposition | gateway | model | otlp | varve_fuzz | x509)
  set -- "$@" -Copt-level=1 -Cdebug-assertions -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4
  for option in inline-8bit-counters pc-table trace-compares; do set -- "$@" "-Cllvm-args=-sanitizer-coverage-$option"; done
esac
exec "$@" -Clto=off
"#;

/// Cargo, for one checkout.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Cargo {
    #[arg(skip = root())]
    root: PathBuf,

    /// The directory for the programs that Cargo builds.
    #[arg(long, env = "CARGO_TARGET_DIR", global = true, hide = true)]
    target_dir: Option<PathBuf>,
}

/// One of Cargo's profiles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// For a first node, tests and lints.
    Dev,
    /// The shipped build.
    Release,
}

/// Cargo with a profile, on a machine that has the prerequisites of a build.
#[derive(Debug)]
pub(crate) struct Build {
    cargo: Cargo,
    profile: Profile,
    /// Environment variables that select other compilers, for release artifacts and fuzzing.
    variables: Vec<(String, PathBuf)>,
}

/// The output of `cargo metadata`.
#[derive(Debug, Deserialize)]
pub(crate) struct Workspace {
    pub(crate) packages: Vec<Package>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) manifest_path: PathBuf,
}

impl Cargo {
    /// A build with this profile. As root, installs the prerequisites.
    ///
    /// # Errors
    /// When a prerequisite is missing and cannot be installed.
    pub(crate) fn build(&self, profile: Profile) -> Result<Build> {
        machine::provide(&[BUILD])?;
        // CI's clone is temporary, and with another wrapper, the output does not belong to this checkout.
        let is_unset = |variable| std::env::var_os(variable).is_none();
        if profile == Profile::Dev && is_unset("CI") && is_unset("RUSTC_WORKSPACE_WRAPPER") {
            // Without the record, CI only takes longer.
            cache::record_checkout(&self.root).ok();
        }
        Ok(Build { cargo: self.clone(), profile, variables: Vec::new() })
    }

    /// The build for tests and development.
    pub(crate) fn dev(&self) -> Result<Build> {
        self.build(Profile::Dev)
    }

    /// The build that users run and benchmarks measure.
    pub(crate) fn shipped(&self) -> Result<Build> {
        self.build(Profile::Release)
    }

    /// The shipped build against a sysroot. It has its own build directory, because it shares no output with the others.
    /// That directory is outside the checkout, because jemalloc cannot be built in a path with a space.
    pub(crate) fn portable(&self, sysroot: &Sysroot) -> Result<Build> {
        let directory = self.target_dir().join("portable");
        let mut variables = sysroot.variables();
        variables.push(("CARGO_BUILD_BUILD_DIR".to_owned(), PORTABLE_BUILD_DIR.into()));
        let cargo = Self { root: self.root.clone(), target_dir: Some(directory) };
        Ok(Build { variables, ..cargo.shipped()? })
    }

    /// Builds the program in `xtask/fuzz`, and returns its path. It shares all dependencies with the `dev` build. Its own
    /// wrapper, one for each checkout, keeps the workspace's crates apart.
    ///
    /// # Errors
    /// When something cannot be installed or compiled.
    pub(crate) fn fuzz_program(&self) -> Result<PathBuf> {
        let script = format!("{FUZZ_WRAPPER}# {}\n", self.root.display());
        let wrapper = cache::script("fuzz-wrapper", &script)?.join("fuzz-wrapper");
        let variables = vec![("RUSTC_WORKSPACE_WRAPPER".to_owned(), wrapper)];
        let build = Build { variables, ..self.dev()? };
        let features = "--features=varve-fuzz/fuzz,libfuzzer-sys/link_libfuzzer";
        succeed(build.command(&["build"]).args(["--workspace", "--bin=varve-fuzz", features]))?;
        Ok(build.directory().join("varve-fuzz"))
    }

    /// Cargo for another checkout.
    pub(crate) fn in_checkout(checkout: &Path) -> Self {
        Self { root: checkout.to_owned(), target_dir: None }
    }

    /// A Cargo command in this checkout.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        self.program(Path::new("cargo"), args)
    }

    /// The same for a program that calls Cargo.
    pub(crate) fn program(&self, program: &Path, args: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.root).args(args);
        // Cargo has set these for xtask itself. Build scripts of dependencies run again when they change.
        for (name, _) in std::env::vars_os().filter(|(name, _)| is_about_this_program(name)) {
            command.env_remove(name);
        }
        if self.target_dir.is_some() {
            command.env("CARGO_TARGET_DIR", self.target_dir());
        }
        command
    }

    /// Compiles a program from crates.io into the [`cache`], once, and returns its path.
    ///
    /// # Errors
    /// When it does not compile.
    pub(crate) fn install(&self, name: &str, version: &str) -> Result<PathBuf> {
        let root = cache::provide(&format!("{name}-{version}-compiled"), |root| {
            let install = ["install", "--locked", name, "--version", version, "--root"];
            succeed(self.command(&install).arg(root))
        })?;
        Ok(root.join("bin").join(name))
    }

    /// The workspace's own packages.
    ///
    /// # Errors
    /// When a manifest is invalid.
    pub(crate) fn workspace(&self) -> Result<Workspace> {
        let text = output(&mut self.command(&["metadata", "--format-version=1", "--no-deps"]))?;
        serde_json::from_str(&text).context("cannot read the output of cargo metadata")
    }

    /// Cargo's target directory.
    pub(crate) fn target_dir(&self) -> PathBuf {
        self.root.join(self.target_dir.as_deref().unwrap_or(Path::new("target")))
    }
}

impl Build {
    /// A Cargo command with this build's profile.
    pub(crate) fn command(&self, subcommand: &[&str]) -> Command {
        self.plugin(Path::new("cargo"), subcommand)
    }

    /// As [`Build::command`], for a program that passes its arguments on to Cargo.
    pub(crate) fn plugin(&self, program: &Path, subcommand: &[&str]) -> Command {
        let mut command = self.cargo.program(program, subcommand);
        // `cargo bench` has a profile of its own, which inherits this one.
        if self.profile == Profile::Release && subcommand != ["bench"] {
            command.arg("--release");
        }
        command.envs(self.variables.iter().cloned());
        command
    }

    /// Builds a program, and returns its path. The whole workspace is selected, so that dependencies have the features
    /// that they have in the tests.
    ///
    /// # Errors
    /// When it does not compile.
    pub(crate) fn program(&self, name: &str) -> Result<PathBuf> {
        self.target("--bin", name, Path::new(name))
    }

    /// As [`Build::program`], for a program that may use what tests use.
    ///
    /// # Errors
    /// When it does not compile.
    pub(crate) fn example(&self, name: &str) -> Result<PathBuf> {
        self.target("--example", name, &Path::new("examples").join(name))
    }

    /// Builds the program with the unit tests of a crate, and returns its path.
    ///
    /// # Errors
    /// When they do not compile.
    pub(crate) fn unit_tests(&self, package: &str) -> Result<PathBuf> {
        let mut command = self.command(&["test"]);
        command.args(only(package));
        command.args(["--lib", "--no-run", "--message-format=json-render-diagnostics"]);
        let messages = output(&mut command)?;
        let executable = messages.lines().find_map(|line| {
            let message: serde_json::Value = serde_json::from_str(line).ok()?;
            let is_it = message["target"]["name"] == package && message["profile"]["test"] == true;
            is_it.then(|| message["executable"].as_str().map(PathBuf::from)).flatten()
        });
        executable.with_context(|| format!("cargo has built no tests of {package}"))
    }

    fn directory(&self) -> PathBuf {
        self.cargo.target_dir().join(match self.profile {
            Profile::Dev => "debug",
            Profile::Release => "release",
        })
    }

    fn target(&self, kind: &str, name: &str, file: &Path) -> Result<PathBuf> {
        succeed(self.command(&["build"]).args(["--workspace", kind, name]))?;
        let path = self.directory().join(file);
        ensure!(path.is_file(), "cargo has built no {}", path.display());
        Ok(path)
    }
}

/// Cargo's arguments that select one package, with the features that its dependencies have in the whole workspace.
pub(crate) const fn only(package: &str) -> [&str; 4] {
    ["--package", package, "--package", FEATURES_PACKAGE]
}

fn is_about_this_program(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}

/// The root of the checkout that `cargo xtask` was called in. It is read at run time, because checkouts share xtask's
/// own test programs.
pub(crate) fn root() -> PathBuf {
    let xtask = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let root = xtask.as_deref().and_then(Path::parent).map(Path::to_owned);
    root.or_else(|| std::env::current_dir().ok()).unwrap_or_default()
}

/// The version that a lock file has of a package.
pub(crate) fn locked_version(root: &Path, package: &str) -> Result<String> {
    let lock = fs::read_to_string(root.join("Cargo.lock")).context("cannot read Cargo.lock")?;
    let version =
        version(&lock, package).with_context(|| format!("Cargo.lock has no {package}"))?;
    Ok(version.to_owned())
}

fn version<'a>(lock: &'a str, package: &str) -> Option<&'a str> {
    let (_, rest) = lock.split_once(&format!("name = \"{package}\"\nversion = \""))?;
    rest.split('"').next()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn versions_are_those_of_the_lock() {
        let package = |name, version| format!("name = {name:?}\nversion = {version:?}\n\n");
        let lock = package("ab", "1.0.0") + &package("a", "2.1.0");
        let versions = ["a", "ab", "b"].map(|name| version(&lock, name));
        assert_eq!(versions, [Some("2.1.0"), Some("1.0.0"), None]);
    }

    /// Each library from the registry with its features, when Cargo builds the tests of a selection.
    fn libraries(selection: &[&str]) -> BTreeSet<String> {
        let cargo = Cargo { root: root(), target_dir: None };
        let mut tree = cargo.command(&["tree", "--prefix=none", "--format={p} {f}"]);
        let lines = output(tree.args(selection)).unwrap();
        let lines = lines.lines().filter(|line| !line.is_empty() && !line.contains(" (/"));
        lines.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    }

    #[test]
    #[ignore = "slow"]
    fn one_crate_is_tested_with_the_dependencies_of_the_whole_workspace() {
        let all = libraries(&["--workspace"]);
        let of_one = libraries(&only("model"));
        assert!(all.iter().any(|library| library.starts_with("tokio v1")));
        let differing: Vec<_> = all.symmetric_difference(&of_one).collect();
        assert!(
            differing.is_empty(),
            "add to xtask/features/Cargo.toml what brings {differing:#?}"
        );
    }

    /// Otherwise, `cargo xtask test` after `cargo xtask dev` compiles such a library and its dependents again.
    #[test]
    #[ignore = "slow"]
    fn programs_and_tests_use_each_library_with_the_same_features() {
        let of_tests = libraries(&["--workspace"]);
        let of_programs = libraries(&["--workspace", "--edges=no-dev"]);
        assert!(of_programs.iter().any(|library| library.starts_with("tokio v1")));
        let differing: Vec<_> = of_programs.difference(&of_tests).collect();
        assert!(differing.is_empty(), "enable in Cargo.toml what tests add to {differing:#?}");
    }
}
