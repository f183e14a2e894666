//! Running one fragment on every head of the node: a few workers, one bounded stream.
//!
//! ```text
//!  run(fragment) ─► caller, or workers ─► promql::run over the head's RemainingFragment ─► messages ─► stream
//! ```
//!
//! A worker takes its share of the heads and selects their series before it reads samples of any. So
//! whoever asks learns soon what there is, and can refuse what would be too much.
//!
//! Workers block: on locks, on the store, and on a reader that is slower than they are ([`backlog`], [`worker_pool`]).
//! They learn that the reader is gone from the channel, and stop at the next tile or block.
//!
//! What takes less time than waking a worker is answered at once, in the caller's task: the newest samples of
//! a few series, or their last hours, as far as these are in memory. How much that may be is counted in samples. What takes
//! long is computed with a low [`priority`].

mod backlog;
mod bound_head;
mod job_rt;
mod worker_pool;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use chassis::memory::{MemoryGuard, ProcessMemory};
use chassis::{blocking, priority};
use cluster::FragmentMessage;
use cluster::client::{CachedSteps, FragmentStream};
use futures::StreamExt;
use head::Head;
use head::select::RemainingFragment;
use model::{Failure, FailureKind};
use promql::fragment::Fragment;
use promql::op::{OpError, OperatorRuntime};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::Instant;

use crate::config::Config;
use backlog::Backlog;
use bound_head::{BoundHead, Selected};
use job_rt::JobRt;
use worker_pool::WorkerPool;

/// Cells of one head beyond which a fragment is worth more than one worker: waking another thread
/// takes longer than computing that many.
const CELLS_ALONE_MAX: usize = 4096;

/// The same for the time that the windows of these cells span together: some 100,000 samples. An instant query has few cells,
/// however long its range is.
const WINDOWS_ALONE_MAX_MS: u64 = 1_500_000_000;

/// Cells, or series, of all heads beyond which a fragment gives way to writes and to smaller ones. Either takes some 5 ms.
const LARGE_CELLS: usize = 1 << 19;
const LARGE_SERIES: usize = 1 << 15;

/// Series that may be looked at for an answer at once, in all heads together. Each takes some nanoseconds.
const CHECKED_AT_ONCE_MAX: usize = 2048;

/// Series that such an answer may have. Each may have its labels to be written, which takes as long as some hundred
/// samples.
const LABEL_SETS_AT_ONCE_MAX: usize = 64;

/// Samples that may be looked at for it, each as often as it lies in a window: an hour of one series in steps of 15
/// seconds, with windows of five minutes, takes half of them. Most functions need a nanosecond for one.
const LOOKS_AT_ONCE_MAX: usize = 16_384;

/// What one fragment may use on this node.
#[derive(Debug, Clone)]
pub(crate) struct QueryLimits {
    /// Samples that it may read.
    pub(crate) samples_max: u64,
    /// Bytes that it may hold at a time.
    pub(crate) bytes_max: usize,
    /// How long it may take.
    pub(crate) timeout: Duration,
    /// Heads that it may read at a time; the number of cores.
    pub(crate) workers: usize,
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
    /// How many workers there are. The first one starts the others, if it does.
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
    if let Some(at_hand) = at_once(|| job.at_hand()) {
        // A task must not wait; what so few samples come to always has room.
        job.work(&sender, || job.run_heads(at_hand, &sender));
        return reader.stream();
    }
    blocking::start(move || job.work(&sender, || job.run_share(&sender)));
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
            bytes_max: usize::try_from(config.query_bytes_max).unwrap_or(usize::MAX),
            timeout: Duration::from_millis(config.query_timeout_ms),
            workers: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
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

    /// What is selected of each head, if the rest can be done at once.
    fn at_hand(&self) -> Option<Vec<Selected<'_>>> {
        let known = self.known.as_deref();
        let checked_max = (CHECKED_AT_ONCE_MAX / self.heads.len().max(1)) as u64;
        let (mut at_hand, mut label_sets, mut looks) = (vec![], 0, 0_usize);
        for head in &self.heads {
            let started = Instant::now();
            let remaining = RemainingFragment::at_hand(head, &self.fragment, known, checked_max)?;
            label_sets += remaining.label_sets();
            looks = looks.saturating_add(remaining.looks());
            if label_sets > LABEL_SETS_AT_ONCE_MAX || looks > LOOKS_AT_ONCE_MAX {
                return None;
            }
            at_hand.push(Selected {
                partition: head.partition(),
                remaining,
                took: started.elapsed(),
            });
        }
        Some(at_hand)
    }

    /// Does the `work` of one worker. A failure, or a panic, becomes the last message.
    fn work(
        &self,
        sender: &Sender<Result<FragmentMessage, Failure>>,
        work: impl FnOnce() -> Result<(), OpError>,
    ) {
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

    /// Starts other workers, as many as there are places for, unless there are some.
    fn share(self: &Arc<Self>, sender: &Sender<Result<FragmentMessage, Failure>>) {
        if self.workers.load(Ordering::Relaxed) > 1 {
            return;
        }
        let others = 1..self.limits.workers.min(self.heads.len());
        let places: Vec<_> = others.map_while(|_| self.limits.pool.worker()).collect();
        self.workers.store(1 + places.len(), Ordering::Relaxed);
        for place in places {
            let (job, sender) = (Arc::clone(self), sender.clone());
            blocking::start(move || {
                job.work(&sender, || job.run_share(&sender));
                drop(place);
            });
        }
    }

    /// The next head for a worker that has taken so many, if there is one.
    fn take(&self, taken: usize) -> Option<&Head> {
        if taken >= self.heads.len().div_ceil(self.workers.load(Ordering::Relaxed)) {
            return None;
        }
        self.heads.get(self.next.fetch_add(1, Ordering::Relaxed)).map(|head| &**head)
    }

    /// Selects in the next head for a worker that has taken so many, if there is one.
    fn select_next<'a>(
        self: &'a Arc<Self>,
        taken: usize,
        sender: &Sender<Result<FragmentMessage, Failure>>,
    ) -> Result<Option<Selected<'a>>, OpError> {
        let Some(head) = self.take(taken) else { return Ok(None) };
        let (rt, started) = (JobRt::new(self, sender), Instant::now());
        rt.check()?;
        let mut remaining = RemainingFragment::new(head, &self.fragment, self.known.as_deref());
        rt.reserve(remaining.series_bytes())?;
        let (cells, width_ms) = (remaining.cells(), self.fragment.window.width_ms().unsigned_abs());
        let is_long = (cells as u64).saturating_mul(width_ms) > WINDOWS_ALONE_MAX_MS;
        if (cells > CELLS_ALONE_MAX || is_long) && !priority::is_low() {
            self.share(sender);
        }
        Ok(Some(Selected { partition: head.partition(), remaining, took: started.elapsed() }))
    }

    /// Runs a worker's share of the heads; with a low priority as soon as one of them is large.
    fn run_share(
        self: &Arc<Self>,
        sender: &Sender<Result<FragmentMessage, Failure>>,
    ) -> Result<(), OpError> {
        let (mut share, mut is_large) = (vec![], false);
        while !is_large && let Some(selected) = self.select_next(share.len(), sender)? {
            is_large = self.is_large(&selected.remaining);
            share.push(selected);
        }
        if !is_large {
            return self.run_heads(share, sender);
        }
        priority::run_low(|| {
            while let Some(selected) = self.select_next(share.len(), sender)? {
                share.push(selected);
            }
            self.run_heads(share, sender)
        })
    }

    /// Whether all heads together will take more than some milliseconds, if the others are like this one.
    fn is_large(&self, remaining: &RemainingFragment<'_>) -> bool {
        let of_all = |count: usize| count.saturating_mul(self.heads.len());
        of_all(remaining.cells()) > LARGE_CELLS || of_all(remaining.label_sets()) > LARGE_SERIES
    }

    /// Sends the series of all these heads, and then their samples.
    fn run_heads(
        &self,
        mut heads: Vec<Selected<'_>>,
        sender: &Sender<Result<FragmentMessage, Failure>>,
    ) -> Result<(), OpError> {
        let rts: Vec<_> = heads.iter().map(|_| JobRt::new(self, sender)).collect();
        let bound = heads.iter_mut().zip(&rts).map(|(head, rt)| BoundHead::bind(head, rt));
        bound.collect::<Result<Vec<_>, _>>()?.into_iter().try_for_each(BoundHead::run)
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
