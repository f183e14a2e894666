//! The time until the series of three nodes are spread over added nodes, with default settings and continuing writes.

use std::io::Write;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, value_parser};
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::query::QueryClient;

use super::{NODES, SERIES_PER_HOST, free_addresses};
use crate::blast::{Blast, run_beside};
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::nodes::{Nodes, trust};
use crate::overview::{Overview, REPLICAS};
use crate::splits::PlacementWatch;

const STEP_MS: i64 = 15_000;
/// A cluster is balanced when no node has more series than this multiple of the mean.
const PEAK_MAX: f64 = 1.25;
/// Long enough for splits that wait ten minutes.
const TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// The size of the cluster and its data.
#[derive(Debug, Args)]
#[command(next_help_heading = "With --join")]
pub(super) struct JoinArgs {
    /// Series of the cluster, rounded up to a multiple of 1,000.
    #[arg(long, default_value_t = 1_000_000, requires = "join", value_parser = value_parser!(u32).range(1..=2_000_000))]
    stored_series: u32,
    /// Samples per series before the nodes are added, 15 seconds apart.
    #[arg(long, default_value_t = 240, requires = "join")]
    stored_samples: u32,
    /// Nodes that are added.
    #[arg(long, default_value_t = 3, requires = "join")]
    added_nodes: usize,
}

impl JoinArgs {
    /// Loads three nodes, adds the others, and prints each change of the balance.
    pub(super) fn run(
        &self,
        varve: &Path,
        is_tls: bool,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let addresses = free_addresses(NODES + self.added_nodes)?;
        let (founders, added) = addresses.split_at(NODES);
        let trust = trust(varve, folder.path(), is_tls)?;
        let mut nodes = Nodes::start(varve, folder.path(), founders, founders, &[&trust], None)?;
        nodes.await_whole().context("form a cluster")?;
        let url = nodes.urls().swap_remove(0);
        let start_ms = now_ms() - i64::from(self.stored_samples) * STEP_MS;
        self.blast(&url, start_ms, self.stored_samples).run(&AtomicBool::new(false))?;

        let mut live = self.blast(&url, now_ms(), u32::MAX);
        live.pace.rate = Some(f64::from(live.load.fleet.n_series()) * 1e3 / STEP_MS as f64);
        let (writes, balanced_s) = run_beside(&live, || {
            added.iter().try_for_each(|address| nodes.join(*address))?;
            follow(&url, addresses.len(), out)
        })?;
        let seconds = balanced_s.map_or_else(|| "never".to_owned(), |it| format!("{it:.0}"));
        writeln!(out, "\n| {NODES} nodes grow to {} | | must |\n|---|---|---|", addresses.len())?;
        writeln!(out, "| within {PEAK_MAX} times the mean, s | {seconds} | ≤ 300 |")?;
        writeln!(out, "| writes that were retried | {} | |", writes.unacked.values().sum::<u64>())?;
        Ok(())
    }

    fn blast(&self, url: &str, start_ms: i64, ticks: u32) -> Blast {
        let fleet = Fleet {
            hosts: self.stored_series.div_ceil(SERIES_PER_HOST),
            series_per_host: SERIES_PER_HOST,
            run: "join".to_owned(),
            shape: Shape::Typical,
        };
        let cadence = Cadence { start_ms, step_ms: STEP_MS };
        Blast::new(url.to_owned(), LoadPlan { fleet, cadence, samples_per_request: 2000 }, ticks)
    }
}

/// Watches until so many `nodes` are balanced and have settled. Returns the seconds after which they stayed balanced.
fn follow(url: &str, nodes: usize, out: &mut impl Write) -> anyhow::Result<Option<f64>> {
    let client = QueryClient::new(url);
    let watch = Stopwatch::start();
    let mut placement = PlacementWatch::start();
    let mut balanced_s = None;
    let mut printed = String::new();
    writeln!(out, "| seconds | partitions | most series on a node ÷ mean |\n|---|---|---|")?;
    while watch.elapsed() < TIMEOUT {
        pause(Duration::from_secs(1));
        let Ok(now) = Overview::ask(&client) else { continue };
        let peak = peak(&now, nodes);
        let row = format!("{} | {peak:.2}", now.partitions.len());
        if row != printed {
            writeln!(out, "| {:.0} | {row} |", watch.seconds())?;
            printed = row;
        }
        balanced_s = (peak <= PEAK_MAX).then(|| balanced_s.unwrap_or_else(|| watch.seconds()));
        if placement.is_settled(&now, nodes) && balanced_s.is_some() {
            break;
        }
    }
    Ok(balanced_s)
}

/// The most series on a node, divided by the mean of so many `nodes`. A moving replica counts on both of its nodes.
fn peak(now: &Overview, nodes: usize) -> f64 {
    let complete = || now.partitions.iter().filter(|it| it.made_from.is_none());
    let series_on =
        |node: u64| complete().filter(|it| it.is_on(node)).map(|it| it.series).sum::<u64>();
    let most = now.nodes.iter().map(|it| series_on(it.node)).max().unwrap_or_default();
    let all: u64 = complete().map(|it| it.series).sum();
    most as f64 * nodes as f64 / (all as f64 * REPLICAS as f64)
}
