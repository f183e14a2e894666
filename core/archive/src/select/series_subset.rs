//! A subset of a selection that is too large to be held, by which it is divided into ranges of series.
//!
//! The subset has the series whose hashes end in some zero bits, each with all its rows. So it depends only on the data, and
//! counts a series of many days once, as a selection does.

use std::sync::Arc;

use model::Labels;

use super::selection::SelectedSeries;
use super::series_range::SeriesRange;
use crate::raw::compare_series;

/// The result of a selection of limited size.
#[derive(Debug)]
pub enum Selected<T> {
    /// All series.
    All(T),
    /// The series exceed the size, and have to be selected range by range.
    Subset(SeriesSubset),
}

/// A subset of the series of one or more selections. Its samples and rollups cannot be read.
#[derive(Debug)]
pub struct SeriesSubset(Vec<Arc<SelectedSeries>>);

impl<T> Selected<T> {
    /// Returns all `series`, unless their `subset` shows that some were left out.
    pub(super) fn new(subset: SeriesSubset, series: T) -> Self {
        let is_complete = subset.0.iter().all(|part| part.subset_ratio == 1);
        if is_complete { Self::All(series) } else { Self::Subset(subset) }
    }

    /// The subset, which `of_all` makes if all series were selected.
    pub fn into_subset(self, of_all: impl FnOnce(&T) -> SeriesSubset) -> SeriesSubset {
        match self {
            Self::All(series) => of_all(&series),
            Self::Subset(subset) => subset,
        }
    }
}

impl SeriesSubset {
    pub(super) fn of(selected: &Arc<SelectedSeries>) -> Self {
        Self(vec![Arc::clone(selected)])
    }

    /// The subset of both selections.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    /// The estimated memory of the whole selections.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.weighted().map(|(_, bytes)| bytes).fold(0, usize::saturating_add)
    }

    /// The estimated [size](super::ArchivedSeries::size) of the whole selections.
    #[must_use]
    pub fn size(&self) -> usize {
        let sizes = self.0.iter().map(|part| part.size.saturating_mul(part.subset_ratio));
        sizes.fold(0, usize::saturating_add)
    }

    /// The estimated number of series in `range`.
    #[must_use]
    pub fn series_in(&self, range: &SeriesRange) -> usize {
        let counts = self
            .0
            .iter()
            .map(|part| range.positions(part.series()).len().saturating_mul(part.subset_ratio));
        counts.max().unwrap_or(0)
    }

    /// The ascending bounds between at most `count` ranges, whose selections take about equal memory.
    #[must_use]
    pub fn bounds(&self, count: usize) -> Vec<Labels> {
        let mut series: Vec<(&Labels, usize)> = self.weighted().collect();
        // The stable sort merges runs that are already sorted.
        series.sort_by(|(a, _), (b, _)| compare_series(a, b));
        let range_bytes = self.bytes().div_ceil(count.max(1));
        let mut bounds = Vec::new();
        let mut before = 0_usize;
        for same in series.chunk_by(|(a, _), (b, _)| a == b) {
            if before >= range_bytes.saturating_mul(bounds.len() + 1) {
                bounds.push(same[0].0.clone());
            }
            before = same.iter().map(|(_, bytes)| *bytes).fold(before, usize::saturating_add);
        }
        bounds
    }

    /// Each series of the subset, with the memory of all series that it represents.
    fn weighted(&self) -> impl Iterator<Item = (&Labels, usize)> {
        self.0.iter().flat_map(|part| {
            part.series().iter().enumerate().map(|(position, labels)| {
                (labels, part.series_bytes(position).saturating_mul(part.subset_ratio))
            })
        })
    }
}
