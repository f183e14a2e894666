//! What dashboard and rule files use, without a server.

use promql::usage::LabelUse;

use super::*;
use crate::dashboard::Dashboard;

fn analyzed(model: Value) -> FileReaders {
    let mut readers = FileReaders::new();
    dashboards::add(&mut readers, Path::new("a.json"), &Dashboard::new(model));
    readers
}

/// Sorted, as `matchers labels`, with `*` for all labels.
fn uses(readers: &FileReaders) -> Vec<String> {
    let uses = readers.selectors.iter().map(|(_, selector)| {
        let matchers = Vec::from_iter(selector.matchers.iter().map(ToString::to_string)).join(",");
        let labels = match &selector.labels {
            LabelUse::Only(names) => Vec::from_iter(names.clone()).join(","),
            LabelUse::AllExcept(_) => "*".to_owned(),
        };
        format!("{} {labels}", matchers.replace("__name__=", "").replace('"', "")).trim().to_owned()
    });
    Vec::from_iter(uses.collect::<std::collections::BTreeSet<_>>())
}

#[test]
fn variables_stand_for_every_value_that_can_be_chosen() {
    let variables = json!([
        {"name": "job", "type": "query", "current": {"value": "api"}},
        {"name": "op", "type": "custom", "query": "sum, Largest : max"},
        {"name": "group", "type": "custom", "query": "pod,zone"},
        {"name": "k", "type": "textbox", "query": "5"},
        {"name": "filter", "type": "constant", "query": "job=\"$job\""},
    ]);
    for (query, expected, warnings) in [
        (r#"sum(rate(a{job="$job",code="500"}[$__rate_interval]))"#, "code=500,a code,job", 0),
        ("sum(increase(a{job=~'${job:regex}'}[${__range_s}s] offset $shift))", "a job", 0),
        ("sum(rate(a[[[window]]])) # isn't $this\n / $__interval_ms", "a", 0),
        ("topk($k, sum by ($group) (a))", "a pod; a zone", 0),
        ("$op(a)", "a; a *", 0),
        ("sum(a{$filter})", "a job", 0),
        ("sum by ($undefined) (a)", "a *", 0),
        ("sum(a{$undefined='x'})", "a *", 0),
        ("sum(${job}_total)", "api_total; ~.*_total", 0),
        ("{__name__=~'$job'}", "*; ~api *", 1),
        ("median({__name__=~'a.+'}) + b", "~a.+ *; ~b *; ~median *", 1),
    ] {
        let readers = analyzed(
            json!({"templating": {"list": variables}, "panels": [{"targets": [{"expr": query}]}]}),
        );
        assert_eq!(uses(&readers).join("; "), expected, "{query}");
        assert_eq!(readers.warnings.len(), warnings, "{query}: {:?}", readers.warnings);
    }
}

#[test]
fn queries_are_found_in_all_parts_of_a_dashboard() {
    let loki = json!({"type": "loki"});
    let readers = analyzed(json!({"dashboard": {
        "title": "Shop",
        "__elements": {"one": {"model": {"targets": [{"expr": "library"}]}}},
        "annotations": {"list": [{"name": "Deploys", "enable": false, "expr": "deploys"}]},
        "templating": {"list": [
            {"name": "a", "type": "query", "query": {"query": "label_values(up{x='$x',y='$y'}, pod)"}},
            {"name": "b", "type": "query", "query": "query_result(sum(result))"},
            {"name": "c", "type": "adhoc", "filters": [{"key": "zone"}]},
        ]},
        "panels": [
            {"type": "row", "datasource": loki, "panels": [{"targets": [{"expr": "hidden", "hide": true}]}]},
            {"datasource": loki, "targets": [{"expr": "{job='a'} |= 'b'"}]},
            {"libraryPanel": {"uid": "one"}},
            {"title": "Missing", "libraryPanel": {"uid": "two"}},
        ],
        "elements": {"panel-1": {"query": {"kind": "DataQuery", "group": "prometheus", "spec": {"expr": "v2"}}}},
    }}));
    assert_eq!(
        uses(&readers),
        ["deploys *", "hidden *", "library *", "result zone", "up pod,x,y,zone", "v2 *"]
    );
    let warnings = Vec::from_iter(readers.warnings);
    assert!(
        matches!(&warnings[..], [only] if only.contains(r#""Shop", panel "Missing""#)),
        "{warnings:?}"
    );
    assert_eq!(analyzed(json!([1])).warnings.len(), 1);
}

#[test]
fn a_query_counts_if_its_saved_type_or_its_variable_uses_promql() {
    let variables = json!([
        {"name": "ds", "type": "datasource", "query": "prometheus"},
        {"name": "logs", "type": "datasource", "query": "loki"},
    ]);
    for (plugin, uid, expected) in [
        ("influxdb", "${ds}", "a *"),
        ("influxdb", "${ds:raw}", "a *"),
        ("influxdb", "[[ds]]", "a *"),
        ("prometheus", "$logs", "a *"),
        ("loki", "$logs", ""),
    ] {
        let target = json!({"expr": "a", "datasource": {"type": plugin, "uid": uid}});
        let model = json!({"templating": {"list": variables}, "panels": [{"targets": [target]}]});
        assert_eq!(uses(&analyzed(model)).concat(), expected, "{plugin} {uid}");
    }
    let query = json!({"kind": "DataQuery", "group": "influxdb", "datasource": {"name": "${ds}"}, "spec": {"expr": "a"}});
    let variable =
        json!({"kind": "DatasourceVariable", "spec": {"name": "ds", "pluginId": "prometheus"}});
    let v2 = json!({"variables": [variable], "elements": {"panel-1": {"query": query}}});
    assert_eq!(uses(&analyzed(v2)), ["a *"]);
}

#[test]
fn queries_in_alert_templates_count() {
    let folder = tempfile::tempdir().unwrap();
    let summary = "load is {{ query `load1` }}";
    let rules = json!([{"alert": "A", "expr": "sum by (job) (a) > 1", "annotations": {"summary": summary}}]);
    let file = json!({"groups": [{"name": "g", "rules": rules}]});
    std::fs::write(folder.path().join("a.yml"), file.to_string()).unwrap();
    let mut readers = FileReaders::new();
    rule_files::add(&mut readers, folder.path()).unwrap();
    assert_eq!(uses(&readers), ["a job", "~load1 *", "~query *"]);
}

#[test]
fn names_cannot_control_the_terminal() {
    assert_eq!(show::printable(&json!("é\u{1b}[2J\n")), r"é\u{1b}[2J\n");
}

#[test]
fn variables_of_schema_v2_count_also_in_rows() {
    let custom =
        |name, query| json!({"kind": "CustomVariable", "spec": {"name": name, "query": query}});
    let query = json!({"kind": "DataQuery", "group": "prometheus", "spec": {"expr": "sum by ($group) ($metric)"}});
    let row = json!({"kind": "RowsLayoutRow", "spec": {"variables": [custom("group", "pod"), custom("metric", "c")]}});
    let grouping =
        json!({"kind": "GroupByVariable", "spec": {"name": "by", "current": {"value": ["zone"]}}});
    let readers = analyzed(json!({
        "variables": [custom("metric", "a,b"), grouping],
        "layout": {"kind": "RowsLayout", "spec": {"rows": [row]}},
        "elements": {"panel-1": {"query": query}},
    }));
    assert_eq!(uses(&readers), ["a pod,zone", "b pod,zone", "c pod,zone"]);
    assert!(readers.warnings.is_empty(), "{:?}", readers.warnings);
}
