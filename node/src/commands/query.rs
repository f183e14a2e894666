//! `varve query`: PromQL and SQL from the terminal. The result goes to standard output, and warnings go to standard error.

mod api;
mod compare;
mod result;
mod show;
mod sql;
mod times;

use clap::{Args, Subcommand};
use model::TimestampMs;
use tokio::runtime::Runtime;

use self::api::{QueryApi, RequestFlags};
use self::show::ResultFormat;
use self::times::{RangeFlags, Times};
use crate::commands::arguments::parse_time;
use crate::commands::output::{print, report};
use crate::commands::promql::from_standard_input;
use crate::commands::server::runtime;

/// A query, or a subcommand.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct QueryArgs {
    #[command(subcommand)]
    command: Option<QueryCommand>,
    /// PromQL expression, or `-` for standard input. Put `--` before one that starts with `-` or is the name of a subcommand.
    #[arg(value_name = "EXPR", required = true)]
    expression: Option<String>,
    /// Time of an instant query: a date, a time such as 2026-01-02T13:37:00Z, or Unix seconds. Defaults to now.
    #[arg(long = "time", value_name = "TIME", value_parser = parse_time, conflicts_with_all = ["start", "since", "end", "step"])]
    at: Option<TimestampMs>,
    #[command(flatten)]
    range: RangeFlags,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table", value_name = "FORMAT")]
    output: ResultFormat,
    #[command(flatten)]
    request: RequestFlags,
}

#[derive(Debug, Subcommand)]
enum QueryCommand {
    /// Run the queries of Grafana dashboards against Varve and another system, and list the differences.
    ///
    /// By default, compares the hour that ended five minutes ago. Exits with 0 if all results are equal, 3 if a query differs or
    /// fails, and 1 if nothing could be compared.
    Compare(Box<compare::Compare>),
    /// Run an SQL query.
    ///
    /// A table shows up to 10,000 rows. The other formats are streamed, and have all rows. Exits with 1 if the query fails, also
    /// after some rows were printed.
    Sql(Box<sql::SqlArgs>),
}

impl QueryArgs {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let runtime = runtime()?;
        let now_ms = chassis::Context::system().clock.now_ms();
        match &self.command {
            Some(QueryCommand::Compare(compare)) => compare.run(&runtime, now_ms),
            Some(QueryCommand::Sql(sql)) => sql.run(&runtime),
            None => self.query(&runtime, now_ms),
        }
    }

    fn query(&self, runtime: &Runtime, now_ms: TimestampMs) -> anyhow::Result<()> {
        let expression = match self.expression.as_deref().unwrap_or_default() {
            "-" => from_standard_input()?,
            text => text.to_owned(),
        };
        let times = if self.range.is_set() {
            Times::Range(self.range.steps(now_ms)?)
        } else {
            Times::Instant(self.at)
        };
        let varve = QueryApi::varve(&self.request, runtime.handle())?;
        let response = runtime.block_on(varve.query(&expression, times))?;
        for annotation in &response.annotations {
            report(annotation);
        }
        match self.output {
            ResultFormat::Json => print(response.body.trim_end()),
            ResultFormat::Csv => show::print_csv(&response.data.into_series()),
            ResultFormat::Table => show::print_table(&response.data.into_series()),
        }
    }
}

/// Parses `NAME=VALUE`.
fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    pair.map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or("expected NAME=VALUE")
}
