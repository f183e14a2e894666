//! Appending on a paused clock: which frames are refused, which share an entry, what is left unknown.

mod deferral;
mod deltas;
mod pacing;

use std::sync::atomic::{AtomicU64, Ordering};

use chassis::grpc::Dialer;
use chassis::limits::TenantLimits;
use chassis::problems::{ProblemKind, Problems};
use cluster::{
    FrameBuilder, FrameRef, PartitionRoute, RejectReason, RoutingTable, Topology, TopologyWatch,
};
use consensus::simulation::{MemoryLog, SlowSync};
use consensus::{GroupId, NodeIdentity, RaftNode, Storage};
use head::command::encode_receipt;
use model::clock::ManualClock;
use model::closed_days::Receipt;
use model::storage::memory::MemoryState;
use model::tier::SeriesRetention;
use model::{Day, Labels, RegionMap, SeriesRef, TenantId, TimestampMs};

use super::*;
use crate::config::Config;
use crate::control_plane::environment::NodeEnvironment;
use crate::error::Error;
use crate::gate::{Disk, Measure};
use crate::metrics::MessageMetrics;
use crate::partitions::retention::RawRetention;
use crate::partitions::{LocalPartition, LocalPartitions};

const NOW_MS: i64 = 1_700_000_000_000;
const GENERATION: u64 = 3;

const TO: Destination = Destination {
    partition: PartitionId(0),
    generation: GENERATION,
    epoch: 1,
    newest_ms: None,
    covered_ms: None,
    round_ms: None,
    uses_reserve: false,
    is_own: false,
};
/// What the process may use.
const MEMORY_LIMIT: u64 = 17 << 20;

/// A process that uses as much memory as a test says.
#[derive(Debug, Clone, Default)]
struct Usage(Arc<AtomicU64>);

impl Measure for Usage {
    fn disk(&self) -> Option<Disk> {
        None
    }

    fn memory_bytes(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed))
    }
}

/// The appender of a node's only partition.
struct Bench {
    appender: Arc<Appender>,
    proposer: Arc<Proposer>,
    usage: Usage,
    gate: Gate,
    _partitions: LocalPartitions,
    tasks: Tasks,
}

impl Bench {
    async fn start(sync_delay: Duration, timeout: Duration) -> Self {
        Self::start_with(sync_delay, timeout, 0).await
    }

    async fn start_with(sync_delay: Duration, timeout: Duration, series_max: usize) -> Self {
        Self::start_with_config(sync_delay, timeout, series_max, &Config::default()).await
    }

    async fn start_with_config(
        sync_delay: Duration,
        timeout: Duration,
        series_max: usize,
        config: &Config,
    ) -> Self {
        let tasks = Tasks::new();
        let (usage, partitions) = (Usage::default(), LocalPartitions::default());
        let gate = Gate::new(Box::new(usage.clone()), MEMORY_LIMIT);
        let group = start_group(sync_delay, &gate, &tasks).await;
        let parts = AppenderParts {
            partition: TO.partition,
            group: Arc::clone(&group),
            partitions: partitions.view(),
            routes: RoutingTableWatch::new(RoutingTable {
                regions: RegionMap::even(1, 1),
                partitions: vec![PartitionRoute { id: TO.partition, generation: GENERATION }],
            }),
            gate: gate.clone(),
            refused_series: RefusedSeries::default(),
            clock: OwnClock::new(Arc::new(ManualClock::new(NOW_MS))),
            timeout,
            limits: LimitsWatch::new(TenantLimits {
                max_global_series_per_user: series_max,
                ..TenantLimits::default()
            }),
            retention: CurrentRetention::of(&Config::default()),
            archived: ArchiveLookup::of(config),
            out_of_order: OutOfOrderPermits::default(),
            adds_start_zeros: config.adds_start_zeros,
            queue_bytes_max: 1 << 20,
        };
        let appender = Appender::new(parts, &tasks);
        partitions.insert(&LocalPartition {
            id: TO.partition,
            group,
            appender: Arc::clone(&appender),
            busy: Arc::default(),
        });
        let proposer = Proposer::start(&tasks);
        Self { appender, proposer, usage, gate, _partitions: partitions, tasks }
    }

    async fn append(&self, frame: Bytes) -> Result<AppendAck, Failure> {
        self.append_all(vec![(TO, frame)]).await.pop().unwrap()
    }

    async fn append_all(
        &self,
        frames: Vec<(Destination, Bytes)>,
    ) -> Vec<Result<AppendAck, Failure>> {
        let frames = frames.into_iter().map(|(to, frame)| (Arc::clone(&self.appender), to, frame));
        self.proposer.append_all(frames.collect()).await
    }
}

async fn start_group(sync_delay: Duration, gate: &Gate, tasks: &Tasks) -> Arc<Group<Head>> {
    let log = SlowSync::new(Arc::new(MemoryLog::default()), sync_delay);
    let storage = Storage::for_test(Arc::new(log), Arc::new(MemoryState::default()), tasks);
    let topology = TopologyWatch::new(Topology::default());
    let environment = NodeEnvironment::new(
        &Config::default().cluster,
        topology,
        gate.clone(),
        MessageMetrics::default(),
        Problems::default().handle(ProblemKind::WritesLost),
    );
    let dialer = Dialer::new(tasks.clone(), None);
    let raft = RaftNode::new(NodeIdentity::founder(), storage, Arc::new(environment), dialer);
    let restore =
        |state_id, state| Head::restore(TO.partition, state_id, state).map_err(Error::from);
    raft.open(GroupId { partition: TO.partition.0, replica: 2 }, true, restore).await.unwrap()
}

fn frame(series: u32, timestamp_ms: i64, value: f64) -> Bytes {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let name = format!("metric_{series}");
    let index = builder.add_series(Labels::from_pairs([("__name__", &*name)]).encoded());
    builder.push(FrameRef::New(index), timestamp_ms, value);
    builder.finish()
}

const LONG: Duration = Duration::from_secs(10);

#[tokio::test]
async fn acks_tell_what_became_of_each_frame() {
    let bench = Bench::start(Duration::ZERO, LONG).await;
    let ack = bench.append(frame(1, NOW_MS, 1.0)).await.unwrap();
    assert_eq!((ack.accepted, ack.new_refs), (1, vec![SeriesRef(0)]));
    let again = bench.append(frame(1, NOW_MS, 1.0)).await.unwrap();
    assert_eq!((again.accepted, again.duplicates), (0, 1));
    let other = bench.append(frame(1, NOW_MS, 2.0)).await.unwrap();
    assert_eq!(other.rejected, [(RejectReason::DuplicateTimestamp, 1)]);
    let future = bench.append(frame(1, NOW_MS + 601_000, 3.0)).await.unwrap();
    assert_eq!(future.rejected, [(RejectReason::TooFarInFuture, 1)]);
    let text = future.first_rejection.unwrap();
    assert!(text.contains("metric_1"), "{text}");
}

#[tokio::test]
async fn a_leader_whose_clock_is_far_behind_has_current_samples_retried() {
    const HOUR_MS: i64 = 3_600_000;
    let bench = Bench::start(Duration::ZERO, LONG).await;
    let clock = &bench.appender.clock;
    clock.compare(&[Some(-HOUR_MS); 2], clock.read());
    let failure = bench.append(frame(1, NOW_MS + HOUR_MS, 1.0)).await.unwrap_err();
    assert_eq!(failure.kind, FailureKind::Unavailable, "{failure}");
    assert_eq!(bench.append(frame(1, NOW_MS, 1.0)).await.unwrap().accepted, 1);
    clock.compare(&[Some(-60_000); 2], clock.read());
    let ack = bench.append(frame(1, NOW_MS + HOUR_MS, 1.0)).await.unwrap();
    assert_eq!(ack.rejected, [(RejectReason::TooFarInFuture, 1)]);
}

#[tokio::test]
async fn stale_routes_are_refused_before_the_log() {
    let bench = Bench::start(Duration::ZERO, LONG).await;
    let older = Destination { generation: GENERATION - 1, ..TO };
    let mut outcomes = bench.append_all(vec![(older, frame(1, NOW_MS, 1.0))]).await;
    let refused = outcomes.pop().unwrap().unwrap_err();
    assert_eq!((refused.id, refused.is_retryable()), ("err-varve-stale-routes", true));
    assert_eq!(bench.appender.group.logged_bytes(), 0);
}

#[tokio::test]
async fn a_frame_that_no_log_entry_can_carry_is_refused_where_it_arrives() {
    let bench = Bench::start(Duration::ZERO, LONG).await;
    let mut refused = Vec::new();
    for bytes in [COMMAND_BYTES_MAX, COMMAND_BYTES_MAX + 1] {
        let frame = Bytes::from(vec![0; bytes]);
        refused.push(bench.append(frame).await.unwrap_err());
    }
    assert_eq!(refused[0].id, "err-varve-bad-frame", "it is not too large");
    assert_eq!(
        (refused[1].kind, refused[1].id),
        (FailureKind::TooLarge, "err-varve-message-too-large")
    );
    let text = "is 14680065 bytes, but a log entry is limited to 14680064";
    assert!(refused[1].message.contains(text), "{:?}", refused[1]);
}

#[tokio::test]
async fn a_write_that_takes_too_long_is_unknown() {
    let bench = Bench::start(Duration::from_millis(100), Duration::from_millis(1)).await;
    let late = bench.append(frame(1, NOW_MS, 1.0)).await.unwrap_err();
    assert_eq!((late.id, late.is_retryable()), ("err-varve-outcome-unknown", true));
}

#[tokio::test]
async fn frames_that_queue_during_a_sync_share_an_entry() {
    let bench = Bench::start(Duration::from_millis(20), LONG).await;
    let before = bench.appender.group.applied_index().unwrap();
    let appends = (0..100).map(|series| bench.append(frame(series, NOW_MS, 1.0)));
    for ack in futures::future::join_all(appends).await {
        assert_eq!(ack.unwrap().accepted, 1);
    }
    let entries = bench.appender.group.applied_index().unwrap() - before;
    assert!((1..=4).contains(&entries), "{entries} entries for 100 frames that came at once");
}

#[tokio::test]
async fn each_frame_of_a_batch_has_its_own_outcome() {
    let bench = Bench::start(Duration::ZERO, LONG).await;
    let older = Destination { generation: GENERATION - 1, ..TO };
    let frames = [(TO, 1), (older, 2), (TO, 3)].map(|(to, n)| (to, frame(n, NOW_MS, 1.0)));
    let outcomes = bench.append_all(frames.into()).await.into_iter();
    let outcomes: Vec<_> =
        outcomes.map(|outcome| outcome.map(|ack| ack.new_refs).map_err(|it| it.id)).collect();
    let stale = Err("err-varve-stale-routes");
    assert_eq!(outcomes, [Ok(vec![SeriesRef(0)]), stale, Ok(vec![SeriesRef(1)])]);
}

#[tokio::test]
async fn a_stop_fails_waiting_and_later_frames_without_a_timeout() {
    let stops: [fn(&Bench); 2] = [|bench| bench.appender.stop(), |bench| bench.tasks.stop()];
    for stop in stops {
        let bench = Bench::start(Duration::ZERO, LONG).await;
        let waiting = bench.append(frame(1, NOW_MS, 1.0));
        let (waiting, ()) = futures::future::join(waiting, async { stop(&bench) }).await;
        let later = bench.append(frame(2, NOW_MS, 1.0)).await;
        assert!(waiting.unwrap_err().message.contains("is stopping"));
        assert!(later.unwrap_err().is_retryable());
    }
}

/// A sample of the series `name`, which is known if it has a ref.
type Sample = (&'static str, Option<SeriesRef>, TimestampMs, f64);

fn frame_of(samples: &[Sample]) -> Bytes {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for (name, known, timestamp_ms, value) in samples {
        let series = known.map_or_else(
            || {
                FrameRef::New(
                    builder.add_series(Labels::from_pairs([("__name__", name)]).encoded()),
                )
            },
            FrameRef::Known,
        );
        builder.push(series, *timestamp_ms, *value);
    }
    builder.finish()
}

#[tokio::test]
async fn what_one_sample_trips_hits_that_sample_and_no_neighbour() {
    let hours = |count: i64| NOW_MS - count * 3_600_000;
    let (short, roomy) = (MEMORY_LIMIT - 1, 0);
    for (gate, (series_max, used_bytes), sample, reason) in [
        ("another value", (0, roomy), ("a", None, NOW_MS, 9.0), RejectReason::DuplicateTimestamp),
        (
            "the window of late samples",
            (0, roomy),
            ("a", None, hours(3), 1.0),
            RejectReason::TooOld,
        ),
        ("retention", (0, roomy), ("new", None, hours(16 * 24), 1.0), RejectReason::TooOld),
        ("the future", (0, roomy), ("new", None, hours(-1), 1.0), RejectReason::TooFarInFuture),
        ("a tenant's series", (2, roomy), ("new", None, NOW_MS, 1.0), RejectReason::SeriesLimit),
        ("memory", (0, short), ("new", None, NOW_MS, 1.0), RejectReason::SeriesLimit),
        (
            "a lost ref",
            (0, roomy),
            ("?", Some(SeriesRef(7)), NOW_MS, 1.0),
            RejectReason::UnknownRef,
        ),
    ] {
        let bench = Bench::start_with(Duration::ZERO, LONG, series_max).await;
        let known = [("a", None, NOW_MS, 1.0), ("b", None, NOW_MS, 1.0)];
        assert_eq!(bench.append(frame_of(&known)).await.unwrap().accepted, 2);
        bench.usage.0.store(used_bytes, Ordering::Relaxed);
        bench.gate.measure();
        // A gateway that has just started names series as if they were new.
        let neighbours = [("a", Some(SeriesRef(0)), NOW_MS + 1, 1.0), ("b", None, NOW_MS + 1, 1.0)];
        let ack = bench.append(frame_of(&[neighbours[0], sample, neighbours[1]])).await.unwrap();
        assert_eq!((ack.accepted, &*ack.rejected), (2, &[(reason, 1)][..]), "{gate}");
        assert_eq!(ack.new_refs.last(), Some(&SeriesRef(1)), "{gate}");
        assert!(ack.first_rejection.is_some(), "{gate}");
    }
}

#[tokio::test]
async fn what_is_loaded_in_its_order_is_taken_however_old_it_is() {
    let bench = Bench::start(Duration::ZERO, LONG).await;
    for series in 0..3 {
        for day in 0..14 {
            let timestamp_ms = NOW_MS - (400 - day) * 24 * 3_600_000;
            let ack = bench.append(frame(series, timestamp_ms, 1.0)).await.unwrap();
            assert_eq!(ack.accepted, 1, "day {day} of series {series}");
        }
    }
}

#[tokio::test]
async fn after_an_import_late_samples_need_the_archive_and_current_ones_do_not() {
    let config = Config { awaits_stored_retention: true, ..Config::default() };
    let bench = Bench::start_with_config(Duration::ZERO, LONG, 0, &config).await;
    let receipt =
        Receipt { merge: 1, generation: 1, reach_ms: NOW_MS + 60_000, ..Receipt::default() };
    bench.appender.group.execute(encode_receipt(&receipt).into()).await.unwrap();
    assert_eq!(bench.append(frame(1, NOW_MS, 1.0)).await.unwrap().accepted, 1);
    tokio::time::pause();
    let failure = bench.append(frame(1, NOW_MS - 300_000, 1.0)).await.unwrap_err();
    assert_eq!((failure.id, failure.is_retryable()), ("err-varve-archive-away", true));
}

#[tokio::test]
async fn samples_of_a_day_that_left_while_the_clock_was_ahead_need_the_archive() {
    const HOUR_MS: i64 = 3_600_000;
    let config = Config { awaits_stored_retention: true, ..Config::default() };
    let bench = Bench::start_with_config(Duration::ZERO, LONG, 0, &config).await;
    // A sample whose raw neighbors may have expired is not accepted unchecked.
    let raw_by_series = vec![SeriesRetention { tenant: None, matchers: vec![], age_ms: HOUR_MS }];
    let age_ms = 15 * 24 * HOUR_MS;
    let retention =
        RawRetention { age_ms, raw_by_series, is_final: true, ..RawRetention::default() };
    bench.appender.retention.set(retention);
    let (ahead, mut command) = (frame(1, NOW_MS + 72 * HOUR_MS, 1.0), vec![]);
    encode_frames(std::iter::once(&ahead[..]), &mut command);
    bench.appender.group.execute(command.into()).await.unwrap();
    let receipt =
        Receipt { merge: 1, generation: 1, leaves: Day::of(NOW_MS), ..Receipt::default() };
    bench.appender.group.execute(encode_receipt(&receipt).into()).await.unwrap();
    tokio::time::pause();
    let failure = bench.append(frame(2, NOW_MS - 2 * HOUR_MS, 1.0)).await.unwrap_err();
    assert_eq!((failure.id, failure.is_retryable()), ("err-varve-archive-away", true));
}
