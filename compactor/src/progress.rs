//! What a compactor is doing, for people who wait for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{Clock, Day, TenantId, TimestampMs};
use parking_lot::Mutex;

/// A tenant's day that this node merges into the archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeProgress {
    /// The number of the merge.
    pub merge: u64,
    /// Which day.
    pub day: Day,
    /// Whose samples.
    pub tenant: TenantId,
    /// Shipped series that were merged.
    pub done: u64,
    /// All of them.
    pub total: u64,
    /// When this began.
    pub since_ms: TimestampMs,
}

/// The same while it changes. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct Progress {
    clock: Arc<dyn Clock>,
    part: Arc<Mutex<Option<MergeProgress>>>,
    done: Arc<AtomicU64>,
}

impl Progress {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, part: Arc::default(), done: Arc::default() }
    }

    pub(crate) fn begin(&self, merge: u64, day: Day, tenant: &TenantId) {
        let since_ms = self.clock.now_ms();
        self.done.store(0, Ordering::Relaxed);
        let tenant = tenant.clone();
        *self.part.lock() = Some(MergeProgress { merge, day, tenant, done: 0, total: 0, since_ms });
    }

    /// Says how many series there are.
    pub(crate) fn set_total(&self, total: u64) {
        self.part.lock().iter_mut().for_each(|part| part.total = total);
    }

    pub(crate) fn add_done(&self, done: u64) {
        self.done.fetch_add(done, Ordering::Relaxed);
    }

    pub(crate) fn end(&self) {
        *self.part.lock() = None;
    }

    pub(crate) fn now(&self) -> Option<MergeProgress> {
        let part = self.part.lock().clone()?;
        Some(MergeProgress { done: self.done.load(Ordering::Relaxed).min(part.total), ..part })
    }
}
