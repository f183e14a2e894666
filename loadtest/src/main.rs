//! `varve-loadtest`: the command line of this crate.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use loadtest::alert_campaign::AlertCampaignArgs;
use loadtest::alerts::AlertsArgs;
use loadtest::archive::{ArchiveArgs, StoresArgs};
use loadtest::blast::{Blast, BlastReport, Pace, run_for};
use loadtest::chaos::ChaosArgs;
use loadtest::cluster::ClusterArgs;
use loadtest::fleet::{Fleet, SERIES_MAX, Shape};
use loadtest::fuzz::FuzzArgs;
use loadtest::global::GlobalArgs;
use loadtest::global::bench::GlobalBenchArgs;
use loadtest::growth::GrowthArgs;
use loadtest::history::HistoryArgs;
use loadtest::identity::Cadence;
use loadtest::kill::KillArgs;
use loadtest::kubernetes::KubernetesArgs;
use loadtest::large::LargeArgs;
use loadtest::ledger::LoadPlan;
use loadtest::memory::MemoryArgs;
use loadtest::old_graphs::OldGraphsArgs;
use loadtest::peers::PeersArgs;
use loadtest::procedures::ProceduresArgs;
use loadtest::promqltest::SuiteArgs;
use loadtest::qualification::{SoakArgs, UpgradeArgs};
use loadtest::ranges::RangesArgs;
use loadtest::scrape::ScrapeArgs;
use loadtest::sick::SickArgs;
use loadtest::template::Compression;
use loadtest::verify::{VerifyReport, verify};
use loadtest::year::YearArgs;
use promql_oracle::engines;
use testkit::clock::now_ms;
use testkit::query::Protocol;

#[derive(Debug, Parser)]
#[command(name = "varve-loadtest", about, version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Send verifiable samples as fast as the server accepts them.
    Blast(BlastArgs),
    /// Read all samples back and verify them against a ledger.
    Verify(VerifyArgs),
    /// Send load to a Varve that is repeatedly killed with SIGKILL, then verify.
    Kill(KillArgs),
    /// Inject faults into a cluster of real processes under load, then verify.
    Chaos(ChaosArgs),
    /// Send five days of samples to nodes that are killed during archiving, then verify.
    Archive(ArchiveArgs),
    /// Run random sequences of the manual's procedures under a steady sender, and check that none loses samples.
    Procedures(ProceduresArgs),
    /// Upgrade a cluster under load, roll it back after it has merged a day, and upgrade it again.
    Upgrade(UpgradeArgs),
    /// Run a growing cluster with default settings for 90 minutes, and check its samples, rules and memory.
    Soak(SoakArgs),
    /// Compare notifications with those of Prometheus and Alertmanager, through outages, limits and other conditions.
    Alerts(AlertCampaignArgs),
    /// Make one node sick or break one link, and check that the others still write, answer and page.
    Sick(SickArgs),
    /// Fill nodes that have a memory limit with series, and check that they keep working.
    Memory(MemoryArgs),
    /// Compare Grafana's queries over an archived year with Prometheus.
    Year(YearArgs),
    /// Compare the shipped dashboards over two downsampled years with a Prometheus that has the raw samples.
    OldGraphs(OldGraphsArgs),
    /// Test which object stores are safe for an archive.
    Stores(StoresArgs),
    /// Scrape the same targets as a Prometheus, or shard them across three nodes, and compare what is stored.
    Scrape(ScrapeArgs),
    /// Measure clusters of 1 to 48 nodes, idle and under a steady load; or three nodes at their maximum rate.
    Cluster(ClusterArgs),
    /// Measure rules, alerts and notifications.
    AlertsBench(AlertsArgs),
    /// Measure how costs grow with series, churn and partitions.
    Growth(GrowthArgs),
    /// Measure one node with millions of series, compared with VictoriaMetrics.
    Large(LargeArgs),
    /// Run the same load and queries against Varve, Prometheus and VictoriaMetrics.
    Peers(PeersArgs),
    /// Measure queries over hours, days and a week, compared with VictoriaMetrics.
    Ranges(RangesArgs),
    /// Measure a dashboard of hosts over a week, a month and a year, from a bucket.
    History(HistoryArgs),
    /// Measure the rules and dashboards of a Kubernetes cluster, and native histograms, compared with the peers.
    Kubernetes(KubernetesArgs),
    /// Check the results of a global query endpoint over real clusters and Prometheus servers.
    Global(GlobalArgs),
    /// Measure pushdown to other clusters, remote read, pruning, and 200 sources.
    GlobalBench(GlobalBenchArgs),
    /// Run Prometheus' test scripts through an engine.
    Promqltest(SuiteArgs),
    /// Run random queries over random series, and compare the engines' results.
    Fuzz(FuzzArgs),
}

#[derive(Debug, Args)]
struct BlastArgs {
    /// Base URL of the server.
    #[arg(long, default_value = "http://127.0.0.1:9009")]
    url: String,
    /// Path of the remote-write endpoint.
    #[arg(long, default_value = "/api/v1/write")]
    path: String,
    /// Simulated hosts.
    #[arg(long, default_value_t = 100)]
    hosts: u32,
    /// Series each host exposes.
    #[arg(long, default_value_t = 1000)]
    series_per_host: u32,
    /// What a host exposes.
    #[arg(long, value_enum, default_value = "node")]
    shape: Shape,
    /// Samples per series.
    #[arg(long, default_value_t = 60)]
    ticks: u32,
    /// Milliseconds between two samples of a series.
    #[arg(long, default_value_t = 15_000)]
    step_ms: i64,
    /// Timestamp of the first sample; by default the last sample has the current time.
    #[arg(long)]
    start_ms: Option<i64>,
    /// Value of the `run` label.
    #[arg(long, default_value = "a")]
    run: String,
    /// Series per request, with one sample each.
    #[arg(long, default_value_t = 2000)]
    samples_per_request: u32,
    /// Parallel connections.
    #[arg(long, default_value_t = 4)]
    connections: u32,
    /// Samples per second; by default as many as the server accepts.
    #[arg(long)]
    rate: Option<f64>,
    /// The version of remote write; 2.0 is for floats.
    #[arg(long, value_enum, default_value = "1.0")]
    protocol: Protocol,
    /// Snappy encoder: patched costs the sender nothing, stock is the usual encoder.
    #[arg(long, value_enum, default_value = "patched")]
    compression: Compression,
    /// Percentage of acknowledged requests that are sent twice.
    #[arg(long, default_value_t = 0)]
    resend_percent: u64,
    /// Seconds to retry a request before the run fails.
    #[arg(long, default_value_t = 120)]
    patience_s: u64,
    /// Stop after this many seconds even if there are ticks left.
    #[arg(long)]
    duration_s: Option<u64>,
    /// Where to write the ledger, which must not exist.
    #[arg(long)]
    ledger: Option<PathBuf>,
    /// The server's process id, to measure its CPU and memory.
    #[arg(long)]
    server_pid: Option<u32>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct VerifyArgs {
    /// Base URL of the server.
    #[arg(long, default_value = "http://127.0.0.1:9009")]
    url: String,
    /// The ledger that `blast` wrote.
    #[arg(long)]
    ledger: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

fn main() -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout().lock();
    match Cli::parse().command {
        Command::Blast(args) => blast(&args, &mut out),
        Command::Verify(args) => verify_command(&args, &mut out),
        Command::Kill(args) => kill(&args, &mut out),
        Command::Chaos(args) => args.run(&mut out).map(verdict),
        Command::Archive(args) => args.run(&mut out).map(verdict),
        Command::Procedures(args) => args.run(&mut out).map(verdict),
        Command::Upgrade(args) => args.run(&mut out).map(verdict),
        Command::Soak(args) => args.run(&mut out).map(verdict),
        Command::Alerts(args) => args.run(&mut out).map(verdict),
        Command::Sick(args) => args.run(&mut out).map(verdict),
        Command::Memory(args) => args.run(&mut out).map(verdict),
        Command::Year(args) => args.run(&mut out).map(verdict),
        Command::OldGraphs(args) => args.run(&mut out).map(verdict),
        Command::Stores(args) => args.run(&mut out).map(verdict),
        Command::Scrape(args) => args.run(&mut out).map(verdict),
        Command::Cluster(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::AlertsBench(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::Growth(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::Large(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::Peers(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::Global(args) => args.run(&mut out).map(verdict),
        Command::GlobalBench(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::History(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::Ranges(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::Kubernetes(args) => args.run(&mut out).map(|()| ExitCode::SUCCESS),
        Command::Promqltest(args) => args.run(
            &[&["reference"], &engines::LOCAL[..], &engines::HEADS].concat(),
            engines::start,
            &mut out,
        ),
        Command::Fuzz(args) => args.run(engines::start, &mut out),
    }
}

fn blast(args: &BlastArgs, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let blast = args.blast()?;
    let report = match args.duration_s {
        Some(seconds) => run_for(&blast, Duration::from_secs(seconds))?,
        None => blast.run(&AtomicBool::new(false))?,
    };
    if args.json {
        writeln!(out, "{}", serde_json::to_string_pretty(&report)?)?;
    } else {
        print_report(&report, out)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn print_report(report: &BlastReport, out: &mut impl Write) -> anyhow::Result<()> {
    let latency = report.latency_ms;
    writeln!(
        out,
        "{} samples acked in {:.2} s: {:.0} samples/s, {} requests",
        report.samples_acked, report.seconds, report.samples_per_second, report.requests
    )?;
    writeln!(
        out,
        "ack latency ms: p50 {:.2}, p90 {:.2}, p99 {:.2}, max {:.2}",
        latency.p50, latency.p90, latency.p99, latency.max
    )?;
    writeln!(out, "sender: {:.3} µs CPU a sample", report.sender_cpu_us_per_sample)?;
    if let Some(cpu) = report.server_cpu_us_per_sample {
        writeln!(out, "server: {cpu:.3} µs CPU a sample")?;
    }
    if let Some(bytes) = report.server_peak_bytes {
        writeln!(out, "server: {:.1} MB at its peak", bytes as f64 / 1e6)?;
    }
    for (status, count) in &report.unacked {
        writeln!(out, "not acked: {count} × {status} (0: no answer)")?;
    }
    Ok(())
}

fn verify_command(args: &VerifyArgs, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let verdict = verify(&args.url, &args.ledger)?;
    if args.json {
        writeln!(out, "{}", serde_json::to_string_pretty(&verdict)?)?;
        return Ok(exit_code(&verdict));
    }
    print_verdict(&verdict, out)
}

fn kill(args: &KillArgs, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let (report, verdict) = args.run(out)?;
    print_report(&report, out)?;
    print_verdict(&verdict, out)
}

fn print_verdict(verdict: &VerifyReport, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    writeln!(
        out,
        "{} requests; of the acked samples a query can show {}; {} found, {} of them without an ack",
        verdict.requests, verdict.acked, verdict.found, verdict.found_unacked
    )?;
    for (violation, count) in &verdict.violations {
        writeln!(out, "{count} × {violation:?}")?;
    }
    for example in &verdict.examples {
        writeln!(out, "  {example}")?;
    }
    let word = if verdict.is_clean() { "every acked sample is stored once" } else { "VIOLATED" };
    writeln!(out, "{word}")?;
    Ok(exit_code(verdict))
}

fn exit_code(report: &VerifyReport) -> ExitCode {
    verdict(report.is_clean())
}

const fn verdict(is_clean: bool) -> ExitCode {
    if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl BlastArgs {
    fn blast(&self) -> anyhow::Result<Blast> {
        let n = u64::from(self.hosts) * u64::from(self.series_per_host);
        anyhow::ensure!(
            (1..=u64::from(SERIES_MAX)).contains(&n),
            "--hosts × --series-per-host is {n}, not between 1 and {SERIES_MAX}"
        );
        anyhow::ensure!(
            self.step_ms > 1 && self.samples_per_request > 0 && self.connections > 0,
            "--step-ms must be above 1, --samples-per-request and --connections above 0"
        );
        anyhow::ensure!(
            self.protocol == Protocol::V1 || self.shape != Shape::Histograms,
            "--shape=histograms needs --protocol=1.0"
        );
        let last_ms = now_ms() / self.step_ms * self.step_ms;
        let span_ms = i64::from(self.ticks.max(1) - 1) * self.step_ms;
        let start_ms = self.start_ms.unwrap_or(last_ms - span_ms);
        Ok(Blast {
            url: self.url.clone(),
            path: self.path.clone(),
            load: LoadPlan {
                fleet: Fleet {
                    hosts: self.hosts,
                    series_per_host: self.series_per_host,
                    run: self.run.clone(),
                    shape: self.shape,
                },
                cadence: Cadence { start_ms, step_ms: self.step_ms },
                samples_per_request: self.samples_per_request,
            },
            ticks: self.ticks,
            pace: Pace {
                connections: self.connections,
                rate: self.rate,
                protocol: self.protocol,
                compression: self.compression,
                resend_percent: self.resend_percent,
                patience: Duration::from_secs(self.patience_s),
                ..Pace::default()
            },
            ledger: self.ledger.clone(),
            server_pid: self.server_pid,
        })
    }
}
