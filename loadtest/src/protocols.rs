//! CPU per sample of remote write, OTLP and Influx lines, beside VictoriaMetrics.
//!
//! Each row starts new servers, creates the series, and then sends each request to both servers at a steady rate, so that
//! noise affects both. A row counts only if queries find its samples.

mod requests;

use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::process;
use testkit::query::QueryClient;
use testkit::wait::await_some;

use self::requests::{CHECKED_METRIC, DEVICES, Requests, Row, SERIES_PER_HOST, STEP_MS};
use crate::report::Report;
use crate::server::{Product, ServerProcess};
use crate::shipped;

const CONNECTIONS: u32 = 4;

/// Samples of each series that are sent before the measurement.
const WARM_UP_TICKS: u32 = 2;

/// VictoriaMetrics acknowledges from memory, and does part of its work within this time.
const SETTLING: Duration = Duration::from_secs(3);

const TIMEOUT: Duration = Duration::from_secs(30);

/// Which programs to measure, and how.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct ProtocolsArgs {
    /// The varve binary.
    #[arg(long)]
    varve: String,
    /// Accept a varve binary that is not the shipped build, for profiling.
    #[arg(long)]
    any_build: bool,
    /// The binary of single-node VictoriaMetrics. Debian's version has no OTLP.
    #[arg(long, default_value = "victoria-metrics")]
    victoria_metrics: PathBuf,
    /// Do not measure VictoriaMetrics.
    #[arg(long)]
    no_peers: bool,
    /// Rows to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "remote-write,otlp,otlp-deltas,influx"
    )]
    rows: Vec<Row>,
    /// Simulated hosts, with 1,000 series each.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    hosts: u32,
    /// Hosts in one request.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=100))]
    hosts_per_request: u32,
    /// Samples per second.
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(1..=5_000_000))]
    rate: u32,
    /// Duration of each row's measurement.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=600))]
    seconds: u32,
    /// Compress with gzip. Remote write always uses Snappy.
    #[arg(long)]
    gzip: bool,
}

impl ProtocolsArgs {
    /// Measures, and prints a table.
    ///
    /// # Errors
    /// A server fails, or samples are missing. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        if !self.any_build {
            shipped::program(&self.varve).map_err(|reason| anyhow!("--varve: {reason}"))?;
        }
        let (report, mut rows) = (Report::default(), Vec::new());
        for row in &self.rows {
            rows.push((*row, self.measure(*row, &report).with_context(|| row.title())?));
        }
        let base = rows.iter().find(|(row, _)| *row == Row::RemoteWrite).map(|(_, costs)| costs[0]);
        writeln!(
            out,
            "| CPU, µs per sample | VictoriaMetrics | Varve | Ratio | Ratio to remote write | Target |"
        )?;
        writeln!(out, "|---|---|---|---|---|---|")?;
        for (row, costs) in rows {
            let (varve, peer) = (costs[0], costs.get(1).copied());
            let cells = [peer, Some(varve), peer.map(|it| varve / it), base.map(|it| varve / it)]
                .map(|cell| cell.map_or_else(|| "–".to_owned(), |it| format!("{it:.2}")));
            writeln!(out, "| {} | {} | {} |", row.title(), cells.join(" | "), row.target())?;
        }
        Ok(())
    }

    /// Microseconds of CPU per sample: Varve's, then the peer's if it supports the protocol.
    fn measure(&self, row: Row, report: &Report) -> anyhow::Result<Vec<f64>> {
        let series = self.hosts * SERIES_PER_HOST;
        let ticks = (self.rate * self.seconds).div_ceil(series);
        let end = WARM_UP_TICKS + ticks;
        let start_ms = now_ms() - i64::from(end + 6) * STEP_MS;
        let requests = Requests { row, start_ms, is_gzipped: self.gzip };
        let directory = tempfile::Builder::new().prefix("varve-protocols-").tempdir()?;
        let servers = self.start(&requests, directory.path(), report)?;
        self.send(&requests, &servers, 0..WARM_UP_TICKS)?;
        pause(SETTLING);
        report.tell(&format!(
            "measuring {}; Varve's process is {}",
            row.title(),
            servers[0].pid()?
        ))?;
        let cpu_seconds = || -> anyhow::Result<Vec<f64>> {
            servers.iter().map(|server| process::cpu_seconds(server.pid()?)).collect()
        };
        let (before, watch) = (cpu_seconds()?, Stopwatch::start());
        self.send(&requests, &servers, WARM_UP_TICKS..end)?;
        let samples = f64::from(series) * f64::from(ticks);
        report.tell(&format!("sent {:.0} samples per second", samples / watch.seconds()))?;
        pause(SETTLING);
        let after = cpu_seconds()?;
        for server in &servers {
            check(server, start_ms, self.hosts * DEVICES * end)?;
        }
        Ok(after
            .iter()
            .zip(before)
            .map(|(after, before)| (after - before) * 1e6 / samples)
            .collect())
    }

    fn start(
        &self,
        requests: &Requests,
        directory: &Path,
        report: &Report,
    ) -> anyhow::Result<Vec<ServerProcess>> {
        let start = |product: Product, binary: &Path| {
            let mut server =
                ServerProcess::new(product, binary.into(), directory.join(product.to_string()))?;
            server.start()?;
            anyhow::Ok(server)
        };
        let mut servers = vec![start(Product::Varve, Path::new(&self.varve))?];
        if !self.no_peers {
            let peer = start(Product::VictoriaMetrics, &self.victoria_metrics)?;
            match post(&agent(), &peer, requests, &requests.body(0..0, 0)?) {
                Err(error) if error.to_string().contains("unsupported path") => {
                    report.tell("this VictoriaMetrics lacks the protocol; pass a newer one with --victoria-metrics")?;
                }
                _ => servers.push(peer),
            }
        }
        Ok(servers)
    }

    fn send(
        &self,
        requests: &Requests,
        servers: &[ServerProcess],
        ticks: Range<u32>,
    ) -> anyhow::Result<()> {
        let watch = Stopwatch::start();
        let host_time = Duration::from_secs(SERIES_PER_HOST.into()) / self.rate;
        // A host always uses the same connection, so that its samples arrive in order.
        let connection = |number: u32| {
            let (agent, size) = (agent(), self.hosts_per_request);
            for tick in ticks.clone() {
                for first in (number * size..self.hosts).step_by((CONNECTIONS * size) as usize) {
                    let body = requests.body(first..self.hosts.min(first + size), tick)?;
                    watch.wait_until(host_time * ((tick - ticks.start) * self.hosts + first));
                    servers.iter().try_for_each(|server| post(&agent, server, requests, &body))?;
                }
            }
            anyhow::Ok(())
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> =
                (0..CONNECTIONS).map(|number| scope.spawn(move || connection(number))).collect();
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a sender panicked"))?)
        })
    }
}

fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    config.timeout_global(Some(TIMEOUT)).build().into()
}

fn post(
    agent: &ureq::Agent,
    server: &ServerProcess,
    requests: &Requests,
    body: &[u8],
) -> anyhow::Result<()> {
    let (path, content_type) = requests.row.endpoint(server.product);
    let mut request =
        agent.post(format!("{}{path}", server.url)).header("content-type", content_type);
    if let Some(encoding) = requests.encoding() {
        request = request.header("content-encoding", encoding);
    }
    let mut response = request.send(body)?;
    let (status, text) = (response.status(), response.body_mut().read_to_vec()?);
    // OTLP reports rejected points in the body of a 200.
    let is_stored = status.is_success() && text.is_empty();
    ensure!(is_stored, "{} responded with {status}: {}", server.product, text.escape_ascii());
    Ok(())
}

/// Counts the samples of the last metric in each request. Summed deltas have one more, at their start.
fn check(server: &ServerProcess, start_ms: i64, expected: u32) -> anyhow::Result<()> {
    let (client, mut found) = (QueryClient::new(&server.url), 0.0);
    let complete = await_some(TIMEOUT, || {
        let end_ms = now_ms();
        let query = format!("sum(count_over_time({CHECKED_METRIC}[{}ms]))", end_ms - start_ms);
        found = client
            .vector(&query, end_ms)?
            .first()
            .map_or(Ok(0.0), |it| it.value.1.parse::<f64>())?;
        anyhow::Ok((found >= f64::from(expected)).then_some(()))
    })?;
    complete.with_context(|| {
        format!("{} has {found} of {expected} samples of {CHECKED_METRIC}", server.product)
    })
}
