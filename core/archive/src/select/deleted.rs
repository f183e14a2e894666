//! Applies open deletes to samples and to lists of series.
//!
//! All caches hold unfiltered contents of files, and the filter is applied to what is taken from them. So neither a delete
//! nor an undo has to invalidate them.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::chunk::histogram::Columns;
use model::deletes::{Delete, DeleteFilter, DeleteList, DeleteState, DeletedRanges};
use model::histogram::ResetHint;
use model::{Histogram, Matcher, TenantId, TimeRange};

use super::series_index::SeriesIndex;
use super::snapshot::ArchiveSnapshot;
use crate::raw::DayBuffer;

impl ArchiveSnapshot {
    /// The open deletes that may affect the series of `matchers` in `range`.
    pub(super) fn delete_filter(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> DeleteFilter {
        let applies = |delete: &&Arc<Delete>| {
            delete.tenant == *tenant
                && delete.range.overlaps(range)
                && (delete.state.is_irreversible() || !self.includes_hidden)
                && delete.selectors.iter().any(|selector| may_intersect(matchers, selector))
        };
        self.archived.deletes.open().filter(applies).cloned().collect()
    }
}

/// Whether a series may satisfy both, judging by the values that `matchers` list.
fn may_intersect(matchers: &[Matcher], selector: &[Matcher]) -> bool {
    matchers.iter().filter(|matcher| matcher.is_positive()).all(|matcher| {
        let mut others = selector.iter().filter(|other| other.name() == matcher.name());
        let Some(values) = matcher.listed() else { return true };
        others.all(|other| values.iter().any(|value| other.matches(value)))
    })
}

/// The series that are deleted throughout `range`, ascending.
pub(super) fn deleted_series(
    index: &SeriesIndex,
    filter: &DeleteFilter,
    range: TimeRange,
) -> Vec<u32> {
    let deletes = || filter.deletes().iter().filter(|delete| delete.range.overlaps(range));
    if !deletes().map(|delete| delete.range).collect::<DeletedRanges>().covers(range) {
        return Vec::new();
    }
    let mut ranges: BTreeMap<u32, Vec<TimeRange>> = BTreeMap::new();
    for delete in deletes() {
        for series in index.find_any(&delete.selectors) {
            ranges.entry(series).or_default().push(delete.range);
        }
    }
    ranges.retain(|_, ranges| ranges.iter().copied().collect::<DeletedRanges>().covers(range));
    ranges.into_keys().collect()
}

/// Removes the deleted samples of the series that begins at `start`, which are in time order.
pub(super) fn remove_floats(samples: &mut DayBuffer<f64>, start: usize, deleted: &DeletedRanges) {
    for range in deleted.as_slice() {
        remove(samples, start, *range);
    }
}

/// The same for the histograms of one series.
pub(super) fn remove_histograms(samples: &mut DayBuffer<Arc<Histogram>>, deleted: &DeletedRanges) {
    for range in deleted.as_slice() {
        // The next histogram's hint refers to a deleted one.
        if let Some(position) = remove(samples, 0, *range)
            && let Some(next) = samples.values.get_mut(position)
            && next.hint == ResetHint::NotReset
        {
            Arc::make_mut(next).hint = ResetHint::Unknown;
        }
    }
}

/// As [`remove_histograms`].
pub(super) fn remove_from_columns(columns: &mut Columns, deleted: &DeletedRanges) {
    let (mut kept, mut is_deleted) = (Vec::new(), false);
    for (position, (t, hint)) in columns.timestamps_ms.iter().zip(&mut columns.hints).enumerate() {
        let follows_gap = std::mem::replace(&mut is_deleted, deleted.contains(*t));
        if follows_gap && *hint == ResetHint::NotReset {
            *hint = ResetHint::Unknown;
        }
        kept.extend((!is_deleted).then_some(position));
    }
    columns.keep(&kept);
}

/// Returns the position of the removed samples, if there were any.
fn remove<V>(samples: &mut DayBuffer<V>, start: usize, range: TimeRange) -> Option<usize> {
    let DayBuffer { timestamps_ms, values, starts_ms } = samples;
    let first = start + timestamps_ms[start..].partition_point(|t| *t < range.start_ms);
    let end = first + timestamps_ms[first..].partition_point(|t| *t <= range.end_ms);
    timestamps_ms.drain(first..end);
    values.drain(first..end);
    starts_ms.drain(first.min(starts_ms.len())..end.min(starts_ms.len()));
    (first < end).then_some(first)
}

/// Increases when a delete ends, and again when it is erased, because a running query may have cached its files in between.
/// Deletes that have left the list count as erased.
pub(super) fn purge_generation(list: &DeleteList) -> u64 {
    let steps_left = list.deletes.iter().map(|delete| match delete.state {
        DeleteState::Hidden | DeleteState::Undone | DeleteState::Purging => 2_u64,
        DeleteState::Ended => 1,
        DeleteState::Erased => 0,
    });
    list.last_id.saturating_mul(2).saturating_sub(steps_left.sum())
}
