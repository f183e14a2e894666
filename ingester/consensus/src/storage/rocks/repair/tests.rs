//! Real WALs with damage in them: whatever it has hit is left out, and nothing else.

use tempfile::TempDir;

use super::super::{BlockCache, RocksLog, Tolerance};
use super::*;
use crate::storage::log::{ENTRY_HEADER_BYTES, LogOp, LogRead as _, LogRecord, LogStore as _};

const GROUP: GroupId = GroupId { partition: 0, replica: 1 };
/// Of the payloads, each in a batch of its own. Some are in one block, some in several.
const SIZES: [usize; 7] = [100, 70_000, 100, 200, 120_000, 50_000, 100];

/// A log that nobody has open, its WAL, and where each batch ends in it.
fn written() -> (TempDir, PathBuf, Vec<usize>) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("raft");
    let log = RocksLog::open(&path, &BlockCache::new(), Tolerance::TornTail).unwrap();
    let wal = || tail::wals(&path).unwrap().pop().expect("something was written").1;
    let mut ends = Vec::new();
    for (index, size) in (0..).zip(SIZES) {
        let payload = vec![b'x'; size].into();
        let record = LogRecord { index, header: [1; ENTRY_HEADER_BYTES], payload };
        log.write(&[LogOp::Append { group: GROUP, records: vec![record] }]).unwrap();
        log.sync().unwrap();
        ends.push(fs::read(wal()).unwrap().len());
    }
    let wal = wal();
    (folder, wal, ends)
}

fn indexes(log: &RocksLog) -> Vec<u64> {
    let mut found = Vec::new();
    let mut note = |index, _: &[u8]| {
        found.push(index);
        std::ops::ControlFlow::Continue(())
    };
    log.read(GROUP, 0..u64::MAX, &mut note).unwrap();
    found
}

#[test]
fn only_batches_that_are_damaged_are_left_out() {
    let (folder, file, ends) = written();
    let (path, whole) = (folder.path().join("raft"), fs::read(&file).unwrap());
    let middles = ends.iter().scan(0, |from, end| {
        let middle = usize::midpoint(*from, *end);
        *from = *end;
        Some(middle)
    });
    let begins = ends.iter().map(|end| end + 4).take(SIZES.len() - 1);
    for at in middles.chain(begins).chain([0, 33_000, 100_000]) {
        let mut wal = whole.clone();
        wal[at] ^= 0x40;
        fs::write(&file, &wal).unwrap();
        let hit = ends.iter().filter(|end| **end <= at).count() as u64;
        let others: Vec<u64> = (0..SIZES.len() as u64).filter(|index| *index != hit).collect();
        let (salvaged, gone_on) = RocksLog::salvage(&path, &BlockCache::new(), false).unwrap();
        assert_eq!(indexes(&salvaged), others, "byte {at}, batches end at {ends:?}");
        let is_last = hit == others.len() as u64;
        assert_eq!(gone_on.contains(&GROUP), !is_last, "byte {at}, batches end at {ends:?}");
        drop(salvaged);
        assert_eq!(fs::read(&file).unwrap(), wal, "a look changes nothing");
        let files = fs::read_dir(folder.path()).unwrap().count();
        assert_eq!(files, 1, "a look leaves nothing behind");
    }
}

#[test]
fn what_was_salvaged_permanently_is_a_log_like_any_other() {
    let (folder, file, ends) = written();
    let (path, cache) = (folder.path().join("raft"), BlockCache::new());
    let mut wal = fs::read(&file).unwrap();
    wal[ends[0] + 40_000..ends[3] + 40_000].fill(0);
    fs::write(&file, &wal).unwrap();
    // As if the first attempt had been killed.
    leave_out_damaged(&path).unwrap();
    let (log, _) = RocksLog::salvage(&path, &cache, true).unwrap();
    assert_eq!(indexes(&log), [0, 5, 6]);
    log.flush().unwrap();
    drop(log);
    let log = RocksLog::open(&path, &cache, Tolerance::TornTail).unwrap();
    assert_eq!(indexes(&log), [0, 5, 6]);
}
