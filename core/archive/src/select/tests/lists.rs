//! Lists of names read only the names that files store, and a limited list of series stops at its limit.

use model::Tier;

use super::deletes::hide;
use super::*;
use crate::raw::{FileBytes, verify};
use crate::select::catalog::TableKind;

/// Two days of four metrics. Each metric has a label of its own, and the last one of the days has another metric.
async fn world(series: u32, file_series: usize) -> World {
    let mut world = World::new(file_series);
    let sample = |day: i64, number: u32| {
        let metric = i64::from(number % 4) + day;
        let pod = format!("{:x}", number.wrapping_mul(0x9e37_79b9));
        let pairs = [(METRIC_NAME, &*format!("m{metric}")), (&*format!("l{metric}"), &*pod)];
        (labels(&pairs), START_MS + day * DAY_MS + 1, Value::Number(0))
    };
    world.merge((0..series).flat_map(|number| [sample(0, number), sample(1, number)])).await;
    world
}

fn request(world: &World, matchers: &[Matcher], range: TimeRange) -> SeriesRequest {
    let matcher_sets = if matchers.is_empty() { vec![] } else { vec![matchers.to_vec()] };
    SeriesRequest { tenant: world.tenant.clone(), matcher_sets, range, limit: 0 }
}

/// The metric names and the label names of a cold reader, and the bytes of files that it has read for them.
async fn names(world: &World, request: &SeriesRequest) -> (String, u64) {
    let reader = world.reader(CACHE_BYTES);
    let snapshot = reader.snapshot().await.unwrap();
    let mut names = snapshot.label_values(METRIC_NAME, request).await.unwrap();
    names.extend(snapshot.label_names(request).await.unwrap());
    (names.join(" "), bytes_read(&reader))
}

#[tokio::test]
async fn a_cold_list_of_names_reads_the_same_bytes_of_eight_times_the_series() {
    let mut all = vec![];
    for series in [1_000, 1_024, 8 * 1_024] {
        let world = world(series, usize::MAX).await;
        let (found, bytes) = names(&world, &request(&world, &[], TimeRange::ALL)).await;
        assert_eq!(found, "m0 m1 m2 m3 m4 __name__ l0 l1 l2 l3 l4");
        all.push(bytes);
    }
    // The smallest files store no names, like those of older versions.
    assert!(all[0] > 10_000 && all[1] < 200 && all[2] == all[1], "{all:?}");
}

#[tokio::test]
async fn stored_names_follow_ranges_matchers_and_deletes() {
    // Each day has a file with names and a smaller one without.
    let world = world(1_500, 1_024).await;
    let first_day = TimeRange::new(START_MS + 1, START_MS + DAY_MS);
    let list = async |matchers: &[Matcher], range| {
        names(&world, &request(&world, matchers, range)).await.0
    };
    assert_eq!(list(&[], first_day).await, "m0 m1 m2 m3 __name__ l0 l1 l2 l3");
    let some = Matcher::new(METRIC_NAME, MatchOp::NotRegex, "m[124]").unwrap();
    assert_eq!(list(&[some], TimeRange::ALL).await, "m0 m3 __name__ l0 l3");
    let other = Matcher::new("l1", MatchOp::NotEqual, "").unwrap();
    assert_eq!(list(&[other], TimeRange::ALL).await, "m1 __name__ l1");

    let metric = |name| vec![Matcher::equal(METRIC_NAME, name)];
    hide(&world, metric("m0"), TimeRange::new(START_MS, START_MS + 1_000)).await;
    hide(&world, metric("m1"), first_day).await;
    assert_eq!(list(&[], first_day).await, "m0 m2 m3 __name__ l0 l2 l3");
    assert_eq!(list(&[], TimeRange::new(START_MS + 1, START_MS + 9)).await, "m2 m3 __name__ l2 l3");
    assert_eq!(list(&[], TimeRange::ALL).await, "m0 m1 m2 m3 m4 __name__ l0 l1 l2 l3 l4");
}

#[tokio::test]
async fn rollups_store_names_too_and_a_delete_of_other_metrics_does_not_affect_them() {
    let world = world(1_024, usize::MAX).await;
    let days = [0, 1].map(|day| Day::of(START_MS + day * DAY_MS + 1));
    world.roll_up(Tier::OneDay, &days).await;
    for day in days {
        world.delete(day).await;
    }
    hide(&world, vec![Matcher::equal(METRIC_NAME, "up")], TimeRange::ALL).await;
    let (found, bytes) = names(&world, &request(&world, &[], TimeRange::ALL)).await;
    assert_eq!(found, "m0 m1 m2 m3 m4 __name__ l0 l1 l2 l3 l4");
    assert!(bytes < 100, "{bytes}");
}

#[tokio::test]
async fn a_file_with_names_is_read_without_knowing_of_them_and_their_damage_is_found() {
    let world = world(1_024, usize::MAX).await;
    let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
    assert_eq!(read(&select_all(&snapshot, &world).await, 500).await.0, world.samples);

    let raw = TableKind::Numbers(Tier::Raw);
    let table =
        snapshot.shared.catalog.files(&world.tenant, raw, &snapshot.archived).await.unwrap();
    let file = &table.by_day[&Day::of(START_MS + 1)][0];
    let stored = || FileBytes::Object(std::sync::Arc::clone(world.objects()), file.path.clone());
    assert_eq!(verify(stored(), file.tail).await.unwrap(), 1_024);
    let mut bytes = world.objects().get(&file.path).await.unwrap().bytes().await.unwrap().to_vec();
    bytes[usize::try_from(file.tail.data_bytes()).unwrap() - 3] ^= 1;
    world.objects().put(&file.path, bytes.into()).await.unwrap();
    assert!(verify(stored(), file.tail).await.is_err());
    let failure = snapshot.label_names(&request(&world, &[], TimeRange::ALL)).await.unwrap_err();
    assert_eq!(failure.id, "err-varve-archive-file-damaged");
    assert!(failure.message.contains(file.path.as_ref()), "{failure}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_limited_list_of_series_reads_only_the_first_files_unless_these_have_too_few() {
    let world = world(70_000, 35_000).await;
    let mut files_read = vec![];
    let last_metric = [Matcher::new("l4", MatchOp::NotEqual, "").unwrap()];
    for (matchers, limit) in [(&[][..], 100), (&last_metric, 100), (&[], 0)] {
        let reader = world.reader(CACHE_BYTES);
        let request = SeriesRequest { limit, ..request(&world, matchers, TimeRange::ALL) };
        let found = reader.snapshot().await.unwrap().series(&request).await.unwrap();
        assert_eq!(found.len(), if limit == 0 { world.samples.len() } else { limit });
        assert!(found.iter().all(|it| world.samples.contains_key(it) && is_selected(it, matchers)));
        files_read.push(requests(&reader));
    }
    assert_eq!(files_read, [2, 4, 4]);
}
