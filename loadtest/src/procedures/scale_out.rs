//! A cluster grows from 3 to 12 nodes under the load of a real Prometheus, with no command but starting them.
//!
//! Prometheus' own storage is the model. It sends with one shard, so in the order of its scrapes: what is well before the
//! newest acknowledged sample is acknowledged too, and every query has to return it at the first attempt.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::ports::free_socket_address;
use testkit::query::{LabelMap, MatrixSeries, QueryClient, milliseconds};
use testkit::wait::await_some;

use crate::counters::Counters;
use crate::nodes::Nodes;
use crate::overview::Overview;
use crate::pages::{PagePlan, PageServer};
use crate::server::{Product, ServerProcess};
use crate::splits::{self, PlacementWatch};

const FOUNDERS: usize = 3;
const NODES: usize = 12;
/// About 70 metrics, and 6,000 samples per second. With fewer series, the weight that placement gives to an empty partition
/// would distort the balance.
const TARGETS: PagePlan = PagePlan { targets: 24, samples: 1000, is_gzipped: false };
const INTERVAL_MS: i64 = 4_000;
/// Scrapes end within their interval, so their order differs from that of their timestamps by less than this.
const DISORDER_MS: i64 = 3 * INTERVAL_MS;
const SPLIT_SERIES_MIN: u64 = 200;
/// Of any node, divided by the mean.
const LOAD_MAX: f64 = 1.25;
/// Between two queries, which must not become a part of the load.
const PAUSE: Duration = Duration::from_millis(400);
/// The time in which each node's new samples are counted: a multiple of the interval.
const WINDOW: Duration = Duration::from_secs(12);
/// The longest wait for Prometheus to send a scrape.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for splits and moves to stop.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(8 * 60);

/// The sender, with all that it has scraped.
struct Scraper {
    process: ServerProcess,
    _targets: PageServer,
}

/// Runs it below `folder`, and prints the result.
pub(super) fn run(varve: &Path, folder: &Path, out: &mut impl Write) -> anyhow::Result<()> {
    let founders = (0..FOUNDERS).map(|_| free_socket_address());
    let founders = founders.collect::<anyhow::Result<Vec<_>>>()?;
    let flags = ["--insecure-internal"];
    let mut nodes = Nodes::prepare(varve, folder, &founders, &founders, &flags, None)?;
    nodes.set_variables(&splits::variables(SPLIT_SERIES_MIN));
    nodes.await_whole().context("form a cluster")?;
    let scraper = Scraper::start(&folder.join("prometheus"), &nodes.urls()[0])?;
    scraper.await_acknowledged(now_ms() + DISORDER_MS)?;
    let names: Vec<String> = scraper.client().data("/api/v1/label/__name__/values", &[])?;
    let first = QueryClient::new(&nodes.urls()[0]);
    let before = Overview::ask(&first)?.partitions.len();

    let watch = Stopwatch::start();
    (FOUNDERS..NODES).try_for_each(|_| nodes.join(free_socket_address()?))?;
    let urls = nodes.urls();
    let clients: Vec<QueryClient> = urls.iter().map(|url| QueryClient::new(url)).collect();
    let (mut placement, mut during, mut failures) = (PlacementWatch::start(), 0, Vec::new());
    for (name, client) in names.iter().cycle().zip(clients.iter().cycle()) {
        let now = Overview::ask(&first)?;
        if placement.is_settled(&now, NODES) {
            break;
        }
        ensure!(watch.elapsed() < SETTLE_TIMEOUT, "splits and moves have not stopped: {now:?}");
        let client = if client.is_ok("/-/ready") { client } else { &first };
        let until_ms = scraper.acknowledged_ms()?;
        match samples(client, name, until_ms) {
            Ok(found) => during += scraper.compare(name, until_ms, &found)?,
            Err(error) => failures.push(format!("{error:#}")),
        }
        pause(PAUSE);
    }
    let seconds = watch.elapsed().saturating_sub(placement.unchanged_for()).as_secs();
    let now = Overview::ask(&first)?;
    let (after, ranged) = (now.partitions.len(), now.partitions_with_keys());
    writeln!(
        out,
        "{FOUNDERS} to {NODES} nodes in {seconds} s: from {before} to {after} partitions, {ranged} with key ranges"
    )?;

    let until_ms = now_ms();
    let planned = now.nodes.iter().map(|node| {
        let own = now.partitions.iter().filter(|partition| partition.is_on(node.node));
        own.map(|partition| f64::from(partition.load_ppm)).sum::<f64>()
    });
    print_load("load by the planner, in the order of node IDs", &planned.collect::<Vec<_>>(), out)?;
    let highest = measure_loads(&urls, out)?;
    scraper.await_acknowledged(until_ms)?;
    let mut all = 0;
    for (name, client) in names.iter().zip(clients.iter().cycle()) {
        all += scraper.compare(name, until_ms, &samples(client, name, until_ms)?)?;
    }
    let failed = failures.len();
    writeln!(out, "{during} samples read back meanwhile, and all {all} afterwards")?;
    if let Some(failure) = failures.first() {
        writeln!(out, "{failed} queries failed meanwhile, first: {failure}")?;
    }
    ensure!(during > 0 && ranged > 0, "nothing was read meanwhile, or nothing was split by key");
    ensure!(highest <= LOAD_MAX, "a node has {highest:.2} times the mean load, above {LOAD_MAX}");
    Ok(())
}

/// Prints the series and new samples of each node's replicas, divided by the mean. Returns the highest figure.
fn measure_loads(urls: &[String], out: &mut impl Write) -> anyhow::Result<f64> {
    let read = || urls.chunks(1).map(Counters::read).collect::<anyhow::Result<Vec<Counters>>>();
    let watch = Stopwatch::start();
    let before = read()?;
    watch.wait_until(WINDOW);
    let after = read()?;
    let series = after.iter().map(|node| node.sum("varve_ingester_series"));
    let added = after.iter().zip(&before).map(|(after, before)| after.since(before));
    let added = added.map(|node| node.sum("varve_ingester_samples_stored"));
    let by_series = print_load("series", &series.collect::<Vec<_>>(), out)?;
    Ok(by_series.max(print_load("new samples", &added.collect::<Vec<_>>(), out)?))
}

/// Prints the value of each node, divided by the mean. Returns the highest figure.
fn print_load(name: &str, values: &[f64], out: &mut impl Write) -> anyhow::Result<f64> {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    ensure!(mean > 0.0, "the nodes report no {name}");
    let loads: Vec<f64> = values.iter().map(|value| value / mean).collect();
    writeln!(out, "each node ÷ mean, {name}: {loads:.2?}")?;
    Ok(loads.into_iter().fold(0.0, f64::max))
}

/// All samples of a metric up to `until_ms`.
fn samples(client: &QueryClient, name: &str, until_ms: i64) -> anyhow::Result<Vec<MatrixSeries>> {
    client.matrix(&format!("{name}[1h]"), until_ms)
}

/// The timestamp and the bits of each sample, by series.
fn points(all: &[MatrixSeries]) -> anyhow::Result<BTreeMap<&LabelMap, Vec<(i64, u64)>>> {
    let point = |(seconds, text): &(f64, String)| {
        anyhow::Ok((milliseconds(*seconds), text.parse::<f64>()?.to_bits()))
    };
    let mut points = BTreeMap::new();
    for series in all {
        let own = series.values.iter().map(point).collect::<anyhow::Result<Vec<_>>>()?;
        let is_first = points.insert(&series.metric, own).is_none();
        ensure!(is_first, "{:?} is returned twice", series.metric);
    }
    Ok(points)
}

impl Scraper {
    /// Starts the targets, and a Prometheus that sends to the node at `url`.
    fn start(folder: &Path, url: &str) -> anyhow::Result<Self> {
        let targets = PageServer::start(TARGETS)?;
        let addresses: Vec<String> = targets.addresses().iter().map(ToString::to_string).collect();
        let configuration = format!(
            "
scrape_configs:
  - job_name: node
    scrape_interval: {INTERVAL_MS}ms
    static_configs: [{{targets: {addresses:?}}}]
remote_write:
  - url: {url}/api/v1/write
    queue_config:
      {{max_shards: 1, capacity: 20000, max_samples_per_send: 4000, batch_send_deadline: 500ms,
       max_backoff: 500ms, retry_on_http_429: true}}
"
        );
        let process = ServerProcess::new(Product::Prometheus, "prometheus".into(), folder.into())?;
        let mut process = process.with_configuration(configuration);
        process.start()?;
        Ok(Self { process, _targets: targets })
    }

    fn client(&self) -> QueryClient {
        QueryClient::new(&self.process.url)
    }

    /// All samples up to this time are acknowledged.
    fn acknowledged_ms(&self) -> anyhow::Result<i64> {
        let counters = Counters::read(std::slice::from_ref(&self.process.url))?;
        let newest = counters.sum("prometheus_remote_storage_queue_highest_sent_timestamp_seconds");
        Ok(milliseconds(newest) - DISORDER_MS)
    }

    fn await_acknowledged(&self, until_ms: i64) -> anyhow::Result<()> {
        let is_sent = || anyhow::Ok((self.acknowledged_ms()? >= until_ms).then_some(()));
        await_some(SEND_TIMEOUT, is_sent)?
            .with_context(|| format!("Prometheus is still behind after {SEND_TIMEOUT:?}"))
    }

    /// Fails unless the samples of a metric that were `found` are those that were scraped. Returns their number.
    fn compare(&self, name: &str, until_ms: i64, found: &[MatrixSeries]) -> anyhow::Result<usize> {
        let scraped = samples(&self.client(), name, until_ms)?;
        let (expected, found) = (points(&scraped)?, points(found)?);
        for labels in expected.keys().chain(found.keys()) {
            let (expected, found) = (expected.get(*labels), found.get(*labels));
            ensure!(found == expected, "{labels:?} has {found:?} instead of {expected:?}");
        }
        Ok(expected.values().map(Vec::len).sum())
    }
}
