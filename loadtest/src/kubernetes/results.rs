//! Compares the results of queries with those of a Prometheus that has the same samples.

use std::io::Write;

use anyhow::{Context, anyhow};
use promql_oracle::fuzz::comparison::same_values;
use promql_oracle::{QueryResult, QueryValue};

use crate::answer;
use crate::runner::contender::Contender;
use crate::runner::query::{Query, QuerySet};

/// Prints each query whose result differs, and returns their number. A query that fails on either server differs.
pub(super) fn compare(
    sets: &[QuerySet],
    varve: &Contender,
    prometheus: &Contender,
    out: &mut impl Write,
) -> anyhow::Result<usize> {
    let (mut count, mut differences) = (0, 0);
    writeln!(out)?;
    for set in sets {
        for query in &set.queries {
            count += 1;
            if let Err(error) = compare_one(query, varve, prometheus) {
                differences += 1;
                writeln!(
                    out,
                    "- {}, {}: {:.600}",
                    set.name,
                    query.describe(),
                    format!("{error:#}")
                )?;
            }
        }
    }
    writeln!(out, "{} of {count} queries return Prometheus' result.", count - differences)?;
    Ok(differences)
}

fn compare_one(query: &Query, varve: &Contender, prometheus: &Contender) -> anyhow::Result<()> {
    let ask = |server: &Contender| server.ask(query).context(server.product);
    compare_bodies(&ask(varve)?, &ask(prometheus)?)
}

pub(super) fn compare_bodies(varve: &str, prometheus: &str) -> anyhow::Result<()> {
    same_values(&Ok(read(varve)?), &Ok(read(prometheus)?)).map_err(anyhow::Error::msg)
}

/// With its series sorted, since most queries leave their order open.
fn read(body: &str) -> anyhow::Result<QueryResult> {
    let mut result = answer::read(body).map_err(|error| anyhow!("{error:.300}"))?;
    match &mut result.value {
        QueryValue::Vector(samples) => samples.sort_by(|a, b| a.0.cmp(&b.0)),
        QueryValue::Matrix(series) => series.sort_by(|a, b| a.labels.cmp(&b.labels)),
        QueryValue::Scalar(_) | QueryValue::String(_) => {}
    }
    Ok(result)
}
