//! Prometheus' settings have the same effect as there, also with sources and separate roles.

use std::fs;

use testkit::clock::now_ms;
use testkit::ports::free_address;
use testkit::query::seconds;
use testkit::wait::await_eq;

use crate::fixtures::{Server, series};

const EVERY_15S: &str = "global: {evaluation_interval: 15s}";

/// Counts the steps of a subquery over ten minutes.
const STEPS: &str = "count_over_time(vector(1)[10m:])";

#[test]
fn subqueries_follow_the_evaluation_interval_through_reloads_caches_and_sources() {
    let start_ms = (now_ms() / 60_000 - 60) * 60_000;
    let remote = Server::varve("global: {evaluation_interval: 5m}");
    let source = |kind: &str| {
        format!(
            "{{name: {kind}, type: {kind}, urls: ['{}'], labels: {{via: {kind}}}}}",
            remote.url()
        )
    };
    let sources = ["varve", "query_api"].map(source).join(", ");
    let sources = format!("query: {{labels: {{via: local}}, sources: [{sources}]}}");
    let node = Server::varve(&format!("{EVERY_15S}\n{sources}"));
    for server in [&remote, &node] {
        server.write(&[series("__name__=x", start_ms, 15_000, [0; 120])]);
    }
    let first_ms = start_ms + 900_000;
    let start = seconds(first_ms);
    let end = seconds(first_ms + 120_000);
    let query = "count_over_time((x == 0)[10m:])";
    let params =
        [("query", query), ("start", start.as_str()), ("end", end.as_str()), ("step", "60")];
    let check = |steps: u32| {
        let expected = ["via=local", "via=query_api", "via=varve"]
            .map(|labels| series(labels, first_ms, 60_000, [steps; 3]));
        // The repetition can use cached results.
        for _ in 0..2 {
            assert_eq!(node.get("/api/v1/query_range", &params).rows(), expected);
        }
    };
    check(40);
    assert_eq!(node.query("count_over_time(vector(1)[10m:2m])", first_ms).rows(), ["5"]);
    for (interval, steps) in [("20s", 30), ("0s", 10), ("15s", 40)] {
        let config = format!("global: {{evaluation_interval: {interval}}}\n{sources}");
        assert_eq!(node.reload(&config).status, 200);
        check(steps);
    }
}

#[test]
#[ignore = "slow"]
fn separate_roles_use_the_evaluation_interval_and_a_group_keeps_it_on_any_ruler() {
    let address = free_address();
    let peers = format!("--cluster.peers={address}");
    let listen = format!("--cluster.listen-address={address}");
    let store = Server::varve_with(
        "",
        &[
            "--target=ingester",
            "--insecure-internal",
            "--cluster.replication-factor=1",
            &peers,
            &listen,
        ],
    );
    let start = |target: &str, config: &str| {
        Server::varve_with(config, &[target, "--insecure-internal", &peers])
    };
    let querier = start("--target=querier", EVERY_15S);
    assert_eq!(querier.query(STEPS, now_ms()).rows(), ["40"]);

    let rules = store.directory().join("rules.yml");
    let group = format!("{{name: g, interval: 1s, rules: [{{record: steps, expr: '{STEPS}'}}]}}");
    fs::write(&rules, format!("groups: [{group}]")).unwrap();
    let files = format!("rule_files: ['{}']", rules.display());
    let mut ruler = start("--target=ruler", &format!("{EVERY_15S}\n{files}"));
    let await_value = |query: &str, value: &str| {
        await_eq(query, &vec![value.to_owned()], || querier.query(query, now_ms()).rows());
    };
    await_value("sum(steps)", "40");
    assert_eq!(ruler.reload(&format!("global: {{evaluation_interval: 30s}}\n{files}")).status, 200);
    await_value("sum(steps)", "20");

    let _unconfigured = start("--target=ruler", "");
    ruler.process.kill().unwrap();
    await_value(&format!("sum(steps and timestamp(steps) > {})", seconds(now_ms())), "20");
}

#[test]
fn a_lookback_delta_of_zero_is_the_default() {
    let node = Server::varve_with("", &["--query.lookback-delta=0s"]);
    let at_ms = now_ms() - 600_000;
    node.write(&[format!("__name__=x 1@{at_ms}")]);
    assert_eq!(node.query("sum(x)", at_ms + 299_000).rows(), ["1"]);
    assert!(node.query("sum(x)", at_ms + 301_000).rows().is_empty());
}

#[test]
fn the_feature_for_extra_scrape_metrics_changes_only_their_default() {
    let features = "--enable-feature=extra-scrape-metrics,auto-reload-config,exemplar-storage";
    let node = Server::varve_with("", &[features]);
    let job = format!("scrape_interval: 1s, static_configs: [{{targets: ['{}']}}]", node.address());
    let config = format!(
        "scrape_configs: [{{job_name: a, {job}}}, {{job_name: b, extra_scrape_metrics: false, {job}}}]"
    );
    assert_eq!(node.reload(&config).status, 200);
    let query = "count by (job) ({__name__=~'up|scrape_timeout_seconds'})";
    let expected = vec!["job=a 2".to_owned(), "job=b 1".to_owned()];
    await_eq(query, &expected, || node.query(query, now_ms()).rows());
    assert!(!node.log().contains("no such feature"), "{}", node.log());
}
