//! A file of the only replica is damaged, and the archive goes on.

use std::ops::ControlFlow;

use consensus::repair::OfflineStorage;
use consensus::storage::STATE_FOLDER;
use head::window_start_ms;
use model::storage::Column;
use model::{Labels, Matcher};
use promql::source::{SampleBlock, SampleSource, Selection};

use super::*;

const MINUTE_MS: i64 = 60_000;

/// Flips a bit in the first chunk of the replica that comes last, so that reads of all others might meet it.
fn damage_a_file(folder: &Path) {
    let store = OfflineStorage::find(folder).unwrap().open_state().unwrap();
    let (mut first, mut chunk_bytes) = (Vec::new(), 0);
    let visit = &mut |key: &[u8], value: &[u8]| {
        if !first.starts_with(&key[..size_of::<u64>()]) {
            (first, chunk_bytes) = (key.to_vec(), value.len());
        }
        ControlFlow::Continue(())
    };
    store.scan(Column::Chunks, &[0], &[u8::MAX], visit).unwrap();
    drop(store);
    for entry in std::fs::read_dir(folder.join(STATE_FOLDER)).unwrap() {
        let path = entry.unwrap().path();
        let is_table = path.extension().is_some_and(|extension| extension == "sst");
        let mut file = if is_table { std::fs::read(&path).unwrap() } else { Vec::new() };
        if let Some(at) = file.windows(first.len()).position(|bytes| bytes == first) {
            file[at + first.len() + chunk_bytes / 2] ^= 1;
            std::fs::write(&path, file).unwrap();
            return;
        }
    }
    panic!("no file has the chunk");
}

impl Node {
    /// Whether a query of some samples of a series is answered with all of them that the archive lacks, or fails by name.
    fn tells(&self, labels: &Labels, times: &[TimestampMs]) -> bool {
        let range = TimeRange::new(times[0], times[times.len() - 1]);
        let (tenant, partitions) = (TenantId::anonymous(), self.ingester.partitions());
        let matchers: Vec<Matcher> = labels.iter().map(|(n, v)| Matcher::equal(n, v)).collect();
        let selection = Selection { tenant: &tenant, matchers: &matchers, range };
        let mut found = Vec::new();
        for local in partitions {
            let (head, mut block) = (local.group.machine(), SampleBlock::default());
            let mut scan = head.select(&selection).unwrap();
            match scan.next(10_000, &mut block) {
                Ok(_) => found.extend_from_slice(&block.timestamps_ms),
                Err(error) => return error.failure.id == "err-varve-storage",
            }
        }
        times.iter().all(|t| found.contains(t))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archive_gets_all_days_but_what_is_damaged_and_that_is_told() {
    let (folder, mut archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
    // Like any further writes, blocks would make RocksDB compact the damaged file, after which it fails checkpoints.
    let config = Config { disable_block_compaction: true, ..Config::default() };
    let node = Node::start_with(folder.path(), &archive, config.clone()).await;
    let mut written = SamplesBySeries::new();
    // So much that the file has many blocks.
    let times: Vec<TimestampMs> =
        (-118 * 60..=0).map(|minute| NOW_MS + minute * MINUTE_MS).collect();
    for series in 0..3 {
        node.write_all(series, &times, &mut written).await;
    }
    node.stop().await;
    damage_a_file(folder.path());

    let mut node = Node::start_with(folder.path(), &archive, config).await;
    let settling = async {
        loop {
            let next = node.hand_over.turn(node.ingester.archiver()).await;
            assert_eq!(node.ingester.archiver().hand_over.failure(), None);
            if archive.merge().await.is_none() && next == Next::Later {
                return;
            }
        }
    };
    tokio::time::timeout(DEADLINE, settling).await.expect("there is an end to it");
    assert_eq!(node.ingester.archiver().hand_over.archived(), day(-24));
    let damaged = node.ingester.archiver().damaged_windows();
    assert!(!damaged.is_empty() && damaged.iter().all(|window| !window.series.is_empty()));
    let mut lacking = 0;
    for (labels, samples) in &written {
        let archived = archive.samples.get(labels);
        let is_archived = |t: &TimestampMs| archived.is_some_and(|all| all.contains_key(t));
        let rest: Vec<TimestampMs> = samples.keys().copied().filter(|t| !is_archived(t)).collect();
        for times in rest.chunk_by(|one, other| window_start_ms(*one) == window_start_ms(*other)) {
            assert!(node.tells(labels, times), "{labels} lacks samples at {times:?}");
            lacking += usize::from(Day::of(times[0]) <= day(-24));
        }
    }
    // A block of the file has some 60 of them, and the bit is in one.
    assert!((1..100).contains(&lacking), "{lacking} of 600 windows of series are damaged");
    // The last checkpoint fails if a background compaction has reached the damaged file by now.
    let Node { ingester, context, .. } = node;
    if let Err(error) = ingester.drain().await {
        assert!(format!("{error:?}").contains("found a damaged file"), "{error:?}");
        for local in &ingester.partitions() {
            local.group.stop().await;
        }
        ingester.meta().group.stop().await;
    }
    drop(ingester);
    context.tasks.drain(DEADLINE).await.unwrap();
}
