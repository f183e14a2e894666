//! The campaigns `operator` and `migration`. Each is a test in `tests/deploy/measurements`, because the control plane is test code.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::nextest;
use crate::build::{self, Cargo};
use crate::process::succeed;
use crate::servers;

/// The programs and objects of the comparison.
#[derive(Debug, clap::Args)]
pub(crate) struct Operator {
    /// The operator's program.
    #[arg(long, value_name = "PROGRAM")]
    operator: PathBuf,
    /// A Prometheus with Kubernetes discovery.
    #[arg(long, value_name = "PROGRAM")]
    prometheus: PathBuf,
    /// The version of that Prometheus, such as 3.5.0, which the operator generates the configuration for.
    #[arg(long, value_name = "VERSION")]
    prometheus_version: String,
    /// The `manifests` directory of kube-prometheus.
    #[arg(long, value_name = "DIR")]
    manifests: PathBuf,
}

impl Operator {
    /// # Errors
    /// When something does not compile or start, or the comparison finds a difference.
    pub(crate) fn run(&self, cargo: &Cargo) -> Result<()> {
        let inputs = [
            ("VARVE_OPERATOR", &self.operator),
            ("VARVE_PROMETHEUS", &self.prometheus),
            ("VARVE_MANIFESTS", &self.manifests),
        ];
        let version = self.prometheus_version.trim_start_matches('v');
        succeed(test_command(cargo, "operator", &inputs)?.env("VARVE_PROMETHEUS_VERSION", version))
    }
}

/// The system that the migration starts from.
#[derive(Debug, clap::Args)]
pub(crate) struct Migration {
    /// The chart kube-prometheus-stack, as a package or a directory with its dependencies.
    #[arg(long, value_name = "PATH")]
    chart: PathBuf,
    /// The Prometheus whose history is imported.
    #[arg(long, value_name = "PROGRAM")]
    prometheus: PathBuf,
}

impl Migration {
    /// # Errors
    /// When something does not compile or start, or a step of the guide fails.
    pub(crate) fn run(&self, cargo: &Cargo) -> Result<()> {
        let inputs = [("VARVE_STACK_CHART", &self.chart), ("VARVE_PROMETHEUS", &self.prometheus)];
        let helm = servers::HELM.provide()?;
        succeed(test_command(cargo, "migration", &inputs)?.env("VARVE_HELM", helm))
    }
}

/// The command that runs the tests of `module`, with the absolute path of each input in its variable.
fn test_command(cargo: &Cargo, module: &str, inputs: &[(&str, &PathBuf)]) -> Result<Command> {
    let mut paths = Vec::new();
    for &(variable, path) in inputs {
        let found = path.canonicalize();
        paths.push((variable, found.with_context(|| format!("cannot find {}", path.display()))?));
    }
    paths.extend(servers::kubernetes()?);
    let build = cargo.dev()?;
    paths.push(("VARVE_UNDER_TEST", build.program("varve")?));
    let mut command = nextest(&build, &format!("test(/^measurements::{module}::/)"))?;
    command.args(build::only("xtask")).args(["--test=deploy", "--no-capture", "--no-tests=fail"]);
    command.envs(paths);
    Ok(command)
}
