//! Days that are merged in ranges of metrics: by several threads and compactors, and again after late samples.

use std::collections::BTreeSet;

use archive::Path;
use archive::day_files::{delete_files, is_version_file};
use archive::raw::compare_series;
use archive::select::{ArchiveReader, ArchiveVersion};
use chassis::Context;
use model::{Tier, TimeRange};
use proptest::prelude::*;

use super::*;

/// Each gets its own range. The last two are histograms.
const METRICS: [&str; 6] = ["b", "d", "f", "h", "x", "y"];

/// One partition, and its archive.
struct World {
    store: TestStore,
    partition: Partition,
    sent: Vec<Sent>,
    archived: Day,
    closed_ms: TimestampMs,
}

/// Resources that split wherever they can.
fn resources(store: &TestStore) -> MergeResources {
    MergeResources { range_bytes: 1, ..MergeResources::new(archive(store)) }
}

/// Merges until nothing is left. Returns how many ranges this compactor has merged.
async fn run(resources: MergeResources) -> Result<u64, model::Failure> {
    let (ranges, mut compactor) = (resources.metrics.ranges.clone(), Looker::new(resources));
    while Box::pin(compactor.look()).await? {}
    Ok(ranges.get())
}

fn sample(metric: &str, t: TimestampMs) -> Sent {
    match metric < "x" {
        true => Sent::number(metric, t, 1.0),
        false => Sent::new(metric, t, histogram(2.0)),
    }
}

impl World {
    /// The first day is shipped, and not merged.
    async fn new() -> Self {
        let (store, partition) = (TestStore::default(), Partition::new(0, 1));
        claim(&store).await;
        let mut world =
            Self { store, partition, sent: Vec::new(), archived: Day::NONE, closed_ms: 0 };
        world.ship_day().await;
        world
    }

    async fn ship_day(&mut self) {
        let start_ms = self.archived.max(DAY.previous()).end_ms();
        self.closed_ms = start_ms + 24 * HOUR_MS;
        self.ship(&METRICS, start_ms + 3 * HOUR_MS).await;
    }

    async fn ship(&mut self, metrics: &[&str], t: TimestampMs) {
        let samples: Vec<_> = metrics.iter().map(|metric| sample(metric, t)).collect();
        self.partition.write(&samples);
        self.sent.extend(samples);
        self.closed_ms += 2 * HOUR_MS;
        self.partition.ship(&archive(&self.store).inbox, self.closed_ms, self.archived).await;
    }

    /// Returns how many ranges were merged.
    async fn merge(&mut self) -> u64 {
        let ranges = run(resources(&self.store)).await.unwrap();
        let known = self.partition.head.head.closed().days.merge();
        for merge in archive(&self.store).merges.finished_after(known).await.unwrap() {
            self.partition.receive(&merge);
            self.archived = merge.archived;
        }
        ranges
    }

    /// The files with rows in each table.
    async fn files(&self) -> Vec<BTreeSet<Path>> {
        let mut tables = Vec::new();
        for table in archive(&self.store).tables.of_tenant(&TenantId::anonymous()) {
            let snapshot = table.snapshot().await.unwrap().unwrap();
            let files = snapshot.files().filter(|file| !is_version_file(file));
            tables.push(files.map(|file| file.path.clone()).collect());
        }
        tables
    }

    /// Merges a late sample of the first day. Returns how many files each table has lost and gained.
    async fn rewritten_by(&mut self, metric: &str, t: TimestampMs) -> Vec<(usize, usize)> {
        let before = self.files().await;
        self.ship(&[metric], t).await;
        self.merge().await;
        let tables = before.into_iter().zip(self.files().await);
        tables.map(|(old, new)| ((&old - &new).len(), (&new - &old).len())).collect()
    }

    async fn clean_up(&self, raw_days: u64) {
        self.store.advance(Duration::from_hours(25));
        let retention = Retention::of_raw(Duration::from_hours(24 * raw_days));
        let upkeep = upkeep(Config { retention, bytes_max: None }, &self.store);
        assert_eq!(upkeep.clean_up().await.unwrap(), None);
    }

    /// Checks the first day, as queries and as compactors without ranges read it.
    async fn check(&self) -> ArchiveVersion {
        assert_eq!(read(&self.store, DAY).await, expected(&self.sent, DAY));
        check_rollups(&self.store, &self.sent, DAY).await;
        let (Archive { store, clock, tables, .. }, tenant) =
            (archive(&self.store), TenantId::anonymous());
        let table = tables.tier(&tenant, Tier::Raw);
        let files: Vec<_> = table.snapshot().await.unwrap().unwrap().files().cloned().collect();
        let (mut reader, mut series) = (DayReader::<Floats>::new(&store, table, &files), vec![]);
        while let Some(labels) = reader.next(&mut DayBuffer::default()).await.unwrap() {
            series.push(labels);
        }
        assert!(series.is_sorted_by(|one, next| compare_series(one, next).is_lt()), "{series:?}");
        let snapshot = ArchiveReader::new(store, clock, 1 << 20).snapshot().await.unwrap();
        let job = [model::Matcher::equal("job", "test")];
        let selected = snapshot.select(&tenant, &job, TimeRange::ALL).await.unwrap();
        let sent: BTreeSet<_> = self.sent.iter().map(|sent| &sent.labels).collect();
        assert_eq!(selected.series().iter().collect::<BTreeSet<_>>(), sent);
        snapshot.version(&tenant, TimeRange::ALL).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn two_compactors_share_one_day_with_the_same_result_as_one() {
    let mut alone = World::new().await;
    assert_eq!(alone.merge().await, 6);
    let shared = World::new().await;
    let (one, other) = tokio::join!(run(resources(&shared.store)), run(resources(&shared.store)));
    let (one, other) = (one.unwrap(), other.unwrap());
    assert!(one > 0 && other > 0 && one + other == 6, "{one} and {other} ranges");
    assert_eq!(shared.check().await, alone.check().await);
    let counts: Vec<_> = shared.files().await.iter().map(BTreeSet::len).collect();
    assert_eq!(counts, [4, 4, 4, 4, 2, 2, 2, 2]);
}

#[tokio::test]
async fn several_threads_merge_each_range_once() {
    let world = World::new().await;
    let workers = Workers::with_threads(&Context::new(Arc::new(ManualClock::new(0))), 3);
    let archive = archive(&world.store).with_workers(workers);
    assert_eq!(run(MergeResources { archive, ..resources(&world.store) }).await.unwrap(), 6);
    world.check().await;
}

#[tokio::test(start_paused = true)]
async fn a_late_sample_rewrites_one_file_in_each_tier_and_the_others_survive_clean_ups() {
    let mut world = World::new().await;
    world.merge().await;
    let (numbers, histograms) = ([[(1, 1); 4], [(0, 0); 4]], [[(0, 0); 4], [(1, 1); 4]]);
    for (metric, rewritten) in [("f", numbers), ("b", numbers), ("y", histograms)] {
        let before = world.check().await;
        assert_eq!(world.rewritten_by(metric, BASE_MS + 4 * HOUR_MS).await, rewritten.concat());
        world.clean_up(9).await;
        // Queriers drop their cached results of the day.
        assert_eq!(world.check().await.unchanged_before(&before), BASE_MS + 1);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_late_sample_of_an_expired_day_rewrites_one_of_the_joined_files() {
    let mut world = World::new().await;
    world.merge().await;
    for _ in 0..8 {
        world.ship_day().await;
        world.merge().await;
    }
    let before = world.files().await;
    world.clean_up(1).await;
    assert!(world.files().await[2].len() < before[2].len(), "days of 1h were joined");
    // A new series, since a head refuses samples that are days older than the newest one of theirs.
    let rewritten = world.rewritten_by("g", BASE_MS + 4 * HOUR_MS).await;
    assert_eq!(rewritten, [(0, 1), (1, 1), (1, 1), (1, 1), (0, 0), (0, 0), (0, 0), (0, 0)]);
    check_rollups(&world.store, &world.sent, world.archived).await;
}

#[tokio::test(start_paused = true)]
async fn retention_that_was_planned_before_a_merge_cannot_delete_part_of_the_day() {
    let mut world = World::new().await;
    world.merge().await;
    let table = archive(&world.store).tables.histogram_tier(&TenantId::anonymous(), Tier::Raw);
    let snapshot = table.snapshot().await.unwrap().unwrap();
    let planned = delete_files(&snapshot, &snapshot.files().cloned().collect::<Vec<_>>());
    assert_eq!(world.rewritten_by("b", BASE_MS + 4 * HOUR_MS).await[4], (0, 0));
    assert!(table.commit(&planned).await.is_err());
    world.check().await;
}

/// Two compactors merge what was shipped, while faults happen.
#[derive(Debug, Clone)]
struct Round {
    /// Metrics that get a late sample, for the next round.
    late: BTreeSet<String>,
    /// The requests after which both compactors crash.
    requests: u64,
    /// The turns after which all claims expire.
    turns: u32,
    /// Whether the second compactor writes one range, as older versions do.
    is_mixed: bool,
}

fn rounds() -> impl Strategy<Value = Vec<Round>> {
    let late = prop::collection::btree_set("[a-hx-z]", 1..4);
    let round = (late, 0_u64..600, 0_u32..20, any::<bool>());
    let round = round.prop_map(|(late, requests, turns, is_mixed)| Round {
        late,
        requests,
        turns,
        is_mixed,
    });
    prop::collection::vec(round, 3)
}

async fn play(rounds: Vec<Round>) {
    let (mut world, mut before) = (World::new().await, Samples::new());
    for (hour, Round { late, requests, turns, is_mixed }) in (4..).zip(rounds) {
        let store = world.store.clone();
        let range_bytes = if is_mixed { u64::MAX } else { 1 };
        let expire = async {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            store.advance(Duration::from_secs(61));
        };
        store.cut_off_after(requests);
        let archive = archive(&store).with_workers(Workers::in_place(2));
        let second = MergeResources { archive, range_bytes, ..resources(&store) };
        let _ = tokio::join!(run(resources(&store)), run(second), expire);
        store.reconnect();
        if !before.is_empty() {
            let found = read(&store, DAY).await;
            assert!(before.iter().all(|(at, value)| found.get(at) == Some(value)), "{found:?}");
        }
        store.advance(Duration::from_secs(61));
        world.merge().await;
        world.clean_up(9).await;
        world.check().await;
        before = expected(&world.sent, DAY);
        let late: Vec<_> = late.iter().map(String::as_str).collect();
        world.ship(&late, BASE_MS + hour * HOUR_MS).await;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    #[ignore = "slow"]
    fn crashes_and_lost_claims_in_any_order_lose_and_duplicate_nothing(rounds in rounds()) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(Box::pin(play(rounds)));
    }
}
