//! From a series to its deleted time ranges. Nothing is allocated for a series that no delete selects.

use std::sync::Arc;

use super::Delete;
use crate::{Labels, TimeRange, TimestampMs};

/// Some deletes of one tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeleteFilter(Vec<Arc<Delete>>);

/// Time ranges that are sorted, and neither overlap nor touch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeletedRanges(Vec<TimeRange>);

impl DeleteFilter {
    /// Whether it has no delete.
    #[inline]
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Its deletes.
    #[inline]
    #[must_use]
    pub fn deletes(&self) -> &[Arc<Delete>] {
        &self.0
    }

    /// The deletes that overlap `range`.
    #[must_use]
    pub fn within(&self, range: TimeRange) -> Self {
        self.0.iter().filter(|delete| delete.range.overlaps(range)).cloned().collect()
    }

    /// Whether any delete overlaps `range`.
    #[inline]
    #[must_use]
    pub fn overlaps(&self, range: TimeRange) -> bool {
        self.0.iter().any(|delete| delete.range.overlaps(range))
    }

    /// What is deleted of a series.
    #[inline]
    #[must_use]
    pub fn ranges(&self, labels: &Labels) -> DeletedRanges {
        self.ranges_by(|name| labels.get(name).unwrap_or_default())
    }

    /// As [`Self::ranges`]. `value_of` returns the empty string for a missing label.
    #[must_use]
    pub fn ranges_by<'a>(&self, value_of: impl Fn(&str) -> &'a str) -> DeletedRanges {
        self.0.iter().filter(|it| it.matches_by(&value_of)).map(|it| it.range).collect()
    }
}

impl FromIterator<Arc<Delete>> for DeleteFilter {
    fn from_iter<I: IntoIterator<Item = Arc<Delete>>>(deletes: I) -> Self {
        Self(deletes.into_iter().collect())
    }
}

impl DeletedRanges {
    /// Whether nothing is deleted.
    #[inline]
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ranges, oldest first.
    #[inline]
    #[must_use]
    pub fn as_slice(&self) -> &[TimeRange] {
        &self.0
    }

    /// Whether the sample at `t` is deleted.
    #[inline]
    #[must_use]
    pub fn contains(&self, t: TimestampMs) -> bool {
        self.0.iter().any(|deleted| deleted.contains(t))
    }

    /// Whether a part of `range` is deleted.
    #[inline]
    #[must_use]
    pub fn overlaps(&self, range: TimeRange) -> bool {
        self.0.iter().any(|deleted| deleted.overlaps(range))
    }

    /// Whether all of `range` is deleted.
    #[inline]
    #[must_use]
    pub fn covers(&self, range: TimeRange) -> bool {
        self.0.iter().any(|it| it.start_ms <= range.start_ms && range.end_ms <= it.end_ms)
    }

    /// The parts of `range` that are not deleted, oldest first.
    #[must_use]
    pub fn remaining(&self, range: TimeRange) -> Vec<TimeRange> {
        let (mut parts, mut start_ms) = (Vec::new(), range.start_ms);
        for deleted in self.0.iter().filter(|deleted| deleted.overlaps(range)) {
            if start_ms < deleted.start_ms {
                parts.push(TimeRange::new(start_ms, deleted.start_ms - 1));
            }
            let Some(next_ms) = deleted.end_ms.checked_add(1) else { return parts };
            start_ms = next_ms;
        }
        if start_ms <= range.end_ms {
            parts.push(TimeRange::new(start_ms, range.end_ms));
        }
        parts
    }
}

impl FromIterator<TimeRange> for DeletedRanges {
    fn from_iter<I: IntoIterator<Item = TimeRange>>(ranges: I) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        ranges.sort_unstable_by_key(|range| range.start_ms);
        ranges.dedup_by(|next, kept| {
            let touches = next.start_ms <= kept.end_ms.saturating_add(1);
            if touches {
                kept.end_ms = kept.end_ms.max(next.end_ms);
            }
            touches
        });
        Self(ranges)
    }
}
