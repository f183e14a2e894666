//! A rolling upgrade under load, a rollback after the new version has merged a day, and a second upgrade.
//!
//! Nodes with live samples upload only every two hours. To get a merge at once, the campaign starts with a long
//! `--archive.late`, and shortens it in a further rolling restart. All nodes have one version then, so that version merges.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, ensure};
use model::Day;
use testkit::clock::now_ms;

use super::deployment::{Deployment, TIMEOUT, retry};
use super::journal::Journal;
use super::samples::BackfilledDay;
use super::traffic::Traffic;
use crate::blast::Latency;
use crate::fleet::Shape;
use crate::identity::mix;
use crate::splits;

const STEP_MS: i64 = 5_000;
/// The ages of the days that the old, the new, and again the old version merge.
const AGES_DAYS: [i64; 3] = [7, 5, 3];
/// The rest of a day arrives after its merge, so that the other version has to rewrite its files.
const PUNCTUAL_HOURS: u32 = 23;

/// Arguments of `upgrade`.
#[derive(Debug, clap::Args)]
pub struct UpgradeArgs {
    /// The new varve binary.
    #[arg(long)]
    varve: PathBuf,
    /// The old varve binary, which creates the cluster.
    #[arg(long)]
    varve_before: PathBuf,
    /// The SeaweedFS binary.
    #[arg(long)]
    weed: PathBuf,
    /// Chooses the order of the nodes, and when a mixed cluster splits a partition.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Nodes of the cluster. With more than three, no node has all series.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(3..=8))]
    nodes: u8,
    /// Active series, which get a sample every five seconds.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1_000..=300_000))]
    series: u32,
    /// Seconds between the samples of a backfilled day; a divisor of 1800. Above 12, queries of floats skip the 5m tier.
    #[arg(long, default_value_t = 10)]
    backfill_step_s: u32,
}

struct Upgrade<'a> {
    args: &'a UpgradeArgs,
    deployment: Deployment<'a>,
    traffic: &'a Traffic<'a>,
    random: u64,
}

impl UpgradeArgs {
    /// Runs the campaign, and returns whether it has passed.
    ///
    /// # Errors
    /// When an argument is invalid, or `out` or the temporary directory cannot be written to.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        ensure!(
            1800_u32.is_multiple_of(self.backfill_step_s),
            "--backfill-step-s must divide 1800"
        );
        writeln!(out, "seed {}", self.seed)?;
        Journal::run("upgrade", out, |journal, _| {
            let endpoints = Mutex::default();
            let mut variables = splits::variables(u64::from(self.series) / 10).to_vec();
            variables.push(archive_late(AGES_DAYS[0] + 2));
            let deployment = Deployment::start(
                &self.varve_before,
                &self.weed,
                self.nodes.into(),
                &variables,
                &endpoints,
                journal,
            )?;
            let traffic = Traffic::new(self.series, Shape::Node, STEP_MS, &endpoints, journal);
            let mut upgrade =
                Upgrade { args: self, deployment, traffic: &traffic, random: self.seed };
            traffic.during(|| upgrade.run())
        })
    }
}

impl Upgrade<'_> {
    fn run(&mut self) -> anyhow::Result<()> {
        let old = ("old", self.args.varve_before.as_path());
        let new = ("new", self.args.varve.as_path());
        for (age_days, (from, to)) in
            AGES_DAYS.into_iter().zip([(old, new), (new, old), (old, new)])
        {
            self.merge_day(age_days, from)?;
            self.split(from.0);
            self.deployment.check_answers(self.traffic);
            self.change_version(to)?;
        }
        self.deployment.check_end(self.traffic, TIMEOUT);
        let requests = self.traffic.take_requests();
        let Latency { p50, p99, max, .. } = Latency::of(requests.writes_us);
        self.deployment.journal.tell(&format!(
            "writes took {p50:.0} ms, {p99:.0} ms at p99 and {max:.0} ms at most, with {} retries",
            requests.write_retries
        ));
        Ok(())
    }

    /// Backfills a day and completes the previous one, and waits until the running version has merged both.
    fn merge_day(&mut self, age_days: i64, (name, program): (&str, &Path)) -> anyhow::Result<()> {
        let order = self.draw_order();
        let deployment = &mut self.deployment;
        let nodes = deployment.cluster_command(0, "nodes")?;
        deployment.journal.tell(&format!("the {name} version merges a day\n{nodes}"));
        if let Some(previous) = deployment.days.last() {
            previous.send(&deployment.url(0), PUNCTUAL_HOURS..24).context("send late samples")?;
        }
        let day = Day(Day::of(now_ms()).0 - age_days);
        let step_ms = i64::from(self.args.backfill_step_s) * 1_000;
        deployment.backfill(BackfilledDay::new(day, 2, step_ms), PUNCTUAL_HOURS)?;
        deployment.nodes.set_variables(&[archive_late(age_days)]);
        order.into_iter().try_for_each(|node| deployment.restart(node, program))?;
        for day in &deployment.days {
            deployment
                .report("a day is not merged", retry(2 * TIMEOUT, || deployment.check_merged(day)));
        }
        Ok(())
    }

    /// Replaces one node at a time, and checks all answers after each.
    fn change_version(&mut self, (name, program): (&str, &Path)) -> anyhow::Result<()> {
        let order = self.draw_order();
        let split_after = self.random % (order.len() as u64 - 1);
        for (step, node) in (0..).zip(order) {
            self.deployment.journal.tell(&format!("node-{node} gets the {name} version"));
            self.deployment.restart(node, program)?;
            if step == split_after {
                self.split("mixed");
            }
            self.deployment.check_answers(self.traffic);
        }
        Ok(())
    }

    /// Splits the largest partition, because automatic splits stop once the load is even.
    fn split(&self, phase: &str) {
        let deployment = &self.deployment;
        // The command is refused during an automatic split or move of the partition.
        let outcome = retry(TIMEOUT, || {
            let before = deployment.overview()?.partitions;
            let largest = before.iter().max_by_key(|it| it.series).context("no partitions")?;
            let split = deployment.cluster_command(0, &format!("split {}", largest.partition));
            split.inspect_err(|error| deployment.journal.tell(&format!("{error:#}")))?;
            let after = deployment.overview()?.partitions.len();
            ensure!(after > before.len(), "the {phase} cluster still has {after} partitions");
            Ok(format!("the {phase} cluster has split a partition, and has {after}"))
        });
        deployment.report("no partition was split", outcome);
    }

    fn draw_order(&mut self) -> Vec<usize> {
        self.random = mix(self.random);
        let mut order: Vec<usize> = (0..self.args.nodes.into()).collect();
        order.sort_by_key(|node| mix(self.random ^ *node as u64));
        order
    }
}

/// The setting with which a day of this age leaves the nodes. For that, the next day must be closed too, with one further window.
fn archive_late(age_days: i64) -> (&'static str, String) {
    ("VARVE_ARCHIVE_LATE", format!("{}h", (age_days - 2) * 24 - 2))
}
