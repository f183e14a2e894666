//! A dashboard of 20 panels over six hours: how long one person waits for all of it, and a hundred who open it at once.
//!
//! Each time the range is one that the server has not been asked for, so that no cache has it beforehand.

use std::sync::Barrier;
use std::thread;
use std::time::Duration;

use anyhow::ensure;
use serde::Serialize;
use testkit::clock::{Stopwatch, now_ms};
use testkit::query::{QueryClient, seconds};

use crate::blast::join;
use crate::server::{Product, ServerProcess};

const RANGE_MS: i64 = 6 * 3_600_000;
const PEOPLE: usize = 100;

/// Nobody waits longer for one panel.
const PANEL_TIMEOUT: Duration = Duration::from_secs(15);

/// Panels that each person asks for at a time.
const CONNECTIONS: usize = 4;

/// Each is asked with the windows [`WINDOWS`].
pub(crate) const PANELS: [&str; 5] = [
    "sum by (mode) (rate(node_cpu_seconds_total[WINDOW]))",
    "avg by (zone) (rate(node_cpu_seconds_total{mode!=\"idle\"}[WINDOW]))",
    "histogram_quantile(0.99, sum by (le) (rate(http_request_duration_seconds_bucket[WINDOW])))",
    "topk(5, sum by (handler) (rate(http_request_duration_seconds_bucket{le=\"+Inf\"}[WINDOW])))",
    "max by (rack) (avg_over_time(node_pressure_ratio[WINDOW]))",
];
const WINDOWS: [&str; CONNECTIONS] = ["1m", "2m", "5m", "10m"];

/// What one server made of it. A figure is missing if a panel was refused, or took too long.
#[derive(Debug, Serialize)]
pub struct DashboardFigure {
    /// Whose server.
    pub product: Product,
    /// Seconds until one person has all panels.
    pub alone_s: Option<f64>,
    /// Seconds until 95 of a hundred people have them.
    pub crowd_p95_s: Option<f64>,
}

/// Opens the dashboard at a server that has the load `steady`, and has not been asked for it.
#[must_use]
pub fn run(server: &ServerProcess) -> DashboardFigure {
    let wait_s = |people: usize, step_ms| {
        let waits_s = open(&server.url, people, step_ms).ok()?;
        Some(waits_s[(people - 1) * 95 / 100])
    };
    let (alone_s, crowd_p95_s) = (wait_s(1, 30_000), wait_s(PEOPLE, 31_000));
    DashboardFigure { product: server.product, alone_s, crowd_p95_s }
}

/// How long each of so many people waits, in seconds, ascending.
fn open(url: &str, people: usize, step_ms: i64) -> anyhow::Result<Vec<f64>> {
    // As Grafana does it.
    let end_ms = now_ms() / step_ms * step_ms;
    let (start, end, step) =
        (seconds(end_ms - RANGE_MS / step_ms * step_ms), seconds(end_ms), seconds(step_ms));
    let together = Barrier::new(people * CONNECTIONS);
    let ask = |window: &str| {
        let client = QueryClient::with_timeout(url, PANEL_TIMEOUT);
        together.wait();
        let watch = Stopwatch::start();
        for query in PANELS.map(|panel| panel.replace("WINDOW", window)) {
            let params = [("query", &*query), ("start", &start), ("end", &end), ("step", &step)];
            let (status, answer) = client.post_form("/api/v1/query_range", &params)?;
            ensure!(status == 200 && answer.contains("values"), "{query}: {status} {answer:.200}");
        }
        Ok(watch.seconds())
    };
    let waits_s: anyhow::Result<Vec<f64>> = thread::scope(|scope| {
        let windows = WINDOWS.into_iter().cycle().take(people * CONNECTIONS);
        let askers: Vec<_> = windows.map(|window| scope.spawn(move || ask(window))).collect();
        askers.into_iter().map(join).collect()
    });
    let longest = |waits_s: &[f64]| waits_s.iter().copied().fold(0.0, f64::max);
    let mut waits_s: Vec<f64> = waits_s?.chunks(CONNECTIONS).map(longest).collect();
    waits_s.sort_by(f64::total_cmp);
    Ok(waits_s)
}
