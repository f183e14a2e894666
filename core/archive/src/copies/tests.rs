//! The rules of manifests and state copies. The ingester tests them with real samples.

use bytes::Bytes;
use model::closed_days::ClosedDays;
use model::{
    Cut, Day, Key, Labels, PartitionId, Region, SeriesKey, SeriesRef, TenantId, TimeRange,
};

use super::*;
use crate::copy::ArchiveCopy;
use crate::hand_over::PartitionLog;
use crate::inbox::{ShippedRow, ShippedSeries};
use crate::raw::compare_series;
use crate::testing::TestStore;

const LOG: PartitionLog = PartitionLog { partition: PartitionId(3), generation: 1 };
const KEY: &str = "0123456789abcdef0123456789abcdef\n";

/// A leader whose entry N has a sample at second N.
struct Leader {
    copies: RecoveryCopies,
    log: PartitionLog,
    region: Region,
    closed: ClosedDays,
    inbox: Vec<Shipment>,
}

impl Leader {
    fn new(store: &TestStore) -> Self {
        let (copies, closed) = (RecoveryCopies::new(store.open()), ClosedDays::default());
        Self { copies, log: LOG, region: Region::all(), closed, inbox: Vec::new() }
    }

    /// Writes the objects of a copy.
    async fn begin(&self, entry: u64) -> CopyPlan {
        self.try_begin(entry).await.unwrap()
    }

    async fn try_begin(&self, entry: u64) -> Result<CopyPlan, ArchiveError> {
        let archived = ArchivedClosings::new(self.log, &self.closed, &self.inbox, i64::MIN);
        let heirs = self.copies.region_copied_by([PartitionId(4)].into(), self.log).await.unwrap();
        let directory = self.copies.prepare(self.log).await.unwrap();
        let mut plan = directory.plan(self.log, entry, self.region.clone(), &heirs, &archived);
        let [start_ms, end_ms] = [plan.from + 1, entry].map(|entry| entry.cast_signed() * 1_000);
        (plan.manifest.entry, plan.manifest.taken_ms) = (entry, end_ms);
        let (mut buffer, range) = (CopyBuffer::default(), TimeRange::new(start_ms, end_ms));
        for (series, name) in [(SeriesRef(0), "b"), (SeriesRef(1), "a")] {
            let (tenant, labels) =
                (&TenantId::anonymous(), &Labels::from_pairs([("__name__", name)]));
            buffer.push(
                ShippedSeries { tenant, labels, series, chunks: &[b"x"], has_blocks: false },
                range,
            );
        }
        for writer in buffer.encode(&self.copies, &plan, range).unwrap() {
            plan.manifest.add(self.copies.finish(writer).await?.path);
        }
        Ok(plan)
    }

    /// Copies twice, which deletes what is obsolete. Returns the entries of the partition's objects.
    async fn copy(&self, entry: u64) -> Vec<(u64, u64)> {
        for _ in 0..2 {
            assert!(self.copies.commit(self.begin(entry).await).await.unwrap());
        }
        let all = self.inventory().await.objects.into_iter().map(|object| object.copy);
        all.filter(|it| it.log.partition == self.log.partition).map(|it| (it.from, it.to)).collect()
    }

    async fn inventory(&self) -> CopyInventory {
        self.copies.inventory().await.unwrap()
    }

    fn close(&mut self, entry: u64, before_ms: i64) -> Shipment {
        let span = ClosedSpan { from: self.closed.last(), to: Closing { entry, before_ms } };
        self.closed.close(span.to, [Day(0)]);
        let (log, region) = (self.log, self.region.clone());
        Shipment { log, day: Day(0), span, nothing_since: Day::NONE, region }
    }
}

#[tokio::test]
async fn an_object_is_deleted_only_when_consecutive_shipments_have_all_of_it() {
    let mut leader = Leader::new(&TestStore::default());
    leader.copy(10).await;
    leader.copy(20).await;
    let (first, second) = (leader.close(21, 5_000), leader.close(22, 15_000));
    leader.inbox.push(second);
    assert_eq!(leader.copy(30).await, [(0, 10), (10, 20), (20, 30)]);
    leader.inbox.push(first);
    assert_eq!(leader.copy(30).await, [(10, 20), (20, 30)]);
    let third = leader.close(25, 99_000);
    leader.inbox.push(third);
    assert_eq!(leader.copy(30).await, [(20, 30)], "it has late samples");
    let coverage = leader.inventory().await.coverage();
    assert_eq!((coverage.until_ms(), coverage.gaps), (Some(30_000), vec![]));
}

#[tokio::test]
async fn a_missing_object_is_a_gap_until_it_is_copied_again() {
    let store = TestStore::default();
    let leader = Leader::new(&store);
    leader.copy(10).await;
    leader.copy(20).await;
    store.delete(&leader.inventory().await.objects[1].path).await;
    let gap = CopyGap { region: Region::all(), start_ms: 11_000, end_ms: 20_000 };
    assert_eq!(leader.inventory().await.coverage().gaps, [gap]);
    assert_eq!(leader.copy(30).await, [(0, 10), (10, 30)]);
    assert_eq!(leader.inventory().await.coverage().gaps, []);
}

#[tokio::test]
async fn an_interrupted_copy_and_a_damaged_manifest_are_superseded() {
    let store = TestStore::default();
    let leader = Leader::new(&store);
    leader.copy(10).await;
    let interrupted = leader.begin(15).await;
    let next = leader.begin(20).await;
    assert!(!leader.copies.commit(interrupted).await.unwrap());
    assert!(leader.copies.commit(next.clone()).await.unwrap());
    store.damage(&next.manifest.path()).await;
    let inventory = leader.inventory().await;
    assert_eq!((inventory.coverage().until_ms(), inventory.damaged.len()), (Some(10_000), 1));
    assert_eq!(leader.copy(30).await, [(0, 10), (10, 20), (10, 30)]);
}

#[tokio::test]
async fn another_generation_or_a_shorter_log_is_copied_in_full_and_the_latter_leaves_orphans() {
    for (generation, entry, orphans) in [(2, 30, vec![]), (1, 5, vec![(0, 10)])] {
        let mut leader = Leader::new(&TestStore::default());
        leader.copy(10).await;
        leader.log.generation = generation;
        assert_eq!(leader.copy(entry).await, [(0, 10), (0, entry)]);
        let shipment = leader.close(entry + 1, 99_000);
        leader.inbox.push(shipment);
        assert_eq!(leader.copy(40).await, [orphans, vec![(entry, 40)]].concat());
    }
}

#[tokio::test]
async fn orphans_stay_until_a_compactor_deletes_them_and_are_no_gap_afterwards() {
    let mut leader = Leader::new(&TestStore::default());
    leader.copy(10).await;
    leader.begin(20).await;
    leader.copies.orphan_all().await.unwrap();
    assert_eq!(leader.copy(30).await, [(0, 10), (10, 20), (0, 30)]);
    let shipment = leader.close(31, 99_000);
    leader.inbox.push(shipment);
    assert_eq!(leader.copy(40).await, [(0, 10), (10, 20), (30, 40)]);
    let inventory = leader.inventory().await;
    leader.copies.delete_orphans(inventory.orphans().cloned().collect()).await.unwrap();
    assert_eq!(leader.inventory().await.coverage().gaps, []);
    assert_eq!(leader.copy(50).await, [(30, 40), (40, 50)]);
}

#[tokio::test]
async fn what_was_split_off_stays_until_its_partition_has_a_copy() {
    for cut in [Cut::Slots, Cut::Key(Key(1))] {
        let store = TestStore::default();
        let (mut old, mut new) = (Leader::new(&store), Leader::new(&store));
        old.copy(10).await;
        (old.region, new.region) = Region::all().split(cut).unwrap();
        new.log.partition = PartitionId(4);
        let shipment = old.close(11, 99_000);
        old.inbox.push(shipment);
        assert_eq!(old.copy(20).await, [(0, 10), (10, 20)]);
        let covered = old.inventory().await.coverage().covered;
        assert_eq!(covered, [(old.region.clone(), 20_000), (new.region.clone(), 10_000)]);
        new.copy(15).await;
        assert_eq!(old.copy(20).await, [(10, 20)]);
        assert_eq!(old.inventory().await.coverage().until_ms(), Some(15_000));
    }
}

#[tokio::test]
async fn all_slots_of_one_key_range_do_not_cover_the_others() {
    let store = TestStore::default();
    let (mut lower, mut upper) = (Leader::new(&store), Leader::new(&store));
    (lower.region, upper.region) = Region::all().split(Cut::Key(Key(0x100))).unwrap();
    upper.log.partition = PartitionId(4);
    lower.copy(10).await;
    let inventory = lower.inventory().await;
    let coverage = inventory.coverage();
    assert_eq!((coverage.until_ms(), &coverage.uncovered), (None, &upper.region));
    let manifest = String::from_utf8(inventory.manifests[0].encode().unwrap()).unwrap();
    assert!(manifest.starts_with(r#"{"format":2,"#), "older versions reject it");
    assert!(manifest.contains(r#""slots":"0-65535k0000000000000000-00000000000000ff""#));
    upper.copy(15).await;
    assert_eq!(lower.inventory().await.coverage().until_ms(), Some(10_000));
}

#[test]
fn the_longest_name_with_a_key_range_fits() {
    let copy = CopiedDay {
        log: PartitionLog { generation: u64::MAX, ..LOG },
        number: u64::MAX,
        day: Day(i32::MIN.into()),
        from: u64::MAX,
        to: u64::MAX,
        oldest_ms: i64::MIN,
        newest_ms: i64::MIN,
        taken_ms: i64::MIN,
        region: Region::parse("32768-65535k0000000000000001-ffffffffffffffff").unwrap(),
    };
    let path = copy.path(uuid::Uuid::max());
    assert!(path.filename().unwrap().len() <= crate::inbox::NAME_BYTES_MAX, "{path}");
    assert_eq!(CopiedDay::of(&path), Some(copy));
}

#[tokio::test]
async fn a_full_copy_replaces_too_many_increments() {
    let leader = Leader::new(&TestStore::default());
    leader.copy(10).await;
    let mut plan = leader.begin(20).await;
    let objects = &mut plan.manifest.objects;
    objects.resize(partition::INCREMENTS_MAX + 1, objects[1].clone());
    leader.copies.commit(plan).await.unwrap();
    assert_eq!(leader.copy(30).await, [(0, 30)]);
}

#[tokio::test]
async fn copies_continue_after_a_move_and_a_restored_cluster_has_its_own() {
    let (old, new) = (TestStore::default(), TestStore::default());
    Leader::new(&old).copy(10).await;
    ArchiveCopy::new(old.open(), new.open()).copy_new().await.unwrap();
    let mut leader = Leader::new(&new);
    assert_eq!(leader.copy(20).await, [(0, 10), (10, 20)]);
    leader.log.generation = 1 << 32;
    assert_eq!(leader.copy(5).await, [(0, 10), (10, 20), (0, 5)]);
    leader.copies.delete_lineage(0).await.unwrap();
    assert_eq!(leader.copy(5).await, [(0, 5)]);
}

#[tokio::test]
async fn a_shipment_that_disappears_causes_one_full_copy() {
    let mut leader = Leader::new(&TestStore::default());
    leader.copy(10).await;
    let shipment = leader.close(11, 99_000);
    leader.inbox.push(shipment);
    assert_eq!(leader.copy(20).await, [(10, 20)]);
    leader.inbox.clear();
    assert!(leader.begin(30).await.lacks_older);
    assert_eq!(leader.copy(30).await, [(10, 20), (0, 30)]);
    assert!(!leader.begin(40).await.lacks_older);
}

/// Copies the series with these numbers, whose refs repeat after 100, and checks the objects. Returns the number of cache hits.
async fn copy_series(cache: &mut LabelCache, numbers: std::ops::Range<u32>) -> usize {
    let leader = Leader::new(&TestStore::default());
    let (plan, range) = (leader.begin(1).await, TimeRange::new(1, 2));
    let (mut buffer, mut hits) = (CopyBuffer::new(std::mem::take(cache)), 0);
    let (mut expected, mut writers, mut found) = (Vec::new(), Vec::new(), Vec::new());
    for number in numbers.clone() {
        let tenant = &TenantId::new(["b", "a"][number as usize % 2]).unwrap();
        let pairs = [("__name__", number % 3), ("id", number), ("job", number % 5)];
        // Long enough for several row groups.
        let labels = &Labels::from_pairs(pairs.map(|(name, n)| (name, format!("{n:020000}"))));
        let series = SeriesRef(number % 100);
        let chunks = [number, numbers.end].map(|n| Bytes::from(n.to_string())).to_vec();
        let position = buffer.find(series, SeriesKey::new(tenant, labels).fingerprint());
        hits += usize::from(position.is_some());
        for chunk in &chunks {
            let shipped =
                ShippedSeries { tenant, labels, series, chunks: &[&chunk[..]], has_blocks: false };
            match position {
                Some(position) => buffer.push_cached(position, chunk, false, range),
                None => buffer.push(shipped, range),
            }
        }
        expected.push((tenant.clone(), ShippedRow { labels: labels.clone(), series, chunks }));
        if number == numbers.start + 50 || number + 1 == numbers.end {
            writers.extend(buffer.encode(&leader.copies, &plan, range).unwrap());
        }
    }
    *cache = buffer.take_cache();
    for writer in writers {
        let object = writer.finish().await.unwrap();
        let file = Inbox::new(leader.copies.store.clone()).open(&object).await.unwrap();
        for tenant in file.tenants() {
            let (mut rows, first) = (file.series(tenant).unwrap(), found.len());
            while let Some(row) = rows.next().await.unwrap() {
                found.push((tenant.clone(), row));
            }
            assert!(
                found[first..]
                    .is_sorted_by(|a, b| compare_series(&a.1.labels, &b.1.labels).is_lt())
            );
        }
    }
    found.sort_by_key(|(_, row)| row.series);
    assert_eq!(found, expected);
    hits
}

#[tokio::test]
async fn labels_are_reused_until_churn_adds_up_and_never_for_another_series() {
    let (mut cache, mut hits) = (LabelCache::default(), Vec::new());
    for numbers in [0..60, 0..60, 10..70, 20..80, 20..80, 21..22, 120..180] {
        hits.push(copy_series(&mut cache, numbers).await);
    }
    assert_eq!(hits, [0, 60, 50, 40, 0, 1, 0]);
}

fn key(text: &str) -> Result<SecretsKey, SecretsError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    SecretsKey::read(file.path())
}

fn state(taken_ms: i64) -> ClusterState {
    let records = [("silence/a/1", "quiet"), ("unit/notify/a", "password: hunter2")];
    let records = records.map(|(key, value)| (key.to_owned(), Bytes::from(value))).to_vec();
    ClusterState {
        records,
        features: vec!["scraping".to_owned()],
        taken_ms,
        ..ClusterState::default()
    }
}

#[tokio::test]
async fn a_copy_that_the_store_corrupts_fails_and_supersedes_nothing() {
    let store = TestStore::default();
    let leader = Leader::new(&store);
    let write_state = async |copies: &RecoveryCopies, taken_ms| {
        copies.write_state(copies.next_state(0).await.unwrap(), state(taken_ms), None).await
    };
    leader.copy(5).await;
    write_state(&leader.copies, 1).await.unwrap();
    let before = leader.inventory().await;

    store.set_corrupting(true);
    assert!(leader.try_begin(9).await.unwrap_err().is_damage());
    assert!(leader.inventory().await.objects.iter().all(|it| before.objects.contains(it)));
    store.set_corrupting(false);
    let plan = leader.begin(9).await;
    store.set_corrupting(true);
    assert!(leader.copies.commit(plan).await.unwrap_err().is_damage());
    for taken_ms in 2..10 {
        assert!(write_state(&leader.copies, taken_ms).await.is_err());
    }
    assert_eq!(leader.inventory().await.manifests, before.manifests);
    assert!(write_state(&leader.copies.with_read_back(false), 10).await.is_ok());
    assert_eq!(leader.copies.newest_state().await.unwrap().unwrap().state.taken_ms, 1);

    store.set_corrupting(false);
    leader.copy(9).await;
    assert_eq!(leader.inventory().await.manifests[0].entry, 9);
}

#[test]
fn secrets_are_encrypted_or_left_out() {
    let (path, own) = (Path::from("1.json"), key(KEY).unwrap());
    let stored = |key| StoredState::decode(&path, &state(7).encode(&path, key).unwrap()).unwrap();
    let (encrypted, left_out) = (stored(Some(&own)), stored(None));
    for stored in [&encrypted, &left_out] {
        assert_eq!(stored.state.records, state(7).records[..1]);
        assert_eq!(stored.secret_keys, ["unit/notify/a"]);
    }
    assert!(!left_out.has_secrets());
    assert_eq!(encrypted.secrets(&own).unwrap(), state(7).records[1..]);
    assert_ne!(encrypted, stored(Some(&own)), "each copy has its own nonce");
    assert!(matches!(
        encrypted.secrets(&key(&KEY.repeat(2)).unwrap()),
        Err(SecretsError::WrongKey)
    ));
    assert!(matches!(key("password"), Err(SecretsError::Length(_))));
}

#[tokio::test]
async fn the_newest_readable_state_of_three_applies() {
    let store = TestStore::default();
    let copies = RecoveryCopies::new(store.open());
    assert_eq!(copies.newest_state().await.unwrap(), None);
    for taken_ms in 1..=5 {
        let (version, stale) = (copies.next_state(0).await, copies.next_state(0).await);
        copies.write_state(version.unwrap(), state(taken_ms), None).await.unwrap().unwrap();
        assert_eq!(copies.write_state(stale.unwrap(), state(0), None).await, Ok(None));
    }
    for (damaged, taken_ms) in [5, 4, 3].into_iter().enumerate() {
        let stored = copies.newest_state().await.unwrap().unwrap();
        assert_eq!((stored.state.taken_ms, stored.damaged.len()), (taken_ms, damaged));
        store.damage(&stored.path).await;
    }
    assert!(copies.newest_state().await.unwrap_err().is_damage());
}

#[tokio::test]
async fn orphans_of_the_state_are_not_rotated_and_keep_their_secrets() {
    let store = TestStore::default();
    let copies = RecoveryCopies::new(store.open());
    let history = LogHistory::of([LogPosition { term: 7, index: 9 }]);
    let revisions = |keys: &[&str]| -> BTreeMap<String, RecordRevisions> {
        let of = |changed| RecordRevisions { created: 1, changed };
        keys.iter().map(ToString::to_string).zip((2..).map(of)).collect()
    };
    let write = async |taken_ms| {
        let revisions = revisions(&["silence/a/1", "unit/notify/a"]);
        let state = ClusterState { history: history.clone(), revisions, ..state(taken_ms) };
        let version = copies.next_state(0).await.unwrap();
        copies.write_state(version, state, key(KEY).ok()).await.unwrap().unwrap();
        copies.newest_state().await.unwrap().unwrap()
    };
    let first = write(1).await;
    assert_eq!(first.state.revisions["unit/notify/a"].changed, 3);
    store.set_corrupting(true);
    assert!(copies.keep_state(first.clone(), 0).await.unwrap_err().is_damage());
    store.set_corrupting(false);
    for stored in [&first, &first, &write(2).await] {
        copies.keep_state(stored.clone(), 0).await.unwrap();
    }
    copies.keep_secrets(&first, revisions(&["unit/notify/a"]), history.clone(), 3).await.unwrap();
    for taken_ms in 3..9 {
        assert_eq!(write(taken_ms).await.state.taken_ms, taken_ms);
    }

    let orphans = copies.state_orphans().await.unwrap().readable;
    let kinds = orphans.iter().map(|it| (it.is_remainder, it.lineage, it.stored.state.taken_ms));
    assert_eq!(Vec::from_iter(kinds), [(true, 3, 1), (false, 0, 2), (false, 0, 1)]);
    assert_eq!(orphans[2].stored.state, first.state);
    assert_eq!(orphans[0].stored.state.records, []);
    assert_eq!(orphans[0].stored.secrets(&key(KEY).unwrap()).unwrap(), state(1).records[1..]);
    store.damage(&orphans[0].stored.path).await;
    copies.delete_state_orphans(&[orphans[1].name.clone()]).await;
    let left = copies.state_orphans().await.unwrap();
    assert_eq!(left.readable, orphans[2..]);
    assert_eq!(left.unreadable.len(), 1);
}

#[test]
fn the_golden_objects_can_be_read() {
    let path = name::numbered(name::directory_of(LOG), 7);
    let golden = include_bytes!("golden/manifest.json");
    let manifest = CopyManifest::decode(&path, golden).unwrap();
    let (_, copy) = &manifest.objects[0];
    assert_eq!((manifest.entry, copy.from, copy.to, copy.newest_ms), (90, 40, 90, 2_000));
    assert_eq!(manifest.encode().unwrap(), golden);
    let position = Some(LogPosition { term: 5, index: 91 });
    let newer = CopyManifest { orphans_before: 7, position, ..manifest }.encode().unwrap();
    let newer = str::from_utf8(&newer).unwrap();
    assert!(newer.contains(r#""entry":90,"position":{"term":5,"index":91},"#));
    assert!(newer.contains(r#"],"orphans_before":7,"objects":["#));
    let stored = StoredState::decode(&path, include_bytes!("golden/state.json")).unwrap();
    let secrets = stored.secrets(&key(KEY).unwrap()).unwrap();
    let records = [stored.state.records.clone(), secrets].concat();
    assert_eq!(ClusterState { records, ..stored.state }, state(7));
}
