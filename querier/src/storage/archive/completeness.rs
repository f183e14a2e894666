//! Since when the partitions have every sample, as far as their answers have told.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use cluster::FragmentMessage;
use cluster::client::FragmentStream;
use futures::stream::StreamExt;
use model::failure::FailureCause;
use model::{Failure, FailureKind, TimeRange, TimestampMs};

use super::read_basis::Boundary;

/// Since when all partitions have every sample. Days only leave and the reach only rises, so this only grows while
/// the cluster has an archive. All clones are the same.
#[derive(Debug, Clone)]
pub(super) struct Completeness(Arc<Observed>);

#[derive(Debug)]
struct Observed {
    since_ms: AtomicI64,
    is_known: AtomicBool,
    has_forgotten: AtomicBool,
    is_assumed: AtomicBool,
}

impl Default for Completeness {
    /// The first answers tell more.
    fn default() -> Self {
        let since_ms = AtomicI64::new(TimestampMs::MIN);
        Self(Arc::new(Observed {
            since_ms,
            is_known: AtomicBool::new(false),
            has_forgotten: AtomicBool::new(false),
            is_assumed: AtomicBool::new(false),
        }))
    }
}

impl Completeness {
    pub(super) fn since_ms(&self) -> TimestampMs {
        self.0.since_ms.load(Ordering::Relaxed)
    }

    pub(super) fn boundary(&self) -> Boundary {
        Boundary { since_ms: self.since_ms() }
    }

    /// Forgets what partitions have said, because the cluster has given up an archive without samples.
    pub(super) fn reset(&self) {
        if self.since_ms() > TimestampMs::MIN {
            self.0.has_forgotten.store(true, Ordering::Relaxed);
        }
        self.0.since_ms.store(TimestampMs::MIN, Ordering::Relaxed);
    }

    /// Treats the partitions as complete for all times, whatever they report.
    pub(super) fn assume(&self) {
        self.0.is_assumed.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::reset`] has forgotten anything. It may still be true, so partitions have to be asked again.
    pub(super) fn has_forgotten(&self) -> bool {
        self.0.has_forgotten.load(Ordering::Relaxed)
    }

    /// Whether any partition has answered yet.
    pub(super) fn is_known(&self) -> bool {
        self.0.is_known.load(Ordering::Relaxed)
    }

    /// Whether a partition that says that it is complete from `start_ms` on has everything from `needed_ms` on.
    pub(super) fn observe(&self, start_ms: TimestampMs, needed_ms: TimestampMs) -> bool {
        let is_assumed = self.0.is_assumed.load(Ordering::Relaxed);
        let start_ms = if is_assumed { TimestampMs::MIN } else { start_ms };
        self.0.since_ms.fetch_max(start_ms, Ordering::Relaxed);
        self.0.is_known.store(true, Ordering::Relaxed);
        start_ms <= needed_ms
    }

    /// Passes `stream` on, and fails with [`FailureCause::SamplesArchived`] if a partition lacks samples from `needed_ms` on.
    /// Rosters that pass are marked as complete for all times, so that callers need no further check.
    pub(super) fn check(&self, stream: FragmentStream, needed_ms: TimestampMs) -> FragmentStream {
        let completeness = self.clone();
        let checked = stream.map(move |message| match message {
            Ok(FragmentMessage::Roster { source, roster, complete, resume_point, catalog }) => {
                if completeness.observe(complete.start_ms, needed_ms) {
                    let complete = TimeRange::ALL;
                    return Ok(FragmentMessage::Roster { source, roster, complete, resume_point, catalog });
                }
                let text = format!(
                    "samples of {source} moved to the archive while the query was running; please retry"
                );
                Err(Failure::new(FailureKind::Unavailable, FailureCause::SamplesArchived.id(), text))
            }
            message => message,
        });
        checked.boxed()
    }
}
