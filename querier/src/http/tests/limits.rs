//! Samples, memory, time and running queries are limited, and all of it is given back.

use std::time::Duration;

use cluster::client::{Exemplar, SeriesExemplars};

use super::*;
use crate::testing::AfterRosters;

async fn run(config: Config, ingesters: MemoryIngesters) -> (u16, String) {
    let fixture = Fixture::with_config(ingesters, config);
    let (start, end) = (T0.to_string(), (T0 + 60).to_string());
    let parameters = [("query", "http_total"), ("start", &start), ("end", &end), ("step", "1")];
    let (status, body) = fixture.get("/api/v1/query_range", &parameters).await;
    assert_eq!(fixture.ingesters.streams.load(Ordering::SeqCst), 0, "no stream is left open");
    let body: serde_json::Value = serde_json::from_str(&body).unwrap();
    (status.as_u16(), body["error"].as_str().unwrap().to_owned())
}

fn usual() -> MemoryIngesters {
    MemoryIngesters::new(2, usual_series())
}

#[tokio::test]
async fn samples() {
    let config = Config { samples_max: 100, ..Config::default() };
    let (status, text) = run(config, usual()).await;
    let start = "query processing would load too many samples into memory in query execution: ";
    let rest = text.strip_prefix(start).unwrap().trim_start_matches(char::is_numeric);
    expect![", more than 100 (--query.max-samples, or max_samples_per_query in --limits.file); select fewer series, aggregate them, or take a shorter range or a longer step"].assert_eq(rest);
    assert_eq!(status, 422);
}

#[tokio::test]
async fn memory() {
    let series = (0..3_000).map(|i| {
        let samples = vec![(T0 * 1000, f64::from(i))];
        (labels(&[("__name__", "http_total"), ("i", &i.to_string())]), samples)
    });
    let series: Vec<Series> = series.collect();
    let config = Config { query_memory_bytes_max: 1 << 20, ..Config::default() };
    let (status, text) = run(config, MemoryIngesters::new(2, series.clone())).await;
    assert_eq!(status, 422, "{text}");
    assert!(text.starts_with("query needs at least "), "{text}");
    assert!(text.contains(", more than 1048576 (--query.memory-bytes-max, or "), "{text}");
    let config = Config { total_memory_bytes_max: 1 << 20, ..Config::default() };
    let (status, text) = run(config, MemoryIngesters::new(2, series)).await;
    assert_eq!(status, 503, "{text}");
    assert!(text.contains("all queries share 1048576") && !text.contains("retry"), "{text}");
}

#[tokio::test]
async fn a_list_that_fills_the_pool_alone_is_not_asked_to_retry() {
    let series = (0..30_000).map(|i: i32| {
        (labels(&[("__name__", "m"), ("i", &i.to_string())]), vec![(T0 * 1000, 1.0)])
    });
    let config = Config { total_memory_bytes_max: 1 << 20, ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(2, series.collect::<Vec<_>>()), config);
    let (status, body) = fixture.get("/api/v1/series", &[("match[]", "m")]).await;
    assert_eq!(status, 503, "{body:.200}");
    assert!(body.contains("all queries share 1048576") && !body.contains("retry"), "{body}");
    let (status, body) = fixture.get("/api/v1/series", &[("match[]", "m"), ("limit", "10")]).await;
    assert_eq!(status, 200, "{body}");
}

#[tokio::test]
async fn only_values_that_exist_and_are_held_count_as_samples() {
    let series = (0..400).map(|i: i32| {
        (labels(&[("__name__", "m"), ("i", &i.to_string())]), vec![(T0 * 1000, 1.0)])
    });
    let config = Config { samples_max: 100_000, ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(1, series), config);
    let start = T0.to_string();
    let end = (T0 + 999).to_string();
    // Of the 1,000 steps, `m` has values at 300.
    for (query, status) in [
        ("last_over_time(m[250s])", 200),
        ("last_over_time(m[251s])", 422),
        ("sum by (i) (-(last_over_time(m[250s]) or none))", 200),
        ("sum(m * m)", 422),
        ("sum(m * on () group_left () count(m))", 200),
        ("quantile(0.5, m)", 422),
        ("m @ start()", 422),
    ] {
        let parameters = [("query", query), ("start", &start), ("end", &end), ("step", "1")];
        let (found, body) = fixture.get("/api/v1/query_range", &parameters).await;
        assert_eq!(found.as_u16(), status, "{query}: {body:.300}");
        assert_eq!(status == 422, body.contains("--query.max-samples"), "{body:.300}");
    }
}

#[tokio::test]
async fn a_join_has_labels_only_for_series_that_exist_together() {
    // Each of 300 versions has one step, and each pod meets two of them. The labels of all pairs take over 10 MiB.
    let series = |name: &str, label: &str, number: i64, steps: std::ops::Range<i64>| {
        let samples = steps.map(|step| ((T0 + 600 * step) * 1000, 3.0)).collect();
        (labels(&[("__name__", name), (label, &format!("{number:030}"))]), samples)
    };
    let pods = (0..600).map(|pod| series("m", "pod", pod, pod / 2..pod / 2 + 2));
    let builds = (1..300).map(|version| series("build", "version", version, version..version + 1));
    let config = Config { query_memory_bytes_max: 4 << 20, ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(2, pods.chain(builds)), config);
    let start = (T0 + 600).to_string();
    let end = (T0 + 600 * 299).to_string();
    for (join, sum) in [
        ("m * on () group_left (version) build", "36"),
        ("-build * on () group_right (version) m", "-36"),
        ("last_over_time((m * on () group_left (version) build)[2m:2m] offset -2m)", "36"),
        ("m * on () group_left (version) build + on () group_left (version) build", "48"),
    ] {
        let query = format!("sum by (version) ({join})");
        let parameters =
            [("query", &*query), ("start", &start), ("end", &end), ("step", "600"), ("trace", "1")];
        let (status, body) = fixture.get("/api/v1/query_range", &parameters).await;
        assert_eq!(status, StatusCode::OK, "{query}: {body:.300}");
        let body: serde_json::Value = serde_json::from_str(&body).unwrap();
        let result = body["data"]["result"].as_array().unwrap();
        assert_eq!(result.len(), 299, "{query}");
        for (version, series) in (1..).zip(result) {
            assert_eq!(series["metric"]["version"], format!("{version:030}"), "{query}");
            assert_eq!(series["values"], serde_json::json!([[T0 + 600 * version, sum]]), "{query}");
        }
    }
}

/// Metadata and exemplars that a mebibyte does not hold.
fn with_much_beside(ingesters: MemoryIngesters) -> MemoryIngesters {
    let (family, help, unit) = ("m".to_owned(), "x".repeat(2 << 20), String::new());
    let exemplar = |i: i64| Exemplar {
        labels: labels(&[("trace_id", &format!("{i:0100}"))]),
        value: 1.0,
        timestamp_ms: T0 * 1000 + i,
    };
    let labels = labels(&[("__name__", "m")]);
    let exemplars = SeriesExemplars { labels, exemplars: (0..12_000).map(exemplar).collect() };
    ingesters
        .with_metadata(vec![FamilyMetadata { family, kind: "gauge", help, unit }])
        .with_exemplars(vec![exemplars])
}

#[tokio::test]
async fn lists_have_the_memory_of_a_query() {
    let limits = Config { query_memory_bytes_max: 1 << 20, ..Config::default() };
    let ingesters = with_much_beside(MemoryIngesters::new(2, wordy_series()));
    let fixture = Fixture::with_config(ingesters, limits);
    for (path, parameters, status) in [
        ("/api/v1/series", &[("match[]", "m")][..], 422),
        ("/api/v1/label/i/values", &[], 422),
        ("/api/v1/label/i/values", &[("limit", "10")], 200),
        ("/api/v1/labels", &[], 200),
        ("/api/v1/metadata", &[], 422),
        ("/api/v1/metadata", &[("metric", "up")], 200),
        ("/api/v1/query_exemplars", &[("query", "m")], 422),
        ("/api/v1/query_exemplars", &[("query", "up")], 200),
        ("/api/v1/status/tsdb", &[], 200),
    ] {
        let (got, body) = fixture.get(path, parameters).await;
        assert_eq!(got.as_u16(), status, "{path}: {body:.200}");
        assert_eq!(status == 422, body.contains("--query.memory-bytes-max"), "{body:.200}");
    }
    let mut metrics = String::new();
    prometheus_client::encoding::text::encode(&mut metrics, &fixture.context.metrics.lock())
        .unwrap();
    assert!(metrics.contains("varve_querier_memory_bytes 0\n"), "{metrics}");
}

#[tokio::test]
async fn lists_wait_for_admission() {
    let limits = Config { concurrency_max: 1, queued_max: 0, ..Config::default() };
    let fixture = Fixture::with_config(usual().with(AfterRosters::Silence), limits);
    let query = fixture.get("/api/v1/query", &[("query", "up")]);
    let mut query = std::pin::pin!(query);
    for _ in 0..100 {
        assert!(futures::poll!(&mut query).is_pending());
    }
    for path in [
        "/api/v1/series",
        "/api/v1/labels",
        "/api/v1/label/code/values",
        "/api/v1/metadata",
        "/api/v1/query_exemplars",
        "/api/v1/status/tsdb",
    ] {
        let name = if path == "/api/v1/series" { "match[]" } else { "query" };
        let (status, body) = fixture.get(path, &[(name, "up")]).await;
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{path}");
        assert!(body.contains("--query.max-queued"), "{body}");
    }
}

#[tokio::test]
async fn an_answer_that_nobody_reads_holds_memory_and_no_permit() {
    let limits = Config { concurrency_max: 1, queued_max: 0, ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(2, wordy_series()), limits);
    let request = Request::builder().uri("/api/v1/query?query=m").body(Body::empty()).unwrap();
    let unread = fixture.querier.router().oneshot(request).await.unwrap();
    assert_eq!(unread.status(), StatusCode::OK);
    let (status, body) = fixture.get("/api/v1/query", &[("query", "up")]).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    let holds_nothing = || {
        let mut metrics = String::new();
        let registry = fixture.context.metrics.lock();
        prometheus_client::encoding::text::encode(&mut metrics, &registry).unwrap();
        metrics.contains("varve_querier_memory_bytes 0\n")
    };
    assert!(!holds_nothing());
    drop(unread);
    // The thread that encodes ahead finishes its chunk first.
    let released = async {
        while !holds_nothing() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), released).await.unwrap();
}

#[tokio::test]
async fn time() {
    let ingesters = usual().with(AfterRosters::Silence);
    let expected = (503, "query timed out in expression evaluation".to_owned());
    let config = Config { timeout_ms: 30, ..Config::default() };
    assert_eq!(run(config, ingesters).await, expected);
}

#[tokio::test]
async fn a_partition_that_fails_fails_the_query() {
    let ingesters = usual().with(AfterRosters::Failure);
    let expected = (503, "partition 0 has no leader".to_owned());
    assert_eq!(run(Config::default(), ingesters).await, expected);
}

#[tokio::test]
async fn a_request_can_shorten_its_time() {
    let fixture = Fixture::new(usual().with(AfterRosters::Silence));
    let started = tokio::time::Instant::now();
    let (status, _) = fixture.get("/api/v1/query", &[("query", "up"), ("timeout", "50ms")]).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(started.elapsed() < Duration::from_secs(60));
}

#[tokio::test]
async fn a_caller_that_goes_away_takes_its_query_along() {
    let fixture = Fixture::new(usual().with(AfterRosters::Silence));
    {
        let query = fixture.get("/api/v1/query", &[("query", "up")]);
        let mut query = std::pin::pin!(query);
        for _ in 0..100 {
            assert!(futures::poll!(&mut query).is_pending());
        }
        assert_eq!(fixture.ingesters.streams.load(Ordering::SeqCst), 1);
    }
    assert_eq!(fixture.ingesters.streams.load(Ordering::SeqCst), 0);
    let mut metrics = String::new();
    prometheus_client::encoding::text::encode(&mut metrics, &fixture.context.metrics.lock())
        .unwrap();
    for line in ["varve_querier_memory_bytes 0\n", "varve_querier_queries_running 0\n"] {
        assert!(metrics.contains(line), "{metrics}");
    }
}

#[tokio::test]
async fn a_large_answer_comes_in_chunks_and_whole() {
    let series = (0..3_000).map(|i| {
        let samples = (0..5_i64).map(|k| (T0 * 1000 + k * 15_000, f64::from(i)));
        (labels(&[("__name__", "m"), ("i", &format!("{i:04}"))]), samples.collect())
    });
    let fixture = Fixture::new(MemoryIngesters::new(4, series));
    let (status, body) = fixture.get("/api/v1/query", &[("query", "m[5m]")]).await;
    assert_eq!(status, StatusCode::OK);
    let body: serde_json::Value = serde_json::from_str(&body).unwrap();
    let result = body["data"]["result"].as_array().unwrap();
    assert_eq!(result.len(), 3_000);
    for (i, series) in result.iter().enumerate() {
        assert_eq!(series["metric"]["i"], format!("{i:04}"));
        assert_eq!(series["values"].as_array().unwrap().len(), 5);
        assert_eq!(series["values"][4][1], i.to_string());
    }
}
