//! An explosion of series under a real memory limit: no node may be killed, and an ordinary load must go on.

mod capacity;
mod cgroup;
mod explosion;
mod reads;
mod site;
mod trial;

use std::io::Write;
use std::path::PathBuf;

use anyhow::Context;
use clap::Args;

use crate::trials::{self, name};
use site::Setup;
use trial::Scenario;

/// The trials to run. A trial is one scenario in one setup.
#[derive(Debug, Clone, Args)]
pub struct MemoryArgs {
    /// The Varve binary.
    #[arg(long)]
    varve: PathBuf,
    /// Run only these scenarios.
    #[arg(long, value_delimiter = ',', default_value = "present,past,histograms,ordinary,resized")]
    only: Vec<Scenario>,
    /// The nodes and their memory.
    #[arg(long, value_delimiter = ',', default_value = "512m,1g,4g,three")]
    setups: Vec<Setup>,
    /// The samples of each series of the explosion. The default is some more than fill a chunk.
    #[arg(long, default_value_t = 130)]
    samples: u32,
}

impl MemoryArgs {
    /// Prints a line for each trial, and returns whether all have passed. The directory of one that fails is kept.
    ///
    /// # Errors
    /// When `out` cannot be written to.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let of_setup = |setup: &Setup| self.only.iter().map(|it| (*it, *setup)).collect::<Vec<_>>();
        let trials: Vec<_> = self.setups.iter().flat_map(of_setup).collect();
        let title =
            |(scenario, setup): &(Scenario, Setup)| format!("{}, {}:", name(scenario), name(setup));
        let run = |(scenario, setup): &(Scenario, Setup)| {
            let folder = tempfile::Builder::new().prefix("varve-memory-").tempdir()?;
            let outcome = trial::run(&self.varve, folder.path(), *scenario, *setup, self.samples);
            outcome.with_context(|| format!("see {}", folder.keep().display()))
        };
        Ok(trials::run_all(&trials, 1, out, title, run)?)
    }
}
