//! The part of a selection that is evicted.
//!
//! Which pages may have something of it is decided under the lock, at the instant of the selection. They are read afterwards,
//! one by one and without the lock, as they were at that instant: writes do not wait for a query's disk.

use std::hash::Hash as _;
use std::sync::{Arc, LazyLock};

use model::storage::StorageError;
use model::{FailureKind, Region, TimeRange, TimestampMs};
use promql::op::OpError;
use xxhash_rust::xxh3::Xxh3;

use crate::dirty_pages::PAGE_LEN;
use crate::evicted::{EvictedPage, PairReader};
use crate::head::Head;
use crate::pages::Page;
use crate::read_cache::{ReadCache, RowsVersion};
use crate::select::matching::{PairFilter, Search};
use crate::select::scan::{SelectedSeries, has_moved};
use crate::state::{State, StoreView};

/// Series whose labels are read under one lock.
pub(crate) const SERIES_UNDER_LOCK: usize = 4096;

/// The series of a page that pass the filters with a given hash. With churn, a selector matches a few series in each of many
/// pages, and decoding the others takes longer than the rest of the query. Holds about 50,000 series.
static RECENT_MATCHES: LazyLock<ReadCache<(RowsVersion, u128), Page>> =
    LazyLock::new(|| ReadCache::new(8 << 20));

/// Evicted pages that are still to be searched.
#[derive(Debug)]
pub(crate) struct EvictedSelection<'a> {
    head: &'a Head,
    /// Of the state whose pages these are.
    state_id: u64,
    pages: Vec<Arc<EvictedPage>>,
    /// A series has to pass one of them; `None` for all series.
    filters: Option<Vec<PairFilter>>,
    range: TimeRange,
    left_before_ms: TimestampMs,
    /// The partition's, while it has series of others.
    region: Option<Region>,
}

/// What is shown each series that is found: the head's state, the series, and its pairs.
pub(crate) type SeriesVisitor<'a> =
    dyn FnMut(&State, SelectedSeries, &[u32]) -> Result<(), OpError> + 'a;

impl<'a> EvictedSelection<'a> {
    /// The series in `range` that any of `searches` finds in `state`, the head's.
    pub(crate) fn new(
        head: &'a Head,
        state: &State,
        searches: &[Search],
        range: TimeRange,
    ) -> Self {
        let (mut numbers, mut filters) = (Vec::new(), Vec::new());
        if state.evicted.may_overlap(state.held(range)) {
            numbers.extend(searches.iter().flat_map(|search| search.evicted_pages(state)));
            numbers.sort_unstable();
            numbers.dedup();
            filters.extend(searches.iter().filter_map(Search::filter));
        }
        Self { filters: Some(filters), ..Self::of_pages(head, state, numbers, range) }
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
            filters: None,
            range,
            left_before_ms: state.left_before_ms(),
            region: state.region_among_foreign().cloned(),
        }
    }

    /// Whether there is no page to read.
    pub(crate) const fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    /// How many series are looked at, at most.
    pub(crate) const fn series_max(&self) -> usize {
        self.pages.len() * PAGE_LEN as usize
    }

    /// Reads the pages and shows `visit` the series, ascending. `check` is asked before each page. Returns whether all are
    /// still there: one that has been forgotten since the selection's instant is not shown.
    ///
    /// # Errors
    /// When a page cannot be read, the state has been replaced, or one of the two says so.
    pub(crate) fn visit(
        self,
        check: &dyn Fn() -> Result<(), OpError>,
        visit: &mut SeriesVisitor<'_>,
    ) -> Result<bool, OpError> {
        let store = StoreView { state_id: self.state_id, ..self.head.store() };
        let (mut found, mut is_whole) = (Vec::new(), true);
        let filters_hash = self.filters_hash();
        let is_exact = self.filters.iter().flatten().all(PairFilter::is_exact);
        for evicted in &self.pages {
            check()?;
            let (number, read) = (evicted.number(), self.read(evicted, filters_hash, &store));
            found.clear();
            if let Ok(page) = &read {
                found.extend(page.refs(number).filter_map(|(series, at)| {
                    let series =
                        SelectedSeries::of(series, page, at, self.range, self.left_before_ms);
                    Some((series?, at))
                }));
            }
            let state = self.head.read();
            if self.head.state_id() != self.state_id {
                return Err(has_moved());
            }
            let page = match read {
                Ok(page) => page,
                Err(_)
                    if state.evicted.page(number).is_none()
                        && state.pages.page(number).is_none() =>
                {
                    is_whole = false;
                    continue;
                }
                Err(error) => {
                    store.note(&error);
                    return Err(unreadable(&error));
                }
            };
            for (series, at) in &found {
                // The numbers of its pairs mean what they did as long as it lives.
                let lives = state.has_series(series.series);
                is_whole &= lives;
                let pairs = page.pairs(*at);
                if lives && (is_exact || self.matches(&state, pairs)) && self.is_own(&state, pairs)
                {
                    visit(&state, *series, pairs)?;
                }
            }
        }
        Ok(is_whole)
    }

    fn filters_hash(&self) -> Option<u128> {
        let filters = self.filters.as_ref().filter(|_| !self.is_empty())?;
        let mut hasher = Xxh3::new();
        filters.hash(&mut hasher);
        Some(hasher.digest128())
    }

    /// A page with only the series that may pass the filters.
    fn read(
        &self,
        evicted: &EvictedPage,
        filters_hash: Option<u128>,
        store: &StoreView<'_>,
    ) -> Result<Arc<Page>, StorageError> {
        let Some(filters_hash) = filters_hash else { return evicted.read(store).map(Arc::new) };
        let key = (evicted.version(), filters_hash);
        if let Some(page) = RECENT_MATCHES.get(key) {
            return Ok(page);
        }
        let mut page = evicted.read(store)?;
        page.retain(|_, pairs| self.filters.iter().flatten().any(|it| it.may_match(pairs)));
        let page = Arc::new(page);
        RECENT_MATCHES.put(key, &page, page.heap_bytes());
        Ok(page)
    }

    fn matches(&self, state: &State, pairs: &[u32]) -> bool {
        self.filters.iter().flatten().any(|filter| filter.matches(&state.index, pairs))
    }

    fn is_own(&self, state: &State, pairs: &[u32]) -> bool {
        let Some(region) = &self.region else { return true };
        state.position(pairs).is_none_or(|position| region.contains(position))
    }
}

/// Shows `visit` the ref and the pairs of each series that was found at one instant: `refs` in memory, and `evicted`. Those
/// that have been forgotten since are left out.
///
/// # Errors
/// When a page cannot be read, or `visit` says so.
pub(crate) fn visit_found(
    head: &Head,
    refs: &[u32],
    evicted: EvictedSelection<'_>,
    visit: &mut impl FnMut(&State, u32, &[u32]) -> Result<(), OpError>,
) -> Result<(), OpError> {
    let mut reader = PairReader::new(head);
    for part in refs.chunks(SERIES_UNDER_LOCK) {
        let state = head.read();
        for series in part {
            let pairs = reader.pairs(&state, *series).map_err(|error| unreadable(&error))?;
            if !pairs.is_empty() {
                visit(&state, *series, pairs)?;
            }
        }
    }
    evicted.visit(&|| Ok(()), &mut |state, found, pairs| visit(state, found.series, pairs))?;
    Ok(())
}

/// The error of a query when the state store fails it.
pub(crate) fn unreadable(error: &StorageError) -> OpError {
    OpError::new(FailureKind::Corrupt, "err-varve-storage", error.to_string())
}
