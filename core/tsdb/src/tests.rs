//! Whole blocks: round trips, golden bytes, older versions and damage.

mod chunks;
mod downsampled;
mod fuzz;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::{fs, io};

use bytes::Bytes;
use expect_test::{expect, expect_file};
use model::Labels;
use model::chunk::prometheus::encode_series;
use proptest::prelude::{ProptestConfig, any, prop, proptest};

use super::*;

const SEGMENT: &str = "chunks/000001";

#[derive(Debug, Clone, Default)]
struct Memory {
    files: BTreeMap<&'static str, Vec<u8>>,
    reads: Cell<usize>,
}

impl BlockFiles for Memory {
    fn size(&self, file: &str) -> io::Result<u64> {
        Ok(self.files.get(file).ok_or(io::ErrorKind::NotFound)?.len() as u64)
    }

    fn read(&self, file: &str, offset: u64, length: usize) -> io::Result<Bytes> {
        self.reads.set(self.reads.get() + 1);
        Ok(Bytes::copy_from_slice(&self.files[file][usize::try_from(offset).unwrap()..][..length]))
    }

    fn read_ahead_bytes(&self) -> RangeInclusive<usize> {
        16..=16 << 10
    }
}

impl Memory {
    fn written(add: impl FnOnce(&mut TsdbWriter)) -> Self {
        let parent = tempfile::tempdir().unwrap();
        let mut writer = TsdbWriter::create(parent.path(), ulid()).unwrap();
        add(&mut writer);
        let block = parent.path().join(writer.finish().unwrap().unwrap().ulid.to_string());
        let files = ["meta.json", "index", "tombstones", SEGMENT]
            .map(|it| (it, fs::read(block.join(it)).unwrap()));
        Self { files: files.into(), ..Self::default() }
    }

    fn with(&self, file: &str, change: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut changed = self.clone();
        change(changed.files.get_mut(file).unwrap());
        changed
    }
}

fn ulid() -> Ulid {
    Ulid::new(1_700_000_000_000, 7)
}

/// Reads a block into memory, without deleted samples and series with invalid labels.
fn read_all(files: &dyn BlockFiles) -> Result<Vec<(Labels, ChunkSamples)>, TsdbError> {
    let tombstones = Tombstones::read(files)?;
    let mut index = IndexReader::open(files, &BlockMeta::read(files)?)?;
    let (mut segments, mut all) = (SegmentReader::new(files), Vec::new());
    while let Some(series) = index.next_series()? {
        let Ok(labels) = series.labels else { continue };
        let mut samples = ChunkSamples::default();
        for chunk in series.chunks {
            segments.read(chunk, |encoding, bytes| samples.decode(encoding, bytes))?;
        }
        samples.sort();
        let deleted = tombstones.of(series.id);
        samples.retain(|t| !deleted.iter().any(|range| range.contains(t)));
        all.push((labels, samples));
    }
    Ok(all)
}

fn named(name: &str) -> Labels {
    Labels::from_pairs([("__name__", name), ("job", "a")])
}

fn example() -> Memory {
    Memory::written(|writer| {
        writer.add(&named("up"), &encode_series(&[10, 20, 31], &[1.0, 0.0, 0.5], &[])).unwrap();
        let histogram = "{{count:3 sum:1 buckets:[1 2]}}".parse().unwrap();
        writer.add(&named("latency"), &encode_series(&[], &[], &[(15, histogram)])).unwrap();
    })
}

fn record(header: &[u8], body: &[u8]) -> Vec<u8> {
    [header, body, &crc32c::crc32c(body).to_be_bytes()].concat()
}

/// An index of version 1 with one series. The symbols `a`, `b`, the empty one and `\xff` are at 13, 15, 17 and 18.
fn version_1(series: &[u8]) -> Vec<u8> {
    let mut index = record(b"\xba\xaa\xd7\0\x01\0\0\0\x0b", b"\0\0\0\x04\x01a\x01b\0\x01\xff");
    index.extend(record(&[u8::try_from(series.len()).unwrap()], series));
    let contents = [5, 24, 0, 0, index.len() as u64, 0].map(u64::to_be_bytes);
    record(&index, contents.as_flattened())
}

#[test]
fn written_blocks_have_the_golden_bytes() {
    let files = example()
        .files
        .into_iter()
        .map(|(name, bytes)| format!("{name}\n{}\n", bytes.escape_ascii()));
    expect_file!["tests/golden/written.txt"].assert_eq(&files.collect::<Vec<_>>().concat());
}

#[test]
fn an_unfinished_empty_or_invalid_block_leaves_nothing() {
    let parent = tempfile::tempdir().unwrap();
    let writer = |copies| {
        let mut writer = TsdbWriter::create(parent.path(), ulid()).unwrap();
        (0..copies)
            .for_each(|_| writer.add(&named("up"), &encode_series(&[1], &[1.0], &[])).unwrap());
        writer
    };
    let entries = || fs::read_dir(parent.path()).unwrap().count();
    drop(writer(1));
    assert_eq!(entries(), 0);
    assert_eq!((writer(0).finish().unwrap(), entries()), (None, 0));
    assert_eq!(
        (writer(2).finish().unwrap_err().kind(), entries()),
        (io::ErrorKind::InvalidInput, 0)
    );
}

#[test]
fn index_1_refers_to_symbols_and_series_by_offset() {
    let block = example()
        .with("index", |index| *index = version_1(&[1, 13, 15, 1, 20, 21, 8]))
        .with("tombstones", |file| *file = record(&file[..5], &[24, 22, 40]));
    let [(labels, samples)] = &read_all(&block).unwrap()[..] else { panic!("one series") };
    assert_eq!(labels.to_string(), r#"{a="b"}"#);
    assert_eq!((&samples.timestamps_ms, &samples.values), (&vec![10, 31], &vec![1.0, 0.5]));
}

#[test]
fn the_mislabeled_index_of_prometheus_2_1_is_read() {
    let block = example().with("index", |index| index[4] = 1).with("meta.json", |json| {
        *json = String::from_utf8_lossy(json).replace(r#""version": 1"#, r#""version": 2"#).into();
    });
    assert_eq!(read_all(&block).unwrap(), read_all(&example()).unwrap());
}

#[test]
fn labels_are_repaired_or_described() {
    let block = example();
    let labels = |series: &[u8]| {
        let block = block.with("index", |index| *index = version_1(series));
        let mut index = IndexReader::open(&block, &BlockMeta::read(&block).unwrap()).unwrap();
        index.next_series().unwrap().unwrap().labels.map(|labels| labels.to_string())
    };
    assert_eq!(labels(&[2, 15, 13, 13, 15, 0]), Ok(r#"{a="b", b="a"}"#.into()));
    assert_eq!(labels(&[2, 13, 17, 15, 15, 0]), Ok(r#"{b="b"}"#.into()));
    assert_eq!(labels(&[2, 13, 13, 13, 15, 0]), Err(r#"{a="a", a="b"}"#.into()));
    assert_eq!(labels(&[1, 13, 18, 0]), Err(r#"{a="\xff"}"#.into()));
}

#[test]
fn errors_name_the_file_and_the_offset() {
    let block = example();
    let encoding =
        |number| block.with(SEGMENT, |file| file[8..14].copy_from_slice(&record(&[0], &[number])));
    let damaged = [
        block.with("index", |file| file[0] = 0),
        block.with("index", |file| file[4] = 9),
        block.with("index", |file| file[5] = 0xff),
        block.with("index", |file| file[50] ^= 1),
        block.with("index", |file| file.truncate(100)),
        block.with(SEGMENT, |file| file[12] ^= 1),
        block.with(SEGMENT, |file| file[8..13].fill(0xff)),
        block.with(SEGMENT, |file| file.truncate(40)),
        encoding(5),
        encoding(77),
        block.with("tombstones", |file| file.push(1)),
        block.with("meta.json", Vec::clear),
    ];
    expect![[r#"
        index at offset 0: invalid magic number
        index at offset 0: version 9 is not supported
        index at offset 5: invalid symbol table
        index at offset 48: checksum mismatch
        index at offset 48: invalid table of contents: the file may be truncated
        chunks/000001 at offset 8: checksum mismatch
        chunks/000001 at offset 8: invalid length
        chunks/000001 at offset 33: the file is truncated, or a length is wrong
        chunks/000001 at offset 8: chunk encoding 5 (experimental histograms with start timestamps) is not supported
        chunks/000001 at offset 8: chunk encoding 77 (unknown) is not supported
        tombstones at offset 0: checksum mismatch
        meta.json at offset 0: invalid JSON: EOF while parsing a value at line 1 column 0
    "#]]
        .assert_eq(&damaged.map(|block| format!("{}\n", read_all(&block).unwrap_err())).concat());
}

#[test]
fn no_flipped_bit_or_truncation_changes_a_sample_unnoticed() {
    let block = example();
    let expected = read_all(&block).unwrap();
    for (name, bytes) in &block.files {
        for at in 0..bytes.len() {
            assert!(read_all(&block.with(name, |file| file.truncate(at))).is_err(), "{name} {at}");
            for bit in 0..8 {
                let found = read_all(&block.with(name, |file| file[at] ^= 1 << bit));
                assert!(found.ok().is_none_or(|found| found == expected), "{name} {at} {bit}");
            }
        }
    }
}

#[test]
fn a_scan_needs_few_reads() {
    let chunks = encode_series(&[1, 2], &[1.0, 2.0], &[]);
    let block = Memory::written(|writer| {
        (1000..3000).for_each(|i| writer.add(&named(&i.to_string()), &chunks).unwrap());
    });
    assert_eq!(read_all(&block).unwrap().len(), 2000);
    assert!(block.reads.get() < 30, "{:?}", block.reads);
}

#[test]
fn ulids_have_26_digits_and_128_bits() {
    assert_eq!(Ulid::new(1, 31).to_string(), "0000000001000000000000000Z");
    assert_eq!(ulid().to_string().to_lowercase().parse(), Ok(ulid()));
    for text in ["", "01", "80000000000000000000000000", "0000000000000000000000000U"] {
        assert!(text.parse::<Ulid>().is_err(), "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn series_in_any_order_and_many_segments_are_read_back(
        series in prop::collection::btree_map(
            "\\PC{1,9}", prop::collection::btree_map(-1_i64 << 40..1 << 40, -1e9..1e9, 1..300), 1..6),
    ) {
        let expected: Vec<_> = series.into_iter().map(|(name, samples)| {
            let (timestamps_ms, values) = samples.into_iter().unzip();
            (named(&name), ChunkSamples { timestamps_ms, values, ..ChunkSamples::default() })
        }).collect();
        let parent = tempfile::tempdir().unwrap();
        let mut writer = TsdbWriter::create(parent.path(), ulid()).unwrap();
        writer.segment_bytes = 3000;
        for (labels, samples) in expected.iter().rev() {
            for chunks in encode_series(&samples.timestamps_ms, &samples.values, &[]).rchunks(2) {
                writer.add(labels, chunks).unwrap();
            }
        }
        let meta = writer.finish().unwrap().unwrap();
        assert_eq!(meta.stats.num_samples, expected.iter().map(|it| it.1.len() as u64).sum::<u64>());
        assert_eq!(read_all(&BlockDirectory(parent.path().join(ulid().to_string()))).unwrap(), expected);
    }

    #[test]
    fn any_series_entry_with_a_valid_checksum_is_read_or_rejected(
        entries in prop::collection::vec((0_usize..7, prop::collection::vec(any::<u8>(), 0..24)), 100),
    ) {
        let block = example();
        for (kept, rest) in entries {
            let entry = [&[1, 13, 15, 2, 20, 21, 8][..kept], &rest[..]].concat();
            let found = read_all(&block.with("index", |index| *index = version_1(&entry)));
            assert!(found.iter().flatten().all(|(_, samples)| samples.len() <= 4));
        }
    }
}
