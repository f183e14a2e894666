//! Which blocks of a source are imported, and what happens when they change or are damaged.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use archive::raw::DaySamples;
use archive::store::ArchiveStore;
use expect_test::expect;
use model::chunk::prometheus::encode_series;
use model::{Histogram, Labels, Rollup, Tier, TimeRange};
use serde_json::{Value, json};
use tsdb::{TsdbWriter, Ulid};

use super::*;

struct Blocks(tempfile::TempDir);

/// Records the calls.
struct Calls {
    needs_samples: bool,
    lines: Vec<String>,
}

impl Calls {
    fn add(&mut self, kind: &str, timestamps_ms: &[i64]) -> Result<(), InputError> {
        self.lines.push(format!("{kind} {timestamps_ms:?}"));
        Ok(())
    }
}

impl SeriesSink for Calls {
    fn series(&mut self, labels: &Labels) -> Result<bool, InputError> {
        self.lines.push(labels.metric_name().to_owned());
        Ok(self.needs_samples)
    }

    fn floats(&mut self, samples: DaySamples<'_, f64>) -> Result<(), InputError> {
        self.add("floats", samples.timestamps_ms)
    }

    fn histograms(&mut self, samples: DaySamples<'_, Arc<Histogram>>) -> Result<(), InputError> {
        self.add("histograms", samples.timestamps_ms)
    }

    fn rollups(&mut self, rollups: DaySamples<'_, Rollup>) -> Result<(), InputError> {
        self.add("rollups", rollups.timestamps_ms)
    }

    fn histogram_rollups(
        &mut self,
        rollups: DaySamples<'_, model::rollup::HistogramRollup>,
    ) -> Result<(), InputError> {
        self.add("histogram rollups", rollups.timestamps_ms)
    }

    fn skipped(&mut self, what: &'static str, count: u64, _: &str) {
        self.lines.push(format!("{count} {what}"));
    }
}

fn id(number: u128) -> Ulid {
    Ulid::new(0, number)
}

impl Blocks {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Writes a block, and replaces keys of its `meta.json`.
    fn add(&self, number: u128, keys: &Value) -> PathBuf {
        let mut writer = TsdbWriter::create(self.0.path(), id(number)).unwrap();
        let chunks =
            encode_series(&[10, 20, 300_000], &[1.0; 3], &[(400_000, Histogram::default())]);
        writer.add(&Labels::from_pairs([("__name__", "up")]), &chunks).unwrap();
        let mut meta = json!(writer.finish().unwrap());
        meta.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        let block = self.0.path().join(id(number).to_string());
        fs::write(block.join("meta.json"), meta.to_string()).unwrap();
        block
    }

    fn create_directory(&self, name: &str) -> PathBuf {
        fs::create_dir_all(self.0.path().join(name)).unwrap();
        self.0.path().join(name)
    }

    fn source(&self) -> BlockSource {
        BlockSource::new(Storage::Directory(self.0.path().to_owned()))
    }

    fn show(&self, error: &InputError) -> String {
        format!("{error:?}\n").replace(self.0.path().to_str().unwrap(), "DIR")
    }
}

fn read_some(
    source: &BlockSource,
    unit: &SourceUnit,
    range: TimeRange,
    needs_samples: bool,
) -> Result<String, InputError> {
    let mut calls = Calls { needs_samples, lines: Vec::new() };
    source.read(unit, &SourceFilter { range, selectors: Vec::new() }, &mut calls)?;
    Ok(calls.lines.join("; "))
}

fn read(source: &BlockSource, unit: &SourceUnit) -> Result<String, InputError> {
    read_some(source, unit, TimeRange::ALL, true)
}

fn first_unit(source: &BlockSource) -> SourceUnit {
    source.list().unwrap().units.remove(0)
}

#[test]
fn only_marked_unfinished_and_evidently_replaced_blocks_are_skipped() {
    let blocks = Blocks::new();
    let add = |number, sources: &[u128], thanos: Value| {
        let sources: Vec<_> = sources.iter().copied().map(id).collect();
        blocks.add(number, &json!({"compaction": {"sources": sources}, "thanos": thanos}))
    };
    add(1, &[1], json!({"labels": null}));
    add(2, &[90, 1], json!({}));
    // The same sources, another resolution, a shard, a partition, and another replica.
    add(3, &[1, 90], json!({}));
    add(4, &[1, 90, 91], json!({"downsample": {"resolution": 300_000}}));
    add(
        5,
        &[1, 90, 91],
        json!({"labels": {"__org_id__": "a", "__compactor_shard_id__": "1_of_2"}}),
    );
    add(6, &[1, 90, 91], json!({"extensions": {"partition_info": {"partition_id": 1}}}));
    add(7, &[1, 90, 91], json!({"labels": {"replica": "b"}}));
    fs::write(add(8, &[1, 90, 91], json!({})).join(DELETION_MARK), "{}").unwrap();
    fs::remove_file(add(9, &[1, 90, 91], json!({})).join("meta.json")).unwrap();
    add(10, &[10], json!({}));
    fs::write(blocks.create_directory("markers").join(format!("{}-{DELETION_MARK}", id(10))), "{}")
        .unwrap();
    add(11, &[11], json!({}));
    blocks.add(12, &json!({"compaction": {"parents": [{"ulid": id(11)}]}}));
    blocks.add(13, &json!({"version": 7}));
    blocks.create_directory(&format!("{}.tmp-for-creation", id(14)));

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let store =
        ArchiveStore::open(blocks.0.path().to_str().unwrap(), &store::Config::default(), |_| None);
    let bucket =
        BlockSource::new(Storage::Bucket(ForeignBucket(store.unwrap()), runtime.handle().clone()));
    let prefetch = |file| bucket.storage.block(&id(2).to_string()).prefetch(file, 1, 2).unwrap();
    assert_eq!(prefetch("index").wait().unwrap()[..], [0xaa, 0xd7]);
    assert_eq!(prefetch("other").wait().unwrap_err().kind(), std::io::ErrorKind::NotFound);
    for source in [blocks.source(), bucket] {
        let SourceListing { summary, units, damaged, .. } = source.list().unwrap();
        assert_eq!(
            summary,
            "7 blocks of 2 sources; skipped: 2 marked for deletion, 1 unfinished, 2 contained in others"
        );
        let names: Vec<_> = units.iter().map(|unit| unit.name.clone()).collect();
        assert_eq!(names, [2, 3, 4, 5, 6, 7, 12].map(|number| format!("block {}", id(number))));
        assert_eq!((units[3].labels.len(), units[5].labels.get("replica")), (0, Some("b")));
        assert!(matches!(&damaged[..], [only] if only.contains("version 7 is not supported")));
        assert_eq!(
            read(&source, &units[0]).unwrap(),
            "up; floats [10, 20, 300000]; histograms [400000]"
        );
        assert_eq!(
            (units[2].tier, units[2].range),
            (Tier::FiveMinutes, Some(TimeRange::new(11, 600_000)))
        );
        assert_eq!(
            read(&source, &units[2]).unwrap(),
            "up; rollups [300000, 600000]; histogram rollups [600000]"
        );
    }
}

#[test]
fn a_wrong_path_and_a_write_ahead_log_get_a_remedy() {
    let blocks = Blocks::new();
    let mut shown = String::new();
    for directory in ["other", &format!("team-a/{}", id(1)), "wal"] {
        blocks.create_directory(directory);
        shown += &blocks.show(&blocks.source().list().unwrap_err());
    }
    blocks.add(1, &json!({}));
    shown += &blocks.source().list().unwrap().warnings.concat();
    expect![[r#"
        Failed("no blocks in DIR: give a block, a data directory, a snapshot, or the prefix of a bucket that has the blocks")
        Failed("no blocks in DIR: import one tenant or snapshot at a time, by adding its name to the path: team-a")
        Failed("no blocks in DIR: the samples are only in the write-ahead log (wal/), which is not imported; import a snapshot (POST /api/v1/admin/tsdb/snapshot), or use `varve import remote-read`")
        the samples since 1970-01-01T00:06:40.001Z are only in the write-ahead log (wal/), which is not imported; import a snapshot (POST /api/v1/admin/tsdb/snapshot), or use `varve import remote-read`"#]].assert_eq(&shown);
}

#[test]
fn a_missing_file_is_damage_unless_the_block_is_being_deleted() {
    let blocks = Blocks::new();
    let (block, source) = (blocks.add(1, &json!({})), blocks.source());
    let unit = first_unit(&source);
    let error = || blocks.show(&read(&source, &unit).unwrap_err());
    let segment = block.join("chunks/000001");
    fs::write(&segment, &fs::read(&segment).unwrap()[..20]).unwrap();
    let mut shown = error();
    fs::remove_file(&segment).unwrap();
    shown += &error();
    fs::write(block.join(DELETION_MARK), "{}").unwrap();
    shown += &error();
    fs::remove_dir_all(&block).unwrap();
    shown += &error();
    expect![[r#"
        Damaged("block DIR/00000000000000000000000001 is damaged: chunks/000001 at offset 8: the file is truncated, or a length is wrong; replace it with an intact copy")
        Damaged("block DIR/00000000000000000000000001 is damaged: chunks/000001 is missing; replace it with an intact copy")
        Vanished("block 00000000000000000000000001 was compacted, changed or deleted during the import")
        Vanished("block 00000000000000000000000001 was compacted, changed or deleted during the import")
    "#]].assert_eq(&shown);
}

#[test]
fn a_delete_makes_a_block_another_unit_without_those_samples() {
    let blocks = Blocks::new();
    let (block, source) = (blocks.add(1, &json!({})), blocks.source());
    let before = first_unit(&source);
    // Series 2, from 20 to 20.
    let body = [2, 40, 40];
    let file = [&b"\x01\x30\xba\x30\x01"[..], &body, &crc32c::crc32c(&body).to_be_bytes()].concat();
    fs::write(block.join("tombstones"), file).unwrap();
    assert!(matches!(read(&source, &before), Err(InputError::Vanished(_))));
    let after = first_unit(&source);
    assert_ne!(before.id, after.id);
    assert_eq!(read(&source, &after).unwrap(), "up; floats [10, 300000]; histograms [400000]");
}

#[test]
fn a_single_block_is_read_only_where_it_is_needed() {
    let blocks = Blocks::new();
    let block = blocks.add(1, &json!({"minTime": 15}));
    let source = BlockSource::new(Storage::Directory(block.clone()));
    let unit = first_unit(&source);
    let early = read_some(&source, &unit, TimeRange::new(0, 20), true).unwrap();
    assert_eq!(early, "up; 1 samples outside their block's time range; floats [20, 300000]");
    fs::remove_dir_all(block.join("chunks")).unwrap();
    assert_eq!(read_some(&source, &unit, TimeRange::ALL, false).unwrap(), "up");
}
