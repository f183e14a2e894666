//! A short query is answered while others, which would fill every slot, do not end. A burst of queries waits.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::thread::{self, JoinHandle};

use chassis::open_files::OpenFileLimit;
use serde_json::Value as Json;
use testkit::clock::now_ms;
use testkit::http::request_bytes;
use testkit::moto::{Access, MotoBucket, Verdict};
use testkit::query::{QueryClient, seconds};
use testkit::samples::series;
use testkit::trio::form;
use testkit::varve::Varve;

use crate::{metric, node_with_keys, write};

const HOUR_MS: i64 = 3_600_000;

/// Takes hours, and little memory.
const ENDLESS: &str = "max_over_time(quantile_over_time(0.5, vector(time())[30d:10s])[10d:10s])";

/// Sends a request and ignores its answer.
fn begin(
    client: QueryClient,
    path: &'static str,
    params: Vec<(&'static str, String)>,
) -> JoinHandle<()> {
    thread::spawn(move || {
        let params: Vec<_> = params.iter().map(|(name, value)| (*name, value.as_str())).collect();
        drop(client.get(path, &params));
    })
}

/// Waits until the node has all of `others`, and returns the answer to `count(up)`, which must come before theirs.
fn count_beside(node: &Varve, client: &QueryClient, others: &[JoinHandle<()>]) -> Json {
    let names = ["varve_querier_queries_running", "varve_querier_queries_queued"];
    let agent = ureq::agent();
    node.await_that("all queries to arrive", || {
        metric(&agent, node, &names) >= others.len() as f64
    });
    let answer = client.data("/api/v1/query", &[("query", "count(up)"), ("timeout", "25s")]);
    let answer = answer.expect("the short query gets a slot");
    assert!(!others.iter().any(JoinHandle::is_finished), "the others have not ended");
    answer
}

#[test]
#[ignore = "needs moto"]
fn a_store_that_hangs_does_not_block_queries_of_recent_samples() {
    let folder = tempfile::tempdir().expect("there is room");
    let front = MotoBucket::start("hanging", Access::Whole);
    let mut node = node_with_keys(folder.path(), &front.url())
        .with_variable("VARVE_INGESTER_PARTITIONS", "1")
        .with_variable("VARVE_QUERY_SQL_MAX_CONCURRENCY", "1");
    node.start();
    let (agent, end_ms) = (ureq::agent(), now_ms());
    let up = |at_ms| vec![series(&[("__name__", "up")], [at_ms])];
    for hours in (0..=96).rev().step_by(12) {
        write(&agent, &node, up(end_ms - hours * HOUR_MS));
    }
    let start_ms = end_ms - 96 * HOUR_MS;
    node.await_that("a day to leave the partition", || {
        let status = node.json("/api/v1/status/cluster");
        status["partitions"][0]["left_ms"].as_i64().is_some_and(|left_ms| left_ms >= start_ms)
    });
    write(&agent, &node, up(now_ms()));

    front.allow(Access::By(|_| Verdict::Refuse(503, "SlowDown", "Reduce your request rate.")));
    let params = [("query", "count_over_time(up[5d])"), ("timeout", "2s")];
    let late = node.client().get("/api/v1/query", &params).expect("the node responds").1;
    for expected in ["query timed out", "s3://hanging", "SlowDown"] {
        assert!(late.contains(expected), "{late}");
    }
    let client = node.client();
    let old =
        thread::spawn(move || client.get("/api/v1/sql", &[("query", "SELECT sum(value) FROM up")]));
    node.await_that("the SQL query to give up its slot", || {
        let other = node.client().get("/api/v1/sql", &[("query", "SELECT 1"), ("timeout", "15s")]);
        assert_eq!(other.expect("the node responds").0, 200);
        old.is_finished()
    });
    let evicted = old.join().unwrap().expect("the node responds").1;
    assert!(evicted.contains("s3://hanging is temporarily unavailable"), "{evicted}");

    front.allow(Access::By(|_| Verdict::Hang));
    let range = || vec![("start", seconds(start_ms - HOUR_MS)), ("end", seconds(end_ms))];
    let panels = (0..25).map(|panel| {
        let query = vec![("query", format!("up + {panel}")), ("step", "1h".to_owned())];
        begin(node.client(), "/api/v1/query_range", [range(), query].concat())
    });
    let lists = (0..25).map(|_| begin(node.client(), "/api/v1/labels", range()));
    let others: Vec<_> = panels.chain(lists).collect();
    let answer = count_beside(&node, &node.client(), &others);
    assert_eq!(answer["result"][0]["value"][1], "1");
}

#[test]
fn one_tenant_does_not_take_every_slot() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = Varve::new(folder.path())
        .with_variable("VARVE_TENANCY_ENABLED", "true")
        .with_variable("VARVE_QUERY_MAX_CONCURRENCY", "2");
    node.start();
    let heavy = |_| {
        begin(
            node.client().of_tenant("noisy"),
            "/api/v1/query",
            vec![("query", ENDLESS.to_owned())],
        )
    };
    let others: Vec<_> = (0..24).map(heavy).collect();
    let answer = count_beside(&node, &node.client().of_tenant("quiet"), &others);
    assert_eq!(answer["resultType"], "vector");
}

/// Sends 2,000 different panel queries over 20 series at once, half of them with POST.
fn assert_burst_is_answered(node: &Varve) {
    OpenFileLimit::raise();
    let end_ms = now_ms();
    let pod = |i: u32| series(&[("__name__", "load"), ("pod", &i.to_string())], [end_ms]);
    write(&ureq::agent(), node, (0..20).map(pod).collect());
    let connect = |_| TcpStream::connect(&node.address).expect("the node listens");
    let mut connections: Vec<TcpStream> = (0..2_000).map(connect).collect();
    let range = format!("start={}&end={}&step=15", seconds(end_ms - HOUR_MS), seconds(end_ms));
    for (panel, connection) in connections.iter_mut().enumerate() {
        let form = format!("query=count(load)*{panel}&{range}");
        let request = if panel % 2 == 0 {
            request_bytes(&format!("GET /api/v1/query_range?{form}"), "", b"")
        } else {
            let headers = "Content-Type: application/x-www-form-urlencoded\r\n";
            request_bytes("POST /api/v1/query_range", headers, form.as_bytes())
        };
        connection.write_all(&request).expect("the connection is open");
    }
    for (panel, mut connection) in connections.into_iter().enumerate() {
        let mut response = String::new();
        connection.read_to_string(&mut response).expect("the node responds");
        assert!(response.contains(&format!(",\"{}\"]", 20 * panel)), "{panel}: {response}");
    }
}

#[test]
fn a_burst_of_light_queries_waits_on_a_small_node() {
    let folder = tempfile::tempdir().expect("there is room");
    // The default with 512 MiB of memory.
    let node =
        Varve::new(folder.path()).with_variable("VARVE_QUERY_TOTAL_MEMORY_BYTES_MAX", "128MiB");
    assert_burst_is_answered(&node.started());
}

#[test]
fn a_burst_of_light_queries_waits_on_three_nodes() {
    let folder = tempfile::tempdir().expect("there is room");
    assert_burst_is_answered(&form(folder.path(), &[])[0]);
}
