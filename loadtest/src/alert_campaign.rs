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

use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;

use self::conditions::{CONDITIONS, Condition};
use self::judge::Differences;
use self::trial::Trial;
use crate::procedures::site::MACHINES;
use crate::trials;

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
        let title = |(condition, nodes): &(&Condition, usize)| {
            format!("{}, {nodes} node(s):", condition.name)
        };
        let run = |(condition, nodes): &(&Condition, usize)| self.run_trial(condition, *nodes);
        Ok(trials::run_all(&self.trials()?, self.jobs, out, title, run)?)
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
