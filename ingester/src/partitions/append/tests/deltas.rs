//! Concurrent deltas and their retries, through the queue and a real log.

use head::command::encode_split_end;
use head::split::SplitEnd;
use head::testing::{metric_of, read};
use model::TimeRange;
use model::frame::DeltaStart;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;

const REQUESTS: i32 = 20;

async fn start(sync_delay: Duration) -> Bench {
    let bench = Bench::start(sync_delay, LONG).await;
    bench.appender.out_of_order.deltas.set(true);
    bench
}

/// A series of one half of the slots.
fn series(half: u32) -> Labels {
    metric_of(&RegionMap::even(1, 2), PartitionId(half), 0)
}

/// For each half and second `n`, a delta of 2ⁿ.
fn deltas(points: &[(u32, i32)]) -> Bytes {
    let mut builder = FrameBuilder::default();
    builder.start_deltas(&TenantId::anonymous());
    for (half, n) in points {
        let new = FrameRef::New(builder.add_series(series(*half).encoded()));
        let t = NOW_MS + i64::from(*n) * 1_000;
        builder.push_started(new, t, t - 1_000, 2_f64.powi(*n));
    }
    builder.finish()
}

fn total(bench: &Bench, half: u32) -> f64 {
    let stored = read(bench.appender.group.machine(), &[], TimeRange::ALL);
    f64::from_bits(*stored[&series(half)].last_key_value().unwrap().1)
}

/// Sends each request twice, after random numbers of turns, and returns the sum of both series.
async fn total_of_concurrent_requests(seed: u64) -> f64 {
    let (bench, mut random) =
        (&start(Duration::from_millis(2)).await, SmallRng::seed_from_u64(seed));
    let requests = (0..REQUESTS).chain(0..REQUESTS).map(|n| {
        let turns: u32 = random.random_range(0..40);
        async move {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            bench.append(deltas(&[(u32::from(n % 3 == 0), n)])).await.unwrap();
        }
    });
    futures::future::join_all(requests).await;
    total(bench, 0) + total(bench, 1)
}

#[tokio::test]
async fn concurrent_deltas_count_once_unless_they_are_summed_beside_an_entry_in_flight() {
    for bug in [None, Some(Bug::DeltasBesideEntryInFlight)] {
        planted::plant(bug);
        let mut totals = Vec::new();
        for seed in 0..5 {
            totals.push(total_of_concurrent_requests(seed).await);
        }
        let is_exact = totals == [2_f64.powi(REQUESTS) - 1.0; 5];
        assert_eq!(is_exact, bug.is_none(), "{bug:?}: {totals:?}");
    }
    planted::plant(None);
}

#[tokio::test]
async fn held_deltas_count_once_if_they_are_retried() {
    let bench = start(Duration::ZERO).await;
    let mut held = bench.hold(vec![deltas(&[(0, 0)]), deltas(&[(0, 1)])]).await;
    // One sender gives up, and the other retries while its first attempt is still queued.
    drop(held.remove(0));
    for n in 0..2 {
        bench.append(deltas(&[(0, n)])).await.unwrap();
    }
    held.remove(0).await.unwrap();
    assert_eq!(total(&bench, 0), 3.0);
}

#[tokio::test]
async fn a_frame_that_a_split_rejects_is_in_no_total() {
    let bench = start(Duration::ZERO).await;
    let region = RegionMap::even(1, 2).region(PartitionId(0));
    let end = encode_split_end(&SplitEnd { split_entry: 0, epoch: 1, region });
    bench.appender.group.execute(end.into()).await.unwrap();
    let frames = vec![(TO, deltas(&[(0, 0), (1, 0)])), (TO, deltas(&[(0, 1)]))];
    let outcomes = bench.append_all(frames).await;
    assert_eq!(outcomes[0].as_ref().unwrap_err().id, "err-varve-stale-routes");
    assert_eq!(total(&bench, 0), 2.0);
    assert_eq!(bench.append(deltas(&[(0, 0)])).await.unwrap().accepted, 1);
    assert_eq!(total(&bench, 0), 3.0);
}

#[tokio::test]
async fn deltas_count_once_if_a_new_series_beside_them_is_deferred() {
    let bench = start(Duration::ZERO).await;
    bench.append(deltas(&[(0, 0)])).await.unwrap();
    bench.set_pressure(MEMORY_LIMIT - 1, true);
    let sent = deltas(&[(0, 1), (1, 1)]);
    for _ in 0..2 {
        assert!(bench.append(sent.clone()).await.unwrap_err().is_retryable());
        assert_eq!(total(&bench, 0), 3.0);
    }
    bench.set_pressure(0, false);
    bench.append(sent).await.unwrap();
    assert_eq!([total(&bench, 0), total(&bench, 1)], [3.0, 2.0]);
}

#[tokio::test]
async fn the_rest_of_a_partly_rejected_frame_is_summed() {
    let bench = start(Duration::ZERO).await;
    let ack = bench.append(deltas(&[(0, 0), (0, 700), (0, 1)])).await.unwrap();
    assert_eq!((ack.accepted, ack.rejected), (2, vec![(RejectReason::TooFarInFuture, 1)]));
    assert_eq!(total(&bench, 0), 3.0);
}

#[tokio::test]
async fn deltas_are_rejected_while_a_node_is_too_old() {
    let bench = start(Duration::ZERO).await;
    bench.appender.out_of_order.deltas.set(false);
    let failure = bench.append(deltas(&[(0, 0)])).await.unwrap_err();
    assert_eq!((failure.id, failure.is_retryable()), ("err-varve-deltas-unsupported", true));
    assert_eq!(bench.appender.group.logged_bytes(), 0);
}

#[tokio::test]
async fn concurrent_deltas_of_one_millisecond_count_once_for_each_source() {
    let bench = start(Duration::from_millis(2)).await;
    let request = |source: u64| {
        let mut builder = FrameBuilder::default();
        builder.start_deltas(&TenantId::anonymous());
        let new = FrameRef::New(builder.add_series(series(0).encoded()));
        builder.push_started(new, NOW_MS, DeltaStart::encode(NOW_MS, 0, source << 32), 1.0);
        bench.append(builder.finish())
    };
    let acks = futures::future::join_all((0..4).chain(0..4).map(request)).await;
    assert!(acks.into_iter().all(|ack| ack.unwrap().rejected.is_empty()));
    assert_eq!(total(&bench, 0), 4.0);
}

#[tokio::test]
async fn a_zero_at_a_start_timestamp_is_stored_but_not_acknowledged() {
    let config = Config { adds_start_zeros: true, ..Config::default() };
    let bench = Bench::start_with_config(Duration::ZERO, LONG, 0, &config).await;
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let new = FrameRef::New(builder.add_series(series(0).encoded()));
    builder.push_started(new, NOW_MS, NOW_MS - 20_000, 6.0);
    let ack = bench.append(builder.finish()).await.unwrap();
    assert_eq!(
        (ack.accepted, ack.written.unwrap().samples, ack.new_refs),
        (1, 1, vec![SeriesRef(0)])
    );
    let stored = read(bench.appender.group.machine(), &[], TimeRange::ALL);
    assert_eq!(stored[&series(0)].first_key_value(), Some((&(NOW_MS - 20_000), &0)));
}
