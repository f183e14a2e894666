//! Queries over hours, days and a week: Varve beside an earlier version and `VictoriaMetrics`, with a target for each ratio.
//!
//! The [`runner`] loads each scenario's data set, and times its rows in rounds.

mod dataset;
mod rows;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::ensure;
use clap::Parser;
use testkit::clock::now_ms;
use testkit::varve::COMPACTED_SAMPLES;

use crate::blast::join;
use crate::counters::Counters;
use crate::report::Report;
use crate::runner::contender::{Contender, Entrant};
use crate::runner::rounds::Rounds;
use crate::runner::table::Table;
use crate::runner::{self, Programs};
use crate::server::Product;
use dataset::{Dataset, Scenario};
use rows::{Condition, Row};

/// The connections that a browser opens to one host with HTTP/1.1.
const CONNECTIONS: usize = 6;
/// The minimum for a round during writes, so that it spans a scrape of every target.
const INGESTING_ROUND_S: f64 = 5.0;

/// Arguments of `ranges`.
#[derive(Debug, clap::Args)]
pub struct RangesArgs {
    #[command(flatten)]
    programs: Programs,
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
    #[arg(long, value_enum, value_delimiter = ',', default_value = "day,churn")]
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
    /// Minute of the UTC day at which the samples end. At the default, 11:55, the most samples are not yet in blocks.
    #[arg(long, default_value_t = runner::END_MINUTE, value_parser = clap::value_parser!(u32).range(..1440))]
    end_minute: u32,
    /// Number of active targets, instead of 20, or 100 in `churn` and `recent`.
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
        let mut programs = self.programs.checked()?;
        programs.retain(|(product, _)| self.only.is_empty() || self.only.contains(product));
        ensure!(!programs.is_empty(), "--only names no server whose program was given");
        self.options.run(&programs, &std::env::temp_dir(), out)
    }
}

/// Runs the default scenarios, in a temporary directory below `base`.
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
        runner::print_versions(programs, out)?;
        let report = Report::default();
        let mut failures = Vec::new();
        for scenario in &self.scenarios {
            let temporary = tempfile::Builder::new().prefix("varve-ranges-").tempdir_in(base)?;
            // The rows of `recent` need a new load, and add samples to it.
            let keep = self.keep.as_deref().filter(|_| *scenario != Scenario::Recent);
            let folder = keep.unwrap_or(temporary.path()).join(scenario.name());
            let dataset = runner::kept_or(&folder, self.dataset(*scenario))?;
            report.tell(&format!("scenario {}", scenario.name()))?;
            let entrants = programs.iter().rev().map(|(product, program)| Entrant {
                product: *product,
                program,
                nodes: 1,
                flags: &[],
            });
            let mut contenders = runner::load(entrants, &folder, &dataset, &report)?;
            let mut table = Table::default();
            // The other scenarios are too short, or not written as a Prometheus would.
            let target = |ratio: f64| (*scenario == Scenario::Day).then_some(ratio);
            for contender in &contenders {
                contender.add_cpu(dataset.samples(), target(0.25), &mut table);
                contender.add_load_memory(target(0.6), &mut table);
                contender.add_disk(target(1.0), &mut table)?;
            }
            failures.extend(self.query(&dataset, &mut contenders, &mut table, &report)?);
            writeln!(out, "\n{dataset} Queries are in ms, with server CPU in parentheses.\n")?;
            table.print(out)?;
            contenders.into_iter().try_for_each(Contender::stop)?;
        }
        ensure!(failures.is_empty(), "some rows have no valid figures:\n{}", failures.join("\n"));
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

    fn dataset(&self, scenario: Scenario) -> Dataset {
        let mut dataset = Dataset::new(scenario, now_ms(), self.end_minute);
        dataset.fleet.hosts = self.targets.unwrap_or(dataset.fleet.hosts);
        if scenario == Scenario::Churn {
            dataset.interval_s = self.churn_interval_s;
        }
        dataset
    }

    /// Measures the selected rows. Returns the errors of those that have no valid figures.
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
            if let Err(error) = self.measure(&row, dataset, contenders, table) {
                failures.push(format!("{} {}: {error:#}", dataset.scenario.name(), row.id));
            }
            if dataset.scenario == Scenario::Recent
                && let Err(error) = check_uncompacted(dataset, contenders)
            {
                failures.push(format!("recent {}: {error:#}", row.id));
                break;
            }
        }
        for contender in contenders {
            contender.add_memory(None, table)?;
        }
        Ok(failures)
    }

    fn measure(
        &self,
        row: &Row,
        dataset: &Dataset,
        contenders: &mut [Contender],
        table: &mut Table,
    ) -> anyhow::Result<()> {
        let set = row.query_set(dataset);
        let mut rounds = Rounds {
            count: self.rounds,
            repetitions: self.repetitions,
            duration_s: 0.0,
            connections: CONNECTIONS,
            is_cold: row.condition == Condition::Cold,
        };
        match row.condition {
            Condition::First => rounds.measure_first(&set, contenders, table),
            Condition::Warm | Condition::Cold => rounds.measure(&set, contenders, table),
            Condition::Ingesting => {
                rounds.duration_s = INGESTING_ROUND_S;
                let urls: Vec<_> =
                    contenders.iter().flat_map(|it| it.deployment.write_urls()).collect();
                let is_done = AtomicBool::new(false);
                thread::scope(|scope| {
                    let sender = scope.spawn(|| dataset.keep_sending(&urls, &is_done));
                    let measured = rounds.measure(&set, contenders, table);
                    is_done.store(true, Ordering::Relaxed);
                    join(sender).and(measured)
                })
            }
        }
    }
}

/// Fails if a Varve has compacted samples of the last window since its start.
fn check_uncompacted(dataset: &Dataset, contenders: &[Contender]) -> anyhow::Result<()> {
    for contender in contenders {
        let counters = Counters::read(&contender.deployment.storage_urls())?;
        let compacted = counters.sum(COMPACTED_SAMPLES);
        ensure!(
            compacted <= dataset.compactable_samples(),
            "{} has compacted the last window: {compacted} samples are in blocks",
            contender.product
        );
    }
    Ok(())
}
