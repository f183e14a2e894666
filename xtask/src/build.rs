//! Calls Cargo so that builds share their dependencies.
//!
//! There are two builds (docs/internals/decisions/code.md). The *shipped* one is the release profile. The *quick* one
//! lays `.cargo/quick.toml` over it, which changes little besides the workspace's crates. Both keep their intermediate
//! output in one build folder outside the checkout, which all checkouts share; [`sources`] makes that safe.

mod rocksdb;
mod sources;
pub(crate) mod sysroot;

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use self::rocksdb::RocksDb;
use self::sources::Sources;
use self::sysroot::Sysroot;
use crate::cache;
use crate::machine::{self, BUILD};
use crate::process::{output, succeed};

/// The empty package in `xtask/features`.
pub(crate) const FEATURES_PACKAGE: &str = "workspace-features";

const QUICK_SETTINGS: &str = ".cargo/quick.toml";

/// Keeps the output for the shipped build's RocksDB apart from that of plain `cargo`, where the crate compiles its own.
/// Otherwise each would replace the other's.
const SHIPPED_SETTINGS: &str = "profile.release.package.librocksdb-sys.opt-level=3";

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

    /// Where Cargo puts what it builds, intermediate output included.
    #[arg(long, env = "CARGO_TARGET_DIR", global = true, hide = true)]
    target_dir: Option<PathBuf>,

    /// The checkout is new, and only xtask builds in it: sources that equal those of the last build get its file times.
    #[arg(long, env = "XTASK_FRESH_CLONE", global = true, hide = true)]
    fresh_clone: bool,
}

/// One of the two builds. While it exists, no other checkout builds in the shared folder.
#[derive(Debug)]
pub(crate) struct Build {
    cargo: Cargo,
    settings: &'static str,
    target_dir: PathBuf,
    /// The script through which Cargo compiles the workspace's crates.
    wrapper: PathBuf,
    rocksdb: RocksDb,
    sources: Sources,
    /// Selects other compilers than the system's.
    variables: Vec<(String, PathBuf)>,
}

/// What `cargo metadata` says about the workspace.
#[derive(Debug, Deserialize)]
pub(crate) struct Workspace {
    pub(crate) packages: Vec<Package>,
    build_directory: PathBuf,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) manifest_path: PathBuf,
}

impl Cargo {
    /// The build for tests and development. Installs what it needs.
    ///
    /// # Errors
    /// When something cannot be installed.
    pub(crate) fn quick(&self) -> Result<Build> {
        machine::provide(&[BUILD])?;
        let rocksdb = RocksDb::for_tests(self)?;
        // Optimizing across codegen units would repeat much of the work after each edit. Neither flag can be set in a
        // profile or in `rustflags` without compiling all dependencies again.
        let flags = [vec!["-Clto=off".to_owned()], rocksdb.link_flags()].concat();
        self.build(QUICK_SETTINGS, self.target_dir().join("quick"), &flags, rocksdb)
    }

    /// The build that users run and benchmarks measure. Installs what it needs.
    ///
    /// # Errors
    /// When something cannot be installed or compiled.
    pub(crate) fn shipped(&self) -> Result<Build> {
        machine::provide(&[BUILD])?;
        self.build(SHIPPED_SETTINGS, self.target_dir(), &[], RocksDb::compiled(self, None)?)
    }

    /// The shipped build against a sysroot. It has its own build folder, because it shares no output with the others.
    ///
    /// # Errors
    /// When something cannot be installed or compiled.
    pub(crate) fn portable(&self, sysroot: &Sysroot) -> Result<Build> {
        machine::provide(&[BUILD])?;
        let cargo = Self { target_dir: Some(self.target_dir().join("portable")), ..self.clone() };
        let rocksdb = RocksDb::compiled(&cargo, Some(sysroot))?;
        let build = cargo.build(SHIPPED_SETTINGS, cargo.target_dir(), &[], rocksdb)?;
        Ok(Build { variables: sysroot.variables(), ..build })
    }

    /// Builds the program in `xtask/fuzz`, and returns its path. It shares all dependencies with the quick build. Its own
    /// wrapper keeps the workspace's crates apart.
    ///
    /// # Errors
    /// When something cannot be installed or compiled.
    pub(crate) fn fuzz_program(&self) -> Result<PathBuf> {
        let build =
            Build { wrapper: cache::script("rustc", FUZZ_WRAPPER)?.join("rustc"), ..self.quick()? };
        let features = "--features=varve-fuzz/fuzz,libfuzzer-sys/link_libfuzzer";
        build.run(build.command(&["build"]).args(["--workspace", "--bin=varve-fuzz", features]))?;
        Ok(build.target_dir.join("release/varve-fuzz"))
    }

    /// Cargo for another checkout, with the same build folder.
    pub(crate) fn in_checkout(&self, checkout: &Path) -> Self {
        let target_dir = self.target_dir.as_ref().map(|_| self.target_dir());
        Self { root: checkout.to_owned(), target_dir, fresh_clone: false }
    }

    /// A Cargo command that compiles nothing of the workspace.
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
            command.env("CARGO_BUILD_BUILD_DIR", self.target_dir());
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
        self.metadata("--no-deps")
    }

    /// Where the programs of the shipped build go.
    pub(crate) fn target_dir(&self) -> PathBuf {
        self.root.join(self.target_dir.as_deref().unwrap_or(Path::new("target")))
    }

    fn metadata(&self, flag: &str) -> Result<Workspace> {
        let text = output(&mut self.command(&["metadata", "--format-version=1", flag]))?;
        serde_json::from_str(&text).context("cannot read the output of cargo metadata")
    }

    fn build(
        &self,
        settings: &'static str,
        target_dir: PathBuf,
        flags: &[String],
        rocksdb: RocksDb,
    ) -> Result<Build> {
        let build_dir = self.workspace()?.build_directory;
        let sources = Sources::claim(&build_dir, &self.root, self.fresh_clone)?;
        let wrapper = wrapper(flags)?;
        Ok(Build {
            cargo: self.clone(),
            settings,
            target_dir,
            wrapper,
            rocksdb,
            sources,
            variables: Vec::new(),
        })
    }
}

impl Build {
    /// A Cargo command with this build's settings, to be passed to [`Build::run`] once it has its other arguments.
    pub(crate) fn command(&self, subcommand: &[&str]) -> Command {
        self.plugin(Path::new("cargo"), subcommand)
    }

    /// As [`Build::command`], for a program that passes its arguments on to Cargo.
    pub(crate) fn plugin(&self, program: &Path, subcommand: &[&str]) -> Command {
        let mut command = self.cargo.program(program, subcommand);
        // `cargo bench` has a profile of its own, which inherits this one.
        if subcommand != ["bench"] {
            command.arg("--release");
        }
        command.args(["--config", self.settings]);
        // Not as a variable: an xtask that a test starts would take that for the user's choice of a build folder.
        command.arg("--target-dir").arg(&self.target_dir);
        command.env("RUSTC_WORKSPACE_WRAPPER", &self.wrapper);
        command.envs(self.variables.iter().cloned());
        self.rocksdb.select(&mut command);
        command
    }

    /// Runs a command that [`Build::command`] has made, with its output on the terminal.
    ///
    /// # Errors
    /// When it cannot be run or does not succeed.
    pub(crate) fn run(&self, command: &mut Command) -> Result<()> {
        self.sources.track(|| succeed(command))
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
        let messages = self.sources.track(|| output(&mut command))?;
        let executable = messages.lines().find_map(|line| {
            let message: serde_json::Value = serde_json::from_str(line).ok()?;
            let is_it = message["target"]["name"] == package && message["profile"]["test"] == true;
            is_it.then(|| message["executable"].as_str().map(PathBuf::from)).flatten()
        });
        executable.with_context(|| format!("cargo has built no tests of {package}"))
    }

    /// Flags for what rustdoc links, which does not go through the wrapper.
    pub(crate) fn link_flags(&self) -> Vec<String> {
        self.rocksdb.link_flags()
    }

    fn target(&self, kind: &str, name: &str, file: &Path) -> Result<PathBuf> {
        self.run(self.command(&["build"]).args(["--workspace", kind, name]))?;
        let path = self.target_dir.join("release").join(file);
        ensure!(path.is_file(), "cargo has built no {}", path.display());
        Ok(path)
    }
}

/// Cargo's arguments that select one package, with the features that its dependencies have in the whole workspace.
pub(crate) const fn only(package: &str) -> [&str; 4] {
    ["--package", package, "--package", FEATURES_PACKAGE]
}

/// A script that passes `flags` to the compiler. Cargo hashes its path into the file names of the workspace's crates. The
/// path depends only on the flags, so all checkouts share xtask's output, and none shares it with plain `cargo`.
fn wrapper(flags: &[String]) -> Result<PathBuf> {
    let quoted = flags.iter().map(|flag| format!(" '{}'", flag.replace('\'', r"'\''")));
    let script = format!("#!/bin/sh\nexec \"$@\"{}\n", quoted.collect::<String>());
    Ok(cache::script("rustc", &script)?.join("rustc"))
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
        let cargo = Cargo { root: root(), target_dir: None, fresh_clone: false };
        let mut tree = cargo.command(&["tree", "--prefix=none", "--format={p} {f}"]);
        let lines = output(tree.args(selection)).unwrap();
        let lines = lines.lines().filter(|line| !line.is_empty() && !line.contains(" (/"));
        lines.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    }

    #[test]
    fn one_crate_is_tested_with_the_dependencies_of_the_whole_workspace() {
        let (all, of_one) = (libraries(&["--workspace"]), libraries(&only("model")));
        assert!(all.iter().any(|library| library.starts_with("tokio v1")));
        let differing: Vec<_> = all.symmetric_difference(&of_one).collect();
        assert!(
            differing.is_empty(),
            "add to xtask/features/Cargo.toml what brings {differing:#?}"
        );
    }
}
