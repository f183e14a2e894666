//! Every generation stays as it was taken, and the last good one does not expire.

use super::*;
use crate::backup::census::Census;

/// A source whose generations have a census.
fn counted(archive: &ArchiveStore, keep: usize) -> BackupSource {
    BackupSource { keep: NonZeroUsize::new(keep), counter: Some(|_, _| 0), ..source(archive) }
}

async fn generation(store: &TestStore, number: u64) -> Backup {
    Backup::open_generation(&store.open(), Some(number)).await.unwrap().unwrap()
}

#[tokio::test]
async fn generations_stay_whole_when_names_return_with_other_contents() {
    let (archive, to) = (archive_after(5).await, empty().await);
    let (name, mut expected) = (Path::from("imports/done/a"), Vec::new());
    for text in ["a", "bb", "a", "ccc", "dddd", "bb", "a", "eeeee", "ccc"] {
        archive.objects().put(&name, text.into()).await.unwrap();
        let summary = take(&source(&archive), &to).await.unwrap();
        expected.push(contents(&archive).await);
        let newest = summary.generation;
        assert_eq!(summary.generations, Vec::from_iter(newest.max(7) - 6..=newest));
        for (number, expected) in (1..).zip(&expected).skip(expected.len().saturating_sub(7)) {
            assert_eq!(&contents(&generation(&to, number).await.archive()).await, expected);
        }
    }
    let error = Backup::open_generation(&to.open(), Some(2)).await.unwrap_err().to_string();
    assert!(error.contains("no generation 2, only 3, 4"), "{error}");
    let generations = BackupGenerations::read(&to.open()).await.unwrap();
    assert!(generations.remove(&[3, 10]).await.is_err());
    generations.remove(&[3, 4, 6, 7, 8, 9]).await.unwrap();
    assert_eq!(contents(&open(&to).await.archive()).await, expected[4]);
    assert_eq!(contents(&to.open()).await.len(), expected[4].len() + 2);
}

#[tokio::test]
async fn a_chosen_number_of_generations_applies_to_later_runs() {
    let (archive, to) = (archive_after(5).await, empty().await);
    take(&counted(&archive, 9), &to).await.unwrap();
    for expected in [2, 3, 4, 5, 6, 7, 8, 9, 9] {
        assert_eq!(take(&source(&archive), &to).await.unwrap().generations.len(), expected);
    }
}

#[tokio::test]
async fn the_last_complete_generation_outlives_partial_ones() {
    let (archive, to) = (archive_after(10).await, empty().await);
    take(&counted(&archive, 1), &to).await.unwrap();
    advance(&archive, 10..15).await;
    let lost = table(&archive).locate(&file(3));
    archive.objects().delete(&lost).await.unwrap();
    for number in 2..4 {
        let summary = take(&counted(&archive, 1), &to).await.unwrap();
        assert_eq!(
            (summary.missing, summary.generations),
            (vec![lost.to_string()], vec![1, number])
        );
    }
    assert!(open(&to).await.copy_to(&empty().await.open()).await.unwrap().is_empty());
    let summary = take(&counted(&archive_after(5).await, 1), &to).await.unwrap();
    assert_eq!(summary.generations, [4]);
    assert!(summary.warnings[0].contains("from compaction 3 to 1"), "{summary:?}");
}

#[test]
fn only_a_large_loss_keeps_a_generation_from_expiring() {
    let of = |samples, is_purging| Census { samples, missing: 0, is_purging };
    for (later, earlier, expected) in [
        (of(51, false), of(100, false), true),
        (of(0, false), of(0, false), true),
        (of(50, false), of(100, false), false),
        (of(100, true), of(100, false), false),
        (of(0, false), of(100, true), true),
    ] {
        assert_eq!(later.supersedes(&earlier), expected, "{later:?} after {earlier:?}");
    }
}

#[tokio::test]
async fn markers_are_ignored_and_expired_objects_are_reported_and_copied_again() {
    let (archive, to) = (archive_after(6).await, empty().await);
    for marker in ["", "tenants", "empty", ".keep"] {
        to.put(&Path::from(marker), "").await;
    }
    take(&source(&archive), &to).await.unwrap();
    advance(&archive, 6..10).await;
    for path in contents(&to.open()).await.keys().filter(|it| **it != manifest::path_of(1)) {
        to.delete(path).await;
    }
    let other = BackupSource { cluster: Uuid::max(), ..BackupSource::default() };
    assert!(take(&other, &to).await.unwrap_err().message.contains("a backup of cluster"));
    let warnings = take(&source(&archive), &to).await.unwrap().warnings.join("\n");
    assert!(warnings.contains("lifecycle rule"), "{warnings}");
    assert!(warnings.contains("generation 1 cannot be repaired: it lacks 2 "), "{warnings}");
    let summaries = BackupGenerations::read(&to.open()).await.unwrap().summaries().await.unwrap();
    assert_eq!(Vec::from_iter(summaries.iter().map(|it| it.state)), ["damaged", "complete"]);
}
