//! Reads of a querier that has an archive and no ingesters.
//!
//! The archive's newest day takes the place of what partitions report: all times up to its end are read from the archive.
//! Later times have no samples, and their queries get a warning.

use cluster::client::{FragmentStream, SourceId};
use model::{Day, Failure, TimestampMs};
use promql::annotation::{Annotation, Level};
use promql::fragment::Fragment;
use sources::ONLY_ARCHIVE_WARNING;

use super::super::read_basis::annotated;
use super::{ArchiveClient, PartitionAnswers, without_names};

impl ArchiveClient {
    /// Notes where the archive ends. Returns the newest day that has the samples of all partitions.
    pub(super) async fn observe_archive_end(&self) -> Result<Day, Failure> {
        let snapshot = self.archive.snapshot().await?;
        self.completeness.observe(after(snapshot.archived()), TimestampMs::MAX);
        Ok(snapshot.shipped())
    }

    /// Answers `fragment` with the archive as its only source.
    pub(super) async fn run_on_archive_only(
        &self,
        fragment: Fragment,
    ) -> Result<FragmentStream, Failure> {
        let shipped = self.observe_archive_end().await?;
        let messages = if self.needs_archive(&fragment) {
            let boundary = self.completeness.boundary();
            without_names(&fragment, self.run_with_archive(&fragment, boundary, None).await?)
        } else {
            PartitionAnswers::empty([SourceId::Archive]).without_series()
        };
        let Some(text) = end_warning(shipped, fragment.needs().end_ms) else { return Ok(messages) };
        Ok(annotated(messages, vec![Annotation::new(Level::Warning, text)]))
    }

    /// The warning for a read up to `end_ms` whose result has no annotations. Call it before the read, since the archive may grow.
    pub(crate) async fn archive_end_warning(
        &self,
        end_ms: TimestampMs,
    ) -> Result<Option<String>, Failure> {
        if self.ingesters.is_some() {
            return Ok(None);
        }
        Ok(end_warning(Box::pin(self.observe_archive_end()).await?, end_ms))
    }
}

fn end_warning(shipped: Day, end_ms: TimestampMs) -> Option<String> {
    if end_ms < after(shipped) {
        return None;
    }
    let extent = match shipped {
        Day::NONE => "has no compacted day yet".to_owned(),
        day => format!("ends with {day} (UTC)"),
    };
    Some(format!(
        "{ONLY_ARCHIVE_WARNING}, which {extent}; newer samples are missing unless they were imported or restored"
    ))
}

/// The first instant after `day`.
fn after(day: Day) -> TimestampMs {
    if day == Day::NONE { TimestampMs::MIN } else { day.end_ms() + 1 }
}
