//! Benchmarks of clusters on one machine: how costs grow with the number of nodes ([`scaling`]), what three nodes
//! achieve at their maximum rate ([`saturation`]), how fast added nodes take their share ([`join`]),
//! and how a large query uses cores and queriers ([`archive_query`]).

mod archive_query;
pub(crate) mod deployment;
mod figures;
mod join;
mod relocation;
mod revival;
mod saturation;
mod scaling;
mod sender;
mod steady_load;
mod targets;
mod traffic;
pub(crate) mod victoria_metrics;
mod workload;

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use testkit::ports::free_socket_address;

use crate::blast::BlastReport;
use archive_query::ArchiveQueryArgs;
use join::JoinArgs;
use saturation::SaturationArgs;
use scaling::ScalingArgs;

/// Nodes of the clusters that `--saturation`, `--join` and `--archive-query` start.
const NODES: usize = 3;
const SERIES_PER_HOST: u32 = 1000;

/// What to measure.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct ClusterArgs {
    /// The varve binary.
    #[arg(long, value_parser = crate::shipped::program)]
    varve: PathBuf,
    /// Use TLS between Varve's nodes.
    #[arg(long)]
    tls: bool,
    /// Measure three nodes at their maximum rate instead, then their restart, and the move of a partition.
    #[arg(long, conflicts_with = "ScalingArgs")]
    saturation: bool,
    /// Measure a 30-day query of the archive instead: on one core, on two, and with three queriers.
    #[arg(long, conflicts_with_all = ["ScalingArgs", "saturation"])]
    archive_query: bool,
    /// Measure how long three loaded nodes take to share their series with added nodes instead.
    #[arg(long, conflicts_with_all = ["ScalingArgs", "saturation", "archive_query"])]
    join: bool,
    #[command(flatten)]
    scaling: ScalingArgs,
    #[command(flatten)]
    at_saturation: SaturationArgs,
    #[command(flatten)]
    of_archive: ArchiveQueryArgs,
    #[command(flatten)]
    of_join: JoinArgs,
}

impl ClusterArgs {
    /// Measures, and prints the tables.
    ///
    /// # Errors
    /// When a cluster does not form or recover, rejects a request permanently, or loses samples. A figure that misses its
    /// target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        if self.saturation {
            self.at_saturation.run(&self.varve, self.tls, out)
        } else if self.archive_query {
            self.of_archive.run(&self.varve, self.tls, out)
        } else if self.join {
            self.of_join.run(&self.varve, self.tls, out)
        } else {
            self.scaling.run(&self.varve, self.tls, out)
        }
    }
}

/// The p99 of acks at the node where it is worst.
fn p99_ms(reports: &[BlastReport]) -> f64 {
    reports.iter().map(|report| report.latency_ms.p99).fold(0.0, f64::max)
}

fn free_addresses(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    (0..count).map(|_| free_socket_address()).collect()
}
