//! The progress of a compactor's merges, for the cluster status.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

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

/// The parts that are being merged, oldest first. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Progress {
    clock: Arc<dyn Clock>,
    parts: Arc<Mutex<Vec<Weak<RunningPart>>>>,
}

/// The progress of one part, which is shown until the last clone is dropped. The default is never shown.
#[derive(Debug, Clone, Default)]
pub(crate) struct PartProgress(Option<Arc<RunningPart>>);

/// The state behind a [`MergeProgress`]. Its counts take no lock, because a thread at idle priority could hold one for long.
#[derive(Debug)]
struct RunningPart {
    merge: u64,
    day: Day,
    tenant: TenantId,
    done: AtomicU64,
    total: AtomicU64,
    since_ms: TimestampMs,
}

impl Progress {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, parts: Arc::default() }
    }

    pub(crate) fn begin(&self, merge: u64, day: Day, tenant: &TenantId) -> PartProgress {
        let part = Arc::new(RunningPart {
            merge,
            day,
            tenant: tenant.clone(),
            done: AtomicU64::new(0),
            total: AtomicU64::new(0),
            since_ms: self.clock.now_ms(),
        });
        let mut parts = self.parts.lock();
        parts.retain(|part| part.strong_count() > 0);
        parts.push(Arc::downgrade(&part));
        PartProgress(Some(part))
    }

    /// The part that has been running for the longest time.
    pub(crate) fn now(&self) -> Option<MergeProgress> {
        let part = self.parts.lock().iter().find_map(Weak::upgrade)?;
        let total = part.total.load(Ordering::Relaxed);
        Some(MergeProgress {
            merge: part.merge,
            day: part.day,
            tenant: part.tenant.clone(),
            done: part.done.load(Ordering::Relaxed).min(total),
            total,
            since_ms: part.since_ms,
        })
    }
}

impl PartProgress {
    /// Sets the number of series.
    pub(crate) fn set_total(&self, total: u64) {
        if let Some(part) = &self.0 {
            part.total.store(total, Ordering::Relaxed);
        }
    }

    pub(crate) fn add_done(&self, done: u64) {
        if let Some(part) = &self.0 {
            part.done.fetch_add(done, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::clock::ManualClock;

    use super::*;

    #[test]
    fn the_oldest_running_part_is_shown_with_its_own_figures() {
        let progress = Progress::new(Arc::new(ManualClock::new(0)));
        let shown = || progress.now().map(|it| (it.tenant.to_string(), it.done, it.total));
        let [older, newer] = [("a", 1), ("b", 2)].map(|(tenant, done)| {
            let part = progress.begin(7, Day(3), &TenantId::new(tenant).unwrap());
            part.set_total(10 * done);
            part.add_done(done);
            part
        });
        assert_eq!(shown(), Some(("a".to_owned(), 1, 10)));
        drop(older);
        assert_eq!(shown(), Some(("b".to_owned(), 2, 20)));
        drop(newer);
        assert_eq!(shown(), None);
    }
}
