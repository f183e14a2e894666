//! The limits of a query apply to the samples that exist, not to series × steps.

use std::fmt::Write as _;

use serde_json::Value;
use testkit::clock::now_ms;
use testkit::query::{MatrixSeries, seconds, unpack};
use testkit::trio::form;
use testkit::varve::Varve;
use testkit::wait::await_for;

use super::TIMEOUT;

const MINUTE_MS: i64 = 60_000;
/// Every minute, each team starts a pod that has three samples.
const MINUTES: u32 = 1_000;
const TEAMS: u32 = 3;
const PODS: u32 = MINUTES * TEAMS;

/// Series × steps is 6 million for the graph, and 12 million (97 MB) for the subqueries.
const LIMITS: [(&str, &str); 3] = [
    ("VARVE_QUERY_MAX_SAMPLES", "300000"),
    ("VARVE_QUERY_MEMORY_BYTES_MAX", "33554432"),
    ("VARVE_INGESTER_QUERY_BYTES_MAX", "33554432"),
];

/// The extrapolated rate of a counter over five minutes, one to five minutes after its pod starts.
const RATES: [f64; 5] = [0.3, 0.5, 0.7, 0.7, 0.5];

fn load(node: &Varve, start_ms: i64) {
    let mut lines = String::new();
    for pod in 0..PODS {
        let labels = format!("{{pod=\"{pod}\",team=\"{}\"}}", pod % TEAMS);
        for age in 0..3 {
            let at_ms = start_ms + i64::from(pod / TEAMS + age) * MINUTE_MS;
            let sample = format!("{labels} {} {at_ms}", 1_000 + pod + 60 * age);
            writeln!(lines, "reads{sample}\nwrites{sample}").expect("a string grows");
        }
    }
    let url = format!("{}/api/v1/import/prometheus", node.url());
    ureq::post(url).send(lines).expect("the samples are accepted");
}

/// Runs a range query over all pods, and repeats it while a partition has no leader.
fn graph(node: &Varve, query: &str, start_ms: i64, step: &str) -> (u16, String) {
    let start = seconds(start_ms);
    let end = seconds(start_ms + i64::from(MINUTES) * MINUTE_MS);
    let params = [("query", query), ("start", &*start), ("end", &*end), ("step", step)];
    let send = || {
        let response = node.client().get("/api/v1/query_range", &params).ok();
        response.filter(|(status, _)| *status != 503)
    };
    await_for("a response", TIMEOUT, send).expect("the node responds")
}

fn is_close(value: &str, expected: f64) -> bool {
    value.parse::<f64>().is_ok_and(|value| (value - expected).abs() < 1e-9)
}

fn assert_team_rates(node: &Varve, start_ms: i64) {
    let query = "sum by (team) (rate(reads[5m]) + rate(writes[5m]))";
    let (status, body) = graph(node, query, start_ms, "60");
    let mut response: Value = unpack(status, &body, &[("query", query)]).expect("it succeeds");
    let teams: Vec<MatrixSeries> =
        serde_json::from_value(response["result"].take()).expect("it is a matrix");
    assert_eq!(teams.len(), TEAMS as usize);
    for team in teams {
        assert_eq!(team.values.len(), MINUTES as usize);
        for (index, (_, value)) in team.values.iter().enumerate() {
            let expected = 2.0 * RATES.iter().take(index + 1).sum::<f64>();
            assert!(is_close(value, expected), "point {index}: {value} instead of {expected}");
        }
    }
}

fn assert_each_pod(node: &Varve, query: &str, at_ms: i64, expected: fn(u32) -> f64) {
    let vector = node.client().vector(query, at_ms).expect("it succeeds");
    assert_eq!(vector.len(), PODS as usize, "{query}");
    for sample in vector {
        let pod: u32 = sample.metric["pod"].parse().expect("pods are numbered");
        assert!(is_close(&sample.value.1, expected(pod)), "{query}: {sample:?}");
    }
}

/// The result of this query has 15 million values.
fn assert_too_large(node: &Varve, start_ms: i64, flag: &str) {
    let (status, body) = graph(node, "last_over_time(reads[1d])", start_ms, "6");
    assert_eq!(status, 422, "{body:.300}");
    assert!(body.contains(flag), "{body}");
}

#[test]
#[ignore = "slow"]
fn queries_over_short_lived_pods_are_limited_by_their_samples() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes = form(folder.path(), &LIMITS);
    // Aligned to the steps of the subqueries.
    let end_ms = now_ms() / (5 * MINUTE_MS) * (5 * MINUTE_MS);
    let start_ms = end_ms - i64::from(MINUTES + 10) * MINUTE_MS;
    load(&nodes[0], start_ms);

    assert_team_rates(&nodes[0], start_ms);
    let query = "quantile_over_time(0.95, max by (pod) (rate(reads[5m]))[14d:5m])";
    assert_each_pod(&nodes[1], query, end_ms, |pod| RATES[(4 - pod / TEAMS % 5) as usize]);
    let query = "max_over_time(reads[14d:5m])";
    assert_each_pod(&nodes[2], query, end_ms, |pod| f64::from(1_120 + pod));

    assert_too_large(&nodes[2], start_ms, "--query.max-samples");
    let mut node = nodes.remove(2).with_variable("VARVE_QUERY_MAX_SAMPLES", "2000000000");
    node.kill();
    node.start();
    assert_too_large(&node, start_ms, "--query.memory-bytes-max");
    assert_team_rates(&node, start_ms);
}
