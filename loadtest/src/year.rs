//! A cluster with a year of samples in its archive answers what Grafana asks for, beside a Prometheus that has the same
//! samples; then queries of the archive's tiers are measured, beside peers that have a month of samples.
//!
//! ```text
//!  a program that writes archives ─ days of a year ──► SeaweedFS ◄── two compactors
//!  remote write ─ the last days ──► three nodes ─────────┘  └──► a querier, which is measured
//!               └ all of it ──────► Prometheus
//! ```

mod figures;
mod grafana;
pub(crate) mod load;

use std::fs;
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use testkit::clock::{Stopwatch, now_ms};
use testkit::ports::free_socket_address;

use crate::archive::object_store::{ObjectStore, StoreProduct};
use crate::archive::verdict;
use crate::fleet::Fleet;
use crate::nodes::{Nodes, trust};
use crate::overview::Overview;
use crate::server::{Product, ServerProcess};
use figures::FigureTable;
use grafana::Sides;
pub use load::YearLoad;
use load::{DAY_MS, keep_all};

const NODES: usize = 3;
const COMPACTORS: usize = 2;

/// What to run.
#[derive(Debug, clap::Args)]
pub struct YearArgs {
    /// The varve binary.
    #[arg(long, value_parser = crate::shipped::program)]
    pub varve: PathBuf,
    /// The program that writes days into an archive (the example `archive_year` in `node`).
    #[arg(long)]
    pub writer: PathBuf,
    /// The SeaweedFS binary, for the archive (package `seaweedfs` of conda-forge).
    #[arg(long, default_value = "weed")]
    pub weed: PathBuf,
    /// The Prometheus binary (Debian package `prometheus`).
    #[arg(long, default_value = "/usr/bin/prometheus")]
    pub prometheus: PathBuf,
    /// The `VictoriaMetrics` binary (Debian package `victoria-metrics`).
    #[arg(long, default_value = "/usr/bin/victoria-metrics")]
    pub victoria_metrics: PathBuf,
    /// Folder for data and logs. It is removed if the run passes.
    #[arg(long, default_value = "year")]
    pub folder: PathBuf,
    /// Simulated hosts of 100 series each, for the queries that are measured.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(10..=1_000))]
    pub hosts: u32,
}

impl YearArgs {
    /// Runs it. Says whether all answers were right.
    ///
    /// # Errors
    /// When a process does not start, takes no samples, or does not answer.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        // What an earlier run has left there would get into this one.
        fs::create_dir(&self.folder)
            .with_context(|| format!("create the folder {}", self.folder.display()))?;
        let (load, watch) = (YearLoad::new(now_ms(), self.hosts), Stopwatch::start());
        let mut told = |what: &str| writeln!(out, "{:.0} s: {what}", watch.seconds());
        let mut store =
            ObjectStore::new(StoreProduct::SeaweedFs, &self.weed, &self.folder.join("store"))?;
        store.start()?;
        load.write_archive(&self.writer, &self.folder, &store.flags())?;
        told("the archive has a year")?;
        let prometheus =
            self.start_peer(Product::Prometheus, &load.fleets[..1], &load, 0..load.sent().end)?;
        told("Prometheus has the samples that are compared")?;
        let (nodes, flags) = self.start_nodes(&store)?;
        let compactors = (0..COMPACTORS).map(|_| self.start_other("compactor", &flags, &[]));
        let compactors = compactors.collect::<anyhow::Result<Vec<_>>>()?;
        let urls = nodes.urls();
        load.send(&urls[0], &load.fleets, load.sent())?;
        told("the nodes have the last days")?;
        // The second day, too, so that both sides of that are asked.
        Overview::await_left(&urls[0], load.first_sent_end_ms() + DAY_MS)?;
        told("two of these are archived")?;

        let (fleet, end_ms) = (&load.fleets[0], load.end_ms);
        let sides = Sides { nodes: &urls, prometheus: &prometheus.url, fleet, end_ms };
        let is_right = sides.compare(out)?;
        // What these still merge would take its time from the querier.
        drop((prometheus, compactors));
        let querier = self.start_other("querier", &flags, &["--query.cache-bytes-max=0"])?;
        let mut table = FigureTable::of_varve(&querier.url, &store, end_ms)?;
        drop((querier, nodes, store));
        for product in [Product::Prometheus, Product::VictoriaMetrics] {
            writeln!(
                out,
                "{:.0} s: {product} ingests a month of the measured samples",
                watch.seconds()
            )?;
            let peer = self.start_peer(product, &load.fleets[1..], &load, load.last_month())?;
            table.add_peer(&peer.url, end_ms)?;
        }
        table.print(out)?;
        if is_right {
            fs::remove_dir_all(&self.folder)?;
        } else {
            writeln!(out, "data and logs are in {}", self.folder.display())?;
        }
        Ok(is_right)
    }

    /// A peer that has these samples.
    fn start_peer(
        &self,
        product: Product,
        fleets: &[Fleet],
        load: &YearLoad,
        ticks: Range<u32>,
    ) -> anyhow::Result<ServerProcess> {
        let program = match product {
            Product::VictoriaMetrics => &self.victoria_metrics,
            Product::Prometheus | Product::Before | Product::Varve => &self.prometheus,
        };
        let folder = self.folder.join(format!("{product}-{}", fleets[0].run));
        let mut peer = ServerProcess::new(product, program.clone(), folder)?
            .with_arguments(&[keep_all(product)]);
        peer.start()?;
        load.send(&peer.url, fleets, ticks)?;
        Ok(peer)
    }

    /// Returns the flags, too, by which other processes find them and the archive.
    fn start_nodes(&self, store: &ObjectStore) -> anyhow::Result<(Nodes, Vec<String>)> {
        let [url, credentials] = store.flags();
        let trust = trust(&self.varve, &self.folder, false)?;
        let addresses =
            (0..NODES).map(|_| free_socket_address()).collect::<anyhow::Result<Vec<_>>>()?;
        let peers: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let own = ["--target=gateway,ingester,querier", "--ingester.partitions=4"];
        let shared = [trust.as_str(), url.as_str(), credentials.as_str()];
        let flags = [&own[..], &shared[..]].concat();
        let mut nodes =
            Nodes::start(&self.varve, &self.folder, &addresses, &addresses, &flags, None)?;
        nodes.await_whole().context("form a cluster")?;
        let peers = format!("--cluster.peers={}", peers.join(","));
        Ok((nodes, shared.into_iter().map(str::to_owned).chain([peers]).collect()))
    }

    /// A process of the cluster that keeps no samples. It has joined the archive when this returns.
    fn start_other(
        &self,
        role: &str,
        flags: &[String],
        more: &[&str],
    ) -> anyhow::Result<ServerProcess> {
        let address = free_socket_address()?;
        let folder: &Path = &self.folder.join(format!("{role}-{}", address.port()));
        let target = format!("--target={role}");
        let flags = flags.iter().map(String::as_str).chain([target.as_str()]);
        let flags: Vec<&str> = flags.chain(more.iter().copied()).collect();
        let process = ServerProcess::new(Product::Varve, self.varve.clone(), folder.to_owned())?;
        let mut process = process.with_arguments(&flags);
        process.start()?;
        let archive = verdict(&process.url)?;
        ensure!(archive["state"] == "used", "the {role} should use the archive: {archive}");
        Ok(process)
    }
}
