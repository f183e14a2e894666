//! The manual's drop rules and blocked queries on a real node: all write protocols, through reloads.

use loadtest::otlp_request::{SentKind, SentMetric, SentPoint, encode};
use prost::Message;
use proto::{remote_write as v1, remote_write_v2 as v2};
use testkit::clock::this_second_ms;
use testkit::http::HttpResponse;
use testkit::samples::snappy;
use testkit::terminal::{Terminal, lacking};
use testkit::varve::Varve;

use crate::lines::post;
use crate::senders::snippet;

const PAGE: &str = include_str!("../../../docs/operations/reduce.md");
const PROTOCOLS: usize = 5;

fn remote_write(node: &Varve, message: &str, request: &impl Message) -> HttpResponse {
    let headers = format!(
        "Content-Type: application/x-protobuf;proto={message}\r\nContent-Encoding: snappy\r\n"
    );
    post(node, "/api/v1/write", &headers, &snappy(&request.encode_to_vec()))
}

/// Writes one sample through each protocol, and asserts that it is acknowledged.
fn write_all(node: &Varve, prefix: &str, timestamp: i64) {
    let series = v1::TimeSeries {
        labels: vec![v1::Label { name: "__name__".to_owned(), value: format!("{prefix}_v1") }],
        samples: vec![v1::Sample { value: 1.0, timestamp }],
        ..Default::default()
    };
    let request = v1::WriteRequest { timeseries: vec![series], ..Default::default() };
    assert_eq!(remote_write(node, "prometheus.WriteRequest", &request).status, 204);

    let samples = vec![v2::Sample { value: 1.0, timestamp, start_timestamp: 0 }];
    let request = v2::Request {
        symbols: vec![String::new(), "__name__".to_owned(), format!("{prefix}_v2")],
        timeseries: vec![v2::TimeSeries { labels_refs: vec![1, 2], samples, ..Default::default() }],
    };
    let response = remote_write(node, "io.prometheus.write.v2.Request", &request);
    let written = response.header("x-prometheus-remote-write-samples-written");
    assert_eq!((response.status, written), (204, Some("1")));

    let name = format!("{prefix}_otlp");
    let point = SentPoint { attributes: &[], start_ms: 0, timestamp_ms: timestamp, value: 1.0 };
    let body =
        encode(&[], &[SentMetric { name: &name, kind: SentKind::Gauge, points: vec![point] }]);
    let response = post(node, "/v1/metrics", "Content-Type: application/x-protobuf\r\n", &body);
    assert_eq!((response.status, response.text()), (200, String::new()));

    for (path, line) in [("/write", " influx=1\n"), ("/api/v1/import/prometheus", "_text 1\n")] {
        let (path, line) = (format!("{path}?timestamp={timestamp}"), format!("{prefix}{line}"));
        assert_eq!(post(node, &path, "", line.as_bytes()).status, 204, "{path}");
    }
}

/// The manual's drop rules and blocked queries, as one limits file.
fn documented_limits() -> String {
    let queries = snippet(PAGE, "blocked_queries");
    let (_, queries) = queries.split_once("anonymous:\n").expect("the example has this tenant");
    snippet(PAGE, "  regex: queue_") + queries
}

#[test]
fn rules_apply_to_all_protocols_and_follow_reloads() {
    let directory = tempfile::tempdir().expect("there is room");
    let (file, none) = (directory.path().join("limits.yml"), "overrides: {}");
    std::fs::write(&file, none).expect("there is room");
    let mut node = Varve::new(directory.path())
        .with_variable("VARVE_LIMITS_FILE", &file.display().to_string())
        .with_variable("VARVE_WEB_ENABLE_LIFECYCLE", "true");
    node.start();
    let client = node.client();
    let rules = documented_limits();
    let invalid = rules.replace("request_id", "(");
    let start_ms = this_second_ms() - 60_000;
    let steps = [(none, false), (rules.as_str(), true), (invalid.as_str(), true), (none, false)];
    for (second, (text, has_rules)) in (0_i64..).zip(steps) {
        std::fs::write(&file, text).expect("there is room");
        let (status, body) = client.post("/-/reload").expect("the node responds");
        assert_eq!(status == 200, text != invalid, "{body}");
        let at_ms = start_ms + second * 1_000;
        for (prefix, is_dropped) in [("queue", has_rules), ("app", false)] {
            write_all(&node, prefix, at_ms);
            let query = format!("{{__name__=~'{prefix}_.*'}}[500ms]");
            let stored = client.matrix(&query, at_ms).expect("it is not blocked").len();
            assert_eq!(stored, if is_dropped { 0 } else { PROTOCOLS }, "{prefix} with {text}");
        }
        let query = [("query", "app_v1{request_id =~ 'a.*'}")];
        let (status, body) = client.get("/api/v1/query", &query).expect("the node responds");
        assert_eq!(status, if has_rules { 400 } else { 200 }, "{body}");
        assert_eq!(body.contains("search the logs"), has_rules, "{body}");
    }
    let counter = r#"varve_gateway_relabel_dropped_samples_total{tenant="anonymous",rule="1"}"#;
    assert_eq!(node.own_metric(counter), 2 * PROTOCOLS as u64);
}

#[test]
fn the_checks_name_a_pattern_without_effect_and_a_file_without_drop_rules() {
    let directory = tempfile::tempdir().expect("there is room");
    let node = Varve::new(directory.path()).started();
    let mut terminal = Terminal::new();
    terminal.address.clone_from(&node.address);
    let limits = r#"overrides: {anonymous: {blocked_queries: [{pattern: ".*debug.*"}]}}"#;
    let warning = "limits.yml is valid; tenants with overrides: 1\n  warning: the pattern \".*debug.*\" \
                   is not PromQL and blocks no query; is `regex: true` missing?";
    let dashboard = r#"{"title": "Shop", "panels": [{"title": "Queue"}]}"#;
    for (command, file, text, status, expected) in [
        ("check limits", "limits.yml", limits, 0, warning),
        ("usage check", "shop.json", dashboard, 1, "varve: invalid drop rules: shop.json:"),
    ] {
        std::fs::write(terminal.folder.path().join(file), text).expect("there is room");
        let (code, output) = terminal.run(&format!("varve {command} {file}"));
        assert_eq!((code, lacking(&output, expected)), (Some(status), None), "{output}");
    }
}
