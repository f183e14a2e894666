//! Eight weeks in half a minute: memory and disk of a node follow what it keeps, not what ever was.
//!
//! Everything is real, the Raft log, the checkpoints, the state store and retention; only the clock
//! is driven. Every day a tenth of the fleet is replaced, as deployments do.

#![expect(clippy::print_stdout, reason = "the figures of each day belong into the test's output")]
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chassis::{Context, Readiness};
use cluster::client::SeriesRequest;
use cluster::{FrameBuilder, FrameRef};
use futures::future::join_all;
use ingester::{Config, Ingester};
use model::clock::ManualClock;
use model::shard::slot_of;
use model::{Labels, PartitionId, SeriesRef, SlotMap, TenantId, TimeRange, TimestampMs};
use tokio::sync::Mutex;
use tokio::time::Instant;

const START_MS: TimestampMs = 1_699_920_000_000;
const HOUR_MS: i64 = 3_600_000;
const SCRAPE_MS: i64 = 300_000;
const DAYS: i64 = 56;
const KEPT_DAYS: u32 = 7;
const FLEET: u32 = 1_000;
/// Every how many days an instance is replaced.
const LIFE_DAYS: i64 = 10;
const PARTITIONS: u32 = 4;
/// The fleet and a tenth of it for each kept day, of which the first and the last are cut.
const ALIVE_MAX: usize = (FLEET * (10 + KEPT_DAYS + 2) / 10) as usize;
/// What the fleet stores in about 38 hours.
const KEPT_BYTES: u64 = 2 << 20;
/// About what the fleet adds to the log in a week.
const WEEK_LOG_BYTES: u64 = 32 << 20;
/// How long a write is retried before the test fails with its error.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// Memory is that of the whole process, so one test runs after the other.
static TURN: Mutex<()> = Mutex::const_new(());

/// What one partition's sender knows.
struct Sender {
    partition: PartitionId,
    /// Of each instance the generation that runs, and the ref of its series.
    known: Vec<(i64, Option<SeriesRef>)>,
}

/// Bytes that the node holds at some moment.
#[derive(Debug, Clone, Copy)]
struct Held {
    memory: u64,
    /// The Raft log, which checkpoints cut.
    log: u64,
    /// Checkpoints and sealed chunks, which retention cuts.
    state: u64,
}

impl Sender {
    fn new(partition: u32) -> Self {
        let instances = FLEET / PARTITIONS;
        Self { partition: PartitionId(partition), known: vec![(-1, None); instances as usize] }
    }

    /// Sends an hour of scrapes that begins at `from_ms`.
    async fn send(&mut self, node: &Arc<Ingester>, from_ms: TimestampMs) {
        let day = (from_ms - START_MS) / (24 * HOUR_MS);
        let client = node.client();
        let routes = client.routes().current();
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        let mut refs = Vec::with_capacity(self.known.len());
        let mut new: Vec<usize> = Vec::new();
        for (place, (instance, (generation, series))) in (0_i64..).zip(&mut self.known).enumerate()
        {
            let now = (day + instance).div_euclid(LIFE_DAYS);
            if *generation != now {
                (*generation, *series) = (now, None);
            }
            refs.push(series.map_or_else(
                || {
                    let labels = labels_of(&routes.slots, self.partition, instance, now);
                    new.push(place);
                    FrameRef::New(builder.add_series(labels.encoded()))
                },
                FrameRef::Known,
            ));
        }
        for scrape in 0..HOUR_MS / SCRAPE_MS {
            let t = from_ms + scrape * SCRAPE_MS;
            for (instance, series) in (0_i64..).zip(&refs) {
                builder.push(*series, t, ((t - START_MS) / 1_000 * (instance % 7)) as f64);
            }
        }
        let frame = builder.finish();
        let to = routes.destination(&routes.partitions[self.partition.0 as usize]);
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let ack = loop {
            match client.append(to, frame.clone()).await {
                Ok(ack) => break ack,
                Err(failure) => {
                    assert!(failure.is_retryable() && Instant::now() < deadline, "{failure}");
                }
            }
            tokio::task::yield_now().await;
        };
        assert_eq!(u64::from(ack.accepted), refs.len() as u64 * (HOUR_MS / SCRAPE_MS) as u64);
        for (place, series) in new.into_iter().zip(ack.new_refs) {
            self.known[place].1 = Some(series);
        }
    }
}

impl Held {
    fn now(folder: &Path) -> Self {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
        let kib: u64 = line.split_whitespace().nth(1).unwrap().parse().unwrap();
        let [log, state] = ["raft", "state"].map(|name| disk_bytes(&folder.join(name)));
        Self { memory: kib << 10, log, state }
    }

    /// The most memory of these moments, and the least disk. Files go some at a time, so their peaks depend on how busy the machine
    /// is; what is never cut is still there afterwards.
    fn throughout(moments: &[Self]) -> Self {
        let join = |a: Self, b: Self| Self {
            memory: a.memory.max(b.memory),
            log: a.log.min(b.log),
            state: a.state.min(b.state),
        };
        moments.iter().copied().reduce(join).unwrap()
    }
}

/// The labels of an instance, with a name by which they belong to `partition`: the node would copy others to their own
/// partition, and keep them twice as long as they are written to.
fn labels_of(slots: &SlotMap, partition: PartitionId, instance: i64, generation: i64) -> Labels {
    let named = |attempt: u32| {
        let host = format!("host-{}-{instance}-{generation}-{attempt}", partition.0);
        Labels::from_pairs([("__name__", "requests_total"), ("instance", &*host)])
    };
    let is_own =
        |labels: &Labels| slots.owner(slot_of(&TenantId::anonymous(), labels)) == partition;
    (0..).map(named).find(is_own).unwrap()
}

fn disk_bytes(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    // A file may be gone by the time it is looked at.
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => disk_bytes(&entry.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    });
    bytes.sum()
}

async fn start(
    folder: &Path,
    clock: &Arc<ManualClock>,
    retention_size: u64,
) -> (Context, Arc<Ingester>) {
    let context = Context::new(Arc::<ManualClock>::clone(clock));
    let config = Config {
        partitions: PARTITIONS,
        checkpoint_log_bytes: 1 << 20,
        retention_time: Duration::from_hours(24) * KEPT_DAYS,
        retention_size,
        ..Config::default()
    };
    let node = Ingester::start(config, &context, folder, Readiness::new()).await.unwrap();
    (context, node)
}

async fn living_series(node: &Arc<Ingester>) -> usize {
    let request = SeriesRequest {
        tenant: TenantId::anonymous(),
        matcher_sets: Vec::new(),
        range: TimeRange::ALL,
        limit: 0,
    };
    node.client().series(request).await.unwrap().len()
}

/// Has the whole fleet send its scrapes of an hour, which is over then.
async fn pass_hour(hour: i64, clock: &ManualClock, node: &Arc<Ingester>, senders: &mut [Sender]) {
    let from_ms = START_MS + hour * HOUR_MS;
    clock.set(from_ms + HOUR_MS);
    join_all(senders.iter_mut().map(|sender| sender.send(node, from_ms))).await;
}

/// Waits for retention, which looks once a second, a time in which weeks pass here: of all instances
/// only those that run and those of what is kept are left.
async fn retention_caught_up(node: &Arc<Ingester>, alive_max: usize) {
    let caught_up = async {
        while living_series(node).await > alive_max {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), caught_up).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eight_weeks_of_churn_leave_memory_and_disk_flat() {
    let _turn = TURN.lock().await;
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::new(START_MS));
    let (context, node) = start(folder.path(), &clock, 0).await;
    let mut senders: Vec<Sender> = (0..PARTITIONS).map(Sender::new).collect();
    let mut hours: Vec<Held> = Vec::new();
    for hour in 0..DAYS * 24 {
        pass_hour(hour, &clock, &node, &mut senders).await;
        let held = Held::now(folder.path());
        if hour % (7 * 24) == 0 {
            println!("day {}: {held:?}, {} series", hour / 24, living_series(&node).await);
        }
        hours.push(held);
        if hour % (4 * 24) == 0 {
            retention_caught_up(&node, ALIVE_MAX).await;
        }
    }
    let fortnights: Vec<Held> = hours.chunks(14 * 24).map(Held::throughout).collect();
    let (early, late) = (fortnights[1], fortnights[3]);
    println!("weeks 3 and 4: {early:?}; weeks 7 and 8: {late:?}");
    // Growth would show as × 2 or more.
    assert!(late.memory * 100 < early.memory * 115, "memory grows: {fortnights:?}");
    assert!(late.state * 100 < early.state * 140, "the state grows: {fortnights:?}");
    assert!(late.log.min(fortnights[2].log) < WEEK_LOG_BYTES, "the log grows: {fortnights:?}");
    retention_caught_up(&node, ALIVE_MAX).await;
    let alive = living_series(&node).await;
    node.drain().await.unwrap();
    drop(node);
    context.tasks.drain(Duration::from_secs(30)).await.unwrap();
    drop(context);
    let (_context, node) = start(folder.path(), &clock, 0).await;
    assert!(living_series(&node).await <= alive);
    node.drain().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_does_not_fit_the_size_goes_early_and_the_rest_stays() {
    let _turn = TURN.lock().await;
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::new(START_MS));
    let (_context, node) = start(folder.path(), &clock, KEPT_BYTES).await;
    let mut senders: Vec<Sender> = (0..PARTITIONS).map(Sender::new).collect();
    for hour in 0..4 * 24 {
        pass_hour(hour, &clock, &node, &mut senders).await;
    }
    // Of those that were replaced after one, two and three days, only the last ones are younger.
    let alive = (FLEET + FLEET / 10) as usize;
    retention_caught_up(&node, alive).await;
    assert_eq!(living_series(&node).await, alive);
    node.drain().await.unwrap();
}
