//! A server with a data set: loading it, waiting for its background work, and what both have cost.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use model::Day;
use rustix::fs::{Advice, fadvise};
use serde::{Deserialize, Serialize};
use testkit::clock::Stopwatch;
use testkit::process;
use testkit::query::QueryClient;

use super::dataset::{Dataset, Scenario};
use crate::archive::verdict;
use crate::counters::Counters;
use crate::overview::Overview;
use crate::peers::table::{Better, Table};
use crate::report::Report;
use crate::server::{Product, ServerProcess, allocated_bytes};
use crate::year::load::HOUR_MS;

/// Varve writes a checkpoint within a minute of a sample. Block compaction and log truncation follow it.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(65);
/// A day has left the node so long after its end: `--archive.late`, one window, and the merge of the next day.
const ARCHIVE_DELAY_MS: i64 = 38 * HOUR_MS;
/// Gauges of either product that are 0 or absent without background work.
const PENDING: [&str; 4] = [
    "varve_ingester_block_compaction_pending_windows",
    "varve_archive_behind_seconds",
    "vm_active_merges",
    "vm_pending_rows",
];
/// Counters that increase during background work.
const PROGRESS: [&str; 3] =
    ["varve_archive_shipments_total", "varve_compactor_samples_total", "vm_merges_total"];
/// Longer than the pauses between steps of background work, which are 5 s in both products.
const IDLE_TIME: Duration = Duration::from_secs(6);
/// Share of a core above which a server is busy with work that has no metric, such as RocksDB's compactions.
const IDLE_CPU_MAX: f64 = 0.05;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1_800);

/// A running server that has been sent all samples.
#[derive(Debug)]
pub(super) struct Contender {
    pub(super) server: ServerProcess,
    /// The peak memory of its processes before the last restart.
    pub(super) earlier_peak_bytes: u64,
    folder: PathBuf,
    /// Time since the last write, unless an earlier run has loaded it.
    written: Option<Stopwatch>,
}

/// The cost of a load, including background work. Its file marks the load as complete.
#[derive(Debug, Serialize, Deserialize)]
struct LoadCost {
    cpu_s: f64,
    peak_bytes: u64,
}

const COST_FILE: &str = "loaded.json";

/// What a program prints for `--version`.
pub(super) fn version(program: &Path) -> anyhow::Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("run {}", program.display()))?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok(text.lines().find(|line| !line.is_empty()).unwrap_or("unknown version").to_owned())
}

impl Contender {
    /// Starts a server in its own directory below `parent`, and sends it the samples unless it has them.
    pub(super) fn start(
        product: Product,
        program: &Path,
        parent: &Path,
        dataset: &Dataset,
        report: &Report,
    ) -> anyhow::Result<Self> {
        let folder = parent.join(product.to_string().to_lowercase().replace(' ', "-"));
        let is_loaded = folder.join(COST_FILE).exists();
        let place = folder.display();
        ensure!(is_loaded || !folder.exists(), "{place} has an incomplete load; delete it");
        let mut server = ServerProcess::new(product, program.to_owned(), folder.clone())?;
        if product == Product::Varve {
            server = server.with_arguments(&["--web.enable-admin-api"]);
        }
        let mut contender = Self { server, earlier_peak_bytes: 0, folder, written: None };
        contender.launch()?;
        let (url, pid) = (&contender.server.url, contender.server.pid()?);
        let action = if is_loaded { "reuses" } else { "loads" };
        report
            .tell(&format!("{product} {action} {}: {url}, pid {pid}", dataset.scenario.name()))?;
        if !is_loaded {
            dataset.send(url).with_context(|| format!("load {product}"))?;
            contender.written = Some(Stopwatch::start());
        }
        Ok(contender)
    }

    fn launch(&mut self) -> anyhow::Result<()> {
        self.server.start()?;
        if !self.server.product.is_peer() {
            // Until the node has joined its archive, queries of archived days get 503.
            verdict(&self.server.url)?;
        }
        Ok(())
    }

    /// Restarts it with none of its files in the page cache.
    pub(super) fn restart_cold(&mut self) -> anyhow::Result<()> {
        let peak_bytes = process::peak_memory_bytes(self.server.pid()?)?;
        self.earlier_peak_bytes = self.earlier_peak_bytes.max(peak_bytes);
        self.server.stop()?;
        evict(&self.folder)?;
        self.launch()
    }

    /// Waits until its background work has ended, and adds the costs to `table`.
    pub(super) fn settle(&self, dataset: &Dataset, table: &mut Table) -> anyhow::Result<()> {
        let (url, pid) = (&self.server.url, self.server.pid()?);
        if self.server.product.is_peer() {
            let (status, body) = QueryClient::new(url).get("/internal/force_flush", &[])?;
            ensure!(status == 200, "{} does not flush: {status} {body}", self.server.product);
        } else if let Some(written) = self.written {
            self.await_archived(dataset)?;
            written.wait_until(CHECKPOINT_WAIT);
        }
        self.await_idle()?;
        let path = self.folder.join(COST_FILE);
        if self.written.is_some() {
            let (cpu_s, peak_bytes) =
                (process::cpu_seconds(pid)?, process::peak_memory_bytes(pid)?);
            fs::write(&path, serde_json::to_vec(&LoadCost { cpu_s, peak_bytes })?)?;
        }
        self.add_costs(&serde_json::from_slice(&fs::read(path)?)?, dataset, table)
    }

    /// Waits until the old days have left the partitions.
    pub(super) fn await_archived(&self, dataset: &Dataset) -> anyhow::Result<()> {
        let archived_ms = Day::of(dataset.end_ms - ARCHIVE_DELAY_MS).previous().end_ms();
        if archived_ms > dataset.start_ms() {
            Overview::await_left(&self.server.url, archived_ms)?;
        }
        Ok(())
    }

    pub(super) fn await_idle(&self) -> anyhow::Result<()> {
        let read = || Counters::read(std::slice::from_ref(&self.server.url));
        let (watch, mut idle, mut before) = (Stopwatch::start(), Stopwatch::start(), read()?);
        while idle.elapsed() < IDLE_TIME {
            let cpu = self.server.cpu_seconds_within(Duration::from_secs(2))? / 2.0;
            let now = read()?;
            let pending = PENDING.into_iter().find(|name| now.sum(name) > 0.0);
            let progress = PROGRESS.into_iter().find(|name| now.sum(name) > before.sum(name));
            if let Some(sign) = pending.or(progress).or((cpu > IDLE_CPU_MAX).then_some("CPU usage"))
            {
                ensure!(
                    watch.elapsed() < SETTLE_TIMEOUT,
                    "{} is still busy after {SETTLE_TIMEOUT:?}, according to {sign}",
                    self.server.product
                );
                idle = Stopwatch::start();
            }
            before = now;
        }
        Ok(())
    }

    fn add_costs(
        &self,
        cost: &LoadCost,
        dataset: &Dataset,
        table: &mut Table,
    ) -> anyhow::Result<()> {
        let product = self.server.product;
        // Varve reserves it after 15 minutes, and releases it when the volume is full.
        let ballast = fs::metadata(self.folder.join("data/ballast")).map_or(0, |file| file.len());
        let disk_bytes = self.server.disk_bytes()?.saturating_sub(ballast);
        for (name, value, target) in [
            (
                "write CPU with background work, µs per sample",
                cost.cpu_s * 1e6 / dataset.samples(),
                0.25,
            ),
            ("peak memory of the load, MB", cost.peak_bytes as f64 / 1e6, 0.6),
            ("disk without ballast file, MB", disk_bytes as f64 / 1e6, 1.0),
        ] {
            table.add(name, Better::Less, product, Some(value));
            // The other scenarios are not written as a Prometheus would.
            table.set_target(name, (dataset.scenario == Scenario::Day).then_some(target));
        }
        if product.is_peer() {
            return Ok(());
        }
        let mut other = disk_bytes;
        for (name, directory) in
            [("… state", "state"), ("… log", "raft"), ("… local archive", "archive")]
        {
            let bytes = allocated_bytes(&self.folder.join("data").join(directory))?;
            other = other.saturating_sub(bytes);
            table.add(name, Better::Less, product, Some(bytes as f64 / 1e6));
        }
        table.add("… other files", Better::Less, product, Some(other as f64 / 1e6));
        Ok(())
    }
}

/// Removes the files below `path` from the page cache.
fn evict(path: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            evict(&entry.path())?;
        } else if entry.file_type()?.is_file() {
            let file = File::open(entry.path())?;
            // Dirty pages would stay.
            file.sync_data()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
