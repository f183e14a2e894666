//! Varve over Thanos stores, and under a Thanos sidecar. No real Thanos runs: the stores are generated from the protobuf
//! definitions, and the sidecar's requests are replayed.

use std::time::Duration;

use model::{Matcher, TimeRange};
use remote_read::{ReadResponseDecoder, request_body};
use serde_json::{Value, json};
use testkit::ports::free_address;
use testkit::samples;
use testkit::thanos::{ThanosTestStore, series, serve};
use testkit::wait::await_for;
use tokio::runtime::Runtime;
use tonic::Status;

use crate::fixtures::{Server, T0_MS};

const AGENT: (&str, &str) = ("User-Agent", "Thanos/0.40.1");

#[test]
fn a_pair_of_sidecars_and_their_store_gateway_count_once() {
    let store = |component, replica: &str, steps: std::ops::Range<i32>| {
        let external = format!("region=us,replica={replica}");
        let samples = steps.map(|step| (T0_MS + i64::from(step) * 15_000, f64::from(step)));
        let series = series(&format!("__name__=x,{external}"), samples, &[]);
        ThanosTestStore::new(component, &external, vec![series])
    };
    let stores =
        [store("store", "a", 0..30), store("sidecar", "a", 20..50), store("sidecar", "b", 20..60)];
    stores[0].0.lock().info.as_mut().unwrap().store.as_mut().unwrap().max_time = T0_MS + 450_000;
    let runtime = Runtime::new().unwrap();
    let urls = stores.each_ref().map(|store| runtime.block_on(serve(store.router())));
    let source =
        format!("{{name: us, type: thanos_store, urls: {urls:?}, replica_labels: [replica]}}");
    let node = Server::varve(&format!("query: {{labels: {{region: eu}}, sources: [{source}]}}"));
    node.write(&[format!("__name__=x 1@{T0_MS}")]);
    let count = || node.query("count_over_time(x[1h])", T0_MS + 900_000);
    assert_eq!(count().rows(), ["region=eu 1", "region=us 60"]);
    assert_eq!(node.get("/api/v1/labels", &[]).json["data"], json!(["__name__", "region"]));
    assert_eq!(node.get("/api/v1/label/region/values", &[]).json["data"], json!(["eu", "us"]));

    stores[1].0.lock().failure = Some(Status::unavailable("Prometheus is down"));
    assert_eq!(count().rows(), ["region=eu 1", "region=us 60"]);
    stores[0].0.lock().failure = Some(Status::aborted("the bucket is down"));
    assert!(count().error().contains("the bucket is down"));
    assert_eq!(node.query("sum(x{region='eu'})", T0_MS).rows(), ["1"]);
}

#[test]
fn advertised_labels_allow_pushdown_until_a_series_contradicts_them() {
    let x = |region: &str| series(&format!("__name__=x,region={region}"), [(T0_MS, 1.0)], &[]);
    let store = ThanosTestStore::new("sidecar", "region=us", vec![x("us")]);
    let runtime = Runtime::new().unwrap();
    let url = runtime.block_on(serve(store.router()));
    let source = format!("{{name: us, type: thanos_store, urls: ['{url}']}}");
    let node = Server::varve(&format!("query: {{labels: {{region: eu}}, sources: [{source}]}}"));
    node.write(&[format!("__name__=x 1@{T0_MS}")]);
    assert_eq!(node.query("sum(x)", T0_MS).rows(), ["2"]);
    let time = (T0_MS / 1000 + 1).to_string();
    for (replica_label, is_merged) in [("replica", false), ("region", true)] {
        let params =
            [("query", "sum(x)"), ("time", time.as_str()), ("replicaLabels[]", replica_label)];
        let plan = node.get("/api/v1/query_explain", &params).text;
        assert_eq!(plan.contains("local, samples of source us"), !is_merged, "{plan}");
        assert_eq!(plan.contains("no label separates source us from local"), is_merged, "{plan}");
    }

    let grown = ThanosTestStore::new("sidecar", "", vec![x("ap"), x("eu"), x("us")]);
    std::mem::swap(&mut store.0.lock().raw, &mut grown.0.lock().raw);
    assert_eq!(node.query("sum(x)", T0_MS).rows(), ["3"]);
}

#[test]
fn all_requests_of_a_sidecar_are_served_from_the_cluster_alone() {
    let source = format!("{{name: down, type: thanos_store, urls: ['{}']}}", free_address());
    let node = Server::varve(&format!(
        "global: {{external_labels: {{cluster: eu}}}}\nquery: {{sources: [{source}]}}"
    ));
    let written =
        node.request("POST", "/api/v1/write", &[], &samples::compressed(&samples::write_request()));
    assert_eq!(written.status, 204);
    let get = |path: &str, params: &[(&str, &str)]| {
        let response = node.get_as(&[AGENT], &format!("/api/v1/{path}"), params);
        assert_eq!(response.json["status"], "success", "{path}: {}", response.text);
        response.json["data"].clone()
    };
    // The sidecar passes matchers to the label routes only from version 2.24 on.
    let version = get("status/buildinfo", &[])["version"].as_str().unwrap().to_owned();
    assert!(version.split('.').map(|it| it.parse::<u32>().unwrap()).ge([2, 24, 0]));
    let file: Value =
        config::yaml::read(get("status/config", &[])["yaml"].as_str().unwrap()).unwrap();
    assert_eq!(file["global"]["external_labels"], json!({"cluster": "eu"}));
    let gauge = || node.metric("prometheus_tsdb_lowest_timestamp_seconds").expect("it is exported");
    let lowest =
        await_for("the gauge", Duration::from_secs(30), || Some(gauge()).filter(|it| *it > 0.0));
    assert!((0.0..=86_400.0).contains(&(T0_MS as f64 / 1e3 - lowest.unwrap())), "{lowest:?}");

    let range = TimeRange::new(T0_MS, i64::MAX);
    let body = request_body(&[vec![Matcher::equal("__name__", "up")]], range);
    let headers = [
        AGENT,
        ("Content-Encoding", "snappy"),
        ("Content-Type", "application/x-stream-protobuf"),
        ("X-Prometheus-Remote-Read-Version", "0.1.0"),
    ];
    let read = node.request("POST", "/api/v1/read", &headers, &body);
    let content_type = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";
    assert_eq!(read.header("content-type"), Some(content_type));
    let mut decoder = ReadResponseDecoder::new(content_type, range, 1 << 20).unwrap();
    decoder.push(&read.body);
    decoder.finish();
    let read = std::iter::from_fn(|| decoder.next_series().unwrap()).map(|it| it.samples.values);
    assert_eq!(read.collect::<Vec<_>>(), [[1.0; 5], [1.0, 1.0, 0.0, 0.0, 0.0]]);

    // Thanos Query's range for a request without one.
    let (start, end) = (("start", "-9223309901257974"), ("end", "9223309901257974"));
    let selected = [("match[]", r#"{__name__="up"}"#), start, end, ("limit", "0")];
    assert_eq!(get("series", &selected).as_array().unwrap().len(), 2);
    assert_eq!(get("labels", &selected), json!(["__name__", "instance", "job"]));
    assert_eq!(get("label/instance/values", &selected), json!(["a:1", "b:1"]));
    assert_eq!(get("metadata", &[])["http_requests_total"][0]["type"], "counter");
    let exemplars = get("query_exemplars", &[("query", r#"{job="node"}"#), start, end]);
    assert!(exemplars[0]["exemplars"][0]["value"].is_string(), "{exemplars}");
    assert_eq!(get("rules", &[("type", "alert")])["groups"], json!([]));
    assert_eq!(get("targets", &[("state", "any")])["activeTargets"], json!([]));
    assert_eq!(get("status/tsdb", &[("limit", "10")])["headStats"]["numSeries"], 5);
    assert_eq!(get("status/runtimeinfo", &[])["reloadConfigSuccess"], true);
    assert_eq!(node.request("POST", "/-/reload", &[AGENT], &[]).status, 200);
}
