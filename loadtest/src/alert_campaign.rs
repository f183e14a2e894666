//! Varve beside Prometheus and Alertmanager, with the same rules and targets, through outages, limits and other conditions.
//!
//! ```text
//!  targets ─┬► Varve ──────────────────────► webhook ─┬► judge
//!           └► Prometheus ─► Alertmanager ─► webhook ─┘
//! ```
//!
//! Prometheus is the reference: Varve has to send the same notifications, in time, and no others.

mod conditions;
mod files;
mod judge;
mod reference;
mod targets;
mod trial;

use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;

use self::conditions::{CONDITIONS, Condition};
use self::judge::Differences;
use self::trial::Trial;
use crate::procedures::site::MACHINES;

/// Which trials to run. A trial is one condition on one cluster.
#[derive(Debug, Clone, Args)]
pub struct AlertCampaignArgs {
    /// The Varve binary.
    #[arg(long)]
    varve: PathBuf,
    /// Run only these conditions.
    #[arg(long, value_delimiter = ',', value_parser = condition_names())]
    only: Vec<String>,
    /// The sizes of the clusters: 1, 3 or both.
    #[arg(long, value_delimiter = ',', default_value = "3,1")]
    nodes: Vec<usize>,
    /// The number of trials that run at a time.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
}

impl AlertCampaignArgs {
    /// Prints a line for each trial, and returns whether all have passed. The directory of one that fails is kept.
    ///
    /// # Errors
    /// When the arguments select no trial, or `out` cannot be written to.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let (trials, next) = (&self.trials()?, &AtomicUsize::new(0));
        let mut failed = 0;
        thread::scope(|scope| {
            let (sender, outcomes) = mpsc::sync_channel(trials.len());
            for sender in vec![sender; self.jobs.into()] {
                scope.spawn(move || self.run_remaining(trials, next, &sender));
            }
            outcomes.iter().try_for_each(|(name, outcome)| match outcome {
                Ok(differences) => writeln!(out, "{name:<29} {differences}"),
                Err(error) => {
                    failed += 1;
                    writeln!(out, "{name:<29} FAILED: {error:#}")
                }
            })
        })?;
        writeln!(out, "{} trials, {failed} failed", trials.len())?;
        Ok(failed == 0)
    }

    fn trials(&self) -> anyhow::Result<Vec<(&'static Condition, usize)>> {
        let mut trials = Vec::new();
        for &nodes in &self.nodes {
            ensure!([1, MACHINES].contains(&nodes), "--nodes must be 1 or {MACHINES}");
            let selected = CONDITIONS.iter().filter(|condition| {
                let is_named = self.only.iter().any(|name| name == condition.name);
                (is_named || self.only.is_empty()) && condition.applies_to(nodes)
            });
            trials.extend(selected.map(|condition| (condition, nodes)));
        }
        ensure!(!trials.is_empty(), "the selected conditions need {MACHINES} nodes");
        Ok(trials)
    }

    fn run_remaining(
        &self,
        trials: &[(&'static Condition, usize)],
        next: &AtomicUsize,
        outcomes: &mpsc::SyncSender<(String, anyhow::Result<Differences>)>,
    ) {
        while let Some(&(condition, nodes)) = trials.get(next.fetch_add(1, Ordering::Relaxed)) {
            let name = format!("{}, {nodes} node(s):", condition.name);
            if outcomes.send((name, self.run_trial(condition, nodes))).is_err() {
                return;
            }
        }
    }

    fn run_trial(&self, condition: &Condition, nodes: usize) -> anyhow::Result<Differences> {
        let folder = tempfile::Builder::new().prefix("varve-alerts-").tempdir()?;
        let trial = Trial::new(&self.varve, folder.path(), condition, nodes);
        let outcome = trial.and_then(|trial| trial.run(condition));
        outcome.with_context(|| format!("see {}", folder.keep().display()))
    }
}

fn condition_names() -> PossibleValuesParser {
    PossibleValuesParser::new(CONDITIONS.iter().map(|condition| condition.name))
}
