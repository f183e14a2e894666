//! Three nodes at their maximum rate: the CPU that a sample takes on all of them, how long they need after `kill -9`,
//! and how writes and queries fare while a partition moves to another node.

use std::io::Write;
use std::path::Path;
use std::sync::atomic::AtomicBool;

use anyhow::Context;
use clap::Args;
use testkit::clock::now_ms;
use testkit::process;

use super::relocation::Relocation;
use super::{NODES, SERIES_PER_HOST, free_addresses, p99_ms, revival};
use crate::blast::{Blast, run_all};
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::nodes::{Nodes, trust};
use crate::overview::Overview;

const STEP_MS: i64 = 15_000;

/// How much to send.
#[derive(Debug, Args)]
#[command(next_help_heading = "With --saturation")]
pub(super) struct SaturationArgs {
    /// Hosts that send to each node, of a thousand series each.
    #[arg(long, default_value_t = 7, requires = "saturation")]
    hosts: u32,
    /// Samples per series.
    #[arg(long, default_value_t = 480, requires = "saturation")]
    ticks: u32,
    /// Approximate number of series in the partition that is moved.
    #[arg(long, default_value_t = 250_000, requires = "saturation")]
    series_moved: u32,
}

impl SaturationArgs {
    /// Forms a cluster in a folder of its own, loads each node alike, and prints what it took. Then kills all
    /// nodes, and has a partition of another cluster move.
    ///
    /// # Errors
    /// When a cluster does not form or recover, or refuses a request permanently. A figure that is not as it must
    /// be is no error.
    pub(super) fn run(
        &self,
        varve: &Path,
        is_tls: bool,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        let rate = self.load_and_kill(varve, is_tls, out)?;
        writeln!(out)?;
        Relocation { varve, series: self.series_moved, rate, is_tls }.run(out)
    }

    /// Returns the samples a second that are half of what the nodes take.
    fn load_and_kill(
        &self,
        varve: &Path,
        is_tls: bool,
        out: &mut impl Write,
    ) -> anyhow::Result<f64> {
        let folder = tempfile::tempdir()?;
        let addresses = free_addresses(NODES)?;
        let folder = folder.path();
        let flags = ["--ingester.partitions=4", &trust(varve, folder, is_tls)?];
        let mut nodes = Nodes::start(varve, folder, &addresses, &addresses, &flags, None)?;
        nodes.await_whole().context("form a cluster")?;
        let urls = nodes.urls();
        Overview::await_that(&urls[0], |now| now.is_balanced().then_some(()))?;
        let loads: Vec<Blast> =
            urls.into_iter().zip(0..).map(|(url, node)| self.blast(url, node)).collect();
        writeln!(out, "| three nodes on one machine, each sample on all of them | | must |")?;
        writeln!(out, "|---|---|---|")?;
        let half = measure(&nodes.process_ids(), &loads, out)? / 2.0;
        let p99_ms = p99_ms(&run_all(&at_rate(&loads, half), &AtomicBool::new(false))?);
        writeln!(out, "| ack p99 at half that load, ms | {p99_ms:.1} | < 50 |")?;
        let seconds = revival::seconds(&mut nodes, &loads)?;
        writeln!(out, "| all ready and answering after kill -9 of all, s | {seconds:.1} | ≤ 30 |")?;
        Ok(half)
    }

    fn blast(&self, url: String, node: usize) -> Blast {
        let start_ms = now_ms() - i64::from(self.ticks) * STEP_MS;
        let run = format!("node-{node}");
        let load = LoadPlan {
            fleet: Fleet {
                hosts: self.hosts,
                series_per_host: SERIES_PER_HOST,
                run,
                shape: Shape::Node,
            },
            cadence: Cadence { start_ms, step_ms: STEP_MS },
            samples_per_request: 2000,
        };
        Blast::new(url, load, self.ticks)
    }
}

/// Sends the loads, and tells what they took of these processes. Returns the samples a second.
fn measure(ids: &[u32], loads: &[Blast], out: &mut impl Write) -> anyhow::Result<f64> {
    let cpu_seconds = || ids.iter().map(|id| process::cpu_seconds(*id)).sum::<Result<f64, _>>();
    let before = cpu_seconds()?;
    let reports = run_all(loads, &AtomicBool::new(false))?;
    let cpu_us = (cpu_seconds()? - before) * 1e6;
    let samples: u64 = reports.iter().map(|report| report.samples_acked).sum();
    let seconds = reports.iter().map(|report| report.seconds).fold(0.0, f64::max);
    let memory = ids.iter().map(|id| process::peak_memory_bytes(*id));
    let memory = memory.collect::<anyhow::Result<Vec<u64>>>()?.into_iter().max();
    let (count, memory) = (samples as f64, memory.unwrap_or_default() as f64);
    writeln!(out, "| samples | {samples} | |")?;
    writeln!(out, "| CPU of all nodes, µs a sample | {:.2} | ≤ 0.8 |", cpu_us / count)?;
    writeln!(out, "| k samples/s | {:.0} | |", count / seconds / 1e3)?;
    writeln!(out, "| ack p99, ms | {:.1} | |", p99_ms(&reports))?;
    writeln!(out, "| peak memory of a node, MB | {:.0} | |", memory / 1e6)?;
    Ok(count / seconds)
}

/// Loads that go on with the series of these, half as long, and come to so many samples a second.
fn at_rate(loads: &[Blast], rate: f64) -> Vec<Blast> {
    let mut loads = loads.to_vec();
    let rate = rate / loads.len() as f64;
    for load in &mut loads {
        load.load.cadence = Cadence { start_ms: now_ms(), step_ms: 100 };
        load.ticks = load.ticks.div_ceil(2);
        load.pace.rate = Some(rate);
    }
    loads
}
