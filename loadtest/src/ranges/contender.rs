//! A server with a data set: loading it, waiting for its background work, and what both have cost.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use rustix::fs::{Advice, fadvise};
use serde::{Deserialize, Serialize};
use testkit::clock::Stopwatch;
use testkit::process;

use super::dataset::{Dataset, Scenario};
use crate::archive::verdict;
use crate::background::{self, CHECKPOINT_WAIT};
use crate::peers::table::{Better, Table};
use crate::report::Report;
use crate::server::{Product, ServerProcess, allocated_bytes};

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
            background::flush_victoria_metrics(url)?;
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
        background::await_archived(&self.server.url, dataset.start_ms(), dataset.end_ms)
    }

    pub(super) fn await_idle(&self) -> anyhow::Result<()> {
        let (urls, pid) = (std::slice::from_ref(&self.server.url), self.server.pid()?);
        background::await_idle(urls, || process::cpu_seconds(pid)).context(self.server.product)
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
