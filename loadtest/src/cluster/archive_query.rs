//! How a large archive query scales: from one core to two, and from one querier to three.
//!
//! Cores are limited by CPU affinity, which needs `taskset`. The work of a querier is the CPU time of its process.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Args, value_parser};
use serde_json::Value;
use testkit::clock::Stopwatch;
use testkit::process::cpu_seconds;
use testkit::query::{QueryClient, seconds};
use testkit::wait::await_some;

use super::{NODES, free_addresses};
use crate::nodes::{Nodes, trust};
use crate::report::Report;
use crate::rollup_archive::{JOBS, METRIC, RollupArchive};
use crate::server::{Product, ServerProcess};

const DAYS: u32 = 30;
const HOUR_MS: i64 = 3_600_000;
const TIMEOUT: Duration = Duration::from_secs(120);

/// No compactor changes the archive, and no result is cached.
const FLAGS: [&str; 2] = ["--target=gateway,ingester,querier", "--query.cache-bytes-max=0"];

/// How large the query is.
#[derive(Debug, Args)]
#[command(next_help_heading = "With --archive-query")]
pub(super) struct ArchiveQueryArgs {
    /// Series in the archive, each with 30 days of hourly rollups.
    #[arg(long, default_value_t = 100_000, requires = "archive_query", value_parser = value_parser!(u32).range(1_000..))]
    archived_series: u32,
    /// How often each query runs. The table has the fastest run.
    #[arg(long, default_value_t = 2, requires = "archive_query", value_parser = value_parser!(u32).range(1..))]
    repeats: u32,
}

/// A query over the whole archive.
struct Query {
    name: &'static str,
    path: &'static str,
    parameters: Vec<(&'static str, String)>,
}

/// The runs of a query.
struct Measured {
    seconds: f64,
    /// Of each process, over all runs.
    cpu_seconds: Vec<f64>,
    result: Value,
}

impl ArchiveQueryArgs {
    /// Writes the archive, measures, and prints the table.
    pub(super) fn run(
        &self,
        varve: &Path,
        is_tls: bool,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        let (folder, mut report) = (tempfile::tempdir()?, Report::default());
        let (folder, cpus) = (folder.path(), allowed_cpus()?);
        ensure!(cpus.len() >= 2, "this benchmark needs two cores");
        let archive = RollupArchive::new(self.archived_series, DAYS);
        // An archive belongs to one cluster.
        let [of_one, of_three] = ["archive-1", "archive-3"].map(|name| folder.join(name));
        archive.write(&of_one)?;
        link_files(&of_one, &of_three)?;
        report.tell("the archive is written")?;
        let queries = queries(archive.end_ms());
        let flag = |archive: &Path| format!("--archive.url={}", archive.display());

        let on_cores = |cpus: &[String]| {
            let mut node =
                ServerProcess::new(Product::Varve, varve.to_owned(), folder.join("single"))?
                    .with_arguments(&[FLAGS[0], FLAGS[1], &flag(&of_one)])
                    .with_affinity(&cpus.join(","));
            node.start()?;
            self.measure(&queries, std::slice::from_ref(&node.url), &[node.pid()?])
        };
        let (one, two) = (on_cores(&cpus[..1])?, on_cores(&cpus[..2])?);
        report.tell("one node is measured")?;

        let addresses = free_addresses(NODES)?;
        let flags = [FLAGS[0], FLAGS[1], &flag(&of_three), &trust(varve, folder, is_tls)?];
        let mut nodes = Nodes::start(varve, folder, &addresses, &addresses, &flags, None)?;
        nodes.await_whole().context("form a cluster")?;
        let three = self.measure(&queries, &nodes.urls(), &nodes.process_ids())?;

        for (at, Query { name, .. }) in queries.iter().enumerate() {
            let (one, two, three) = (&one[at], &two[at], &three[at]);
            ensure!(
                one.result == two.result && one.result == three.result,
                "{name}: results differ"
            );
            let (slow, fast) = (one.seconds, two.seconds);
            let speedup = format!("{:.2} × ({slow:.2} s, {fast:.2} s)", slow / fast);
            report.add(&format!("{name}: two cores against one"), "≥ 1.7 ×", speedup);
            report.add(
                &format!("{name}: work of three queriers"),
                "≤ 45 % each",
                self.shares(three),
            );
        }
        report.print(out)
    }

    /// Sends each query to the first of `urls`.
    fn measure(
        &self,
        queries: &[Query],
        urls: &[String],
        pids: &[u32],
    ) -> anyhow::Result<Vec<Measured>> {
        let clients: Vec<_> =
            urls.iter().map(|url| QueryClient::with_timeout(url, TIMEOUT)).collect();
        clients.iter().try_for_each(|client| queries[0].await_archive(client))?;
        let cpu = || pids.iter().map(|pid| cpu_seconds(*pid)).collect::<anyhow::Result<Vec<f64>>>();
        let measure = |query: &Query| {
            let (before, mut seconds, mut result) = (cpu()?, f64::INFINITY, Value::Null);
            for _ in 0..self.repeats {
                let watch = Stopwatch::start();
                result = query.ask(&clients[0], query.path)?["result"].take();
                seconds = seconds.min(watch.seconds());
            }
            let groups = result.as_array().map_or(0, Vec::len);
            ensure!(groups == JOBS as usize, "{}: {groups} series instead of {JOBS}", query.name);
            let cpu_seconds = cpu()?.iter().zip(before).map(|(now, before)| now - before).collect();
            Ok(Measured { seconds, cpu_seconds, result })
        };
        queries.iter().map(measure).collect()
    }

    fn shares(&self, measured: &Measured) -> String {
        let total: f64 = measured.cpu_seconds.iter().sum();
        let shares = measured.cpu_seconds.iter().map(|it| format!("{:.0} %", it / total * 100.0));
        let each = total / f64::from(self.repeats);
        format!("{} of {each:.2} CPU seconds", shares.collect::<Vec<_>>().join(", "))
    }
}

impl Query {
    fn ask(&self, client: &QueryClient, path: &str) -> anyhow::Result<Value> {
        let parameters = self.parameters.iter().map(|(name, value)| (*name, value.as_str()));
        client.data(path, &parameters.collect::<Vec<_>>())
    }

    /// Waits until a querier finds the archived series, whose labels it then has in memory.
    fn await_archive(&self, client: &QueryClient) -> anyhow::Result<()> {
        let found = await_some(TIMEOUT, || {
            let plan = self.ask(client, "/api/v1/query_explain").unwrap_or_default();
            anyhow::Ok((plan["stages"][0]["series"] == JOBS).then_some(()))
        })?;
        found.context("a querier does not find the series of the archive")
    }
}

fn queries(end_ms: i64) -> [Query; 2] {
    let query = |range: &str| ("query", format!("sum by (job) (avg_over_time({METRIC}[{range}]))"));
    let start_ms = end_ms - (i64::from(DAYS) * 24 - 1) * HOUR_MS;
    let (start, end) = (seconds(start_ms), seconds(end_ms));
    [
        Query {
            name: "range query over 30 days",
            path: "/api/v1/query_range",
            parameters: vec![
                query("1h"),
                ("start", start),
                ("end", end.clone()),
                ("step", "1h".to_owned()),
            ],
        },
        Query {
            name: "instant query over 30 days",
            path: "/api/v1/query",
            parameters: vec![query("30d"), ("time", end)],
        },
    ]
}

/// The CPUs on which this process may run.
fn allowed_cpus() -> anyhow::Result<Vec<String>> {
    let status = fs::read_to_string("/proc/self/status")?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let mut cpus = vec![];
    for range in list.context("/proc/self/status has no list of CPUs")?.trim().split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        cpus.extend((first.parse::<u32>()?..=last.parse()?).map(|cpu| cpu.to_string()));
    }
    Ok(cpus)
}

/// Copies a folder by hard links. The objects of an archive never change.
fn link_files(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            link_files(&entry.path(), &target)?;
        } else {
            fs::hard_link(entry.path(), target)?;
        }
    }
    Ok(())
}
