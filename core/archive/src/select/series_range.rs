//! Ranges of series in the order of the archive, by which a large selection is divided into shards.
//!
//! A range is bounded by labels, not by positions. So adjacent ranges have every series exactly once, even if they are
//! selected from different snapshots or in different processes.

use std::ops::Range;

use model::{Failure, Labels};

use super::row_groups::RowGroup;
use super::series_index::SeriesIndex;
use crate::raw::compare_series;

/// The series between two positions in the order of [`compare_series`]. The default is all series.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SeriesRange {
    /// The inclusive lower bound.
    pub from: Option<Labels>,
    /// The exclusive upper bound.
    pub until: Option<Labels>,
}

impl SeriesRange {
    /// All series.
    pub const ALL: &Self = &Self { from: None, until: None };

    /// The ranges before, between and after ascending `bounds`.
    #[must_use]
    pub fn between(bounds: &[Labels]) -> Vec<Self> {
        let bounds = || bounds.iter().cloned().map(Some);
        let pairs = [None].into_iter().chain(bounds()).zip(bounds().chain([None]));
        pairs.map(|(from, until)| Self { from, until }).collect()
    }

    /// Which of the sorted `series` it contains.
    #[must_use]
    pub fn positions(&self, series: &[Labels]) -> Range<usize> {
        self.search(series.len(), |bound| {
            series.partition_point(|labels| compare_series(labels, bound).is_lt())
        })
    }

    /// Whether a row group may have any series of this range. That is known once the row group's labels have been read.
    pub(super) fn may_overlap(&self, group: &RowGroup) -> bool {
        let Some(Some(extent)) = group.file.series_extent(group.number).get() else { return true };
        self.from.as_ref().is_none_or(|from| compare_series(from, extent.end()).is_le())
            && self.until.as_ref().is_none_or(|until| compare_series(extent.start(), until).is_lt())
    }

    /// Which of the series that were `found` in a row group it contains.
    pub(super) fn narrow<'a>(
        &self,
        index: &SeriesIndex,
        found: &'a [u32],
    ) -> Result<&'a [u32], Failure> {
        let mut encoded = vec![];
        let mut failed = None;
        let mut is_before = |series: u32, bound: &Labels| {
            let labels =
                index.labels(series, &mut encoded).map_err(|failure| failed = Some(failure));
            labels.is_ok_and(|labels| compare_series(&labels, bound).is_lt())
        };
        let positions = self
            .search(found.len(), |bound| found.partition_point(|series| is_before(*series, bound)));
        failed.map_or(Ok(&found[positions]), Err)
    }

    /// Its positions among `count` sorted series, of which `before` counts those below a bound.
    fn search(&self, count: usize, mut before: impl FnMut(&Labels) -> usize) -> Range<usize> {
        let start = self.from.as_ref().map_or(0, &mut before);
        start..self.until.as_ref().map_or(count, before).max(start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::select::series_index::tests::index_of;

    #[test]
    fn adjacent_ranges_have_every_series_once() {
        let labels = |name: &str| Labels::from_pairs([("__name__", name)]);
        let series = ["a", "b", "d", "e"].map(labels);
        let index = index_of(&series);
        // Bounds need not be series of this snapshot.
        let ranges = SeriesRange::between(&["b", "c", "cc"].map(labels));
        let positions: Vec<_> = ranges.iter().map(|range| range.positions(&series)).collect();
        assert_eq!(positions, [0..1, 1..2, 2..2, 2..4]);
        let narrowed = ranges.iter().map(|range| range.narrow(&index, &[0, 1, 3]).unwrap());
        assert_eq!(narrowed.collect::<Vec<_>>(), [&[0][..], &[1], &[], &[3]]);
    }
}
