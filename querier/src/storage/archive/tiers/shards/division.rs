//! Chooses the ranges of series into which an archive read is divided.

use ::archive::select::{SeriesRange, SeriesSubset};
use model::Labels;
use promql::fragment::Fragment;

use super::super::selection::ArchiveSelection;

/// The most shards of a selection that is held whole, and the most that run together. With this many, the shares of three
/// queriers differ by a few percent.
pub(super) const SHARDS_MAX: usize = 32;

/// A read that is too small for this many shards of full size still gets up to this many, for the cores of this process.
const LOCAL_SHARDS: usize = 4;

/// The factor by which such local shards may be smaller than full ones. By default, one takes about a millisecond.
const LOCAL_SHARD_RATIO: usize = 16;

/// A fragment that returns more values of single series is not divided, because its rows could no longer be streamed.
const BUFFERED_CELLS_MAX: usize = 8 << 20;

/// An aggregation holds a selection of up to this size whole. Selecting it range by range searches its labels twice.
const HELD_BYTES_MAX: usize = 64 << 20;

/// A held selection takes at most the query's memory limit divided by this number.
const HELD_LIMIT_PARTS: usize = 8;

/// A selection of this size is held under any limit, so that a subset still has some hundred series.
const HELD_BYTES_MIN: usize = 64 << 10;

/// This many shards of a larger selection take as much memory as a selection that is held whole.
const RANGES_PER_HELD: usize = 4;

/// The most shards of a selection that is not held whole.
const RANGES_MAX: usize = 1 << 14;

/// The shards of a read.
pub(super) struct Division {
    /// The ascending bounds between the shards.
    pub(super) bounds: Vec<Labels>,
    /// The estimated number of series in each shard; empty unless the query is traced or explained.
    pub(super) series: Vec<usize>,
    /// The series of all shards; `None` if each selects its own.
    pub(super) selection: Option<ArchiveSelection>,
}

/// The largest selection that `fragment` holds whole. Only an aggregation can do without all labels.
pub(super) fn held_bytes_max(fragment: &Fragment) -> usize {
    if fragment.aggregate.is_none() {
        return usize::MAX;
    }
    let limit = fragment.account.remaining().map_or(usize::MAX, |it| it.memory_bytes_max);
    (limit / HELD_LIMIT_PARTS).clamp(HELD_BYTES_MIN, HELD_BYTES_MAX)
}

impl Division {
    /// Divides a whole selection into shards of equal work. `None` if it is too small, or if `fragment` cannot be divided.
    pub(super) fn of_selection(
        fragment: &Fragment,
        selection: &ArchiveSelection,
        shard_rollups: usize,
    ) -> Option<Self> {
        let ArchiveSelection { samples, rollups } = selection;
        let series = samples.series().len().max(rollups.series().len());
        let is_reduced = fragment.aggregate.is_some() || fragment.choice.is_some();
        let is_small = series.saturating_mul(fragment.grid.steps) <= BUFFERED_CELLS_MAX;
        let count = shard_count(samples.size() + rollups.size(), shard_rollups);
        if series < 2 || count < 2 || !(is_reduced || is_small) {
            return None;
        }
        let bounds = match samples.size() > rollups.size() {
            true => samples.bounds(count),
            false => rollups.bounds(count),
        };
        let series = series_counts(fragment, &samples.subset().and(rollups.subset()), &bounds);
        Some(Self { bounds, series, selection: Some(selection.clone()) })
    }

    /// Divides a selection that exceeds [`held_bytes_max`] into shards of equal memory.
    pub(super) fn of_subset(
        fragment: &Fragment,
        subset: &SeriesSubset,
        shard_rollups: usize,
    ) -> Self {
        let count = subset.bytes().div_ceil(held_bytes_max(fragment) / RANGES_PER_HELD);
        let bounds =
            subset.bounds(count.clamp(shard_count(subset.size(), shard_rollups), RANGES_MAX));
        Self { series: series_counts(fragment, subset, &bounds), bounds, selection: None }
    }
}

/// The number of shards for a read of `size`: a power of two, so that their bounds stay in place while a selection grows.
fn shard_count(size: usize, shard_rollups: usize) -> usize {
    let small = size.saturating_mul(LOCAL_SHARD_RATIO).checked_div(shard_rollups).unwrap_or(1);
    let count = (small / LOCAL_SHARD_RATIO).max(small.min(LOCAL_SHARDS));
    1 << count.clamp(1, SHARDS_MAX).ilog2()
}

/// Estimates [`Division::series`].
fn series_counts(fragment: &Fragment, subset: &SeriesSubset, bounds: &[Labels]) -> Vec<usize> {
    if fragment.account.observer().is_none() {
        return vec![];
    }
    SeriesRange::between(bounds).iter().map(|range| subset.series_in(range)).collect()
}
