//! Concurrent flushes, as checkpoints of several replicas and block compaction make them.

use chassis::sizing::MachineDefaults;

use super::*;

#[test]
fn a_write_is_on_disk_after_a_flush_that_overlaps_others() {
    let subject = Rocks::open(tempfile::tempdir().unwrap());
    let store = &subject.store;
    let write_and_flush = |name: Column, keys: Range<u8>| {
        let mut on_disk = ReadOptions::default();
        on_disk.set_read_tier(ReadTier::Persisted);
        for key in keys {
            write(store, &[Change::Put(name, vec![key], (7, 1))]);
            store.flush().unwrap();
            let handle = column(&store.database, name.name());
            let found = store.database.get_cf_opt(handle, [key], &on_disk).unwrap();
            assert_eq!(found, Some(vec![7]), "key {key} of {name:?}");
        }
    };
    // Gives the columns different memtable ids.
    write_and_flush(Column::Chunks, 0..10);
    std::thread::scope(|scope| {
        scope.spawn(|| write_and_flush(Column::Meta, 10..50));
        write_and_flush(Column::Chunks, 10..50);
    });
}

#[test]
fn a_flush_ends_while_writes_are_faster_than_the_disk() {
    const BUFFER_BYTES: usize = 1 << 20;
    const WRITES_MAX: usize = 4_000;
    let sizes = MachineDefaults {
        write_buffer_bytes: BUFFER_BYTES,
        chunk_write_buffers: 3,
        ..MachineDefaults::of(1, 0)
    };
    let folder = tempfile::tempdir().unwrap();
    let store = RocksState::open(&folder.path().join("db"), &BlockCache::sized(sizes)).unwrap();
    let fill_buffer = || write(&store, &[Change::Put(Column::Chunks, vec![0], (7, BUFFER_BYTES))]);
    std::thread::scope(|scope| {
        let flushes = scope.spawn(|| {
            for _ in 0..10 {
                fill_buffer();
                store.flush().unwrap();
            }
        });
        let writes = (0..WRITES_MAX).take_while(|_| !flushes.is_finished());
        assert!(writes.map(|_| fill_buffer()).count() < WRITES_MAX);
    });
}
