//! `varve check metrics`, with the flags and exit codes of `promtool check metrics`.

use std::cmp::Reverse;
use std::io::{self, Read};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};

use super::LINT_EXIT_CODE;
use crate::commands::output::{ExitWith, print, report};

/// The largest input that is checked.
const INPUT_BYTES_MAX: u64 = 1 << 30;

/// What is reported about the metrics on standard input.
#[derive(Debug, Args)]
pub(crate) struct MetricsCheck {
    /// Also print the cardinality of each metric.
    #[arg(long)]
    extended: bool,
    /// Lint checks to apply: all or none.
    #[arg(long, default_value = "all", value_name = "NAME")]
    lint: MetricsLint,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum MetricsLint {
    All,
    None,
}

impl MetricsCheck {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let lints = self.lint == MetricsLint::All;
        ensure!(lints || self.extended, "nothing to check: add --extended, or remove --lint=none");
        let (mut input, mut page) = (io::stdin().lock().take(INPUT_BYTES_MAX + 1), Vec::new());
        input.read_to_end(&mut page).context("cannot read standard input")?;
        ensure!(input.limit() > 0, "the input exceeds the limit of {INPUT_BYTES_MAX} bytes");
        if page.is_empty() {
            report("WARNING: nothing to check: standard input is empty");
        }
        let has_mark =
            matches!(page[..], [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
        ensure!(!has_mark, "the input starts with a byte order mark; write UTF-8 without one");
        let report = gateway::lint_page(&page).map_err(anyhow::Error::msg)?;
        let problems = if lints { report.problems } else { Vec::new() };
        for problem in &problems {
            print(&format!("{} {}", problem.metric, problem.text))?;
        }
        if self.extended {
            print_cardinality(report.cardinality)?;
        }
        if problems.is_empty() { Ok(()) } else { Err(ExitWith(LINT_EXIT_CODE).into()) }
    }
}

fn print_cardinality(mut metrics: Vec<(String, usize)>) -> anyhow::Result<()> {
    metrics.sort_by_key(|(_, series)| Reverse(*series));
    let total: usize = metrics.iter().map(|(_, series)| series).sum();
    // A format width above 65,535 panics.
    let width = metrics.iter().map(|(name, _)| name.len()).max().unwrap_or(0).clamp(6, 200);
    print(&format!("{:width$}    Cardinality    Percentage", "Metric"))?;
    for (name, series) in metrics {
        let percent = 100.0 * series as f64 / total as f64;
        print(&format!("{name:width$}    {series:<11}    {percent:.2}%"))?;
    }
    print(&format!("{:width$}    {total:<11}    100%", "Total"))
}
