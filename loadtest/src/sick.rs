//! A cluster of real processes with one sick node or one broken link: do the healthy ones still write, answer and page?
//!
//! Each trial is a child process in a network namespace of its own, where the kernel drops and delays the packets.

mod cluster;
mod fault;
mod overload;
mod traffic;
mod trial;

use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};

use crate::trials::{self, name};
use cluster::Layout;
use fault::Fault;

/// Which trials to run. A trial is one fault in one layout.
#[derive(Debug, Clone, Args)]
pub struct SickArgs {
    /// The Varve binary.
    #[arg(long)]
    varve: PathBuf,
    /// Inject only these faults.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Fault>,
    /// Instead, overload the CPU of three healthy nodes for so many minutes, with a rolling restart and a split.
    #[arg(long, value_name = "MINUTES", conflicts_with_all = ["only", "layouts"])]
    overload: Option<u16>,
    /// The clusters.
    #[arg(long, value_delimiter = ',', default_value = "three,six,roles,front")]
    layouts: Vec<Layout>,
    /// The number of trials that run at a time.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Run the first trial in this process, which must have its own network namespace.
    #[arg(long, hide = true)]
    inside: bool,
}

impl SickArgs {
    /// Prints a line for each trial, and returns whether all have passed. The directory of one that fails is kept.
    ///
    /// # Errors
    /// When the arguments select no trial, or `out` cannot be written to.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let trials = &self.trials();
        let (fault, layout) =
            *trials.first().context("these faults do not apply to these layouts")?;
        if self.inside {
            let folder = tempfile::Builder::new().prefix("varve-sick-").tempdir()?;
            let outcome = match self.overload {
                Some(minutes) => overload::run(&self.varve, folder.path(), minutes),
                None => trial::run(&self.varve, folder.path(), fault, layout),
            };
            write!(
                out,
                "{}",
                outcome.with_context(|| format!("see {}", folder.keep().display()))?
            )?;
            return Ok(true);
        }
        if let Some(minutes) = self.overload {
            let run = |minutes: &u16| self.run_in_namespace(&["--overload", &minutes.to_string()]);
            return Ok(trials::run_all(&[minutes], 1, out, |_| "overload:".to_owned(), run)?);
        }
        let title =
            |(fault, layout): &(Fault, Layout)| format!("{}, {}:", name(fault), name(layout));
        let run = |(fault, layout): &(Fault, Layout)| {
            self.run_in_namespace(&["--only", &name(fault), "--layouts", &name(layout)])
        };
        Ok(trials::run_all(trials, self.jobs, out, title, run)?)
    }

    fn trials(&self) -> Vec<(Fault, Layout)> {
        let faults = if self.only.is_empty() { Fault::value_variants() } else { &self.only };
        let of_layout = |layout: &Layout| {
            let layout = *layout;
            faults.iter().filter(move |fault| fault.applies_to(layout)).map(move |it| (*it, layout))
        };
        self.layouts.iter().flat_map(of_layout).collect()
    }

    fn run_in_namespace(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net"]).arg(std::env::current_exe()?);
        command.args(["sick", "--inside"]).args(arguments);
        command.env_remove("RUST_BACKTRACE");
        let output = command.arg("--varve").arg(&self.varve).output().context("run unshare")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8(output.stdout)?)
    }
}
