//! The dashboards of the web UI count as readers in usage reports and in checks of drop rules.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::command::{ask, run};
use testkit::varve::Varve;

/// A bundled dashboard shows the first metric.
const SERIES: &str = "project_ai_tokens_total 1\nqueue_length{pod=\"a\"} 1\nunread 1\n";

struct Fixture {
    node: Varve,
    directory: TempDir,
}

impl Fixture {
    fn start() -> Self {
        let directory = tempfile::tempdir().expect("the disk has space");
        let dashboards = directory.path().join("dashboards");
        fs::create_dir(&dashboards).expect("the disk has space");
        let node = Varve::new(directory.path())
            .with_variable("VARVE_WEB_DASHBOARDS_PATH", &dashboards.to_string_lossy())
            .started();
        let response = node.request("POST /api/v1/import/prometheus", "", SERIES.as_bytes());
        assert_eq!(response.status, 204, "{}", response.text());
        Self { node, directory }
    }

    fn add_dashboard(&self, name: &str, contents: &str) {
        let path = self.directory.path().join("dashboards").join(name);
        fs::write(path, contents).expect("the disk has space");
    }

    /// The exit code and the output of `varve usage check` for one rule on metric names.
    fn check(&self, action: &str, names: &str, flags: &[&str]) -> (Option<i32>, String) {
        let path = self.directory.path().join("drop.yml");
        let rules = json!([{"source_labels": ["__name__"], "regex": names, "action": action}]);
        fs::write(&path, rules.to_string()).expect("the disk has space");
        let url = self.node.url();
        run(&[&["usage", "check", &*path.to_string_lossy(), "--url", &url], flags].concat())
    }

    fn report(&self) -> Value {
        let output = ask(&["usage", "--url", &self.node.url(), "--output=json"]);
        serde_json::from_str(&output.expect("the node responds")).expect("the report is JSON")
    }
}

fn used_metrics(report: &Value) -> Vec<&str> {
    let metrics = report["metrics"].as_array().expect("the report lists metrics");
    let used = metrics.iter().filter(|metric| metric["used"] == true);
    let mut names: Vec<&str> = used.filter_map(|metric| metric["metric"].as_str()).collect();
    names.sort_unstable();
    names
}

#[test]
fn a_bundled_dashboard_protects_only_series_that_exist() {
    let fixture = Fixture::start();
    let (code, output) = fixture.check("drop", "project_ai_tokens_total", &[]);
    assert_eq!(code, Some(3), "{output}");
    assert!(output.contains(r#"dashboard "Dependencies", panel"#), "{output}");

    for (ignored, expected) in [("{__name__=~'project_.+'}", 0), ("{__name__=~'node_.+'}", 3)] {
        let (code, output) = fixture.check("drop", "project_ai_.+", &["--ignore", ignored]);
        assert_eq!(code, Some(expected), "{output}");
    }

    let (code, output) = fixture.check("keep", "project_ai_tokens_total", &[]);
    assert_eq!(code, Some(0), "{output}");
    assert!(!output.contains("dashboard"), "{output}");
}

#[test]
fn added_dashboards_count_without_a_restart_and_a_broken_file_gives_a_warning() {
    let fixture = Fixture::start();
    assert_eq!(used_metrics(&fixture.report()), ["project_ai_tokens_total"]);

    let panel = json!({"title": "Queue", "targets": [{"expr": "queue_length + panics"}]});
    fixture.add_dashboard("shop.json", &json!({"title": "Shop", "panels": [panel]}).to_string());
    fixture.add_dashboard("cut.json", "{");
    let report = fixture.report();
    assert_eq!(used_metrics(&report), ["project_ai_tokens_total", "queue_length"]);
    assert!(report["warnings"].to_string().contains("cannot read cut.json: invalid JSON"));

    for (metric, loss) in [("queue_length", "loses 1 series"), ("panics", "loses future series")] {
        let (code, output) = fixture.check("drop", metric, &[]);
        assert_eq!(code, Some(3), "{output}");
        assert!(output.contains(loss), "{output}");
        assert!(output.contains(r#"dashboard "Shop", panel "Queue""#), "{output}");
    }
}
