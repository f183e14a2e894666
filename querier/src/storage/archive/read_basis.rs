//! What one attempt of a fragment takes as complete: one boundary between the archive and the partitions, and one snapshot.

use ::archive::incomplete::IncompleteReason;
use ::archive::select::ArchiveSnapshot;
use cluster::FragmentMessage;
use cluster::client::{CatalogVersion, FragmentStream, SourceId};
use futures::stream::StreamExt;
use model::{Day, TimeRange, TimestampMs};
use promql::annotation::{Annotation, Level};

const HOUR_MS: i64 = 3_600_000;

/// The time from which all partitions have every sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Boundary {
    pub(super) since_ms: TimestampMs,
}

/// The archive's part in a read. It is decided after the partitions have answered, so the snapshot has all that had left them.
#[derive(Debug, Clone)]
pub(super) struct ReadBasis {
    pub(super) boundary: Boundary,
    /// The catalog that the partitions' answers require; `None` if one of them names none, or may be stale.
    pub(super) required: Option<CatalogVersion>,
    pub(super) archive: ArchiveSnapshot,
}

impl Boundary {
    /// The times of which the partitions have every sample.
    pub(super) const fn complete(self) -> TimeRange {
        TimeRange::new(self.since_ms, TimestampMs::MAX)
    }

    /// The first instant of the first day that the partitions have whole. An import can end within a day, whose rollups
    /// in the archive may include later samples of the partitions. So all of that day is joined sample by sample.
    pub(super) fn whole_days_since_ms(self) -> TimestampMs {
        Day::of(self.since_ms.saturating_sub(1)).end_ms().saturating_add(1)
    }

    /// A warning if `needs` includes times that partitions have deleted after `archived`, the archive's newest day.
    fn deletion_warning(self, archived: Day, needs: TimeRange) -> Option<String> {
        let since_ms = self.since_ms;
        let deleted =
            TimeRange::new(archived.end_ms().saturating_add(1), since_ms.saturating_sub(1));
        // Retention cuts at the start of a window. Any other instant follows a day that has left, or the reach.
        let is_cut = archived > Day::NONE && since_ms % HOUR_MS == 0 && !deleted.is_empty();
        (is_cut && deleted.overlaps(needs)).then(|| {
            let first = Day::of(deleted.start_ms);
            let last = Day::of(deleted.end_ms);
            format!(
                "samples of {first} to {last} (UTC) are missing: the nodes deleted them while archiving was paused"
            )
        })
    }
}

impl ReadBasis {
    /// Whether the snapshot also completes a later answer of the partitions, because nothing has left them in between.
    pub(super) fn completes(&self, boundary: Boundary, required: Option<CatalogVersion>) -> bool {
        self.boundary == boundary && required.is_some() && self.required == required
    }

    /// Why samples of `needs` may be missing on both sides.
    pub(super) fn warnings(&self, needs: TimeRange) -> Vec<Annotation> {
        let restoring = IncompleteReason::Restoring.warning();
        let restoring = self.archive.is_restoring().then(|| restoring.to_owned());
        let deleted = self.boundary.deletion_warning(self.archive.archived(), needs);
        restoring.into_iter().chain(deleted).map(|it| Annotation::new(Level::Warning, it)).collect()
    }
}

/// Adds `added` to the annotations of the archive's part of `messages`.
pub(super) fn annotated(messages: FragmentStream, added: Vec<Annotation>) -> FragmentStream {
    if added.is_empty() {
        return messages;
    }
    let messages = messages.map(move |mut message| {
        if let Ok(FragmentMessage::End { source: SourceId::Archive, annotations, .. }) =
            &mut message
        {
            annotations.retain(|annotation| !added.contains(annotation));
            annotations.extend_from_slice(&added);
        }
        message
    });
    messages.boxed()
}
