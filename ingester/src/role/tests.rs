//! An ingester on a real folder: restarts, a second process, a log with an entry torn out.

mod late_samples;
mod recovery;

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use cluster::client::SeriesRequest;
use cluster::{AppendAck, Destination, FrameBuilder, FrameRef, RejectReason};
use consensus::repair::{OfflineLog, OfflineStorage};
use consensus::storage::LOG_FOLDER;
use consensus::storage::log::{LogOp, LogStore, Mark};
use head::testing::{SamplesBySeries, digest, metric_of, read};
use model::clock::ManualClock;
use model::{FailureKind, Labels, PartitionId, TenantId, TimeRange};

use super::*;
use crate::config::Config;
use crate::error::Error;
use crate::gate::{Disk, Measure};
use crate::level;

const NOW_MS: i64 = 1_700_000_000_000;
const DEADLINE: Duration = Duration::from_secs(30);

struct Running {
    ingester: Arc<Ingester>,
    context: Context,
}

async fn try_start(folder: &Path) -> Result<Running, Error> {
    // Checkpoints come when a test wants them.
    let config = Config { checkpoint_interval_ms: 3_600_000, ..Config::default() };
    let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
    match Ingester::start(config, &context, folder, Readiness::new()).await {
        Ok(ingester) => Ok(Running { ingester, context }),
        Err(error) => {
            context.tasks.drain(DEADLINE).await.unwrap();
            Err(error)
        }
    }
}

impl Running {
    async fn append(&self, partition: u32, series: u32, timestamp_ms: i64) -> AppendAck {
        self.try_append(partition, series, timestamp_ms).await.unwrap()
    }

    async fn try_append(
        &self,
        partition: u32,
        series: u32,
        timestamp_ms: i64,
    ) -> Result<AppendAck, Failure> {
        let routes = self.ingester.routes().current();
        let labels = metric_of(&routes.regions, routes.partitions[partition as usize].id, series);
        self.append_to(partition, &labels, timestamp_ms).await
    }

    /// Whoever owns the slot of the series.
    async fn append_to(
        &self,
        partition: u32,
        labels: &Labels,
        timestamp_ms: i64,
    ) -> Result<AppendAck, Failure> {
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        let new = builder.add_series(labels.encoded());
        builder.push(FrameRef::New(new), timestamp_ms, 1.5);
        let routes = self.ingester.routes().current();
        let to = routes.destination(&routes.partitions[partition as usize]);
        self.ingester.client().append(to, builder.finish()).await
    }

    fn digests(&self) -> Vec<u64> {
        self.ingester.partitions().iter().map(|local| digest(local.group.machine())).collect()
    }

    /// Waits until retention has looked at all partitions: it adds an entry to each log, once.
    async fn await_retention(&self) {
        let has_looked = || {
            let partitions = self.ingester.partitions();
            let mut stats = partitions.iter().map(|local| local.group.machine().stats());
            stats.all(|stats| stats.samples == 0 || stats.dropped_before_ms > 0)
        };
        let looking = async {
            while !has_looked() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(DEADLINE, looking).await.expect("retention looks soon");
    }

    /// As a crash would: nothing is told to finish.
    async fn crash(self) {
        let Self { ingester, context } = self;
        for local in &ingester.partitions() {
            local.group.stop().await;
        }
        ingester.meta().group.stop().await;
        drop(ingester);
        context.tasks.drain(DEADLINE).await.unwrap();
    }

    async fn drain(self) {
        self.ingester.drain().await.unwrap();
        self.crash().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_finds_what_was_acknowledged() {
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    let routes = node.ingester.routes().current();
    assert!(routes.partitions.len() >= 4, "{routes:?}");
    for series in 0..40 {
        assert_eq!(node.append(series % 4, series, NOW_MS).await.accepted, 1);
    }
    node.await_retention().await;
    let digests = node.digests();
    node.crash().await;
    let node = try_start(folder.path()).await.unwrap();
    assert_eq!(node.digests(), digests, "after a crash");
    assert_eq!(node.ingester.routes().current(), routes);
    node.drain().await;
    let node = try_start(folder.path()).await.unwrap();
    assert_eq!(node.digests(), digests, "after a clean stop");
    assert_eq!(node.append(0, 0, NOW_MS).await.duplicates, 1);
    node.drain().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_alone_moves_series_to_their_own_partition_and_an_older_version_does_not_start() {
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    assert_eq!(node.ingester.meta().group.machine().table().level, level::FIRST);
    let regions = node.ingester.routes().current().regions.clone();
    let series: Vec<Labels> = (0..20).map(|i| metric_of(&regions, PartitionId(2), i)).collect();
    for labels in &series {
        for (partition, hour) in [(2, 0), (1, -20), (1, -1)] {
            let appended = node.append_to(partition, labels, NOW_MS + hour * 3_600_000).await;
            assert_eq!(appended.unwrap().accepted, 1);
        }
    }
    node.crash().await;
    let node = try_start(folder.path()).await.unwrap();
    let content = |node: &Running| {
        let heads = node.ingester.partitions();
        heads
            .iter()
            .map(|local| read(local.group.machine(), &[], TimeRange::ALL))
            .collect::<Vec<_>>()
    };
    let moved = async {
        // Not by its content: a scan fails if its series leave while it runs.
        while node.ingester.partitions()[1].group.machine().stats().series > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, moved).await.unwrap();
    let times = [-20, -1, 0].map(|hour| (NOW_MS + hour * 3_600_000, 1.5_f64.to_bits()));
    let own: SamplesBySeries = series.into_iter().map(|labels| (labels, times.into())).collect();
    let expected =
        vec![SamplesBySeries::new(), SamplesBySeries::new(), own, SamplesBySeries::new()];
    assert_eq!(content(&node), expected);
    let meta = node.ingester.meta().group.machine();
    assert!(meta.stored_level() >= level::MISPLACED, "an older version reads it at its start");
    node.crash().await;
    let node = try_start(folder.path()).await.unwrap();
    assert_eq!(content(&node), expected);
    node.drain().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_single_node_names_what_it_cannot_do() {
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    let client = node.ingester.client();
    let routes = client.routes().current();
    let to = routes.destination(&routes.partitions[1]);
    let elsewhere = Destination { partition: PartitionId(77), ..to };
    let newer = Destination { generation: 5, ..to };
    let refused = async |to| {
        let failure = client.append(to, Bytes::new()).await.unwrap_err();
        (failure.id, failure.message.into_owned())
    };
    let expected = "partition 77 is not on this node; retry with fresh routes";
    assert_eq!(refused(elsewhere).await, ("err-varve-stale-routes", expected.to_owned()));
    let expected =
        "the frame is for generation 5 of partition 1, which is at 1; retry with fresh routes";
    assert_eq!(refused(newer).await, ("err-varve-stale-routes", expected.to_owned()));
    let request = SeriesRequest {
        tenant: TenantId::anonymous(),
        matcher_sets: Vec::new(),
        range: TimeRange::ALL,
        limit: 0,
    };
    let partitions = &node.ingester.host().partitions;
    let absent = partitions.get(PartitionId(2)).unwrap();
    partitions.remove(absent.id);
    let failure = client.series(request.clone()).await.unwrap_err();
    let expected = "partition 2 is not on this node; retry with fresh routes";
    assert_eq!(failure.message, expected, "the others alone would be no answer");
    partitions.insert(&absent);
    assert_eq!(client.series(request.clone()).await.unwrap(), []);
    node.ingester.drain().await.unwrap();
    let expected = "partition 1 has no leader here; retry";
    assert_eq!(refused(to).await, ("err-varve-no-leader", expected.to_owned()));
    assert_eq!(client.series(request).await.unwrap_err().id, "err-varve-no-leader");
    drop((client, absent));
    node.crash().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_node_on_the_same_folder_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    let Err(refused) = try_start(folder.path()).await else { panic!("two nodes on one folder") };
    let text = refused.to_string();
    assert!(text.contains("is in use by another process"), "{text}");
    node.drain().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_entry_keeps_the_node_from_starting_until_it_is_cut() {
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    for series in 0..10 {
        node.append(1, series, NOW_MS).await;
    }
    node.crash().await;
    lose_entry(folder.path(), 1, 5);
    let Err(refused) = try_start(folder.path()).await else { panic!("started on a gap") };
    let text = refused.to_string();
    assert!(text.contains("partition 1 (replica 3)") && text.contains("varve recover"), "{text}");
    let look = crate::recover(folder.path(), false).unwrap().to_string();
    assert!(look.contains("--apply would cut: entries 5..="), "{look}");
    let cut = crate::recover(folder.path(), true).unwrap().to_string();
    assert!(cut.contains("cut: entries 5..="), "{cut}");
    let node = try_start(folder.path()).await.unwrap();
    let generations: Vec<u64> =
        node.ingester.routes().current().partitions.iter().map(|known| known.generation).collect();
    assert_eq!(generations, [1, 2, 1, 1]);
    node.drain().await;
    let healthy = crate::recover(folder.path(), false).unwrap().to_string();
    assert!(healthy.ends_with("nothing is damaged"), "{healthy}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_only_replica_that_is_gone_begins_anew_when_a_person_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    node.append(1, 0, NOW_MS).await;
    node.crash().await;
    lose_replica(folder.path(), 1);
    let Err(refused) = try_start(folder.path()).await else { panic!("it began anew in silence") };
    let text = refused.to_string();
    assert!(text.contains("partition 1 (replica 3) is missing"), "{text}");
    assert!(text.contains("varve recover"), "{text}");
    let look = crate::recover(folder.path(), false).unwrap().to_string();
    assert!(look.contains("--apply would cut: all of partition 1 (replica 3)"), "{look}");
    let cut = crate::recover(folder.path(), true).unwrap().to_string();
    assert!(cut.ends_with("the damaged data was removed; the node can be started"), "{cut}");
    let node = try_start(folder.path()).await.unwrap();
    assert_eq!(node.ingester.routes().current().partitions[1].generation, 2);
    assert_eq!(node.append(1, 0, NOW_MS).await.accepted, 1, "it was stored before");
    node.drain().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_log_that_is_damaged_in_the_middle_is_cut_there_and_says_what_is_gone() {
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    // Several blocks of the WAL: what is in the damaged one cannot be seen any more.
    for series in 0..1000 {
        node.append(1, series, NOW_MS).await;
    }
    node.crash().await;
    flip_byte_of_wal(&folder.path().join(LOG_FOLDER));
    let Err(refused) = try_start(folder.path()).await else { panic!("started on a damaged log") };
    assert!(refused.to_string().contains("varve recover"), "{refused}");
    let look = crate::recover(folder.path(), false).unwrap().to_string();
    assert!(look.contains("--apply would cut: entries "), "{look}");
    // Behind the thousand appends are what every start writes, and a line for each further election.
    let lost = look.split_once(" of partition 1 (replica 3) are lost").unwrap().0;
    let last: u64 = lost.rsplit_once("..=").unwrap().1.parse().unwrap();
    assert!((1002..1010).contains(&last), "{look}");
    let cut = crate::recover(folder.path(), true).unwrap().to_string();
    assert!(cut.contains("  cut: entries "), "{cut}");
    assert!(cut.ends_with("the damaged data was removed; the node can be started"), "{cut}");
    let node = try_start(folder.path()).await.unwrap();
    assert_eq!(node.ingester.routes().current().partitions[1].generation, 2);
    node.drain().await;
    let healthy = crate::recover(folder.path(), false).unwrap().to_string();
    assert!(healthy.ends_with("nothing is damaged"), "{healthy}");
}

/// A volume and a process whose figures the test sets.
#[derive(Debug, Clone)]
struct Figures(Arc<Mutex<(u64, u64)>>);

impl Measure for Figures {
    fn disk(&self) -> Option<Disk> {
        Some(Disk { free_bytes: self.0.lock().0, total_bytes: 100 << 30 })
    }

    fn memory_bytes(&self) -> Option<u64> {
        Some(self.0.lock().1)
    }
}

/// Appends until the answer is `wanted`, the id of a refusal or nothing; the gate looks by itself.
async fn append_until(node: &Running, wanted: Option<&str>) {
    let answered = async {
        loop {
            let answer = node.try_append(2, 7, NOW_MS).await.map_err(|failure| {
                assert_eq!(failure.kind, FailureKind::Unavailable, "{failure}");
                failure.id
            });
            if answer.err() == wanted {
                return;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, answered).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn short_of_disk_or_memory_a_node_refuses_writes_reads_on_and_recovers_by_itself() {
    let folder = tempfile::tempdir().unwrap();
    let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
    let figures = Figures(Arc::new(Mutex::new((50 << 30, 1 << 20))));
    let config = Config { memory_limit: 2 << 20, ..Config::default() };
    let (measure, progress) = (Box::new(figures.clone()), Readiness::new());
    let starting = Ingester::start_measured(config, &context, folder.path(), measure, progress);
    let node = Running { ingester: starting.await.unwrap(), context };
    append_until(&node, None).await;
    for (shortage, refusal) in [
        ((1 << 30, 1 << 20), "err-varve-disk-full"),
        ((50 << 30, 3 << 20), "err-varve-memory-full"),
    ] {
        *figures.0.lock() = shortage;
        append_until(&node, Some(refusal)).await;
        node.try_append(2, 8, NOW_MS).await.unwrap_err();
        node.ingester.partitions()[2].group.checkpoint().await.unwrap();
        let request = SeriesRequest {
            tenant: TenantId::anonymous(),
            matcher_sets: Vec::new(),
            range: TimeRange::ALL,
            limit: 0,
        };
        let known = node.ingester.client().series(request).await.unwrap();
        assert_eq!(known.len(), 1, "{refusal}: reads go on, and what was refused is not there");
        *figures.0.lock() = (50 << 30, 1 << 20);
        append_until(&node, None).await;
    }
    node.drain().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn short_of_memory_a_node_takes_samples_of_known_series_and_no_new_ones() {
    let folder = tempfile::tempdir().unwrap();
    let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
    let figures = Figures(Arc::new(Mutex::new((50 << 30, 1 << 20))));
    let config = Config { memory_limit: 17 << 20, ..Config::default() };
    let (measure, progress) = (Box::new(figures.clone()), Readiness::new());
    let starting = Ingester::start_measured(config, &context, folder.path(), measure, progress);
    let node = Running { ingester: starting.await.unwrap(), context };
    append_until(&node, None).await;
    // Adds one series after the other until one is refused, or taken again. The gate looks by itself.
    let answer_to_new = async |mut series: u32, is_refused: bool| {
        loop {
            let ack = node.append(2, series, NOW_MS).await;
            if ack.rejected.is_empty() != is_refused {
                return ack;
            }
            series += 1;
            tokio::task::yield_now().await;
        }
    };
    figures.0.lock().1 = (16 << 20) + 1;
    let refused = tokio::time::timeout(DEADLINE, answer_to_new(1_000, true)).await.unwrap();
    assert_eq!(refused.rejected, [(RejectReason::SeriesLimit, 1)]);
    let text = refused.first_rejection.unwrap();
    assert!(text.contains("bytes of memory, new series are accepted up to 16777216"), "{text}");
    assert_eq!(node.append(2, 7, NOW_MS + 1).await.accepted, 1, "it is known");
    figures.0.lock().1 = 8 << 20;
    tokio::time::timeout(DEADLINE, answer_to_new(1_000_000, false)).await.unwrap();
    node.drain().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sample_that_retention_would_delete_is_refused_whichever_partition_has_the_newest() {
    const DAY_MS: i64 = 24 * 3_600_000;
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    assert_eq!(node.append(0, 0, NOW_MS - 40 * DAY_MS).await.accepted, 1, "it is the only one");
    assert_eq!(node.append(1, 1, NOW_MS).await.accepted, 1);
    for (partition, series) in [(0, 0), (0, 2), (3, 3)] {
        let ack = node.append(partition, series, NOW_MS - 16 * DAY_MS).await;
        assert_eq!(ack.rejected, [(RejectReason::TooOld, 1)], "partition {partition}");
        assert_eq!(node.append(partition, series, NOW_MS - 14 * DAY_MS).await.accepted, 1);
    }
    node.drain().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_below_what_the_process_uses_refuses_every_write() {
    let folder = tempfile::tempdir().unwrap();
    let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
    let config = Config { memory_limit: 1 << 20, ..Config::default() };
    let started = Ingester::start(config, &context, folder.path(), Readiness::new()).await;
    let node = Running { ingester: started.unwrap(), context };
    let refused = node.try_append(2, 7, NOW_MS).await.unwrap_err();
    assert_eq!(refused.id, "err-varve-memory-full", "the gate closes before the first write");
    node.drain().await;
}

/// The raft log of a node that does not run.
pub(crate) fn open_log(folder: &Path) -> Arc<dyn LogStore> {
    match OfflineStorage::find(folder).unwrap().open_log(false).unwrap() {
        OfflineLog::Whole { log, .. } => log,
        OfflineLog::Salvaged(salvaged) => panic!("{salvaged:?}"),
    }
}

fn flip_byte_of_wal(folder: &Path) {
    let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let wals = files.filter(|path| path.extension().is_some_and(|it| it == "log"));
    let wal = wals.max_by_key(|path| std::fs::metadata(path).unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&wal).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x40;
    std::fs::write(&wal, bytes).unwrap();
}

/// What a disk does that forgets all of a replica.
fn lose_replica(folder: &Path, partition: u32) {
    let log = open_log(folder);
    let groups = log.groups().unwrap();
    let group = *groups.iter().find(|group| group.partition == partition).unwrap();
    let marks = [Mark::Replica, Mark::Vote, Mark::Purged];
    let mut ops = marks.map(|mark| LogOp::Clear { group, mark }).to_vec();
    ops.push(LogOp::Remove { group, range: 0..u64::MAX });
    log.write(&ops).unwrap();
    log.flush().unwrap();
}

fn lose_entry(folder: &Path, partition: u32, index: u64) {
    let log = open_log(folder);
    let groups = log.groups().unwrap();
    let group = *groups.iter().find(|group| group.partition == partition).unwrap();
    let lost = LogOp::Remove { group, range: index..index + 1 };
    log.write(&[lost]).unwrap();
    log.flush().unwrap();
}
