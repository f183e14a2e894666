//! The dashboards in `deploy/grafana`: every query parses, and every metric that it asks for is one that there is.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use model::labels::METRIC_NAME;
use promql::parse::{ParseOptions, parse};
use serde_json::Value;

const DASHBOARDS: &str = "../deploy/grafana/dashboards";

/// What has metrics: nodes, recorded rules, the demo's application, and exporters. Of a node_exporter, these are the
/// names that Debian's 1.5 shows on a usual host.
const METRICS: &str = "../docs/reference/metrics.md";
const RULES: &str = "../deploy/rules";
const DEMO: &str = "src/commands/demo/metrics.json";
const NODE_EXPORTER: &str = include_str!("dashboards/node_exporter.txt");

/// Whoever evaluates rules writes this one.
const ALERTS: &str = "ALERTS";

/// The names of a histogram's series end so.
const OF_HISTOGRAMS: [&str; 3] = ["_bucket", "_count", "_sum"];

fn text(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).expect("it is in the checkout")
}

fn files(folder: &str) -> Vec<String> {
    let files = fs::read_dir(folder).expect("it is in the checkout").map(|entry| {
        let path = entry.expect("it can be read").path();
        path.is_file().then(|| text(&path))
    });
    files.flatten().collect()
}

/// Each panel that shows something, with the title of its dashboard.
fn panels() -> Vec<(String, Value)> {
    let folders = fs::read_dir(DASHBOARDS).expect("it is in the checkout");
    let folders = folders.map(|folder| folder.expect("it can be read").path());
    let dashboards = folders.flat_map(|folder| files(&folder.to_string_lossy()));
    let panels = dashboards.flat_map(|text| {
        let mut dashboard: Value = serde_json::from_str(&text).expect("a dashboard is JSON");
        let title = dashboard["title"].as_str().unwrap_or_default().to_owned();
        let Value::Array(panels) = dashboard["panels"].take() else { return vec![] };
        panels.into_iter().map(|panel| (title.clone(), panel)).collect()
    });
    panels.filter(|(_, panel)| panel["type"] != "row").collect()
}

/// As Grafana fills a query's variables in.
fn filled_in(query: &str) -> String {
    let names = ["$cluster", "$namespace", "$job", "$instance"];
    let query = names.iter().fold(query.to_owned(), |query, name| query.replace(name, ".*"));
    query.replace("$__rate_interval", "1m")
}

/// Names of all metrics that somebody may have.
fn known() -> BTreeSet<String> {
    let page = text(METRICS);
    let documented = page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let rules = files(RULES).concat();
    let recorded = rules.lines().filter_map(|line| line.trim_start().strip_prefix("- record: "));
    let demo: Value = serde_json::from_str(&text(DEMO)).expect("it is JSON");
    let jobs = demo["jobs"].as_array().expect("there are jobs").iter();
    let families = jobs.flat_map(|job| job["families"].as_array().expect("there are families"));
    let shown = families.filter_map(|family| family["name"].as_str());
    let names =
        documented.chain(recorded).chain(shown).chain(NODE_EXPORTER.lines()).chain([ALERTS]);
    names.map(str::to_owned).collect()
}

#[test]
fn every_query_asks_for_metrics_that_there_are() {
    let (known, mut queries) = (known(), 0);
    let is_known = |name: &str| {
        let histogram = OF_HISTOGRAMS.iter().find_map(|end| name.strip_suffix(end));
        known.contains(name) || histogram.is_some_and(|name| known.contains(name))
    };
    for (dashboard, panel) in panels() {
        for target in panel["targets"].as_array().expect("a panel has queries") {
            let query = filled_in(target["expr"].as_str().expect("a query is text"));
            let place = format!("{dashboard}, {}: {query}", panel["title"]);
            assert!(!query.contains('$'), "{place} has an unknown variable");
            let parsed = parse(&query, &ParseOptions::default());
            let expr = parsed.unwrap_or_else(|error| panic!("{place}: {error}"));
            for selector in expr.selectors() {
                let name = selector.iter().find(|matcher| matcher.name() == METRIC_NAME);
                let name = name.expect("each selector names its metric").value();
                assert!(is_known(name), "{place}: there is no metric {name}");
            }
            queries += 1;
        }
    }
    assert!(queries > 100, "the dashboards have more queries than {queries}");
}

#[test]
fn every_panel_says_what_it_means() {
    for (dashboard, panel) in panels() {
        let description = panel["description"].as_str().unwrap_or_default();
        assert!(description.ends_with('.'), "{dashboard}, {}", panel["title"]);
        let unit = &panel["fieldConfig"]["defaults"]["unit"];
        assert!(unit.as_str().is_some_and(|unit| !unit.is_empty()), "{dashboard}, {panel}");
    }
}
