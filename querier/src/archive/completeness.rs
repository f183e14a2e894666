//! Since when the partitions have every sample, as far as their answers have told.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use cluster::FragmentMessage;
use cluster::client::FragmentStream;
use futures::stream::StreamExt;
use model::{Day, Failure, FailureKind, TimeRange, TimestampMs};

/// The error of a fragment that looked at days which have left a partition. Sent again, it asks the archive, too.
pub(crate) const SAMPLES_ARCHIVED: &str = "err-varve-samples-archived";

/// Since when all partitions have every sample. Days only leave and the reach only rises, so this only grows; all clones are the same.
#[derive(Debug, Clone)]
pub(super) struct Completeness(Arc<Observed>);

#[derive(Debug)]
struct Observed {
    since_ms: AtomicI64,
    is_known: AtomicBool,
}

impl Default for Completeness {
    /// The first answers tell more.
    fn default() -> Self {
        let since_ms = AtomicI64::new(TimestampMs::MIN);
        Self(Arc::new(Observed { since_ms, is_known: AtomicBool::new(false) }))
    }
}

impl Completeness {
    pub(super) fn since_ms(&self) -> TimestampMs {
        self.0.since_ms.load(Ordering::Relaxed)
    }

    /// The first instant of the first day that the partitions have whole. An import can end within a day, whose rollups
    /// in the archive may include later samples of the partitions. So all of that day is joined sample by sample.
    pub(super) fn whole_days_since_ms(&self) -> TimestampMs {
        Day::of(self.since_ms().saturating_sub(1)).end_ms().saturating_add(1)
    }

    /// Whether any partition has answered yet.
    pub(super) fn is_known(&self) -> bool {
        self.0.is_known.load(Ordering::Relaxed)
    }

    /// Whether a partition that says that it is complete from `start_ms` on has everything from `needed_ms` on.
    pub(super) fn observe(&self, start_ms: TimestampMs, needed_ms: TimestampMs) -> bool {
        self.0.since_ms.fetch_max(start_ms, Ordering::Relaxed);
        self.0.is_known.store(true, Ordering::Relaxed);
        start_ms <= needed_ms
    }

    /// Passes `stream` on, and fails with [`SAMPLES_ARCHIVED`] if a partition lacks samples from `needed_ms` on. Whoever
    /// receives it has all that was asked for, and hears of nothing else.
    pub(super) fn check(&self, stream: FragmentStream, needed_ms: TimestampMs) -> FragmentStream {
        let completeness = self.clone();
        let checked = stream.map(move |message| match message {
            Ok(FragmentMessage::Roster { source, roster, complete, resume_point }) => {
                if completeness.observe(complete.start_ms, needed_ms) {
                    let complete = TimeRange::ALL;
                    return Ok(FragmentMessage::Roster { source, roster, complete, resume_point });
                }
                let text = format!(
                    "samples of {source} moved to the archive while the query was running; please retry"
                );
                Err(Failure::new(FailureKind::Unavailable, SAMPLES_ARCHIVED, text))
            }
            message => message,
        });
        checked.boxed()
    }
}
