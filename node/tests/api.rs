//! The HTTP API of a real node, call by call as `tests/api/*.txt` have them: what Grafana sends, what a
//! node tells about itself, and what nobody should send.

#[path = "api/call.rs"]
mod call;
#[path = "api/series_ranges.rs"]
mod series_ranges;
#[path = "api/served_dashboards.rs"]
mod served_dashboards;

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::sync::mpsc::{TryRecvError, sync_channel};
use std::time::Duration;

use tempfile::TempDir;
use testkit::clock::Stopwatch;
use testkit::process::peak_memory_bytes;
use testkit::samples::{self, T0_MS};
use testkit::varve::Varve;

/// How much longer good questions may take beside bad ones than alone. They share the cores with those, and
/// with a sender that is as busy.
const SLOWDOWN_MAX: u32 = 50;

/// Good questions that tell how long one takes alone.
const ALONE: usize = 200;

/// The most memory that a node takes while it refuses what is bad: a few forms of 10 MiB, unpacked, and
/// what it has at rest.
const MEMORY_BYTES_MAX: u64 = 400 << 20;

/// A node with some samples, and its folder.
fn node(variables: &[(&str, &str)]) -> (Varve, TempDir) {
    let folder = tempfile::tempdir().expect("there is room");
    let node = Varve::new(folder.path()).with_variables(variables).started();
    let body = samples::compressed(&samples::write_request());
    let answer = node.request("POST /api/v1/write", "", &body);
    assert_eq!(answer.status, 204, "{}", answer.text());
    (node, folder)
}

/// Makes every call of a file.
fn check(node: &Varve, file: &str) {
    let calls = call::read(file);
    assert!(calls.len() >= 3, "{} calls were found", calls.len());
    let wrong: Vec<_> = calls.iter().filter_map(|call| call.check(&node.address).err()).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn grafana_gets_what_it_expects() {
    let (node, _folder) = node(&[]);
    check(&node, include_str!("api/grafana.txt"));
}

#[test]
fn grafana_finds_exemplars_and_names_that_a_path_cannot_have() {
    let (node, _folder) = node(&[]);
    check(&node, include_str!("api/grafana_names.txt"));
}

#[test]
fn a_slow_query_is_logged_with_the_panel_that_asks_it() {
    let (node, _folder) = node(&[("VARVE_QUERY_LOG_SLOWER_THAN", "1ms")]);
    let path = "/api/v1/query?time=4&query=quantile_over_time(0.9,vector(1)%5B10m:1ms%5D)";
    let panel = "X-Dashboard-Uid: ad0bc1e\r\nX-Panel-Id: 4 level=error\r\n";
    assert_eq!(node.request(&format!("GET {path}"), panel, b"").status, 200);
    let log = node.log();
    let line = log.lines().find(|line| line.contains("\"slow query\"")).expect("it is logged");
    for part in [
        "outcome=answered tenant=anonymous dashboard=ad0bc1e panel=4?level?error start_ms=4000",
        "query=quantile_over_time(0.9,vector(1)[10m:1ms])",
    ] {
        assert!(line.contains(part), "{line}");
    }
}

#[test]
fn a_node_tells_about_itself() {
    let folder = tempfile::tempdir().expect("there is room");
    let file = folder.path().join("prometheus.yml");
    let text = "global: { scrape_interval: 15s, external_labels: { country: no, version: 1.10, price: 5$$ } }\n\
                remote_read: [{ url: 'http://a:b@127.0.0.1:1/' }]\n\
                tracing: { pasword: b }\n";
    fs::write(&file, text).expect("the folder is writable");
    let (node, _folder) = node(&[("VARVE_CONFIG_FILE", &file.display().to_string())]);
    check(&node, include_str!("api/status.txt"));
}

#[test]
#[ignore = "slow"]
fn bad_questions_get_their_answers_and_disturb_nobody() {
    let (node, _folder) = node(&[("VARVE_QUERY_MEMORY_BYTES_MAX", "512MiB")]);
    let node = &node;
    let mut asked = 0;
    let alone = ask_while(node, || {
        asked += 1;
        asked < ALONE
    });
    // A head that never ends is waited for while all else goes on.
    let mut slow = TcpStream::connect(&node.address).expect("the node listens");
    slow.write_all(b"GET /-/ready HTTP/1.1\r\nHost: v").expect("the node reads");
    let beside = std::thread::scope(|scope| {
        let (going_on, end) = sync_channel::<()>(1);
        let goes_on = move || end.try_recv() == Err(TryRecvError::Empty);
        let good = scope.spawn(move || ask_while(node, goes_on));
        check(node, include_str!("api/badinput.txt"));
        drop(going_on);
        good.join().expect("good questions are answered")
    });
    assert!(beside <= alone * SLOWDOWN_MAX, "good questions took {beside:?}, and {alone:?} alone");
    let peak = peak_memory_bytes(node.pid()).expect("the node lives");
    assert!(peak < MEMORY_BYTES_MAX, "{peak} bytes");
    slow.set_read_timeout(Some(Duration::from_secs(30))).expect("the time is not zero");
    let mut rest = String::new();
    slow.read_to_string(&mut rest).expect("the node closes the connection");
    assert!(!rest.contains("ready"), "{rest}");
}

/// Asks the same good question again and again; returns how long an answer took on average.
fn ask_while(node: &Varve, mut goes_on: impl FnMut() -> bool) -> Duration {
    let (client, watch, mut answers) = (node.client(), Stopwatch::start(), 0);
    loop {
        let up = client.vector("sum(up)", T0_MS + 60_000).expect("the node answers");
        assert_eq!(up[0].value.1, "1");
        answers += 1;
        if !goes_on() {
            return watch.elapsed() / answers;
        }
    }
}

#[test]
fn samples_that_cannot_be_stored_are_refused_in_prometheus_words() {
    let (node, _folder) = node(&[]);
    check(&node, include_str!("api/writes.txt"));
}

#[test]
fn a_tenant_has_no_more_series_than_it_may() {
    let (node, _folder) =
        node(&[("VARVE_LIMITS_SERIES_MAX", "5"), ("VARVE_INGESTER_PARTITIONS", "1")]);
    check(&node, include_str!("api/series_limit.txt"));
}

#[test]
fn a_file_gives_a_tenant_limits_of_its_own() {
    let folder = tempfile::tempdir().expect("there is room");
    let file = folder.path().join("limits.yml");
    let text =
        "overrides: {anonymous: {max_global_series_per_metric: 2, max_total_query_length: 2h}}";
    fs::write(&file, text).expect("the folder is writable");
    let file = file.display().to_string();
    let (node, _folder) = node(&[("VARVE_LIMITS_FILE", &file), ("VARVE_INGESTER_PARTITIONS", "1")]);
    check(&node, include_str!("api/tenant_limits.txt"));
}

#[test]
fn old_samples_are_loaded_in_their_order_and_refused_when_they_would_be_deleted() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path());
    node.start();
    check(&node, include_str!("api/load.txt"));
}

#[test]
fn large_answers_are_compressed_for_those_who_can_read_them() {
    let (node, _folder) = node(&[]);
    let path = format!("/api/v1/query?time=4&query=%22{}%22", "a".repeat(60_000));
    let plain = node.request(&format!("GET {path}"), "", b"");
    assert_eq!((plain.header("content-encoding"), plain.body.len() > 60_000), (None, true));
    let deflated = node.request(&format!("GET {path}"), "Accept-Encoding: deflate\r\n", b"");
    assert_eq!(deflated.header("content-encoding"), Some("deflate"));
    assert!(deflated.body.len() < plain.body.len() / 10, "{} bytes", deflated.body.len());
    let packed = node.request(&format!("GET {path}"), "Accept-Encoding: deflate, gzip\r\n", b"");
    assert_eq!(packed.header("content-encoding"), Some("gzip"));
    let mut gzip = Command::new("gzip")
        .arg("-dc")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("gzip is part of every system");
    gzip.stdin.take().expect("it is piped").write_all(&packed.body).expect("gzip reads");
    let unpacked = gzip.wait_with_output().expect("gzip ends").stdout;
    assert_eq!(unpacked, plain.body);
}
