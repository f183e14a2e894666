//! The threads that a node's fragments may hold while they only wait.
//!
//! Fragments run on the runtime's threads for work that blocks, and so do checkpoints. A query reads none of its
//! fragments before it knows the series of all of them, so a worker that is far enough ahead waits on its
//! thread meanwhile. If all threads did so, the fragments that the queries wait for would get none, and
//! nothing would ever go on.
//!
//! So only a part of the threads may wait for queries, and nobody waits to be among them: a worker that
//! finds no place gives its query up. What the other threads do ends by itself. Hence whoever needs a thread gets
//! one, however many fragments there are and whoever reads them, on this node or on another.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chassis::blocking;
use model::FailureKind;
use promql::op::OpError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Workers of all fragments that may wait at a time.
const WAITING_MAX: usize = blocking::THREADS_MAX / 2;

/// The workers of all fragments of a node. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct WorkerPool {
    /// Places of workers that wait.
    waiting: Arc<Semaphore>,
    /// Places of all workers but the first one of each fragment.
    workers: Arc<Semaphore>,
    /// The heads that are being computed in ranges.
    shares: Arc<AtomicUsize>,
}

/// The claim of one such head to a share of the cores.
#[derive(Debug)]
pub(super) struct CoreShare(Arc<AtomicUsize>);

impl WorkerPool {
    /// A pool of which this many may wait. Half of them are first workers at least: a fragment can do without
    /// the others.
    pub(super) fn new(waiting_max: usize) -> Self {
        let places = |max| Arc::new(Semaphore::new(max));
        Self {
            waiting: places(waiting_max),
            workers: places(waiting_max / 2),
            shares: Arc::default(),
        }
    }

    /// Claims a share of the cores until it is dropped.
    pub(super) fn share_cores(&self) -> CoreShare {
        self.shares.fetch_add(1, Ordering::Relaxed);
        CoreShare(Arc::clone(&self.shares))
    }

    /// How many of this many `cores` one share is at present.
    pub(super) fn cores_per_share(&self, cores: usize) -> usize {
        cores.div_ceil(self.shares.load(Ordering::Relaxed).max(1))
    }

    /// A place for another worker of a fragment, for as long as it works, if there is one.
    pub(super) fn worker(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.workers).try_acquire_owned().ok()
    }

    /// A place for a worker that has to wait.
    ///
    /// # Errors
    /// When there is none.
    pub(super) fn slot_to_wait(&self) -> Result<SemaphorePermit<'_>, OpError> {
        self.waiting.try_acquire().map_err(|_| {
            OpError::new(
                FailureKind::Unavailable,
                "err-varve-too-many-fragments",
                "too many large selectors are being evaluated at the same time; please retry",
            )
        })
    }
}

impl Default for WorkerPool {
    fn default() -> Self {
        Self::new(WAITING_MAX)
    }
}

impl Drop for CoreShare {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
