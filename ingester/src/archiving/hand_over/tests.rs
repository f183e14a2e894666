//! A node alone hands its samples over, with real partitions on a real folder.
//! [`crate::control_plane::reconciler`] tests clusters.

pub(crate) mod archive;
pub(crate) mod copies;
mod damage;
mod last_copy;
mod retention;

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use ::archive::testing::{RequestFate, StoreConditions, simulated};
use chassis::{Context, Readiness};
use cluster::{FrameBuilder, FrameRef};
use head::testing::{SamplesBySeries, metric_of, read};
use model::clock::ManualClock;
use model::{Day, PartitionId, TenantId, TimeRange};
use parking_lot::Mutex;

use self::archive::{TestArchive, add, joined};
use super::*;
use crate::config::Config;
use crate::gate::{Disk, Measure};
use crate::partitions::pending_windows;
use crate::role::Ingester;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// Half past ten in the evening.
const NOW_MS: i64 = 19_675 * DAY_MS + 22 * HOUR_MS + HOUR_MS / 2;
const DEADLINE: Duration = Duration::from_secs(60);
const PARTITIONS: u32 = 4;

/// A volume that is full once a test says so.
#[derive(Debug, Clone, Default)]
struct Volume(Arc<AtomicBool>);

/// A store that notes what people are shown while it gets requests.
#[derive(Debug, Default)]
struct Witness {
    status: OnceLock<HandOverStatus>,
    seen: Mutex<Vec<ShipmentProgress>>,
}

struct Node {
    ingester: Arc<Ingester>,
    context: Context,
    clock: Arc<ManualClock>,
    volume: Volume,
    hand_over: HandOver,
}

impl Measure for Volume {
    fn disk(&self) -> Option<Disk> {
        let free_bytes = if self.0.load(Ordering::Relaxed) { 0 } else { 1 << 40 };
        Some(Disk { free_bytes, total_bytes: 1 << 40 })
    }

    fn memory_bytes(&self) -> Option<u64> {
        None
    }
}

impl StoreConditions for Witness {
    fn fate(&self) -> RequestFate {
        self.seen.lock().extend(self.status.get().and_then(HandOverStatus::shipment));
        RequestFate { way: Duration::ZERO, is_done: true, is_answered: true }
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

impl Node {
    async fn start(folder: &Path, archive: &TestArchive) -> Self {
        Self::start_with(folder, archive, Config::default()).await
    }

    async fn start_with(folder: &Path, archive: &TestArchive, config: Config) -> Self {
        let clock = Arc::new(ManualClock::new(NOW_MS));
        let context = Context::new(Arc::<ManualClock>::clone(&clock));
        let checkpoint_interval_ms = 3_600_000;
        let (partitions, has_archive) = (PARTITIONS, true);
        let config = Config { partitions, checkpoint_interval_ms, has_archive, ..config };
        let (volume, progress) = (Volume::default(), Readiness::new());
        let measure = Box::new(volume.clone());
        let started = Ingester::start_measured(config, &context, folder, measure, progress);
        let ingester = started.await.unwrap();
        let hand_over = HandOver::new(ingester.archiver(), archive.store.clone());
        Self { ingester, context, clock, volume, hand_over }
    }

    /// Writes a sample of a series of each partition.
    async fn write(&self, series: u32, t: TimestampMs, written: &mut SamplesBySeries) {
        self.write_all(series, &[t], written).await;
    }

    /// Writes samples of a series of each partition, at ascending times.
    async fn write_all(&self, series: u32, times: &[TimestampMs], written: &mut SamplesBySeries) {
        for partition in 0..PARTITIONS {
            let routes = self.ingester.routes().current();
            let route = &routes.partitions[partition as usize];
            let labels = metric_of(&routes.regions, route.id, series);
            let mut builder = FrameBuilder::default();
            builder.start(&TenantId::anonymous());
            let new = builder.add_series(labels.encoded());
            for t in times {
                let value = (t / 1_000 + i64::from(series)) as f64;
                builder.push(FrameRef::New(new), *t, value);
                add(written, &labels, *t, value.to_bits());
            }
            let client = self.ingester.client();
            let ack = client.append(routes.destination(route), builder.finish()).await.unwrap();
            let stored = (ack.accepted + ack.duplicates) as usize;
            assert_eq!((stored, &ack.rejected[..]), (times.len(), &[][..]));
        }
    }

    /// Writes every two hours from one hour to another, counted from now.
    async fn write_hours(&self, from: i64, to: i64, written: &mut SamplesBySeries) {
        for hour in (from..=to).step_by(2) {
            self.write(0, NOW_MS + hour * HOUR_MS, written).await;
        }
    }

    /// What the partitions have.
    fn held(&self) -> SamplesBySeries {
        let partitions = self.ingester.partitions();
        let heads = partitions.iter().map(|local| local.group.machine());
        heads.flat_map(|head| read(head, &[], TimeRange::ALL)).collect()
    }

    /// Ships and merges until nothing is left to do. Whenever somebody looks, everything is there.
    async fn settle(&mut self, archive: &mut TestArchive, written: &SamplesBySeries) {
        let settling = async {
            loop {
                let next = self.hand_over.turn(self.ingester.archiver()).await;
                assert_eq!(self.ingester.archiver().hand_over.failure(), None);
                assert_eq!(&joined(&archive.samples, self.held()), written);
                let merge = archive.merge().await;
                assert_eq!(&joined(&archive.samples, self.held()), written);
                if next == Next::Later && merge.is_none() {
                    return;
                }
            }
        };
        tokio::time::timeout(DEADLINE, settling).await.expect("there is an end to it");
    }

    async fn stop(self) {
        self.ingester.drain().await.unwrap();
        let Self { ingester, context, .. } = self;
        drop(ingester);
        context.tasks.drain(DEADLINE).await.unwrap();
    }
}

/// The day that samples of some hours from now belong to.
fn day(hours: i64) -> Day {
    Day::of(NOW_MS + hours * HOUR_MS)
}

fn oldest(samples: &SamplesBySeries) -> Option<Day> {
    samples.values().flat_map(|samples| samples.keys()).min().map(|t| Day::of(*t))
}

#[tokio::test(flavor = "multi_thread")]
async fn days_leave_once_the_archive_has_the_next_one_and_latecomers_follow_them() {
    let (folder, mut archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
    let (mut node, mut written) =
        (Node::start(folder.path(), &archive).await, SamplesBySeries::new());
    node.write_hours(-118, 0, &mut written).await;
    // Midnight belongs to the day that it ends.
    node.write(2, day(-72).end_ms(), &mut written).await;
    node.settle(&mut archive, &written).await;
    let status = &node.ingester.archiver().hand_over;
    assert_eq!(status.archived(), day(-24), "today is not over");
    assert_eq!(oldest(&node.held()), Some(day(-24)), "the newest archived day stays");
    // A series that nobody has sent yet may begin long ago.
    node.write(1, NOW_MS - 75 * HOUR_MS, &mut written).await;
    node.settle(&mut archive, &written).await;
    assert_eq!(oldest(&node.held()), Some(day(-75)), "latecomers wait for the next window");
    node.clock.advance(2 * HOUR_MS);
    node.write_hours(2, 2, &mut written).await;
    node.settle(&mut archive, &written).await;
    assert_eq!(oldest(&node.held()), Some(day(-24)));
    node.stop().await;
    let node = Node::start(folder.path(), &archive).await;
    assert_eq!(joined(&archive.samples, node.held()), written, "after a restart");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_archive_in_the_data_directory_gets_only_complete_days() {
    for (is_own, newest_shipped) in [(true, day(-24)), (false, day(0))] {
        let (folder, mut archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
        if is_own {
            archive.store = archive.store.into_own();
        }
        let (mut node, mut written) =
            (Node::start(folder.path(), &archive).await, SamplesBySeries::new());
        node.write_hours(-50, 0, &mut written).await;
        until("all windows are blocks", async || pending_windows(&node.ingester.partitions()) == 0)
            .await;
        while node.hand_over.turn(node.ingester.archiver()).await == Next::Now {}
        let inbox = Inbox::new(archive.store.clone()).list().await.unwrap();
        assert_eq!(inbox.last().unwrap().shipment.day, newest_shipped);
        node.settle(&mut archive, &written).await;
        assert_eq!(oldest(&node.held()), Some(day(-24)));
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_on_an_older_copy_of_its_folder_begins_anew_and_the_archive_keeps_what_it_has() {
    let (folder, mut archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
    let (mut node, mut written) =
        (Node::start(folder.path(), &archive).await, SamplesBySeries::new());
    node.write_hours(-118, -60, &mut written).await;
    node.settle(&mut archive, &written).await;
    node.stop().await;
    let older = tempfile::tempdir().unwrap();
    copy(folder.path(), older.path());
    let generations = |node: &Node| {
        let routes = node.ingester.routes().current();
        routes.partitions.iter().map(|route| route.generation).collect::<Vec<_>>()
    };
    let mut node = Node::start(folder.path(), &archive).await;
    node.write_hours(-58, -12, &mut written).await;
    node.settle(&mut archive, &written).await;
    assert_eq!(generations(&node), [1; 4], "its folder is the newest");
    node.stop().await;
    let mut node = Node::start(older.path(), &archive).await;
    // What the archive had not got yet is lost, so it is sent again; some more is new to this log only.
    node.write_hours(-48, 0, &mut written).await;
    let next = node.hand_over.turn(node.ingester.archiver()).await;
    assert_eq!((next, generations(&node)), (Next::Now, vec![2; 4]));
    node.settle(&mut archive, &written).await;
    assert_eq!(node.ingester.archiver().hand_over.archived(), day(-24));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn while_the_store_fails_nothing_leaves_and_a_full_disk_is_blamed_on_it() {
    let (folder, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut archive = TestArchive::new(store.path().to_str().unwrap());
    let (mut node, mut written) =
        (Node::start(folder.path(), &archive).await, SamplesBySeries::new());
    node.write_hours(-118, 0, &mut written).await;
    let inbox = store.path().join("inbox");
    std::fs::write(&inbox, "in the way").unwrap();
    for _ in 0..3 {
        assert_eq!(node.hand_over.turn(node.ingester.archiver()).await, Next::Retry);
    }
    assert_eq!(node.held(), written);
    let reason = node.ingester.archiver().hand_over.failure().unwrap();
    node.volume.0.store(true, Ordering::Relaxed);
    let gate = &node.ingester.host().gate;
    gate.measure();
    let refused = gate.check().unwrap_err();
    let expected = format!("until they are in the archive {}: {reason}", archive.store);
    assert!(refused.message.contains(&expected), "{refused}");
    node.volume.0.store(false, Ordering::Relaxed);
    gate.measure();
    std::fs::remove_file(&inbox).unwrap();
    node.settle(&mut archive, &written).await;
    assert_eq!(node.ingester.archiver().hand_over.archived(), day(-24));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_hands_over_by_itself_until_it_stops() {
    let (folder, mut archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
    let (node, mut written) = (Node::start(folder.path(), &archive).await, SamplesBySeries::new());
    node.write_hours(-50, 0, &mut written).await;
    node.ingester.hand_over(archive.store.clone());
    until("yesterday is archived", async || {
        archive.merge().await.is_some_and(|merge| merge.archived >= day(-24))
    })
    .await;
    assert_eq!(joined(&archive.samples, node.held()), written);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn people_see_what_is_being_shipped() {
    let (folder, witness) = (tempfile::tempdir().unwrap(), Arc::new(Witness::default()));
    let conditions: Arc<dyn StoreConditions> = Arc::<Witness>::clone(&witness);
    let mut archive = TestArchive { store: simulated(conditions), samples: SamplesBySeries::new() };
    let (mut node, mut written) =
        (Node::start(folder.path(), &archive).await, SamplesBySeries::new());
    witness.status.set(node.ingester.archiver().hand_over.clone()).unwrap();
    node.write_hours(-50, 0, &mut written).await;
    node.write(1, NOW_MS - 24 * HOUR_MS, &mut written).await;
    node.settle(&mut archive, &written).await;
    let seen = std::mem::take(&mut *witness.seen.lock());
    for partition in (0..PARTITIONS).map(PartitionId) {
        let (day, done, total, since_ms) = (day(-24), 2, 2, NOW_MS);
        let expected = ShipmentProgress { partition, day, done, total, since_ms };
        assert!(seen.contains(&expected), "{expected:?} is not in {seen:?}");
    }
    assert_eq!(node.ingester.shipment(), None);
    node.stop().await;
}

/// Waits for something that happens soon.
async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(tokio::time::timeout(DEADLINE, waiting).await.is_ok(), "not soon: {what}");
}

/// Copies a folder, with those in it.
pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}
