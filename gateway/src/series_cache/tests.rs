//! The cache as requests see it, across changes of the routes.

use std::ops::Range;
use std::time::Duration;

use cluster::PartitionRoute;
use model::{PartitionId, SlotMap};

use super::*;

fn routes(epoch: u64, generations: &[u64]) -> Arc<RoutingTable> {
    let partitions = (0..).zip(generations);
    let partitions: Vec<_> = partitions
        .map(|(id, generation)| PartitionRoute { id: PartitionId(id), generation: *generation })
        .collect();
    Arc::new(RoutingTable { slots: SlotMap::even(epoch, 2), partitions })
}

/// A cache that knows series `a` on position 0 and `b` on position 1.
fn cache(routes: &Arc<RoutingTable>) -> SeriesCache {
    let cache = SeriesCache::new(1_000, Arc::clone(routes));
    for (position, name, series) in [(0, "a", 10), (1, "b", 20)] {
        cache.learn(
            routes,
            position,
            None,
            std::iter::once((print(&cache, name), SeriesRef(series))),
        );
    }
    cache
}

fn print(cache: &SeriesCache, name: &str) -> Fingerprint {
    cache.hasher(&TenantId::anonymous()).fingerprint(name.as_bytes())
}

/// What the cache knows of `a`, `b` and `c`.
fn known(cache: &SeriesCache, routes: &Arc<RoutingTable>) -> Vec<Option<(u16, u32)>> {
    let mut locations = Vec::new();
    cache.probe(routes, 0, &["a", "b", "c"].map(|name| print(cache, name)), &mut locations);
    locations
        .iter()
        .map(|location| location.map(|location| (location.position, location.series.0)))
        .collect()
}

#[test]
fn what_was_learned_is_known() {
    let routes = routes(1, &[1, 1]);
    let cache = cache(&routes);
    assert_eq!(known(&cache, &routes), [Some((0, 10)), Some((1, 20)), None]);
    assert_eq!(cache.size().entries, 2);
}

#[test]
fn a_new_generation_forgets_its_partition() {
    let (before, after) = (routes(1, &[1, 1]), routes(1, &[1, 2]));
    let cache = cache(&before);
    cache.follow(&after);
    assert_eq!(known(&cache, &after), [Some((0, 10)), None, None]);
}

#[test]
fn moved_slots_forget_everything() {
    for after in [routes(2, &[1, 1]), routes(1, &[1, 1, 1])] {
        let cache = cache(&routes(1, &[1, 1]));
        cache.follow(&after);
        assert_eq!(known(&cache, &after), [None, None, None]);
        assert_eq!(cache.size(), CacheSize { entries: 0, bytes: 0 });
    }
}

#[test]
fn equal_routes_forget_nothing() {
    let (before, after) = (routes(1, &[1, 1]), routes(1, &[1, 1]));
    let cache = cache(&before);
    cache.follow(&after);
    assert_eq!(known(&cache, &after), [Some((0, 10)), Some((1, 20)), None]);
}

#[test]
fn a_request_that_still_goes_by_old_routes_neither_reads_nor_writes() {
    let (before, after) = (routes(1, &[1, 1]), routes(1, &[1, 2]));
    let cache = cache(&before);
    cache.follow(&after);
    assert_eq!(known(&cache, &before), [None, None, None]);
    cache.learn(&before, 1, None, std::iter::once((print(&cache, "b"), SeriesRef(20))));
    assert_eq!(known(&cache, &after), [Some((0, 10)), None, None]);
}

#[test]
fn tenants_do_not_share_series_and_processes_do_not_share_secrets() {
    let routes = routes(1, &[1, 1]);
    let (one, other) = (cache(&routes), cache(&routes));
    let team = TenantId::new("team").unwrap();
    let of_team = one.hasher(&team).fingerprint(b"a");
    assert_ne!(of_team, print(&one, "a"));
    assert_ne!(print(&one, "a"), print(&other, "a"));
}

/// Looks up series in turn and learns those that are missing, as writes do. Returns how many were known.
fn write(cache: &SeriesCache, routes: &Arc<RoutingTable>, series: Range<u32>) -> usize {
    write_at(cache, routes, series, None)
}

/// The same for samples up to `newest_ms`.
fn write_at(
    cache: &SeriesCache,
    routes: &Arc<RoutingTable>,
    series: Range<u32>,
    newest_ms: Option<TimestampMs>,
) -> usize {
    let mut locations = Vec::new();
    let write_one = |i: u32| {
        let print = print(cache, &i.to_string());
        let known = cache.probe(routes, 0, &[print], &mut locations);
        if known == 0 {
            cache.learn(routes, 0, newest_ms, std::iter::once((print, SeriesRef(i))));
        }
        known
    };
    series.map(write_one).sum()
}

#[tokio::test(start_paused = true)]
async fn a_cache_that_is_too_small_knows_as_many_series_as_it_has_room_for() {
    let routes = routes(1, &[1, 1]);
    let cache = SeriesCache::new(1_600, Arc::clone(&routes));
    assert_eq!(write(&cache, &routes, 0..3_200), 0);
    for _ in 0..30 {
        tokio::time::advance(Duration::from_mins(1)).await;
        assert_eq!((write(&cache, &routes, 0..3_200), cache.size().entries), (1_600, 1_600));
    }
}

#[tokio::test(start_paused = true)]
async fn with_churn_the_cache_has_the_series_of_the_last_minutes() {
    let routes = routes(1, &[1, 1]);
    let cache = SeriesCache::new(1_000_000, Arc::clone(&routes));
    write(&cache, &routes, 0..1_000);
    for ended in (1..100).map(|minute| minute * 200) {
        tokio::time::advance(Duration::from_mins(1)).await;
        assert_eq!(write(&cache, &routes, ended..ended + 1_000), 800);
        assert!(cache.size().entries <= 1_000 + 21 * 200, "{:?}", cache.size());
    }
}

#[tokio::test(start_paused = true)]
async fn hours_of_churn_in_an_instant_leave_room_for_the_living_series() {
    let routes = routes(1, &[1, 1]);
    let cache = SeriesCache::new(16_000, Arc::clone(&routes));
    write_at(&cache, &routes, 0..1_000, Some(0));
    for minute in 1..200_u32 {
        let (ended, newest_ms) = (minute * 200, i64::from(minute) * 60_000);
        assert_eq!(
            write_at(&cache, &routes, ended..ended + 1_000, Some(newest_ms)),
            800,
            "{minute}"
        );
    }
}
