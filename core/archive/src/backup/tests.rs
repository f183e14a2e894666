//! A backup is consistent whenever merges happen, and stays valid wherever the next run is interrupted.

mod completeness;
mod generations;

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow_schema::{DataType, Field, Schema};
use async_trait::async_trait;
use futures::FutureExt as _;
use model::clock::ManualClock;
use model::deletes::DeleteList;
use model::{Clock, Day, TenantId, Tier};
use object_store::ObjectStoreExt as _;
use uuid::Uuid;

use super::*;
use crate::deletes::ArchiveDeletes;
use crate::delta::{DataFile, DeltaTable, FileStatistics, TableChange, TableOperation};
use crate::hand_over::{FinishedMerge, Merged};
use crate::merges::{DayPlan, MergePlan, Merges};
use crate::restore::RestoreSurvey;
use crate::retention::RetentionRecord;
use crate::store::remote::{ListQuery, ObjectList, ObjectPart, RemoteFolder};
use crate::tables::SampleTables;
use crate::testing::{TestStore, empty_archive};

/// Far ahead, so that no file is too old to be committed.
const NOW_MS: i64 = 4_000_000_000_000;
/// Shipment, plan, commit, record, and deletion of the shipment.
const STEPS: u64 = 5;

fn clock() -> Arc<dyn Clock> {
    Arc::new(ManualClock::new(NOW_MS))
}

fn table(store: &ArchiveStore) -> DeltaTable {
    SampleTables::new(store.clone(), clock()).tier(&TenantId::new("a*").unwrap(), Tier::Raw)
}

fn shipment(merge: u64) -> Path {
    Path::from(format!("inbox/2026-11-22/{merge}"))
}

fn file(merge: u64) -> Path {
    Path::from(format!("day=2026-11-22/{merge}.parquet"))
}

/// Replaces the file of the previous merge.
async fn commit(store: &ArchiveStore, merge: u64) {
    store.objects().put(&table(store).locate(&file(merge)), "samples".into()).await.unwrap();
    let added = DataFile {
        path: file(merge),
        partition: [("day".to_owned(), "2026-11-22".to_owned())].into(),
        bytes: 7,
        written_ms: NOW_MS,
        statistics: FileStatistics::new(1, "up", "up"),
        tags: BTreeMap::new(),
    };
    let day = Field::new("day", DataType::Date32, false);
    let change = TableChange {
        operation: TableOperation::Write,
        schema: Arc::new(Schema::new(vec![day, Field::new("__name__", DataType::Utf8, true)])),
        partition_columns: vec!["day".to_owned()],
        add: vec![added],
        remove: (merge > 1).then(|| file(merge - 1)).into_iter().collect(),
        transaction: None,
    };
    table(store).commit(&change).await.unwrap();
}

/// Performs these steps of consecutive merges.
async fn advance(store: &ArchiveStore, steps: Range<u64>) {
    let (merges, day) = (Merges::new(store.clone()), Day(20_779));
    for step in steps {
        let number = step / STEPS + 1;
        let plan = MergePlan::Day(DayPlan::new(number, day));
        let merged = Merged::of_day(day, Vec::new(), Vec::new());
        let done = FinishedMerge { number, merged, archived: day, ..FinishedMerge::default() };
        match step % STEPS {
            0 => drop(store.objects().put(&shipment(number), "chunks".into()).await.unwrap()),
            1 => drop(merges.begin(plan).await.unwrap()),
            2 => commit(store, number).await,
            3 => drop(merges.put(done).await.unwrap()),
            _ => store.objects().delete(&shipment(number)).await.unwrap(),
        }
    }
}

async fn archive_after(steps: u64) -> ArchiveStore {
    let archive = empty_archive();
    RetentionRecord::of_raw(Some(1)).create(&archive).await.unwrap();
    advance(&archive, 0..steps).await;
    archive
}

async fn empty() -> TestStore {
    let store = TestStore::default();
    store.delete(&Path::from(OWNER)).await;
    store
}

fn source(archive: &ArchiveStore) -> BackupSource {
    BackupSource { archive: Some(archive.clone()), skips_head: true, ..BackupSource::default() }
}

async fn take(source: &BackupSource, to: &TestStore) -> Result<BackupSummary, Failure> {
    BackupRun::begin(to.open(), clock()).await?.take(source).await
}

async fn open(store: &TestStore) -> Backup {
    Backup::open(&store.open()).await.unwrap().unwrap()
}

async fn contents(store: &ArchiveStore) -> BTreeMap<Path, bytes::Bytes> {
    let mut contents = BTreeMap::new();
    for path in sizes(store).await.unwrap().into_keys() {
        contents.insert(path.clone(), store.read_if_there(&path).await.unwrap().unwrap());
    }
    contents
}

/// An archive in which merges advance just before one of the requests.
#[derive(Debug)]
struct Merging {
    archive: ArchiveStore,
    requests: AtomicU64,
    at: u64,
    steps: Range<u64>,
}

impl Merging {
    fn count(&self) {
        if self.requests.fetch_add(1, Ordering::Relaxed) == self.at {
            // Polled here, since the compiler cannot prove that it is `Send`. The store is in memory.
            let mut steps =
                Box::pin(tokio::task::unconstrained(advance(&self.archive, self.steps.clone())));
            while steps.as_mut().now_or_never().is_none() {}
        }
    }
}

#[async_trait]
impl RemoteFolder for Merging {
    async fn read(&self, path: &str, range: Range<u64>) -> Result<Option<ObjectPart>, Failure> {
        self.count();
        Ok(self.archive.read_part(path, range).await?)
    }

    async fn list(&self, query: ListQuery) -> Result<ObjectList, Failure> {
        self.count();
        Ok(self.archive.list_part(&query).await?)
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn tables_and_inbox_match_the_merge_records_whenever_a_merge_advances() {
    for steps in [5..8, 6..10, 7..8, 7..13, 8..10] {
        for at in 0.. {
            let (archive, to) = (archive_after(steps.start).await, empty().await);
            let merging =
                Arc::new(Merging { archive, requests: 0.into(), at, steps: steps.clone() });
            let remote = ArchiveStore::of_node("merging", Arc::<Merging>::clone(&merging));
            take(&source(&remote), &to).await.unwrap();
            let backup = open(&to).await.archive();
            let merges = Merges::new(backup.clone());
            let finished = merges.newest().await.unwrap().unwrap().number;
            let is_open = merges.open(finished + 1).await.unwrap().is_some();
            let snapshot = table(&backup).snapshot().await.unwrap().unwrap();
            table(&backup).check(&snapshot).await.unwrap();
            let allowed = finished..=finished + u64::from(is_open);
            assert!(allowed.contains(&(snapshot.version() + 1)), "{steps:?} at {at}");
            let was_shipped = is_open || finished * STEPS < steps.start;
            let has_shipment = backup.objects().head(&shipment(finished + 1)).await.is_ok();
            assert!(has_shipment || !was_shipped, "{steps:?} at {at}");
            if merging.requests.load(Ordering::Relaxed) <= at {
                break;
            }
        }
    }
}

#[tokio::test]
async fn an_interrupted_run_leaves_the_previous_backup_or_the_new_one() {
    let (archive, first) = (archive_after(6).await, empty().await);
    let rewritten = Path::from("imports/done/a");
    archive.objects().put(&rewritten, "once".into()).await.unwrap();
    take(&source(&archive), &first).await.unwrap();
    let old = contents(&open(&first).await.archive()).await;
    advance(&archive, 6..15).await;
    archive.objects().put(&rewritten, "twice".into()).await.unwrap();
    let mut new = contents(&archive).await;
    new.retain(|path, _| ![1, 2].map(|it| table(&archive).locate(&file(it))).contains(path));
    for requests in 0.. {
        let to = first.copy();
        to.cut_off_after(requests);
        let taken = take(&source(&archive), &to).await;
        to.reconnect();
        let found = contents(&open(&to).await.archive()).await;
        assert!(found == new || (found == old && taken.is_err()), "{requests}: {found:?}");
        let last = BackupSource { keep: Some(NonZeroUsize::MIN), ..source(&archive) };
        take(&last, &to).await.unwrap();
        let restored = empty().await.open();
        open(&to).await.copy_to(&restored).await.unwrap();
        assert_eq!(contents(&restored).await, new);
        assert_eq!(contents(&to.open()).await.len(), new.len() + 2, "the marker and one manifest");
        if taken.is_ok_and(|summary| summary.warnings.is_empty()) {
            break;
        }
    }
}

#[tokio::test]
async fn a_run_copies_only_what_is_missing_and_keeps_foreign_objects() {
    let (source, to) = (source(&archive_after(6).await), empty().await);
    take(&source, &to).await.unwrap();
    let foreign = Path::from("weekly/varve.json");
    to.put(&foreign, "{}").await;
    assert_eq!(take(&source, &to).await.unwrap().copied_bytes, 0);
    to.damage(&shipment(2)).await;
    let table_file = table(&to.open()).locate(&file(1));
    to.delete(&table_file).await;
    let damaged = open(&to).await.verify().await.unwrap();
    let damaged: Vec<_> = damaged.into_iter().map(|it| it.path).collect();
    assert_eq!(damaged, [shipment(2).to_string(), table_file.to_string()]);
    let reported = open(&to).await.copy_to(&empty().await.open()).await.unwrap();
    assert_eq!(reported, [table_file, shipment(2)]);
    to.delete(&shipment(2)).await;
    assert_eq!(take(&source, &to).await.unwrap().copied_bytes, 13);
    assert_eq!(open(&to).await.verify().await.unwrap(), []);
    assert!(to.open().objects().head(&foreign).await.is_ok());
}

#[tokio::test]
async fn a_backup_takes_no_other_cluster_and_overwrites_no_archive() {
    let (archive, to) = (archive_after(10).await, empty().await);
    take(&source(&archive), &to).await.unwrap();
    let before = contents(&open(&to).await.archive()).await;
    for (source, expected) in [
        (BackupSource { cluster: Uuid::max(), ..BackupSource::default() }, "a backup of cluster"),
        (source(&empty().await.open()), "the archive is missing"),
    ] {
        let error = take(&source, &to).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(contents(&open(&to).await.archive()).await, before);
    }
    let error = BackupRun::begin(archive.clone(), clock()).await.unwrap_err();
    assert_eq!(error.id, "err-varve-backup-rejected");
    assert_eq!(open(&to).await.copy_to(&archive).await.unwrap_err().id, error.id);
}

#[tokio::test]
async fn of_two_concurrent_runs_the_first_to_complete_is_kept() {
    let (archive, to) = (archive_after(5).await, empty().await);
    to.put(&Path::from(STARTED), "{}").await;
    assert_eq!(Backup::open(&to.open()).await.unwrap_err().id, "err-varve-backup-incomplete");
    let slow = BackupRun::begin(to.open(), clock()).await.unwrap();
    take(&source(&archive), &to).await.unwrap();
    advance(&archive, 5..10).await;
    let error = slow.take(&source(&archive)).await.unwrap_err().to_string();
    assert!(error.contains("run one at a time"), "{error}");
    let backup = open(&to).await;
    assert_eq!((backup.manifest.merge, backup.verify().await.unwrap()), (1, vec![]));
}

#[test]
fn the_manifest_equals_its_golden_file() {
    let golden = include_bytes!("golden/00000000000000000002.json");
    let decoded = Manifest::decode(&manifest::path_of(2), golden).unwrap();
    let locations: Vec<_> = decoded.objects.iter().map(|it| it.location().to_string()).collect();
    assert_eq!(locations, ["backup/changed/7", "tenants/a%2A/raw/day=2026-11-22/1.parquet"]);
    assert_eq!(decoded.encode().unwrap(), golden);
    assert!(Manifest::decode(&manifest::path_of(3), golden).is_err());
    let golden = include_bytes!("golden/00000000000000000003.json");
    let decoded = Manifest::decode(&manifest::path_of(3), golden).unwrap();
    assert_eq!((decoded.keep, decoded.census.unwrap().samples), (NonZeroUsize::new(30), 9_216));
    assert!(decoded.has_verified_files() && decoded.objects[0].is_damaged);
    assert_eq!(decoded.encode().unwrap(), golden);
}

#[tokio::test]
async fn the_restore_of_a_damaged_backup_can_be_repeated_wherever_it_was_killed() {
    let from = empty().await;
    take(&source(&archive_after(7).await), &from).await.unwrap();
    from.delete(&shipment(2)).await;
    let backup = open(&from).await;
    let restore = async |to: &ArchiveStore, cluster: u128| {
        assert_eq!(backup.copy_to(to).await?, [shipment(2)]);
        RestoreSurvey::read(to).await?.transfer(Uuid::from_u128(cluster), clock()).await
    };
    for requests in 0.. {
        let to = empty().await;
        to.cut_off_after(requests);
        let first = Box::pin(restore(&to.open(), 1)).await;
        to.reconnect();
        assert_eq!(Box::pin(restore(&to.open(), 2)).await.unwrap().archived, Day(20_779));
        assert_eq!(to.open().owner().await.unwrap(), Some(Uuid::from_u128(2)));
        if first.is_ok() {
            to.put(&Path::from("leases/1/holder.json"), "{}").await;
            assert!(backup.copy_to(&to.open()).await.is_err(), "a node uses it");
            break;
        }
    }
}

#[tokio::test]
async fn a_backup_has_the_deletes_of_the_archive_or_the_newest_staged_ones() {
    let with_list = async |store: ArchiveStore, version| {
        let list = DeleteList { version, ..DeleteList::default() };
        ArchiveDeletes::new(store.clone()).publish(&list).await.unwrap();
        store
    };
    let archived = source(&with_list(archive_after(STEPS).await, 5).await);
    let staged = vec![with_list(empty_archive(), 5).await, with_list(empty_archive(), 4).await];
    for source in [BackupSource { archive: None, staged, ..archived.clone() }, archived] {
        let (to, restored) = (empty().await, empty().await.open());
        take(&source, &to).await.unwrap();
        let backup = open(&to).await;
        assert!(backup.manifest.encode().unwrap().starts_with(b"{\"format\":3,"));
        backup.copy_to(&restored).await.unwrap();
        assert_eq!(restored.raise_format(2).await.unwrap(), None);
        assert_eq!(ArchiveDeletes::new(restored).newest().await.unwrap().version, 5);
    }
}

#[test]
fn older_versions_reject_a_backup_with_key_ranges() {
    for (region, format) in [("0-9", 3), ("0-9k0000000000000000-00000000000000ff", 4)] {
        let path = Path::from(format!("unrestored/v1_0_1_{region}"));
        let objects = vec![Entry { path, ..Entry::default() }];
        let manifest = Manifest { cluster: Some(String::new()), objects, ..Manifest::default() };
        let start = format!("{{\"format\":{format},");
        assert!(manifest.encode().unwrap().starts_with(start.as_bytes()), "{region}");
    }
}
