//! Influx lines and pushed text against a real node, from the manual's snippets and from client libraries.

use std::io::Write;
use std::process::Command;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;
use testkit::http::{HttpResponse, send};
use testkit::varve::Varve;

use crate::senders::{python, run, snippet};

const PAGE: &str = include_str!("../../../docs/operations/opentelemetry.md");
const URL: &str = "http://localhost:9009";

const PUSHGATEWAY_EXAMPLE: &str = r#"
from prometheus_client import CollectorRegistry, Gauge, push_to_gateway

registry = CollectorRegistry()
Gauge("backup_files", "Files in the last backup.", registry=registry).set(1200)
push_to_gateway(
    "http://localhost:9009/api/v1/import/prometheus",
    job="backup",
    grouping_key={"path": "/var/lib"},
    registry=registry,
)
"#;

const INFLUXDB_EXAMPLE: &str = r#"
import os

from influxdb_client import InfluxDBClient, Point
from influxdb_client.client.write_api import SYNCHRONOUS

token = os.environ.get("VARVE_TOKEN")
with InfluxDBClient("http://localhost:9009", token, org="-", enable_gzip=True) as client:
    point = Point("pump").tag("site", "north hall").field("rpm", 1450).field("running", True)
    client.write_api(SYNCHRONOUS).write("-", record=point)
"#;

/// Telegraf's output for InfluxDB 1. The manual shows the one for InfluxDB 2.
const TELEGRAF_V1: &str = r#"
[[outputs.influxdb]]
  urls = ["http://localhost:9009/influx"]
"#;

const PARTIAL_WRITE: &str = r#"partial write: 1 of 3 samples rejected: line 2, column 14: expected a number, a boolean or a quoted string: "room celsius=warm""#;

const TOKEN: &str = "write";
const LOGINS: &str = "logins:\n- {name: sender, rights: [write, read], \
    token_sha256: 10fd874b68dad080ed706762c8e163dabb20514bddae38fb159c56f714a3b143}\n";

/// `headers` end with line breaks.
pub(crate) fn post(node: &Varve, path: &str, headers: &str, body: &[u8]) -> HttpResponse {
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n{headers}\r\n{:x}\r\n",
        node.address,
        body.len()
    );
    send(&node.address, &[head.as_bytes(), body, b"\r\n0\r\n\r\n"].concat())
}

fn get(node: &Varve, path: &str) -> HttpResponse {
    node.request(&format!("GET {path}"), &format!("Authorization: Token {TOKEN}\r\n"), b"")
}

fn json(response: &HttpResponse) -> Value {
    serde_json::from_slice(&response.body).expect("the response is JSON")
}

fn post_form(node: &Varve, path: &str, name: &str, value: &str) -> Value {
    let headers = format!(
        "Authorization: Token {TOKEN}\r\nContent-Type: application/x-www-form-urlencoded\r\n"
    );
    let form =
        url::form_urlencoded::Serializer::new(String::new()).append_pair(name, value).finish();
    json(&post(node, path, &headers, form.as_bytes()))
}

fn value(node: &Varve, query: &str) -> Value {
    post_form(node, "/api/v1/query", "query", query)["data"]["result"][0]["value"][1].clone()
}

#[test]
#[ignore = "needs curl"]
fn the_snippets_for_curl_and_prometheus_client_store_their_samples() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Varve::new(directory.path());
    node.start();
    for path in ["/write", "/api/v1/import/prometheus"] {
        run(Command::new("sh").arg("-ec").arg(snippet(PAGE, path).replace(URL, &node.url())));
    }
    run(python().arg("-c").arg(PUSHGATEWAY_EXAMPLE.replace(URL, &node.url())));
    assert_eq!(value(&node, r#"room_celsius{floor="2"}"#), "21.5");
    assert_eq!(value(&node, r#"queue_length{queue="mail"}"#), "7");
    assert_eq!(value(&node, r#"backup_files{job="backup",path="/var/lib"}"#), "1200");
    let (_, metadata) =
        node.client().get("/api/v1/metadata", &[("metric", "backup_files")]).unwrap();
    assert!(metadata.contains("Files in the last backup."), "{metadata}");
}

#[test]
fn errors_name_a_wrong_time_unit() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Varve::new(directory.path());
    node.start();
    assert_eq!(post(&node, "/write", "", b"m f=1").status, 204);
    let now_ms = testkit::clock::now_ms();
    for (precision, time) in
        [("ns", now_ms / 1_000), ("ms", now_ms / 1_000), ("s", now_ms), ("s", now_ms * 1_000_000)]
    {
        let path = format!("/write?precision={precision}");
        let error = post(&node, &path, "", format!("m f=1 {time}").as_bytes()).text();
        assert!(error.contains("wrong time unit"), "{precision} {time}: {error}");
    }
}

#[test]
#[ignore = "needs python"]
fn influxdb_client_and_requests_like_telegrafs_write_with_a_token() {
    let directory = tempfile::tempdir().unwrap();
    let logins = directory.path().join("logins.yml");
    std::fs::write(&logins, LOGINS).unwrap();
    let mut node = Varve::new(directory.path())
        .with_variable("VARVE_WEB_LOGINS_FILE", logins.to_str().unwrap());
    node.start();
    let script = INFLUXDB_EXAMPLE.replace(URL, &node.url())
        + "
    assert client.ping() and client.health().status == 'pass' and client.ready().status == 'ready'
    assert client.buckets_api().find_bucket_by_name('a').name == 'a'
    assert client.buckets_api().create_bucket(bucket_name='b').name == 'b'
";
    run(python().arg("-c").arg(script).env("VARVE_TOKEN", TOKEN));
    assert_eq!(value(&node, r#"pump_rpm{site="north hall"} + pump_running"#), "1451");
    let page = get(&node, "/query?g0.expr=up");
    assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));

    let telegraf_v2 = snippet(PAGE, "[[outputs.influxdb_v2]]");
    for (output, configuration, path) in [
        ("influxdb", TELEGRAF_V1, "/write?db=telegraf"),
        ("influxdb_v2", telegraf_v2.as_str(), "/api/v2/write?bucket=&org="),
    ] {
        let base = configuration.split('"').find_map(|it| it.strip_prefix(URL)).unwrap();
        let created =
            post_form(&node, &format!("{base}/query"), "q", r#"CREATE DATABASE "telegraf""#);
        assert_eq!(created.to_string(), r#"{"results":[{"statement_id":0}]}"#);
        let listed = get(&node, &format!("{base}/query?db=telegraf&q=SHOW+DATABASES"));
        assert_eq!(json(&listed)["results"][0]["series"][0]["values"][0][0], "telegraf");
        let write = |token: &str, lines: &str| {
            let mut body = GzEncoder::new(Vec::new(), Compression::default());
            body.write_all(lines.as_bytes()).unwrap();
            let headers = format!(
                "Authorization: Token {token}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Encoding: gzip\r\n"
            );
            post(&node, &format!("{base}{path}"), &headers, &body.finish().unwrap())
        };
        let now_ms = testkit::clock::now_ms();
        let line = format!("{output},host=a uptime=60u,uptime_format=\" 0:01\" {now_ms}000000\n");
        assert_eq!([write("wrong", &line).status, write(TOKEN, &line).status], [401, 204]);
        let partial = write(TOKEN, &format!("{line}room celsius=warm\n{output},host=a users=2i\n"));
        assert_eq!(
            (partial.status, partial.header("content-type")),
            (400, Some("application/json"))
        );
        assert_eq!(json(&partial)["error"], PARTIAL_WRITE);
        assert_eq!(json(&partial)["message"], PARTIAL_WRITE);
        assert_eq!(value(&node, &format!("{output}_uptime + {output}_users")), "62");
    }
}

#[test]
fn open_metrics_may_have_crlf_line_ends() {
    let directory = tempfile::tempdir().unwrap();
    let node = Varve::new(directory.path()).started();
    for (name, headers) in
        [("a_seconds", "Content-Type: application/openmetrics-text\r\n"), ("b_seconds", "")]
    {
        let body = format!(
            "# TYPE {name} counter\r\n# UNIT {name} seconds\r\n# HELP {name} Busy time.\r\n\
             {name}_total{{cpu=\"0\"}} 3\r\n{name}_total{{cpu=\"1\"}} 4 # {{id=\"x\"}} 0.5\r\n# EOF\r\n"
        );
        let response = post(&node, "/api/v1/import/prometheus", headers, body.as_bytes());
        assert_eq!(response.status, 204, "{}", response.text());
        assert_eq!(value(&node, &format!("sum({name}_total)")), "7");
        let metadata = json(&get(&node, "/api/v1/metadata"));
        assert_eq!(metadata["data"][name][0]["help"], "Busy time.", "{metadata}");
        let found = json(&get(&node, &format!("/api/v1/query_exemplars?query={name}_total")));
        assert_eq!(found["data"][0]["exemplars"][0]["value"], "0.5", "{found}");
    }
}
