//! The time range of a head's samples, to be read without the lock that apply holds.

use std::sync::atomic::{AtomicI64, Ordering};

use model::TimestampMs;

use crate::state::State;

/// The time range of some samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// Samples before this are gone.
    pub dropped_before_ms: TimestampMs,
    /// The newest timestamp; `i64::MIN` without samples.
    pub newest_ms: TimestampMs,
}

/// The time range of one head, copied from its state after each entry.
#[derive(Debug)]
pub(crate) struct AtomicExtent {
    dropped_before_ms: AtomicI64,
    newest_ms: AtomicI64,
    reach_ms: AtomicI64,
}

impl Extent {
    /// Without samples.
    pub const NONE: Self =
        Self { dropped_before_ms: TimestampMs::MIN, newest_ms: TimestampMs::MIN };

    /// The later start and the later end of both.
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        Self {
            dropped_before_ms: self.dropped_before_ms.max(other.dropped_before_ms),
            newest_ms: self.newest_ms.max(other.newest_ms),
        }
    }
}

impl AtomicExtent {
    pub(crate) const fn new(State { counters, closed, .. }: &State) -> Self {
        Self {
            dropped_before_ms: AtomicI64::new(counters.dropped_before_ms),
            newest_ms: AtomicI64::new(counters.newest_ms),
            reach_ms: AtomicI64::new(closed.reach_ms()),
        }
    }

    pub(crate) fn follow(&self, State { counters, closed, .. }: &State) {
        self.dropped_before_ms.store(counters.dropped_before_ms, Ordering::Relaxed);
        self.newest_ms.store(counters.newest_ms, Ordering::Relaxed);
        self.reach_ms.store(closed.reach_ms(), Ordering::Relaxed);
    }

    pub(crate) fn reach_ms(&self) -> TimestampMs {
        self.reach_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn get(&self) -> Extent {
        Extent {
            dropped_before_ms: self.dropped_before_ms.load(Ordering::Relaxed),
            newest_ms: self.newest_ms.load(Ordering::Relaxed),
        }
    }
}
