//! Concurrent flushes, as checkpoints of several replicas and block compaction make them.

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
