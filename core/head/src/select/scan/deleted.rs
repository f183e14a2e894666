//! Open deletes in a scan: which of its series they affect, and which are left without samples.

use std::sync::Arc;

use hashbrown::HashMap;
use model::deletes::DeletedRanges;
use model::{TenantId, TimeRange};
use promql::source::{SampleBlock, SampleScan};

use super::{DECODED_SAMPLES, HeadScan, HeadSelection, ScanSnapshot, SelectedSeries};
use crate::deletes::{RangeCache, TenantDeletes, window_range};
use crate::sealed_chunks::window_hour;
use crate::state::State;

/// The deletes at a scan's instant.
#[derive(Debug, Default)]
pub(super) struct ScanDeletes {
    /// `None` if none overlaps the scan's range.
    open: Option<Arc<TenantDeletes>>,
    /// Of the series that lose a part of that range.
    pub(super) ranges: HashMap<u32, Arc<DeletedRanges>>,
    /// The series that lose all of it.
    omitted: Vec<u32>,
}

impl ScanDeletes {
    /// Makes room for more series, if any delete applies.
    pub(super) fn reserve(&mut self, series: usize) {
        if self.open.is_some() {
            self.ranges.reserve(series);
            self.omitted.reserve(series);
        }
    }
}

impl ScanSnapshot {
    /// As [`ScanSnapshot::range_of`], from the first window of the series on.
    fn bounds_of(&self, found: &SelectedSeries) -> TimeRange {
        let range = self.range_of(found);
        TimeRange::new(range.start_ms.max(window_range(found.first_hour).start_ms), range.end_ms)
    }

    /// Records what is deleted of a series, and returns whether it stays in the scan.
    #[inline]
    fn filter(
        &mut self,
        found: &mut SelectedSeries,
        pairs: Option<&[u32]>,
        cache: &mut RangeCache<'_>,
    ) -> bool {
        let Some(ranges) = cache.ranges(found.series, pairs) else { return true };
        let bounds = self.bounds_of(found);
        if ranges.covers(bounds) {
            self.deletes.omitted.push(found.series);
            return false;
        }
        found.newest_is_float &= !ranges.contains(found.last_ms);
        if ranges.overlaps(bounds) && !self.is_answered(found) {
            self.deletes.ranges.insert(found.series, ranges);
        }
        true
    }

    /// As [`ScanSnapshot::filter`], for series in memory.
    pub(super) fn filter_in_memory(&mut self, state: &State, series: &mut Vec<SelectedSeries>) {
        let Some(open) = self.deletes.open.clone() else { return };
        let mut cache = open.cache(state);
        series.retain_mut(|found| self.filter(found, None, &mut cache));
    }

    /// As [`ScanSnapshot::filter`], for an evicted series.
    pub(super) fn filter_evicted(
        &mut self,
        state: &State,
        found: &mut SelectedSeries,
        pairs: &[u32],
    ) -> bool {
        let Some(open) = self.deletes.open.clone() else { return true };
        self.filter(found, Some(pairs), &mut open.cache(state))
    }
}

impl HeadSelection<'_> {
    /// Omits what the deletes of `tenant` hide. Comes before any series is added, with the state of the selection's instant.
    pub(crate) fn hiding_deleted(mut self, state: &State, tenant: &TenantId) -> Self {
        self.snapshot.deletes.open = state.deletes.within(tenant, self.snapshot.range).cloned();
        self
    }

    /// The series that deletes leave without samples, ascending. As without deletes, gaps are not detected.
    pub(crate) fn into_hidden(mut self) -> Vec<u32> {
        let Self { snapshot, series, .. } = &mut self;
        let mut hidden = std::mem::take(&mut snapshot.deletes.omitted);
        // Memory only knows the window in which a series begins. If nothing else remains, that has to be read.
        series.retain_mut(|found| {
            let ranges = snapshot.deletes.ranges.get(&found.series);
            let last = ranges.and_then(|it| it.remaining(snapshot.bounds_of(found)).pop());
            let Some(last) = last.filter(|last| last.end_ms < found.last_ms) else { return false };
            found.last_ms = last.end_ms;
            window_hour(last.end_ms) == found.first_hour
        });
        let (mut has_samples, mut block) = (vec![false; series.len()], SampleBlock::default());
        let mut scan = HeadScan::of(self);
        // What cannot be read stays hidden. The scan has recorded the damage.
        while matches!(scan.next(DECODED_SAMPLES, &mut block), Ok(true)) {
            block.series.iter().for_each(|at| has_samples[*at as usize] = true);
        }
        hidden.extend(
            scan.series().iter().zip(has_samples).filter(|(_, has)| !has).map(|(it, _)| it.series),
        );
        hidden.sort_unstable();
        hidden
    }
}
