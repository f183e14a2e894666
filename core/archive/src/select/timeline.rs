//! Which days each tier has of a tenant, and how large they are: for people to look at.

use std::collections::BTreeMap;

use futures::future::{try_join, try_join_all};
use model::{Day, Failure, TenantId, Tier};

use super::catalog::TableKind;
use super::snapshot::ArchiveSnapshot;
use crate::tables::days::days_of_file;

/// What a tier has of a tenant, numbers and native histograms together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierTimeline {
    /// Which one.
    pub tier: Tier,
    /// Rows in all of its files.
    pub rows: u64,
    /// Its days, the oldest first.
    pub spans: Vec<DaySpan>,
}

/// Days without a gap between them. A file with days of several spans counts for the first one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DaySpan {
    /// The oldest day.
    pub first: Day,
    /// The newest day.
    pub last: Day,
    /// How many files have them.
    pub files: u64,
    /// The size of these.
    pub bytes: u64,
}

impl ArchiveSnapshot {
    /// What each tier has of a tenant, the finest first. Only the tables' logs are read.
    ///
    /// # Errors
    /// When a table cannot be read.
    #[chassis::boxed]
    pub async fn timeline(&self, tenant: &TenantId) -> Result<Vec<TierTimeline>, Failure> {
        try_join_all(Tier::ALL.map(|tier| self.timeline_of(tenant, tier))).await
    }

    async fn timeline_of(&self, tenant: &TenantId, tier: Tier) -> Result<TierTimeline, Failure> {
        let table = |kind| self.shared.catalog.files(tenant, kind, &self.archived);
        let (numbers, histograms) =
            try_join(table(TableKind::Numbers(tier)), table(TableKind::Histograms(tier))).await?;
        let (mut days, mut rows) = (BTreeMap::new(), 0);
        for file in numbers.logged().chain(histograms.logged()) {
            rows += file.statistics.rows;
            for (at, (day, _)) in days_of_file(file).into_iter().enumerate() {
                let empty = DaySpan { first: day, last: day, files: 0, bytes: 0 };
                let span = days.entry(day).or_insert(empty);
                if at == 0 {
                    span.files += 1;
                    span.bytes += file.bytes;
                }
            }
        }
        Ok(TierTimeline { tier, rows, spans: joined(days.into_values()) })
    }
}

/// Joins each span with the next one if no day lies between them.
fn joined(ascending: impl Iterator<Item = DaySpan>) -> Vec<DaySpan> {
    let mut spans: Vec<DaySpan> = Vec::new();
    for next in ascending {
        match spans.last_mut().filter(|span| span.last == next.first.previous()) {
            Some(span) => {
                span.last = next.last;
                span.files += next.files;
                span.bytes += next.bytes;
            }
            None => spans.push(next),
        }
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_day_ends_a_span() {
        let span = |first, last, files: u64| DaySpan {
            first: Day(first),
            last: Day(last),
            files,
            bytes: 10 * files,
        };
        let days = [span(1, 1, 2), span(2, 2, 0), span(3, 3, 1), span(5, 5, 1)];
        assert_eq!(joined(days.into_iter()), [span(1, 3, 3), span(5, 5, 1)]);
    }
}
