//! Fragments of other clusters are queries of this one.

use std::pin::pin;

use cluster::pushdown::{
    FragmentResult, MEDIA_TYPE, PushdownDecoder, ServeOptions, Served, encode_fragment_request,
};
use futures::{StreamExt, stream};
use model::{Matcher, TenantId};
use promql::ast::{AggregateOp, Grouping, Span};
use promql::fragment::{Fragment, PartialAggregate, RangeFunction, Selector, Window};
use promql::grid::Grid;
use serde_json::Value;

use super::*;
use crate::testing::AfterRosters;

/// `sum by (job) (rate(x[5m]))` at 241 steps.
fn rates() -> Fragment {
    let grid = Grid { start_ms: (T0 - 3_600) * 1000, step_ms: 15_000, steps: 241 };
    let selector = Selector::new(vec![Matcher::equal("__name__", "x")]);
    let window = Window::range(RangeFunction::Rate, 300_000);
    let grouping = Grouping { is_without: false, labels: vec!["job".to_owned()] };
    let sum = PartialAggregate {
        op: AggregateOp::Sum,
        grouping,
        span: Span::default(),
        value_label: None,
    };
    Fragment {
        aggregate: Some(sum),
        ..Fragment::new(TenantId::anonymous(), grid, selector, window)
    }
}

/// Ten jobs in eight partitions, with rates that do not compress.
fn counters() -> MemoryIngesters {
    let series = |i: i64| {
        let (job, instance) = ((i % 10).to_string(), i.to_string());
        let sample =
            |k: i64| ((T0 - 3_900 + k * 15) * 1000 + i * k % 97, ((k * (i + 2)) as f64).sqrt());
        (
            labels(&[("__name__", "x"), ("job", &job), ("instance", &instance)]),
            (0..260).map(sample).collect(),
        )
    };
    MemoryIngesters::new(8, (0..200).map(series))
}

fn request(fragment: &Fragment) -> Request {
    let body = encode_fragment_request(fragment, &ServeOptions::default());
    let request = Request::post("/api/v1/fragment").header(header::CONTENT_TYPE, MEDIA_TYPE);
    request.body(Body::from(body)).unwrap()
}

async fn serve(fixture: &Fixture, fragment: &Fragment) -> Served<FragmentResult> {
    let response = fixture.querier.router().oneshot(request(fragment)).await.unwrap();
    assert_eq!(response.status(), StatusCode::OK);
    let mut decoder = PushdownDecoder::for_fragment(fragment).unwrap();
    decoder.push(&axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap();
    decoder.into_result().unwrap()
}

#[tokio::test]
async fn ten_groups_take_less_than_60_kb_and_are_cached() {
    let fixture = Fixture::new(counters());
    let first = serve(&fixture, &rates()).await;
    assert_eq!(first.value.roster.len(), 10);
    assert!(first.response_bytes < 60_000, "{}", first.response_bytes);
    let second = serve(&fixture, &rates()).await;
    assert_eq!(second.value.tiles, first.value.tiles);
    assert!(second.value.samples_read < first.value.samples_read / 2);
}

#[tokio::test]
async fn the_limits_of_queries_apply() {
    for (config, flag) in [
        (Config { samples_max: 1_000, ..Config::default() }, "--query.max-samples"),
        (
            Config { query_memory_bytes_max: 1 << 20, ..Config::default() },
            "--query.memory-bytes-max",
        ),
    ] {
        let fragment =
            Fragment { grid: Grid { steps: 20_000, step_ms: 180, ..rates().grid }, ..rates() };
        let (status, body) =
            Fixture::with_config(counters(), config).send(request(&fragment)).await;
        assert!(status == 422 && body.contains(flag), "{status} {body}");
    }
}

#[tokio::test]
async fn a_running_fragment_is_listed_and_can_be_canceled() {
    let fixture = Fixture::new(counters().with(AfterRosters::Silence));
    let mut running = pin!(fixture.send(request(&rates())));
    assert!(futures::poll!(&mut running).is_pending());
    let (_, listed) = fixture.get("/api/v1/status/active_queries", &[]).await;
    let listed = serde_json::from_str::<Value>(&listed).unwrap()["data"][0].take();
    assert_eq!(listed["query"], format!("fragment {}", rates()));
    let path = format!("/api/v1/status/active_queries/{}", listed["id"].as_str().unwrap());
    fixture.send(Request::delete(path).body(Body::empty()).unwrap()).await;
    assert_eq!(running.await.0, 499);
}

#[tokio::test]
async fn bodies_are_charged_while_they_arrive() {
    let config = Config {
        query_memory_bytes_max: 3 << 20,
        total_memory_bytes_max: 3 << 20,
        ..Config::default()
    };
    let fixture = Fixture::with_config(counters(), config);
    for path in ["/api/v1/fragment", "/api/v1/index"] {
        let send = |body: Body| {
            let request = Request::post(path).header(header::CONTENT_TYPE, MEDIA_TYPE);
            fixture.send(request.body(body).unwrap())
        };
        let zeros = || vec![0_u8; 2 << 20];
        let chunks = stream::iter([Ok::<_, std::io::Error>(zeros())]).chain(stream::pending());
        let mut unfinished = Box::pin(send(Body::from_stream(chunks)));
        assert!(futures::poll!(&mut unfinished).is_pending());
        let (status, body) = send(Body::from(zeros())).await;
        assert!(status == 503 && body.contains("--query.total-memory-bytes-max"), "{body}");
        drop(unfinished);
        assert_eq!(send(Body::from(zeros())).await.0, 400);
    }
}

#[tokio::test]
async fn bad_requests_are_rejected() {
    let config = Config { tenancy_enabled: true, ..Config::default() };
    let fixture = Fixture::with_config(counters(), config);
    for path in ["/api/v1/fragment", "/api/v1/index"] {
        for (tenant, media_type, body, expected, problem) in [
            ("a|b", MEDIA_TYPE, vec![], 400, "only queries support multiple tenants"),
            ("a", "application/vnd.varve.pushdown.v2", vec![], 415, "upgrade the source cluster"),
            ("a", MEDIA_TYPE, vec![], 400, "there is no"),
            ("a", MEDIA_TYPE, vec![0xff], 400, "failed to decode"),
            ("a", MEDIA_TYPE, vec![0; 5 << 20], 400, "larger than 4194304 bytes"),
        ] {
            let request = Request::post(path).header("x-scope-orgid", tenant);
            let request = request.header(header::CONTENT_TYPE, media_type).body(Body::from(body));
            let (status, body) = fixture.send(request.unwrap()).await;
            assert!(status == expected && body.contains(problem), "{status} {body}");
        }
    }
}

#[tokio::test]
async fn blocked_selectors_are_not_served() {
    let fixture = blocked::blocking("{pattern: '.*__name__=.*', regex: true}");
    let (status, body) = fixture.send(request(&rates())).await;
    assert!(status == 400 && body.contains("blocked_queries"), "{status} {body}");
}

#[tokio::test]
async fn a_served_fragment_counts_as_usage() {
    let fixture = Fixture::new(counters());
    serve(&fixture, &rates()).await;
    let expected = [r#"[__name__="x"] Only({"job"}): 1 by other clusters"#];
    assert_eq!(recorded_usage::recorded(&fixture).await, expected);
}
