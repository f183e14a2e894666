//! Dashboards, variables and differences, without a server.

use expect_test::expect;
use promql::parse::{ParseOptions, parse};
use serde_json::{Value, json};

use super::*;
use crate::commands::query::result::ApiResult;

const STEPS: RangeSteps = RangeSteps { start_ms: 0, end_ms: 3_600_000, step_ms: 60_000 };

#[test]
fn queries_are_found_in_rows_and_library_panels_or_skipped_with_a_reason() {
    let panel = |title: &str| json!({"title": title, "targets": [{"refId": "A", "expr": title}]});
    let dashboard = Dashboard::new(json!({"dashboard": {
        "__elements": {"one": {"model": panel("library")}},
        "__inputs": [{"name": "DS", "type": "datasource", "pluginId": "loki"}],
        "rows": [{"panels": [panel("old")]}],
        "panels": [
            {"type": "row", "targets": [{"refId": "A"}], "panels": [panel("collapsed")]},
            {"libraryPanel": {"uid": "one"}},
            {"libraryPanel": {"uid": "two", "name": "absent"}},
            {"title": "logs", "datasource": "${DS}", "targets": [{"expr": "{a=\"b\"}"}]},
            {"title": "mixed", "datasource": {"type": "datasource"}, "targets": [
                {"refId": "A", "expr": "up", "instant": true, "datasource": {"type": "prometheus"}},
                {"refId": "B", "expr": "up", "hide": true, "datasource": "Main"},
                {"refId": "C", "rawSql": "SELECT 1", "datasource": "Database"}]},
            7, null,
        ],
    }}));
    let queries = dashboard.queries().into_iter();
    let lines: Vec<_> =
        queries.map(|it| format!("{} {:?} {}", it.place, it.expression, it.is_instant)).collect();
    expect![[r#"
        "old" A Ok("old") false
        "collapsed" A Ok("collapsed") false
        "library" A Ok("library") false
        "absent" Err("the library panel is not in the file") false
        "logs" Err("its data source has the type \"loki\"") false
        "mixed" A Ok("up") true
        "mixed" B Err("it is hidden") false
        "mixed" C Err("it has no PromQL expression") false"#]]
    .assert_eq(&lines.join("\n"));
    assert!(Dashboard::new(json!([1])).queries().is_empty());
}

#[test]
fn variables_expand_as_in_grafana() {
    let overrides =
        [("set", "a"), ("set", "b")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut variables = Variables::new(STEPS, 15_000, &overrides);
    let definitions = [
        json!({"name": "job", "current": {"value": "a.b"}}),
        json!({"name": "jobs", "multi": true, "current": {"value": ["a.b", "c-d"]}}),
        json!({"name": "all", "type": "query", "includeAll": true}),
        json!({"name": "any", "allValue": ".+", "current": {"value": ["$__all"]}}),
        json!({"name": "code", "type": "custom", "query": "OK : 200, 500", "includeAll": true}),
        json!({"name": "auto", "type": "interval", "current": {"value": "$__auto_interval_auto"}}),
        json!({"name": "set", "current": {"value": "saved"}}),
        json!({"name": "node", "type": "query", "query": {"query": "label_values(up{a='1',job='$job'}, instance)"}}),
        json!({"name": "top", "type": "query", "query": "query_result(up)"}),
    ];
    variables.define(&definitions, &|name, selector| {
        assert_eq!((name, selector), ("instance", Some("up{a='1',job='a.b'}")));
        Ok(vec!["first".to_owned(), "second".to_owned()])
    });
    for (query, expected) in [
        ("$job ${job}s [[job]] $jobs", Ok(r"a.b a.bs a.b (a\\.b|c-d)")),
        ("${jobs:pipe} [[jobs:csv]] ${jobs:regex}", Ok(r"a.b|c-d a.b,c-d (a\.b|c-d)")),
        ("$all $any $code x[[[auto]]] $set $node", Ok(".* .+ (200|500) x[1m] (a|b) first")),
        (
            "$__rate_interval $__interval_ms $__range ${__to:date:seconds}",
            Ok("1m15s 60000 1h 3600"),
        ),
        ("$1 ${2} $x (?P<x>[[:alpha:]])$", Ok("$1 ${2} $x (?P<x>[[:alpha:]])$")),
        ("$top", Err("cannot expand $top: it has no saved value; set --var top=VALUE")),
        ("$x", Err("cannot expand $x: it is not defined; set --var x=VALUE")),
    ] {
        assert_eq!(variables.expand(query).as_deref().map_err(String::as_str), expected);
    }
}

#[test]
fn all_queries_of_the_shipped_dashboards_expand_to_promql() {
    let directory = Path::new("../deploy/grafana/dashboards").to_owned();
    for (path, dashboard) in dashboard::read_all(&[directory]).unwrap() {
        let mut variables = Variables::new(STEPS, 15_000, &[]);
        variables.define(dashboard.variables(), &|_, _| Ok(vec!["x".to_owned()]));
        assert!(!dashboard.queries().is_empty(), "{}", path.display());
        for query in dashboard.queries() {
            let expression = variables.expand(query.expression.unwrap()).unwrap();
            assert!(parse(&expression, &ParseOptions::all()).is_ok(), "{expression}");
        }
    }
}

#[test]
fn a_cycle_of_links_is_read_once_and_an_invalid_file_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    std::os::unix::fs::symlink(root, root.join("loop")).unwrap();
    std::fs::write(root.join("a.json"), "{}").unwrap();
    std::fs::write(root.join("notes.txt"), "").unwrap();
    assert_eq!(dashboard::read_all(&[root.to_owned()]).unwrap().len(), 1);
    std::fs::write(root.join("b.json"), "{").unwrap();
    let error = format!("{:#}", dashboard::read_all(&[root.to_owned()]).unwrap_err());
    assert!(error.contains("b.json: invalid JSON"), "{error}");
}

fn differences(varve: Value, other: Value) -> Vec<String> {
    let [varve, other] = [varve, other].map(|result| {
        let json = json!({"resultType": "matrix", "result": result});
        serde_json::from_value::<ApiResult>(json).unwrap().into_series()
    });
    Equality { tolerance: 0.01, ignored_labels: vec!["replica".to_owned()] }
        .differences(&varve, &other)
}

#[test]
fn floats_and_bucket_counts_are_equal_within_the_tolerance() {
    let float = |value: &str| json!([{"values": [[1, value]]}]);
    let histogram = |count: &str| json!([{"histograms": [[1, {"count": "1", "sum": "1", "buckets": [[0, "1", "2", count]]}]]}]);
    for (left, right, is_equal) in [
        ("100", "100.9", true),
        ("100", "102", false),
        ("0", "-0", true),
        ("0", "1e-300", false),
        ("NaN", "NaN", true),
        ("NaN", "1", false),
        ("+Inf", "Inf", true),
        ("+Inf", "-Inf", false),
        ("+Inf", "1", false),
    ] {
        assert_eq!(differences(float(left), float(right)).is_empty(), is_equal, "{left} {right}");
        assert_eq!(
            differences(histogram(left), histogram(right)).is_empty(),
            is_equal,
            "{left} {right}"
        );
    }
    assert_eq!(differences(float("1"), histogram("1")).len(), 1);
}

#[test]
fn an_ignored_label_hides_no_missing_or_duplicate_series() {
    let series = |name: &str, replica: &str, at: i64| json!({"metric": {"__name__": name, "replica": replica}, "values": [[at, "1"]]});
    let varve = json!([
        series("equal", "a", 1),
        series("twice", "a", 1),
        series("twice", "b", 1),
        series("ours", "a", 1),
        series("late", "a", 2)
    ]);
    let other = json!([
        series("twice", "c", 1),
        series("theirs", "c", 1),
        series("late", "c", 1),
        series("equal", "c", 1)
    ]);
    expect![[r#"
        late: 2 of 2 points differ, first at 1970-01-01T00:00:01.000Z: Varve no value, other 1
        ours: only in Varve
        theirs: only in the other system
        twice: 2 series in Varve, 1 in the other system"#]]
    .assert_eq(&differences(varve, other).join("\n"));
}
