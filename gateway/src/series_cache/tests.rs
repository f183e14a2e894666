//! The cache as requests see it, across changes of the routes.

use std::ops::Range;
use std::time::Duration;

use cluster::PartitionRoute;
use model::{Cut, PartitionId, Position, RegionMap, Slot};
use proptest::prelude::{ProptestConfig, prop, prop_assert_eq, proptest};
use xxhash_rust::xxh3::xxh3_64;

use super::*;

fn routes(epoch: u64, generations: &[u64]) -> Arc<RoutingTable> {
    let partitions = (0..).zip(generations);
    let partitions: Vec<_> = partitions
        .map(|(id, generation)| PartitionRoute { id: PartitionId(id), generation: *generation })
        .collect();
    Arc::new(RoutingTable { regions: RegionMap::even(epoch, 2), partitions })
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

/// `routes` after the partition at `position` has given the part above `cut`, if there is one, to the new partition `id`.
fn split(routes: &RoutingTable, position: usize, id: u32, cut: Cut) -> Arc<RoutingTable> {
    let (mut regions, mut partitions) =
        (routes.regions.regions().clone(), routes.partitions.clone());
    let (old, id) = (partitions[position].id, PartitionId(id));
    if let Some((lower, upper)) = routes.regions.region(old).split(cut) {
        regions.extend([(old, lower), (id, upper)]);
    }
    partitions.push(PartitionRoute { id, generation: 1 });
    partitions.sort_by_key(|partition| partition.id);
    let regions = RegionMap::new(routes.regions.epoch() + 1, regions).unwrap();
    Arc::new(RoutingTable { regions, partitions })
}

#[test]
fn a_split_forgets_only_its_partition() {
    let (before, dropped) = (routes(1, &[1, 1]), SeriesLocation::DROPPED.position);
    let cache = cache(&before);
    cache.learn(&before, dropped, None, std::iter::once((print(&cache, "c"), SeriesRef(0))));
    // The new partition is listed before it owns a region.
    let listed = routes(2, &[1, 1, 1]);
    cache.follow(&listed);
    assert_eq!(known(&cache, &listed), [Some((0, 10)), Some((1, 20)), Some((dropped, 0))]);
    let after = split(&listed, 0, 3, Cut::Slots);
    cache.follow(&after);
    assert_eq!(known(&cache, &after), [None, Some((1, 20)), Some((dropped, 0))]);
    let by_key = split(&after, 1, 4, Cut::Key(model::Key(5)));
    cache.follow(&by_key);
    assert_eq!(known(&cache, &by_key), [None, None, Some((dropped, 0))]);
}

#[test]
fn the_memory_of_forgotten_partitions_is_given_back() {
    let cache = cache(&routes(1, &[1, 1]));
    cache.follow(&routes(1, &[2, 2]));
    assert_eq!(cache.size(), CacheSize { entries: 0, bytes: 0 });
}

/// The location of one of 64 series. No two partitions or generations have the same ref.
fn true_location(routes: &RoutingTable, series: u16) -> SeriesLocation {
    let key = model::Key(u64::from(series % 8));
    let owner = routes.regions.owner(Position { key, slot: Slot(series << 10) });
    let (position, route) = (0_u16..).zip(&routes.partitions).find(|it| it.1.id == owner).unwrap();
    let generation = u32::try_from(route.generation).unwrap();
    let series = SeriesRef((owner.0 << 16) + (generation << 8) + u32::from(series));
    SeriesLocation { position, series }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Splits end in any order, gateways skip routes, and requests and responses may be late.
    #[test]
    fn a_hit_is_right_for_the_routes_of_its_request(
        steps in prop::collection::vec((0..6_u8, 0..60_usize, 0..100_u32), 0..30),
    ) {
        let mut history = vec![routes(1, &[1, 1])];
        let (cache, mut found) = (SeriesCache::new(10_000, Arc::clone(&history[0])), Vec::new());
        let prints: Vec<_> = (0..64_u16).map(|series| print(&cache, &series.to_string())).collect();
        for (number, (kind, choice, order)) in (2_u32..).zip(steps) {
            let newest = Arc::clone(history.last().unwrap());
            let position = choice % newest.partitions.len();
            let chosen = Arc::clone(&history[choice % history.len()]);
            match kind {
                0 => {
                    let key = model::Key(u64::from(order % 16));
                    let cut = if key.0 < 8 { Cut::Key(key) } else { Cut::Slots };
                    history.push(split(&newest, position, order * 32 + number, cut));
                }
                1 => {
                    let mut next = RoutingTable::clone(&newest);
                    next.partitions[position].generation += 1;
                    history.push(Arc::new(next));
                }
                2 => cache.follow(&chosen),
                _ => cache.follow(&newest),
            }
            for routes in [&chosen, &newest] {
                cache.probe(routes, 0, &prints, &mut found);
                for (series, (print, hit)) in (0_u16..).zip(prints.iter().zip(&found)) {
                    let right = true_location(routes, series);
                    prop_assert_eq!(hit.unwrap_or(right), right);
                    let learned = std::iter::once((*print, right.series));
                    cache.learn(routes, right.position, None, learned);
                }
            }
        }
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
    // Refs count as old after two minutes at most.
    assert!((29 * 1_600..=30 * 1_600).contains(&cache.relearned()), "{}", cache.relearned());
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
    assert_eq!(cache.relearned(), 0);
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

#[tokio::test(start_paused = true)]
async fn one_of_a_hundred_gateways_behind_a_load_balancer_rarely_misses() {
    let routes = routes(1, &[1, 1]);
    let (cache, mut hits) = (SeriesCache::new(1_000_000, Arc::clone(&routes)), 0);
    for minute in 0..280_u32 {
        tokio::time::advance(Duration::from_mins(1)).await;
        // A hundredth of four scrapes of 8,000 series.
        for draw in minute * 320..(minute + 1) * 320 {
            let series = u32::try_from(xxh3_64(&draw.to_le_bytes()) % 8_000).unwrap();
            hits += write(&cache, &routes, Range { start: series, end: series + 1 })
                * usize::from(minute >= 180);
        }
    }
    assert!(hits >= 98 * 320, "{hits} of 32,000");
}
