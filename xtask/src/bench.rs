//! `cargo xtask bench NAME`: the benchmarks and their prerequisites. `loadtest/METHODS.md` defines their loads.

use anyhow::Result;

use crate::build::Cargo;
use crate::instructions;
use crate::loadtest::{Forwarded, VARVE, WEED, shipped};
use crate::machine::PEERS;

#[derive(Debug, clap::Subcommand)]
#[command(
    subcommand_value_name = "NAME",
    subcommand_help_heading = "Benchmarks",
    disable_help_subcommand = true,
    after_help = "`cargo xtask bench NAME --help` lists a benchmark's flags. See also loadtest/README.md."
)]
pub(crate) enum Bench {
    /// Writes, recent queries and scraping, beside Prometheus and VictoriaMetrics.
    Peers(Forwarded),
    /// The rules and dashboards of a Kubernetes cluster, and native histograms.
    Kubernetes(Forwarded),
    /// Queries over hours, days and a week.
    Ranges(Forwarded),
    /// A dashboard of hosts over a week, a month and a year, from a bucket.
    History(Forwarded),
    /// Clusters of 1 to 48 nodes, idle and under load.
    Cluster(Forwarded),
    /// Queries across other clusters, Prometheus servers and Thanos stores.
    Global(Forwarded),
    /// The cost of rules and alerts, and the delay of notifications.
    Alerts(Forwarded),
    /// The costs of one node as series, partitions and churn grow.
    Growth(Forwarded),
    /// One node with millions of series: writes, a restart and large queries.
    Large(Forwarded),
    /// Instruction counts of the hot loops, under valgrind.
    Instructions,
}

impl Bench {
    /// # Errors
    /// When something cannot be built or installed, or a server fails under its load.
    pub(crate) fn run(self, cargo: &Cargo) -> Result<()> {
        let comparison = |command| shipped(command, &[VARVE]).before("--before");
        let (loadtest, args) = match self {
            Self::Peers(args) => (comparison("peers").needs(PEERS), args),
            Self::Kubernetes(args) => (comparison("kubernetes"), args),
            Self::Ranges(args) => (comparison("ranges"), args),
            Self::History(args) => (shipped("history", &[WEED, VARVE]).before("--before"), args),
            Self::Cluster(args) => (comparison("cluster"), args),
            Self::Global(args) => (comparison("global-bench").needs(PEERS), args),
            Self::Alerts(args) => (shipped("alerts-bench", &[VARVE]), args),
            Self::Growth(args) => (shipped("growth", &[VARVE]), args),
            Self::Large(args) => (comparison("large"), args),
            Self::Instructions => return instructions::count(cargo),
        };
        loadtest.run(cargo, args)
    }
}
