//! The evicted part of a selection.
//!
//! A selection chooses candidate pages under the lock, when it reaches them. It then reads them one by one and without the lock,
//! as they were at that instant, so writes do not wait for a query's disk reads.

use std::collections::VecDeque;
use std::hash::Hash as _;
use std::sync::{Arc, LazyLock};

use model::storage::StorageError;
use model::{FailureKind, Region, TimeRange, TimestampMs};
use promql::op::OpError;
use xxhash_rust::xxh3::Xxh3;

use crate::dirty_pages::PAGE_LEN;
use crate::evicted::{EvictedPage, PairReader};
use crate::head::Head;
use crate::index::PairId;
use crate::pages::Page;
use crate::read_cache::{ReadCache, RowsVersion};
use crate::select::matching::{PairFilter, Search, retain_possible};
use crate::select::scan::{SelectedSeries, has_moved};
use crate::select::steps::{Outdated, SteppedRead, end_step, step_len};
use crate::state::{State, StoreView};

/// The series of a page that pass the filter with a given hash. With churn, a selector matches a few series in each of many
/// pages, and decoding the others takes longer than the rest of the query. Holds about 50,000 series.
static RECENT_MATCHES: LazyLock<ReadCache<(RowsVersion, u128), Page>> =
    LazyLock::new(|| ReadCache::new(8 << 20));

/// Evicted pages that are still to be searched.
#[derive(Debug)]
pub(crate) struct EvictedSelection<'a> {
    head: &'a Head,
    /// Of the state whose pages these are.
    state_id: u64,
    /// Ascending.
    pages: VecDeque<Arc<EvictedPage>>,
    /// `None` for all series.
    filter: Option<PairFilter>,
    /// Computed for the first page.
    filter_hash: Option<u128>,
    /// Whether no series has been forgotten before it was read.
    is_whole: bool,
    range: TimeRange,
    left_before_ms: TimestampMs,
    /// The partition's, while it has series of others.
    region: Option<Region>,
}

/// What is shown each series that is found: the head's state, the series, and its pairs.
pub(crate) type SeriesVisitor<'a> =
    dyn FnMut(&State, SelectedSeries, &[u32]) -> Result<(), OpError> + 'a;

impl<'a> EvictedSelection<'a> {
    /// The series in `range` that `search` finds in `state`, the head's.
    pub(crate) fn new(head: &'a Head, state: &State, search: &Search, range: TimeRange) -> Self {
        let may_overlap = state.evicted.may_overlap(state.held(range));
        let numbers = if may_overlap { search.evicted_pages(state) } else { Vec::new() };
        let filter = if numbers.is_empty() { None } else { search.filter() };
        Self { filter, ..Self::of_pages(head, state, numbers, range) }
    }

    /// The series in `range` of those of these pages that are evicted, whatever their tenants and labels are.
    pub(crate) fn of_pages(
        head: &'a Head,
        state: &State,
        numbers: impl IntoIterator<Item = u32>,
        range: TimeRange,
    ) -> Self {
        let range = state.held(range);
        let pages = numbers.into_iter().filter_map(|number| state.evicted.page(number));
        let pages = pages.filter(|page| !range.is_empty() && page.overlaps(range));
        Self {
            head,
            state_id: head.state_id(),
            pages: pages.cloned().collect(),
            filter: None,
            filter_hash: None,
            is_whole: true,
            range,
            left_before_ms: state.left_before_ms(),
            region: state.region_among_foreign().cloned(),
        }
    }

    /// Adds a page that is behind all others, if it has samples in the range.
    pub(crate) fn add_page(&mut self, page: &Arc<EvictedPage>) {
        if !self.range.is_empty() && page.overlaps(self.range) {
            self.pages.push_back(Arc::clone(page));
        }
    }

    pub(crate) fn has_page(&self, number: u32) -> bool {
        self.pages.binary_search_by_key(&number, |page| page.number()).is_ok()
    }

    pub(crate) fn set_filter(&mut self, filter: PairFilter) {
        self.filter = Some(filter);
    }

    /// May omit the pages that have none of `pairs`.
    ///
    /// # Errors
    /// When the read has to start again.
    pub(crate) fn hint(
        &mut self,
        read: &mut SteppedRead<'_>,
        pairs: &[PairId],
    ) -> Result<(), Outdated> {
        let mut numbers = self.pages.iter().map(|page| page.number()).collect();
        retain_possible(read, pairs, &mut numbers)?;
        let mut numbers = numbers.into_iter().peekable();
        self.pages.retain(|page| numbers.next_if_eq(&page.number()).is_some());
        Ok(())
    }

    /// Whether there is no page left to read.
    pub(crate) fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    /// How many series are looked at, at most.
    pub(crate) fn series_max(&self) -> usize {
        self.pages.len() * PAGE_LEN as usize
    }

    /// Whether all series that were read still existed. Those that were forgotten since the selection are not shown.
    pub(crate) const fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Reads the next page, and shows `visit` its series in ascending order, under the head's lock.
    ///
    /// # Errors
    /// When the page cannot be read, the state has been replaced, or `visit` says so.
    pub(crate) fn visit_page(&mut self, visit: &mut SeriesVisitor<'_>) -> Result<(), OpError> {
        self.visit_page_with(&[], visit)
    }

    /// As [`Self::visit_page`], and also shows the series of that page that one of `others` matches.
    fn visit_page_with(
        &mut self,
        others: &[&Self],
        visit: &mut SeriesVisitor<'_>,
    ) -> Result<(), OpError> {
        let Some(evicted) = self.pages.pop_front() else { return Ok(()) };
        let store = StoreView { state_id: self.state_id, ..self.head.store() };
        let number = evicted.number();
        let is_shared = !others.is_empty();
        let read = if is_shared {
            evicted.read(&store).map(Arc::new)
        } else {
            self.read(&evicted, &store)
        };
        let state = self.head.read();
        if self.head.state_id() != self.state_id {
            return Err(has_moved());
        }
        let page = match read {
            Ok(page) => page,
            Err(_)
                if state.evicted.page(number).is_none() && state.pages.page(number).is_none() =>
            {
                self.is_whole = false;
                return Ok(());
            }
            Err(error) => {
                store.note(&error);
                return Err(unreadable(&error));
            }
        };
        for (series, at) in page.refs(number) {
            let found = SelectedSeries::of(series, &page, at, self.range, self.left_before_ms);
            let Some(found) = found else { continue };
            // The numbers of its pairs mean what they did as long as it lives.
            let lives = state.has_series(series);
            self.is_whole &= lives;
            let pairs = page.pairs(at);
            let matches =
                |it: &Self| (!is_shared || it.may_match(pairs)) && it.matches(&state, pairs);
            let is_found = lives && (matches(self) || others.iter().any(|it| matches(it)));
            if is_found && self.is_own(&state, pairs) {
                visit(&state, found, pairs)?;
            }
        }
        Ok(())
    }

    /// A page with only the series that may pass the filter.
    fn read(
        &mut self,
        evicted: &EvictedPage,
        store: &StoreView<'_>,
    ) -> Result<Arc<Page>, StorageError> {
        let Some(filter) = &self.filter else { return evicted.read(store).map(Arc::new) };
        let filter_hash = *self.filter_hash.get_or_insert_with(|| {
            let mut hasher = Xxh3::new();
            filter.hash(&mut hasher);
            hasher.digest128()
        });
        let key = (evicted.version(), filter_hash);
        if let Some(page) = RECENT_MATCHES.get(key) {
            return Ok(page);
        }
        let mut page = evicted.read(store)?;
        page.retain(|_, pairs| filter.may_match(pairs));
        let page = Arc::new(page);
        RECENT_MATCHES.put(key, &page, page.heap_bytes());
        Ok(page)
    }

    fn may_match(&self, pairs: &[u32]) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.may_match(pairs))
    }

    /// Whether a series that [may match](Self::may_match) does so.
    fn matches(&self, state: &State, pairs: &[u32]) -> bool {
        self.filter.as_ref().is_none_or(|it| it.is_exact() || it.matches(&state.index, pairs))
    }

    fn is_own(&self, state: &State, pairs: &[u32]) -> bool {
        let Some(region) = &self.region else { return true };
        state.position(pairs).is_none_or(|position| region.contains(position))
    }
}

/// As [`EvictedSelection::visit_page`], for the first page of any of `selections`, which are of one head. The page is read once
/// for all of them. Returns `false` if none has a page left.
///
/// # Errors
/// As [`EvictedSelection::visit_page`].
pub(crate) fn visit_first_page(
    selections: &mut [EvictedSelection<'_>],
    visit: &mut SeriesVisitor<'_>,
) -> Result<bool, OpError> {
    let fronts = selections.iter().filter_map(|it| it.pages.front());
    let Some(page) = fronts.min_by_key(|page| page.number()).cloned() else { return Ok(false) };
    let mut sharing = selections
        .iter_mut()
        .filter(|it| it.pages.front().is_some_and(|it| Arc::ptr_eq(it, &page)));
    let Some(first) = sharing.next() else { return Ok(false) };
    let others = sharing.map(|other| {
        other.pages.pop_front();
        &*other
    });
    first.visit_page_with(&others.collect::<Vec<_>>(), visit)?;
    Ok(true)
}

/// Shows `visit` the ref and the pairs of each series that was found at one instant: `refs` in memory, and `evicted`. Those
/// that have been forgotten since are left out.
///
/// # Errors
/// When a page cannot be read, or `visit` says so.
pub(crate) fn visit_found(
    head: &Head,
    refs: &[u32],
    mut evicted: EvictedSelection<'_>,
    visit: &mut impl FnMut(&State, u32, &[u32]) -> Result<(), OpError>,
) -> Result<(), OpError> {
    let mut reader = PairReader::new(head);
    for part in refs.chunks(step_len()) {
        let state = head.read();
        for series in part {
            let pairs = reader.pairs(&state, *series).map_err(|error| unreadable(&error))?;
            if !pairs.is_empty() {
                visit(&state, *series, pairs)?;
            }
        }
        drop(state);
        end_step(part.len());
    }
    while !evicted.is_empty() {
        evicted.visit_page(&mut |state, found, pairs| visit(state, found.series, pairs))?;
    }
    Ok(())
}

/// The error of a query when the state store fails it.
pub(crate) fn unreadable(error: &StorageError) -> OpError {
    OpError::new(FailureKind::Corrupt, "err-varve-storage", error.to_string())
}
