//! Schedules block compaction ([`Head::compact_blocks`]) for all replicas of this node, in bounded steps.
//!
//! Each replica with work has a task. These take turns, as many at a time as cores and memory allow. Each begins with its
//! newest window, so recent data is converted first after an upgrade.
//!
//! A step takes locks that writes need, in the head and in the state store. On a thread with a low priority it could hold them
//! while it waits for a core. So it runs at normal priority, and yields by pausing between steps.
//!
//! Invariant: [`level::BLOCKS`] is on this node's disk before its first block, so an older version rejects the data directory
//! instead of returning gaps.

mod progress;

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use chassis::{Backoff, Context, Tasks, blocking};
use head::{CompactionStep, Head};
use model::PartitionId;
use model::storage::StorageError;
use tokio::sync::{Mutex, OwnedMutexGuard, Semaphore};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::gate::Gate;
use crate::level;
use crate::metrics::CompactionMetrics;
use crate::partitions::{LocalPartition, LocalPartitions, pending_windows};
use crate::status::NodeStatus;
use progress::ProgressLog;

/// Between two checks while there is nothing to compact.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delays after failures. An attempt to raise the level calls all nodes.
const BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(60));
/// The minimum time between two extra checkpoints of a replica.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// A pause is as long as its step, or this many times shorter if the replica has further windows to compact.
const BACKLOG_SPEEDUP: u32 = 8;
/// In a simulation a step takes no time, and other tasks need a turn.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// A step that takes longer than this was mostly waiting for the disk.
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// The part of the memory limit that allows one turn. A step takes a few percent of it.
const TURN_MEMORY_BYTES: u64 = 3 << 30;

/// Takes one step of a replica. Tests wrap [`Head::compact_blocks`] to hold a step.
type StepFunction =
    Arc<dyn Fn(&Head) -> Result<Option<CompactionStep>, StorageError> + Send + Sync>;

/// The schedule of one node.
pub(crate) struct BlockCompaction {
    shared: Shared,
    status: NodeStatus,
    /// The task of a replica holds its lock.
    replicas: BTreeMap<PartitionId, Arc<Mutex<ReplicaSchedule>>>,
    level_retry: Retry,
}

/// The state that the tasks of all replicas share.
#[derive(Clone)]
struct Shared {
    partitions: LocalPartitions,
    gate: Gate,
    metrics: CompactionMetrics,
    progress: Arc<parking_lot::Mutex<ProgressLog>>,
    /// A turn includes the pause after its step, so these also limit the use of cores.
    turns: Arc<Semaphore>,
    /// Locked during an extra checkpoint, because several would need too much memory.
    checkpoint: Arc<Mutex<()>>,
    take_step: StepFunction,
}

/// Compacts one replica.
struct ReplicaTask {
    id: PartitionId,
    shared: Shared,
    schedule: OwnedMutexGuard<ReplicaSchedule>,
    /// Locked during a step, which continues when its future is dropped.
    step: Arc<Mutex<()>>,
}

#[derive(Debug, Default)]
struct ReplicaSchedule {
    retry: Retry,
    /// The last applied entry, and when it was first seen.
    applied: Option<(u64, Instant)>,
    /// When the last extra checkpoint began.
    checkpointed: Option<Instant>,
}

/// The time of the next attempt and the delays after it, unless the last attempt succeeded.
#[derive(Debug, Default)]
struct Retry(Option<(Instant, Backoff)>);

/// The number of replicas that are compacted at a time: one for every two cores, if there is enough memory.
fn turns_max(cores: usize, memory_limit_bytes: u64) -> usize {
    let fitting = usize::try_from(memory_limit_bytes / TURN_MEMORY_BYTES).unwrap_or(usize::MAX);
    (cores / 2).min(fitting).max(1)
}

impl BlockCompaction {
    pub(crate) fn new(partitions: LocalPartitions, status: NodeStatus, gate: Gate) -> Self {
        let shared = Shared {
            partitions,
            gate,
            metrics: CompactionMetrics::default(),
            progress: Arc::default(),
            turns: Arc::new(Semaphore::new(1)),
            checkpoint: Arc::default(),
            take_step: Arc::new(Head::compact_blocks),
        };
        Self { shared, status, replicas: BTreeMap::new(), level_retry: Retry::default() }
    }

    /// Registers the metrics, and starts the schedule if `is_enabled`.
    pub(crate) fn start(mut self, is_enabled: bool, context: &Context) {
        self.shared.metrics = CompactionMetrics::register(&mut context.metrics.lock());
        if !is_enabled {
            return;
        }
        // A simulation must not depend on the machine.
        if !blocking::is_in_turn() {
            let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
            let limit_bytes = context.memory.limit_bytes().unwrap_or(u64::MAX);
            self.shared.turns = Arc::new(Semaphore::new(turns_max(cores, limit_bytes)));
        }
        context.tasks.spawn_until_stopping("block compaction", self.run(context.tasks.clone()));
    }

    async fn run(mut self, tasks: Tasks) {
        loop {
            tasks.ticker().next(POLL_INTERVAL).await;
            if self.has_work().await {
                self.start_replicas(&tasks);
            }
        }
    }

    /// Returns whether any window is pending, and may be compacted.
    pub(crate) async fn has_work(&mut self) -> bool {
        let pending = pending_windows(&self.shared.partitions.all());
        self.shared.progress.lock().report(pending);
        pending > 0 && self.ensure_level().await
    }

    /// Starts a task for each replica that has pending windows and no task.
    fn start_replicas(&mut self, tasks: &Tasks) {
        let all = self.shared.partitions.all();
        self.replicas.retain(|id, _| all.iter().any(|local| local.id == *id));
        for local in all.iter().filter(|local| pending_windows(std::slice::from_ref(local)) > 0) {
            let schedule = Arc::clone(self.replicas.entry(local.id).or_default());
            let Ok(schedule) = schedule.try_lock_owned() else { continue };
            let shared = self.shared.clone();
            let task = ReplicaTask { id: local.id, shared, schedule, step: Arc::default() };
            tasks.spawn("replica compaction", task.run(tasks.stopping()));
        }
    }

    /// Returns whether this node may store blocks, and tries to raise the feature level if not.
    async fn ensure_level(&mut self) -> bool {
        let is_stored = || self.status.meta.group.machine().stored_level() >= level::BLOCKS;
        if !is_stored()
            && self.level_retry.is_over(Instant::now())
            && let Err(reason) = self.status.begin_level(level::BLOCKS).await
            && self.level_retry.fail(Instant::now())
        {
            info!(%reason, "block compaction is waiting for its feature level");
        }
        is_stored()
    }
}

impl ReplicaTask {
    /// Ends with the first turn that makes no progress.
    async fn run(mut self, stopping: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = stopping => {}
            () = async { while self.turn().await {} } => {}
        }
        // The state store stays open until the last step ends.
        drop(self.step.lock().await);
    }

    /// Waits for a turn. Then takes the next step, or the checkpoint that it waits for. Returns whether it did.
    async fn turn(&mut self) -> bool {
        let Ok(_turn) = Arc::clone(&self.shared.turns).acquire_owned().await else { return false };
        let Shared { partitions, gate, checkpoint, .. } = &self.shared;
        let Some(LocalPartition { group, .. }) = partitions.get(self.id) else { return false };
        let head = Arc::clone(group.machine());
        let backlog = head.compaction_backlog();
        // A replica that is closed after this check is not deleted while `head` is held.
        let is_open =
            partitions.get(self.id).is_some_and(|local| Arc::ptr_eq(&local.group, &group));
        // Blocks need space before that of their chunks is free.
        if !is_open || gate.is_disk_full() || !self.schedule.retry.is_over(Instant::now()) {
            return false;
        }
        if backlog.due > 0 {
            let speedup = if backlog.due > 1 { BACKLOG_SPEEDUP } else { 1 };
            return self.compact(head, speedup).await;
        }
        let Ok(_checkpoint) = checkpoint.try_lock() else { return false };
        // When memory is short, regular checkpoints are frequent. They also report failures.
        backlog.awaiting_checkpoint > 0
            && !gate.lacks_memory_for(0)
            && self.schedule.begin_checkpoint(head.applied(), Instant::now())
            && group.checkpoint().await.is_ok()
    }

    /// Takes one step, and pauses. Returns whether there was one.
    async fn compact(&mut self, head: Arc<Head>, speedup: u32) -> bool {
        let began = Instant::now();
        let running = Arc::clone(&self.step).lock_owned().await;
        let take_step = Arc::clone(&self.shared.take_step);
        let step = blocking::run(move || {
            let step = take_step(&head);
            drop((head, running));
            step
        });
        let step = step.await.unwrap_or(Err(StorageError::Closed));
        let duration = began.elapsed();
        match step {
            Ok(Some(step)) => {
                self.schedule.retry = Retry::default();
                self.shared.metrics.completed(&step, duration);
                self.shared.progress.lock().add(&step);
                tokio::time::sleep((duration / speedup).clamp(PAUSE_MIN, PAUSE_MAX)).await;
                true
            }
            Ok(None) => false,
            Err(error) => {
                self.shared.metrics.failed();
                if self.schedule.retry.fail(Instant::now()) {
                    warn!(partition = self.id.0, %error, "block compaction failed; will retry");
                }
                false
            }
        }
    }
}

impl ReplicaSchedule {
    /// Returns whether to take an extra checkpoint now. That happens only when writes pause, as at the end of a backfill:
    /// while they continue, the size of the log triggers checkpoints.
    fn begin_checkpoint(&mut self, applied: u64, now: Instant) -> bool {
        self.applied.take_if(|(entry, _)| *entry != applied);
        let (_, since) = *self.applied.get_or_insert((applied, now));
        let is_due = now - since >= POLL_INTERVAL / 2
            && self.checkpointed.is_none_or(|last| now - last >= CHECKPOINT_INTERVAL_MIN);
        if is_due {
            self.checkpointed = Some(now);
        }
        is_due
    }
}

impl Retry {
    fn is_over(&self, now: Instant) -> bool {
        self.0.as_ref().is_none_or(|(due, _)| now >= *due)
    }

    /// Records a failure. Returns whether it is the first in a row.
    fn fail(&mut self, now: Instant) -> bool {
        let is_first = self.0.is_none();
        let (due, backoff) = self.0.get_or_insert((now, BACKOFF));
        *due = now + backoff.next_delay();
        is_first
    }
}

#[cfg(test)]
mod tests;
