//! What a cursor sees, and what it leaves in the cache.

use super::*;

fn put(key: u8) -> Change {
    Change::Put(Column::Chunks, vec![key], (key, BLOCK_BYTES))
}

fn seek(cursor: &mut dyn StateCursor, key: u8) -> Option<u8> {
    cursor.seek(&[key]);
    cursor.row().map(|(_, value)| value_of(value).0)
}

#[test]
fn a_cursor_keeps_its_view_while_rows_are_replaced() {
    let (memory, rocks) = (MemoryState::default(), Rocks::open(tempfile::tempdir().unwrap()));
    for store in [memory.store(), rocks.store()] {
        write(store, &[put(1), put(3), put(9)]);
        store.flush().unwrap();
        let mut before = store.cursor(Column::Chunks, &[9], ReadMode::Uncached);
        before.advance();
        assert_eq!(before.row(), None);
        write(store, &[Change::DeleteRange(Column::Chunks, vec![0]..vec![9]), put(5)]);
        store.reclaim(Column::Chunks, &[0], &[9]).unwrap();
        assert_eq!([2, 4, 0].map(|key| seek(&mut *before, key)), [Some(3), None, Some(1)]);
        assert!(before.status().unwrap());
        assert_eq!(seek(&mut *store.cursor(Column::Chunks, &[9], ReadMode::Cached), 0), Some(5));
    }
}

#[test]
fn an_uncached_read_leaves_nothing_at_hand_and_a_miss_outlasts_later_seeks() {
    let subject = Rocks::open(tempfile::tempdir().unwrap());
    write(subject.store(), &[put(1), put(2)]);
    subject.settle();
    let cursor = |mode| subject.store.cursor(Column::Chunks, &[9], mode);
    assert_eq!(seek(&mut *cursor(ReadMode::Cached), 1), Some(1));
    assert_eq!(seek(&mut *cursor(ReadMode::Uncached), 2), Some(2));
    let mut at_hand = cursor(ReadMode::AtHand);
    assert_eq!([1, 2, 1].map(|key| seek(&mut *at_hand, key)), [Some(1), None, None]);
    assert!(!at_hand.status().unwrap());
}
