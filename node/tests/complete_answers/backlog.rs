//! A sender delivers fresh samples first, and its backlog afterwards.

use std::fs;

use serde_json::Value;
use testkit::query::seconds;
use testkit::samples;
use testkit::varve::Varve;

use crate::archiving_node::{ArchivingNode, HOUR_MS, hours_of, start_ms};

/// The number of samples of `up` in the first two days, by a range query, whose result is cached.
fn graphed_samples(node: &ArchivingNode) -> u64 {
    let [start, end] = [0, 2].map(|day| seconds(start_ms(day)));
    let query = "sum(count_over_time(up[1h]))";
    let params = [("query", query), ("start", &*start), ("end", &*end), ("step", "3600")];
    let graph: Value = node.node.client().data("/api/v1/query_range", &params).expect("a result");
    let points = graph["result"][0]["values"].as_array().expect("a series");
    points.iter().filter_map(|point| point[1].as_str()?.parse::<u64>().ok()).sum()
}

#[test]
fn a_backlog_of_a_day_is_stored_after_fresh_samples() {
    let node = ArchivingNode::start("{}");
    assert_eq!(node.write(&["up"], &[start_ms(1)]).0, 204);
    assert_eq!([graphed_samples(&node), graphed_samples(&node)], [1, 1]);
    assert_eq!(node.write(&["up"], &hours_of(0)), (204, String::new()));
    assert_eq!(graphed_samples(&node), 25);
}

#[test]
#[ignore = "slow"]
fn a_backlog_for_an_archived_day_reaches_cached_queries_and_all_tiers() {
    let node = ArchivingNode::start("{}");
    node.archive_days(&["up"], 0..=1);
    assert_eq!([graphed_samples(&node), graphed_samples(&node)], [48, 48]);
    let backlog = [16, 20].map(|hour| start_ms(1) + hour * HOUR_MS);
    assert_eq!(node.write(&["up"], &backlog), (204, String::new()));
    assert_eq!(graphed_samples(&node), 50);
    node.archive_days(&["up"], 2..=2);
    let stored = || ["raw", "5m", "1h", "1d"].map(|table| node.stored(1, table));
    node.await_that("the late merge", || stored() == [26; 4]);
    assert_eq!(graphed_samples(&node), 50);
}

#[test]
fn a_configured_window_replaces_the_default() {
    let folder = tempfile::tempdir().unwrap();
    let limits = folder.path().join("limits.yml");
    fs::write(&limits, "overrides: {}").unwrap();
    let node = Varve::new(folder.path())
        .with_configuration("global: {}")
        .with_variable("VARVE_LIMITS_FILE", &limits.to_string_lossy())
        .with_variable("VARVE_WEB_ENABLE_LIFECYCLE", "true")
        .started();
    let setting = |window: &str| match window {
        "" => "{}".to_owned(),
        _ => format!("{{out_of_order_time_window: {window}}}"),
    };
    for (global, own, hours) in [
        ("0s", "", 2),
        ("5h", "", 5),
        ("5h", "3h", 3),
        ("5h", "0s", 5),
        ("", "0s", 2),
        ("", "", 26),
    ] {
        let configuration = format!("storage: {{tsdb: {}}}", setting(global));
        fs::write(folder.path().join("prometheus.yml"), configuration).unwrap();
        fs::write(&limits, format!("overrides: {{anonymous: {}}}", setting(own))).unwrap();
        assert_eq!(node.request("POST /-/reload", "", b"").status, 200);
        let name = format!("up_{global}_{own}");
        let statuses = [0, hours * HOUR_MS, hours * HOUR_MS + 1].map(|age_ms| {
            node.write(vec![samples::series(&[("__name__", &name)], [start_ms(2) - age_ms])]).0
        });
        assert_eq!(statuses, [204, 204, 400], "{name}");
    }
}
