//! A selection that exceeds its size becomes a subset, whose ranges have every series once.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};

use model::Failure;

use super::deletes::hide;
use super::*;
use crate::select::{Selected, SelectionLimit, SeriesRange, SeriesSearch};

/// Records the greatest size.
#[derive(Debug, Default)]
struct Peak(AtomicUsize);

impl SelectionLimit for Peak {
    fn check(&self, bytes: usize) -> Result<(), Failure> {
        self.0.fetch_max(bytes, Ordering::Relaxed);
        Ok(())
    }
}

/// Interrupts a selection at its first row group, until another one has read all row groups of the same search.
#[derive(Debug)]
struct Overtaking {
    reader: ArchiveReader,
    search: Arc<SeriesSearch>,
    /// The reader's number of requests after the other selection.
    requests: OnceLock<u64>,
}

impl SelectionLimit for Overtaking {
    fn check(&self, _bytes: usize) -> Result<(), Failure> {
        let select_all = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let all = self.search.select(SeriesRange::ALL, None);
            runtime.unwrap().block_on(all).unwrap();
            requests(&self.reader)
        };
        self.requests.get_or_init(|| std::thread::scope(|it| it.spawn(select_all).join().unwrap()));
        Ok(())
    }
}

/// Four days in files of 500 series, of which a quarter are replaced each day.
async fn world() -> World {
    let mut world = World::new(500);
    let sample = |day: i64, pod: i64| {
        let labels = labels(&[(METRIC_NAME, "up"), ("instance", &format!("{pod:04}"))]);
        (labels, START_MS + day * DAY_MS + 1, Value::Number(pod.cast_unsigned()))
    };
    let day = |day: i64| (day * 500..day * 500 + 2_000).map(move |pod| sample(day, pod));
    world.merge((0..DAYS).flat_map(day)).await;
    world
}

#[tokio::test]
async fn the_ranges_of_a_subset_have_all_samples_in_similar_sizes_and_from_the_same_files() {
    const BYTES_MAX: usize = 200_000;
    let mut world = world().await;
    let deleted = Matcher::new("instance", MatchOp::Regex, ".*7").unwrap();
    hide(&world, vec![deleted.clone()], TimeRange::ALL).await;
    let mut expected = world.samples.clone();
    expected.retain(|labels, _| !is_selected(labels, std::slice::from_ref(&deleted)));
    let reader = world.reader(CACHE_BYTES);
    let snapshot = reader.snapshot().await.unwrap();
    let search = snapshot.search(&world.tenant, &[], TimeRange::ALL).await.unwrap();
    let peak = Arc::new(Peak::default());
    let Selected::Subset(subset) =
        search.select_up_to(BYTES_MAX, Arc::<Peak>::clone(&peak)).await.unwrap()
    else {
        panic!("3,500 series take more");
    };
    assert!(peak.0.load(Ordering::Relaxed).abs_diff(BYTES_MAX) < 200, "{peak:?}");
    assert!(subset.series_in(SeriesRange::ALL).abs_diff(3_500) < 350);

    world.merge([(labels(&[(METRIC_NAME, "late")]), START_MS + 2, Value::Number(0))]).await;
    select_all(&reader.snapshot().await.unwrap(), &world).await;
    let ranges = SeriesRange::between(&subset.bounds(8));
    assert_eq!(ranges.len(), 8);
    let mut found = vec![];
    for range in ranges {
        let peak = Arc::new(Peak::default());
        let selected = search.select(&range, Some(Arc::<Peak>::clone(&peak))).await.unwrap();
        assert!(peak.0.load(Ordering::Relaxed) < BYTES_MAX * 2 / 3, "{peak:?}");
        // The archive has 16 row groups.
        assert!(selected.selected.groups.len() <= 8, "{}", selected.selected.groups.len());
        found.extend(read(&selected, 500).await.0);
    }
    assert_eq!(found, Vec::from_iter(expected));
    let all = search.select_up_to(10 * BYTES_MAX, peak).await.unwrap();
    assert!(matches!(all, Selected::All(all) if all.series().len() == 3_150));
}

#[tokio::test]
async fn a_range_skips_the_row_groups_that_a_concurrent_selection_has_found_outside_it() {
    let mut world = World::new(2);
    let series = |pod: i64| labels(&[(METRIC_NAME, "up"), ("instance", &format!("{pod:02}"))]);
    world.merge((0..40).map(|pod| (series(pod), START_MS + 1, Value::Number(0)))).await;
    // Without a cache, every index that is searched takes a request.
    let reader = world.reader(0);
    let snapshot = reader.snapshot().await.unwrap();
    let search = Arc::new(snapshot.search(&world.tenant, &[], TimeRange::ALL).await.unwrap());
    let other =
        Arc::new(Overtaking { reader, search: Arc::clone(&search), requests: OnceLock::new() });
    let range = SeriesRange { from: None, until: Some(series(3)) };
    let selected = search.select(&range, Some(Arc::<Overtaking>::clone(&other))).await.unwrap();
    assert_eq!(selected.series(), [0, 1, 2].map(series));
    assert_eq!(other.requests.get(), Some(&requests(&other.reader)));
}
