//! The sorted and compressed labels of an earlier copy, which later copies write again unchanged.
//!
//! Building, sorting and compressing labels costs several times as much as the rest of a copy. Series that are not cached go
//! into a separate object, and cached series without new samples get an empty row. Once these two kinds of rows add up to the
//! size of the cache, it is dropped, and the next copy fills it again. So its size follows the number of active series.

use model::SeriesRef;

use crate::inbox::SeriesColumns;

/// What a partition's copy passes to the next one. It only affects speed.
#[derive(Debug, Default)]
pub struct LabelCache {
    /// The row groups of each object.
    pub(super) objects: Vec<Vec<SeriesColumns>>,
    /// Sorted by ref once the cache is filled.
    pub(super) series: Vec<CachedSeries>,
    pub(super) is_filled: bool,
    /// The position after the last hit. Series are mostly looked up in order.
    next: usize,
    /// Hits of the current copy.
    hits: usize,
    /// Misses and empty rows of all copies since the cache was filled.
    waste: usize,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct CachedSeries {
    pub(super) series: SeriesRef,
    /// Refs are reused, so they do not identify a series.
    pub(super) fingerprint: u64,
    pub(super) object: u32,
    pub(super) row: u32,
}

impl LabelCache {
    /// The position of a series in [`Self::series`].
    pub(super) fn find(&mut self, series: SeriesRef, fingerprint: u64) -> Option<usize> {
        if !self.is_filled {
            return None;
        }
        let found = match self.series.get(self.next) {
            Some(next) if next.series == series => Some(self.next),
            _ => self.series.binary_search_by_key(&series, |it| it.series).ok(),
        };
        let found = found.filter(|at| self.series[*at].fingerprint == fingerprint);
        match found {
            Some(at) => (self.next, self.hits) = (at + 1, self.hits + 1),
            None => self.waste += 1,
        }
        found
    }

    /// The cache for the next copy.
    pub(super) fn end_copy(mut self) -> Self {
        if self.is_filled {
            self.waste += self.series.len().saturating_sub(self.hits);
        } else {
            self.series.sort_unstable_by_key(|it| it.series);
            self.series.shrink_to_fit();
        }
        if self.waste >= self.series.len() {
            return Self::default();
        }
        Self { is_filled: true, next: 0, hits: 0, ..self }
    }
}
