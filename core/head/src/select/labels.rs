//! Questions about series and metadata, over all heads of a node.

use std::sync::Arc;

use hashbrown::HashSet;
use model::metadata::FamilyMetadata;
use model::series::SeriesRequest;
use model::{FailureKind, Labels, Matcher, TenantId};
use promql::op::OpError;
use promql::roster::labels_bytes;

use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::select::evicted::{EvictedSelection, visit_first_page};
use crate::select::hidden::HiddenSeries;
use crate::select::matching::Search;
use crate::select::prematch::prematch_request;
use crate::select::scan::in_range;
use crate::select::steps::{Outdated, SERIES_UNDER_LOCK, SteppedRead, end_step, step_len};
use crate::state::State;

/// A list with a lower limit still gathers this many series, so that a small selection yields the first in sorted order.
const GATHERED_MIN: usize = 1024;

/// Series and label values that may be checked for a list at once, in all heads together. Listing a series takes about a
/// microsecond.
const SERIES_AT_ONCE_MAX: u64 = 512;

/// Sets of matchers that a request for such a list may have.
const SETS_AT_ONCE_MAX: usize = 16;

/// Is called with the size of a list in bytes as it grows, and may refuse it.
pub(super) type Charge<'a> = &'a mut dyn FnMut(usize) -> Result<(), OpError>;

/// The labels of series while they are gathered.
struct SeriesList<'a> {
    found: Vec<Labels>,
    /// The memory of `found`.
    bytes: usize,
    bytes_max: usize,
    charge: Charge<'a>,
    /// The search stops at this many series.
    wanted: usize,
    /// The series of the current head that are hidden, or listed for an earlier selector.
    hidden: HiddenSeries,
    listed: HashSet<u32>,
    /// The series of the current selector.
    refs: Vec<u32>,
    buffer: Vec<u8>,
}

/// Labels of the series that a request asks for: sorted, each once. With a limit, they may be any of these.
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
    let wanted = if request.limit == 0 { usize::MAX } else { request.limit.max(GATHERED_MIN) };
    let mut list = SeriesList::new(wanted, bytes_max, charge);
    for head in heads {
        if list.add_head(head, request)? {
            break;
        }
    }
    list.sort();
    truncate(&mut list.found, request.limit);
    Ok(list.found)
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
    crate::metadata::merge(heads.iter().map(|head| families(head, tenant, family)))
}

fn families(head: &Head, tenant: &TenantId, family: Option<&str>) -> Vec<FamilyMetadata> {
    let mut all = Vec::new();
    let mut first = family.unwrap_or_default().to_owned();
    let count = if family.is_some() { 1 } else { step_len() };
    loop {
        let state = head.read();
        let number = state.index.find_tenant(tenant.as_str());
        let Some(number) = number.filter(|_| !state.deletes.hides_metadata(tenant)) else {
            return Vec::new();
        };
        let mut rest = state.metadata.list(number, &first);
        let mut part: Vec<FamilyMetadata> = rest.by_ref().take(count).collect();
        let next = rest.next().filter(|_| family.is_none());
        drop(rest);
        drop(state);
        end_step(part.len());
        part.retain(|it| family.is_none_or(|wanted| it.family == wanted));
        all.append(&mut part);
        let Some(next) = next else { return all };
        first = next.family;
    }
}

impl<'a> SeriesList<'a> {
    fn new(wanted: usize, bytes_max: usize, charge: Charge<'a>) -> Self {
        Self {
            found: Vec::new(),
            bytes: 0,
            bytes_max,
            charge,
            wanted,
            hidden: HiddenSeries::default(),
            listed: HashSet::new(),
            refs: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Adds the series of one head. Returns whether the list has enough.
    fn add_head(&mut self, head: &Head, request: &SeriesRequest) -> Result<bool, OpError> {
        let request = &*prematch_request(head, request);
        self.hidden = HiddenSeries::of(head, request)?;
        self.listed.clear();
        self.refs.clear();
        let mut evicted = Vec::new();
        for matchers in matcher_sets(request) {
            if self.add_first_candidates(head, request, matchers)? {
                return Ok(true);
            }
            self.listed.extend(self.refs.drain(..));
            evicted.extend(self.add_matches(head, request, matchers)?);
            if self.has_enough() {
                return Ok(true);
            }
        }
        self.add_evicted(&mut evicted)?;
        Ok(self.has_enough())
    }

    fn has_enough(&mut self) -> bool {
        if self.found.len() >= self.wanted {
            // A series that is moving may be in two heads.
            self.sort();
        }
        self.found.len() >= self.wanted
    }

    /// Tries to reach a low limit with the first candidates of a large selection, which needs no list of all of them.
    /// Returns whether it has.
    fn add_first_candidates(
        &mut self,
        head: &Head,
        request: &SeriesRequest,
        matchers: &[Matcher],
    ) -> Result<bool, OpError> {
        if !(1..=SERIES_UNDER_LOCK).contains(&request.limit) {
            return Ok(false);
        }
        let state = head.read();
        let search = Search::lazy(&state, &request.tenant, matchers);
        if search.candidates() <= SERIES_UNDER_LOCK as u64 {
            return Ok(false);
        }
        let refs = search.find_some(&state, SERIES_UNDER_LOCK);
        let found = in_range(&state, &refs, state.held(request.range)).map(|found| found.series);
        let visible = found.filter(|series| !self.hidden.contains(*series));
        let refs: Vec<u32> = visible.take(request.limit).collect();
        if refs.len() < request.limit {
            return Ok(false);
        }
        refs.into_iter().try_for_each(|it| self.add(&state, it, state.pages.pairs(it)))?;
        Ok(true)
    }

    /// Adds the series in memory of one selector, until it alone has as many as are wanted. Returns its evicted ones, if it has any.
    fn add_matches<'b>(
        &mut self,
        head: &'b Head,
        request: &SeriesRequest,
        matchers: &[Matcher],
    ) -> Result<Option<EvictedSelection<'b>>, OpError> {
        let count_before = self.found.len();
        let bytes_before = self.bytes;
        let evicted = head.try_read_in_steps(|read| {
            self.found.truncate(count_before);
            self.bytes = bytes_before;
            self.refs.clear();
            self.add_in_memory(head, read, request, matchers)
        })?;
        Ok(evicted.filter(|it| !it.is_empty()))
    }

    /// Adds the evicted series of all selectors, until the current head alone has as many as are wanted.
    fn add_evicted(&mut self, selections: &mut [EvictedSelection<'_>]) -> Result<(), OpError> {
        // A page that was loaded between two selectors may have series that the last one has listed.
        if !selections.is_empty() {
            self.listed.extend(self.refs.drain(..));
        }
        while self.listed.len() + self.refs.len() < self.wanted {
            // A page that was evicted again between two selectors is read twice.
            if selections.len() > 1 {
                self.listed.extend(self.refs.drain(..));
            }
            self.reserve(PAGE_LEN as usize);
            if !visit_first_page(selections, &mut |state, it, pairs| {
                self.add(state, it.series, pairs)
            })? {
                break;
            }
        }
        Ok(())
    }

    /// Returns the evicted series, unless there are enough without them.
    fn add_in_memory<'b>(
        &mut self,
        head: &'b Head,
        read: &mut SteppedRead<'_>,
        request: &SeriesRequest,
        matchers: &[Matcher],
    ) -> Result<Option<EvictedSelection<'b>>, OpError> {
        let range = read.state().held(request.range);
        if range.is_empty() {
            return Ok(None);
        }
        let search = Search::in_steps(read, &request.tenant, matchers)?;
        let mut matches = search.matches(head, read, range)?;
        while let Some(step) = matches.next(read, || self.reserve(SERIES_UNDER_LOCK))? {
            let state = read.state();
            for found in in_range(state, &step.refs, range) {
                self.add(state, found.series, state.pages.pairs(found.series))?;
                if self.refs.len() >= self.wanted {
                    return Ok(None);
                }
            }
        }
        Ok(Some(matches.into_evicted()))
    }

    fn add(&mut self, state: &State, series: u32, pairs: &[u32]) -> Result<(), OpError> {
        if self.hidden.contains(series) || self.listed.contains(&series) {
            return Ok(());
        }
        let labels = state.index.labels(pairs, &mut self.buffer);
        self.bytes += labels_bytes(&labels);
        self.found.push(labels);
        self.refs.push(series);
        if self.bytes > self.bytes_max {
            return Err(too_many_series(self.bytes_max));
        }
        (self.charge)(self.bytes)
    }

    /// Makes room for more series. Growing a long list takes too long to do it under the head's lock.
    fn reserve(&mut self, series: usize) {
        self.found.reserve(series);
        self.refs.reserve(series);
    }

    fn sort(&mut self) {
        self.found.sort_unstable();
        self.found.dedup();
    }
}

/// The selectors of a request. One without any selects all series.
pub(super) fn matcher_sets(request: &SeriesRequest) -> impl Iterator<Item = &[Matcher]> {
    let all = request.matcher_sets.is_empty().then_some(&[][..]);
    request.matcher_sets.iter().map(Vec::as_slice).chain(all)
}

/// Refs of the series in memory that a request asks for, ascending.
///
/// # Errors
/// When the read has to start again.
pub(super) fn selected(
    head: &Head,
    read: &mut SteppedRead<'_>,
    request: &SeriesRequest,
    hidden: &HiddenSeries,
) -> Result<Vec<u32>, Outdated> {
    let range = read.state().held(request.range);
    let mut refs = Vec::new();
    for matchers in matcher_sets(request).filter(|_| !range.is_empty()) {
        let search = Search::in_steps(read, &request.tenant, matchers)?;
        let mut matches = search.matches(head, read, range)?;
        while let Some(step) = matches.next(read, || refs.reserve(SERIES_UNDER_LOCK))? {
            let found = in_range(read.state(), &step.refs, range).map(|found| found.series);
            refs.extend(found.filter(|series| !hidden.contains(*series)));
        }
        read.unlocked(|| {
            // Two ascending runs, which this sort merges.
            refs.sort();
            refs.dedup();
        })?;
    }
    Ok(refs)
}

/// One search for each selector of a request, if they need no evicted pages, and no more [checks](Search::checks) than are
/// `left`. Subtracts those.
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
