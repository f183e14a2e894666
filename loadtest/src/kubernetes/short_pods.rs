//! The CPU and memory of queries over many pods that have three samples each.
//!
//! Both jemalloc and Go keep freed memory for a while, which would hide the next query's. Each round therefore restarts the server.

use std::io::Write;
use std::ops::Range;

use anyhow::ensure;
use serde::{Deserialize, Serialize};
use testkit::query::seconds;

use super::dataset::put_label;
use super::queries::instant_query;
use super::results;
use crate::backfill::Backfill;
use crate::runner::Samples;
use crate::runner::contender::{Contender, Entrant};
use crate::runner::query::{Method, Query};
use crate::runner::table::{Better, Table};
use crate::server::Product;
use crate::write_request::{put_bytes, put_double, put_integer};

const MINUTE_MS: i64 = 60_000;
/// Pods start evenly over this time.
const SPAN_MS: i64 = 1_000 * MINUTE_MS;
const TEAMS: u32 = 10;
/// Each request has the pods of ten minutes, since Prometheus rejects samples that are an hour late.
const REQUESTS: u32 = 100;
/// The figures of a round, and their highest acceptable ratios to Prometheus.
const FIGURES: [(&str, Option<f64>); 4] = [
    ("CPU, ms", Some(0.5)),
    ("CPU of the first run, ms", None),
    ("added memory, MB", Some(1.0)),
    ("peak memory, MB", None),
];

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ShortPods {
    pub(super) pods: u32,
    /// All samples are before it.
    pub(super) end_ms: i64,
}

#[derive(Debug)]
struct Round {
    /// In the order of [`FIGURES`].
    figures: [f64; 4],
    body: String,
}

impl ShortPods {
    fn put_pod(&self, request: &mut Vec<u8>, pod: u32) {
        let start_ms = self.range_ms().start + SPAN_MS * i64::from(pod) / i64::from(self.pods);
        for (name, increase) in [("reads", 60 + pod % 97), ("writes", 30 + pod % 89)] {
            let mut series = Vec::new();
            put_label(&mut series, "__name__", name);
            put_label(&mut series, "pod", &format!("pod-{pod}"));
            put_label(&mut series, "team", &format!("team-{}", pod % TEAMS));
            for minute in 0..3_u32 {
                let mut sample = Vec::new();
                put_double(&mut sample, 1, f64::from((minute + 1) * increase));
                put_integer(&mut sample, 2, start_ms + i64::from(minute) * MINUTE_MS);
                put_bytes(&mut series, 2, &sample);
            }
            put_bytes(request, 1, &series);
        }
    }

    /// Prints the table. Returns the number of queries that Varve or Prometheus fails, or on which they differ.
    pub(super) fn measure(
        &self,
        contenders: &mut [Contender],
        rounds: u32,
        out: &mut impl Write,
    ) -> anyhow::Result<usize> {
        let mut table = Table::default();
        let mut failures = 0;
        // With a single pod, a query pages in the program's code, but hardly grows its heap.
        let warm_ups = queries(self.range_ms().start + 3 * MINUTE_MS, r#"{pod="pod-0"}"#);
        for (query, warm_up) in queries(self.end_ms, "").iter().zip(&warm_ups) {
            writeln!(out, "- {}", query.describe())?;
            let mut bodies = Vec::new();
            for contender in &mut *contenders {
                let product = contender.product;
                let measured: anyhow::Result<Vec<Round>> =
                    (0..rounds).map(|_| round(contender, query, warm_up)).collect();
                if let Err(error) = &measured {
                    writeln!(out, "  - {product} fails: {error:#}")?;
                    failures += usize::from(product != Product::Before);
                }
                let mut measured = measured.unwrap_or_default();
                add_rows(&mut table, &query.origin, product, &measured);
                bodies.extend(measured.pop().map(|last| (product, last.body)));
            }
            if let [(Product::Varve, own), .., (Product::Prometheus, expected)] = &bodies[..] {
                if let Err(error) = results::compare_bodies(own, expected) {
                    writeln!(out, "  - The result differs: {:.600}", format!("{error:#}"))?;
                    failures += 1;
                } else {
                    writeln!(out, "  - Varve returns Prometheus' result.")?;
                }
            }
        }
        writeln!(out)?;
        table.print(out)?;
        Ok(failures)
    }
}

impl Samples for ShortPods {
    fn range_ms(&self) -> Range<i64> {
        self.end_ms - SPAN_MS - 2 * MINUTE_MS..self.end_ms
    }

    fn tests_query_limits(&self) -> bool {
        true
    }

    fn send(&self, _: Entrant<'_>, urls: &[String]) -> anyhow::Result<()> {
        let mut connection = Backfill::open(&urls[0])?;
        for index in 0..REQUESTS {
            let mut request = Vec::new();
            for pod in self.pods * index / REQUESTS..self.pods * (index + 1) / REQUESTS {
                self.put_pod(&mut request, pod);
            }
            connection.deliver(&snap::raw::Encoder::new().compress_vec(&request)?)?;
        }
        Ok(())
    }
}

fn queries(end_ms: i64, matchers: &str) -> [Query; 3] {
    let sum = format!("sum by (team) (rate(reads{matchers}[5m]) + rate(writes{matchers}[5m]))");
    let quantile =
        format!("quantile_over_time(0.95, max by (pod) (rate(reads{matchers}[5m]))[14d:5m])");
    let max = format!("max_over_time(reads{matchers}[14d:5m])");
    let params = vec![
        ("query", sum),
        ("start", seconds(end_ms - SPAN_MS)),
        ("end", seconds(end_ms)),
        ("step", "60".to_owned()),
    ];
    let path = "/api/v1/query_range".to_owned();
    [
        Query { origin: "sum".to_owned(), method: Method::Post, path, params },
        instant_query("quantile", &quantile, end_ms),
        instant_query("max", &max, end_ms),
    ]
}

fn round(contender: &mut Contender, query: &Query, warm_up: &Query) -> anyhow::Result<Round> {
    contender.restart()?;
    contender.ask(warm_up)?;
    let before_bytes = contender.reset_peak()?;
    let before_s = contender.deployment.cpu_seconds()?;
    contender.ask(query)?;
    let between_s = contender.deployment.cpu_seconds()?;
    let peak_bytes = contender.peak_bytes()?;
    let added_mb = peak_bytes.saturating_sub(before_bytes) as f64 / 1e6;
    let body = contender.ask(query)?;
    let after_s = contender.deployment.cpu_seconds()?;
    ensure!(body.contains(r#""metric""#), "the result is empty");
    let figures = [
        (after_s - between_s) * 1e3,
        (between_s - before_s) * 1e3,
        added_mb,
        peak_bytes as f64 / 1e6,
    ];
    Ok(Round { figures, body })
}

/// A server that has failed the query has no rounds.
fn add_rows(table: &mut Table, id: &str, product: Product, rounds: &[Round]) {
    let answered = Some(rounds.len() as f64);
    table.add(&format!("{id}: rounds answered"), Better::Neither, product, answered);
    for (index, (figure, target)) in FIGURES.into_iter().enumerate() {
        let name = format!("{id}: {figure}");
        for round in rounds {
            table.add(&name, Better::Less, product, Some(round.figures[index]));
        }
        table.set_target(&name, target);
    }
}
