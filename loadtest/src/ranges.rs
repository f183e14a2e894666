//! Queries over hours, days and a week: Varve beside an earlier version and `VictoriaMetrics`, with a target for each ratio.
//!
//! ```text
//!  dataset ─► each server in turn ─► background work ends ─► disk, CPU, memory ─► rows, the servers alternating ─► cold rows
//! ```
//!
//! All servers get the same samples and the same requests. A row has figures only if their responses agree.

mod contender;
mod dataset;
pub mod deletes;
mod responses;
mod rows;
mod timing;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use clap::Parser;
use testkit::clock::now_ms;
use testkit::process;

use crate::peers::table::{Better, Table};
use crate::report::Report;
use crate::server::{Product, version};
use crate::shipped;
use contender::Contender;
use dataset::{Dataset, Scenario};
use rows::Row;

/// Which programs to measure, and how.
#[derive(Debug, clap::Args)]
pub struct RangesArgs {
    /// The varve binary.
    #[arg(long)]
    varve: Option<String>,
    /// Accept a varve binary that is not the shipped build, for profiling.
    #[arg(long)]
    any_build: bool,
    /// An earlier varve binary, which gets a column of its own.
    #[arg(long)]
    before: Option<PathBuf>,
    /// The binary of single-node VictoriaMetrics; without it, there are no ratios.
    #[arg(long)]
    victoria_metrics: Option<PathBuf>,
    /// Only these servers.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Product>,
    #[command(flatten)]
    options: Options,
}

/// The settings that do not depend on the programs.
#[derive(Debug, Parser)]
struct Options {
    /// Data sets to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "day,week,churn")]
    scenarios: Vec<Scenario>,
    /// Only the queries whose ids begin with one of these; without a value, no queries.
    #[arg(long, value_delimiter = ',', num_args = 0..)]
    rows: Option<Vec<String>>,
    /// How often each query is measured on each server. The table has the median.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Minimum number of repetitions in a round. Fast queries are repeated until the server has used 0.1 s of CPU.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    repetitions: u32,
    /// Keep the servers' data in this directory, and reuse what is already loaded there, with the settings of that load.
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Minute of the UTC day at which the samples end. The default, 03:07, is near the middle of a two-hour window, and
    /// halfway between two moves of a day to the archive.
    #[arg(long, default_value_t = 187, value_parser = clap::value_parser!(u32).range(..1440))]
    end_minute: u32,
    /// Number of active targets, instead of 20, or 100 in `churn`.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=500))]
    targets: Option<u32>,
    /// Scrape interval of `churn`; a divisor of 60.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(5..=60))]
    churn_interval_s: u32,
}

impl RangesArgs {
    /// Measures, and prints a table for each scenario.
    ///
    /// # Errors
    /// A server does not start or rejects samples, or responses are empty or differ. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        if let Some(varve) = self.varve.as_ref().filter(|_| !self.any_build) {
            shipped::program(varve).map_err(|reason| anyhow!("--varve: {reason}"))?;
        }
        let programs = [
            (Product::VictoriaMetrics, self.victoria_metrics.clone()),
            (Product::Before, self.before.clone()),
            (Product::Varve, self.varve.as_ref().map(PathBuf::from)),
        ];
        let programs: Vec<_> = programs
            .into_iter()
            .filter(|(product, _)| self.only.is_empty() || self.only.contains(product))
            .filter_map(|(product, program)| Some((product, program?)))
            .collect();
        ensure!(!programs.is_empty(), "no server to measure; check --varve and --only");
        self.options.run(&programs, &std::env::temp_dir(), out)
    }
}

/// Runs all scenarios with their defaults, in a temporary directory below `base`.
pub(crate) fn run_all(
    programs: &[(Product, PathBuf)],
    base: &Path,
    rounds: u32,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    Options { rounds, ..Options::try_parse_from(["ranges"])? }.run(programs, base, out)
}

impl Options {
    fn run(
        &self,
        programs: &[(Product, PathBuf)],
        base: &Path,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        self.validate()?;
        for (product, program) in programs {
            writeln!(out, "- {product}: {}", version(program)?)?;
        }
        let (report, mut failures) = (Report::default(), Vec::new());
        for scenario in &self.scenarios {
            let temporary = tempfile::Builder::new().prefix("varve-ranges-").tempdir_in(base)?;
            let folder = self.keep.as_deref().unwrap_or(temporary.path()).join(scenario.name());
            let dataset = self.dataset(*scenario, &folder)?;
            let mut contenders = Vec::new();
            // Varve is first, so that the wait for its next checkpoint passes while the others are loaded.
            for (product, program) in programs.iter().rev() {
                contenders.push(Contender::start(*product, program, &folder, &dataset, &report)?);
            }
            let mut table = Table::default();
            for contender in &contenders {
                report.tell(&format!("waiting for {}", contender.server.product))?;
                contender.settle(&dataset, &mut table)?;
            }
            failures.extend(self.query(&dataset, &mut contenders, &mut table, &report)?);
            writeln!(out, "\n{dataset} Queries are in ms, with server CPU in parentheses.\n")?;
            table.print(out)?;
            contenders.iter_mut().try_for_each(|contender| contender.server.stop())?;
        }
        ensure!(failures.is_empty(), "some rows have no figures:\n{}", failures.join("\n"));
        Ok(())
    }

    fn validate(&self) -> anyhow::Result<()> {
        ensure!(60 % self.churn_interval_s == 0, "--churn-interval-s must be a divisor of 60");
        let rows = self.scenarios.iter().flat_map(|scenario| rows::of(*scenario));
        let ids: Vec<&str> = rows.map(|row| row.id).collect();
        for prefix in self.rows.iter().flatten() {
            let is_known = ids.iter().any(|id| id.starts_with(prefix));
            ensure!(is_known, "--rows: no id begins with {prefix}; there are {}", ids.join(", "));
        }
        Ok(())
    }

    /// The data set that `folder` was loaded with, or else a new one.
    fn dataset(&self, scenario: Scenario, folder: &Path) -> anyhow::Result<Dataset> {
        let path = folder.join("dataset.json");
        if path.exists() {
            return serde_json::from_slice(&fs::read(&path)?)
                .with_context(|| format!("read {}", path.display()));
        }
        let mut dataset = Dataset::new(scenario, now_ms(), self.end_minute);
        dataset.fleet.hosts = self.targets.unwrap_or(dataset.fleet.hosts);
        if scenario == Scenario::Churn {
            dataset.interval_s = self.churn_interval_s;
        }
        fs::create_dir_all(folder)?;
        fs::write(path, serde_json::to_vec(&dataset)?)?;
        Ok(dataset)
    }

    /// Measures the selected rows. Returns the errors of those that have no figures.
    fn query(
        &self,
        dataset: &Dataset,
        contenders: &mut [Contender],
        table: &mut Table,
        report: &Report,
    ) -> anyhow::Result<Vec<String>> {
        let is_selected = |row: &Row| {
            self.rows.as_ref().is_none_or(|ids| ids.iter().any(|id| row.id.starts_with(id)))
        };
        let mut failures = Vec::new();
        for row in rows::of(dataset.scenario).into_iter().filter(is_selected) {
            report.tell(&format!("measuring {}", row.id))?;
            if let Err(error) = timing::measure(&row, dataset, contenders, self, table) {
                failures.push(format!("{} {}: {error:#}", dataset.scenario.name(), row.id));
            }
        }
        for Contender { server, earlier_peak_bytes, .. } in contenders {
            let peak = process::peak_memory_bytes(server.pid()?)?.max(*earlier_peak_bytes);
            let name = "peak memory including queries, MB";
            table.add(name, Better::Less, server.product, Some(peak as f64 / 1e6));
        }
        Ok(failures)
    }
}
