//! Whatever is asked of an archive, it answers as a naive list of its samples does, or says what is wrong with it.

mod damage;
mod deletes;
mod lists;
mod memory;
mod outside;
mod preload;
mod ranges;
mod rolled;
mod world;

use std::collections::BTreeSet;
use std::iter;
use std::sync::atomic::Ordering;

use model::labels::METRIC_NAME;
use model::sample::stale_nan;
use model::series::SeriesRequest;
use model::{Day, FailureKind, Labels, MatchOp, Matcher, TenantId, TimeRange, TimestampMs};
use object_store::ObjectStoreExt as _;
use proptest::prelude::{Strategy, any, prop, prop_assert, prop_assert_eq, proptest};
use tempfile::{TempDir, tempdir};
use tokio::task::JoinSet;

use self::world::{Samples, Value, World, histogram, values};
use super::{ArchiveReader, ArchiveSnapshot, ArchivedSeries, ReadCost};
use crate::raw::compare_series;

/// Midnight with which the first day begins.
const START_MS: TimestampMs = 20_000 * DAY_MS;
const DAY_MS: i64 = 86_400_000;
const DAYS: i64 = 4;
const CACHE_BYTES: usize = 64 << 20;

fn labels(pairs: &[(&str, &str)]) -> Labels {
    Labels::from_pairs(pairs.iter().copied())
}

/// Series with and without each label, some named as columns of files are.
fn series() -> Vec<Labels> {
    let mut series = vec![labels(&[("job", "a")]), labels(&[("time", "a"), ("ints", "b")])];
    for metric in ["up", "time", "größe"] {
        for job in ["", "a", "b"] {
            series.push(labels(&[(METRIC_NAME, metric), ("job", job), ("instance", "1")]));
            series.push(labels(&[
                (METRIC_NAME, metric),
                ("job", job),
                ("series", "a"),
                ("Job", "b"),
            ]));
        }
    }
    series
}

fn matchers() -> Vec<Matcher> {
    use MatchOp::{Equal, NotEqual, NotRegex, Regex};
    [
        (METRIC_NAME, Equal, "up"),
        (METRIC_NAME, Equal, ""),
        (METRIC_NAME, NotEqual, "up"),
        (METRIC_NAME, Regex, "up|time|"),
        (METRIC_NAME, Regex, "[a-t].*"),
        (METRIC_NAME, NotRegex, "gr.*"),
        ("job", Equal, "a"),
        ("job", Equal, ""),
        ("job", NotEqual, "a"),
        ("job", NotEqual, ""),
        ("job", Regex, "a|b"),
        ("job", Regex, ".*"),
        ("job", NotRegex, "a|"),
        ("series", Equal, "a"),
        ("ints", Regex, ".+"),
        ("Job", NotEqual, "b"),
        ("missing", Equal, "a"),
        ("missing", NotEqual, "a"),
    ]
    .map(|(name, op, value)| Matcher::new(name, op, value).unwrap())
    .into()
}

fn is_selected(labels: &Labels, matchers: &[Matcher]) -> bool {
    matchers.iter().all(|it| it.matches(labels.get(it.name()).unwrap_or_default()))
}

/// The samples of a range, of series that satisfy all matchers.
fn expected(samples: &Samples, matchers: &[Matcher], range: TimeRange) -> Samples {
    let mut found = samples.clone();
    found.retain(|labels, _| is_selected(labels, matchers));
    found.values_mut().for_each(|samples| samples.retain(|t, _| range.contains(*t)));
    found.retain(|_, samples| !samples.is_empty());
    found
}

/// Everything that was selected, read some series at a time.
async fn read(selected: &ArchivedSeries, at_once: usize) -> (Samples, ReadCost) {
    let (series, mut cost) = (selected.series(), ReadCost::default());
    assert!(series.is_sorted_by(|a, b| compare_series(a, b).is_lt()));
    let mut found = Samples::new();
    let mut reader = selected.reader(iter::once(0..series.len()));
    for start in (0..series.len()).step_by(at_once) {
        let end = (start + at_once).min(series.len());
        let samples = reader.next(at_once, &mut cost).await.unwrap();
        assert_eq!(samples.len(), end - start);
        for (labels, samples) in series[start..end].iter().zip(samples) {
            let samples = values(samples);
            let known = samples.iter().cloned().collect();
            assert_eq!(samples.len(), BTreeSet::from_iter(samples.iter().map(|(t, _)| t)).len());
            if !samples.is_empty() {
                found.insert(labels.clone(), known);
            }
        }
    }
    (found, cost)
}

async fn select_all(snapshot: &ArchiveSnapshot, world: &World) -> ArchivedSeries {
    snapshot.select(&world.tenant, &[], TimeRange::ALL).await.unwrap()
}

/// Samples of one series on some half hours of all days.
fn samples() -> impl Strategy<Value = Vec<(Labels, TimestampMs, Value)>> {
    let pool = series();
    let value = |(kind, number): (u8, i32)| match kind % 8 {
        0 => histogram(number % 5),
        1 => Value::Number(stale_nan().to_bits()),
        2 => Value::Number((f64::from(number) / 3.0).to_bits()),
        _ => Value::Number(f64::from(number).to_bits()),
    };
    let sample = (0..pool.len(), 0..=DAYS * 48, any::<(u8, i32)>());
    let sample = sample.prop_map(move |(series, half_hours, number)| {
        (pool[series].clone(), START_MS + half_hours * 1_800_000, value(number))
    });
    prop::collection::vec(sample, 1..60)
}

fn range() -> impl Strategy<Value = TimeRange> {
    let end = DAYS * 48 + 2;
    (-1..end, -1..end, -1..=1_i64).prop_map(|(a, b, beside_ms)| {
        let at = |half_hours| START_MS + half_hours * 1_800_000 + beside_ms;
        TimeRange::new(at(a.min(b)), at(a.max(b)))
    })
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(96))]
    #[test]
    #[ignore = "slow"]
    fn any_selection_is_that_of_a_naive_list(
        merges in prop::collection::vec(samples(), 1..4),
        queries in prop::collection::vec((prop::sample::subsequence(matchers(), 0..4), range()), 1..6),
        file_series in 1..9_usize,
        cache_bytes in prop::sample::select(vec![0, 20_000, CACHE_BYTES]),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let mut world = World::new(file_series);
            let reader = world.reader(cache_bytes);
            let mut older: Option<(Samples, ArchivedSeries)> = None;
            for new in merges {
                world.merge(new).await;
                // Days that were merged again meanwhile are read as they were.
                if let Some((before, selected)) = older.take() {
                    prop_assert_eq!(read(&selected, 5).await.0, before);
                }
                let snapshot = reader.snapshot().await.unwrap();
                for (matchers, range) in &queries {
                    let selected = snapshot.select(&world.tenant, matchers, *range).await.unwrap();
                    let expected = expected(&world.samples, matchers, *range);
                    prop_assert_eq!(read(&selected, file_series).await.0, expected, "{:?} {:?}", matchers, range);
                    prop_assert!(selected.series().iter().all(|labels| is_selected(labels, matchers)));
                }
                older = Some((world.samples.clone(), select_all(&snapshot, &world).await));
            }
            Ok(())
        })?;
    }

    #[test]
    #[ignore = "slow"]
    fn any_question_about_labels_is_answered_for_whole_days(
        new in samples(),
        matcher_sets in prop::collection::vec(prop::sample::subsequence(matchers(), 0..3), 0..3),
        range in range(),
        limit in 0..5_usize,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let mut world = World::new(2);
            world.merge(new).await;
            let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
            let start_ms = Day::of(range.start_ms).previous().end_ms() + 1;
            let days = TimeRange::new(start_ms, Day::of(range.end_ms).end_ms());
            let found = expected(&world.samples, &[], days).into_keys().filter(|labels| {
                matcher_sets.is_empty() || matcher_sets.iter().any(|set| is_selected(labels, set))
            });
            let series: Vec<Labels> = found.collect();
            let pairs = || series.iter().flat_map(Labels::iter);
            let mut names: Vec<String> = pairs().map(|(name, _)| name.to_owned()).collect();
            let mut jobs: Vec<String> =
                pairs().filter(|(name, _)| *name == "job").map(|(_, job)| job.to_owned()).collect();
            for texts in [&mut names, &mut jobs] {
                texts.sort();
                texts.dedup();
                texts.truncate(if limit == 0 { usize::MAX } else { limit });
            }
            let request = SeriesRequest { tenant: world.tenant.clone(), matcher_sets, range, limit };
            let found = snapshot.series(&request).await.unwrap();
            prop_assert_eq!(found.len(), series.len().min(if limit == 0 { usize::MAX } else { limit }));
            prop_assert!(found.is_sorted_by(|a, b| a < b) && found.iter().all(|it| series.contains(it)));
            prop_assert_eq!(snapshot.label_names(&request).await.unwrap(), names);
            prop_assert_eq!(snapshot.label_values("job", &request).await.unwrap(), jobs);
            Ok(())
        })?;
    }
}

/// A day of many series with some samples each.
async fn world_of(series: usize) -> World {
    let mut world = World::new(usize::MAX);
    let sample = |at: usize| {
        let instance = format!("{:05}", at / 10);
        let labels = labels(&[(METRIC_NAME, "up"), ("instance", &instance)]);
        (labels, START_MS + 1 + at as i64 * 1_000, Value::Number((at as f64).to_bits()))
    };
    world.merge((0..10 * series).map(sample)).await;
    world
}

fn requests(reader: &ArchiveReader) -> u64 {
    reader.shared().objects.requests().count.load(Ordering::Relaxed)
}

fn bytes_read(reader: &ArchiveReader) -> u64 {
    reader.shared().objects.requests().bytes.load(Ordering::Relaxed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_takes_five_requests_and_none_when_it_is_in_memory() {
    let world = world_of(1_500).await;
    let reader = world.reader(CACHE_BYTES);
    let snapshot = reader.snapshot().await.unwrap();
    // In a task of its own, as queries run.
    let mut query = JoinSet::new();
    query.spawn(async move {
        let selected = snapshot.select(&TenantId::anonymous(), &[], TimeRange::ALL).await.unwrap();
        let cold = read(&selected, 1_500).await;
        (cold, read(&selected, 700).await)
    });
    let ((cold, cold_cost), (warm, warm_cost)) = query.join_next().await.unwrap().unwrap();
    assert!(cold == world.samples && warm == world.samples);
    assert!(requests(&reader) + cold_cost.requests <= 5, "{cold_cost:?}");
    assert_eq!((cold_cost.files, cold_cost.samples), (1, 15_000));
    assert_eq!((warm_cost.requests, warm_cost.bytes), (0, 0));
}

#[tokio::test]
async fn what_was_read_is_on_disk_for_the_next_start_and_for_readers_without_memory() {
    let world = world_of(1_500).await;
    for memory_bytes in [CACHE_BYTES, 100_000] {
        let folder = tempdir().unwrap();
        for requests_max in [5, 0] {
            let reader = world.reader_with_disk(memory_bytes, &folder);
            let snapshot = reader.snapshot().await.unwrap();
            let mut all = 0;
            for _ in 0..2 {
                let (found, cost) = read(&select_all(&snapshot, &world).await, 700).await;
                assert!(found == world.samples);
                all += cost.requests;
            }
            all += requests(&reader);
            assert!(all <= requests_max, "{all} requests with {memory_bytes} bytes of memory");
        }
    }
}

#[tokio::test]
async fn a_damaged_file_is_named_until_it_is_repaired() {
    let world = world_of(40).await;
    let [path] = &world.files().await[..] else { panic!("one file") };
    let sound = world.objects().get(path).await.unwrap().bytes().await.unwrap();
    let open = async |world: &World, folder: &TempDir| {
        world.reader_with_disk(CACHE_BYTES, folder).snapshot().await.unwrap()
    };
    for (at, place) in (0..sound.len()).step_by(sound.len() / 40).enumerate() {
        let mut damaged = sound.to_vec();
        damaged[place] ^= 4;
        world.objects().put(path, damaged.into()).await.unwrap();
        let folder = tempdir().unwrap();
        let mut snapshot = open(&world, &folder).await;
        let found = match snapshot.select(&world.tenant, &[], TimeRange::ALL).await {
            Ok(selected) => {
                let mut reader = selected.reader(iter::once(0..40));
                reader.next(40, &mut ReadCost::default()).await.map(drop)
            }
            Err(failure) => Err(failure),
        };
        let failure = found.unwrap_err();
        let class = (FailureKind::Corrupt, "err-varve-archive-file-damaged");
        assert_eq!((failure.kind, failure.id), class);
        assert!(failure.message.contains(path.as_ref()), "{failure}");
        world.objects().put(path, sound.clone().into()).await.unwrap();
        if at % 2 == 0 {
            drop(snapshot);
            snapshot = open(&world, &folder).await;
        }
        assert_eq!(read(&select_all(&snapshot, &world).await, 40).await.0, world.samples);
    }
}

#[tokio::test]
async fn a_missing_file_is_named() {
    let world = world_of(3).await;
    let [path] = &world.files().await[..] else { panic!("one file") };
    world.objects().delete(path).await.unwrap();
    let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
    let failure = snapshot.select(&world.tenant, &[], TimeRange::ALL).await.unwrap_err();
    assert_eq!(failure.id, "err-varve-archive-file-missing");
    assert!(failure.message.contains(path.as_ref()), "{failure}");
}

#[tokio::test]
async fn a_day_that_was_set_aside_fails_for_its_tenant_alone() {
    let mut world = world_of(3).await;
    let day = Day::of(START_MS + 1);
    let next = (labels(&[("a", "b")]), START_MS + DAY_MS + 1, Value::Number(0));
    world.merge([next]).await;
    let reader = world.reader(CACHE_BYTES);
    world.finish(day, BTreeSet::from([(world.tenant.clone(), day)])).await;
    let snapshot = reader.snapshot().await.unwrap();
    let failure = snapshot.select(&world.tenant, &[], TimeRange::ALL).await.unwrap_err();
    assert_eq!(failure.id, "err-varve-archive-set-aside");
    assert!(failure.message.contains(&day.to_string()), "{failure}");
    let later = TimeRange::new(START_MS + DAY_MS + 1, i64::MAX);
    assert_eq!(snapshot.select(&world.tenant, &[], later).await.unwrap().series().len(), 1);
    let other = TenantId::new("other").unwrap();
    assert!(snapshot.select(&other, &[], TimeRange::ALL).await.unwrap().series().is_empty());
    // It was repaired.
    world.finish(day, BTreeSet::new()).await;
    let snapshot = reader.snapshot().await.unwrap();
    assert_eq!(read(&select_all(&snapshot, &world).await, 9).await.0, world.samples);
}

#[tokio::test]
async fn an_archive_without_merges_is_empty() {
    let world = World::new(2);
    let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
    assert_eq!(snapshot.archived(), Day::NONE);
    assert!(select_all(&snapshot, &world).await.series().is_empty());
}

#[tokio::test]
async fn a_version_tells_from_which_day_on_there_is_something_else() {
    let sample = |day: i64, minute: i64| {
        let t = START_MS + day * DAY_MS + minute * 60_000;
        (labels(&[(METRIC_NAME, "up")]), t, Value::Number(0))
    };
    let mut world = World::new(9);
    world.merge([sample(0, 1), sample(1, 1), sample(2, 1)]).await;
    let reader = world.reader(CACHE_BYTES);
    let version = async |world: &World, first: i64| {
        let range = TimeRange::new(START_MS + first * DAY_MS + 1, i64::MAX);
        reader.snapshot().await.unwrap().version(&world.tenant, range).await.unwrap()
    };
    let before = version(&world, 0).await;
    assert_eq!(version(&world, 0).await, before);
    // The partitions have told of all samples of a new day.
    world.merge([sample(3, 1)]).await;
    assert_eq!(version(&world, 0).await.unchanged_before(&before), TimestampMs::MAX);
    // A latecomer, and a histogram on a day that had none.
    let with_new_day = version(&world, 0).await;
    world.merge([sample(2, 2)]).await;
    let (series, t, _) = sample(1, 2);
    world.merge([(series, t, histogram(1))]).await;
    for (first, unchanged_before) in [(0, 1), (1, 1), (2, 2)] {
        let now = version(&world, first).await;
        for earlier in [&before, &with_new_day] {
            assert_eq!(now.unchanged_before(earlier), START_MS + unchanged_before * DAY_MS + 1);
        }
    }
    let now = version(&world, 3).await;
    assert_eq!(now.unchanged_before(&with_new_day), TimestampMs::MAX);
    // Another tenant's days are as they were.
    let other = TenantId::new("other").unwrap();
    let snapshot = reader.snapshot().await.unwrap();
    let of_other = snapshot.version(&other, TimeRange::ALL).await.unwrap();
    assert_eq!(of_other.unchanged_before(&of_other), TimestampMs::MAX);
    // A day that has outlived its retention is gone at the next look at the tables.
    world.delete(Day::of(START_MS + 1)).await;
    let later = world.reader(CACHE_BYTES).snapshot().await.unwrap();
    let later = later.version(&world.tenant, TimeRange::ALL).await.unwrap();
    assert_eq!(later.unchanged_before(&version(&world, 0).await), START_MS + 1);
}
