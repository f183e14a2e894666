//! A warm query makes requests to the bucket only if its catalog may be too old.

use std::sync::atomic::{AtomicU64, Ordering};

use ::archive::deletes::ArchiveDeletes;
use ::archive::gaps::{ArchiveGap, ArchiveGaps};
use ::archive::testing::{RequestFate, StoreConditions, simulated};
use model::deletes::{Delete, DeleteChange, DeleteList};
use model::{Matcher, TimeRange};

use super::*;

const NOW_MS: TimestampMs = (MIDNIGHT + 120) * 1000;

/// The catalog after the first merge.
const FIRST: CatalogVersion = CatalogVersion { merge: 1, deletes: 0 };

/// Counts the requests to a healthy bucket.
#[derive(Debug, Default)]
struct RequestCounter(AtomicU64);

/// A querier over two partitions and a bucket, which has answered the [`dashboard`] before.
struct WarmQuerier {
    sides: Sides,
    history: History,
    requests: Arc<RequestCounter>,
    clock: Arc<ManualClock>,
}

impl StoreConditions for RequestCounter {
    fn fate(&self) -> RequestFate {
        self.0.fetch_add(1, Ordering::SeqCst);
        RequestFate { way: Duration::ZERO, is_done: true, is_answered: true }
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

/// A request about the last ten minutes of the archived day, which bypasses the result cache.
fn uncached(route: &str) -> Request {
    let parameters = [
        ("query", "sum(count_over_time(http_total[10m]))".to_owned()),
        ("match[]", "http_total".to_owned()),
        ("time", MIDNIGHT.to_string()),
        ("start", (MIDNIGHT - 600).to_string()),
        ("end", MIDNIGHT.to_string()),
        ("step", "300".to_owned()),
        ("nocache", "1".to_owned()),
    ];
    get(&format!("/api/v1/{route}"), &parameters)
}

/// Panels with and without the result cache, and variables.
fn dashboard() -> Vec<Request> {
    let routes = ["query", "query_range", "series", "labels", "label/instance/values"];
    routes.into_iter().map(uncached).chain([range("up", -300, 25, STEP)]).collect()
}

/// Adds a delete of the archived samples of `metric` to `list`, and stores the list in the archive.
async fn publish_delete(sides: &Sides, list: &mut DeleteList, metric: &str) {
    let selectors = vec![vec![Matcher::equal("__name__", metric)]];
    let delete = Delete::new(TenantId::anonymous(), selectors, TimeRange::new(1, MIDNIGHT * 1000));
    list.apply(&DeleteChange::Add(Arc::new(delete)), NOW_MS).unwrap();
    ArchiveDeletes::new(sides.archive.store.clone()).publish(list).await.unwrap();
}

impl WarmQuerier {
    async fn new() -> Self {
        let history = History::new(5);
        let requests = Arc::new(RequestCounter::default());
        let clock = Arc::new(ManualClock::new(NOW_MS));
        let mut sides = Sides::new(&history, &history, 2, features(false));
        let store = simulated(Arc::<RequestCounter>::clone(&requests));
        sides.archive.store = store.clone();
        Box::pin(sides.hand_over(&history, false)).await;
        sides.opened.set(ArchiveReader::new(store, Arc::<ManualClock>::clone(&clock), 64 << 20));
        for partition in 0..2 {
            sides.ingesters.require_catalog(partition, Some(FIRST));
        }
        let warm = Self { sides, history, requests, clock };
        assert!(warm.queries_with_requests().await > 0);
        warm
    }

    /// Runs the dashboard, and returns how many of its queries have made a request.
    async fn queries_with_requests(&self) -> usize {
        self.count_with_requests(dashboard()).await
    }

    /// Runs `panels`, and returns how many of them have made a request.
    async fn count_with_requests(&self, panels: Vec<Request>) -> usize {
        let mut queries = 0;
        for request in panels {
            let before = self.requests.0.load(Ordering::SeqCst);
            let (status, body) = answer(&self.sides.divided, request).await;
            assert_eq!(status, 200, "{}", text(&body));
            queries += usize::from(self.requests.0.load(Ordering::SeqCst) > before);
        }
        queries
    }
}

#[tokio::test]
async fn warm_panels_and_variables_make_no_request_for_an_hour() {
    let warm = WarmQuerier::new().await;
    assert_eq!(warm.queries_with_requests().await, 0);
    warm.clock.advance(3_599_999);
    assert_eq!(warm.queries_with_requests().await, 0);
    warm.clock.advance(1);
    assert!(warm.sides.opened.cached_snapshot(FIRST, Day::NONE).is_none());
    assert!(warm.queries_with_requests().await > 0);
    assert_eq!(warm.queries_with_requests().await, 0);
}

#[tokio::test]
async fn every_query_checks_the_bucket_while_one_partition_is_ahead_or_reports_no_version() {
    let warm = WarmQuerier::new().await;
    let newer_merge = CatalogVersion { merge: 2, ..FIRST };
    let newer_deletes = CatalogVersion { deletes: 1, ..FIRST };
    let all = dashboard().len();
    for partition in 0..2 {
        for version in [None, Some(newer_merge), Some(newer_deletes)] {
            warm.sides.ingesters.require_catalog(partition, version);
            assert_eq!(warm.queries_with_requests().await, all, "{version:?}");
        }
        warm.sides.ingesters.require_catalog(partition, Some(FIRST));
    }
}

#[tokio::test]
async fn late_samples_are_found_after_they_have_left_the_partitions() {
    let WarmQuerier { mut sides, history, .. } = WarmQuerier::new().await;
    let before = answer(&sides.divided, uncached("query")).await;
    let day = Day::of(MIDNIGHT * 1000);
    sides.archive.merge(day, &history.series).await;
    sides.ingesters.give_up(day.end_ms(), |_, _| false);
    sides.ingesters.require_catalog(1, Some(CatalogVersion { merge: 2, ..FIRST }));
    assert_eq!(answer(&sides.divided, uncached("query")).await, before);
}

#[tokio::test]
async fn a_delete_hides_archived_samples_once_a_partition_reports_it() {
    let WarmQuerier { sides, .. } = WarmQuerier::new().await;
    // These partitions apply no deletes, so they must have no samples of the day.
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    let mut list = DeleteList::default();
    publish_delete(&sides, &mut list, "http_total").await;
    sides.ingesters.require_catalog(0, Some(CatalogVersion { deletes: list.version, ..FIRST }));
    let (_, body) = answer(&sides.divided, uncached("query")).await;
    assert!(text(&body).contains(r#""result":[]"#), "{}", text(&body));
}

#[tokio::test]
async fn the_cached_catalog_is_not_used_without_a_day_that_has_left_or_during_a_recovery() {
    let WarmQuerier { sides, .. } = WarmQuerier::new().await;
    let day = Day::of(MIDNIGHT * 1000);
    assert!(sides.opened.cached_snapshot(FIRST, day).is_some());
    assert!(sides.opened.cached_snapshot(FIRST, Day(day.0 + 1)).is_none());
    sides.opened.set_incomplete(Some(IncompleteReason::Restoring), NOW_MS);
    assert!(sides.opened.cached_snapshot(FIRST, day).is_none());
}

#[tokio::test]
async fn partitions_that_have_gone_back_do_not_bring_deleted_samples_back() {
    let cached = CatalogVersion { merge: 2, deletes: 1 };
    for older in [CatalogVersion { merge: 1, ..cached }, CatalogVersion { deletes: 0, ..cached }] {
        let WarmQuerier { mut sides, history, .. } = WarmQuerier::new().await;
        sides.archive.merge(Day::of(MIDNIGHT * 1000), &history.series).await;
        sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
        let mut list = DeleteList::default();
        for (metric, version, is_hidden) in [("up", cached, false), ("http_total", older, true)] {
            publish_delete(&sides, &mut list, metric).await;
            sides.ingesters.require_catalog(0, Some(version));
            let (status, body) = answer(&sides.divided, uncached("query")).await;
            let is_empty = text(&body).contains(r#""result":[]"#);
            assert_eq!((status, is_empty), (200, is_hidden), "{version:?}: {}", text(&body));
        }
    }
}

#[tokio::test]
async fn stale_and_partial_reads_check_the_bucket() {
    let warm = WarmQuerier::new().await;
    warm.sides.ingesters.replicas.set(Arc::downgrade(&warm.sides.ingesters)).unwrap();
    for option in ["read_consistency=stale", "partial_response=true"] {
        let mut panels = dashboard();
        for panel in &mut panels {
            *panel.uri_mut() = format!("{}&{option}", panel.uri()).parse().unwrap();
        }
        assert_eq!(warm.count_with_requests(panels).await, dashboard().len(), "{option}");
    }
    assert_eq!(warm.queries_with_requests().await, 0);
}

#[tokio::test]
async fn an_accepted_gap_is_readable_at_once_with_the_cached_catalog() {
    let WarmQuerier { mut sides, history, clock, .. } = WarmQuerier::new().await;
    let day = Day::of(MIDNIGHT * 1000);
    let gaps = ArchiveGaps::new(sides.archive.store.clone(), clock);
    gaps.record(&ArchiveGap::between(day.previous(), day).into_iter().collect()).await.unwrap();
    sides.archive.merge(day, &history.series).await;
    let second = CatalogVersion { merge: 2, ..FIRST };
    sides.ingesters.require_catalog(0, Some(second));
    assert_eq!(answer(&sides.divided, uncached("query")).await.0, 500);
    gaps.accept().await.unwrap();
    assert_eq!(answer(&sides.divided, uncached("query")).await.0, 200);
    assert!(sides.opened.cached_snapshot(second, day).is_some());
}

#[tokio::test]
async fn a_cacheable_query_takes_one_snapshot_unless_samples_may_have_left_meanwhile() {
    let warm = WarmQuerier::new().await;
    let snapshots = async |query| {
        let before = warm.sides.opened.snapshots.load(Ordering::Relaxed);
        assert_eq!(answer(&warm.sides.divided, range(query, -300, 25, STEP)).await.0, 200);
        warm.sides.opened.snapshots.load(Ordering::Relaxed) - before
    };
    assert_eq!(snapshots("rate(http_total[5m])").await, 1);
    warm.sides.ingesters.require_catalog(0, None);
    assert_eq!(snapshots("irate(http_total[5m])").await, 2);
}
