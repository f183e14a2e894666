//! Simple queries at a steady rate: how long one waits for its answer.
//!
//! Queries begin at fixed times whatever the answers do, so that a slow answer delays no question and
//! its wait is counted in full.

use std::thread;
use std::time::Duration;

use testkit::clock::Stopwatch;
use testkit::query::{NO_CACHE, QueryClient, seconds};

use crate::blast::join;
use crate::fleet::Fleet;

/// So slow an answer may be without delaying the next question of its thread.
const ANSWER_MS: u32 = 80;

/// Who asks, and how often.
#[derive(Debug)]
pub(crate) struct Askers {
    pub(crate) client: QueryClient,
    /// Hosts that are asked about in turn.
    pub(crate) hosts: u32,
    pub(crate) per_second: u32,
    pub(crate) seconds: u32,
    /// The evaluation time of the first query.
    pub(crate) start_ms: i64,
}

/// What they saw.
#[derive(Debug)]
pub(crate) struct Waits {
    /// Ascending.
    waits_ms: Vec<f64>,
    /// Answers that were no success.
    pub(crate) failures: usize,
}

impl Askers {
    /// Asks all questions.
    pub(crate) fn run(&self) -> anyhow::Result<Waits> {
        let (threads, watch) = ((self.per_second * ANSWER_MS).div_ceil(1000), Stopwatch::start());
        let ask = |number: u32| {
            let due = Duration::from_secs(1) * number / self.per_second;
            watch.wait_until(due);
            let end_ms = self.start_ms + i64::from(number * 1000 / self.per_second);
            let (status, _) = question(&self.client, number, self.hosts, end_ms)?;
            Ok(((watch.elapsed() - due).as_secs_f64() * 1000.0, status != 200))
        };
        let ask_some = |first: u32| -> anyhow::Result<Vec<(f64, bool)>> {
            (first..self.per_second * self.seconds).step_by(threads as usize).map(ask).collect()
        };
        let answers: anyhow::Result<Vec<_>> = thread::scope(|scope| {
            let askers: Vec<_> =
                (0..threads).map(|first| scope.spawn(move || ask_some(first))).collect();
            askers.into_iter().map(join).collect()
        });
        let answers = answers?.concat();
        let mut waits_ms: Vec<f64> = answers.iter().map(|(wait_ms, _)| *wait_ms).collect();
        waits_ms.sort_by(f64::total_cmp);
        Ok(Waits {
            waits_ms,
            failures: answers.iter().filter(|(_, has_failed)| *has_failed).count(),
        })
    }
}

impl Waits {
    /// The wait that so many of a hundred do not exceed, in milliseconds.
    pub(crate) fn percentile_ms(&self, hundredths: usize) -> f64 {
        let rank = self.waits_ms.len().saturating_sub(1) * hundredths / 100;
        self.waits_ms.get(rank).copied().unwrap_or(f64::NAN)
    }
}

/// What dashboards ask: a value, a rate over the last quarter of an hour, a sum over one host.
fn question(
    client: &QueryClient,
    number: u32,
    hosts: u32,
    end_ms: i64,
) -> anyhow::Result<(u16, String)> {
    let host = Fleet::instance(number % hosts);
    let (start, end) = (seconds(end_ms - 900_000), seconds(end_ms));
    let of_host = format!("{{instance=\"{host}\"}}");
    let range = |query: &str| {
        let params = [("query", query), ("start", &start), ("end", &end), ("step", "15"), NO_CACHE];
        client.get("/api/v1/query_range", &params)
    };
    match number % 3 {
        0 => {
            let query = format!("node_cpu_seconds_total{of_host}");
            client.get("/api/v1/query", &[("query", &query), ("time", &end), NO_CACHE])
        }
        1 => range(&format!("sum by (mode) (rate(node_cpu_seconds_total{of_host}[5m]))")),
        _ => range(&format!("rate(http_request_duration_seconds_bucket{of_host}[5m])")),
    }
}
