//! Random sequences of the manual's procedures, under two steady senders: one of old samples, and Prometheus.
//!
//! Each procedure waits only for what an operator's script would wait for: `/-/ready` and exit codes. After each, every node
//! has to return all acknowledged samples, except those that the manual says the procedure loses. Partitions are
//! split automatically meanwhile. Of the further cases, [`zones`] fails nodes and zones of a grown cluster, and
//! [`scale_out`] grows a cluster to 12 nodes.

mod forwarder;
mod history;
mod scale_out;
pub(crate) mod site;
mod steps;
mod zones;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, anyhow};
use clap::{Args, ValueEnum};
use testkit::clock::Stopwatch;

use self::history::SentHistory;
use self::site::Site;
use self::steps::Operator;

/// The cases and seeds to run.
#[derive(Debug, Clone, Args)]
pub struct ProceduresArgs {
    /// The Varve binary, of any build.
    #[arg(long)]
    pub varve: PathBuf,
    /// The SeaweedFS binary. With it, every fourth sequence has its archives and backups there instead of in directories.
    #[arg(long)]
    pub weed: Option<PathBuf>,
    /// The number of seeds, for the cases `sequences` and `zones`.
    #[arg(long, default_value_t = 2)]
    pub seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    pub first_seed: u64,
    /// Procedures in each sequence.
    #[arg(long, default_value_t = 6)]
    pub steps: u32,
    /// The number of seeds that run at a time.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..))]
    pub jobs: u8,
    /// Run only this case.
    #[arg(long, value_enum)]
    pub only: Option<ProceduresCase>,
}

/// A part of the campaign.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ProceduresCase {
    /// The random sequences.
    Sequences,
    /// Clusters of six and nine nodes lose two nodes or a zone, and the operator follows the status.
    Zones,
    /// A cluster grows from 3 to 12 nodes under load from Prometheus.
    ScaleOut,
}

impl ProceduresArgs {
    /// Runs the cases, and returns whether all have passed. The directory of one that fails is kept.
    ///
    /// # Errors
    /// When `out` or the temporary directory cannot be written to, or a single node does not work.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let skips = |case| self.only.is_some_and(|only| only != case);
        let sequences = skips(ProceduresCase::Sequences) || self.run_sequences(out)?;
        let zones = skips(ProceduresCase::Zones) || zones::run(self, out)?;
        let scale_out = skips(ProceduresCase::ScaleOut) || self.run_scale_out(out)?;
        Ok(sequences && zones && scale_out)
    }

    fn run_scale_out(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let folder = tempfile::Builder::new().prefix("varve-procedures-").tempdir()?;
        let Err(error) = scale_out::run(&self.varve, folder.path(), out) else { return Ok(true) };
        writeln!(out, "scale-out FAILED: {error:#}\nlogs are in {}", folder.keep().display())?;
        Ok(false)
    }

    /// Runs `--jobs` seeds at a time, and prints the report of each when it ends. Returns the seeds that have failed.
    fn run_seeds(
        &self,
        out: &mut impl Write,
        run: impl Fn(u64) -> anyhow::Result<String> + Sync,
    ) -> anyhow::Result<Vec<u64>> {
        let next = AtomicU64::new(self.first_seed);
        let end = self.first_seed.saturating_add(self.seeds);
        let job = &|outcomes: mpsc::SyncSender<_>| loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= end || outcomes.send((seed, run(seed))).is_err() {
                return;
            }
        };
        let mut failed = Vec::new();
        thread::scope(|scope| {
            let (sender, outcomes) = mpsc::sync_channel(self.jobs.into());
            for sender in vec![sender; self.jobs.into()] {
                scope.spawn(move || job(sender));
            }
            outcomes.iter().try_for_each(|(seed, outcome)| match outcome {
                Ok(report) => writeln!(out, "seed {seed}: {report}"),
                Err(error) => {
                    failed.push(seed);
                    writeln!(out, "seed {seed} FAILED: {error:#}")
                }
            })
        })?;
        failed.sort_unstable();
        Ok(failed)
    }

    fn run_sequences(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let failed = self.run_seeds(out, |seed| {
            let folder = tempfile::Builder::new().prefix("varve-procedures-").tempdir()?;
            let mut steps = Vec::new();
            let outcome = self.run_seed(seed, folder.path(), &mut steps);
            let steps = String::from_utf8(steps)?;
            outcome.with_context(|| format!("{steps}  see {}", folder.keep().display()))?;
            Ok(steps.trim_end().to_owned())
        })?;
        writeln!(out, "{} seeds, {} failed {failed:?}", self.seeds, failed.len())?;
        Ok(failed.is_empty())
    }

    fn run_seed(&self, seed: u64, folder: &Path, out: &mut impl Write) -> anyhow::Result<()> {
        let weed = self.weed.as_deref().filter(|_| seed.is_multiple_of(4));
        let site = Site::new(&self.varve, folder, weed)?;
        let (urls, history, is_over) = (site.urls(), SentHistory::new(), AtomicBool::new(false));
        let mut operator = Operator::start(site, &history, seed)?;
        writeln!(out, "{}", operator.describe())?;
        thread::scope(|scope| {
            let sender = scope.spawn(|| history.send(&urls, &is_over));
            let done = (0..self.steps).try_for_each(|_| {
                let (procedure, watch) = (operator.choose(), Stopwatch::start());
                operator.perform(procedure).with_context(|| format!("{procedure:?}"))?;
                let samples = operator.check().with_context(|| format!("after {procedure:?}"))?;
                operator.count_splits()?;
                let (seconds, state) = (watch.seconds(), operator.describe());
                Ok(writeln!(out, "  {procedure:?}: {seconds:.0} s, {samples} samples, {state}")?)
            });
            is_over.store(true, Ordering::Relaxed);
            // A sender that has given up is the cause of whatever has failed since.
            sender.join().map_err(|_| anyhow!("the sender has panicked"))?.and(done)
        })
    }
}
