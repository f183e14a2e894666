//! Since when the partitions have every sample, as far as their answers have told.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use cluster::FragmentMessage;
use cluster::client::FragmentStream;
use futures::stream::StreamExt;
use model::failure::FailureCause;
use model::{Day, Failure, FailureKind, TimeRange, TimestampMs};
use promql::annotation::{Annotation, Level};

const HOUR_MS: i64 = 3_600_000;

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

    /// The first instant of the first day that the partitions have whole. An import can end within a day, whose rollups
    /// in the archive may include later samples of the partitions. So all of that day is joined sample by sample.
    pub(super) fn whole_days_since_ms(&self) -> TimestampMs {
        Day::of(self.since_ms().saturating_sub(1)).end_ms().saturating_add(1)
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

    /// A warning if `needs` includes times that partitions have deleted after `archived`, the archive's newest day.
    pub(super) fn deletion_warning(&self, archived: Day, needs: TimeRange) -> Option<Annotation> {
        let since_ms = self.since_ms();
        let deleted =
            TimeRange::new(archived.end_ms().saturating_add(1), since_ms.saturating_sub(1));
        // Retention cuts at the start of a window. Any other instant follows a day that has left, or the reach.
        let is_cut = archived > Day::NONE && since_ms % HOUR_MS == 0 && !deleted.is_empty();
        let text = || {
            let (first, last) = (Day::of(deleted.start_ms), Day::of(deleted.end_ms));
            format!(
                "samples of {first} to {last} (UTC) are missing: the nodes deleted them while archiving was paused"
            )
        };
        (is_cut && deleted.overlaps(needs)).then(|| Annotation::new(Level::Warning, text()))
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
