//! OpenMetrics' `_created` lines as the start timestamps of the samples before them, for `created-timestamp-zero-ingestion`.
//!
//! The line comes last, so it is found by reading ahead. Each line is read ahead once, which keeps the time linear.

use exposition::{Fault, Lines, labels};
use model::TimestampMs;
use model::labels::METRIC_NAME;

use super::{MetricKind, PageEntry, SampleEntry};

const SUFFIX: &str = "_created";

/// How far a page has been read ahead, and what was found.
#[derive(Debug, Clone, Default)]
pub(super) struct CreatedLines {
    /// The bytes of the page that remain after that; `None` at first.
    unread: Option<usize>,
    next: Option<(MetricPoint, TimestampMs)>,
}

/// What the lines of one counter, histogram or summary have in common.
#[derive(Debug, Clone, Default)]
struct MetricPoint {
    /// With the line's suffix.
    name: String,
    /// Sorted, without `le` or `quantile`.
    labels: Vec<(String, String)>,
}

impl CreatedLines {
    /// The next entry of `lines`, which read `page`, that is not a `_created` line.
    pub(super) fn entry(
        &mut self,
        page: &[u8],
        lines: &mut Lines<'_>,
        made: &mut Vec<u8>,
    ) -> Result<Option<PageEntry>, Fault> {
        loop {
            let mut entry = lines.open_metrics_entry(made)?;
            let Some(PageEntry::Sample(sample)) = &mut entry else { return Ok(entry) };
            let Some(point) = MetricPoint::read(page, sample) else { return Ok(entry) };
            if point.name.ends_with(SUFFIX) {
                continue;
            }
            if self.unread.is_none_or(|unread| lines.rest().len() < unread) {
                let mut ahead = lines.clone();
                self.next = next_created(page, &mut ahead);
                self.unread = Some(ahead.rest().len());
            }
            let own = self.next.as_ref().filter(|(created, _)| {
                point.name.starts_with(&created.name) && point.labels == created.labels
            });
            sample.start_ms = own.map(|(_, start_ms)| *start_ms).filter(|ms| *ms != 0);
            return Ok(entry);
        }
    }
}

/// Reads up to the next `_created` line of the family, and returns it without that suffix.
fn next_created(page: &[u8], lines: &mut Lines<'_>) -> Option<(MetricPoint, TimestampMs)> {
    // The caller reports a malformed line when it gets there.
    while let Ok(Some(PageEntry::Sample(sample))) = lines.open_metrics_entry(&mut Vec::new()) {
        let Some(mut point) = MetricPoint::read(page, &sample) else { continue };
        if point.name.ends_with(SUFFIX) {
            point.name.truncate(point.name.len() - SUFFIX.len());
            #[expect(clippy::cast_possible_truncation, reason = "milliseconds are whole")]
            let start_ms = (sample.value * 1_000.0) as TimestampMs;
            return Some((point, start_ms));
        }
    }
    None
}

impl MetricPoint {
    /// `None` if its type has no start timestamp, or its labels are invalid.
    fn read(page: &[u8], sample: &SampleEntry) -> Option<Self> {
        let ignored = match sample.kind {
            MetricKind::Counter => None,
            MetricKind::Histogram => Some("le"),
            MetricKind::Summary => Some("quantile"),
            _ => return None,
        };
        let mut point = Self::default();
        for (name, value) in labels(sample.series.at.of(page), sample.kind).ok()? {
            if name == METRIC_NAME {
                point.name = value.into_owned();
            } else if Some(&*name) != ignored {
                point.labels.push((name.into_owned(), value.into_owned()));
            }
        }
        point.labels.sort_unstable();
        Some(point)
    }
}
