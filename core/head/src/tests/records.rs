//! Records that are kept beside samples: in checkpoints, in digests, and when their partition is split.

use std::ops::ControlFlow;

use bytes::Bytes;
use model::Key;
use model::records::{Fence, RecordEvent, RecordRefusal, RecordWrite, owner_key};

use super::*;
use crate::command::encode_record_write;
use crate::reply::HeadReply;
use crate::split::{Split, SplitEnd};

const UNIT: &str = "unit/rules/a";

fn put(key: &str, value: &str) -> RecordWrite {
    let puts = vec![(key.to_owned(), Bytes::copy_from_slice(value.as_bytes()))];
    RecordWrite { puts, ..RecordWrite::default() }
}

fn deletion(key: &str) -> RecordWrite {
    RecordWrite { deletes: vec![key.to_owned()], ..RecordWrite::default() }
}

fn write(rig: &mut TestHead, write: &RecordWrite) -> Result<u64, RecordRefusal> {
    match rig.execute(encode_record_write(write)) {
        HeadReply::Records(written) => written,
        HeadReply::Frames(_) => panic!("it was no frame"),
    }
}

fn texts(head: &Head) -> Vec<String> {
    let text = |key: &str, value: &[u8], revision| {
        format!("{key}={}@{revision}", String::from_utf8_lossy(value))
    };
    head.records(|records, _| {
        records.below("").map(|it| text(&it.key, &it.value, it.revision)).collect()
    })
}

/// The records of the column that has them.
fn stored(store: &MemoryState) -> usize {
    let mut stored = 0;
    let (from, to) = (STID.to_be_bytes(), (STID + 1).to_be_bytes());
    let mut count = |_: &[u8], _: &[u8]| {
        stored += 1;
        ControlFlow::Continue(())
    };
    store.scan(Column::Metadata, &from, &to, &mut count).unwrap();
    stored
}

#[test]
fn the_index_of_an_entry_is_the_revision_of_its_write() {
    let mut rig = TestHead::new();
    rig.write(&[(labels(&[("__name__", "up")]), BASE_MS, 1)]);
    assert_eq!(write(&mut rig, &put(UNIT, "sum(up)")), Ok(4));
    let owner = owner_key(UNIT);
    assert_eq!(write(&mut rig, &put(&owner, "one")), Ok(7));
    let fenced = |term| RecordWrite {
        fence: Some(Fence { unit: UNIT.into(), term }),
        ..put("alert/1", "firing")
    };
    let refused = Err(RecordRefusal::Fenced { unit: UNIT.into() });
    assert_eq!(write(&mut rig, &fenced(4)), refused);
    assert_eq!(write(&mut rig, &fenced(7)), Ok(13));
    let expected = ["alert/1=firing@13", "owner/unit/rules/a=one@7", "unit/rules/a=sum(up)@4"];
    assert_eq!(texts(&rig.head), expected);
}

#[test]
fn a_restart_changes_no_record_and_checkpoints_write_what_has_changed() {
    let mut rig = TestHead::new();
    for key in ["a", "b", "c"] {
        write(&mut rig, &put(key, "1")).unwrap();
    }
    rig.checkpoint();
    assert_eq!(stored(&rig.store), 3);
    write(&mut rig, &put("b", "2")).unwrap();
    write(&mut rig, &deletion("c")).unwrap();
    let (expected, before) = (texts(&rig.head), digest(&rig.head));
    // One that never reaches the disk.
    drop(rig.head.checkpoint(&mut rig.store.batch()));
    rig.checkpoint();
    assert_eq!(stored(&rig.store), 2);
    rig.crash();
    assert_eq!((texts(&rig.head), digest(&rig.head)), (expected, before));
    let news =
        |known| rig.head.records(|records, revision| records.news("", Some(known), revision));
    assert!(matches!(news(3), Some(RecordEvent::All(_))), "what has changed is not known any more");
    assert_eq!(news(rig.head.applied()), None);
    write(&mut rig, &deletion("a")).unwrap();
    write(&mut rig, &deletion("b")).unwrap();
    rig.checkpoint();
    rig.crash();
    assert_eq!((texts(&rig.head).len(), stored(&rig.store)), (0, 0));
}

#[test]
fn a_record_that_differs_shows_in_the_digest() {
    let digest = |value: &str| {
        let mut rig = TestHead::new();
        write(&mut rig, &put("a", value)).unwrap();
        digest(&rig.head)
    };
    assert_ne!(digest("1"), digest("2"));
    assert_eq!(digest("1"), digest("1"));
}

#[test]
fn a_missing_record_is_noticed_by_the_next_start() {
    let mut rig = TestHead::new();
    write(&mut rig, &put("a", "1")).unwrap();
    rig.checkpoint();
    let key = crate::checkpoint::family_key(STID, u32::MAX, "a");
    let mut batch = rig.store.batch();
    batch.delete(Column::Metadata, &key);
    rig.store.write(batch).unwrap();
    let store = Arc::<MemoryState>::clone(&rig.store);
    let error = Head::restore(PARTITION, STID, store).unwrap_err().to_string();
    assert!(error.contains("exemplars and records: "), "{error}");
}

#[test]
fn a_split_leaves_the_records_where_they_were() {
    for cut in [Cut::Slots, Cut::Key(Key(1))] {
        check_that_records_stay(cut);
    }
}

fn check_that_records_stay(cut: Cut) {
    let home = PartitionId(0);
    let (stays, leaves) = Region::all().split(cut).unwrap();
    let split = Split { to: PartitionId(4), replicas: Vec::new(), region: leaves.clone() };
    let store: [Arc<MemoryState>; 2] = Default::default();
    let head = |at: usize, partition| {
        Head::restore(partition, STID, Arc::<MemoryState>::clone(&store[at])).unwrap()
    };
    let (origin, copy) = (head(0, home), head(1, split.to));
    for head in [&origin, &copy] {
        head.apply(1, &encode_record_write(&put("a", "1")));
        head.apply(2, &encode_split(&split));
    }
    assert_eq!(texts(&copy), ["a=1@1"], "it is the same until it is another partition");
    copy.checkpoint_done(write_checkpoint(&copy));
    let end = |region| encode_split_end(&SplitEnd { split_entry: 2, epoch: 1, region });
    origin.apply(3, &end(stays));
    copy.apply(3, &end(leaves));
    assert_eq!((texts(&origin).len(), texts(&copy).len()), (1, 0));
    write_checkpoint(&copy);
    assert_eq!(stored(&store[1]), 0);
    assert!(texts(&head(1, split.to)).is_empty());
}
