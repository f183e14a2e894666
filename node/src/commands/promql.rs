//! `varve promql …`: what can be done with a query without a server.

use std::io::Read;

use anyhow::Context;
use clap::{Args, Subcommand};
use promql::parse::{ParseOptions, parse};
use promql::pretty::Pretty;

use crate::commands::output::print;

/// The longest query that is read from standard input; a server takes less.
const QUERY_BYTES_MAX: u64 = 16 << 20;

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Promql {
    /// Pretty-print a query, as `/api/v1/format_query` does.
    ///
    /// All PromQL features are accepted, including experimental ones.
    Format(Format),
}

#[derive(Debug, Args)]
pub(crate) struct Format {
    /// The query, or `-` for standard input.
    #[arg(allow_hyphen_values = true)]
    query: String,
}

impl Promql {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Format(format) => print(&format.text()?),
        }
    }
}

impl Format {
    fn text(self) -> anyhow::Result<String> {
        let text = if self.query == "-" { from_standard_input()? } else { self.query };
        let expr = parse(&text, &ParseOptions::all())?;
        Ok(Pretty::new(&expr).to_string())
    }
}

/// A query from standard input.
pub(crate) fn from_standard_input() -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    let input = std::io::stdin().lock();
    input
        .take(QUERY_BYTES_MAX)
        .read_to_end(&mut bytes)
        .and_then(|_| config::decode_text(&bytes))
        .context("cannot read standard input as text")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn formatted(query: &str) -> Result<String, String> {
        let format = Format { query: query.to_owned() };
        format.text().map_err(|error| error.to_string())
    }

    #[test]
    fn a_query_is_printed_as_the_server_prints_it() {
        assert_eq!(
            formatted("sum(rate(x[5m]))by(job)").as_deref(),
            Ok("sum by (job) (rate(x[5m]))")
        );
        assert_eq!(formatted("-x").as_deref(), Ok("-x"));
    }

    #[test]
    fn what_is_no_query_is_refused_at_its_place() {
        let error = formatted("sum(").expect_err("the query ends early");
        assert!(error.starts_with("1:5: parse error: "), "{error}");
    }
}
