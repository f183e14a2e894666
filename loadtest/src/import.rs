//! Imports beside `vmctl` and `promtool`, the cost of recovery copies, and the time of a restore.
//!
//! Each row starts a new node. An import counts until its samples can be queried, and only if a query finds all of them.

mod command;
pub(crate) mod recovery;
pub(crate) mod source;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use testkit::clock::now_ms;
use testkit::process;

use self::command::Cost;
use self::source::History;
use crate::blast::{Blast, run_beside, run_for};
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::report::Report;
use crate::server::{Product, ServerProcess};
use crate::shipped;

/// Which programs to measure, and how.
#[derive(Debug, clap::Args)]
pub struct ImportBenchArgs {
    /// The varve binary.
    #[arg(long)]
    varve: String,
    /// Accept a varve binary that is not the shipped build, for profiling.
    #[arg(long)]
    any_build: bool,
    /// The binary of SeaweedFS, for the rows `copies` and `restore`. Without it, their archive is a directory.
    #[arg(long)]
    weed: Option<PathBuf>,
    /// The binary of single-node VictoriaMetrics.
    #[arg(long, default_value = "victoria-metrics")]
    victoria_metrics: PathBuf,
    /// The binary of vmctl.
    #[arg(long, default_value = "vmctl")]
    vmctl: PathBuf,
    /// The binary of promtool.
    #[arg(long, default_value = "promtool")]
    promtool: PathBuf,
    /// Do not measure vmctl and promtool.
    #[arg(long)]
    no_peers: bool,
    /// Rows to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "raw,rollups,openmetrics,tenfold,writes,copies,restore"
    )]
    rows: Vec<Row>,
    /// Number of series, in percent of the default.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    scale_percent: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Row {
    /// Blocks into raw and all tiers, compared with vmctl.
    Raw,
    /// Blocks into 1h and 1d.
    Rollups,
    /// OpenMetrics, compared with promtool.
    Openmetrics,
    /// Ten times the days.
    Tenfold,
    /// Write latency during an import.
    Writes,
    /// CPU of recovery copies.
    Copies,
    /// Restore of a million series.
    Restore,
}

/// The measurement of one row.
struct Bench<'a> {
    args: &'a ImportBenchArgs,
    directory: &'a Path,
    report: &'a mut Report,
}

impl ImportBenchArgs {
    /// Measures, and prints a table.
    ///
    /// # Errors
    /// A program fails, or samples are missing. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        if !self.any_build {
            shipped::program(&self.varve).map_err(|reason| anyhow!("--varve: {reason}"))?;
        }
        let (mut report, mut failures) = (Report::default(), Vec::new());
        for row in &self.rows {
            report.tell(&format!("measuring {row:?}"))?;
            let directory = tempfile::Builder::new().prefix("varve-import-").tempdir()?;
            let mut bench = Bench { args: self, directory: directory.path(), report: &mut report };
            let measured = match row {
                Row::Raw => bench.raw(),
                Row::Rollups => bench.rollups(),
                Row::Openmetrics => bench.openmetrics(),
                Row::Tenfold => bench.tenfold(),
                Row::Writes => bench.writes(),
                Row::Copies => bench.copies(),
                Row::Restore => bench.restore(),
            };
            failures.extend(measured.err().map(|error| format!("{row:?}: {error:#}")));
        }
        report.print(out)?;
        ensure!(failures.is_empty(), "some rows have no figures:\n{}", failures.join("\n"));
        Ok(())
    }
}

impl Bench<'_> {
    fn raw(&mut self) -> anyhow::Result<()> {
        let history = self.history(2_000, 4, 1);
        let blocks = history.write_blocks(self.directory)?;
        let cost = self.import(&self.node("node", &[])?, &history, &blocks)?;
        self.report.add(
            "blocks into raw and all tiers",
            "≥ 4 M samples/s, ≤ 1 GB",
            cost.describe(&history),
        );
        if self.args.no_peers {
            return Ok(());
        }
        let (program, directory) =
            (self.args.victoria_metrics.clone(), self.directory.join("peer"));
        let mut peer = ServerProcess::new(Product::VictoriaMetrics, program, directory)?;
        peer.start()?;
        // Its progress bar needs a terminal.
        let line = r#"exec "$VMCTL" prometheus -s --prom-concurrency=2 --prom-snapshot="$BLOCKS" --vm-addr="$URL""#;
        let mut vmctl = Command::new("script");
        vmctl.args(["--quiet", "--return", "--command", line, "/dev/null"]).env("SHELL", "/bin/sh");
        vmctl.env("VMCTL", &self.args.vmctl).env("BLOCKS", &blocks).env("URL", &peer.url);
        let peer_cost = command::measure(&mut vmctl)?;
        history.check_victoria_metrics(&peer.url)?;
        self.report.add("the same, against `vmctl`", "≥ 4 ×", cost.against(&peer_cost, &history));
        Ok(())
    }

    fn rollups(&mut self) -> anyhow::Result<()> {
        let node = self.node("node", &[])?;
        // Retention counts from the newest day.
        let recent = self.history(10, 1, 1);
        self.import(&node, &recent, &recent.write_blocks(self.directory)?)?;
        let history = self.history(2_000, 16, 120);
        let cost = self.import(&node, &history, &history.write_blocks(self.directory)?)?;
        self.report.add("blocks into 1h and 1d", "≥ 20 M samples/s", cost.describe(&history));
        Ok(())
    }

    fn openmetrics(&mut self) -> anyhow::Result<()> {
        let history = self.history(800, 1, 1);
        let file = history.write_openmetrics(self.directory)?;
        let cost = self.import(&self.node("node", &[])?, &history, &file)?;
        self.report.add("OpenMetrics", "", cost.describe(&history));
        if self.args.no_peers {
            return Ok(());
        }
        let mut promtool = Command::new(&self.args.promtool);
        promtool
            .args(["tsdb", "create-blocks-from", "openmetrics"])
            .args([file, self.directory.join("peer")]);
        let peer_cost = command::measure(&mut promtool)?;
        self.report.add(
            "the same, against `promtool`",
            "≥ 10 ×",
            cost.against(&peer_cost, &history),
        );
        Ok(())
    }

    fn tenfold(&mut self) -> anyhow::Result<()> {
        let measure = |days: u32| {
            let history = self.history(1_500, days, 1);
            let blocks = history.write_blocks(self.directory)?;
            self.import(&self.node(&format!("node-{days}"), &[])?, &history, &blocks)
        };
        let (small, large) = (measure(2)?, measure(20)?);
        let text = format!(
            "{:.1} × ({:.1} s, then {:.1} s); {}, then {}",
            large.seconds / small.seconds,
            small.seconds,
            large.seconds,
            small.memory(),
            large.memory()
        );
        self.report.add("ten times the input", "≤ 12 × the time, the same memory", text);
        Ok(())
    }

    fn writes(&mut self) -> anyhow::Result<()> {
        let history = self.history(2_000, 6, 1);
        let (blocks, node) = (history.write_blocks(self.directory)?, self.node("node", &[])?);
        let load = || {
            let mut load =
                self.load(&node, 100_000, Cadence { start_ms: now_ms(), step_ms: 1_000 }, 3_600);
            load.pace.rate = Some(f64::from(load.load.fleet.n_series()));
            load
        };
        // Creates the series.
        run_for(&load(), Duration::from_secs(3))?;
        let alone = run_for(&load(), Duration::from_secs(15))?.latency_ms.p99;
        let (during, _) =
            run_beside(&load(), || command::measure(&mut self.import_command(&node, &blocks)))?;
        history.check(&node.url)?;
        let (p99, requests) = (during.latency_ms.p99, during.requests);
        let text = format!(
            "{:.1} × ({alone:.1} ms, then {p99:.1} ms of {requests} requests)",
            p99 / alone
        );
        self.report.add("p99 of writes during an import", "≤ 2 ×", text);
        Ok(())
    }

    fn scaled(&self, series: u32) -> u32 {
        series * self.args.scale_percent / 100
    }

    fn history(&self, series: u32, days: u32, age_days: u32) -> History {
        History::new(self.scaled(series), days, age_days)
    }

    /// Live samples, as fast as `node` takes them.
    fn load(&self, node: &ServerProcess, series: u32, cadence: Cadence, ticks: u32) -> Blast {
        let (hosts, run) = (self.scaled(series).div_ceil(1_000), "live".to_owned());
        let fleet = Fleet { hosts, series_per_host: 1_000, run, shape: Shape::Typical };
        Blast::new(node.url.clone(), LoadPlan { fleet, cadence, samples_per_request: 2_000 }, ticks)
    }

    /// A running node whose data directory is `<name>/data`.
    fn node(&self, name: &str, flags: &[String]) -> anyhow::Result<ServerProcess> {
        let mut arguments = vec!["--web.enable-admin-api", "--storage.retention.time=30d"];
        arguments.extend(flags.iter().map(String::as_str));
        let node = ServerProcess::new(
            Product::Varve,
            PathBuf::from(&self.args.varve),
            self.directory.join(name),
        )?;
        let mut node = node.with_arguments(&arguments);
        node.start()?;
        Ok(node)
    }

    fn import_command(&self, node: &ServerProcess, source: &Path) -> Command {
        let mut command = Command::new(&self.args.varve);
        command
            .args(["import", if source.is_dir() { "blocks" } else { "openmetrics" }])
            .arg(source);
        command.args(["--yes", "--url", &node.url, "--work-dir"]).arg(self.directory);
        command
    }

    fn import(
        &self,
        node: &ServerProcess,
        history: &History,
        source: &Path,
    ) -> anyhow::Result<Cost> {
        recovery::await_archive(node)?;
        let pid = node.pid()?;
        self.report.tell(&format!("importing {} samples into process {pid}", history.samples()))?;
        let before = process::cpu_seconds(pid)?;
        let mut cost = command::measure(&mut self.import_command(node, source))?;
        cost.node_cpu_seconds = process::cpu_seconds(pid)? - before;
        cost.node_peak_bytes = process::peak_memory_bytes(pid)?;
        history.check(&node.url).context("check the import")?;
        Ok(cost)
    }
}
