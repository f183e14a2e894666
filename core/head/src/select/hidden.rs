//! The series that lists of series and labels omit, because deletes hide all their samples in the requested range.

use std::borrow::Cow;

use model::series::SeriesRequest;
use model::{Matcher, TenantId, TimeRange};
use promql::op::OpError;
use promql::source::Selection;

use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::select::evicted::EvictedSelection;
use crate::select::plan::ScanPlan;
use crate::select::scan::HeadSelection;

/// Refs of one head, ascending. Finding them may read the store, so the caller must not hold the head's lock.
#[derive(Debug, Default)]
pub(super) struct HiddenSeries(pub(super) Vec<u32>);

impl HiddenSeries {
    /// Those among the series of a request.
    pub(super) fn of(head: &Head, request: &SeriesRequest) -> Result<Self, OpError> {
        let SeriesRequest { tenant, matcher_sets, range, .. } = request;
        let mut hidden = Vec::new();
        for matchers in selectors(head, tenant, matcher_sets, *range).iter() {
            let (mut selection, evicted) = select(head, tenant, matchers, *range);
            selection.add_evicted(evicted, None, None)?;
            hidden.append(&mut selection.into_hidden());
        }
        Ok(Self::sorted(hidden))
    }

    /// Those among all of a tenant's series in memory.
    pub(super) fn in_memory(head: &Head, tenant: &TenantId, range: TimeRange) -> Self {
        let hidden =
            |matchers: &Vec<Matcher>| select(head, tenant, matchers, range).0.into_hidden();
        Self::sorted(selectors(head, tenant, &[], range).iter().flat_map(hidden).collect())
    }

    fn sorted(mut refs: Vec<u32>) -> Self {
        refs.sort_unstable();
        refs.dedup();
        Self(refs)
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

/// `sets`, or without any, the selectors of the deletes; none if no delete applies.
fn selectors<'a>(
    head: &Head,
    tenant: &TenantId,
    sets: &'a [Vec<Matcher>],
    range: TimeRange,
) -> Cow<'a, [Vec<Matcher>]> {
    let state = head.read();
    match state.deletes.within(tenant, state.held(range)) {
        None => Cow::Borrowed(&[]),
        Some(_) if !sets.is_empty() => Cow::Borrowed(sets),
        Some(open) => {
            let filter = open.filter.within(range);
            filter.deletes().iter().flat_map(|delete| &delete.selectors).cloned().collect()
        }
    }
}

fn select<'a>(
    head: &'a Head,
    tenant: &TenantId,
    matchers: &[Matcher],
    range: TimeRange,
) -> (HeadSelection<'a>, EvictedSelection<'a>) {
    let plan = ScanPlan { needs_starts: false, ..ScanPlan::ALL };
    head.select_series(&Selection { tenant, matchers, range }, None, plan)
}
