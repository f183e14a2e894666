//! A cluster of real processes under load, while its nodes are killed, frozen, cut off, emptied and
//! damaged: is every acked sample there once, and for how long did nobody take writes?
//!
//! ```text
//!  seed ─► fault, fault, … ─► nodes (processes) ◄─ wires ─► each other
//!                                ▲    ▲              (every link between two nodes can be cut, either way)
//!                    blast ──────┘    └── reader    asks for what is acked while the faults last
//!                      └─ a ledger for each node ─► verify
//! ```
//!
//! A run that proves nothing fails: each fault has to be felt, nodes that are well take writes before it and after
//! it, and those that it spares meanwhile.
//!
//! A schedule follows from its seed; what the machine makes of it does not. So a schedule that fails leaves
//! its folder, with every node's log and data, the ledgers, and what was done when.

mod echo;
mod fault;
pub(crate) mod outage;
mod reader;
mod schedule;
mod stage;
mod versions;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::builder::PossibleValuesParser;
use testkit::clock::now_ms;

use crate::identity::mix;
use fault::{IDLE_KILL, SICKNESSES, SLOW, UPGRADE};
use schedule::Schedule;
use versions::Versions;

/// The default number of faults in a schedule, which leaves time for automatic splits.
const FAULTS: u64 = 6;

/// Arguments of `chaos`.
#[derive(Debug, clap::Args)]
pub struct ChaosArgs {
    /// The varve binary.
    #[arg(long)]
    pub varve: PathBuf,
    /// An earlier varve binary. Clusters start with it, run both during the faults, and end with --varve.
    #[arg(long)]
    pub varve_before: Option<PathBuf>,
    /// Folder for data and logs, which are kept only for failed schedules.
    #[arg(long, default_value = "chaos")]
    pub folder: PathBuf,
    /// Number of schedules.
    #[arg(long, default_value_t = 1)]
    pub schedules: u64,
    /// The first schedule's seed. Defaults to the current time.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Nodes of the cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    pub nodes: u8,
    /// Faults in a schedule. Without --only, an idle-kill follows them.
    #[arg(long, default_value_t = FAULTS)]
    pub faults: u64,
    /// Inject only this kind of fault.
    #[arg(long, value_parser = PossibleValuesParser::new(all_names()))]
    pub only: Option<String>,
    /// Let the cluster recover before each fault, to measure each outage separately. Otherwise half
    /// of them start during the recovery from the previous one.
    #[arg(long)]
    pub calm: bool,
    /// Use TLS between nodes.
    #[arg(long)]
    pub tls: bool,
    /// Samples per second, over all nodes.
    #[arg(long, default_value_t = 60_000)]
    pub rate: u32,
}

impl ChaosArgs {
    /// Runs the schedules one after the other. Says whether all of them passed.
    ///
    /// # Errors
    /// When a schedule proves nothing: the cluster did not form, took no load, or did not feel a fault. Also when
    /// no schedule of the default length has split a partition by key.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let first = self.seed.unwrap_or_else(|| mix(now_ms().unsigned_abs()) % 1_000_000);
        let names = self.names()?;
        let mut failed = 0;
        let mut outcomes = Vec::new();
        for seed in first..first + self.schedules {
            let folder = self.folder.join(seed.to_string());
            fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
            let schedule = Schedule {
                versions: Versions { newer: &self.varve, before: self.varve_before.as_deref() },
                folder: &folder,
                seed,
                nodes: self.nodes,
                faults: self.faults,
                names: &names,
                is_calm: self.calm,
                is_tls: self.tls,
                rate: self.rate,
            };
            let outcome = schedule.run().with_context(|| {
                format!("schedule {seed} was inconclusive; see {}", folder.display())
            })?;
            writeln!(out, "schedule {seed}: {outcome}")?;
            let is_clean = outcome.is_clean();
            failed += u64::from(!is_clean);
            outcomes.push(outcome);
            if is_clean {
                fs::remove_dir_all(&folder)?;
            } else {
                writeln!(out, "  data and logs are in {}", folder.display())?;
            }
        }
        let mut felt_ms: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for (name, outages_ms) in outcomes.iter().flat_map(|outcome| &outcome.felt_ms) {
            felt_ms.entry(name).or_default().extend(outages_ms);
        }
        write!(out, "{}", outage::table(felt_ms))?;
        let splits: usize = outcomes.iter().map(|outcome| outcome.splits).sum();
        writeln!(out, "{} schedules, {failed} failed, {splits} automatic splits", outcomes.len())?;
        let must_split = self.faults >= FAULTS && self.varve_before.is_none();
        let has_split = outcomes.iter().any(|outcome| outcome.key_ranges > 0);
        ensure!(has_split || !must_split, "the run was inconclusive: nothing was split by key");
        Ok(failed == 0)
    }

    /// The faults that may happen. Calm trials wait for minutes after a slow disk or a sickness, so they have none unless asked.
    fn names(&self) -> anyhow::Result<Vec<&'static str>> {
        let has_versions = self.varve_before.is_some();
        let is_upgrade = self.only.as_deref() == Some(UPGRADE);
        ensure!(has_versions || !is_upgrade, "--only={UPGRADE} needs an earlier --varve-before");
        let is_meant = |name: &&str| match &self.only {
            Some(only) => name == only,
            None => match *name {
                UPGRADE => has_versions,
                SLOW => !self.calm,
                sickness if SICKNESSES.contains(&sickness) => !self.calm && !has_versions,
                other => other != IDLE_KILL,
            },
        };
        Ok(all_names().filter(is_meant).collect())
    }
}

/// The values of `--only`.
fn all_names() -> impl Iterator<Item = &'static str> {
    fault::NAMES.into_iter().chain([IDLE_KILL])
}

/// One of the numbers below `end`, as chance has it.
fn below(random: u64, end: usize) -> usize {
    usize::try_from(random % end.max(1) as u64).unwrap_or_default()
}
