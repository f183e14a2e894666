//! A backup is not called complete because of what a store fails to list, and always has a retention.

use super::*;

/// A store that lists in reverse, and omits the objects whose names contain a text.
#[derive(Debug)]
struct Omitting(ArchiveStore, String);

#[async_trait]
impl RemoteFolder for Omitting {
    async fn read(&self, path: &str, range: Range<u64>) -> Result<Option<ObjectPart>, Failure> {
        Ok(self.0.read_part(path, range).await?)
    }

    async fn list(&self, query: ListQuery) -> Result<ObjectList, Failure> {
        let mut list = self.0.list_part(&query).await?;
        list.objects.retain(|object| !object.path.contains(&self.1));
        list.objects.reverse();
        Ok(list)
    }
}

fn omitting(store: &ArchiveStore, text: &str) -> ArchiveStore {
    ArchiveStore::of_node("omitting", Arc::new(Omitting(store.clone(), text.to_owned())))
}

/// Opens the third merge, with its shipment as an input.
async fn begin_third(archive: &ArchiveStore) {
    advance(archive, 10..11).await;
    let plan =
        MergePlan::Day(DayPlan { recovered: vec![shipment(3)], ..DayPlan::new(3, Day::NONE) });
    Merges::new(archive.clone()).begin(plan).await.unwrap();
}

#[tokio::test]
async fn a_backup_is_complete_or_says_that_it_is_not_whatever_the_archive_does_not_list() {
    let (archive, first) = (archive_after(10).await, empty().await);
    take(&source(&archive), &first).await.unwrap();
    begin_third(&archive).await;
    RetentionRecord { number: 2, ..RetentionRecord::of_raw(None) }.create(&archive).await.unwrap();
    let whole = empty().await;
    take(&source(&archive), &whole).await.unwrap();
    let old = contents(&open(&first).await.archive()).await;
    let new = contents(&open(&whole).await.archive()).await;
    // A superseded retention is not needed.
    let names =
        new.keys().map(Path::as_ref).filter(|it| *it != "retention/00000000000000000001.json");
    for omitted in names.chain(["", "merges/", "_delta_log/"]) {
        let to = first.copy();
        let taken = take(&source(&omitting(&archive, omitted)), &to).await;
        if let Some(missing) = taken.as_ref().ok().and_then(|report| report.missing.first()) {
            assert!(missing.contains(omitted), "{missing} instead of {omitted}");
            continue;
        }
        let expected = if taken.is_ok() { &new } else { &old };
        assert_eq!(&contents(&open(&to).await.archive()).await, expected, "{omitted}");
    }
    let backup = Backup::open(&omitting(&whole.open(), "tenants/")).await.unwrap().unwrap();
    let restored = empty().await.open();
    backup.copy_to(&restored).await.unwrap();
    assert_eq!(contents(&restored).await, new);
}

#[tokio::test]
async fn a_manifest_that_omits_what_the_records_name_is_incomplete() {
    let (archive, to) = (archive_after(10).await, empty().await);
    let with_head = BackupSource { skips_head: false, ..source(&archive) };
    let error = take(&with_head, &to).await.unwrap_err().to_string();
    assert!(error.contains("it would lack the recent samples"), "{error}");
    begin_third(&archive).await;
    take(&source(&archive), &to).await.unwrap();
    let backup = open(&to).await;
    assert!(backup.missing(&clock()).await.unwrap().is_empty());
    for (omitted, expected) in [
        ("merges/", "the record of compaction 2"),
        ("_delta_log/", "the log of tenants/a%2A/raw"),
        (".parquet", "tenants/a%2A/raw/day=2026-11-22/2.parquet"),
        ("inbox/", "inbox/2026-11-22/3, an input of compaction 3"),
    ] {
        let mut manifest = Manifest::clone(&backup.manifest);
        manifest.objects.retain(|entry| !entry.path.as_ref().contains(omitted));
        let partial = Backup { manifest: Arc::new(manifest), ..backup.clone() };
        assert_eq!(partial.missing(&clock()).await.unwrap(), [expected]);
    }
}

#[tokio::test]
async fn a_damaged_cluster_is_backed_up_to_a_new_location_and_the_loss_is_reported() {
    let (archive, to) = (archive_after(10).await, empty().await);
    begin_third(&archive).await;
    archive.objects().delete(&shipment(3)).await.unwrap();
    for _ in 0..2 {
        let missing = take(&source(&archive), &to).await.unwrap().missing;
        assert_eq!(missing, ["inbox/2026-11-22/3, an input of compaction 3"]);
    }
}

#[tokio::test]
async fn without_a_stored_retention_a_backup_has_the_longest_of_its_nodes_or_no_limit() {
    for (archive, ages_ms, expected) in [
        (None, vec![Some(2), Some(9), Some(5)], Some(9)),
        (None, vec![Some(2), None], None),
        (Some(empty_archive()), vec![], None),
    ] {
        let mut source = BackupSource { archive, skips_head: true, ..BackupSource::default() };
        for age_ms in ages_ms {
            let staged = empty_archive();
            if age_ms.is_some() {
                RetentionRecord::of_raw(age_ms).create(&staged).await.unwrap();
            }
            source.staged.push(staged);
        }
        let to = empty().await;
        take(&source, &to).await.unwrap();
        let stored = RetentionRecord::newest(&open(&to).await.archive(), None).await.unwrap();
        assert_eq!(stored, Some(RetentionRecord::of_raw(expected)));
    }
}
