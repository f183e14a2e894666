//! The stored list and the records of purges.

use std::time::Duration;

use object_store::ObjectStoreExt as _;
use uuid::Uuid;

use super::*;
use crate::testing::TestStore;

fn list(version: u64) -> DeleteList {
    DeleteList { version, ..DeleteList::default() }
}

async fn claimed() -> (TestStore, ArchiveDeletes) {
    let store = TestStore::default();
    store.open().claim(Uuid::nil()).await.unwrap();
    (store.clone(), ArchiveDeletes::new(store.open()))
}

async fn text(store: &TestStore, path: &str) -> String {
    let object = store.open().objects().get(&Path::from(path)).await.unwrap();
    String::from_utf8(object.bytes().await.unwrap().to_vec()).unwrap()
}

#[tokio::test]
async fn readers_get_the_highest_version_and_older_processes_reject_the_archive() {
    let (store, writer) = claimed().await;
    let reader = ArchiveDeletes::new(store.open());
    for (published, version, format) in [(0, 0, 1), (3, 3, 2), (2, 3, 2), (3, 3, 2), (9, 9, 2)] {
        writer.publish(&list(published)).await.unwrap();
        assert_eq!(*reader.newest().await.unwrap(), list(version));
        store.open().replace_owner(Uuid::max(), 1).await.unwrap();
        assert!(text(&store, "varve.json").await.starts_with(&format!("{{\"format\":{format},")));
    }
    store.cut_off_after(1);
    assert_eq!(reader.newest_stored().await.unwrap().number, 2);
    store.reconnect();
    writer.newest().await.unwrap();
    store.delete(&path_of(2)).await;
    writer.publish(&list(10)).await.unwrap();
    assert_eq!(*reader.newest().await.unwrap(), list(10), "after the archive has lost a record");
}

#[tokio::test]
async fn a_damaged_or_missing_list_is_an_error() {
    let (store, deletes) = claimed().await;
    for version in 1..=3 {
        deletes.publish(&list(version)).await.unwrap();
    }
    deletes.verify().await.unwrap();
    store.delete(&path_of(2)).await;
    assert!(deletes.verify().await.unwrap_err().message.contains("02.json"));
    store.damage(&path_of(3)).await;
    assert_eq!(deletes.newest().await.unwrap_err().id, "err-varve-archive-file-damaged");
    let unmounted = ArchiveDeletes::new(TestStore::default().open());
    assert_eq!(unmounted.publish(&list(1)).await.unwrap_err().id, "err-varve-archive-gone");
}

#[tokio::test]
async fn repeated_commits_count_once_and_records_are_stored_as_documented() {
    let (store, deletes) = claimed().await;
    for (table, file) in [(1, "a"), (1, "a"), (5, "b")] {
        let (samples, files) = ([("2026-11-22".to_owned(), 3)].into(), vec![file.to_owned()]);
        deletes.add_replaced(7, &ReplacedFiles { table, samples, files }).await.unwrap();
    }
    let report = deletes.set_purged(7).await.unwrap();
    assert_eq!(deletes.purged(7).await, Ok(Some(report)));
    for seconds in [86_400, 1] {
        assert_eq!(deletes.erase(7, Duration::from_secs(seconds)).await, Ok(false));
    }
    let request = deletes.erase_request(7).await.unwrap().unwrap();
    assert_eq!(request.due_ms - request.ended_ms, 1_000);
    deletes.set_erased(7).await.unwrap();
    assert_eq!(deletes.erase(7, Duration::ZERO).await, Ok(true));
    assert_eq!(text(&store, "purges/7/purged.json").await, include_str!("golden/purged.json"));
    assert_eq!(text(&store, "purges/7/erase.json").await, include_str!("golden/erase.json"));
    assert_eq!(text(&store, "purges/7/erased.json").await, include_str!("golden/erased.json"));
}

#[test]
fn edge_days_are_those_that_a_range_cuts() {
    let midnight_ms = Day(4).end_ms();
    for (start_ms, end_ms, days) in [
        (1, midnight_ms, vec![]),
        (0, midnight_ms + 1, vec![Day(-1), Day(5)]),
        (5, 9, vec![Day(0)]),
    ] {
        assert_eq!(edge_days(TimeRange::new(start_ms, end_ms)), days);
    }
}
