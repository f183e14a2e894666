//! The ID of a failed request leads to a log line on each process that it has failed on.

use testkit::clock::now_ms;
use testkit::http::HttpResponse;
use testkit::samples::series;
use testkit::varve::Varve;

use super::only_ingester;

const TRACE_ID: &str = "0123456789abcdef0123456789abcdef";

fn id_of(response: &HttpResponse) -> &str {
    response.header("x-varve-request-id").expect("every response has a request ID")
}

fn await_line(process: &Varve, id_field: &str, reason: &str) {
    let is_match = |line: &str| line.contains(id_field) && line.contains(reason);
    process.await_that(id_field, || process.log().lines().any(is_match));
}

/// Starts a process without an ingester, which logs only warnings, in JSON.
fn frontend(node: &Varve, target: &str) -> Varve {
    let mut process = node
        .beside(&node.folder.join(target), target)
        .without_variable("VARVE_INGESTER_MEMORY_LIMIT")
        .without_variable("VARVE_CLUSTER_LISTEN_ADDRESS")
        .with_variables(&[("VARVE_LOG_FORMAT", "json"), ("VARVE_LOG_LEVEL", "warn")]);
    process.spawn(&[]);
    process.await_that("readiness", || {
        process.client().get("/-/ready", &[]).is_ok_and(|(status, _)| status == 200)
    });
    process
}

#[test]
#[ignore = "slow"]
fn a_failed_write_is_logged_by_gateway_and_ingester_without_a_flood() {
    let folder = tempfile::tempdir().expect("there is room");
    let node =
        only_ingester(folder.path()).with_variable("VARVE_INGESTER_MEMORY_LIMIT", "1MiB").started();
    let gateway = frontend(&node, "gateway");
    node.await_status("MiB, add nodes, or see");
    let write = |headers: &str| {
        let response = gateway.request("POST /api/v1/import/prometheus", headers, b"up 1\n");
        assert_eq!(response.status, 503, "{}", response.text());
        id_of(&response).to_owned()
    };
    let follow = |id: &str| {
        await_line(&gateway, &format!("\"request_id\":\"{id}\""), "err-varve-memory-full");
        await_line(&node, &format!(" request_id={id}"), "err-varve-memory-full");
    };
    // The second failure is not the first of its kind, which other lines report too.
    for _ in 0..2 {
        follow(&write(""));
    }
    for _ in 0..300 {
        write("");
    }
    assert_eq!(write(&format!("traceparent: 00-{TRACE_ID}-0000000000000001-01\r\n")), TRACE_ID);
    follow(TRACE_ID);
    for process in [&gateway, &node] {
        let lines = process.log().matches("request_id").count();
        assert!(lines < 200, "{lines} lines");
    }
}

#[test]
#[ignore = "slow"]
fn a_failed_query_is_logged_by_querier_and_ingester_and_the_command_shows_its_id() {
    let folder = tempfile::tempdir().expect("there is room");
    let mut node = only_ingester(folder.path())
        .with_variable("VARVE_INGESTER_QUERY_SAMPLES_MAX", "1")
        .started();
    let querier = frontend(&node, "querier");
    let end_ms = now_ms();
    let samples = series(&[("__name__", "up")], end_ms - 1_000..end_ms);
    assert_eq!(node.write(vec![samples]).0, 204);
    let response =
        querier.request("GET /api/v1/query?query=quantile_over_time(0.5,up%5B5m%5D)", "", b"");
    assert_eq!(response.status, 422, "{}", response.text());
    for process in [&querier, &node] {
        await_line(process, id_of(&response), "err-varve-query-samples");
    }
    assert_ne!(id_of(&querier.request("GET /missing", "", b"")), id_of(&response));

    node.kill();
    let output = querier.command_output(&["query", "up"]);
    let (_, rest) = output.split_once("(request ID ").expect(&output);
    await_line(&querier, &rest[..TRACE_ID.len()], "request failed");
}
