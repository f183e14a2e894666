//! The reference documents are written by the program itself: flags from its command line, metrics
//! from a running node. `cargo xtask fix` writes them anew; this test fails when they are stale.
//!
//! Needs `promtool` of the package `prometheus`.

use std::convert::Infallible;
use std::fmt::Write;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use expect_test::expect_file;
use node::{Cli, Config, Node};
use testkit::http::{request_bytes, send};
use testkit::samples::snappy;
use testkit::wait::{await_some, await_true};

/// Longest wait for the node to use its archive, whose metrics are there then.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn flags_are_documented() {
    expect_file!["../../../docs/reference/flags.md"].assert_eq(&Cli::reference());
}

/// A job whose discovery fails, with a target that is down and one that cannot be scraped; rules, and an Alertmanager.
const SCRAPED: &str = "\
scrape_configs:
  - job_name: node
    scrape_interval: 100ms
    static_configs: [{targets: [\"127.0.0.1:1\", \"127.0.0.1:2\"]}]
    http_sd_configs: [{url: \"http://127.0.0.1:1/\"}]
    relabel_configs:
      - {source_labels: [__address__], regex: .*:2, target_label: __scrape_interval__, replacement: soon}
rule_files: [rules.yml]
query: {sources: [{name: a, type: varve, urls: [\"http://127.0.0.1:1\"], until: 2020-01-01, tenants: [b]}]}
alerting: {alertmanagers: [{static_configs: [{targets: [\"127.0.0.1:1\"]}]}]}
";

const RULES: &str = "groups: [{name: a, rules: [{record: b, expr: up}]}]\n";

const LIMITS: &str = "\
overrides:
  anonymous:
    metric_relabel_configs: [{source_labels: [__name__], regex: scrape_series_added, action: drop}]
";

const NOTIFIED: &str = "\
route: {receiver: hook}
receivers: [{name: hook, webhook_configs: [{url: \"http://127.0.0.1:1/\"}]}]
";

/// What shows once all of that has begun.
const SCRAPED_METRICS: [&str; 9] = [
    "\nprometheus_sd_discovered_targets{",
    "\nprometheus_sd_refresh_failures_total{",
    "\nprometheus_target_interval_length_seconds_count{",
    "\nprometheus_target_sync_failed_total{",
    "\nprometheus_target_sync_length_seconds_count{",
    "\nvarve_gateway_relabel_dropped_samples_total{",
    "\nvarve_notifications_errors_total{",
    "\nvarve_notifications_failed_total{",
    "\nvarve_rules_file_differs{",
];

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "needs promtool"]
fn metrics_are_documented_and_promtool_finds_no_fault() {
    let dir = tempfile::tempdir().expect("there is room for a store");
    let storage = format!("--storage.path={}", dir.path().display());
    let archive = format!("--archive.url={}/archive", dir.path().display());
    let file = dir.path().join("prometheus.yml");
    let notified = dir.path().join("alertmanager.yml");
    let limits = dir.path().join("limits.yml");
    for (path, text) in [
        (&file, SCRAPED),
        (&dir.path().join("rules.yml"), RULES),
        (&notified, NOTIFIED),
        (&limits, LIMITS),
    ] {
        std::fs::write(path, text).expect("there is room for a file");
    }
    let notified = format!("--alertmanager.config-file={}", notified.display());
    let file = format!("--config.file={}", file.display());
    let limits = format!("--limits.file={}", limits.display());
    let address = "--web.listen-address=127.0.0.1:0";
    let config = Config::from_args([&storage, &archive, &file, &notified, &limits, address]);
    let runtime = tokio::runtime::Runtime::new().expect("the system has threads left");
    let text = runtime.block_on(async {
        let node = Node::start(config.expect("the arguments are valid")).await.expect("it starts");
        let address = node.address();
        let text = tokio::task::spawn_blocking(move || {
            let is_used = || get(address, "/api/v1/status/archive").contains(r#""state":"used""#);
            assert!(await_true(ARCHIVE_TIMEOUT, is_used), "the archive is a folder of its own");
            // Families with labels show once something has happened to them.
            let range = "/api/v1/query_range?query=up&start=0&end=60&step=15";
            for path in ["/-/ready", "/api/v1/query?query=1", range, "/api/v1/labels"] {
                get(address, path);
            }
            let unfinished = request_bytes("GET /api/v1/query?query=(", "", b"");
            assert_eq!(send(&address.to_string(), &unfinished).status, 400);
            // The first one has no name, and the other one a name that is too long.
            post(address, "/api/v1/write", &series("a", "b"));
            post(address, "/api/v1/write", &series("__name__", &"b".repeat(300_000)));
            let has_scraped = || {
                let text = get(address, "/metrics");
                let is_there = SCRAPED_METRICS.iter().all(|name| text.contains(name));
                Ok::<_, Infallible>(is_there.then_some(text))
            };
            let scraped = await_some(SCRAPE_TIMEOUT, has_scraped).expect("looking cannot fail");
            scraped.expect("a job has all metrics after two scrapes")
        });
        let text = text.await;
        node.stop().await.expect("it stops");
        text.expect("the request ends")
    });
    expect_file!["../../../docs/reference/metrics.md"].assert_eq(&metrics_reference(&text));
    let faults = faults_in_metrics(&text);
    // Prometheus has given those their names.
    let mut ours = faults.lines().filter(|line| !line.starts_with("prometheus_"));
    assert_eq!(ours.next(), None, "{text}");
}

/// What `promtool check metrics` says.
fn faults_in_metrics(text: &str) -> String {
    let mut promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("promtool is installed");
    let mut stdin = promtool.stdin.take().expect("it is piped");
    stdin.write_all(text.as_bytes()).expect("promtool reads all of it");
    drop(stdin);
    let said = promtool.wait_with_output().expect("promtool ends");
    let faults = [said.stdout, said.stderr].concat();
    assert_eq!(said.status.success(), faults.is_empty(), "{}", said.status);
    String::from_utf8(faults).expect("promtool writes text")
}

/// A request of remote write 1.0 with one series that has one label and one sample.
fn series(name: &str, value: &str) -> Vec<u8> {
    let label = [field(1, name.as_bytes()), field(2, value.as_bytes())].concat();
    let sample = field(2, b"\x10\x01");
    let request = field(1, &[field(1, &label), sample].concat());
    snappy(&request)
}

/// A field of protobuf with its length.
fn field(number: u8, contents: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    prost::encoding::encode_varint(contents.len() as u64, &mut bytes);
    bytes.extend_from_slice(contents);
    bytes
}

fn get(address: SocketAddr, path: &str) -> String {
    let response = send(&address.to_string(), &request_bytes(&format!("GET {path}"), "", b""));
    assert_eq!(response.status, 200, "{path}: {}", response.text());
    response.text()
}

fn post(address: SocketAddr, path: &str, body: &[u8]) {
    let headers = "Content-Encoding: snappy\r\nContent-Type: application/x-protobuf\r\n";
    let response =
        send(&address.to_string(), &request_bytes(&format!("POST {path}"), headers, body));
    assert_eq!(response.status, 400, "{path}: {}", response.text());
}

/// One row a metric family, by name.
fn metrics_reference(text: &str) -> String {
    let mut rows: Vec<(String, String, String)> = Vec::new();
    let comments = text.lines().filter_map(|line| line.strip_prefix("# "));
    let mut help = "";
    for comment in comments {
        let mut words = comment.splitn(3, ' ');
        match (words.next(), words.next(), words.next()) {
            (Some("HELP"), Some(_), Some(text)) => help = text,
            (Some("TYPE"), Some(name), Some(kind)) => {
                rows.push((name.to_owned(), kind.to_owned(), help.to_owned()));
            }
            _ => {}
        }
    }
    rows.sort();
    rows.dedup();
    let mut page =
        "# Metrics\n\nWhat a node shows on `/metrics`. Written by `cargo xtask fix`.\n\n\
                    | metric | type | meaning |\n|---|---|---|\n"
            .to_owned();
    for (name, kind, help) in rows {
        let help = help.trim_end_matches('.').replace('|', "\\|");
        writeln!(page, "| `{name}` | {kind} | {help} |").expect("a String takes any text");
    }
    page
}
