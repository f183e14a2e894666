//! Thanos Query over a Varve with 90 days, of which the default retention keeps 75 only as rollups.

use anyhow::ensure;
use serde_json::json;
use testkit::ports::free_socket_address;
use testkit::query::QueryClient;

use super::answers::Graph;
use super::components::write_block;
use super::history::{DAY_MS, HOUR_MS, SCRAPERS};
use super::{Findings, Setup};

const DAYS: i64 = 90;

/// Queries whose results a few samples for each window can preserve, with their range in days. Thanos extrapolates an
/// increase from the ends of the windows, so that needs many of them.
const EXTREMES: [(&str, i64); 6] = [
    ("max_over_time(spiky[1d])", 1),
    ("min_over_time(spiky[1d])", 1),
    ("max_over_time(peak[1d])", 1),
    ("increase(requests_total[7d])", 7),
    ("increase(crashing_total[7d])", 7),
    ("increase(crashing_total[90d])", DAYS),
];
/// Queries that need the true aggregates.
const COUNTS: [(&str, i64); 6] = [
    ("count_over_time(alive[1d])", 1),
    ("count_over_time(alive[90d])", DAYS),
    ("sum_over_time(alive[1d])", 1),
    ("sum_over_time(spiky[90d])", DAYS),
    ("avg_over_time(spiky[1d])", 1),
    ("histogram_count(increase(latency[90d]))", DAYS),
];

pub(super) fn check(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let history = setup.history;
    let (blocks, range) =
        (setup.directory.join("blocks"), history.day(DAYS)..history.bucket_end_ms);
    write_block(&blocks, range.clone(), history.scraped(SCRAPERS[1], range))?;
    let address = free_socket_address()?.to_string();
    let config = json!({"global": {"external_labels": {"cluster": "varve"}}});
    let flag = format!("--thanos.grpc.listen-address={address}");
    let mut node = setup.varve("varve-served", &config, &[flag.as_str()])?;
    setup.import(&node, &blocks, &[])?;
    // The advertised start would follow the import only after minutes.
    node.stop()?;
    node.start()?;
    let varve = QueryClient::new(&node.url);
    let oldest =
        Graph::at("rate(requests_total[5m])", history.day(DAYS - 1) + HOUR_MS).ask(&varve, &[])?;
    ensure!(oldest.infos.iter().any(|it| it.contains("downsampled")), "no rollups: {oldest:?}");

    let sidecar = setup.thanos.sidecar("sidecar-varve", &node.url)?;
    let direct = setup.thanos.query("query-varve", &[address.as_str()])?;
    let indirect = setup.thanos.query("query-sidecar", &[sidecar.grpc_address.as_str()])?;
    // Varve warns if it sends coarser data than Thanos has asked for.
    for (name, thanos, resolution, may_warn, queries) in [
        ("StoreAPI", &direct, "1h", false, [&EXTREMES[..], &COUNTS[..]].concat()),
        ("StoreAPI without max_source_resolution", &direct, "0s", true, EXTREMES.to_vec()),
        ("sidecar", &indirect, "0s", false, EXTREMES.to_vec()),
    ] {
        for (query, days) in queries {
            // The sum drops the external label.
            let graph = Graph {
                query: format!("sum({query})"),
                start_ms: history.day(DAYS - days),
                end_ms: history.bucket_end_ms,
                step_ms: DAY_MS,
                resolution,
            };
            let compare = || {
                let found = graph.ask_thanos(&thanos.client)?;
                let found = if may_warn { found } else { found.without_warnings()? };
                found.check_equals(&graph.ask(&varve, &[])?)
            };
            findings.add(format!("{name}, {graph}"), compare());
        }
    }
    Ok(())
}
