//! A cluster with its object store and webhook: the operator's actions, and the checks that both campaigns make.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde::Deserialize;
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::ports::free_socket_address;
use testkit::query::QueryClient;
use testkit::webhooks::WebhookSink;

use super::journal::{Journal, lock};
use super::samples::{BackfilledDay, Samples};
use super::traffic::{Endpoint, Traffic};
use super::{DAY_MS, HOUR_MS, MINUTE_MS, answers, rules};
use crate::archive::object_store::{ObjectStore, StoreProduct};
use crate::comparison;
use crate::nodes::{Nodes, trust};
use crate::overview::Overview;

const NO_METADATA_SERVICE: (&str, &str) = ("AWS_EC2_METADATA_DISABLED", "true");
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The longest wait for a change that the cluster makes by itself.
pub(super) const TIMEOUT: Duration = Duration::from_secs(180);
/// Queries of the other nodes may fail for this long after a kill.
const FAILOVER_MS: i64 = 10_000;
/// Each node returns this many ticks of each fleet, beside its share of the whole.
const SPOT_TICKS: u32 = 20;
/// The archive's tables for each part of a [`BackfilledDay`].
const TABLES: [[&str; 4]; 2] =
    [["raw", "5m", "1h", "1d"], ["histograms", "histograms_5m", "histograms_1h", "histograms_1d"]];

#[derive(Debug)]
pub(super) struct Deployment<'a> {
    pub(super) nodes: Nodes,
    pub(super) days: Vec<BackfilledDay>,
    pub(super) journal: &'a Journal,
    endpoints: &'a Mutex<Vec<Endpoint>>,
    /// Commands use the program that was installed last.
    program: PathBuf,
    store: ObjectStore,
    webhook: WebhookSink,
    /// The number of hosts read back, which decides the node for the next one.
    reads: usize,
}

/// A row of `varve archive show`.
#[derive(Debug, Deserialize)]
struct TierFile {
    table: String,
    samples: u64,
}

impl<'a> Deployment<'a> {
    /// Starts a cluster whose nodes have these environment `variables`.
    pub(super) fn start(
        varve: &Path,
        weed: &Path,
        size: usize,
        variables: &[(&'static str, String)],
        endpoints: &'a Mutex<Vec<Endpoint>>,
        journal: &'a Journal,
    ) -> anyhow::Result<Self> {
        let folder = &journal.folder;
        let mut store = ObjectStore::new(StoreProduct::SeaweedFs, weed, &folder.join("store"))?;
        store.start()?;
        let webhook = WebhookSink::start()?;
        let mut flags = [store.flags(), rules::configure(folder, &webhook)?].concat();
        flags.push(trust(varve, folder, true)?);
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let peers = (0..size).map(|_| free_socket_address()).collect::<anyhow::Result<Vec<_>>>()?;
        let mut nodes = Nodes::prepare(varve, folder, &peers, &peers, &flags, None)?;
        nodes.set_variables(&[(NO_METADATA_SERVICE.0, NO_METADATA_SERVICE.1.to_owned())]);
        nodes.set_variables(variables);
        nodes.start_those_that_are_down()?;
        nodes.await_whole().context("form a cluster")?;
        let program = varve.to_owned();
        let deployment =
            Self { nodes, days: Vec::new(), journal, endpoints, program, store, webhook, reads: 0 };
        (0..size).try_for_each(|node| deployment.publish(node))?;
        retry(TIMEOUT, || rules::create_silence(&deployment.url(0)))?;
        Ok(deployment)
    }

    pub(super) fn url(&self, node: usize) -> String {
        self.nodes.urls().swap_remove(node)
    }

    pub(super) fn overview(&self) -> anyhow::Result<Overview> {
        Overview::ask(&QueryClient::new(&self.url(0)))
    }

    /// Waits until a node is ready, and then tells the clients. All nodes must be running.
    fn publish(&self, node: usize) -> anyhow::Result<()> {
        let url = self.url(node);
        retry(TIMEOUT, || {
            let (status, text) = QueryClient::new(&url).get("/-/ready", &[])?;
            ensure!(status == 200, "node-{node} is not ready: {text}");
            Ok(())
        })?;
        let pid = *self.nodes.process_ids().get(node).context("a node does not run")?;
        self.journal.tell(&format!("node-{node} is ready at {url}, pid {pid}"));
        let endpoint = Endpoint { url, pid, excused_until_ms: now_ms() };
        let mut endpoints = lock(self.endpoints);
        match endpoints.get_mut(node) {
            Some(known) => *known = endpoint,
            None => endpoints.push(endpoint),
        }
        Ok(())
    }

    pub(super) fn grow_to(&mut self, size: usize) -> anyhow::Result<()> {
        let mut added = self.nodes.len()..size;
        added.clone().try_for_each(|_| self.nodes.join(free_socket_address()?))?;
        added.try_for_each(|node| self.publish(node))
    }

    /// Restarts a node with `program`, as the manual says.
    pub(super) fn restart(&mut self, node: usize, program: &Path) -> anyhow::Result<()> {
        lock(self.endpoints)[node].excused_until_ms = i64::MAX;
        self.nodes.at(node).stop()?;
        self.nodes.choose_programs(|_| Some(program));
        program.clone_into(&mut self.program);
        self.start_again(node)
    }

    pub(super) fn kill(&mut self, node: usize) -> anyhow::Result<()> {
        for (at, endpoint) in lock(self.endpoints).iter_mut().enumerate() {
            endpoint.excused_until_ms = if at == node { i64::MAX } else { now_ms() + FAILOVER_MS };
        }
        self.nodes.kill(&[node])
    }

    pub(super) fn start_again(&mut self, node: usize) -> anyhow::Result<()> {
        self.nodes.start_those_that_are_down()?;
        self.publish(node)?;
        self.cluster_command(node, "status --wait=10m").map(drop)
    }

    /// Runs `varve cluster` against a node, and returns its output.
    pub(super) fn cluster_command(&self, node: usize, words: &str) -> anyhow::Result<String> {
        self.command(&format!("cluster {words}"), &[format!("--url={}", self.url(node))])
    }

    fn command(&self, words: &str, flags: &[String]) -> anyhow::Result<String> {
        let mut command = Command::new(&self.program);
        let output =
            command.args(words.split(' ')).args(flags).envs([NO_METADATA_SERVICE]).output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "varve {words} has failed: {printed}{error}");
        Ok(printed.trim_end().to_owned())
    }

    /// Sends the first `hours` of a day, which all later checks include.
    pub(super) fn backfill(&mut self, day: BackfilledDay, hours: u32) -> anyhow::Result<()> {
        day.send(&self.url(self.days.len() % self.nodes.len()), 0..hours).context("backfill")?;
        self.journal.tell(&format!("backfilled {} samples of {}", day.count(), day.day));
        self.days.push(day);
        Ok(())
    }

    /// Checks that each tier has all samples of a day, and that the day has left the nodes, so that queries read the archive.
    pub(super) fn check_merged(&self, backfilled: &BackfilledDay) -> anyhow::Result<String> {
        let day = backfilled.day;
        let has_left =
            self.overview()?.partitions.iter().all(|it| it.left_ms >= Some(day.end_ms()));
        ensure!(has_left, "{day} is still on the nodes");
        let shown = self.command(&format!("archive show {day} -o json"), &self.store.flags())?;
        let files: Vec<TierFile> = serde_json::from_str(&shown).context(shown)?;
        for (part, tables) in backfilled.parts.iter().zip(TABLES) {
            let sent = part.count(i64::MAX);
            for table in tables {
                let stored: u64 =
                    files.iter().filter(|it| it.table == table).map(|it| it.samples).sum();
                ensure!(
                    stored == sent,
                    "the table {table} has {stored} of the {sent} samples of {day}"
                );
            }
        }
        let sent = backfilled.count();
        Ok(format!("all four tiers have the {sent} samples of {day}"))
    }

    /// Reads every acknowledged sample back through some node, and compares the answers of each node with the expected ones.
    pub(super) fn check_answers(&mut self, traffic: &Traffic<'_>) {
        let urls = self.nodes.urls();
        let journal = self.journal;
        let mut fleets: Vec<(&Samples, &[i64], i64)> =
            vec![(&traffic.samples, &[MINUTE_MS], traffic.complete_ms())];
        for BackfilledDay { day, parts } in &self.days {
            let widths_ms: &[i64] = &[5 * MINUTE_MS, HOUR_MS, DAY_MS];
            fleets.extend(parts.iter().map(|part| (part, widths_ms, day.end_ms())));
        }
        let mut found = 0;
        let mut tiers = BTreeSet::new();
        for (samples, widths_ms, end_ms) in fleets {
            let hosts = samples.hosts(i64::MAX);
            journal.tell(&format!("checking {} hosts of {}", hosts.len(), samples.fleet.run));
            let read = |url: &str, host, ticks| {
                journal.check("samples cannot be read", samples.read(url, host, ticks, journal))
            };
            for (host, ticks) in &hosts {
                self.reads += 1;
                found += read(&urls[self.reads % urls.len()], *host, ticks.clone()).unwrap_or(0);
            }
            for (url, (host, ticks)) in urls.iter().zip(hosts.iter().cycle()) {
                read(url, *host, ticks.start..ticks.end.min(ticks.start + SPOT_TICKS));
                journal.check("labels are wrong", answers::check_labels(samples, url, end_ms));
            }
            for width_ms in widths_ms {
                let outcome = answers::check_aggregations(samples, &urls, *width_ms, end_ms);
                tiers.extend(journal.check("an aggregation is wrong", outcome).unwrap_or_default());
            }
        }
        let listed =
            retry(rules::SETTLE_TIMEOUT, || urls.iter().try_for_each(|url| rules::check_apis(url)));
        journal.check("rules, alerts or silences are wrong", listed);
        if !tiers.contains("1h") || !tiers.contains("1d") {
            journal
                .violation("long steps do not read the downsampled tiers", &format!("{tiers:?}"));
        }
        journal.tell(&format!("read {found} samples back; aggregations read the tiers {tiers:?}"));
    }

    /// Makes the checks that cover the whole run. The traffic must still run, because the rules need it.
    pub(super) fn check_end(&mut self, traffic: &Traffic<'_>, status_timeout: Duration) {
        if let Err(status) = self.check_status() {
            self.journal
                .tell(&format!("waiting up to {status_timeout:?} for the status: {status:#}"));
        }
        self.report("the status is not well", retry(status_timeout, || self.check_status()));
        self.journal.check("a node has exited or is unhealthy", self.nodes.await_whole());
        self.report("replicas differ", self.compare_replicas());
        self.report("the archive is damaged", self.command("archive verify", &self.store.flags()));
        let recorded =
            rules::check_recorded(&self.url(0), traffic.samples.cadence.start_ms, now_ms());
        self.report("a recorded series has a gap", recorded);
        self.report("notifications are wrong", rules::check_notifications(&self.webhook));
        for node in 0..self.nodes.len() {
            self.report("a node has logged a panic", self.check_log(node));
        }
    }

    /// Prints the summary of a check, or records its violation.
    pub(super) fn report(&self, kind: &'static str, outcome: anyhow::Result<String>) {
        if let Some(summary) = self.journal.check(kind, outcome) {
            self.journal.tell(&summary);
        }
    }

    fn check_status(&self) -> anyhow::Result<String> {
        let status = self.cluster_command(0, "status")?;
        let are_all_used = self.overview()?.nodes.iter().all(|node| node.replicas > 0);
        ensure!(status.contains("all is well") && are_all_used, "{status}");
        Ok(status)
    }

    fn compare_replicas(&self) -> anyhow::Result<String> {
        let differing = comparison::differing(&self.nodes.urls())?;
        ensure!(differing.is_empty(), "{differing:?}");
        Ok("the replicas of each partition are identical".to_owned())
    }

    fn check_log(&self, node: usize) -> anyhow::Result<String> {
        let log = fs::read_to_string(self.journal.folder.join(format!("node-{node}/log")))?;
        let panic = log.lines().find(|line| line.contains("panic"));
        ensure!(panic.is_none(), "node-{node}: {panic:?}");
        let log = log.to_lowercase();
        let [errors, warnings] = ["level=error", "level=warn"].map(|it| log.matches(it).count());
        Ok(format!("node-{node} has logged {errors} errors and {warnings} warnings"))
    }
}

/// Repeats `attempt` until it succeeds, or returns its last error. The pause is long, because an attempt may start a process.
pub(super) fn retry<T>(
    timeout: Duration,
    mut attempt: impl FnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let watch = Stopwatch::start();
    loop {
        match attempt() {
            Err(_) if watch.elapsed() < timeout => pause(RETRY_PAUSE),
            outcome => return outcome,
        }
    }
}
