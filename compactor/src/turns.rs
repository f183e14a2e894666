//! The queue of all work that rewrites files: parts of merges, their ranges, imports, purges and joins.
//!
//! A turn is the right to use one thread and its memory. Turns begin in the order in which they were requested. One is always
//! available, and further ones only while cores and memory allow.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chassis::memory::{MemoryLease, ProcessMemory};
use tokio::sync::{Mutex, watch};

/// The memory of a turn that [saves memory](archive::day_files::DayWriter::save_memory).
const BYTES_MIN: usize = 32 << 20;
/// A turn with less memory than this saves memory.
const USUAL_BYTES: usize = 256 << 20;
/// The most memory that merging one range takes.
const BYTES_MAX: usize = 1 << 30;
/// How often the next request checks whether memory has become free, since nothing signals that.
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The queue of turns. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Turns(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    memory: ProcessMemory,
    threads_max: usize,
    /// The lock that orders requests. The next request holds it.
    queue: Mutex<()>,
    /// The number of threads that are in use.
    threads: watch::Sender<usize>,
    /// The memory of the newest turn.
    bytes: AtomicUsize,
}

/// A turn, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    // Dropped first, so that the next turn can have its memory.
    _lease: MemoryLease,
    _thread: UsedThreads,
}

/// Counts some threads as in use until it is dropped.
#[derive(Debug)]
pub(crate) struct UsedThreads {
    turns: Turns,
    count: usize,
}

/// The number of threads that fit into half of the free memory; at least one.
fn threads_in_memory(free_bytes: u64) -> usize {
    usize::try_from(free_bytes / 2 / BYTES_MAX as u64).unwrap_or(usize::MAX).max(1)
}

impl Default for Turns {
    fn default() -> Self {
        Self::new(ProcessMemory::default(), 1)
    }
}

impl Turns {
    pub(crate) fn new(memory: ProcessMemory, threads_max: usize) -> Self {
        Self(Arc::new(Shared {
            memory,
            threads_max,
            queue: Mutex::new(()),
            threads: watch::Sender::new(0),
            bytes: AtomicUsize::new(BYTES_MAX),
        }))
    }

    /// The most turns at a time, however much memory is free.
    pub(crate) fn threads_max(&self) -> usize {
        self.0.threads_max
    }

    /// Half of the turns that cores and memory allow at the moment; at least one.
    pub(crate) fn half_of_threads(&self) -> usize {
        (self.allowed_threads() / 2).max(1)
    }

    /// Waits for a turn, and for the memory of its smallest step. The holder of a turn must not depend on getting another.
    pub(crate) async fn take(&self) -> Turn {
        let _next = self.0.queue.lock().await;
        let mut threads = self.0.threads.subscribe();
        while self.allowed_threads() <= *threads.borrow_and_update() {
            // The channel stays open, because `self` has the sender.
            _ = tokio::time::timeout(MEMORY_CHECK_INTERVAL, threads.changed()).await;
        }
        let lease = self.0.memory.step(BYTES_MIN, BYTES_MAX).await;
        self.0.bytes.store(lease.bytes(), Ordering::Relaxed);
        Turn { _lease: lease, _thread: self.use_threads(1) }
    }

    /// The number of further threads for which there is memory.
    pub(crate) fn spare_threads(&self) -> usize {
        self.fitting_threads().saturating_sub(*self.0.threads.borrow())
    }

    /// Counts threads that run without a turn, so that no turn is granted with their memory.
    pub(crate) fn use_threads(&self, count: usize) -> UsedThreads {
        self.0.threads.send_modify(|threads| *threads += count);
        UsedThreads { turns: self.clone(), count }
    }

    fn allowed_threads(&self) -> usize {
        self.threads_max().min(self.fitting_threads())
    }

    fn fitting_threads(&self) -> usize {
        threads_in_memory(self.0.memory.free_bytes())
    }

    /// The memory of the newest turn.
    pub(crate) fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// Whether the newest turn has little memory, or series have taken what was free at its start.
    pub(crate) fn must_save_memory(&self) -> bool {
        self.bytes() < USUAL_BYTES || self.0.memory.free_bytes() < BYTES_MIN as u64
    }
}

impl Drop for UsedThreads {
    fn drop(&mut self) {
        self.turns.0.threads.send_modify(|threads| *threads -= self.count);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::AtomicU64;

    use futures::FutureExt as _;

    use super::*;

    fn turns(limit_gib: u64, threads_max: usize) -> Turns {
        Turns::new(ProcessMemory::measured_by(limit_gib << 30, || Some(0)), threads_max)
    }

    fn take_all(turns: &Turns) -> Vec<Turn> {
        std::iter::from_fn(|| turns.take().now_or_never()).collect()
    }

    #[test]
    fn threads_get_half_of_the_free_memory() {
        for (free_gib, expected) in [(0, 1), (3, 1), (4, 2), (65, 32)] {
            assert_eq!(threads_in_memory(free_gib << 30), expected, "{free_gib} GiB");
        }
    }

    #[test]
    fn half_of_the_threads_counts_only_those_that_fit_into_memory() {
        for (limit_gib, threads_max, expected) in [(100, 16, 8), (9, 16, 2), (7, 16, 1), (9, 1, 1)]
        {
            assert_eq!(turns(limit_gib, threads_max).half_of_threads(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_request_gets_a_turn_when_memory_becomes_free() {
        static RESIDENT_BYTES: AtomicU64 = AtomicU64::new(4 << 30);
        let resident_bytes = || Some(RESIDENT_BYTES.load(Ordering::Relaxed));
        let turns = Turns::new(ProcessMemory::measured_by(7 << 30, resident_bytes), 2);
        let _running = turns.take().await;
        let mut waiting = pin!(turns.take());
        assert!(waiting.as_mut().now_or_never().is_none());
        RESIDENT_BYTES.store(0, Ordering::Relaxed);
        tokio::time::timeout(2 * MEMORY_CHECK_INTERVAL, waiting).await.unwrap();
    }

    #[tokio::test]
    async fn turns_are_limited_by_threads_and_memory() {
        for (limit_gib, threads_max, expected) in [(100, 16, 16), (7, 16, 3), (1, 16, 1), (9, 1, 1)]
        {
            assert_eq!(take_all(&turns(limit_gib, threads_max)).len(), expected);
        }
        let turns = turns(7, 16);
        let _idle = turns.use_threads(2);
        assert_eq!(turns.spare_threads(), 1);
        assert_eq!(take_all(&turns).len(), 1);
    }

    #[tokio::test]
    async fn the_oldest_request_gets_the_next_turn() {
        let turns = turns(100, 2);
        let mut running = take_all(&turns);
        let mut older = pin!(turns.take());
        let mut newer = pin!(turns.take());
        assert!(older.as_mut().now_or_never().is_none());
        assert!(newer.as_mut().now_or_never().is_none());
        running.pop();
        assert!(newer.as_mut().now_or_never().is_none());
        assert!(older.now_or_never().is_some());
    }
}
