//! How long a delete takes to hide its samples, and what ten open deletes cost the queries of a week.
//!
//! One node is measured with and without deletes in turns, so that other activity on the machine affects both alike.

use std::io::Write;
use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use testkit::clock::{Stopwatch, now_ms};
use testkit::query::{QueryClient, seconds};

use super::contender::Contender;
use super::dataset::{Dataset, Scenario};
use super::rows::{self, Row};
use super::timing;
use crate::fleet::Fleet;
use crate::report::{Report, median};
use crate::server::Product;
use crate::shipped;
use crate::year::load::HOUR_MS;

/// How many hours before the end of the samples each delete ends. The first three are on the ingesters.
const AGES_HOURS: [i64; 10] = [0, 4, 15, 55, 70, 85, 100, 120, 140, 160];
const LENGTH_MS: i64 = HOUR_MS / 2;

/// What each delete selects of its target: one series of the queried metric, or all series.
const SELECTORS: [&str; 2] = [r#"cpu="0",mode="idle""#, r#"job="node""#];

const DAY_ROWS: [&str; 4] = ["rate-1h", "rate-24h", "increase-1d", "quantile-6h"];
const WEEK_ROWS: [&str; 4] = ["hourly-aligned", "grafana-aligned", "increase-7d", "list-values"];

const ROUND_CPU_S_MIN: f64 = 0.1;

/// Which program to measure, and how.
#[derive(Debug, clap::Args)]
pub struct DeletesArgs {
    /// The varve binary.
    #[arg(long)]
    varve: String,
    /// Accept a varve binary that is not the shipped build, for profiling.
    #[arg(long)]
    any_build: bool,
    /// How often each query is measured in each condition. The table has the median.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Number of targets, each with 100 series.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(10..=500))]
    targets: u32,
}

impl DeletesArgs {
    /// Measures, and prints a table.
    ///
    /// # Errors
    /// The node fails, or an acknowledged delete is not in effect. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        if !self.any_build {
            shipped::program(&self.varve).map_err(|reason| anyhow!("--varve: {reason}"))?;
        }
        let (folder, mut report) =
            (tempfile::Builder::new().prefix("varve-deletes-").tempdir()?, Report::default());
        let mut dataset = Dataset::new(Scenario::Week, now_ms(), 187);
        dataset.fleet.hosts = self.targets;
        let node = Contender::start(
            Product::Varve,
            Path::new(&self.varve),
            folder.path(),
            &dataset,
            &report,
        )?;
        node.await_archived(&dataset)?;
        node.await_idle()?;
        report.tell("measuring")?;
        let (rows, mut hidden_ms) = (selected_rows(), Vec::new());
        let mut times_ms = vec![<[Vec<f64>; 3]>::default(); rows.len()];
        for condition in (0..self.rounds).flat_map(|_| 0..=SELECTORS.len()) {
            let receipts = match SELECTORS.get(condition) {
                Some(selector) => hide(&node.server.url, &dataset, selector, &mut hidden_ms)?,
                None => Vec::new(),
            };
            for (row, times_ms) in rows.iter().zip(&mut times_ms) {
                let round =
                    timing::repeat(&node.server, &row.requests(&dataset), 5, ROUND_CPU_S_MIN)?;
                times_ms[condition].push(round.median_ms);
            }
            for receipt in receipts {
                ureq::delete(receipt).call().context("undo a delete")?;
            }
        }
        let slowest_ms = hidden_ms.iter().copied().fold(0.0, f64::max);
        report.add(
            "until hidden: median; maximum",
            "≤ 1 s",
            format!("{:.0} ms; {slowest_ms:.0} ms", median(&hidden_ms)),
        );
        for (row, [series, targets, none]) in rows.iter().zip(&times_ms) {
            let [series, targets] = [series, targets].map(|times_ms| {
                let ratios: Vec<f64> =
                    times_ms.iter().zip(none).map(|(with, without)| with / without).collect();
                (median(&ratios) - 1.0) * 100.0
            });
            report.add(
                &row.name(),
                "≤ +5 %",
                format!("{:.2} ms; {series:+.1} %; {targets:+.1} %", median(none)),
            );
        }
        writeln!(
            out,
            "{dataset} Queries: without deletes; with 10 of one series each; with 10 of one target each.\n"
        )?;
        report.print(out)
    }
}

fn selected_rows() -> Vec<Row> {
    let day = rows::of(Scenario::Day).into_iter().filter(|row| DAY_ROWS.contains(&row.id));
    day.chain(rows::of(Scenario::Week).into_iter().filter(|row| WEEK_ROWS.contains(&row.id)))
        .collect()
}

/// Opens the deletes, and returns the URLs of their receipts. Adds the time from each request until a query has confirmed it.
fn hide(
    url: &str,
    dataset: &Dataset,
    selector: &str,
    times_ms: &mut Vec<f64>,
) -> anyhow::Result<Vec<String>> {
    let (client, mut receipts) = (QueryClient::new(url), Vec::new());
    for (host, hours) in (0..).zip(AGES_HOURS) {
        let selector = format!("{{instance=\"{}\",{selector}}}", Fleet::instance(host));
        let end_ms = dataset.end_ms - hours * HOUR_MS;
        ensure!(!client.vector(&selector, end_ms)?.is_empty(), "{selector} has no samples");
        let form = [
            ("match[]", selector.clone()),
            ("start", seconds(end_ms - LENGTH_MS)),
            ("end", seconds(end_ms)),
        ];
        let watch = Stopwatch::start();
        let response =
            ureq::post(format!("{url}/api/v1/admin/tsdb/delete_series")).send_form(form)?;
        ensure!(client.vector(&selector, end_ms)?.is_empty(), "{selector} is still visible");
        times_ms.push(watch.seconds() * 1e3);
        let location = response.headers().get("location").context("the delete has no receipt")?;
        receipts.push(format!("{url}{}", location.to_str()?));
    }
    Ok(receipts)
}
