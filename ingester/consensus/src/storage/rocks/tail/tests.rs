//! Real WALs, as a power cut leaves them, and as a disk does that changes what it has.

use model::machine::GroupId;
use tempfile::TempDir;

use super::super::{BlockCache, RocksLog, Tolerance};
use super::*;
use crate::storage::log::{
    ENTRY_HEADER_BYTES, LogOp, LogRead as _, LogRecord, LogStore as _, Mark,
};

const GROUP: GroupId = GroupId { partition: 0, replica: 1 };
const PAGE_BYTES: usize = 4096;

/// What becomes of a WAL whose last batch begins at the offset.
type Blow = fn(&mut Vec<u8>, usize);

fn open(folder: &TempDir) -> Result<RocksLog, StorageError> {
    RocksLog::open(folder.path(), &BlockCache::new(), Tolerance::TornTail)
}

/// The newest WAL that has anything.
fn content(folder: &TempDir) -> (PathBuf, Vec<u8>) {
    let (_, file) = wals(folder.path()).unwrap().pop().expect("something was written");
    (file.clone(), fs::read(file).unwrap())
}

/// A log that nobody has open, with an entry of each size in a batch of its own. Where the last one begins.
fn written(sizes: &[usize]) -> (TempDir, usize) {
    let folder = tempfile::tempdir().unwrap();
    let log = open(&folder).unwrap();
    let mut last = 0;
    for (index, size) in (0..).zip(sizes) {
        last =
            wals(folder.path()).unwrap().pop().map_or(0, |(_, wal)| fs::read(wal).unwrap().len());
        let payload = vec![b'x'; *size].into();
        let record = LogRecord { index, header: [1; ENTRY_HEADER_BYTES], payload };
        log.write(&[LogOp::Append { group: GROUP, records: vec![record] }]).unwrap();
        log.sync().unwrap();
    }
    drop(log);
    (folder, last)
}

#[test]
fn a_batch_that_was_being_written_is_dropped_and_named() {
    let tears: [(&str, Blow); 5] = [
        ("it is whole", |_, _| {}),
        ("the file ends within it", |wal, last| wal.truncate(last + 50_000)),
        ("its last pages are missing", |wal, last| {
            wal[last.next_multiple_of(PAGE_BYTES) + 20 * PAGE_BYTES..].fill(0);
        }),
        ("one of its pages is missing", |wal, last| {
            wal[last.next_multiple_of(PAGE_BYTES) + 5 * PAGE_BYTES..][..PAGE_BYTES].fill(0);
        }),
        ("the file has nothing of it but its size", |wal, last| wal[last..].fill(0)),
    ];
    for (what, tear) in tears {
        let (folder, last) = written(&[70_000, 200_000]);
        let (file, before) = content(&folder);
        let mut after = before.clone();
        tear(&mut after, last);
        fs::write(&file, &after).unwrap();
        let (offset, bytes) = (last as u64, (after.len() - last) as u64);
        let torn = (after != before).then_some(TornTail { file, offset, bytes });
        let log = open(&folder).unwrap();
        assert_eq!(log.dropped_tail(), torn.as_ref(), "{what}");
        assert_eq!(log.last_index(GROUP).unwrap(), Some(u64::from(torn.is_none())), "{what}");
        drop(log);
        assert_eq!(open(&folder).unwrap().dropped_tail(), None, "{what}: it is there again");
    }
}

#[test]
fn what_was_synced_is_never_taken_for_torn() {
    let damages: [(&str, Blow); 4] = [
        ("a byte has changed, and a batch follows", |wal, last| wal[last - 50] ^= 1),
        // RocksDB by itself starts without a word, and without this batch and the next one.
        ("a batch is empty, and another follows", |wal, last| wal[last / 2..last].fill(0)),
        ("a length is wrong, and a batch follows", |wal, last| wal[last / 2 + 5] = 0x7f),
        ("a byte of the last batch has changed", |wal, last| wal[last + 50] ^= 1),
    ];
    for (what, damage) in damages {
        let (folder, last) = written(&[100, 100, 100]);
        let (file, mut wal) = content(&folder);
        damage(&mut wal, last);
        fs::write(&file, &wal).unwrap();
        let refused = open(&folder).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(refused.contains(&file.display().to_string()), "{what}: {refused}");
        assert!(refused.contains("varve recover"), "{what}: {refused}");
        assert_eq!(fs::read(&file).unwrap(), wal, "{what}: the file is as it was");
    }
}

#[test]
fn wherever_a_file_ends_the_batch_that_is_not_whole_is_known() {
    let (folder, last) = written(&[70_000, 200_000]);
    let (_, wal) = content(&folder);
    for end in (1..wal.len()).step_by(997).chain([last, last + 1, wal.len()]) {
        let is_whole = end == last || end == wal.len();
        let expected = (!is_whole).then_some(if end < last { 0 } else { last });
        assert_eq!(torn_at(&wal[..end]), Ok(expected), "{end} of {} bytes", wal.len());
    }
}

/// The vote of batch `number`.
fn vote(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

/// A log with two WALs, and the first of them. Each batch has an entry and a vote. Once there are
/// enough entries, they are flushed and go on in another WAL; the votes are still in the first one alone.
fn with_two_wals() -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let log = open(&folder).unwrap();
    let put = |index| {
        let payload = vec![b'x'; 2_000].into();
        let record = LogRecord { index, header: [1; ENTRY_HEADER_BYTES], payload };
        let mark = LogOp::Put { group: GROUP, mark: Mark::Vote, value: vote(index) };
        log.write(&[LogOp::Append { group: GROUP, records: vec![record] }, mark]).unwrap();
    };
    put(0);
    log.sync().unwrap();
    let (first, _) = content(&folder);
    let mut index = 0;
    while wals(folder.path()).unwrap().len() == 1 {
        index += 1;
        put(index);
        // Writes are gathered before they go to the file.
        if index.is_multiple_of(16) {
            log.sync().unwrap();
        }
    }
    log.sync().unwrap();
    drop(log);
    (folder, first)
}

/// Where the last batch begins.
fn last_batch(wal: &[u8]) -> usize {
    let (mut at, mut last) = (0, 0);
    while at < wal.len() {
        let Some(Fragment { kind, end }) = Fragment::at(wal, at) else {
            at = (at + 1).next_multiple_of(BLOCK_BYTES);
            continue;
        };
        if matches!(kind, WHOLE | FIRST) {
            last = at;
        }
        at = end;
    }
    last
}

#[test]
fn an_older_wal_is_whole_or_the_log_is_refused() {
    let damages: [(&str, Blow); 3] = [
        ("a byte has changed", |wal, last| wal[last + 50] ^= 1),
        // RocksDB by itself starts without a word, and without the vote.
        ("the last batch is empty", |wal, last| wal[last..].fill(0)),
        ("its length is wrong", |wal, last| wal[last + 5] = 0x7f),
    ];
    for (what, damage) in damages {
        let (folder, file) = with_two_wals();
        let mut wal = fs::read(&file).unwrap();
        let last = last_batch(&wal);
        damage(&mut wal, last);
        fs::write(&file, &wal).unwrap();
        let refused = open(&folder).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(refused.contains(&file.display().to_string()), "{what}: {refused}");
        assert_eq!(fs::read(&file).unwrap(), wal, "{what}: the file is as it was");
    }
}

#[test]
fn an_older_wal_that_is_not_needed_any_more_may_be_torn() {
    let (folder, file) = with_two_wals();
    let wal = fs::read(&file).unwrap();
    let log = open(&folder).unwrap();
    log.write(&[LogOp::Put { group: GROUP, mark: Mark::Vote, value: vote(7) }]).unwrap();
    log.sync().unwrap();
    drop(log);
    // A power cut brings back what was deleted.
    fs::write(&file, &wal[..last_batch(&wal) + 100]).unwrap();
    let log = open(&folder).unwrap();
    assert_eq!(log.mark(GROUP, Mark::Vote).unwrap(), Some(vote(7)));
}
