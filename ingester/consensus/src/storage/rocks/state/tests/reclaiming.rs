//! The files that remain when blocks replace the chunks of a window.

use std::collections::BTreeSet;

use chassis::sizing::MachineDefaults;

use super::*;

const ROW_BYTES: usize = 20_000;
const REPLICAS: [u64; 3] = [1, 2, 3];
const CHUNKS: u8 = 5;

fn key(state_id: u64, window: u32, row: u8) -> Vec<u8> {
    [&state_id.to_be_bytes()[..], &window.to_be_bytes(), &[row]].concat()
}

#[test]
fn a_reclaimed_window_is_one_file_without_tombstones_that_is_never_rewritten() {
    let subject = Rocks::open(tempfile::tempdir().unwrap());
    let (store, mut earlier) = (&subject.store, BTreeSet::new());
    let put = |key| Change::Put(Column::Chunks, key, (7, ROW_BYTES));
    for window in 0..3 {
        for row in 0..CHUNKS {
            write(store, &REPLICAS.map(|id| put(key(id, window, row))));
            store.flush().unwrap();
        }
        for id in REPLICAS {
            let (from, block) = (key(id, window, 0), key(id, window, CHUNKS));
            let chunks = Change::DeleteRange(Column::Chunks, from.clone()..block.clone());
            write(store, &[chunks, put(block)]);
            store.reclaim(Column::Chunks, &from, &key(id, window + 1, 0)).unwrap();
        }
        let files = store.database.live_files().unwrap();
        assert_eq!(files.len(), earlier.len() + REPLICAS.len(), "{files:?}");
        for file in &files {
            assert!(file.size < 2 * ROW_BYTES && file.start_key == file.end_key, "{file:?}");
        }
        let names: BTreeSet<_> = files.into_iter().map(|file| file.name).collect();
        assert!(names.is_superset(&earlier), "{earlier:?} became {names:?}");
        earlier = names;
    }
}

#[test]
fn rows_are_compressed_once_their_window_is_reclaimed() {
    let subject = Rocks::open(tempfile::tempdir().unwrap());
    let (store, name) = (&subject.store, Column::Chunks);
    let start = |window| key(1, window, 0);
    // The first reclaim moves a whole level without rewriting it.
    write(store, &[Change::Put(name, start(0), (7, 1))]);
    store.reclaim(name, &start(0), &start(1)).unwrap();
    write(store, &[Change::Put(name, start(1), (7, ROW_BYTES))]);
    store.flush().unwrap();
    assert!(store.size_bytes(name) > ROW_BYTES as u64);
    store.reclaim(name, &start(1), &start(2)).unwrap();
    let files = store.database.live_files().unwrap();
    assert!(files.iter().all(|file| file.size < ROW_BYTES / 4), "{files:?}");
    assert_eq!(scan(store, name, &(start(1)..start(2)), usize::MAX), [(start(1), (7, ROW_BYTES))]);
}

/// The number of files in level 1 after a reclaim whose flush has `late_rows`, on a machine with 64 GiB.
fn level1_files_after(late_rows: &[Change]) -> u64 {
    let folder = tempfile::tempdir().unwrap();
    let cache = BlockCache::sized(MachineDefaults::of(16, 64 << 30));
    let store = &RocksState::open(&folder.path().join("db"), &cache).unwrap();
    let reclaim = |window| {
        write(store, &[small_row(1, window)]);
        store.reclaim(Column::Chunks, &key(1, window, 0), &key(1, window + 1, 0)).unwrap();
    };
    reclaim(100);
    write(store, late_rows);
    reclaim(101);
    let rows = scan(store, Column::Chunks, &(key(1, 0, 0)..key(u64::MAX, 0, 0)), usize::MAX);
    assert_eq!(rows.len(), late_rows.len() + 2);
    property(&store.database, Column::Chunks.name(), &num_files_at_level(1))
}

fn small_row(state_id: u64, window: u32) -> Change {
    Change::Put(Column::Chunks, key(state_id, window, 0), (7, 1))
}

#[test]
fn late_rows_leave_only_large_files_and_the_last_one_in_level_1() {
    let mut rows = Vec::from_iter((0..10).chain(200..210).map(|window| small_row(1, window)));
    assert_eq!(level1_files_after(&rows), 1);
    rows.push(Change::Put(Column::Chunks, key(1, 150, 0), (7, 5 << 20)));
    assert_eq!(level1_files_after(&rows), 2);
}

#[test]
fn the_last_files_of_many_replicas_do_not_count_as_left_by_late_rows() {
    let mut rows = Vec::from_iter((1..=20).map(|id| small_row(id, 200)));
    rows.push(small_row(1, 0));
    assert_eq!(level1_files_after(&rows), 21);
}

#[test]
#[ignore = "slow"]
fn files_can_be_deleted_while_the_first_reclaim_moves_their_level() {
    const WINDOWS: u32 = 6;
    let subject = Rocks::open(tempfile::tempdir().unwrap());
    let (store, name) = (&subject.store, Column::Chunks);
    for id in 0..30 {
        let start = |window| key(id, window, 0);
        let delete = |window| store.delete_range(name, &start(window), &start(window + 1)).unwrap();
        let rows = (0..=WINDOWS).map(|window| Change::Put(name, start(window), (7, 1)));
        write(store, &rows.collect::<Vec<_>>());
        subject.settle();
        std::thread::scope(|scope| {
            scope.spawn(|| (0..WINDOWS).for_each(delete));
            store.reclaim(name, &start(WINDOWS), &start(WINDOWS + 1)).unwrap();
        });
        assert_eq!(scan(store, name, &(start(0)..start(WINDOWS + 1)), usize::MAX).len(), 1);
        // Empties the lower levels for the next round.
        delete(WINDOWS);
        subject.settle();
    }
}

#[test]
fn a_running_reclaim_is_canceled_and_loses_no_row() {
    // As after a backfill: the compaction would write and sync a file for each window.
    const WINDOWS: u32 = 20_000;
    let Rocks { store, folder } = Rocks::open(tempfile::tempdir().unwrap());
    let name = Column::Chunks;
    let rows = (0..WINDOWS).map(|window| Change::Put(name, key(1, window, 0), (7, 1)));
    write(&store, &rows.collect::<Vec<_>>());
    store.flush().unwrap();
    let files = || std::fs::read_dir(store.database.path()).unwrap().count();
    let files_before = files();
    let reclaimed = std::thread::scope(|scope| {
        let reclaim = scope.spawn(|| store.reclaim(name, &key(1, 0, 0), &key(1, 1, 0)));
        while files() < files_before + 2 && !reclaim.is_finished() {
            std::thread::yield_now();
        }
        store.cancel_compactions();
        reclaim.join().unwrap()
    });
    assert!(matches!(reclaimed, Err(StorageError::Closed)), "{reclaimed:?}");
    assert_eq!(store.database.live_files().unwrap().len(), 1);
    drop(store);
    let reopened = Rocks::open(folder);
    let rows = scan(&reopened.store, name, &(key(1, 0, 0)..key(2, 0, 0)), usize::MAX);
    assert_eq!(rows.len(), WINDOWS as usize);
}
