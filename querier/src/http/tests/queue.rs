//! Queries that wait: how many may, and the memory that they are charged.

use std::task::Poll;

use futures::future::join_all;
use futures::poll;

use super::*;
use crate::testing::AfterRosters;

const MIB: usize = 1 << 20;

/// A querier with one slot, which the first query with a selector keeps until its timeout.
fn with_one_slot(total_memory_bytes_max: usize) -> Fixture {
    let config = Config { concurrency_max: 1, total_memory_bytes_max, ..Config::default() };
    Fixture::with_config(
        MemoryIngesters::new(2, usual_series()).with(AfterRosters::Silence),
        config,
    )
}

fn reserved_bytes(fixture: &Fixture) -> usize {
    let mut metrics = String::new();
    let registry = fixture.context.metrics.lock();
    prometheus_client::encoding::text::encode(&mut metrics, &registry).unwrap();
    let value = metrics.lines().find_map(|line| line.strip_prefix("varve_querier_memory_bytes "));
    value.unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_burst_of_light_queries_waits() {
    let fixture = with_one_slot(128 * MIB);
    let mut running = Box::pin(fixture.get("/api/v1/query", &[("query", "up")]));
    assert!(poll!(&mut running).is_pending());
    let mut burst = vec![];
    for _ in 0..2_000 {
        let mut query = Box::pin(fixture.get("/api/v1/query", &[("query", "1 + 1")]));
        assert!(poll!(&mut query).is_pending(), "{} queries wait", burst.len());
        burst.push(query);
    }
    assert!(reserved_bytes(&fixture) > 32 * MIB);
    let (status, body) = fixture.get("/api/v1/query", &[("query", "1"), ("timeout", "10ms")]).await;
    assert!(status == 503 && body.contains("query timed out in query queue"), "{body}");
    drop(running);
    assert!(join_all(burst).await.iter().all(|(status, _)| *status == StatusCode::OK));
    assert_eq!(reserved_bytes(&fixture), 0);
}

#[tokio::test]
async fn huge_queries_wait_in_half_of_the_memory() {
    let long = format!("up{{a=\"{}\"}}", "x".repeat(100_000));
    let dense = format!("label_join(up, \"a\", \"\"{})", ",\"b\"".repeat(3_000));
    let range = [("start", "0"), ("end", "1"), ("step", "1")];
    for (path, name, text) in [
        ("/api/v1/query", "query", &long),
        ("/api/v1/query", "query", &dense),
        // Equal range queries wait for each other instead of for a slot.
        ("/api/v1/query_range", "query", &long),
        ("/api/v1/series", "match[]", &long),
    ] {
        let fixture = with_one_slot(4 * MIB);
        let mut running = Box::pin(fixture.get("/api/v1/query", &[("query", "up")]));
        assert!(poll!(&mut running).is_pending());
        let before = reserved_bytes(&fixture);
        let parameters = [&[(name, text.as_str())], &range[..]].concat();
        let mut waiting = vec![];
        let (status, body) = loop {
            assert!(waiting.len() < 20, "{path} is not refused");
            let mut query = Box::pin(fixture.post(path, &parameters));
            if let Poll::Ready(refused) = poll!(&mut query) {
                break refused;
            }
            waiting.push(query);
        };
        assert!(status == 503 && body.contains("the waiting queries use"), "{path}: {body}");
        assert!((MIB..=2 * MIB).contains(&(reserved_bytes(&fixture) - before)), "{path}");
    }
}
