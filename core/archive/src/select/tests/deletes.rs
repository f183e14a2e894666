//! With open deletes, the archive responds as if their samples had never been stored.

use std::sync::Arc;

use model::deletes::{ArchivePurge, Delete, DeleteChange, DeleteList, PurgeCounts};
use model::rollup::{DetailedRollup, RolledValues};
use model::{Rollup, Tier};
use proptest::test_runner::{Config, RngSeed};

use super::rolled::{cover, is_same, is_same_histogram, read_rolled, rolled};
use super::world::NOW_MS;
use super::*;
use crate::deletes::ArchiveDeletes;
use crate::select::Stretch;

const MINUTE_MS: i64 = 60_000;
const FIRST_DAY: TimeRange = TimeRange::new(START_MS + 1, START_MS + DAY_MS);

async fn change(world: &World, change: DeleteChange) -> u64 {
    let stored = ArchiveDeletes::new(world.store().clone());
    let mut list = DeleteList::clone(&stored.newest().await.unwrap());
    let id = list.apply(&change, NOW_MS).unwrap();
    stored.publish(&list).await.unwrap();
    id
}

pub(super) async fn hide(world: &World, selector: Vec<Matcher>, range: TimeRange) -> u64 {
    let delete = Delete::new(world.tenant.clone(), vec![selector], range);
    change(world, DeleteChange::Add(Arc::new(Delete { purge_at_ms: i64::MAX, ..delete }))).await
}

fn job(name: &str) -> Vec<Matcher> {
    vec![Matcher::equal("job", name)]
}

/// `(after, until]` on the first day.
const fn minutes(after: i64, until: i64) -> TimeRange {
    TimeRange::new(START_MS + after * MINUTE_MS + 1, START_MS + until * MINUTE_MS)
}

/// Jobs `a` and `b` with a sample each minute for four hours, of which only these `tiers` are left.
async fn world_with(tiers: &[Tier]) -> World {
    let (mut world, day) = (World::new(9), Day::of(FIRST_DAY.end_ms));
    let sample = |job, minute: i64| {
        (labels(&[("job", job)]), START_MS + minute * MINUTE_MS, Value::Number(0))
    };
    world.merge((1..=240).flat_map(|minute| [sample("a", minute), sample("b", minute)])).await;
    for tier in tiers.iter().filter(|tier| **tier != Tier::Raw) {
        world.roll_up(*tier, &[day]).await;
    }
    if !tiers.contains(&Tier::Raw) {
        world.delete(day).await;
    }
    world
}

proptest! {
    #![proptest_config(Config { cases: 24, rng_seed: RngSeed::Fixed(45), ..Config::default() })]
    #[test]
    #[ignore = "slow"]
    fn samples_and_rollups_lack_exactly_the_deleted_samples_until_an_undo(
        new in prop::collection::vec(samples(), 12),
        deletes in prop::collection::vec((prop::sample::subsequence(matchers(), 0..2), 0..DAYS * 1_440, 1..2_000_i64), 1..5),
        mut covers in prop::collection::vec(cover(), 2),
        at_once in 1..9_usize,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let mut world = World::new(16);
            world.merge(new.concat()).await;
            let days: Vec<Day> = (-1..DAYS).map(|day| Day(Day::of(START_MS + 1).0 + day)).collect();
            for day in &days {
                world.roll_up(Tier::FiveMinutes, &[*day]).await;
            }
            world.roll_up(Tier::OneHour, &days).await;
            world.roll_up(Tier::OneDay, &days).await;
            let (reader, mut left, mut ids) = (world.reader(CACHE_BYTES), world.samples.clone(), BTreeSet::new());
            for (selector, after, length) in deletes {
                let range = minutes(after, after + length);
                let matching = left.iter_mut().filter(|(labels, _)| is_selected(labels, &selector));
                matching.for_each(|(_, samples)| samples.retain(|t, _| !range.contains(*t)));
                ids.insert(hide(&world, selector, range).await);
            }
            covers.extend(Tier::ALL.map(|tier| vec![Stretch { tier, range: minutes(0, DAYS * 1_440) }]));
            assert_has(&reader, &world, &left, &covers, at_once).await;
            for id in ids {
                change(&world, DeleteChange::Undo(id)).await;
            }
            assert_has(&reader, &world, &world.samples, &covers, at_once).await;
        });
    }
}

async fn assert_has(
    reader: &ArchiveReader,
    world: &World,
    samples: &Samples,
    covers: &[Vec<Stretch>],
    at_once: usize,
) {
    let snapshot = reader.snapshot().await.unwrap();
    let (found, _) = read(&select_all(&snapshot, world).await, at_once).await;
    assert_eq!(found, expected(samples, &[], TimeRange::ALL));
    for cover in covers {
        let selected = snapshot.select_rolled(&world.tenant, &[], cover).await.unwrap();
        let selected = selected.joined_up_to(Tier::OneDay);
        let (numbers, histograms) = read_rolled(&selected, cover, at_once).await;
        let expected = rolled::<Rollup>(samples, cover, Value::number);
        assert!(numbers.keys().eq(expected.keys()), "{cover:?}");
        for (key, rollup) in &expected {
            assert!(is_same(&numbers[key], rollup), "{cover:?} {:?} {rollup:?}", numbers[key]);
        }
        let expected = rolled::<model::rollup::HistogramRollup>(samples, cover, Value::histogram);
        assert!(histograms.keys().eq(expected.keys()), "{cover:?}");
        assert!(
            expected.iter().all(|(key, it)| is_same_histogram(&histograms[key], it)),
            "{cover:?}"
        );
    }
}

#[tokio::test]
async fn rollups_are_not_joined_across_an_open_delete() {
    let world = world_with(&Tier::ALL).await;
    hide(&world, job("a"), minutes(62, 127)).await;
    let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
    for tier in [Tier::FiveMinutes, Tier::OneHour] {
        let cover = [Stretch { tier, range: FIRST_DAY }];
        let selected = snapshot.select_rolled(&world.tenant, &[], &cover).await.unwrap();
        let (found, _) = read_rolled(&selected.joined_up_to(tier), &cover, 2).await;
        let counts: Vec<_> = found.values().map(|rollup| rollup.count).collect();
        assert_eq!(counts, [175, 240], "{tier:?}");
    }
}

#[tokio::test]
async fn a_range_is_widened_to_the_finest_tier_that_is_left_and_edges_are_read_from_it() {
    let requested = minutes(62, 127);
    for (finest, widened, counts) in [
        (0, requested, vec![175, 240]),
        (1, minutes(60, 130), vec![170, 240]),
        (2, minutes(60, 180), vec![120, 240]),
        (3, FIRST_DAY, vec![240]),
    ] {
        let world = world_with(&Tier::ALL[finest..]).await;
        let reader = world.reader(CACHE_BYTES);
        // An open delete may be undone, so it changes nothing about the next one's range.
        hide(&world, job("a"), requested).await;
        let snapshot = reader.snapshot().await.unwrap();
        for (name, range, expected) in [
            ("a", requested, widened),
            ("a", widened, widened),
            ("a", minutes(0, 301), minutes(0, 301)),
            ("a", TimeRange::ALL, TimeRange::ALL),
            ("c", requested, requested),
        ] {
            assert_eq!(
                snapshot.widened_delete(&world.tenant, &[job(name)], range).await,
                Ok(expected)
            );
        }
        let cover = [Stretch { tier: Tier::OneDay, range: FIRST_DAY }];
        let selected = snapshot.select_rolled(&world.tenant, &[], &cover).await.unwrap();
        let (found, _) = read_rolled(&selected, &cover, 2).await;
        assert_eq!(found.values().map(|rollup| rollup.count).collect::<Vec<_>>(), counts);
        let mut detailed = selected.detailed_reader(iter::once(0..2));
        let mut page = detailed.next(2, &mut ReadCost::default()).await.unwrap();
        let (mut numbers, mut histograms) = (RolledValues::default(), RolledValues::default());
        while page.take(&mut numbers, &mut histograms) {}
        let plain: Vec<DetailedRollup> = found.into_values().map(Into::into).collect();
        assert_eq!(numbers.rollups, plain);
    }
}

#[tokio::test]
async fn lists_and_previews_omit_a_series_where_deletes_cover_the_request() {
    let world = world_with(&[Tier::Raw]).await;
    let reader = world.reader(CACHE_BYTES);
    let jobs = async |range: TimeRange| {
        let (snapshot, mut keys) = (reader.snapshot().await.unwrap(), Default::default());
        let request =
            SeriesRequest { tenant: world.tenant.clone(), matcher_sets: vec![], range, limit: 0 };
        let jobs = snapshot.label_values("job", &request).await.unwrap();
        let tiers = snapshot
            .preview_delete(&world.tenant, &[vec![], job("b")], range, &mut keys)
            .await
            .unwrap();
        assert_eq!(
            (tiers.len(), tiers[&Tier::Raw].series, tiers[&Tier::Raw].days),
            (1, jobs.len(), 1)
        );
        assert_eq!(snapshot.series(&request).await.unwrap().len(), jobs.len());
        jobs
    };
    let foreign = Delete::new(TenantId::new("other").unwrap(), vec![vec![]], TimeRange::ALL);
    change(&world, DeleteChange::Add(Arc::new(foreign))).await;
    hide(&world, job("a"), minutes(0, 100)).await;
    assert_eq!(jobs(minutes(10, 100)).await, ["b"]);
    assert_eq!(jobs(TimeRange::ALL).await, ["a", "b"]);
    hide(&world, job("a"), minutes(100, 1_440)).await;
    assert_eq!(jobs(TimeRange::ALL).await, ["b"]);
}

#[tokio::test]
async fn no_cache_outlives_a_purge() {
    let (world, folder) = (world_with(&[Tier::Raw]).await, tempdir().unwrap());
    let reader = world.reader_with_disk(CACHE_BYTES, &folder);
    let series = async |snapshot: ArchiveSnapshot| {
        read(&select_all(&snapshot, &world).await, 2).await.0.len()
    };
    let version =
        async || reader.snapshot().await.unwrap().version(&world.tenant, FIRST_DAY).await.unwrap();
    let has_blocks = async || {
        reader.update_caches().await.unwrap();
        std::fs::metadata(folder.path().join("blocks")).unwrap().len() > 0
    };
    let before = version().await;
    let id = hide(&world, vec![], FIRST_DAY).await;
    assert_eq!(version().await.unchanged_before(&before), TimestampMs::MIN);
    assert_eq!(series(reader.snapshot_for_writes().await.unwrap()).await, 2);
    change(&world, DeleteChange::Purge(id)).await;
    assert_eq!(series(reader.snapshot_for_writes().await.unwrap()).await, 0);
    change(&world, DeleteChange::HeadsPurged(id, PurgeCounts::default())).await;
    assert!(has_blocks().await);
    world.delete(Day::of(FIRST_DAY.end_ms)).await;
    change(&world, DeleteChange::End(id, ArchivePurge::default())).await;
    assert_eq!(series(reader.snapshot().await.unwrap()).await, 0);
    assert!(!has_blocks().await);
}
