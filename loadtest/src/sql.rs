//! SQL beside PromQL and DuckDB, and the cost of usage recording and drop rules.
//!
//! Each row starts new nodes, and counts only if its results are correct.

mod archived;
mod live;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};
use serde_json::Value;
use testkit::clock::Stopwatch;
use testkit::query::{QueryClient, unpack};

use crate::report::Report;
use crate::server::{Product, ServerProcess};
use crate::shipped;

const SQL_PATH: &str = "/api/v1/sql";

/// Which program to measure, and how.
#[derive(Debug, clap::Args)]
pub struct SqlBenchArgs {
    /// The varve binary.
    #[arg(long)]
    varve: String,
    /// Accept a varve binary that is not the shipped build, for profiling.
    #[arg(long)]
    any_build: bool,
    /// A Python with the packages duckdb and pyarrow, for the rows `group` and `export`.
    #[arg(long, default_value = "python3")]
    python: PathBuf,
    /// Rows to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "short,group,export,writes,usage,report,drop"
    )]
    rows: Vec<Row>,
    /// Formats of the row `export`.
    #[arg(long, value_delimiter = ',', default_value = "arrow,parquet", value_parser = ["arrow", "parquet", "csv"])]
    formats: Vec<String>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Row {
    /// `SELECT 1`, and `promql()` compared with the query API.
    Short,
    /// Grouping 10 million archived samples, compared with DuckDB.
    Group,
    /// Memory of an export of 100 million samples.
    Export,
    /// Write latency during a cross join.
    Writes,
    /// A short query with and without usage recording.
    Usage,
    /// A usage report over a million series.
    Report,
    /// CPU of a dropped sample and a stored one.
    Drop,
}

/// The measurement of one row.
struct Bench<'a> {
    args: &'a SqlBenchArgs,
    directory: &'a Path,
    report: &'a mut Report,
}

impl SqlBenchArgs {
    /// Measures, and prints a table.
    ///
    /// # Errors
    /// A program fails, or a result is wrong. A missed target is no error.
    pub fn run(&self, out: &mut impl Write) -> anyhow::Result<()> {
        if !self.any_build {
            shipped::program(&self.varve).map_err(|reason| anyhow!("--varve: {reason}"))?;
        }
        let (mut report, mut failures) = (Report::default(), Vec::new());
        for row in &self.rows {
            report.tell(&format!("measuring {row:?}"))?;
            let directory = tempfile::Builder::new().prefix("varve-sql-").tempdir()?;
            let mut bench = Bench { args: self, directory: directory.path(), report: &mut report };
            let measured = match row {
                Row::Short => bench.short(),
                Row::Group => bench.group(),
                Row::Export => bench.export(),
                Row::Writes => bench.writes(),
                Row::Usage => bench.usage(),
                Row::Report => bench.usage_report(),
                Row::Drop => bench.dropped(),
            };
            failures.extend(measured.err().map(|error| format!("{row:?}: {error:#}")));
        }
        report.print(out)?;
        ensure!(failures.is_empty(), "some rows have no figures:\n{}", failures.join("\n"));
        Ok(())
    }
}

impl Bench<'_> {
    fn node(&self, name: &str, flags: &[&str]) -> anyhow::Result<ServerProcess> {
        let (program, directory) = (PathBuf::from(&self.args.varve), self.directory.join(name));
        let mut node =
            ServerProcess::new(Product::Varve, program, directory)?.with_arguments(flags);
        node.start()?;
        Ok(node)
    }
}

/// The milliseconds until the last byte of a successful response, and its data.
fn timed(
    client: &QueryClient,
    path: &str,
    params: &[(&str, &str)],
) -> anyhow::Result<(f64, Value)> {
    let watch = Stopwatch::start();
    let (status, body) = client.get(path, params)?;
    let took_ms = watch.seconds() * 1e3;
    Ok((took_ms, unpack(status, &body, params)?))
}
