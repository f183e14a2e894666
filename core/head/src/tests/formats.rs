//! Bytes on disk are a contract: `docs/internals/formats/head.md`, `chunk.md` and `block_rows.md`.

use model::Day;
use model::frame::ExemplarRecord;
use std::fmt::Write as _;

use super::blocks::{scrapes, write_sealed};
use super::closed::receive_all_of;
use super::mixed::select;
use super::*;

/// Written before there were histograms, start timestamps and exemplars.
const GOLDEN_V1: &str = include_str!("golden_v1.txt");
/// Written when the windows of chunks were as narrow as they could be.
const GOLDEN_V2: &str = include_str!("golden_v2.txt");
const GOLDEN_V2_WIDE: &str = include_str!("golden_v2_wide.txt");
/// Written when windows were closed, and some had left.
const GOLDEN_CLOSED: &str = include_str!("golden_closed.txt");
/// Written when chunks were compacted into blocks.
const GOLDEN_BLOCKS: &str = include_str!("golden_blocks.txt");
/// Written with one delete that has ended, and one that is hidden.
const GOLDEN_DELETES: &str = include_str!("golden_deletes.txt");
const COLUMNS: [(&str, Column); 6] = [
    ("meta", Column::Meta),
    ("symbols", Column::Symbols),
    ("series", Column::Series),
    ("chunks", Column::Chunks),
    ("pages", Column::Pages),
    ("metadata", Column::Metadata),
];

/// A head with at least one of everything.
fn example() -> TestHead {
    let mut rig = floats();
    rig.apply(encode_limits(9));
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let mixed = labels(&[("__name__", "latency")]);
    let series = FrameRef::New(builder.add_series(mixed.encoded()));
    for i in 0..3 {
        builder.push_started(series, BASE_MS + i * 15_000, BASE_MS - 7, i as f64);
    }
    let value = "{{schema:1 count:6 sum:2.5 buckets:[1 2 3]}}".parse().unwrap();
    for i in [4, 5, 3] {
        builder.push_histogram(series, BASE_MS + i * 15_000, Some(BASE_MS), &value).unwrap();
    }
    let late = FrameRef::New(builder.add_series(labels(&[("__name__", "late")]).encoded()));
    builder.push_started(late, BASE_MS + 9, BASE_MS, 1.0);
    builder.push_started(late, BASE_MS + 8, BASE_MS, 2.0);
    let trace = labels(&[("trace_id", "abc")]);
    builder.push_exemplar(&ExemplarRecord {
        series: series.encode(),
        timestamp_ms: BASE_MS,
        value: 0.5,
        labels: trace.encoded(),
    });
    rig.apply(frames(&[&builder.finish()]));
    rig.checkpoint();
    rig
}

/// A head with what the first version could write.
fn floats() -> TestHead {
    let mut rig = TestHead::new();
    let up = |job: &str| labels(&[("__name__", "up"), ("job", job)]);
    for i in 0..125 {
        let t = BASE_MS + i * 15_000;
        rig.write_known(&[(up("a"), t, (i as f64).to_bits()), (up("b"), t, 0x7ff0_0000_0000_0002)]);
    }
    rig.write_known(&[(up("a"), BASE_MS + 1, 1), (up("c"), -5, 2)]);
    rig.apply(metadata_frame(&MetadataRecord { kind: 2, family: "up", help: "1?", unit: "" }));
    rig.checkpoint();
    rig
}

/// A head that has closed and given up some samples, and has got latecomers before and after that.
fn closed() -> TestHead {
    let mut rig = example();
    let late = |job: &str, t| (labels(&[("__name__", "up"), ("job", job)]), BASE_MS + t, 3);
    rig.apply(encode_close(BASE_MS + 26 * 3_600_000));
    rig.write(&[late("d", 1)]);
    receive_all_of(&mut rig, Day::of(BASE_MS + 1));
    rig.write(&[late("e", 7)]);
    rig.apply(encode_close(BASE_MS + 26 * 3_600_000));
    rig.checkpoint();
    rig
}

/// A head with blocks: with inline and shared timestamps, with start timestamps, and of two passes.
fn compacted() -> TestHead {
    let mut rig = example();
    rig.compact();
    write_sealed(&mut rig, &scrapes(0..6, 0..20));
    rig.compact();
    rig
}

fn with_deletes() -> TestHead {
    let mut rig = floats();
    let id = rig.hide("job", "a", deletes::minutes(1, 29));
    rig.complete_delete(id);
    rig.hide("job", "b", deletes::minutes(0, 5));
    rig.checkpoint();
    rig
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut out, byte| {
        _ = write!(out, "{byte:02x}");
        out
    })
}

fn unhex(text: &str) -> Vec<u8> {
    let digits = text.as_bytes().chunks(2);
    digits.map(|d| u8::from_str_radix(std::str::from_utf8(d).unwrap(), 16).unwrap()).collect()
}

#[test]
fn what_is_written_are_the_golden_bytes() {
    expect_test::expect_file!["golden_v2_wide.txt"].assert_eq(&dump(&example()));
    expect_test::expect_file!["golden_closed.txt"].assert_eq(&dump(&closed()));
    expect_test::expect_file!["golden_blocks.txt"].assert_eq(&dump(&compacted()));
    expect_test::expect_file!["golden_deletes.txt"].assert_eq(&dump(&with_deletes()));
}

#[test]
fn digests_are_those_of_the_released_rule() {
    let hashes = [example(), closed(), with_deletes()].map(|mut rig| {
        rig.apply(encode_digest());
        format!("{:016x}", rig.head.last_digest().unwrap().hash)
    });
    assert_eq!(
        hashes,
        ["80fef4542382e379", "c727442607056ed7", "a9563ea6bf4d69cc"],
        "replicas of different versions would be judged to differ"
    );
}

fn dump(rig: &TestHead) -> String {
    let mut dump = String::new();
    for (name, column) in COLUMNS {
        let (from, to) = (STID.to_be_bytes(), (STID + 1).to_be_bytes());
        rig.store
            .scan(column, &from, &to, &mut |key, value| {
                _ = writeln!(dump, "{name} {} {}", hex(&key[8..]), hex(value));
                std::ops::ControlFlow::Continue(())
            })
            .unwrap();
    }
    dump
}

#[test]
fn golden_bytes_are_read() {
    reads(GOLDEN_V1, &floats());
    reads(GOLDEN_V2, &example());
    reads(GOLDEN_V2_WIDE, &example());
    reads(GOLDEN_CLOSED, &closed());
    reads(GOLDEN_BLOCKS, &compacted());
    reads(GOLDEN_DELETES, &with_deletes());
}

fn reads(golden: &str, example: &TestHead) {
    let store = Arc::new(MemoryState::default());
    let mut batch = store.batch();
    for line in golden.lines() {
        let [name, key, value] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let column = COLUMNS.iter().find(|(n, _)| *n == name).unwrap().1;
        let key = [&STID.to_be_bytes()[..], &unhex(key)].concat();
        batch.put(column, &key, &unhex(value));
    }
    store.write(batch).unwrap();
    let head = restore(&store);
    assert_eq!(digest(&head), digest(&example.head));
    assert_eq!(select(&head, TimeRange::ALL), select(&example.head, TimeRange::ALL));
}

#[test]
fn a_missing_record_of_series_is_noticed() {
    let rig = example();
    for column in [Column::Symbols, Column::Series, Column::Pages] {
        let (from, to) = (STID.to_be_bytes(), (STID + 1).to_be_bytes());
        let mut records = Vec::new();
        rig.store
            .scan(column, &from, &to, &mut |key, value| {
                records.push((key.to_vec(), value.to_vec()));
                std::ops::ControlFlow::Continue(())
            })
            .unwrap();
        assert!(!records.is_empty());
        for (key, value) in records {
            let store: Arc<dyn StateStore> = Arc::<MemoryState>::clone(&rig.store);
            let mut batch = store.batch();
            batch.delete(column, &key);
            store.write(batch).unwrap();
            let restored = Head::restore(PartitionId(3), STID, Arc::clone(&store));
            assert!(restored.is_err(), "{column:?} {key:?}");
            let mut batch = store.batch();
            batch.put(column, &key, &value);
            store.write(batch).unwrap();
        }
    }
}

#[test]
fn every_flipped_byte_of_a_checkpoint_is_noticed() {
    let rig = closed();
    for (name, column) in COLUMNS.into_iter().filter(|(name, _)| *name != "chunks") {
        let mut records = Vec::new();
        let (from, to) = (STID.to_be_bytes(), (STID + 1).to_be_bytes());
        rig.store
            .scan(column, &from, &to, &mut |key, value| {
                records.push((key.to_vec(), value.to_vec()));
                std::ops::ControlFlow::Continue(())
            })
            .unwrap();
        assert!(!records.is_empty(), "{name}");
        for (key, value) in records {
            for at in 0..value.len() {
                let mut damaged = value.clone();
                damaged[at] ^= 0x10;
                let store: Arc<dyn StateStore> = Arc::<MemoryState>::clone(&rig.store);
                let mut batch = store.batch();
                batch.put(column, &key, &damaged);
                store.write(batch).unwrap();
                let restored = Head::restore(PartitionId(3), STID, store);
                assert!(restored.is_err(), "{name}, byte {at}");
            }
            let mut batch = rig.store.batch();
            batch.put(column, &key, &value);
            rig.store.write(batch).unwrap();
        }
    }
}
