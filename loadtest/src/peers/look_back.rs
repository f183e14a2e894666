//! Queries of the last week and of the last year, at servers that all have that year.

use std::path::{Path, PathBuf};

use serde::Serialize;
use testkit::clock::now_ms;
use testkit::query::QueryClient;

use super::progress;
use crate::history::{History, LookBack};
use crate::server::Product;
use crate::year::YearLoad;

/// Of a hundred series each.
const HOSTS: u32 = 10;
const DAYS: u32 = 365;

const QUERIES: [(&str, LookBack); 2] = [
    ("sum(increase(x[1h])), 1,000 series, a week at 1 h", LookBack { days: 7, step_hours: 1 }),
    ("sum(increase(x[1d])), 1,000 series, a year at 1 d", LookBack { days: 365, step_hours: 24 }),
];

/// How long one server took for one query.
#[derive(Debug, Serialize)]
pub struct LookBackFigure {
    /// Whose server.
    pub product: Product,
    /// The query's name in the table.
    pub name: &'static str,
    /// Milliseconds.
    pub took_ms: f64,
}

/// Has all servers take the year, and asks them in turn: once to warm up, and then in each round. `writer` is the program
/// that writes archives.
///
/// # Errors
/// A server refuses the samples, or does not have all steps.
pub fn run(
    products: &[(Product, PathBuf)],
    writer: &Path,
    folder: &Path,
    rounds: u32,
) -> anyhow::Result<Vec<LookBackFigure>> {
    progress("a year is written into an archive")?;
    let history = History::write(YearLoad::of_days(now_ms(), HOSTS, DAYS), writer, folder)?;
    let start = |(product, binary): &(Product, PathBuf)| {
        progress(&format!("{product} ingests a year"))?;
        history.start(*product, binary)
    };
    let servers = products.iter().map(start).collect::<anyhow::Result<Vec<_>>>()?;
    let mut figures = Vec::new();
    for (name, back) in QUERIES {
        for (round, server) in
            (0..=rounds).flat_map(|round| servers.iter().map(move |it| (round, it)))
        {
            server.thaw()?;
            let took_ms = history.ask(&QueryClient::new(&server.url), back)?;
            server.freeze()?;
            let figure = LookBackFigure { product: server.product, name, took_ms };
            figures.extend((round > 0).then_some(figure));
        }
    }
    Ok(figures)
}
