//! One writer for the raft logs of a node: whatever piled up becomes one batch and one fdatasync.
//!
//! ```text
//!  group ─┐              ┌──────────┐  batch, sync  ┌──────────┐
//!  group ─┼─► queue ────►│   log    ├──────────────►│ LogStore │
//!  group ─┘  (bytes      └────┬─────┘               └──────────┘
//!             bounded)        └─► callbacks, in order within a batch
//! ```
//!
//! A batch is whatever queued while the last one was written and synced, and what was proposed or received by then
//! and is still on its way through Raft ([`ProposalCount`]): a request has an entry for each partition, and
//! syncing the first of them at once would make the others wait for a second sync. Nobody waits for
//! proposals that may come. Few syncs save CPU as well: on a virtual disk each takes some 80 µs, for the
//! call to the hypervisor and, because the file grows, for writing its inode.
//!
//! One thread both writes and syncs. A second thread that wrote during the sync would produce more batches and add a
//! thread switch to each, without acknowledging any write sooner.
//!
//! Invariant: a callback hears `Ok` only after a sync that began after its write had returned, and a batch is
//! written only after the one before it was synced: a power cut tears the last one at most. After a failed write
//! or sync nothing is ever acknowledged again: what a kernel did with pages that it could not write is
//! unknowable, so the process has to end and recover from what the disk holds.

mod disk_latency;
mod runtime;
pub(crate) mod simulated;
mod writer_thread;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chassis::Tasks;
use model::storage::StorageError;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore};
use tracing::error;

use crate::batching::GATHER_MAX;
use crate::metrics::LogMetrics;
use crate::network::shared_stream::inbox::Arrivals;
use crate::simulation::Stalls;
use crate::storage::log::order::LogEnds;
use crate::storage::log::{LogOp, LogRead, LogStore};

pub use disk_latency::DiskLatency;
use writer_thread::WriterThread;

/// What may wait to be written; beyond it `submit` waits, and with it the groups.
const QUEUE_BYTES: u32 = 32 << 20;
/// What one batch takes from the queue.
const BATCH_BYTES: usize = 4 << 20;

/// Told once the changes are durable, or that they never will be.
pub(crate) type OnDurable = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// Called when the node's disk cannot be written any more. The default aborts the process.
pub(crate) type OnFatal = Box<dyn Fn(&StorageError) + Send + Sync>;

/// Counts the entries that were proposed on this node or sent to it, so that the writer knows what is on its way.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProposalCount(Arc<AtomicU64>);

/// A handle to the writer; the writer ends when it is closed or the last handle is dropped.
#[derive(Debug, Clone)]
pub(crate) struct LogWriter {
    handle: Arc<Handle>,
}

#[derive(Debug)]
struct Handle {
    shared: Arc<Shared>,
    /// `None` in simulations, where the writer is a task.
    thread: Option<WriterThread>,
}

struct Shared {
    store: Arc<dyn LogStore>,
    metrics: LogMetrics,
    on_fatal: OnFatal,
    gather_max: Duration,
    proposed: ProposalCount,
    disk_latency: DiskLatency,
    /// Locked by the writer only.
    ends: Mutex<LogEnds>,
    /// Bytes that the queue has room for.
    room: Semaphore,
    writes: Mutex<Queue>,
    write_wakes: Condvar,
    /// Wakes a writer that is a task, and not a thread.
    task_wakes: Option<Arc<Notify>>,
    /// `None` except in simulations.
    stalls: Option<Stalls>,
    /// Runs the hand-overs to and from a writer that is a thread.
    tasks: Option<Tasks>,
}

struct Submission {
    ops: Vec<LogOp>,
    bytes: u32,
    done: Option<OnDurable>,
}

/// A batch that the store has taken, and that is not durable yet.
struct WrittenBatch {
    outcome: Result<(), StorageError>,
    /// Somebody may only want to know that what came before is synced.
    is_empty: bool,
    done: Vec<OnDurable>,
}

#[derive(Default)]
struct Queue {
    items: Vec<Submission>,
    /// Entries that have come, of those that were proposed; never more than these.
    arrived: u64,
    /// A batch waits until so many have arrived.
    gathers: Option<u64>,
    /// A task is about to wake the writer.
    is_wake_scheduled: bool,
    /// Where the groups run that append entries.
    runtime: Option<tokio::runtime::Handle>,
    end: Option<End>,
}

#[derive(Clone)]
enum End {
    Closed,
    Failed(StorageError),
}

impl LogWriter {
    /// Starts the writer's thread over `store`.
    ///
    /// # Errors
    /// When the system has no thread to give.
    pub(crate) fn start(
        store: Arc<dyn LogStore>,
        tasks: &Tasks,
        metrics: LogMetrics,
        on_fatal: OnFatal,
    ) -> std::io::Result<Self> {
        Self::start_with(store, tasks, metrics, on_fatal, GATHER_MAX)
    }

    fn start_with(
        store: Arc<dyn LogStore>,
        tasks: &Tasks,
        metrics: LogMetrics,
        on_fatal: OnFatal,
        gather_max: Duration,
    ) -> std::io::Result<Self> {
        let mut shared = Shared::new(store, metrics, on_fatal, gather_max);
        shared.tasks = Some(tasks.clone());
        let shared = Arc::new(shared);
        let writer = Arc::clone(&shared);
        let thread = Some(WriterThread::spawn(tasks, move || writer.run())?);
        Ok(Self { handle: Arc::new(Handle { shared, thread }) })
    }

    /// What production does when the disk cannot be written.
    pub(crate) fn abort_process() -> OnFatal {
        Box::new(|failure| {
            error!(%failure, "failed to write to disk; aborting without acknowledging the write");
            std::process::abort();
        })
    }

    /// Queues changes; they are written together, after everything queued before them. `done` hears
    /// when they are durable.
    ///
    /// Waits while the queue is full.
    ///
    /// # Errors
    /// When the writer has failed or has been closed; `done` is not called then.
    pub(crate) async fn submit(
        &self,
        ops: Vec<LogOp>,
        done: Option<OnDurable>,
    ) -> Result<(), StorageError> {
        let shared = &self.handle.shared;
        if let Some(stalls) = &shared.stalls {
            // Boxed, to keep it out of the futures of real nodes.
            Box::pin(stalls.before_submit(&ops)).await;
        }
        let bytes = ops.iter().map(LogOp::bytes).sum::<usize>();
        let bytes = u32::try_from(bytes).unwrap_or(QUEUE_BYTES).min(QUEUE_BYTES);
        let room = shared.room.acquire_many(bytes).await;
        let room = room.map_err(|_| shared.ended())?;
        let mut writes = shared.writes.lock();
        if writes.end.is_some() {
            drop(writes);
            return Err(shared.ended());
        }
        // Given back by the writing thread once the changes have left the queue.
        room.forget();
        let entries = ops.iter().map(LogOp::entries).sum::<u64>();
        writes.arrived = (writes.arrived + entries).min(shared.proposed.count());
        writes.items.push(Submission { ops, bytes, done });
        match (writes.gathers, &shared.tasks) {
            (Some(expected), _) if writes.arrived < expected => {}
            (None, Some(_)) if entries > 0 && writes.is_wake_scheduled => {}
            (None, Some(tasks)) if entries > 0 => {
                writes.is_wake_scheduled = true;
                writes.runtime = Some(tokio::runtime::Handle::current());
                drop(writes);
                shared.wake_soon(tasks);
            }
            _ => shared.wake(),
        }
        Ok(())
    }

    /// As [`LogWriter::submit`], and waits until the changes are durable.
    ///
    /// # Errors
    /// When they are not.
    pub(crate) async fn submit_durable(&self, ops: Vec<LogOp>) -> Result<(), StorageError> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let done: OnDurable = Box::new(move |outcome| {
            // A caller that went away has no use for the outcome.
            sender.send(outcome).ok();
        });
        self.submit(ops, Some(done)).await?;
        receiver.await.unwrap_or_else(|_| Err(self.handle.shared.ended()))
    }

    /// Takes nothing new; the writer ends once what was queued is written.
    pub(crate) fn close(&self) {
        self.handle.shared.end(&End::Closed);
    }

    /// Where whoever proposes an entry on this node says so.
    pub(crate) fn proposed(&self) -> ProposalCount {
        self.handle.shared.proposed.clone()
    }

    /// Where entries from other nodes are announced.
    pub(crate) fn arrivals(&self) -> Arrivals {
        let message_entries = self.handle.shared.metrics.message_entries.clone();
        Arrivals { proposed: self.proposed(), message_entries }
    }

    pub(crate) fn metrics(&self) -> &LogMetrics {
        &self.handle.shared.metrics
    }

    /// How long its syncs take.
    pub(crate) fn disk_latency(&self) -> &DiskLatency {
        &self.handle.shared.disk_latency
    }

    /// Gives up as after a failure if a sync has been under way for `timeout`, and had been when this was called last.
    pub(crate) fn give_up_after(&self, timeout: Duration) {
        if let Some(waited) = self.disk_latency().hangs(tokio::time::Instant::now(), timeout) {
            self.give_up(&StorageError::Hangs { waited });
        }
    }

    /// As after a failure of the log, since another store of the node has failed for good.
    pub(crate) fn give_up(&self, failure: &StorageError) {
        (self.handle.shared.on_fatal)(failure);
    }

    /// What has been written.
    pub(crate) fn store(&self) -> &dyn LogRead {
        &*self.handle.shared.store
    }

    /// For tests that play a disk which changes what it has.
    pub(crate) fn store_to_damage(&self) -> &dyn LogStore {
        &*self.handle.shared.store
    }

    /// Has the next start find nothing to replay, once nobody submits anything any more. Blocks.
    ///
    /// # Errors
    /// When the disk refuses.
    pub(crate) fn flush(&self) -> Result<(), StorageError> {
        self.handle.shared.store.flush()
    }
}

impl ProposalCount {
    /// One more entry is on its way to the log.
    pub(crate) fn add(&self) {
        self.add_many(1);
    }

    /// So many more entries are on their way to the log.
    pub(crate) fn add_many(&self, entries: u64) {
        self.0.fetch_add(entries, Ordering::Relaxed);
    }

    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.end(&End::Closed);
        if let Some(thread) = self.thread.take() {
            thread.wait();
        }
    }
}

impl Shared {
    fn new(
        store: Arc<dyn LogStore>,
        metrics: LogMetrics,
        on_fatal: OnFatal,
        gather_max: Duration,
    ) -> Self {
        Self {
            store,
            metrics,
            on_fatal,
            gather_max,
            proposed: ProposalCount::default(),
            disk_latency: DiskLatency::default(),
            ends: Mutex::default(),
            room: Semaphore::new(QUEUE_BYTES as usize),
            writes: Mutex::default(),
            write_wakes: Condvar::new(),
            task_wakes: None,
            stalls: None,
            tasks: None,
        }
    }

    /// Has the writer look at the queue.
    fn wake(&self) {
        self.write_wakes.notify_one();
        if let Some(task) = &self.task_wakes {
            task.notify_one();
        }
    }

    fn run(&self) {
        while let Some(submissions) = self.next_writes() {
            self.make_durable(self.write(submissions));
        }
    }

    fn write(&self, submissions: Vec<Submission>) -> WrittenBatch {
        let mut ops = Vec::with_capacity(submissions.len());
        let mut bytes = 0;
        let mut done = Vec::with_capacity(submissions.len());
        for submission in submissions {
            bytes += submission.bytes as usize;
            match self.ends.lock().follow(&submission.ops, &*self.store) {
                Ok(()) => {
                    ops.extend(submission.ops);
                    done.extend(submission.done);
                }
                // Its group stops; all others are as well as before.
                Err(failure) => {
                    error!(%failure, "attempted to write a log out of order");
                    complete(submission.done.into_iter().collect(), &Err(failure));
                }
            }
        }
        let outcome = self.store.write(&ops);
        self.room.add_permits(bytes);
        self.metrics.batch_bytes.observe(bytes as f64);
        WrittenBatch { outcome, is_empty: ops.is_empty(), done }
    }

    /// Makes a batch durable, and says so to whoever waits for it.
    fn make_durable(&self, WrittenBatch { outcome, is_empty, done }: WrittenBatch) {
        match outcome.and_then(|()| self.sync(is_empty)) {
            Ok(()) => self.complete_durable(done),
            Err(failure) => self.fail(&failure, done),
        }
    }

    fn sync(&self, is_empty: bool) -> Result<(), StorageError> {
        self.disk_latency.begin(tokio::time::Instant::now());
        let outcome = self.store.sync();
        let now = tokio::time::Instant::now();
        let took = self.disk_latency.end(now);
        if !is_empty {
            self.disk_latency.note_write(now, took);
        }
        self.metrics.sync_seconds.observe(took.as_secs_f64());
        outcome
    }

    /// The next batch, in order; `None` when there is nothing left and never will be.
    fn next_writes(&self) -> Option<Vec<Submission>> {
        let mut writes = self.writes.lock();
        while writes.items.is_empty() {
            if writes.end.is_some() {
                return None;
            }
            self.write_wakes.wait(&mut writes);
        }
        self.gather(&mut writes);
        Some(writes.take())
    }

    /// Waits for the entries that were proposed before now.
    fn gather(&self, writes: &mut MutexGuard<'_, Queue>) {
        let expected = self.proposed.count();
        writes.gathers = Some(expected);
        while writes.arrived < expected && writes.end.is_none() {
            if self.write_wakes.wait_for(writes, self.gather_max).timed_out() {
                // Whatever did not come is not waited for again.
                writes.arrived = writes.arrived.max(expected);
            }
        }
        writes.gathers = None;
    }

    fn fail(&self, failure: &StorageError, mut unheard: Vec<OnDurable>) {
        self.end(&End::Failed(failure.clone()));
        (self.on_fatal)(failure);
        let queued = std::mem::take(&mut self.writes.lock().items);
        unheard.extend(queued.into_iter().filter_map(|submission| submission.done));
        complete(unheard, &Err(failure.clone()));
    }

    /// Takes nothing new from now on; the first reason stays.
    fn end(&self, end: &End) {
        let mut writes = self.writes.lock();
        writes.end.get_or_insert_with(|| end.clone());
        self.room.close();
        self.wake();
    }

    fn ended(&self) -> StorageError {
        match &self.writes.lock().end {
            Some(End::Failed(failure)) => failure.clone(),
            Some(End::Closed) | None => StorageError::Closed,
        }
    }
}

impl Queue {
    /// The next batch, in order.
    fn take(&mut self) -> Vec<Submission> {
        let mut bytes = 0;
        let fits = |submission: &&Submission| {
            let first = bytes == 0;
            bytes += submission.bytes as usize;
            first || bytes <= BATCH_BYTES
        };
        let count = self.items.iter().take_while(fits).count();
        let rest = self.items.split_off(count);
        std::mem::replace(&mut self.items, rest)
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let queued = self.writes.lock().items.len();
        f.debug_struct("Shared").field("store", &self.store).field("queued", &queued).finish()
    }
}

fn complete(done: Vec<OnDurable>, outcome: &Result<(), StorageError>) {
    for callback in done {
        callback(outcome.clone());
    }
}

#[cfg(test)]
mod tests;
