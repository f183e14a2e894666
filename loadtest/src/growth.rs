//! How the costs of one node grow: with its series, with their churn, and with its partitions.
//! Each curve is a table.

mod churn;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::ensure;
use clap::ValueEnum;
use testkit::clock::{Stopwatch, pause};
use testkit::process;
use testkit::query::QueryClient;

use crate::blast::Blast;
use crate::fleet::{Fleet, Shape};
use crate::peers::writes;
use crate::report::median;
use crate::runner::default_end_ms;
use crate::server::{Product, ServerProcess};

const STEP_MS: i64 = 15_000;
/// Samples of each series, at least: some more than fill a chunk, so that the peak of memory is among them.
const TICKS_MIN: u32 = 125;
/// Samples of all series, at least: the kernel counts CPU in steps of 10 ms.
const SAMPLES_MIN: u32 = 5_000_000;
/// Hosts and samples of the load for partitions.
const PARTITIONS_LOAD: (u32, u32) = (20, 50);
/// How long a node is left alone after its load; the allocator keeps freed pages for half as long.
const REST: Duration = Duration::from_secs(10);
const REPETITIONS: usize = 5;

/// What to run.
#[derive(Debug, clap::Args)]
pub struct GrowthArgs {
    /// The varve binary.
    #[arg(long, value_parser = crate::shipped::program)]
    varve: PathBuf,
    /// Curves to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "series,churn,partitions")]
    curves: Vec<Curve>,
    /// Numbers of series, in thousands.
    #[arg(long, value_delimiter = ',', default_value = "10,100,1000,5000", value_parser = clap::value_parser!(u32).range(1..=20_000))]
    series: Vec<u32>,
    /// Numbers of partitions.
    #[arg(long, value_delimiter = ',', default_value = "1,16,256,1024,4096,10000")]
    partitions: Vec<u32>,
    #[command(flatten)]
    churn: churn::Churn,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Curve {
    Series,
    Churn,
    Partitions,
}

impl GrowthArgs {
    /// Measures, and prints each row when it has it.
    ///
    /// # Errors
    /// When a node does not start, refuses its load, or does not answer.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        for curve in &self.curves {
            let folder = tempfile::tempdir()?;
            match curve {
                Curve::Series => self.with_series(folder.path(), out)?,
                Curve::Churn => {
                    let (node, _) = self.start(folder.path(), &[&self.churn.flag()])?;
                    self.churn.run(&node, out)?;
                }
                Curve::Partitions => self.with_partitions(folder.path(), out)?,
            }
            writeln!(out)?;
        }
        Ok(())
    }

    /// A new node, and how long it took to start.
    fn start(&self, folder: &Path, flags: &[&str]) -> anyhow::Result<(ServerProcess, Duration)> {
        let node = ServerProcess::new(Product::Varve, self.varve.clone(), folder.join("node"))?;
        let mut node = node.with_arguments(flags);
        let took = node.start()?;
        Ok((node, took))
    }

    fn with_series(&self, folder: &Path, out: &mut impl Write) -> anyhow::Result<()> {
        let columns = [
            "series",
            "µs a sample",
            "peak, MiB",
            "at rest, MiB",
            "one host, ms",
            "all series, ms",
            "ready after kill -9, s",
        ];
        head(&columns, out)?;
        for hosts in &self.series {
            let (mut node, _) = self.start(folder, &[])?;
            let load = usual_load(&node, *hosts, TICKS_MIN.max(SAMPLES_MIN / 1_000 / hosts))?;
            let cpu_us = cpu_us_per_sample(&load)?;
            pause(REST);
            let pid = node.pid()?;
            let (peak, rest) =
                (process::peak_memory_bytes(pid)? >> 20, process::memory_bytes(pid)? >> 20);
            let (one_ms, all_ms) =
                (one_host_ms(&load)?, query_ms(&load, "sum(node_cpu_seconds_total)")?);
            node.kill()?;
            let ready_s = node.start()?.as_secs_f64();
            let series = hosts * 1_000;
            writeln!(
                out,
                "| {series} | {cpu_us:.2} | {peak} | {rest} | {one_ms:.1} | {all_ms:.0} | {ready_s:.1} |"
            )?;
            node.kill()?;
            node.remove()?;
        }
        Ok(())
    }

    fn with_partitions(&self, folder: &Path, out: &mut impl Write) -> anyhow::Result<()> {
        head(
            &[
                "partitions",
                "first start, s",
                "empty, MiB",
                "idle, % of a core",
                "µs a sample",
                "one host, ms",
            ],
            out,
        )?;
        for partitions in &self.partitions {
            let (mut node, took) =
                self.start(folder, &[&format!("--ingester.partitions={partitions}")])?;
            let idle = node.cpu_seconds_within(REST)? / REST.as_secs_f64() * 100.0;
            let (start_s, empty) = (took.as_secs_f64(), process::memory_bytes(node.pid()?)? >> 20);
            let load = usual_load(&node, PARTITIONS_LOAD.0, PARTITIONS_LOAD.1)?;
            let (cpu_us, one_ms) = (cpu_us_per_sample(&load)?, one_host_ms(&load)?);
            writeln!(
                out,
                "| {partitions} | {start_s:.1} | {empty} | {idle:.1} | {cpu_us:.2} | {one_ms:.1} |"
            )?;
            node.kill()?;
            node.remove()?;
        }
        Ok(())
    }
}

fn head(columns: &[&str], out: &mut impl Write) -> anyhow::Result<()> {
    Ok(writeln!(out, "| {} |\n|{}", columns.join(" | "), "---|".repeat(columns.len()))?)
}

/// Values like those of a usual fleet.
fn usual_load(node: &ServerProcess, hosts: u32, ticks: u32) -> anyhow::Result<Blast> {
    let mut load =
        writes::blast(node, hosts, ticks, default_end_ms() - i64::from(ticks) * STEP_MS)?;
    load.load.fleet.shape = Shape::Scrapes;
    Ok(load)
}

fn cpu_us_per_sample(load: &Blast) -> anyhow::Result<f64> {
    Ok(load.run(&AtomicBool::new(false))?.server_cpu_us_per_sample.unwrap_or(f64::NAN))
}

fn one_host_ms(load: &Blast) -> anyhow::Result<f64> {
    let host = Fleet::instance(0);
    query_ms(load, &format!("sum(rate(node_cpu_seconds_total{{instance={host:?}}}[5m]))"))
}

/// The median time of a query at the end of a load.
fn query_ms(load: &Blast, query: &str) -> anyhow::Result<f64> {
    let (client, end_ms) = (QueryClient::new(&load.url), load.load.cadence.at(load.ticks));
    let ask = |_| {
        let watch = Stopwatch::start();
        ensure!(client.vector(query, end_ms)?.len() == 1, "{query} returned no data");
        Ok(watch.seconds() * 1e3)
    };
    Ok(median(&(0..REPETITIONS).map(ask).collect::<anyhow::Result<Vec<f64>>>()?))
}
