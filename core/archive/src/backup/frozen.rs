//! Finds objects that a lifecycle rule has moved to a storage class that cannot be read, such as Glacier.
//!
//! They are listed like any other, and runs share them unread. So one byte is read of a few that such a rule would move.

use futures::future::join_all;
use object_store::ObjectStoreExt as _;
use object_store::path::Path;

use super::Backup;
use super::manifest::Entry;
use crate::store::{ArchiveStore, is_frozen};

/// By default, S3 moves no smaller object.
const MOVED_BYTES_MIN: u64 = 128 << 10;
/// The number of objects that each criterion selects.
const SELECTED_MAX: usize = 4;

impl Backup {
    /// An object that has to be thawed before this generation can be restored, if a sample of its objects has one.
    pub(super) async fn frozen_object(&self) -> Option<Path> {
        if !self.store.is_remote() {
            return None;
        }
        let mut reads = Vec::new();
        for path in sample(&self.manifest.objects) {
            reads.push(if_frozen(&self.store, path));
        }
        join_all(reads).await.into_iter().flatten().next()
    }
}

async fn if_frozen(store: &ArchiveStore, path: Path) -> Option<Path> {
    let read = store.objects().get_range(&path, 0..1).await;
    read.is_err_and(|error| is_frozen(&error)).then_some(path)
}

/// Rules select by age, prefix and size. So this takes the oldest large objects, some across all names, and the largest.
fn sample(objects: &[Entry]) -> Vec<Path> {
    let mut entries: Vec<&Entry> = objects.iter().filter(|it| it.bytes > 0).collect();
    let step = entries.len().div_ceil(SELECTED_MAX).max(1);
    let mut selected: Vec<&Entry> = entries.iter().step_by(step).copied().collect();
    entries.sort_by_key(|it| (it.bytes < MOVED_BYTES_MIN, !it.is_table_file(), it.modified_ms));
    selected.extend(entries.iter().take(SELECTED_MAX).copied());
    entries.sort_by_key(|it| it.bytes);
    selected.extend(entries.iter().rev().take(SELECTED_MAX).copied());
    let mut paths: Vec<Path> = selected.iter().map(|it| it.location().clone()).collect();
    paths.sort_unstable();
    paths.dedup();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_has_old_large_objects_and_is_bounded() {
        let entry = |number: u8| Entry {
            path: Path::from(format!("{number:02}")),
            bytes: u64::from(number) << 12,
            modified_ms: number.into(),
            ..Entry::default()
        };
        let objects: Vec<Entry> = (0..=80).map(entry).collect();
        let expected = [1, 21, 32, 33, 34, 35, 41, 61, 77, 78, 79, 80].map(|it| entry(it).path);
        assert_eq!(sample(&objects), expected);
    }
}
