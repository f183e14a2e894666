//! A querier whose sources are other queriers on loopback, compared with one that stores all series with their labels.

mod cached;
mod failures;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use chassis::Context;
use cluster::client::IngesterReader;
use datafusion::common::runtime::SpawnedTask;
use model::clock::ManualClock;
use model::{Labels, LabelsBuilder};
use serde_json::{Value, json};
use sources::Sources;
use tokio::net::TcpListener;
use tower::util::ServiceExt;

use crate::federation::tenants::tests::{T0, TENANT_QUERIES, answer, are_close, get, querier};
use crate::testing::{
    JOINS, MemoryIngesters, QUERIES, SERIES, Series, TenantIngesters, labels, series,
};
use crate::{Config, Querier};

/// A querier that listens on loopback.
struct Remote {
    url: String,
    requests: Arc<AtomicUsize>,
    _server: SpawnedTask<()>,
}

impl Remote {
    async fn start(series: Vec<Series>) -> Self {
        Self::failing_after(usize::MAX, series).await
    }

    async fn failing_after(successes: usize, series: Vec<Series>) -> Self {
        Self::over(successes, Arc::new(MemoryIngesters::new(1, series))).await
    }

    async fn over(successes: usize, ingesters: Arc<MemoryIngesters>) -> Self {
        Self::serving(successes, querier(ingesters, false)).await
    }

    async fn serving(successes: usize, querier: Querier) -> Self {
        let requests = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&requests);
        let app = axum::Router::new().fallback(move |request: Request| async move {
            if count.fetch_add(1, Ordering::Relaxed) >= successes {
                return (StatusCode::BAD_GATEWAY, "down").into_response();
            }
            querier.router().oneshot(request).await.unwrap()
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let _server = SpawnedTask::spawn(async { axum::serve(listener, app).await.unwrap() });
        Self { url, requests, _server }
    }

    /// Its entry in `query.sources`.
    fn entry(&self, name: &str, kind: &str, settings: &str) -> String {
        format!("{{name: {name}, type: {kind}, urls: ['{}'], {settings}}}", self.url)
    }

    fn take_requests(&self) -> usize {
        self.requests.swap(0, Ordering::Relaxed)
    }
}

fn configured(querier: Querier, yaml: &str) -> Querier {
    let context = Context::new(Arc::new(ManualClock::new(T0 * 1000)));
    querier.read_from(Sources::fixed(yaml, &context).unwrap());
    querier
}

fn section(sources: &[String]) -> String {
    format!("query: {{labels: {{region: a}}, sources: [{}]}}", sources.join(", "))
}

/// A querier in region `a`.
fn global(series: Vec<Series>, sources: &[String]) -> Querier {
    configured(querier(Arc::new(MemoryIngesters::new(1, series)), false), &section(sources))
}

/// The series `x`, with a sample at the queriers' current time.
fn x(pairs: &[(&str, &str)], value: f64) -> Vec<Series> {
    vec![(labels(&[&[("__name__", "x")], pairs].concat()), vec![((T0 + 300) * 1000, value)])]
}

async fn ask(querier: &Querier, route: &str, parameters: &[(&str, &str)]) -> Value {
    let (_, body) = answer(querier, get(&format!("/api/v1/{route}"), parameters)).await;
    serde_json::from_slice(&body).unwrap()
}

async fn instant(querier: &Querier, query: &str, parameters: &[(&str, &str)]) -> Value {
    ask(querier, "query", &[&[("query", query)], parameters].concat()).await
}

/// The samples of an instant vector, without metric names.
fn vector(response: &Value) -> Vec<String> {
    let sample = |sample: &Value| {
        let pairs = sample["metric"].as_object().unwrap().iter().filter(|it| it.0 != "__name__");
        let pairs = pairs.map(|(name, value)| format!("{name}={} ", value.as_str().unwrap()));
        pairs.collect::<String>() + sample["value"][1].as_str().unwrap()
    };
    let result = response["data"]["result"].as_array();
    result.unwrap_or_else(|| panic!("{response}")).iter().map(sample).collect()
}

/// The series of a region, some of which are stored with the label. No two have the same value.
fn stored(region: &str) -> Vec<Series> {
    let further = [
        labels(&[("__name__", "up"), ("instance", "y"), ("region", region)]),
        labels(&[("__name__", "up"), ("instance", "z"), ("region", "old")]),
        labels(&[("__name__", "target_info"), ("instance", region), ("version", region)]),
    ];
    let with_samples = |(labels, speed): (Labels, i32)| {
        let fraction = f64::from(region.as_bytes()[0]) / 4096.0 + f64::from(speed) / 16.0;
        let sample =
            |i: i32| ((T0 + i64::from(i) * 15) * 1000, f64::from(i * speed % 97) + fraction);
        (labels, (0..=20).map(sample).collect())
    };
    (0..SERIES).map(series).chain(further).zip(1..).map(with_samples).collect()
}

fn shown(region: &str) -> Vec<Series> {
    let label = |(stored, samples): Series| {
        let mut labels = LabelsBuilder::from_labels(&stored);
        let original = stored.get("region").filter(|it| *it != region).unwrap_or("");
        labels.set("original_region", original).set("region", region);
        (labels.build(), samples)
    };
    stored(region).into_iter().map(label).collect()
}

/// Removes what depends on the order of series.
fn normalized(mut response: Value) -> Value {
    response["error"].take();
    if let Some(result) = response["data"]["result"].as_array_mut() {
        result.sort_by_key(|series| series["metric"].to_string());
    }
    response
}

#[tokio::test]
#[ignore = "slow"]
async fn sources_are_as_one_cluster_whose_series_have_their_labels() {
    let (b, c) = (Remote::start(stored("b")).await, Remote::start(stored("c")).await);
    let sources = [
        b.entry("b", "varve", "labels: {region: b}"),
        c.entry("c", "remote_read", "labels: {region: c}"),
    ];
    let global = global(stored("a"), &sources);
    let one =
        querier(Arc::new(MemoryIngesters::new(1, ["a", "b", "c"].map(shown).concat())), false);
    let further = [
        "up[1m]",
        "up{original_region!=''}",
        "up{original_region!='b'}",
        "up{original_region=~'|old'}",
        "sum by (original_region) (up)",
        "info(up{region='b'}, {region='b', version=~'.+'})",
        "count(limitk by (region) (2, up))",
    ];
    let [start, end] = [T0, T0 + 300].map(|it| it.to_string());
    // Which series `limitk` chooses is not specified.
    for query in
        QUERIES.iter().chain(TENANT_QUERIES).chain(&further).filter(|it| !it.starts_with("limitk"))
    {
        let query = query.replace("__tenant_id__", "region");
        let parameters = [("query", &*query), ("start", &start), ("end", &end), ("step", "20")];
        // The second range query comes from the caches.
        for route in ["query", "query_range", "query_range"] {
            let pair =
                [ask(&global, route, &parameters).await, ask(&one, route, &parameters).await]
                    .map(normalized);
            assert!(are_close(&pair[0], &pair[1]), "{route} {query}:\n{}\n{}", pair[0], pair[1]);
        }
    }
}

#[tokio::test]
async fn delayed_fragments_change_no_bit_of_a_join_over_sources() {
    let remote = Remote::start(stored("b")).await;
    let sources = section(&[remote.entry("b", "varve", "labels: {region: b}")]);
    let ingesters = Arc::new(MemoryIngesters::new(3, stored("a")));
    let global = configured(querier(Arc::<MemoryIngesters>::clone(&ingesters), false), &sources);
    for query in JOINS.map(|query| query.replace("on (instance)", "on (instance, region)")) {
        let expected = instant(&global, &query, &[]).await;
        assert_eq!(vector(&expected).len(), 1, "{query}");
        for seed in [1, 2, 3, 0] {
            ingesters.delay_seed.store(seed, Ordering::SeqCst);
            assert_eq!(instant(&global, &query, &[]).await, expected, "{query}");
        }
    }
}

#[tokio::test]
async fn a_series_stored_with_and_without_an_external_label_stays_two_series() {
    let querier = global([x(&[], 1.0), x(&[("region", "a")], 2.0)].concat(), &[]);
    assert_eq!(
        vector(&instant(&querier, "x", &[]).await),
        ["original_region=a region=a 2", "region=a 1"]
    );
    assert_eq!(vector(&instant(&querier, "sum without () (x)", &[]).await), ["region=a 3"]);
}

#[tokio::test]
async fn labels_match_and_until_prune_a_source() {
    let remote = Remote::start(x(&[("region", "b")], 2.0)).await;
    for (settings, pruned, read) in [
        ("labels: {region: b}", "x{region!='b'}", "x{region='b'}"),
        ("match: '{region=~\"b|c\"}'", "x{region='a'}", "x"),
        ("until: 2025-12-31T00:00:00Z", "x", "x offset 2d"),
    ] {
        let querier = global(x(&[], 1.0), &[remote.entry("b", "varve", settings)]);
        assert_eq!(vector(&instant(&querier, pruned, &[]).await), ["region=a 1"]);
        assert_eq!(remote.take_requests(), 0, "{settings}");
        assert_eq!(instant(&querier, read, &[]).await["status"], "success");
        assert_eq!(remote.take_requests(), 1, "{settings}");
    }
}

#[tokio::test]
async fn thanos_parameters_choose_the_replica_labels() {
    let remote = Remote::start([x(&[("r", "1")], 2.0), x(&[("r", "2")], 4.0)].concat()).await;
    for kind in ["varve", "remote_read"] {
        let querier = global(
            x(&[], 1.0),
            &[remote.entry("b", kind, "labels: {region: b}, replica_labels: [r]")],
        );
        for (parameters, expected) in [
            (&[][..], &["region=a 1", "region=b 2"][..]),
            (&[("dedup", "False")], &["r=1 region=b 2", "r=2 region=b 4", "region=a 1"]),
            (&[("replicaLabels[]", "region")], &["1", "r=1 2", "r=2 4"]),
            (&[("replicaLabels[]", "region"), ("replicaLabels[]", "r")], &["1"]),
        ] {
            let response = instant(&querier, "sum by (r, region) (x)", parameters).await;
            assert_eq!(vector(&response), expected, "{kind} {parameters:?}");
        }
        for bad in [("dedup", "maybe"), ("replicaLabels[]", "__name__")] {
            assert_eq!(instant(&querier, "x", &[bad]).await["errorType"], "bad_data");
        }
    }
}

#[tokio::test]
async fn a_matcher_that_chooses_a_replica_is_not_propagated() {
    let replicas = || [x(&[("r", "1")], 2.0), x(&[("r", "2")], 4.0)].concat();
    // Both operands are returned without `r`, so the left one keeps the value of the preferred replica.
    let query = "x and x{r='2'}";
    let local = global(replicas(), &[]);
    let response = instant(&local, query, &[("replicaLabels[]", "r")]).await;
    assert_eq!(vector(&response), ["region=a 2"]);

    let remote = Remote::start(replicas()).await;
    let entry = remote.entry("b", "varve", "labels: {region: b}, replica_labels: [r]");
    assert_eq!(vector(&instant(&global(vec![], &[entry]), query, &[]).await), ["region=b 2"]);

    let parameters = [("query", "x and x{region='a'}"), ("replicaLabels[]", "r")];
    let explained = ask(&local, "query_explain", &parameters).await;
    assert!(explained["data"]["program"].to_string().contains("rewrite: added"), "{explained}");
}

#[tokio::test]
async fn each_federated_tenant_sees_only_its_own_sources() {
    let remote = Remote::start(x(&[], 2.0)).await;
    let tenants = ["a", "b", "c"].map(|tenant| (tenant, MemoryIngesters::new(1, x(&[], 1.0))));
    let yaml = section(&[remote.entry("b", "varve", "labels: {region: b}, tenants: [c]")]);
    let querier = configured(querier(Arc::new(TenantIngesters::new(tenants)), true), &yaml);
    assert_eq!(vector(&instant(&querier, "sum(x{__tenant_id__!='c'})", &[]).await), ["2"]);
    assert_eq!(remote.take_requests(), 0);
    assert_eq!(vector(&instant(&querier, "x > 1", &[]).await), ["__tenant_id__=c region=b 2"]);
}

#[tokio::test]
async fn explain_and_trace_name_the_sources_and_federate_reads_none() {
    let remote = Remote::start(x(&[], 2.0)).await;
    let sources = [
        remote.entry("b", "varve", "labels: {region: b}"),
        remote.entry("c", "query_api", "labels: {region: c}"),
    ];
    let querier = global(x(&[], 1.0), &sources);
    let (status, _) = answer(&querier, get("/federate", &[("match[]", "x")])).await;
    assert_eq!((status, remote.take_requests()), (200, 0));
    let explained = ask(&querier, "query_explain", &[("query", "sum(x)")]).await;
    let stage = &explained["data"]["stages"][0];
    let partitions = "partitions=[1 local, source b, samples of source c]";
    assert!(stage["plan"].to_string().contains(partitions), "{explained}");
    assert_eq!(stage["fragments"][0]["series"], json!([1, 1, 1]));
    let trace = instant(&querier, "sum(x)", &[("trace", "1")]).await["trace"].to_string();
    for name in ["source b", "samples of source c"] {
        assert!(trace.contains(&format!(r#""message":"{name}","rows":1,"samples":1"#)), "{trace}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn short_lived_series_of_a_source_cost_their_samples_on_both_sides() {
    let limited = |series: Vec<Series>| {
        let context = Context::new(Arc::new(ManualClock::new((T0 + 300) * 1000)));
        let config =
            Config { query_memory_bytes_max: 8 << 20, samples_max: 100_000, ..Config::default() };
        let client: Arc<dyn IngesterReader> = Arc::new(MemoryIngesters::new(2, series));
        Querier::new(config, &context, client, None).unwrap()
    };
    let pod = |i: i64| {
        let labels = labels(&[("__name__", "reads"), ("pod", &i.to_string())]);
        (labels, vec![((T0 - i * 180) * 1000, 1.0)])
    };
    let remote = Remote::serving(usize::MAX, limited((0..3_000).map(pod).collect())).await;
    let sources = section(&[remote.entry("b", "varve", "labels: {region: b}")]);
    let global = configured(limited(vec![]), &sources);
    // Each series has a value at 5 of 10,080 steps. Dense rows take 242 MB, and 11 MB in compressed frames.
    let response = instant(&global, "sum(count_over_time(reads[7d:1m]))", &[]).await;
    assert_eq!(vector(&response), ["15000"], "{response}");
}
