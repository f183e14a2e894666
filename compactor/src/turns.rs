//! Lets the work that rewrites files take turns, each within the memory that the process has left.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chassis::memory::{MemoryLease, ProcessMemory};
use tokio::sync::{Mutex, MutexGuard};

/// The memory of a turn that [saves memory](archive::day_files::DayWriter::save_memory).
const BYTES_MIN: usize = 32 << 20;
/// A turn with less memory than this saves memory.
const USUAL_BYTES: usize = 256 << 20;
/// The most memory that merging one range takes.
pub(crate) const BYTES_MAX: usize = 1 << 30;

/// The queue of turns. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Turns(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    memory: ProcessMemory,
    running: Mutex<()>,
    /// The memory of the current turn.
    bytes: AtomicUsize,
}

/// A turn, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    _running: MutexGuard<'a, ()>,
    _lease: MemoryLease,
}

impl Turns {
    pub(crate) fn within(memory: ProcessMemory) -> Self {
        Self(Arc::new(Shared {
            memory,
            running: Mutex::new(()),
            bytes: AtomicUsize::new(BYTES_MAX),
        }))
    }

    /// Waits for a turn, and for the memory of its smallest step.
    pub(crate) async fn take(&self) -> Turn<'_> {
        let running = self.0.running.lock().await;
        let lease = self.0.memory.step(BYTES_MIN, BYTES_MAX).await;
        self.0.bytes.store(lease.bytes(), Ordering::Relaxed);
        Turn { _running: running, _lease: lease }
    }

    /// The memory of the current turn.
    pub(crate) fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// Whether the current turn has little memory, or series have taken what was free at its start.
    pub(crate) fn must_save_memory(&self) -> bool {
        self.bytes() < USUAL_BYTES || self.0.memory.free_bytes() < BYTES_MIN as u64
    }
}
