//! A soak in real time: three nodes with default settings grow to six, merge a backfilled day, and survive a kill.
//!
//! The [`schedule`] has the events, the [`monitor`] measures each minute, and [`sizing`] has the bound on memory.

mod monitor;
mod schedule;
mod sizing;

use std::io::Write;
use std::path::PathBuf;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use anyhow::ensure;
use model::Day;
use testkit::clock::{now_ms, pause};
use testkit::varve::PENDING_WINDOWS;

use self::monitor::Monitor;
use self::schedule::{FILLED_AFTER_MS, Schedule};
use self::sizing::Sizing;
use super::MINUTE_MS;
use super::deployment::{Deployment, TIMEOUT, retry};
use super::journal::Journal;
use super::samples::BackfilledDay;
use super::traffic::Traffic;
use crate::blast::join;
use crate::counters::Counters;
use crate::fleet::Shape;
use crate::identity::mix;

const STEP_MS: i64 = 15_000;
const FOUNDERS: usize = 3;
const NODES: usize = 6;
/// A split can become due at any time, and defers balancing for up to twenty minutes. The status reports that as a problem.
const STATUS_TIMEOUT: Duration = Duration::from_secs(20 * 60).saturating_add(TIMEOUT);

/// Arguments of `soak`.
#[derive(Debug, clap::Args)]
pub struct SoakArgs {
    /// The varve binary.
    #[arg(long)]
    varve: PathBuf,
    /// The SeaweedFS binary.
    #[arg(long)]
    weed: PathBuf,
    /// Chooses the node that is killed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Duration of the load. A run below 90 minutes is a trial, which need not cross an even hour.
    #[arg(long, default_value_t = schedule::FULL_MINUTES, value_parser = clap::value_parser!(i64).range(3..=180))]
    minutes: i64,
    /// Active series. Each backfilled day has a hundredth of them.
    #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u32).range(1_000..=600_000))]
    series: u32,
    /// The machine memory from which each node's limits are derived. Defaults to the manual's formula, which remains the bound.
    #[arg(long)]
    machine_memory_mb: Option<u32>,
}

impl SoakArgs {
    /// Runs the campaign, and returns whether it has passed.
    ///
    /// # Errors
    /// When a full run would not cross an even hour, or `out` or the temporary directory cannot be written to.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let delay_ms = Schedule { start_ms: now_ms(), minutes: self.minutes }.delay_ms()?;
        if delay_ms > 0 {
            writeln!(out, "waiting {} s, so that the run crosses an even hour", delay_ms / 1_000)?;
            pause(Duration::from_millis(delay_ms.unsigned_abs()));
        }
        writeln!(out, "seed {}", self.seed)?;
        Journal::run("soak", out, |journal, out| self.soak(journal, out))
    }

    fn soak(&self, journal: &Journal, out: &mut impl Write) -> anyhow::Result<()> {
        let endpoints = Mutex::default();
        let recommended_mb = Sizing::of(self.series, FOUNDERS).machine_mb;
        let limits = sizing::limits(self.machine_memory_mb.map_or(recommended_mb, f64::from));
        writeln!(out, "each node has {limits:?}")?;
        let mut deployment =
            Deployment::start(&self.varve, &self.weed, FOUNDERS, &limits, &endpoints, journal)?;
        // The first live sample closes this day, so the dashboards have an archive to read from the start.
        deployment.backfill(self.day(6), 24)?;
        let traffic = Traffic::new(self.series, Shape::Typical, STEP_MS, &endpoints, journal);
        let schedule =
            Schedule { start_ms: traffic.samples.cadence.start_ms, minutes: self.minutes };
        writeln!(out, "{schedule}")?;
        let mut monitor = Monitor::new(&traffic, journal);
        traffic.during(|| {
            let backfilled_ms = thread::scope(|scope| {
                let events =
                    scope.spawn(|| Ok(self.cause_events(&mut deployment, &traffic, schedule)));
                journal.check("the measurements are incomplete", monitor.run(self.minutes, out));
                join(events)
            })?;
            journal.check("the measurements are incomplete", monitor.print_trends(out));
            let merged = if schedule.covers_merge(backfilled_ms) { 2 } else { 1 };
            for day in deployment.days.iter().take(merged) {
                // A partition reports no archived days while it has no leader, as during a split.
                let outcome = retry(TIMEOUT, || deployment.check_merged(day));
                deployment.report("a day is not merged", outcome);
            }
            if schedule.covers_blocks() {
                let outcome = check_blocks(&traffic, &monitor, schedule);
                deployment.report("blocks are not compacted", outcome);
            }
            deployment.check_answers(&traffic);
            deployment.check_end(&traffic, STATUS_TIMEOUT);
            for omission in schedule.omissions(backfilled_ms) {
                writeln!(out, "this trial does not cover {omission}")?;
            }
            monitor.check_memory(self.series, out)
        })?;
        deployment.report("blocks are not compacted", await_no_pending_window(&deployment));
        Ok(())
    }

    fn day(&self, age_days: i64) -> BackfilledDay {
        BackfilledDay::new(
            Day(Day::of(now_ms()).0 - age_days),
            self.series.div_ceil(10_000),
            STEP_MS,
        )
    }

    /// Returns the time at which the backfill ended.
    fn cause_events(
        &self,
        deployment: &mut Deployment<'_>,
        traffic: &Traffic<'_>,
        schedule: Schedule,
    ) -> i64 {
        let journal = deployment.journal;
        let [backfill_ms, growth_ms, kill_ms, restart_ms] = schedule.events_ms();
        traffic.wait_until(backfill_ms);
        journal.check("the backfill has failed", deployment.backfill(self.day(4), 24));
        let backfilled_ms = now_ms();
        traffic.wait_until(growth_ms);
        journal.check("the cluster has not grown", deployment.grow_to(NODES));
        traffic.wait_until(kill_ms);
        let nodes = 0..deployment.nodes.len();
        let victim = nodes.min_by_key(|node| mix(mix(self.seed) ^ *node as u64)).unwrap_or(0);
        deployment.report("the status is not available", deployment.cluster_command(0, "status"));
        journal.tell(&format!("node-{victim} is killed"));
        journal.check("the kill has failed", deployment.kill(victim));
        traffic.wait_until(restart_ms);
        journal.check("the killed node has not recovered", deployment.start_again(victim));
        backfilled_ms
    }
}

/// Checks that the live samples from before the even hour were compacted under load.
///
/// Each replica counts them, but a kill or a move can hide its count. So the sum must only reach one copy.
fn check_blocks(
    traffic: &Traffic<'_>,
    monitor: &Monitor<'_>,
    schedule: Schedule,
) -> anyhow::Result<String> {
    let sent = traffic.samples.count(schedule.even_hour_ms());
    let minute = (schedule.even_hour_ms() + FILLED_AFTER_MS - schedule.start_ms) / MINUTE_MS;
    let compacted = monitor.compacted_after(minute);
    let summary = format!(
        "the replicas compacted {compacted} samples after minute {minute}; the filled window has {sent}"
    );
    ensure!(compacted >= sent as f64, "{summary}");
    Ok(summary)
}

/// Waits until all replicas have compacted all filled windows.
///
/// The load must have ended. With churn, the last chunks of inactive series are sealed for half an hour after a window is
/// filled, and each makes it pending until the next checkpoint of its replica.
fn await_no_pending_window(deployment: &Deployment<'_>) -> anyhow::Result<String> {
    retry(TIMEOUT, || {
        let pending = Counters::read(&deployment.nodes.urls())?.find(PENDING_WINDOWS);
        ensure!(pending == Some(0.0), "{PENDING_WINDOWS} is {pending:?}");
        Ok("no window is waiting for block compaction".to_owned())
    })
}
