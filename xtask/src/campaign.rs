//! `cargo xtask campaign NAME`: the fault and comparison campaigns, which take too long for a suite. Also `cargo xtask k6`.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::build::{self, Cargo};
use crate::loadtest::{DASHBOARDS, FLASK, Forwarded, STORES, VARVE, WEED, WRITER, dev, shipped};
use crate::machine::{self, PACKET_FAULTS, PEERS, SCRAPED};
use crate::process::succeed;
use crate::simulate::Simulate;
use crate::suite::measurements::{Migration, Operator};
use crate::{decoders, servers, test_program, tiers};

const K6_SCRIPT: &str = "loadtest/k6/run";

#[derive(Debug, clap::Subcommand)]
#[command(
    subcommand_value_name = "NAME",
    subcommand_help_heading = "Campaigns",
    disable_help_subcommand = true,
    after_help = "`cargo xtask campaign NAME --help` lists a campaign's flags. See also loadtest/README.md."
)]
pub(crate) enum Campaign {
    /// Break the nodes, disks and links of a real cluster under load.
    Chaos(Forwarded),
    /// Inject faults into simulated clusters; the same seed gives the same run.
    Simulate(Simulate),
    /// Kill nodes and their object store while samples move to the archive.
    Archive(Forwarded),
    /// Test which object stores are safe for an archive.
    Stores(Forwarded),
    /// Follow the manual's procedures under a steady sender, and the status after lost nodes and zones.
    Procedures(Forwarded),
    /// Upgrade a cluster from --before COMMIT under load, roll it back, and upgrade it again.
    Upgrade(Forwarded),
    /// Run a growing cluster for 90 minutes, and check its samples, rules and memory.
    Soak(Forwarded),
    /// Kill each server of a Prometheus HA pair, and look for gaps and duplicates.
    HaPairs,
    /// Simulate three years of retention, and check what each tier keeps.
    Retention,
    /// Compare notifications with those of Prometheus and Alertmanager, through outages.
    Alerts(Forwarded),
    /// Make one node sick or break one link, and check that the others still write, answer and page.
    Sick(Forwarded),
    /// Fill nodes that have a memory limit with series, and check that they keep working.
    Memory(Forwarded),
    /// Compare scraped samples with Prometheus, or fail one of three scraping nodes.
    Scrape(Forwarded),
    /// Compare targets and rules with those of the Prometheus Operator.
    Operator(Operator),
    /// Follow the guide for migrating from kube-prometheus-stack.
    Migration(Migration),
    /// Compare Grafana's queries over an archived year with Prometheus.
    Year(Forwarded),
    /// Compare the shipped dashboards over two downsampled years with Prometheus.
    OldGraphs(Forwarded),
    /// Compare global queries with one cluster, a Prometheus HA pair, or Thanos.
    Global(Forwarded),
    /// Run Prometheus' PromQL test scripts, and show the counts of each file.
    Promqltest(Forwarded),
    /// Compare the PromQL engines on random queries over random series.
    Fuzz(Forwarded),
    /// Compare downsampled tiers with raw samples on random queries.
    Tiers {
        /// The minimum number of queries to compare.
        #[arg(long, default_value_t = 100_000)]
        queries: u32,
    },
    /// Fuzz the parsers, guided by coverage.
    Decoders {
        /// The duration for each target.
        #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..))]
        seconds: u32,
        /// Only the targets whose name contains one of these words, such as http or otlp.
        targets: Vec<String>,
    },
}

impl Campaign {
    /// # Errors
    /// When something cannot be built or installed, or the campaign finds a violation.
    pub(crate) fn run(self, cargo: &Cargo) -> Result<()> {
        let (loadtest, args) = match self {
            Self::Chaos(args) => (shipped("chaos", &[VARVE]).before("--varve-before"), args),
            Self::Archive(args) => (shipped("archive", &[WEED, VARVE]), args),
            Self::Stores(args) => (shipped("stores", STORES), args),
            Self::Procedures(args) => (shipped("procedures", &[WEED, VARVE]), args),
            Self::Upgrade(args) => {
                (shipped("upgrade", &[WEED, VARVE]).before("--varve-before"), args)
            }
            Self::Soak(args) => (shipped("soak", &[WEED, VARVE]), args),
            Self::Alerts(args) => (shipped("alerts", &[VARVE]), args),
            Self::Memory(args) => (shipped("memory", &[VARVE]), args),
            Self::Sick(args) => (shipped("sick", &[VARVE]).needs(PACKET_FAULTS), args),
            Self::Scrape(args) => (shipped("scrape", &[FLASK, VARVE]).needs(SCRAPED), args),
            Self::Year(args) => (shipped("year", &[WEED, VARVE, WRITER]).needs(PEERS), args),
            Self::OldGraphs(args) => (dev("old-graphs", &[VARVE, DASHBOARDS]).needs(PEERS), args),
            Self::Global(args) => (shipped("global", &[VARVE]).needs(SCRAPED), args),
            Self::Fuzz(args) => (shipped("fuzz", &[]).needs(PEERS), args),
            Self::Simulate(simulate) => return simulate.run(cargo),
            Self::HaPairs => return ha_pairs(cargo),
            Self::Retention => return tiers::retention(cargo),
            Self::Operator(operator) => return operator.run(cargo),
            Self::Migration(migration) => return migration.run(cargo),
            Self::Promqltest(Forwarded { args }) => return promqltest(cargo, &args),
            Self::Tiers { queries } => return tiers::fuzz(cargo, queries),
            Self::Decoders { seconds, targets } => return decoders::fuzz(cargo, seconds, &targets),
        };
        loadtest.run(cargo, args)
    }
}

fn promqltest(cargo: &Cargo, args: &[String]) -> Result<()> {
    succeed(Command::new(cargo.dev()?.example("promqltest")?).arg("scripts").args(args))
}

/// Runs the test of HA pairs for ten minutes, with a node's default timeouts.
fn ha_pairs(cargo: &Cargo) -> Result<()> {
    machine::provide(&[SCRAPED])?;
    let mut tests = cargo.shipped()?.command(&["test"]);
    tests.args(["--workspace", "--test", "ha_pairs", "--"]);
    test_program::run(tests.env("HA_PAIRS_CAMPAIGN", "1"))
}

/// Implements `cargo xtask k6`.
///
/// # Errors
/// When Varve does not compile, and as [`k6`].
pub(crate) fn build_and_run_k6(cargo: &Cargo, mut forwarded: Forwarded) -> Result<()> {
    if forwarded.asks_for_help() {
        succeed(Command::new(build::root().join(K6_SCRIPT)).arg("--help"))?;
        println!("\nYou can omit --varve and --k6, which `cargo xtask` provides.");
        println!("With --dev, it uses the development build, which only the profile `ci` accepts.");
        return Ok(());
    }
    let build = if forwarded.take_switch("--dev") { cargo.dev() } else { cargo.shipped() }?;
    k6(&build.program("varve")?, &forwarded.args)
}

/// Runs k6's scenarios against the program `varve`.
///
/// # Errors
/// When k6 cannot be installed, or a scenario does not pass.
pub(crate) fn k6(varve: &Path, args: &[String]) -> Result<()> {
    let k6 = servers::K6.provide()?;
    let mut run = Command::new(build::root().join(K6_SCRIPT));
    succeed(run.arg("--varve").arg(varve).arg("--k6").arg(k6).args(args))
}
