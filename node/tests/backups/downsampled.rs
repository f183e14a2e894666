//! Exports and queries of an imported day say how downsampling affects them.

use std::fs;
use std::path::Path;

use testkit::command::run;
use testkit::query::seconds;
use testkit::varve::Varve;

use crate::fixture::{DAY_MS, HOUR_MS, await_value, days_ago, import_days, node, text};
use crate::imports::RESTRICTED_LOGIN;

const CONFIG: &str =
    "storage: {archive: {overrides: [{match: '{__name__=~\"slo:.+\"}', raw: 90d}]}}";

/// A node with raw samples of `slo:up` and only rollups of `other`, and the start of their day.
fn with_old_day(folder: &Path) -> (Varve, i64) {
    let config = folder.join("config.yml");
    fs::write(&config, CONFIG).expect("the directory is writable");
    let node = node(folder, "node").with_variable("VARVE_CONFIG_FILE", &text(&config)).started();
    // Retention counts from the newest day in the archive.
    import_days(&node, &["recent"], &[days_ago(3)]);
    let start_ms = days_ago(30);
    import_days(&node, &["other", "slo:up"], &[start_ms]);
    await_value(&node, "count_over_time(other[1d])", start_ms + DAY_MS, 1_440.0);
    (node, start_ms)
}

fn assert_exports(node: &Varve, start_ms: i64, flags: &[&str]) {
    let url = node.url();
    let end = seconds(start_ms + DAY_MS);
    for (selector, is_downsampled) in [
        ("other", true),
        ("{__name__=~'.+'}", true),
        ("slo:up", false),
        ("{__name__=~'s.+'}", false),
    ] {
        let export =
            ["export", "openmetrics", "-", "--match", selector, "--end", &end, "--url", &url];
        let (code, output) = run(&[&export[..], flags].concat());
        assert_eq!(code, Some(0), "{output}");
        assert!(output.lines().count() > 500, "{selector}: {output}");
        assert_eq!(output.contains("are downsampled"), is_downsampled, "{selector}");
    }
}

#[test]
#[ignore = "slow"]
fn an_export_warns_of_series_that_a_retention_override_does_not_keep() {
    let folder = tempfile::tempdir().unwrap();
    let (node, start_ms) = with_old_day(folder.path());
    assert_exports(&node, start_ms, &[]);
}

#[test]
#[ignore = "slow"]
fn a_login_with_matchers_exports_archived_days_and_resumes_only_its_own_blocks() {
    let folder = tempfile::tempdir().unwrap();
    let (mut node, start_ms) = with_old_day(folder.path());
    let logins = folder.path().join("logins.yml");
    let client = folder.path().join("client.yml");
    fs::write(&logins, RESTRICTED_LOGIN).unwrap();
    fs::write(&client, "authorization: {credentials: abroad}").unwrap();
    let blocks = text(&folder.path().join("blocks"));
    let end = seconds(start_ms + DAY_MS);
    let url = node.url();
    let export = |flags: &[&str]| {
        let command = ["export", "blocks", &blocks, "--end", &end, "--url", &url];
        let (code, output) = run(&[&command[..], flags].concat());
        assert_eq!(code, Some(0), "{output}");
        ["login has matchers", "new blocks", "from an earlier run"].map(|it| output.contains(it))
    };
    assert_eq!(export(&[]), [false, true, false]);
    node.stop();
    let node = node.with_variable("VARVE_WEB_LOGINS_FILE", &text(&logins)).started();
    let client = text(&client);
    let flags = ["--http.config.file", client.as_str()];
    assert_exports(&node, start_ms, &flags);
    assert_eq!(export(&flags), [true, true, false]);
    assert_eq!(export(&flags), [true, false, true]);
}

#[test]
#[ignore = "slow"]
fn sums_counts_and_subqueries_of_downsampled_gauges_name_the_exact_alternative() {
    const TOTAL: &str = "sums and counts of intermittent gauges";
    const SUBQUERY: &str = "subqueries of intermittent";
    let folder = tempfile::tempdir().unwrap();
    let (node, start_ms) = with_old_day(folder.path());
    let start = seconds(start_ms + 2 * HOUR_MS);
    let end = seconds(start_ms + 4 * HOUR_MS);
    for (query, expected) in [
        ("sum(other)", Some(TOTAL)),
        ("count by (job) (abs(other) > 0)", Some(TOTAL)),
        ("count_values('value', other)", Some(TOTAL)),
        ("sum(max by (job) (other))", Some(TOTAL)),
        ("other / sum(other)", Some(TOTAL)),
        ("rate(other[5m]) / sum(other) / count(other)", Some(TOTAL)),
        ("sum(last_over_time(other[1m]))", Some(TOTAL)),
        ("count_over_time((other == 1)[1h:1m])", Some(SUBQUERY)),
        ("count(count_over_time(other[1m]))", Some(TOTAL)),
        ("count(sum by (job) (rate(other[2m])) >= 0)", Some(TOTAL)),
        ("count(rate(other[1h]))", None),
        ("max(other)", None),
        ("other + sum(slo:up)", None),
        ("sum(sum_over_time(other[1m]))", None),
        ("sum(avg_over_time(other[1h]))", None),
        ("sum(rate(other[1m]) * on () group_left () other)", None),
    ] {
        // The second request uses the result cache.
        for _ in 0..2 {
            let params = [("query", query), ("start", &start), ("end", &end), ("step", "60")];
            let (status, body) = node.client().get("/api/v1/query_range", &params).unwrap();
            assert_eq!(status, 200, "{query}: {body}");
            let found = [TOTAL, SUBQUERY]
                .into_iter()
                .find(|it| body.contains(&format!("PromQL info: {it}")));
            assert_eq!(found, expected, "{query}: {body}");
        }
    }
    // Both metrics have the same samples, and those of `slo:up` are still raw.
    for function in ["sum_over_time", "count_over_time", "avg_over_time"] {
        let query =
            format!("abs(sum({function}(other[1d])) - sum({function}(slo:up[1d:1m]))) < bool 1e-9");
        await_value(&node, &query, start_ms + DAY_MS, 1.0);
    }
}
