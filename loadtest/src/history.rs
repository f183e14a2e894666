//! A dashboard of `node_exporter` over a week, a month and a year: Varve from a bucket, `VictoriaMetrics` from its disk.
//!
//! ```text
//!  metrics.txt ─► dataset ─► runner ─► bucket: retention is applied, and checked in its listing ─┐
//!  dashboard ─► queries ─► rows ─────────────────────────────────────────────────────────────────┴─► measurement
//! ```
//!
//! Loaded data does not age: queries end with the samples, and Varve measures retention from its newest samples.

mod bucket;
mod dataset;
mod latency;
mod listing;
mod measurement;
mod queries;
mod rows;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::value_parser;
use testkit::clock::now_ms;

use crate::kubernetes::manifests::Dashboard;
use crate::report::Report;
use crate::runner::contender::{Contender, Entrant};
use crate::runner::{self, Programs};
use crate::server::Product;
use bucket::Bucket;
use dataset::{Dataset, Scenario};
use measurement::Measurement;
use queries::DashboardQueries;
use rows::{Row, Subject};

/// `VictoriaMetrics` measures retention by the clock, and on few cores it queues some of eight queries.
const PEER_FLAGS: [&str; 3] =
    ["-retentionPeriod=10y", "-search.disableCache", "-search.maxQueueDuration=2m"];

/// Arguments of `history`.
#[derive(Debug, clap::Args)]
pub struct HistoryArgs {
    /// A Grafana dashboard of node_exporter in the classic JSON format, such as Node Exporter Full.
    #[arg(long, value_name = "FILE")]
    dashboard: PathBuf,
    #[command(flatten)]
    programs: Programs,
    /// The SeaweedFS binary, for the bucket.
    #[arg(long, value_name = "PROGRAM", default_value = "weed")]
    weed: PathBuf,
    /// Data sets to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "month,year,churn,wide")]
    scenarios: Vec<Scenario>,
    /// Only the rows whose ids begin with one of these, such as one-30d, another, all, variables or cold.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<String>,
    /// How often each row is measured on each server. The table has the median.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Keep the servers' data in this directory, and reuse what is already loaded there.
    #[arg(long, value_name = "DIR", default_value = "target/bench-history")]
    keep: PathBuf,
    /// Number of active hosts, instead of the data set's.
    #[arg(long, value_parser = value_parser!(u32).range(1..=5_000))]
    hosts: Option<u32>,
    /// Days of samples, instead of the data set's.
    #[arg(long, value_parser = value_parser!(u32).range(4..=1_000))]
    days: Option<u32>,
}

/// The results of a scenario that the final summary needs.
#[derive(Debug)]
struct Outcome {
    scenario: Scenario,
    /// Varve's time for [`Row::HOST_MONTH`], if that row is complete.
    host_month_ms: Option<f64>,
    failures: Vec<String>,
}

impl HistoryArgs {
    /// Measures, and prints a table for each data set.
    ///
    /// # Errors
    /// A server does not start or rejects samples, retention is not applied, or a row is incomplete. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let mut programs = self.programs.checked()?;
        programs.reverse();
        let dashboard = Dashboard::read(&self.dashboard)
            .with_context(|| format!("read {}", self.dashboard.display()))?;
        let rows = self.scenarios.iter().flat_map(|scenario| rows::of(*scenario));
        let ids: Vec<String> = rows.map(Row::id).collect();
        for prefix in &self.rows {
            let is_known = ids.iter().any(|id| id.starts_with(prefix));
            ensure!(is_known, "--rows: no id begins with {prefix}; there are {}", ids.join(", "));
        }
        runner::print_versions(&programs, out)?;
        let mut outcomes = Vec::new();
        for scenario in &self.scenarios {
            if rows::of(*scenario).into_iter().any(|row| self.selects(row)) {
                outcomes.push(self.measure(*scenario, &programs, &dashboard, out)?);
            }
        }
        let time_ms =
            |scenario: Scenario| outcomes.iter().find(|it| it.scenario == scenario)?.host_month_ms;
        if let Some((many, few)) = time_ms(Scenario::Churn).zip(time_ms(Scenario::Month)) {
            let ratio = many / few;
            writeln!(out, "\nVarve's one-30d, churn ÷ month: {ratio:.2} (target ≤ 1.50)")?;
        }
        let failures: Vec<_> = outcomes.into_iter().flat_map(|it| it.failures).collect();
        ensure!(failures.is_empty(), "some rows are incomplete:\n{}", failures.join("\n"));
        Ok(())
    }

    fn measure(
        &self,
        scenario: Scenario,
        programs: &[(Product, PathBuf)],
        dashboard: &Dashboard,
        out: &mut impl Write,
    ) -> anyhow::Result<Outcome> {
        let report = Report::default();
        let mut dataset = Dataset::new(scenario, now_ms());
        dataset.hosts = self.hosts.unwrap_or(dataset.hosts);
        dataset.days = self.days.unwrap_or(dataset.days);
        let folder = std::path::absolute(self.keep.join(dataset.name()))?;
        let dataset = runner::kept_or(&folder, dataset)?;
        report.tell(&format!("data and logs are in {}", folder.display()))?;
        let mut buckets = Vec::new();
        for (product, program) in programs.iter().filter(|(product, _)| !product.is_peer()) {
            buckets.push(Bucket::start(*product, program, &self.weed, &folder)?);
        }
        let mut contenders = load(programs, &buckets, &dataset, &folder, &report)
            .with_context(|| format!("load {}; to start again, delete it", folder.display()))?;
        let list = |selector: &str, label: &str| {
            contenders[0].current_values(selector, label, dataset.end_ms)
        };
        let queries = DashboardQueries::new(dashboard, dataset, list)?;
        let mut measurement = Measurement::new(&mut contenders, &buckets, self.rounds);
        let mut failures = Vec::new();
        let mut host_month_ms = None;
        for row in rows::of(scenario).into_iter().filter(|row| self.selects(*row)) {
            report.tell(&format!("measuring {}", row.id()))?;
            if let Err(error) = measurement.add_row(row, &queries) {
                failures.push(format!("{} {}: {error:#}", dataset.name(), row.id()));
            } else if row.id() == Row::HOST_MONTH.id() {
                host_month_ms = measurement.varve_ms(row);
            }
        }
        writeln!(out, "\n{dataset}\n")?;
        measurement.print(out)?;
        contenders.into_iter().try_for_each(Contender::stop)?;
        Ok(Outcome { scenario, host_month_ms, failures })
    }

    fn selects(&self, row: Row) -> bool {
        if row.subject == Subject::Another && self.hosts == Some(1) {
            return false;
        }
        self.rows.is_empty() || self.rows.iter().any(|prefix| row.id().starts_with(prefix))
    }
}

/// Returns newly started servers, so that neither the load's peak memory nor cached tables with expired files are measured.
fn load(
    programs: &[(Product, PathBuf)],
    buckets: &[Bucket],
    dataset: &Dataset,
    folder: &Path,
    report: &Report,
) -> anyhow::Result<Vec<Contender>> {
    let flags: Vec<_> =
        programs.iter().map(|(product, _)| flags(Bucket::of(buckets, *product), dataset)).collect();
    let entrants = programs.iter().zip(&flags).map(|((product, program), flags)| Entrant {
        product: *product,
        program,
        nodes: 1,
        flags,
    });
    let mut contenders = runner::load(entrants, folder, dataset, report)?;
    for contender in &mut contenders {
        if let Some(bucket) = Bucket::of(buckets, contender.product) {
            bucket.apply_retention(contender, report)?;
        }
        contender.restart_cold()?;
    }
    for bucket in buckets {
        bucket.proxy.begin_delaying();
    }
    Ok(contenders)
}

/// Only the peer has no bucket.
fn flags<'a>(bucket: Option<&'a Bucket>, dataset: &Dataset) -> Vec<&'a str> {
    let Some(bucket) = bucket else { return PEER_FLAGS.to_vec() };
    let mut flags = bucket.node_flags();
    flags.extend(["--query.cache-bytes-max=0", "--web.enable-admin-api"]);
    if dataset.scenario == Scenario::Smoke {
        flags.extend(["--ingester.partitions=1", "--ingester.checkpoint-interval-ms=2000"]);
    }
    flags
}
