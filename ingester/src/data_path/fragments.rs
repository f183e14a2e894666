//! Running one fragment on every head of the node: a few workers, one bounded stream.
//!
//! ```text
//!  run(fragment) ─► caller, or workers ─► promql::run over the head's RemainingFragment ─► messages ─► stream
//! ```
//!
//! [`schedule`] decides which thread computes which head. A large selection is divided further, into [`ranges`].
//!
//! Workers block: on locks, on the store, and on a reader that is slower than they are ([`backlog`], [`worker_pool`]).
//! They learn that the reader is gone from the channel, and stop at the next tile or block.

mod backlog;
mod bound_head;
mod in_order;
mod job_rt;
mod ranges;
mod schedule;
mod worker_pool;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use chassis::memory::{MemoryGuard, ProcessMemory};
use cluster::FragmentMessage;
use cluster::client::{CachedSteps, FragmentStream};
use futures::StreamExt;
use head::Head;
use model::{Failure, FailureKind};
use promql::fragment::Fragment;
use promql::op::OpError;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::Instant;

use crate::config::Config;
use backlog::Backlog;
use ranges::RangeSizes;
use worker_pool::WorkerPool;

/// Where the threads of a fragment send their results.
type MessageSender = Sender<Result<FragmentMessage, Failure>>;

/// What one fragment may use on this node.
#[derive(Debug, Clone)]
pub(crate) struct QueryLimits {
    /// Samples that it may read.
    pub(crate) samples_max: u64,
    /// Bytes that it may hold at a time.
    pub(crate) bytes_max: usize,
    /// How long it may take.
    pub(crate) timeout: Duration,
    /// Heads, or ranges of them, that it may read at a time; the number of cores.
    pub(crate) workers: usize,
    /// How it divides a large selection.
    pub(crate) ranges: RangeSizes,
    /// The workers of all fragments of this node.
    pub(crate) pool: WorkerPool,
    /// What all of them share with the rest of the process.
    pub(crate) memory: ProcessMemory,
}

/// A running fragment, shared by its workers.
#[derive(Debug)]
struct Job {
    fragment: Fragment,
    /// What the caller has of it from before; `None` when it keeps nothing.
    known: Option<Vec<CachedSteps>>,
    heads: Vec<Arc<Head>>,
    limits: QueryLimits,
    deadline: Instant,
    /// The next head that no worker has taken.
    next: AtomicUsize,
    /// How many workers were started. The caller's task and the worker that takes over from it count as one.
    workers: AtomicUsize,
    samples: AtomicU64,
    bytes: AtomicUsize,
    guard: MemoryGuard,
    backlog: Backlog,
}

/// Takes what the workers of a job send.
#[derive(Debug)]
struct MessageStream {
    job: Arc<Job>,
    messages: Receiver<Result<FragmentMessage, Failure>>,
}

/// Runs `fragment` on each of `heads`, for a caller that has `known` of it if it keeps answers. The
/// stream ends after every partition's end, or with the first failure. Call it inside the runtime.
/// Dropping the stream cancels the work.
pub(crate) fn run(
    heads: Vec<Arc<Head>>,
    fragment: Fragment,
    known: Option<Vec<CachedSteps>>,
    limits: QueryLimits,
) -> FragmentStream {
    let job = Arc::new(Job::new(heads, fragment, known, limits));
    // Only tiles are many and large, and these are bounded by the backlog.
    let (sender, messages) = channel(Semaphore::MAX_PERMITS);
    let reader = MessageStream { job: Arc::clone(&job), messages };
    job.work(&sender, || job.run_in_task(&sender));
    reader.stream()
}

/// What `attempt` comes to in the caller's task. `None` also if it panics, which would end the process there: a worker
/// that does the same is only given up.
pub(crate) fn at_once<T>(attempt: impl FnOnce() -> Option<T>) -> Option<T> {
    catch_unwind(AssertUnwindSafe(attempt)).unwrap_or_default()
}

impl QueryLimits {
    /// What `config` allows.
    pub(crate) fn of(config: &Config, memory: ProcessMemory) -> Self {
        Self {
            samples_max: config.query_samples_max,
            bytes_max: usize::try_from(config.query_bytes()).unwrap_or(usize::MAX),
            timeout: Duration::from_millis(config.query_timeout_ms),
            workers: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
            ranges: RangeSizes::default(),
            pool: WorkerPool::default(),
            memory,
        }
    }
}

impl Job {
    fn new(
        heads: Vec<Arc<Head>>,
        fragment: Fragment,
        known: Option<Vec<CachedSteps>>,
        limits: QueryLimits,
    ) -> Self {
        Self {
            fragment,
            known,
            heads,
            deadline: Instant::now() + limits.timeout,
            guard: limits.memory.guard(),
            limits,
            next: AtomicUsize::new(0),
            workers: AtomicUsize::new(1),
            samples: AtomicU64::new(0),
            bytes: AtomicUsize::new(0),
            backlog: Backlog::default(),
        }
    }

    /// Does the `work` of one worker. A failure, or a panic, becomes the last message.
    fn work(&self, sender: &MessageSender, work: impl FnOnce() -> Result<(), OpError>) {
        let failure = match catch_unwind(AssertUnwindSafe(work)) {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.failure,
            Err(_) => panicked(),
        };
        // The other workers find no head any more; what they have begun ends by itself.
        self.next.store(self.heads.len(), Ordering::Relaxed);
        // When nobody listens any more, nobody needs to know.
        _ = sender.try_send(Err(failure));
    }

    fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.fragment.account.release(bytes);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        // A head that failed, or was not wanted any more, has given nothing back.
        self.fragment.account.release(*self.bytes.get_mut());
    }
}

impl MessageStream {
    fn stream(mut self) -> FragmentStream {
        futures::stream::poll_fn(move |context| self.poll(context)).boxed()
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<FragmentMessage, Failure>>> {
        let message = self.messages.poll_recv(context);
        if let Poll::Ready(Some(Ok(FragmentMessage::Tile { tile, .. }))) = &message {
            // Whoever gets it is charged for it from now on.
            let bytes = tile.get_array_memory_size();
            self.job.backlog.take(bytes);
            self.job.release(bytes);
        }
        message
    }
}

impl Drop for MessageStream {
    fn drop(&mut self) {
        self.job.backlog.end();
    }
}

fn panicked() -> Failure {
    Failure::new(
        FailureKind::Internal,
        "err-varve-internal",
        "a query worker panicked; see the log for the location",
    )
}

#[cfg(test)]
mod tests;
