//! Calls cargo the one way in which nothing heavy is built twice.
//!
//! Everything is built with the release profile: `up`, the tests and the benches share their objects.
//! `.cargo/config.toml` keeps these outside the checkout, so that a second clone finds them; whoever
//! sets `CARGO_TARGET_DIR` decides for the objects too.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Context, Result, bail};

/// Cargo, with the place where it builds.
#[derive(Debug, Clone)]
pub(crate) struct Cargo {
    target_dir: Option<PathBuf>,
}

impl Cargo {
    pub(crate) const fn new(target_dir: Option<PathBuf>) -> Self {
        Self { target_dir }
    }

    /// A cargo command, to be run at the root of the checkout.
    pub(crate) fn command<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Command {
        let mut command = Command::new("cargo");
        command.current_dir(root()).args(args);
        // What cargo has told this program about itself. A dependency is built anew whenever it sees others.
        for (name, _) in std::env::vars_os().filter(|(name, _)| is_about_this_program(name)) {
            command.env_remove(name);
        }
        if let Some(dir) = &self.target_dir {
            command.env("CARGO_BUILD_BUILD_DIR", dir);
        }
        command
    }

    /// The same in another checkout, such as one of an earlier commit: what is built ends up there, with the
    /// libraries that are built already.
    ///
    /// Cargo takes two checkouts of a crate of ours for the same, and whichever was compiled last for fresh. So
    /// ours are compiled without debug information there, and kept apart by that.
    pub(crate) fn command_in<S: AsRef<OsStr>>(
        &self,
        checkout: &Path,
        args: impl IntoIterator<Item = S>,
    ) -> Command {
        let mut command = self.command(args);
        command.current_dir(checkout).env("CARGO_TARGET_DIR", checkout.join("target"));
        command.env("CARGO_PROFILE_RELEASE_DEBUG", "0");
        if let Some(dir) = &self.target_dir {
            command.env("CARGO_BUILD_BUILD_DIR", root().join(dir));
        }
        command
    }

    /// Runs cargo with its output on the terminal.
    ///
    /// # Errors
    /// When it cannot be run or does not succeed.
    pub(crate) fn run<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<()> {
        succeed(&mut self.command(args))
    }

    /// Builds a program of ours and tells where it is. The whole workspace is selected, so that
    /// dependencies have the features that they have in the tests, and are not compiled a second time.
    ///
    /// # Errors
    /// When it does not compile.
    pub(crate) fn build(&self, program: &str) -> Result<PathBuf> {
        self.build_target("--bin", program, Path::new(program))
    }

    /// As [`Cargo::build`], for a program that may use what tests use.
    ///
    /// # Errors
    /// When it does not compile.
    pub(crate) fn build_example(&self, program: &str) -> Result<PathBuf> {
        self.build_target("--example", program, &Path::new("examples").join(program))
    }

    /// Builds the program with the tests inside of a crate.
    ///
    /// # Errors
    /// When they do not compile.
    pub(crate) fn build_tests(&self, krate: &str) -> Result<PathBuf> {
        let args =
            ["test", "--release", "--workspace", "--lib", "--no-run", "--message-format=json"];
        let mut command = self.command(args);
        let output = command.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
        if !output.status.success() {
            bail!("the tests of {krate} do not compile");
        }
        let messages = output.stdout.split(|byte| *byte == b'\n');
        let mut executable = messages.filter_map(|line| {
            let message: serde_json::Value = serde_json::from_slice(line).ok()?;
            let is_it = message["target"]["name"] == krate && message["profile"]["test"] == true;
            is_it.then(|| message["executable"].as_str().map(PathBuf::from)).flatten()
        });
        executable.next_back().with_context(|| format!("cargo has built no tests of {krate}"))
    }

    /// Where the programs are that it has built.
    pub(crate) fn target_dir(&self) -> PathBuf {
        let dir = self.target_dir.clone().unwrap_or_else(|| PathBuf::from("target"));
        root().join(dir)
    }

    fn build_target(&self, kind: &str, program: &str, file: &Path) -> Result<PathBuf> {
        self.run(["build", "--release", "--workspace", kind, program])?;
        let path = self.target_dir().join("release").join(file);
        if path.is_file() { Ok(path) } else { bail!("cargo built no {}", path.display()) }
    }
}

fn is_about_this_program(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}

/// The root of the checkout that `cargo xtask` was called in. Checkouts share what is built, so this
/// program may come from another one; cargo tells where it runs it.
pub(crate) fn root() -> PathBuf {
    let xtask = std::env::var_os("CARGO_MANIFEST_DIR");
    let xtask = xtask.map_or_else(|| PathBuf::from("xtask"), PathBuf::from);
    xtask.parent().map_or_else(PathBuf::new, Path::to_owned)
}

/// Runs a command to its end.
///
/// # Errors
/// When it cannot be run or does not succeed; the text is the command as a person would type it.
pub(crate) fn succeed(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot run {}", typed(command)))?;
    if status.success() { Ok(()) } else { bail!("{} failed ({status})", typed(command)) }
}

/// Runs a command to its end, and has `take` each line that it says.
///
/// # Errors
/// When it cannot be run, or `take` fails. Whether it succeeds is for the caller to see.
pub(crate) fn listen(
    command: &mut Command,
    mut take: impl FnMut(&str) -> Result<()>,
) -> Result<ExitStatus> {
    let child = command.stdout(Stdio::piped()).spawn();
    let mut child = child.with_context(|| format!("cannot run {}", typed(command)))?;
    let output = child.stdout.take().context("it has no standard output")?;
    for line in BufReader::new(output).lines() {
        take(&line.with_context(|| format!("cannot read what {} says", typed(command)))?)?;
    }
    child.wait().with_context(|| format!("cannot wait for {}", typed(command)))
}

/// The command as a person would type it.
pub(crate) fn typed(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" ")
}
