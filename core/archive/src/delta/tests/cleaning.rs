//! What clean-up deletes, and when.

use std::time::Duration;

use futures::TryStreamExt;

use super::*;

const HOUR: Duration = Duration::from_secs(3_600);

/// The names of all objects below the table's folder, without the folder.
async fn objects(store: &TestStore, table: &DeltaTable) -> Vec<String> {
    let objects = store.memory.list(Some(table.path()));
    let name = |object: object_store::ObjectMeta| object.location.filename().unwrap().to_owned();
    objects.map_ok(name).try_collect().await.unwrap()
}

#[tokio::test]
async fn what_is_garbage_depends_on_the_table_and_the_time() {
    let store = Arc::new(TestStore::default());
    let table = table(&store);
    commit(&store, &table, &change(&["live", "removed"], &[])).await.unwrap();
    let table = commit(&store, &table, &change(&[], &["removed"])).await.unwrap();
    let removed_ms = table.removed[&file("removed").path];
    // Each file, when it was written, and when it is garbage.
    let cases = [
        ("live", 0, None),
        ("removed", 0, Some(removed_ms + DAY_MS)),
        ("removed", removed_ms, Some(removed_ms + DAY_MS)),
        ("stray", removed_ms, Some(removed_ms + DAY_MS)),
        ("stray", 7, Some(7 + DAY_MS)),
    ];
    for (name, written_ms, from_ms) in cases {
        let is_garbage = |now_ms| table.is_garbage(&file(name).path, written_ms, now_ms);
        let from_ms = from_ms.unwrap_or(i64::MAX);
        assert!(!is_garbage(from_ms - 1), "{name}, written at {written_ms}");
        assert_eq!(is_garbage(from_ms), from_ms < i64::MAX, "{name}, written at {written_ms}");
    }
}

#[tokio::test]
async fn files_go_a_day_after_they_were_removed_or_left_behind() {
    let store = Arc::new(TestStore::default());
    let table = table(&store);
    commit(&store, &table, &change(&["1", "2"], &[])).await.unwrap();
    store.advance(30 * HOUR);
    // An old file, removed now; a new one that nobody commits; and what belongs to somebody else.
    commit(&store, &table, &change(&[], &["1"])).await.unwrap();
    let stray = Path::from("day=2026-11-22/stray.parquet");
    for other in [table.locate(&stray), table.path().clone().join("README.md")] {
        store.put(&other, "stray".into()).await.unwrap();
    }
    let log = ["00000000000000000000.json", "00000000000000000001.json", "_last_clean_up"];
    for (hours, left) in [
        (0, vec!["1.parquet", "2.parquet", "stray.parquet"]),
        (23, vec!["1.parquet", "2.parquet", "stray.parquet"]),
        (2, vec!["2.parquet"]),
    ] {
        store.advance(hours * HOUR);
        table.clean_up().await.unwrap();
        let mut found = objects(&store, &table).await;
        found.retain(|name| !log.contains(&name.as_str()) && name != "README.md");
        assert_eq!(found, left, "{hours} hours later");
    }
    assert_eq!(names(&table.snapshot().await.unwrap().unwrap()), ["2"]);
    assert_eq!(table.clean_up().await.unwrap(), CleanedUp::default(), "nothing is left to do");
}

#[tokio::test]
async fn the_log_is_kept_for_thirty_days_before_a_checkpoint_that_can_be_read() {
    let (store, table) = thirteen_commits().await;
    let whole = table.snapshot().await.unwrap().unwrap();
    store.advance(29 * 24 * HOUR);
    assert_eq!(table.clean_up().await.unwrap().log_objects, 0);
    store.advance(2 * 24 * HOUR);
    let checkpoint =
        Path::from("tenants/anonymous/raw/_delta_log/00000000000000000010.checkpoint.parquet");
    let bytes = store.memory.get(&checkpoint).await.unwrap().bytes().await.unwrap();
    store.memory.put(&checkpoint, "damaged".into()).await.unwrap();
    assert_eq!(table.clean_up().await.unwrap().log_objects, 0, "the commits are all there is");
    store.memory.put(&checkpoint, bytes.into()).await.unwrap();
    assert_eq!(table.clean_up().await.unwrap().log_objects, 10);
    assert_eq!(table.snapshot().await.unwrap().unwrap(), whole);
    assert_eq!(table.refresh(&whole).await.unwrap(), whole);
}

#[tokio::test]
async fn a_reader_that_was_away_for_months_finds_its_way() {
    let store = Arc::new(TestStore::default());
    let table = table(&store);
    let known = commit(&store, &table, &change(&["0"], &[])).await.unwrap();
    for name in 1..=10 {
        commit(&store, &table, &change(&[&name.to_string()], &[])).await.unwrap();
    }
    store.advance(31 * 24 * HOUR);
    assert_eq!(table.clean_up().await.unwrap().log_objects, 10);
    let newest = commit(&store, &table, &change(&[], &["5"])).await.unwrap();
    assert_eq!(table.refresh(&known).await.unwrap(), newest);
}

#[tokio::test]
async fn an_erasure_deletes_garbage_at_once_and_no_older_file_is_committed_afterwards() {
    let store = Arc::new(TestStore::default());
    let table = table(&store);
    commit(&store, &table, &change(&["live", "removed"], &[])).await.unwrap();
    commit(&store, &table, &change(&[], &["removed"])).await.unwrap();
    upload(&store.memory, &table, &[file("stray")]).await;
    for (before_ms, files) in [(0, 3), (i64::MAX, 1)] {
        table.erase(before_ms).await.unwrap();
        assert_eq!(
            objects(&store, &table).await.iter().filter(|it| it.ends_with(".parquet")).count(),
            files
        );
    }
    let late = commit(&store, &table, &change(&["stray"], &[])).await.unwrap_err();
    assert_eq!(id(late), "err-varve-archive-conflict");
}

/// A table with one file, whose other counted files were just removed.
async fn table_with_counted_files(store: &Arc<TestStore>, files: usize) -> DeltaTable {
    let table = table(store);
    commit(store, &table, &change(&["live", "removed"], &[])).await.unwrap();
    let snapshot = commit(store, &table, &change(&[], &["removed"])).await.unwrap();
    let mut snapshot = TableSnapshot::clone(&snapshot);
    let removed_ms = snapshot.removed[&file("removed").path];
    let paths = (2..files).map(|number| Path::from(format!("{number}.parquet")));
    snapshot.removed.extend(paths.map(|path| (path, removed_ms)));
    table.write_checkpoint(&snapshot).await.unwrap();
    table
}

#[test]
fn a_full_table_has_its_own_retryable_error() {
    let source = Contradiction::TooManyFiles { files: 100_001 }.into();
    let failure = Failure::from(DeltaError::Refused { table: "tenants/a/raw".into(), source });
    assert_eq!(failure.id, "err-varve-archive-table-full");
    assert!(failure.is_retryable());
    for part in ["tenants/a/raw", "the limit is 100000", "shorten the retention"] {
        assert!(failure.to_string().contains(part), "{failure}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_full_table_accepts_files_a_day_after_others_were_removed() {
    let store = Arc::new(TestStore::default());
    let table = table_with_counted_files(&store, TableSnapshot::FILES_MAX).await;
    store.advance(23 * HOUR);
    table.clean_up().await.unwrap();
    let refused = commit(&store, &table, &change(&["early"], &[])).await.unwrap_err();
    store.advance(2 * HOUR);
    table.clean_up().await.unwrap();
    let snapshot = commit(&store, &table, &change(&["new"], &[])).await.unwrap();
    assert_eq!(id(refused), "err-varve-archive-table-full");
    assert_eq!(names(&snapshot), ["live", "new"]);
    assert_eq!(snapshot.counted_files(), 2);
    assert_eq!(snapshot.version(), 3, "only the second clean-up commits");
}

#[tokio::test]
async fn the_clean_up_does_not_commit_to_a_table_that_is_far_from_full() {
    let store = Arc::new(TestStore::default());
    let table = table_with_counted_files(&store, 10).await;
    store.advance(25 * HOUR);
    table.clean_up().await.unwrap();
    let snapshot = table.snapshot().await.unwrap().unwrap();
    assert_eq!(snapshot.version(), 1);
    assert_eq!(snapshot.counted_files(), 10);
}
