//! Imports the downsampled bucket, and compares the result with the raw samples.

use serde_json::json;
use testkit::query::QueryClient;

use super::answers::Graph;
use super::fleet::{BLOCK_EDGES, ThanosFleet};
use super::history::{HOUR_MS, History};
use super::{Findings, Setup};

pub(super) fn check(
    setup: &Setup<'_>,
    fleet: &ThanosFleet,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let history = setup.history;
    let node = setup.varve("varve-imported", &json!({}), &[])?;
    let flags = ["--replica-label=replica", "--verify"];
    findings.add(
        "varve import --verify".to_owned(),
        setup.import(&node, &setup.thanos.bucket(), &flags),
    );
    let varve = QueryClient::new(&node.url);

    for it in fleet.expectations.iter().filter(|it| it.graph.end_ms <= history.bucket_end_ms) {
        let tolerance = |time_ms: i64| unknown_share(history, &it.graph, time_ms);
        let answer = it.graph.ask(&varve, &[]).map(|found| found.rounded_to(&it.raw, tolerance));
        findings.add(it.graph.to_string(), it.check_complete(answer));
    }
    fleet.check_exact_values(history, &varve, findings)
}

/// A downsampled block has no first sample of a histogram, so the import starts it at the mean of its first hour. A range that
/// starts exactly with a block lacks half of that hour. `increase(latency[50d])` shows that other ranges lose nothing.
fn unknown_share(history: History, graph: &Graph, time_ms: i64) -> f64 {
    let starts_block = BLOCK_EDGES.iter().any(|days| history.day(*days) == time_ms - graph.step_ms);
    if starts_block && graph.resolution == "1h" && graph.is_histogram_rate() {
        0.5 * HOUR_MS as f64 / graph.step_ms as f64
    } else {
        0.0
    }
}
