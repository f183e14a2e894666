//! Clusters grow to six or nine nodes in three zones, and then lose two nodes or a zone.
//!
//! A seed draws a [`plan`], whose events happen to the [`machines`]. After each event, the [`operator`] does only what the
//! status says, until that is "all is well". The [`checks`] then compare the cluster with the [`workload`].

mod advice;
mod checks;
mod machines;
mod operator;
mod plan;
mod scenario;
mod workload;

use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, anyhow};
use testkit::clock::Stopwatch;

use self::machines::Machines;
use self::plan::Plan;
use self::scenario::Scenario;
use self::workload::Workload;
use super::ProceduresArgs;

/// The seeds, from which each job takes the next one.
struct Seeds<'a> {
    args: &'a ProceduresArgs,
    next: AtomicU64,
    history_bytes: u64,
}

/// Prints a line for each seed, and returns whether all have passed.
pub(super) fn run(args: &ProceduresArgs, out: &mut impl Write) -> anyhow::Result<bool> {
    let history_bytes = workload::measure_history(&args.varve).context("measure the history")?;
    let seeds = &Seeds { args, next: AtomicU64::new(args.first_seed), history_bytes };
    let mut failed = Vec::new();
    thread::scope(|scope| {
        let (sender, outcomes) = mpsc::sync_channel(args.jobs.into());
        for sender in vec![sender; args.jobs.into()] {
            scope.spawn(move || seeds.run_remaining(&sender));
        }
        outcomes.iter().try_for_each(|(seed, outcome)| match outcome {
            Ok(summary) => writeln!(out, "seed {seed}: {}: {summary}", Plan::of(seed)),
            Err(error) => {
                failed.push(seed);
                writeln!(out, "seed {seed} FAILED: {}: {error:#}", Plan::of(seed))
            }
        })
    })?;
    failed.sort_unstable();
    writeln!(out, "{} seeds in zones, {} failed {failed:?}", args.seeds, failed.len())?;
    Ok(failed.is_empty())
}

impl Seeds<'_> {
    fn run_remaining(&self, outcomes: &mpsc::SyncSender<(u64, anyhow::Result<String>)>) {
        let end = self.args.first_seed.saturating_add(self.args.seeds);
        loop {
            let seed = self.next.fetch_add(1, Ordering::Relaxed);
            if seed >= end || outcomes.send((seed, self.run_seed(seed))).is_err() {
                return;
            }
        }
    }

    fn run_seed(&self, seed: u64) -> anyhow::Result<String> {
        let prefix = format!("varve-zones-{seed}-");
        let folder = tempfile::Builder::new().prefix(&prefix).tempdir()?;
        let watch = Stopwatch::start();
        let outcome = self.run_plan(&Plan::of(seed), folder.path());
        let summary = outcome.with_context(|| format!("see {}", folder.keep().display()))?;
        Ok(format!("{:.0} s, {summary}", watch.seconds()))
    }

    fn run_plan(&self, plan: &Plan, folder: &Path) -> anyhow::Result<String> {
        let machines = Machines::new(&self.args.varve, folder, plan, self.history_bytes)?;
        let urls = machines.urls();
        let workload = Workload::new();
        let mut scenario = Scenario::start(plan, machines, &workload)?;
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let sender = scope.spawn(|| workload.send(&urls, &is_over));
            let outcome = scenario.run();
            is_over.store(true, Ordering::Relaxed);
            // A sender that has given up is the cause of later failures.
            sender.join().map_err(|_| anyhow!("the sender has panicked"))?.and(outcome)
        })
    }
}
