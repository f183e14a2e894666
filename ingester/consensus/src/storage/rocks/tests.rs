//! What only the RocksDB stores do: locks, files in the way, flushes that are whole or nothing.

use model::storage::{Column, StateStore as _};

use super::*;

#[test]
fn a_folder_in_use_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let cache = BlockCache::new();
    let _held = RocksLog::open(folder.path(), &cache, Tolerance::TornTail).unwrap();
    let refused = RocksLog::open(folder.path(), &cache, Tolerance::TornTail).unwrap_err();
    let StorageError::InUse { path } = &refused else { panic!("{refused}") };
    assert_eq!(path, folder.path());
    assert!(refused.to_string().contains("is in use by another process"), "{refused}");
}

#[test]
fn a_file_in_the_way_is_an_error_with_its_remedy() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("CURRENT"), b"nonsense").unwrap();
    let refused = RocksLog::open(folder.path(), &BlockCache::new(), Tolerance::TornTail);
    let text = refused.unwrap_err().to_string();
    assert!(text.contains("varve recover"), "{text}");
}

#[test]
fn only_corruption_and_missing_files_are_damage() {
    let mounted = tempfile::tempdir().unwrap();
    for (reason, is_damage) in [
        ("No such file or directory: While open a file for random read: 8.sst", true),
        ("No such file or directory: while stat a file for size: 8.blob", true),
        ("No such file or directory: While open a file for appending: 9.sst", false),
        ("While open a file for random read: 8.sst: Too many open files", false),
        ("While open a file for random read: 8.sst: Permission denied", false),
        ("While pread offset 0 len 53: 8.sst: Input/output error", false),
        ("No space left on device: While appending to file: 9.sst", false),
    ] {
        let error_in = |path: &Path| {
            classify("a read", path, &ErrorKind::IOError, format!("IO error: {reason}"))
        };
        assert_eq!(error_in(mounted.path()).is_damage(), is_damage, "{reason}");
        assert!(!error_in(&mounted.path().join("unmounted")).is_damage(), "{reason}");
    }
    for current in ["nonsense", "MANIFEST-000099\n"] {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("CURRENT"), current).unwrap();
        let error = RocksState::open(directory.path(), &BlockCache::new()).unwrap_err();
        assert!(error.is_damage(), "{error}");
    }
}

#[test]
fn state_survives_only_whole_flushes() {
    let folder = tempfile::tempdir().unwrap();
    let cache = BlockCache::new();
    let state = RocksState::open(folder.path(), &cache).unwrap();
    let mut batch = state.batch();
    batch.put(Column::Meta, b"a", b"1");
    batch.put(Column::Chunks, b"b", b"2");
    state.write(batch).unwrap();
    state.flush().unwrap();
    state.delete_range(Column::Chunks, b"a", b"c").unwrap();
    assert_eq!(state.get(Column::Chunks, b"b").unwrap(), None);
    assert_eq!(state.get(Column::Meta, b"a").unwrap().as_deref(), Some(&b"1"[..]));
}

#[test]
fn deleted_files_leave_the_block_cache() {
    let (folder, cache) = (tempfile::tempdir().unwrap(), BlockCache::new());
    let state = RocksState::open(folder.path(), &cache).unwrap();
    let mut batch = state.batch();
    batch.put(Column::Chunks, b"b", &vec![7; 100_000]);
    state.write(batch).unwrap();
    state.reclaim(Column::Chunks, b"a", b"c").unwrap();
    state.get(Column::Chunks, b"b").unwrap();
    assert!(cache.cache.get_usage() > 100_000, "{cache:?}");
    state.delete_range(Column::Chunks, b"a", b"c").unwrap();
    // Waits for the background threads.
    drop(state);
    assert!(cache.cache.get_usage() < 100_000, "{cache:?}");
}
