//! Against a server that answers as Thanos Query does for a counter with hours 0 to 3 as 1h windows, and hour 4 raw.
//! Its preferred replica has only the first ten minutes of hour 1, and Thanos' deduplication returns that replica.

use std::collections::HashMap;
use std::future::ready;

use axum::Router;
use axum::routing::post;
use bytes::Bytes;
use chassis::Context;
use model::{Rollup, TenantId};
use promql::account::Account;
use serde_json::{Value, json};
use testkit::thanos::serve;
use tsdb::DownsampledSeries;

use super::*;
use crate::Sources;
use crate::query_api::THANOS_HEADER;

/// The counter grows by 60 in each hour, and is reset in the middle of the third one.
fn aggregate(function: &str, resolution: &str) -> Vec<Option<f64>> {
    let values = match (function, resolution) {
        ("last_over_time", "3600000ms") => return vec![Some(1.0); 5],
        ("last_over_time", _) => return vec![None, None, None, None, Some(1.0)],
        ("count_values without ", "3600000ms") => [1.0; 4],
        ("sum_over_time", "3600000ms") => [1830.0, 5430.0, 4530.0, 3630.0],
        ("min_over_time", "3600000ms") => [1.0, 61.0, 1.0, 31.0],
        ("max_over_time", "3600000ms") => [60.0, 120.0, 150.0, 90.0],
        ("irate", "3600000ms") => [1.0 / 60.0; 4],
        _ => panic!("{function} at {resolution}"),
    };
    values.map(Some).to_vec()
}

/// The result of a range query for one replica, with an element for each point.
fn series(function: &str, resolution: &str, replica: &str) -> Vec<Value> {
    let points = (1..).zip(aggregate(function, resolution));
    let series = points.filter_map(|(hour, value): (i32, _)| {
        let is_partial = hour == 2 && replica != "b";
        let value = match (function, value?) {
            ("sum_over_time", _) if is_partial => 655.0,
            ("max_over_time", _) if is_partial => 70.0,
            ("irate", _) if is_partial => 10.0 / 3600.0,
            ("irate", _) if hour == 3 && replica != "b" => 110.0 / 3600.0,
            (_, value) => value,
        };
        let mut metric = match function {
            "last_over_time" => json!({"__name__": "x"}),
            "count_values without " => json!({COUNT_LABEL: if is_partial { "10" } else { "60" }}),
            _ => json!({}),
        };
        if !replica.is_empty() {
            metric["replica"] = json!(replica);
        }
        let time = f64::from(hour * 3600) - 0.001;
        Some(json!({"metric": metric, "values": [[time, value.to_string()]]}))
    });
    series.collect()
}

/// A result has the empty object `field`.
fn respond(body: &[u8], field: &str) -> String {
    let form: HashMap<_, _> = url::form_urlencoded::parse(body).collect();
    let replicas: &[&str] = if form.contains_key("dedup") { &["a", "b"] } else { &[""] };
    let result: Vec<Value> = match form["query"].split_once('(') {
        None => vec![json!({"metric": {"__name__": "x"}, "values": [[14_430, "91"]]})],
        Some((function, _)) => {
            let resolution = &form["max_source_resolution"];
            replicas.iter().flat_map(|it| series(function, resolution, it)).collect()
        }
    };
    json!({"status": "success", "data": {"resultType": "matrix", "result": result, field: {}}})
        .to_string()
}

async fn fetch_from(field: &'static str) -> FetchedSeries {
    let handler = move |body: Bytes| ready(([THANOS_HEADER], respond(&body, field)));
    let url = serve(Router::new().route("/api/v1/{route}", post(handler))).await;
    let yaml = format!(
        "query: {{labels: {{at: a}}, sources: [{{name: t, type: query_api, labels: {{at: b}}, urls: ['http://{url}']}}]}}"
    );
    let (context, tenant) = (Context::system(), TenantId::anonymous());
    let set = Sources::fixed(&yaml, &context).unwrap().current().unwrap();
    let source = set.visible_to(&tenant).next().unwrap();
    let (matchers, account) = ([Matcher::equal(METRIC_NAME, "x")], Account::nobody());
    let request = SampleRequest {
        matchers: &matchers,
        range: TimeRange::new(0, 5 * HOUR_MS),
        reads_samples: true,
        resolution: Tier::Raw,
        account: &account,
    };
    let fetched = source.endpoints().unwrap()[0].fetch_samples(request).await.unwrap();
    assert_eq!(crate::test_server::rows(&fetched), ["x ([14430000], [91.0])"]);
    fetched
}

#[tokio::test]
async fn an_old_thanos_with_downsampled_hours_causes_a_warning() {
    let fetched = fetch_from("stats").await;
    assert_eq!(fetched.warnings, [OLD_THANOS]);
    assert_eq!(fetched.window_bytes(0), 0);
}

#[tokio::test]
async fn hours_without_raw_samples_get_the_aggregates_of_the_fuller_replica() {
    let fetched = fetch_from("analysis").await;
    assert_eq!(fetched.labels(), [Labels::from_pairs([(METRIC_NAME, "x")])]);
    assert!(fetched.warnings.is_empty(), "{:?}", fetched.warnings);
    let mut windows = DownsampledSeries::default();
    fetched.decode_windows(0, Tier::OneHour, &mut windows).unwrap();
    assert_eq!(windows.rolled.ends_ms, [1, 2, 3, 4].map(|hour| hour * HOUR_MS));
    let all = windows.rolled.rollups.iter().fold(Rollup::EMPTY, |all, next| all.then(next));
    assert_eq!((all.count, all.min, all.max, all.sum), (240, 1.0, 150.0, 15_420.0));
    let increase = all.last - all.first + all.corrections;
    assert!((increase - 239.0).abs() < 1e-6, "{increase}");
}
