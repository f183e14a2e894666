//! A cluster of real processes with one sick node or one broken link: do the healthy ones still write, answer and page?
//!
//! Each trial is a child process in a network namespace of its own, where the kernel drops and delays the packets.

mod cluster;
mod fault;
mod traffic;
mod trial;

use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};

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
            let outcome = trial::run(&self.varve, folder.path(), fault, layout);
            write!(
                out,
                "{}",
                outcome.with_context(|| format!("see {}", folder.keep().display()))?
            )?;
            return Ok(true);
        }
        let next = &AtomicUsize::new(0);
        let mut failed = 0;
        thread::scope(|scope| {
            let (sender, outcomes) = mpsc::sync_channel(trials.len());
            for sender in vec![sender; self.jobs.into()] {
                scope.spawn(move || self.run_remaining(trials, next, &sender));
            }
            outcomes.iter().try_for_each(|(title, outcome)| match outcome {
                Ok(figures) => writeln!(out, "{title:<24} {figures}"),
                Err(error) => {
                    failed += 1;
                    writeln!(out, "{title:<24} FAILED: {error:#}")
                }
            })
        })?;
        writeln!(out, "{} trials, {failed} failed", trials.len())?;
        Ok(failed == 0)
    }

    fn trials(&self) -> Vec<(Fault, Layout)> {
        let faults = if self.only.is_empty() { Fault::value_variants() } else { &self.only };
        let of_layout = |layout: &Layout| {
            let layout = *layout;
            faults.iter().filter(move |fault| fault.applies_to(layout)).map(move |it| (*it, layout))
        };
        self.layouts.iter().flat_map(of_layout).collect()
    }

    fn run_remaining(
        &self,
        trials: &[(Fault, Layout)],
        next: &AtomicUsize,
        outcomes: &mpsc::SyncSender<(String, anyhow::Result<String>)>,
    ) {
        while let Some(&(fault, layout)) = trials.get(next.fetch_add(1, Ordering::Relaxed)) {
            let title = format!("{}, {}:", name(&fault), name(&layout));
            if outcomes.send((title, self.run_in_namespace(fault, layout))).is_err() {
                return;
            }
        }
    }

    fn run_in_namespace(&self, fault: Fault, layout: Layout) -> anyhow::Result<String> {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net"]).arg(std::env::current_exe()?);
        command.args(["sick", "--inside", "--only", &name(&fault), "--layouts", &name(&layout)]);
        command.env_remove("RUST_BACKTRACE");
        let output = command.arg("--varve").arg(&self.varve).output().context("run unshare")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8(output.stdout)?)
    }
}

fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
}
