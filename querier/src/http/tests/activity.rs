//! Who asks what can be seen, and stopped, by the same tenant and by no other.

use std::pin::pin;

use futures::future::join_all;
use serde_json::{Value, json};

use super::*;
use crate::testing::AfterRosters;

const ACTIVE: &str = "/api/v1/status/active_queries";
const TOP: &str = "/api/v1/status/top_queries";

fn with_tenants(ingesters: MemoryIngesters) -> Fixture {
    Fixture::with_config(ingesters, Config { tenancy_enabled: true, ..Config::default() })
}

/// Asks as a panel of Grafana does.
async fn ask(fixture: &Fixture, method: Method, uri: &str, tenant: &str) -> (u16, Value) {
    let request = Request::builder().method(method).uri(uri).header("x-scope-orgid", tenant);
    let request = request.header("x-dashboard-uid", "hosts").header("x-panel-id", "4");
    let (status, body) = fixture.send(request.body(Body::empty()).unwrap()).await;
    (status.as_u16(), serde_json::from_str(&body).unwrap_or_default())
}

async fn list(fixture: &Fixture, path: &str, tenant: &str) -> Value {
    ask(fixture, Method::GET, path, tenant).await.1["data"].take()
}

#[tokio::test]
async fn a_running_query_is_listed_and_canceled_by_its_tenant_alone() {
    let fixture = with_tenants(MemoryIngesters::new(2, usual_series()).with(AfterRosters::Silence));
    let uri = "/api/v1/query_range?query=up&start=60&end=120&step=15";
    let mut query = pin!(ask(&fixture, Method::GET, uri, "a"));
    assert!(futures::poll!(&mut query).is_pending());
    let listed = list(&fixture, ACTIVE, "a|b").await[0].take();
    let shown = ["query", "dashboard", "panel", "start", "end", "step"].map(|key| &listed[key]);
    assert_eq!(json!(shown), json!(["up", "hosts", "4", 60.0, 120.0, 15.0]));
    assert_eq!(list(&fixture, ACTIVE, "b").await, json!([]));
    let own = format!("{ACTIVE}/{}", listed["id"].as_str().unwrap());
    assert_eq!(ask(&fixture, Method::DELETE, &own, "b").await.0, 404);
    assert_eq!(ask(&fixture, Method::DELETE, &own, "a").await.0, 204);
    let (status, answer) = query.await;
    assert_eq!((status, &answer["errorType"]), (499, &json!("canceled")));
    assert_eq!(ask(&fixture, Method::DELETE, &own, "a").await.0, 404);
    assert_eq!(list(&fixture, ACTIVE, "a").await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn past_queries_are_counted_and_slow_ones_kept() {
    let fixture = with_tenants(MemoryIngesters::new(2, usual_series()).with(AfterRosters::Silence));
    for query in ["1", "up", "1", "1"] {
        ask(&fixture, Method::GET, &format!("/api/v1/query?query={query}"), "a").await;
    }
    let listed = list(&fixture, TOP, "a").await;
    let fields = |list: &str, keys: [&str; 3]| {
        let rows = listed[list].as_array().unwrap().iter();
        json!(rows.map(|row| keys.map(|key| &row[key])).collect::<Vec<_>>())
    };
    assert_eq!(fields("top", ["query", "count", "failed"]), json!([["up", 1, 1], ["1", 3, 0]]));
    let slow = fields("slow", ["query", "dashboard", "outcome"]);
    assert_eq!(slow, json!([["up", "hosts", "err-varve-query-timeout"]]));
    let other = list(&fixture, TOP, "b").await;
    assert_eq!((&other["top"], &other["slow"]), (&json!([]), &json!([])));
}

#[tokio::test]
async fn twenty_equal_queries_at_once_run_twice() {
    let fixture = Fixture::usual(2);
    // The first one takes its time, as a real one does.
    let gate = fixture.ingesters.gate.write().await;
    let mut all = pin!(join_all((0..20).map(|_| fixture.range("rate(http_total[1m])"))));
    assert!(futures::poll!(&mut all).is_pending());
    drop(gate);
    let answers = all.await;
    assert_eq!(answers, vec![fixture.range("rate(http_total[1m])").await; 20]);
    let mut metrics = String::new();
    prometheus_client::encoding::text::encode(&mut metrics, &fixture.context.metrics.lock())
        .unwrap();
    assert!(metrics.contains("varve_querier_shared_queries_total 18\n"), "{metrics}");
}
