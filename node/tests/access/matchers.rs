//! Logins with matchers see only their own series, although they share caches with other logins.
//!
//! Each team's name is in the metric names, label names and label values of its series, and nowhere else. So a response shows
//! whose data it has.

use std::fs;

use prost::Message;
use proto::remote_read::label_matcher::Type;
use proto::remote_read::{LabelMatcher, Query, ReadRequest};
use proto::remote_write::{Exemplar, Label, MetricMetadata, WriteRequest};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::clock::now_ms;
use testkit::http::HttpResponse;
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;
use testkit::samples::{compressed, series, snappy};
use testkit::varve::Varve;

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;
const WINDOW_MS: i64 = 10 * MINUTE_MS;

const TEAMS: [&str; 2] = ["alpha", "bravo"];

/// The token of each login is its name.
const LOGINS: &str = r#"logins:
- {name: alpha, token_sha256: 8ed3f6ad685b959ead7022518e1af76cd816f8e8ec7ccdda1ed4018e8f2223f8, rights: [read], matchers: '{team="alpha"}'}
- {name: bravo, token_sha256: f144a6907dc4284d1f9fe6a7d9b9ff53c02c1d07ba68f24d413d7ff7f757a782, rights: [read], matchers: '{region="eu", team!~"al.*"}'}
- {name: abroad, token_sha256: a6278590a4ba1f3cea117021643dbcc91fe55b1747d297472d49492295247581, rights: [read], matchers: '{region!="eu"}'}
- {name: all, token_sha256: 5ef5ef0364b6939c4ca61f34b393f7b368d1be8619647aaf83d5b395919ab629, rights: [read, write, cluster]}
"#;

/// Each login, and the teams that it sees in a cluster with the label `region="eu"`.
const READERS: [(&str, &[&str]); 4] =
    [("all", &TEAMS), ("alpha", &["alpha"]), ("bravo", &["bravo"]), ("abroad", &[])];

/// Makes a request read this cluster without `query.labels`.
const AS_SOURCE: &str = "X-Varve-Source-Of: another\r\n";

/// The start of a URL, and the value of its last parameter.
const READS: [(&str, &str); 25] = [
    ("/api/v1/query?query", "shared"),
    ("/api/v1/query?query", "shared[5m]"),
    ("/api/v1/query?query", "info(shared)"),
    ("/api/v1/query?extra_filters=%7Bjob=%22j%22%7D&query", "shared"),
    ("/api/v1/query_range?query", "sum by (team) (rate(shared[5m]))"),
    ("/api/v1/query_range?query", "max_over_time(shared[5m:1m])"),
    ("/api/v1/query_range?dedup=false&partial_response=true&query", "shared"),
    ("/api/v1/query_exemplars?start=0&end=9999999999&query", "shared"),
    ("/api/v1/series?match", "shared"),
    ("/api/v1/labels?limit", "0"),
    ("/api/v1/label/team/values?limit", "0"),
    ("/api/v1/label/__name__/values?limit", "0"),
    ("/api/v1/metadata?limit", "-1"),
    ("/api/v1/cardinality/label_names?limit", "20"),
    ("/api/v1/cardinality/label_values?label_names%5B%5D", "team"),
    ("/api/v1/cardinality/active_series?selector", "shared"),
    ("/federate?match", "shared"),
    ("/api/v1/sql?query", "SELECT * FROM shared"),
    ("/api/v1/sql?query", "SELECT team, count(*) FROM shared GROUP BY team"),
    ("/api/v1/sql?pushdown=false&query", r#"SELECT * FROM samples('{job="j"}')"#),
    ("/api/v1/sql?query", "SELECT * FROM series('shared')"),
    ("/api/v1/sql?query", "SELECT * FROM promql('shared')"),
    ("/api/v1/sql?query", "SELECT * FROM metrics"),
    ("/api/v1/sql?query", "SHOW TABLES"),
    ("/api/v1/sql?query", "DESCRIBE shared"),
];

fn start(sources: &Value) -> (TempDir, Varve) {
    let folder = tempfile::tempdir().expect("there is room");
    let logins = folder.path().join("logins.yml");
    fs::write(&logins, LOGINS).expect("there is room");
    let config = json!({"query": {"labels": {"region": "eu"}, "sources": sources}});
    let node = Varve::new(folder.path())
        .with_configuration(&config.to_string())
        .with_variable("VARVE_WEB_LOGINS_FILE", &logins.display().to_string())
        .with_variable("VARVE_ENABLE_FEATURE", "promql-experimental-functions");
    (folder, node.started())
}

fn call(node: &Varve, login: &str, start: &str, headers: &str, body: &[u8]) -> HttpResponse {
    node.request(start, &format!("Authorization: Bearer {login}\r\n{headers}"), body)
}

fn get(node: &Varve, login: &str, url: &str) -> HttpResponse {
    call(node, login, &format!("GET {url}"), "", b"")
}

fn url((start, value): (&str, &str), end_ms: i64) -> String {
    let value: Vec<String> = value.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let (first, last) = ((end_ms - WINDOW_MS) / 1000, end_ms / 1000);
    format!("{start}={}&start={first}&end={last}&time={last}&step=60", value.concat())
}

fn teams_in(text: &str) -> Vec<&'static str> {
    TEAMS.into_iter().filter(|team| text.contains(*team)).collect()
}

fn write(node: &Varve, end_ms: i64) {
    let mut request = WriteRequest::default();
    let times = || (0..=WINDOW_MS / MINUTE_MS).rev().map(move |i| end_ms - i * MINUTE_MS);
    for (team, own, other) in [("alpha", "1", "2"), ("bravo", "2", "1")] {
        let (metric, label) = (format!("only_{team}"), format!("of_{team}"));
        // `info()` would add the labels of the other team.
        for (name, instance) in [("shared", own), ("target_info", other), (metric.as_str(), own)] {
            let labels = [
                ("__name__", name),
                ("instance", instance),
                ("job", "j"),
                (label.as_str(), "1"),
                ("team", team),
            ];
            let mut written = series(&labels, times());
            let labels = vec![Label { name: "trace_id".into(), value: "1".into() }];
            written.exemplars.push(Exemplar { labels, value: 1.0, timestamp: end_ms });
            request.timeseries.push(written);
        }
        let help = "help".to_owned();
        let metadata =
            MetricMetadata { metric_family_name: metric, help, ..MetricMetadata::default() };
        request.metadata.push(metadata);
    }
    let headers = "Content-Type: application/x-protobuf\r\nContent-Encoding: snappy\r\n";
    let response = call(node, "all", "POST /api/v1/write", headers, &compressed(&request));
    assert_eq!(response.status, 204, "{}", response.text());
}

/// Writes samples that leave for the archive, and recent ones. Returns the last time of both.
fn load(node: &Varve) -> [i64; 2] {
    let status = |name: &str| {
        let body = get(node, "all", &format!("/api/v1/status/{name}")).body;
        serde_json::from_slice::<Value>(&body).unwrap_or_default()["data"].clone()
    };
    node.await_that("the archive", || status("archive")["state"] == "used");
    let recent_ms = now_ms() / MINUTE_MS * MINUTE_MS;
    let archived_ms = (recent_ms / DAY_MS - 3) * DAY_MS + 60 * MINUTE_MS;
    write(node, archived_ms);
    write(node, recent_ms);
    node.await_that("samples to leave for the archive", || {
        let has_left = |partition: &Value| partition["left_ms"].as_i64() > Some(archived_ms);
        status("cluster")["partitions"].as_array().is_some_and(|all| all.iter().all(has_left))
    });
    [archived_ms, recent_ms]
}

fn remote_read(node: &Varve, login: &str, end_ms: i64) -> String {
    let (name, value) = ("job".to_owned(), "j".to_owned());
    let query = Query {
        start_timestamp_ms: end_ms - WINDOW_MS,
        end_timestamp_ms: end_ms,
        matchers: vec![LabelMatcher { r#type: Type::Eq.into(), name, value }],
    };
    // Streamed chunks, whose labels are not compressed.
    let request = ReadRequest { queries: vec![query], accepted_response_types: vec![1] };
    let response = call(node, login, "POST /api/v1/read", "", &snappy(&request.encode_to_vec()));
    let text = String::from_utf8_lossy(&response.body).into_owned();
    assert_eq!(response.status, 200, "{text}");
    text
}

fn assert_each_reader_sees_its_teams(node: &Varve, url: &str, headers: &str) {
    // The second round can use what any login has left in a cache.
    for (login, expected) in READERS.into_iter().chain(READERS) {
        let response = call(node, login, &format!("GET {url}"), headers, b"");
        let text = response.text();
        assert_eq!(teams_in(&text), expected, "{login} {url} {headers}: {text}");
        let has_no_table = expected.is_empty() && text.contains("unknown table");
        assert!(response.status == 200 || has_no_table, "{login} {url}: {text}");
    }
}

#[test]
#[ignore = "slow"]
fn logins_that_send_the_same_requests_see_only_their_own_series() {
    let (_folder, node) = start(&json!([]));
    let [archived_ms, recent_ms] = load(&node);
    for end_ms in [archived_ms, recent_ms] {
        for read in READS {
            assert_each_reader_sees_its_teams(&node, &url(read, end_ms), "");
            assert_each_reader_sees_its_teams(&node, &url(read, end_ms), AS_SOURCE);
        }
        for (login, expected) in READERS {
            assert_eq!(teams_in(&remote_read(&node, login, end_ms)), expected, "{login}");
        }
    }
    for (filter, expected) in
        [("%7Bregion!=%22eu%22,job=%22j%22%7D", 0), ("%7Bregion=%22eu%22%7D", 2)]
    {
        let url = format!("/federate?match=shared&extra_filters={filter}");
        let response = get(&node, "all", &url);
        assert_eq!((response.status, teams_in(&response.text()).len()), (200, expected), "{url}");
    }
    let range = url(("/api/v1/query_range?query", "sum(shared)"), archived_ms);
    let responses = ["all", "alpha", "alpha"].map(|login| get(&node, login, &range));
    assert_eq!(responses.each_ref().map(|it| it.text().contains(r#","2"]"#)), [true, false, false]);
    assert_eq!(responses[2].header("cache-status"), Some("varve; hit"));

    for (start, query, status, expected) in [
        ("/api/v1/query?extra_label=team=bravo&query", "shared", 200, r#""result":[]"#),
        ("/api/v1/query?query", "absent(only_bravo)", 200, r#","1"]"#),
        ("/api/v1/sql?query", "SELECT * FROM only_bravo", 400, "unknown table"),
        ("/api/v1/sql?query", "SELECT * FROM usage", 403, "restricted to some series"),
    ] {
        let response = get(&node, "alpha", &url((start, query), recent_ms));
        assert_eq!(response.status, status, "{query}: {}", response.text());
        assert!(response.text().contains(expected), "{query}: {}", response.text());
    }
}

#[test]
fn a_selector_does_not_open_the_tsdb_status_to_a_restricted_login() {
    let (_folder, node) = start(&json!([]));
    write(&node, now_ms());
    let url = "/api/v1/status/tsdb?match%5B%5D=shared";
    let allowed = get(&node, "all", url);
    assert_eq!(allowed.status, 200, "{}", allowed.text());
    assert_eq!(teams_in(&allowed.text()), TEAMS);
    let refused = get(&node, "alpha", url);
    assert_eq!(refused.status, 403, "{}", refused.text());
    assert!(!refused.text().contains("bravo"));
}

#[test]
fn a_source_that_ignores_matchers_shows_nothing_more() {
    let address = free_socket_address().unwrap();
    let _source = PageListener::start(vec![address], |_, request| {
        let all = TEAMS.map(|team| json!({"__name__": "shared", "team": team, (team): "1"}));
        let line = request.lines().next().unwrap_or_default();
        let data = if line.contains("/series") {
            json!(all)
        } else if line.contains("/label") {
            json!(TEAMS)
        } else {
            let result = all.map(|metric| json!({"metric": metric, "values": [[1000, "1"]]}));
            json!({"resultType": "matrix", "result": result})
        };
        let body = json!({"status": "success", "data": data});
        ServedPage::new("200 OK", "application/json", &body.to_string())
    })
    .unwrap();
    let urls = [format!("http://{address}")];
    let source =
        json!({"name": "us", "type": "query_api", "urls": urls, "labels": {"region": "us"}});
    let (_folder, node) = start(&json!([source]));
    let readers: [(&str, &[&str]); 4] =
        [("all", &TEAMS), ("alpha", &["alpha"]), ("bravo", &[]), ("abroad", &TEAMS)];
    for read in [
        ("/api/v1/query?query", "count by (team) (shared)"),
        ("/api/v1/series?match", "shared"),
        ("/api/v1/labels?limit", "0"),
        ("/api/v1/label/team/values?limit", "0"),
    ] {
        for (login, expected) in readers {
            let response = get(&node, login, &url(read, 1_000_000));
            assert_eq!(response.status, 200, "{login} {read:?}: {}", response.text());
            assert_eq!(teams_in(&response.text()), expected, "{login} {read:?}");
        }
        let proxied = url(read, 1_000_000) + "&extra_label=team=alpha";
        assert_eq!(teams_in(&get(&node, "all", &proxied).text()), ["alpha"], "{proxied}");
    }
}
