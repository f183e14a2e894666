//! `cargo xtask test`.
//!
//! The default suite is plain `cargo test`: every test that is not ignored. The other suites run with nextest, so that
//! tests that mostly wait overlap (`.cargo/nextest.toml`). `tidy/ignored.rs` maps the reasons of ignored tests to them.

pub(crate) mod measurements;
mod prerequisites;
mod report;
mod selection;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, anyhow, bail, ensure};

use self::prerequisites::{CONTAINER_VARIABLES, Prerequisites, server_variables};
use self::report::Totals;
use self::selection::Selection;
use crate::build::{self, Build, Cargo};
use crate::checks::Checks;
use crate::process::{listen, succeed};
use crate::{campaign, pages, servers};

/// Filter expressions of nextest.
const CONFORMANCE: &str = "test(conformance::)";
const UP: &str = "binary_id(xtask::up)";
const KUBERNETES: &str = "(package(xtask) & test(/^kubernetes::/))";
const CONTAINERS: &str = "(package(xtask) & test(/^containers::/))";
const MEASUREMENTS: &str = "(package(xtask) & test(/^measurements::/))";
const PROCESSES: &str = "(package(varve) & kind(test) & !binary(inside))";

/// No test, and no program that it starts, may ask the machine's metadata service for credentials.
const NO_METADATA: [(&str, &str); 1] = [("AWS_EC2_METADATA_DISABLED", "true")];

const SCRIPTS_VARIABLE: &str = "VARVE_PROMQLTEST_DIR";
const SCRIPTS_REMEDY: &str = "Prometheus' PromQL test scripts are not part of this repository. Check out \
    https://github.com/prometheus/prometheus at d15adb9 (3.14), and run:\n  \
    cargo xtask conformance PROMETHEUS/promql/promqltest/testdata";

/// The tests to run.
#[derive(Debug, Default, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct Test {
    /// Only the tests of this crate, by its name or its folder; `ui` for the web pages, and `containers` for the image
    /// in a container engine, which needs root.
    #[arg(value_name = "CRATE")]
    package: Option<String>,
    /// Only the tests whose name contains one of these words. A word that names a file in the crate's `tests` folder
    /// selects that program instead, and `lib` the unit tests, so that no other program is compiled.
    #[arg(value_name = "FILTER")]
    filters: Vec<String>,
    /// Also run the slow tests, those that need other programs, and those of the web UI.
    #[arg(long, conflicts_with_all = ["long", "kubernetes"])]
    full: bool,
    /// With `--full`: skip the default suite and the web UI.
    #[arg(long, requires = "full")]
    ignored: bool,
    /// Install the missing programs, instead of listing them. Debian packages need root or sudo.
    #[arg(long)]
    install: bool,
    /// Test the shipped build: with real processes, through `up`, in the browser, in Kubernetes, in a container engine, and
    /// with all k6 scenarios. Needs root, and takes no crate.
    #[arg(long, conflicts_with = "package")]
    long: bool,
    /// Only the part of `--long` that runs the Helm chart in a Kubernetes control plane, but with the development build.
    #[arg(long, conflicts_with_all = ["package", "long"])]
    kubernetes: bool,
    /// Run the full suite, and the tests that need Prometheus' PromQL scripts, which are in this directory.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["package", "long", "kubernetes"])]
    conformance: Option<PathBuf>,
}

impl Test {
    /// # Errors
    /// When a test fails, or something does not compile.
    pub(crate) fn run(&self, cargo: &Cargo) -> Result<()> {
        let basics = Prerequisites::new();
        match self.package.as_deref() {
            None if self.long => {
                let all = basics.with_nextest().with_servers().with_browser().with_kubernetes();
                all.with_containers().require(self.install)?;
                long(cargo)
            }
            None if self.kubernetes => {
                basics.with_nextest().with_kubernetes().require(self.install)?;
                kubernetes(cargo, &cargo.dev()?.program("varve")?)
            }
            None if self.full || self.conformance.is_some() => self.full_suite(cargo),
            None => self.default_suite(cargo, &["--workspace"]),
            Some("ui") => {
                basics.with_browser().require(self.install)?;
                pages::test(&cargo.dev()?.program("varve")?, &self.filters)
            }
            Some("containers") => {
                basics.with_nextest().with_containers().require(self.install)?;
                containers(cargo, &cargo.dev()?.program("varve")?)
            }
            Some(name) => {
                let selection = Selection::new(&cargo.workspace()?.packages, name, &self.filters)?;
                match self.full {
                    true => self.full_suite_of_crate(cargo, &selection),
                    false => self.default_suite(cargo, &selection.arguments()),
                }
            }
        }
    }

    fn default_suite(&self, cargo: &Cargo, selection: &[&str]) -> Result<()> {
        if self.install {
            Prerequisites::new().require(true)?;
        }
        let mut command = cargo.dev()?.command(&["test", "--no-fail-fast"]);
        let mut totals = Totals::default();
        let status = listen(command.args(selection).envs(NO_METADATA), |line| {
            if totals.read(line) {
                println!("{line}");
            }
            Ok(())
        })?;
        if totals != Totals::default() {
            println!("\n{totals}");
        }
        ensure!(status.success(), "the tests did not all compile and pass");
        ensure!(
            totals.passed > 0,
            "no test of the default suite matches the crate and the filters"
        );
        Ok(())
    }

    fn full_suite(&self, cargo: &Cargo) -> Result<()> {
        let scripts = self.conformance.as_deref().map(|it| scripts(Some(it))).transpose()?;
        Prerequisites::new().with_nextest().with_servers().with_browser().require(self.install)?;
        let filter = match scripts {
            Some(_) => format!("({}) | {CONFORMANCE}", ordinary()),
            None => ordinary(),
        };
        let build = cargo.dev()?;
        let mut command = nextest_of(&build, &filter, self.ignored)?;
        command.envs(scripts.map(|folder| (SCRIPTS_VARIABLE, folder)));
        command.args(["--workspace", "--tests"]).envs(server_variables()?);
        let mut checks = Checks::default();
        if !self.ignored {
            checks.record("web pages", pages::test(&build.program("varve")?, &[]));
            // nextest cannot run the examples in doc comments.
            let mut examples = build.command(&["test", "--workspace", "--doc", "--quiet"]);
            checks.record("examples", succeed(&mut examples));
        }
        checks.record("tests", run(&mut command));
        checks.finish()
    }

    fn full_suite_of_crate(&self, cargo: &Cargo, selection: &Selection) -> Result<()> {
        Prerequisites::new().with_nextest().with_servers().require(self.install)?;
        let mut command = nextest_of(&cargo.dev()?, &ordinary(), self.ignored)?;
        run(command.args(selection.arguments()).envs(server_variables()?))
    }
}

fn ordinary() -> String {
    format!("!{CONFORMANCE} & !{UP} & !{KUBERNETES} & !{CONTAINERS} & !{MEASUREMENTS}")
}

/// The test programs are those of the development build; only the program that they start is the shipped one.
fn long(cargo: &Cargo) -> Result<()> {
    let varve = cargo.shipped()?.program("varve")?;
    let mut command = nextest(&cargo.dev()?, &format!("{PROCESSES} | {UP}"))?;
    command.args(["--workspace", "--tests"]).env("VARVE_UNDER_TEST", &varve);
    command.envs(server_variables()?);
    let mut checks = Checks::default();
    checks.record("web pages", pages::test(&varve, &[]));
    checks.record("Kubernetes", kubernetes(cargo, &varve));
    checks.record("containers", containers(cargo, &varve));
    checks.record("k6", campaign::k6(&varve, &[]));
    checks.record("tests", run(&mut command));
    checks.finish()
}

/// The pods run the program `varve`.
fn kubernetes(cargo: &Cargo, varve: &Path) -> Result<()> {
    let build = cargo.dev()?;
    let mut command = nextest(&build, KUBERNETES)?;
    command.args(build::only("xtask")).arg("--test=deploy").envs(servers::kubernetes()?);
    run(command.env("VARVE_HELM", servers::HELM.provide()?).env("VARVE_UNDER_TEST", varve))
}

/// The image has the program `varve`.
fn containers(cargo: &Cargo, varve: &Path) -> Result<()> {
    let mut command = nextest(&cargo.dev()?, CONTAINERS)?;
    command.args(build::only("xtask")).arg("--test=deploy").env("VARVE_UNDER_TEST", varve);
    for (name, tool) in CONTAINER_VARIABLES {
        command.env(name, tool.provide()?);
    }
    run(&mut command)
}

/// Runs the tests that need Prometheus' scripts, which are in `folder`.
///
/// # Errors
/// When the scripts are not there, or a test fails.
pub(crate) fn conformance(cargo: &Cargo, folder: Option<&Path>) -> Result<()> {
    let folder = scripts(folder)?;
    let build = cargo.dev()?;
    let mut command = nextest(&build, CONFORMANCE)?;
    run(command.args(["--workspace", "--tests"]).env(SCRIPTS_VARIABLE, folder))
}

/// The absolute path of a folder that has scripts: each test runs in the folder of its crate.
fn scripts(folder: Option<&Path>) -> Result<PathBuf> {
    let Some(folder) = folder else { bail!("no folder was given. {SCRIPTS_REMEDY}") };
    let mut entries = match fs::read_dir(folder) {
        Ok(entries) => entries.flatten(),
        Err(error) => bail!("cannot read {}: {error}. {SCRIPTS_REMEDY}", folder.display()),
    };
    if !entries.any(|entry| entry.path().extension().is_some_and(|it| it == "test")) {
        bail!("{} has no *.test files. {SCRIPTS_REMEDY}", folder.display());
    }
    Ok(folder.canonicalize()?)
}

/// A command that runs the tests that match a filter expression, ignored or not.
fn nextest(build: &Build, filter: &str) -> Result<Command> {
    nextest_of(build, filter, false)
}

fn nextest_of(build: &Build, filter: &str, only_ignored: bool) -> Result<Command> {
    let mut command = build.plugin(&servers::NEXTEST.provide()?, &["nextest", "run"]);
    command.args(["--config-file", ".cargo/nextest.toml", "--filterset", filter]);
    command.args(["--run-ignored", if only_ignored { "only" } else { "all" }]).envs(NO_METADATA);
    Ok(command)
}

/// Runs nextest, and prints the slowest tests and the totals.
fn run(nextest: &mut Command) -> Result<()> {
    let path = build::root().join(report::PATH);
    // So that the report of an earlier run is not shown if this one does not compile.
    fs::remove_file(&path).ok();
    let outcome = succeed(nextest);
    let Ok(xml) = fs::read_to_string(&path) else { return outcome };
    println!("\n{}", report::summary(&xml)?);
    outcome.map_err(|_| anyhow!("the tests did not all pass"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conformance_fails_with_instructions_unless_the_folder_has_scripts() {
        let folder = tempfile::tempdir().unwrap();
        let missing = folder.path().join("missing");
        for given in [None, Some(&*missing), Some(folder.path())] {
            assert!(scripts(given).unwrap_err().to_string().ends_with(SCRIPTS_REMEDY), "{given:?}");
        }
        fs::write(folder.path().join("a.test"), "").unwrap();
        assert_eq!(scripts(Some(folder.path())).unwrap(), folder.path().canonicalize().unwrap());
    }
}
