//! The series that lists of series and labels omit, because deletes hide all their samples in the requested range.

use model::series::SeriesRequest;
use model::{Matcher, TenantId, TimeRange};
use promql::op::OpError;

use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::select::evicted::EvictedSelection;
use crate::select::labels::matching_refs;
use crate::select::matching::Search;
use crate::select::plan::ScanPlan;
use crate::select::scan::HeadScan;

/// Refs of one head, ascending. Finding them may read the store, so the caller must not hold the head's lock.
#[derive(Debug, Default)]
pub(super) struct HiddenSeries(pub(super) Vec<u32>);

impl HiddenSeries {
    /// Those among the series of a request.
    pub(super) fn of(head: &Head, request: &SeriesRequest) -> Result<Self, OpError> {
        let begun = begin(head, &request.tenant, &request.matcher_sets, request.range);
        let Some((mut scan, evicted)) = begun else { return Ok(Self::default()) };
        scan.add_evicted(evicted, None, None)?;
        Ok(Self(scan.into_hidden()))
    }

    /// Those among all of a tenant's series in memory.
    pub(super) fn in_memory(head: &Head, tenant: &TenantId, range: TimeRange) -> Self {
        Self(
            begin(head, tenant, &[], range).map(|(scan, _)| scan.into_hidden()).unwrap_or_default(),
        )
    }

    /// Whether there may be some for a request.
    pub(super) fn may_exist(head: &Head, request: &SeriesRequest) -> bool {
        let state = head.read();
        state.deletes.within(&request.tenant, state.held(request.range)).is_some()
    }

    #[inline]
    pub(super) fn contains(&self, series: u32) -> bool {
        self.0.binary_search(&series).is_ok()
    }

    /// Whether one of them is in this page.
    pub(super) fn is_in_page(&self, number: u32) -> bool {
        self.0.binary_search_by_key(&number, |series| series / PAGE_LEN).is_ok()
    }
}

/// A scan over the series of `sets`, or without any, over those that deletes select; `None` if no delete applies.
fn begin<'a>(
    head: &'a Head,
    tenant: &TenantId,
    sets: &[Vec<Matcher>],
    range: TimeRange,
) -> Option<(HeadScan<'a>, EvictedSelection<'a>)> {
    let state = head.read();
    let filter = state.deletes.within(tenant, state.held(range))?.filter.within(range);
    let deleted = filter.deletes().iter().flat_map(|it| &it.selectors).filter(|_| sets.is_empty());
    let searches: Vec<_> =
        sets.iter().chain(deleted).map(|set| Search::new(&state, tenant, set)).collect();
    let plan = ScanPlan { needs_starts: false, ..ScanPlan::ALL };
    let mut scan = HeadScan::new(head, &state, &matching_refs(&state, &searches), range, plan);
    scan.hide_deleted(&state, tenant);
    Some((scan, EvictedSelection::new(head, &state, &searches, range)))
}
