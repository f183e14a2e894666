//! Simple queries at a steady rate while samples are written.

use serde::Serialize;
use testkit::query::QueryClient;

use crate::askers::Askers;
use crate::blast::run_beside;
use crate::peers::writes;
use crate::runner::default_end_ms;
use crate::server::{Product, ServerProcess};

const QUERIES_PER_SECOND: u32 = 50;
const SAMPLES_PER_SECOND: f64 = 100_000.0;
const DURATION_S: u32 = 10;
const HOSTS: u32 = 100;

/// What one server made of it.
#[derive(Debug, Serialize)]
pub struct MixedFigure {
    /// Whose server.
    pub product: Product,
    /// Median wait for an answer in milliseconds.
    pub p50_ms: f64,
    /// 95th percentile of the wait in milliseconds.
    pub p95_ms: f64,
    /// Samples acked a second meanwhile.
    pub samples_per_second: f64,
    /// Answers that were no success.
    pub failures: usize,
}

/// Writes and asks for ten seconds. Each `round` continues the samples of the one before.
///
/// # Errors
/// The server refuses the load or does not answer.
pub fn run(server: &ServerProcess, round: u32) -> anyhow::Result<MixedFigure> {
    let start_ms = default_end_ms() + i64::from(round * DURATION_S) * 1000;
    // A sample a second of each series, until the next round begins.
    let mut blast = writes::blast(server, HOSTS, DURATION_S, start_ms)?;
    blast.load.cadence.step_ms = 1000;
    blast.pace.rate = Some(SAMPLES_PER_SECOND);
    let client = QueryClient::new(&server.url);
    let askers = Askers {
        client,
        hosts: HOSTS,
        per_second: QUERIES_PER_SECOND,
        seconds: DURATION_S,
        start_ms,
    };
    let (report, waits) = run_beside(&blast, || askers.run())?;
    Ok(MixedFigure {
        product: server.product,
        p50_ms: waits.percentile_ms(50),
        p95_ms: waits.percentile_ms(95),
        samples_per_second: report.samples_per_second,
        failures: waits.failures,
    })
}
