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
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Context, anyhow};
use testkit::clock::Stopwatch;

use self::machines::Machines;
use self::plan::Plan;
use self::scenario::Scenario;
use self::workload::Workload;
use super::ProceduresArgs;

/// The settings that all seeds share.
struct Seeds<'a> {
    args: &'a ProceduresArgs,
    history_bytes: u64,
}

/// Prints a line for each seed, and returns whether all have passed.
pub(super) fn run(args: &ProceduresArgs, out: &mut impl Write) -> anyhow::Result<bool> {
    let history_bytes = workload::measure_history(&args.varve).context("measure the history")?;
    let seeds = Seeds { args, history_bytes };
    let failed = args.run_seeds(out, |seed| {
        let plan = Plan::of(seed);
        let summary = seeds.run_seed(seed).with_context(|| plan.to_string())?;
        Ok(format!("{plan}: {summary}"))
    })?;
    writeln!(out, "{} seeds in zones, {} failed {failed:?}", args.seeds, failed.len())?;
    Ok(failed.is_empty())
}

impl Seeds<'_> {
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
