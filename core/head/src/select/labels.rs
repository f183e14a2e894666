//! Questions about series and metadata, over all heads of a node.

use std::sync::Arc;

use model::metadata::FamilyMetadata;
use model::series::SeriesRequest;
use model::{FailureKind, Labels, Matcher, TenantId, TimeRange};
use promql::op::OpError;
use promql::roster::labels_bytes;

use crate::head::Head;
use crate::select::evicted::{EvictedSelection, SERIES_UNDER_LOCK, visit_found};
use crate::select::hidden::HiddenSeries;
use crate::select::matching::Search;
use crate::select::prematch::prematch_request;
use crate::select::scan::in_range;
use crate::state::State;

/// Series and label values that may be checked for a list at once, in all heads together. Listing a series takes about a
/// microsecond.
const SERIES_AT_ONCE_MAX: u64 = 512;

/// Sets of matchers that a request for such a list may have.
const SETS_AT_ONCE_MAX: usize = 16;

/// Is called with the size of a list in bytes as it grows, and may refuse it.
pub(super) type Charge<'a> = &'a mut dyn FnMut(usize) -> Result<(), OpError>;

/// Labels of the series that a request asks for: sorted, each once.
///
/// # Errors
/// When those that are gathered at a time take more than `bytes_max`, or an evicted page cannot be read.
pub fn series(
    heads: &[Arc<Head>],
    request: &SeriesRequest,
    bytes_max: usize,
) -> Result<Vec<Labels>, OpError> {
    charged_series(heads, request, bytes_max, &mut |_| Ok(()))
}

/// As [`series`]. `charge` is called with the size of the list in bytes as it grows.
///
/// # Errors
/// As [`series`], and those of `charge`.
pub fn charged_series(
    heads: &[Arc<Head>],
    request: &SeriesRequest,
    bytes_max: usize,
    charge: Charge<'_>,
) -> Result<Vec<Labels>, OpError> {
    let (mut found, mut buffer, mut bytes) = (Vec::new(), Vec::new(), 0);
    let keep_first = |found: &mut Vec<Labels>| {
        found.sort_unstable();
        found.dedup();
        truncate(found, request.limit);
    };
    // There may be many more on disk than fit into memory.
    let gathered_max = request.limit.saturating_mul(2).max(SERIES_UNDER_LOCK);
    for head in heads {
        let request = &*prematch_request(head, request);
        let hidden = HiddenSeries::of(head, request)?;
        let (refs, evicted) = find(head, &head.read(), request);
        visit_found(head, &refs, evicted, &mut |state, series, pairs| {
            if hidden.contains(series) {
                return Ok(());
            }
            if request.limit > 0 && found.len() >= gathered_max {
                keep_first(&mut found);
                bytes = found.iter().map(labels_bytes).sum();
            }
            let labels = state.index.labels(pairs, &mut buffer);
            bytes += labels_bytes(&labels);
            found.push(labels);
            if bytes <= bytes_max { charge(bytes) } else { Err(too_many_series(bytes_max)) }
        })?;
    }
    keep_first(&mut found);
    Ok(found)
}

/// As [`series`], if they are few and in memory, so that the caller needs no other thread.
pub fn series_at_once(
    heads: &[Arc<Head>],
    request: &SeriesRequest,
    bytes_max: usize,
) -> Option<Vec<Labels>> {
    let mut left = SERIES_AT_ONCE_MAX;
    for head in heads {
        if HiddenSeries::may_exist(head, request) {
            return None;
        }
        quick_searches(&head.read(), request, &mut left)?;
    }
    series(heads, request, bytes_max).ok()
}

/// Metadata of a tenant's families, or of one: sorted, each family once.
pub fn metadata(
    heads: &[Arc<Head>],
    tenant: &TenantId,
    family: Option<&str>,
) -> Vec<FamilyMetadata> {
    crate::metadata::merge(heads.iter().map(|head| {
        let state = head.read();
        let tenant = state
            .index
            .find_tenant(tenant.as_str())
            .filter(|_| !state.deletes.hides_metadata(tenant));
        tenant.map_or_else(Vec::new, |tenant| state.metadata.list(tenant, family))
    }))
}

/// The series that a request asks for: the refs of those in memory, and those that are evicted.
fn find<'a>(
    head: &'a Head,
    state: &State,
    request: &SeriesRequest,
) -> (Vec<u32>, EvictedSelection<'a>) {
    let searches = searches(state, request);
    let evicted = EvictedSelection::new(head, state, &searches, request.range);
    (in_memory(state, &searches, request.range), evicted)
}

/// Refs of the series in memory that a request asks for, ascending.
pub(super) fn selected(state: &State, request: &SeriesRequest, hidden: &HiddenSeries) -> Vec<u32> {
    let mut refs = in_memory(state, &searches(state, request), request.range);
    refs.retain(|series| !hidden.contains(*series));
    refs
}

/// One for each of a request's sets of matchers; none if the head has nothing of its range.
pub(super) fn searches(state: &State, request: &SeriesRequest) -> Vec<Search> {
    let search = |set: &[Matcher]| Search::new(state, &request.tenant, set);
    match &request.matcher_sets[..] {
        _ if state.held(request.range).is_empty() => Vec::new(),
        [] => vec![search(&[])],
        sets => sets.iter().map(|set| search(set)).collect(),
    }
}

/// As [`searches`], if they need no evicted pages, and no more [checks](Search::checks) than are `left`. Subtracts those.
pub(super) fn quick_searches(
    state: &State,
    request: &SeriesRequest,
    left: &mut u64,
) -> Option<Vec<Search>> {
    let (sets, range) = (&request.matcher_sets, state.held(request.range));
    if range.is_empty() {
        return Some(Vec::new());
    }
    if !(1..=SETS_AT_ONCE_MAX).contains(&sets.len()) {
        return None;
    }
    let search = |set: &Vec<Matcher>| {
        let search = Search::quick(state, &request.tenant, set, *left)?;
        *left -= search.checks();
        let has_evicted = state.evicted.may_overlap(range) && search.may_find_evicted(state);
        (!has_evicted).then_some(search)
    };
    sets.iter().map(search).collect()
}

fn in_memory(state: &State, searches: &[Search], range: TimeRange) -> Vec<u32> {
    let refs = matching_refs(state, searches);
    in_range(state, &refs, state.held(range)).map(|found| found.series).collect()
}

/// The series in memory that any of `searches` finds, ascending.
pub(super) fn matching_refs(state: &State, searches: &[Search]) -> Vec<u32> {
    let mut refs: Vec<u32> = searches.iter().flat_map(|search| search.find(state)).collect();
    if searches.len() > 1 {
        refs.sort_unstable();
        refs.dedup();
    }
    refs
}

fn too_many_series(bytes_max: usize) -> OpError {
    let message = format!(
        "the labels of the series need more than {bytes_max} bytes on this ingester (--ingester.query-bytes-max); \
         select fewer series, a shorter time range, or set limit"
    );
    OpError::new(FailureKind::Execution, "err-varve-query-memory", message)
}

pub(super) fn truncate<T>(list: &mut Vec<T>, limit: usize) {
    if limit > 0 {
        list.truncate(limit);
    }
}
