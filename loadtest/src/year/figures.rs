//! How long queries of the tiers take, over a metric with many series.
//!
//! They are asked at a querier of its own, without a result cache: the first time it has read nothing yet, and then it has
//! in its cache what it reads.

use std::io::Write;
use std::time::Duration;

use anyhow::ensure;
use testkit::clock::{Stopwatch, pause};
use testkit::query::{NO_CACHE, QueryClient, seconds};

use super::load::MEASURED;
use crate::archive::object_store::ObjectStore;
use crate::history::LookBack;

const REPETITIONS: usize = 9;

/// A query that is measured.
struct Figure {
    name: &'static str,
    /// Over the hosts whose numbers begin so.
    hosts: &'static str,
    window: &'static str,
    /// Days and hours between its steps; none for a single one.
    range: Option<(i64, i64)>,
    /// What it should take at most, on two cores.
    most_ms: f64,
}

const FIGURES: [Figure; 3] = [
    Figure {
        name: "increase(x[30d]), now, of the first 10 hosts",
        hosts: "0000",
        window: "30d",
        range: None,
        most_ms: 100.0,
    },
    Figure {
        name: "sum(increase(x[1h])), 30 days at 1 h",
        hosts: "",
        window: "1h",
        range: Some((30, 1)),
        most_ms: 1_000.0,
    },
    Figure {
        name: "sum(increase(x[1d])), a year at 1 d",
        hosts: "",
        window: "1d",
        range: Some((364, 24)),
        most_ms: 300.0,
    },
];

/// How long peers have to finish what they put off while they took their samples.
const SETTLE: Duration = Duration::from_secs(15);

/// The figures, a row for each.
#[derive(Debug)]
pub(super) struct FigureTable(Vec<String>);

impl FigureTable {
    /// Measures all of them at the querier `url`, with samples up to `end_ms`.
    pub(super) fn of_varve(url: &str, store: &ObjectStore, end_ms: i64) -> anyhow::Result<Self> {
        let client = QueryClient::new(url);
        // Which files there are is read once, by whichever query comes first.
        client.vector("increase(nothing_total[30d])", end_ms)?;
        let row = |figure: &Figure| {
            let before = store.reads()?;
            let first_ms = figure.ask(&client, end_ms)?;
            let reads = store.reads()? - before;
            let (median_ms, Figure { name, most_ms, .. }) =
                (figure.median_ms(&client, end_ms)?, figure);
            Ok(format!("| {name} | {reads} | {first_ms:.0} | {median_ms:.0} | {most_ms:.0} |"))
        };
        FIGURES.iter().map(row).collect::<anyhow::Result<_>>().map(Self)
    }

    /// Adds a column for a peer that has the last month.
    pub(super) fn add_peer(&mut self, url: &str, end_ms: i64) -> anyhow::Result<()> {
        pause(SETTLE);
        let client = QueryClient::new(url);
        for (figure, row) in FIGURES.iter().zip(&mut self.0) {
            *row += &match figure.range.is_none_or(|(days, _)| days <= 30) {
                true => format!(" {:.0} |", figure.median_ms(&client, end_ms)?),
                false => " – |".to_owned(),
            };
        }
        Ok(())
    }

    pub(super) fn print(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let own = "| query | reads of the store | first, ms | from cache, ms | at most, ms |";
        writeln!(out, "\n{own} Prometheus, ms | VictoriaMetrics, ms |\n|{}", "---|".repeat(7))?;
        Ok(writeln!(out, "{}", self.0.join("\n"))?)
    }
}

impl Figure {
    fn median_ms(&self, client: &QueryClient, end_ms: i64) -> anyhow::Result<f64> {
        let times = (0..REPETITIONS).map(|_| self.ask(client, end_ms));
        let mut times = times.collect::<anyhow::Result<Vec<f64>>>()?;
        times.sort_by(f64::total_cmp);
        Ok(times[REPETITIONS / 2])
    }

    /// Asks it; returns how long that took, in milliseconds.
    fn ask(&self, client: &QueryClient, end_ms: i64) -> anyhow::Result<f64> {
        let Self { hosts, window, range, .. } = self;
        let selector =
            format!("node_cpu_seconds_total{{instance=~\"host-{hosts}.+\",run=\"{MEASURED}\"}}");
        let query = format!("increase({selector}[{window}])");
        if let Some((days, step_hours)) = *range {
            return LookBack { days, step_hours }.ask(client, &format!("sum({query})"), end_ms);
        }
        let params = [("query", &*query), ("time", &seconds(end_ms)), NO_CACHE];
        let watch = Stopwatch::start();
        let answer: serde_json::Value = client.data("/api/v1/query", &params)?;
        ensure!(answer["result"][0].is_object(), "{query} returned no data");
        Ok(watch.seconds() * 1e3)
    }
}
