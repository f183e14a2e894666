//! A server or cluster with a data set: loading it, waiting for its background work, and what both have cost.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use rustix::fs::{Advice, fadvise};
use serde::{Deserialize, Serialize};
use testkit::clock::{Stopwatch, pause};
use testkit::process;
use testkit::query::QueryClient;

use super::Samples;
use super::background::{self, CHECKPOINT_WAIT};
use super::query::Query;
use super::table::{Better, Table};
use crate::archive::verdict;
use crate::cluster::deployment::{Deployment, Interconnect, Topology};
use crate::report::Report;
use crate::server::{Product, ServerProcess, allocated_bytes};

const BALANCE_TIMEOUT: Duration = Duration::from_secs(120);
const DELETION_WAIT: Duration = Duration::from_secs(15);
/// Marks a load as complete.
const COST_FILE: &str = "loaded.json";

/// A server or cluster to start.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entrant<'a> {
    pub(crate) product: Product,
    /// For a cluster of `VictoriaMetrics`, the folder with its programs.
    pub(crate) program: &'a Path,
    pub(crate) nodes: usize,
    /// Further flags for a single server, or for each node of Varve.
    pub(crate) flags: &'a [&'a str],
}

/// A running entrant that has all samples. The processes are killed when it is dropped.
#[derive(Debug)]
pub(crate) struct Contender {
    pub(crate) product: Product,
    pub(crate) deployment: Deployment,
    client: QueryClient,
    folder: PathBuf,
    cost: LoadCost,
    /// The peak memory of the processes that [`Self::restart_single`] has stopped.
    earlier_peak_bytes: u64,
    /// The CPU time before the first write and the time since the last, unless an earlier run has loaded it.
    written: Option<(f64, Stopwatch)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct LoadCost {
    /// Until the last write was acknowledged.
    write_cpu_s: f64,
    /// Until background work had ended.
    total_cpu_s: f64,
    peak_bytes: u64,
}

impl Entrant<'_> {
    /// Runs `varve import` with the JSON lines that `export` writes.
    pub(crate) fn import(
        self,
        url: &str,
        export: impl FnOnce(&mut BufWriter<ChildStdin>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut command = Command::new(self.program);
        command.args(["import", "vm-json", "-", "--yes", "--url", url]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
        let mut input = BufWriter::new(child.stdin.take().context("open the import's input")?);
        let exported = export(&mut input);
        let flushed = input.flush();
        drop(input);
        ensure!(child.wait()?.success(), "varve import has failed");
        flushed?;
        exported
    }

    fn deploy(self, folder: &Path, samples: &impl Samples) -> anyhow::Result<Deployment> {
        if self.nodes > 1 {
            let topology = Topology { nodes: self.nodes, partitions: None };
            let plain = Interconnect::default();
            let cluster =
                Deployment::start(self.product, self.program, topology, plain, folder, self.flags)?;
            ensure!(
                cluster.await_balance(BALANCE_TIMEOUT)? != Some(false),
                "the cluster is not balanced"
            );
            return Ok(cluster);
        }
        let server = ServerProcess::new(self.product, self.program.to_owned(), folder.to_owned())?;
        let mut server = server.with_arguments(self.flags);
        if self.product == Product::Varve || samples.tests_query_limits() {
            server = server.with_default_limits();
        }
        launch(&mut server)?;
        Ok(Deployment::Single(server))
    }
}

impl Contender {
    /// Starts the entrant in its own directory below `parent`, and sends it the samples unless it has them.
    pub(super) fn start(
        entrant: Entrant<'_>,
        parent: &Path,
        samples: &impl Samples,
        report: &Report,
    ) -> anyhow::Result<Self> {
        let product = entrant.product;
        let name = format!("{product} {}", entrant.nodes).to_lowercase().replace(' ', "-");
        let folder = parent.join(name);
        let cost = fs::read(folder.join(COST_FILE)).ok();
        let place = folder.display();
        ensure!(cost.is_some() || !folder.exists(), "{place} has an incomplete load; delete it");
        let deployment = entrant.deploy(&folder, samples)?;
        let urls = deployment.write_urls();
        let pids = deployment.pid_list()?;
        let action = if cost.is_some() { "reuses its samples" } else { "is loaded" };
        report.tell(&format!("{product} {action}: {}, pid {pids}", urls[0]))?;
        let (cost, written) = if let Some(cost) = cost {
            (serde_json::from_slice(&cost)?, None)
        } else {
            let before_s = deployment.cpu_seconds()?;
            samples.send(entrant, &urls).with_context(|| format!("load {product}"))?;
            let write_cpu_s = deployment.cpu_seconds()? - before_s;
            (LoadCost { write_cpu_s, ..LoadCost::default() }, Some((before_s, Stopwatch::start())))
        };
        let client = deployment.query_clients().swap_remove(0);
        Ok(Self { product, deployment, client, folder, cost, earlier_peak_bytes: 0, written })
    }

    /// Waits until all samples can be queried, and background work has ended.
    pub(super) fn settle(&mut self, samples: &impl Samples) -> anyhow::Result<()> {
        let range_ms = samples.range_ms();
        let urls = self.deployment.storage_urls();
        if self.product == Product::VictoriaMetrics {
            urls.iter().try_for_each(|url| background::flush_victoria_metrics(url))?;
        } else if let Some((_, written)) = self.written {
            // Only a single node has an archive by default.
            if !self.product.is_peer() && urls.len() == 1 {
                background::await_archived(&urls[0], range_ms.start, range_ms.end)?;
            }
            // Prometheus, too, looks for work once a minute.
            if !samples.is_smoke_test() {
                written.wait_until(CHECKPOINT_WAIT);
            }
        }
        self.await_idle()?;
        if let Some((before_s, _)) = self.written {
            if !samples.is_smoke_test() {
                self.await_deletions()?;
            }
            self.cost.total_cpu_s = self.deployment.cpu_seconds()? - before_s;
            self.cost.peak_bytes = self.peak_bytes()?;
            fs::write(self.folder.join(COST_FILE), serde_json::to_vec(&self.cost)?)?;
        }
        Ok(())
    }

    pub(crate) fn await_idle(&self) -> anyhow::Result<()> {
        let urls = self.deployment.storage_urls();
        background::await_idle(&urls, || self.deployment.cpu_seconds()).context(self.product)
    }

    /// Waits until its files no longer shrink. Deleting what was archived or merged takes too little CPU to be noticed.
    fn await_deletions(&self) -> anyhow::Result<()> {
        let mut before = u64::MAX;
        loop {
            let bytes = allocated_bytes(&self.folder)?;
            if bytes >= before - before / 100 {
                return Ok(());
            }
            before = bytes;
            pause(DELETION_WAIT);
        }
    }

    /// The body of a response with status 200.
    pub(crate) fn ask(&self, query: &Query) -> anyhow::Result<String> {
        query.send(&self.client, self.product)
    }

    /// Restarts a single server with none of its files in the page cache, and without its disk cache of a bucket.
    pub(crate) fn restart_cold(&mut self) -> anyhow::Result<()> {
        self.restart_single(evict)
    }

    /// Restarts a single server without its disk cache of a bucket. Its other files stay in the page cache.
    pub(crate) fn restart_without_caches(&mut self) -> anyhow::Result<()> {
        self.restart_single(|_| Ok(()))
    }

    /// Calls `while_stopped` with the server's directory.
    fn restart_single(
        &mut self,
        while_stopped: fn(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.earlier_peak_bytes = self.earlier_peak_bytes.max(self.peak_bytes()?);
        let Deployment::Single(server) = &mut self.deployment else {
            bail!("cold queries need a single server, and {} is a cluster", self.product)
        };
        server.stop()?;
        let cache = self.folder.join("data/archive-cache");
        if cache.exists() {
            fs::remove_dir_all(cache)?;
        }
        while_stopped(&self.folder)?;
        self.client = QueryClient::new(&server.url);
        launch(server)
    }

    /// Replaces all processes, so that they hold no memory that earlier queries have freed, and waits until they are idle.
    pub(crate) fn restart(&mut self) -> anyhow::Result<()> {
        if let Deployment::Varve(nodes) = &mut self.deployment {
            let all: Vec<usize> = (0..nodes.len()).collect();
            nodes.kill(&all)?;
            nodes.start_those_that_are_down()?;
            nodes.await_whole()?;
            self.deployment.await_balance(BALANCE_TIMEOUT)?;
            self.client = self.deployment.query_clients().swap_remove(0);
        } else if let Deployment::Single(server) = &mut self.deployment {
            server.stop()?;
            self.client = QueryClient::new(&server.url);
            launch(server)?;
        } else {
            bail!("cannot restart a cluster of {}", self.product);
        }
        self.await_idle()
    }

    /// Lowers the peak memory to the resident memory, and returns it.
    pub(crate) fn reset_peak(&self) -> anyhow::Result<u64> {
        for pid in self.deployment.process_ids()? {
            let path = format!("/proc/{pid}/clear_refs");
            fs::write(&path, "5").with_context(|| format!("write {path}"))?;
        }
        self.peak_bytes()
    }

    /// The values of `label` among the series that exist at `at_ms`. The endpoint for label values also lists older ones.
    pub(crate) fn current_values(
        &self,
        selector: &str,
        label: &str,
        at_ms: i64,
    ) -> anyhow::Result<BTreeSet<String>> {
        let any = format!("{{{label}!=\"\"}}");
        let selector = if selector.is_empty() { &any } else { selector };
        let groups = self.client.vector(&format!("group by ({label}) ({selector})"), at_ms)?;
        Ok(groups.into_iter().filter_map(|mut group| group.metric.remove(label)).collect())
    }

    pub(crate) fn disk_bytes(&self) -> anyhow::Result<u64> {
        allocated_bytes(&self.folder.join("data"))
    }

    /// The peak memory since the last start.
    pub(crate) fn peak_bytes(&self) -> anyhow::Result<u64> {
        self.deployment.process_ids()?.into_iter().map(process::peak_memory_bytes).sum()
    }

    fn add(&self, table: &mut Table, name: &str, value: f64, target: Option<f64>) {
        table.add(name, Better::Less, self.product, Some(value));
        table.set_target(name, target);
    }

    /// Adds the CPU time of the load, divided by its number of `samples`.
    pub(crate) fn add_cpu(&self, samples: f64, target: Option<f64>, table: &mut Table) {
        self.add(table, "CPU per sample, µs", self.cost.total_cpu_s * 1e6 / samples, target);
        self.add(table, "… until the last write", self.cost.write_cpu_s * 1e6 / samples, None);
    }

    pub(crate) fn add_load_memory(&self, target: Option<f64>, table: &mut Table) {
        self.add(table, "peak memory of the load, MB", self.cost.peak_bytes as f64 / 1e6, target);
    }

    /// Adds the peak memory since the load began. Call it after the queries.
    pub(crate) fn add_memory(&self, target: Option<f64>, table: &mut Table) -> anyhow::Result<()> {
        let peak_bytes = self.peak_bytes()?.max(self.earlier_peak_bytes).max(self.cost.peak_bytes);
        self.add(table, "peak memory including queries, MB", peak_bytes as f64 / 1e6, target);
        Ok(())
    }

    /// Adds the disk usage of a single server.
    pub(crate) fn add_disk(&self, target: Option<f64>, table: &mut Table) -> anyhow::Result<()> {
        let data = self.folder.join("data");
        // Varve reserves it after 15 minutes, and releases it when the volume is full.
        let ballast = fs::metadata(data.join("ballast")).map_or(0, |file| file.len());
        let bytes = self.disk_bytes()?.saturating_sub(ballast);
        self.add(table, "disk without ballast file, MB", bytes as f64 / 1e6, target);
        if !self.product.is_peer() {
            for (name, directory) in
                [("… state", "state"), ("… log", "raft"), ("… local archive", "archive")]
            {
                self.add(table, name, allocated_bytes(&data.join(directory))? as f64 / 1e6, None);
            }
        }
        Ok(())
    }

    /// Shuts a single server down, so that its data can be reused. A cluster's is deleted, since its addresses change.
    pub(crate) fn stop(self) -> anyhow::Result<()> {
        if let Deployment::Single(mut server) = self.deployment {
            return server.stop();
        }
        drop(self.deployment);
        Ok(fs::remove_dir_all(self.folder)?)
    }
}

fn launch(server: &mut ServerProcess) -> anyhow::Result<()> {
    server.start()?;
    if !server.product.is_peer() {
        // Until the node has joined its archive, queries of archived days get 503.
        verdict(&server.url)?;
    }
    Ok(())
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
