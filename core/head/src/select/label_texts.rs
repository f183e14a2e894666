//! Label names and label values, over all heads of a node.
//!
//! Most texts are in every head, so each head is searched only for those that the heads before it did not have. Series
//! are checked by the numbers of their pairs; a text is read about once for each pair.

mod indexed;

use std::collections::BTreeSet;
use std::sync::Arc;

use hashbrown::HashSet;
use model::series::SeriesRequest;
use model::{FailureKind, TimeRange};
use promql::op::OpError;

use crate::head::Head;
use crate::index::{Index, NameId, PairId, TenantNumber};
use crate::select::evicted::{EvictedSelection, visit_first_page};
use crate::select::hidden::HiddenSeries;
use crate::select::labels::{Charge, quick_searches, truncate};
use crate::select::matching::Search;
use crate::select::prematch::prematch_request;
use crate::select::scan::in_range;
use crate::select::steps::{PairWalk, SERIES_UNDER_LOCK, SteppedRead};
use crate::state::State;

/// Series and texts that may be checked for a list at once, in all heads together. Each takes some 30 ns.
const LOOKS_AT_ONCE_MAX: u64 = 16_384;

/// Copying and sorting a text takes as long as this many of these.
const INSERT_LOOKS: u64 = 8;

/// Texts that are gathered before those beyond a request's limit are dropped.
const GATHERED_MIN: usize = 16_384;

/// Pairs that are remembered as checked.
const CHECKED_PAIRS: usize = 1024;

/// Series that a search must have for each value of the label, for it to pay to find out which values are still missing.
const CANDIDATES_PER_VALUE_MIN: u64 = 4;

/// Label names or values while they are gathered.
struct Texts<'a> {
    request: &'a SeriesRequest,
    /// The label whose values are wanted; `None` for names.
    label: Option<&'a str>,
    found: HashSet<String>,
    /// What they take in memory.
    bytes: usize,
    charge: Option<Charge<'a>>,
    /// Of a list at once, how much work it may still take.
    looks_left: Option<u64>,
    /// What the current head has of the request's range.
    range: TimeRange,
    /// Its evicted pages of which only some series are in range, and that may have other texts.
    unread: BTreeSet<u32>,
    /// Its series that do not count.
    hidden: HiddenSeries,
}

/// The state of one search in one head. Its series have all existed since it began, so equal numbers mean equal pairs and names.
struct HeadTexts {
    tenant: TenantNumber,
    /// The label whose values are wanted; `None` for names.
    name: Option<NameId>,
    /// Pairs that are of another label, or whose text has been added. One that is displaced is checked again.
    checked: [u32; CHECKED_PAIRS],
}

/// The evicted pages that may have further texts.
struct UnreadPages<'a> {
    pages: EvictedSelection<'a>,
    wanted: HeadTexts,
}

/// Label names of the series that a request asks for.
///
/// # Errors
/// When an evicted page cannot be read.
pub fn label_names(heads: &[Arc<Head>], request: &SeriesRequest) -> Result<Vec<String>, OpError> {
    Texts::new(request, None).gather(heads)
}

/// As [`label_names`], if that is quick and needs no disk, so that the caller needs no other thread.
pub fn label_names_at_once(heads: &[Arc<Head>], request: &SeriesRequest) -> Option<Vec<String>> {
    Texts::new(request, None).gather_at_once(heads)
}

/// Values of one label of the series that a request asks for.
///
/// # Errors
/// When an evicted page cannot be read.
pub fn label_values(
    heads: &[Arc<Head>],
    name: &str,
    request: &SeriesRequest,
) -> Result<Vec<String>, OpError> {
    Texts::new(request, Some(name)).gather(heads)
}

/// As [`label_values`]. `charge` is called with the size of the list in bytes as it grows.
///
/// # Errors
/// As [`label_values`], and those of `charge`.
pub fn charged_label_values(
    heads: &[Arc<Head>],
    name: &str,
    request: &SeriesRequest,
    charge: Charge<'_>,
) -> Result<Vec<String>, OpError> {
    Texts { charge: Some(charge), ..Texts::new(request, Some(name)) }.gather(heads)
}

/// As [`label_values`], if that is quick and needs no disk, so that the caller needs no other thread.
pub fn label_values_at_once(
    heads: &[Arc<Head>],
    name: &str,
    request: &SeriesRequest,
) -> Option<Vec<String>> {
    Texts::new(request, Some(name)).gather_at_once(heads)
}

impl<'a> Texts<'a> {
    fn new(request: &'a SeriesRequest, label: Option<&'a str>) -> Self {
        let (found, range, unread) = (HashSet::new(), request.range, BTreeSet::new());
        Self {
            request,
            label,
            found,
            bytes: 0,
            charge: None,
            looks_left: None,
            range,
            unread,
            hidden: HiddenSeries::default(),
        }
    }

    fn gather_at_once(self, heads: &[Arc<Head>]) -> Option<Vec<String>> {
        Self { looks_left: Some(LOOKS_AT_ONCE_MAX), ..self }.gather(heads).ok()
    }

    /// The texts of all heads: sorted, each once, as many as wanted.
    fn gather(mut self, heads: &[Arc<Head>]) -> Result<Vec<String>, OpError> {
        heads.iter().try_for_each(|head| self.add_head(head))?;
        Ok(self.take_sorted())
    }

    fn take_sorted(&mut self) -> Vec<String> {
        let mut texts: Vec<String> = self.found.drain().collect();
        texts.sort_unstable();
        truncate(&mut texts, self.request.limit);
        texts
    }

    fn add_head(&mut self, head: &Head) -> Result<(), OpError> {
        if self.looks_left.is_some() {
            return self.add_head_at_once(head);
        }
        let request = &*prematch_request(head, self.request);
        self.hidden = HiddenSeries::of(head, request)?;
        if request.matcher_sets.is_empty() {
            let unread = head.try_read_in_steps(|read| self.add_indexed(head, read))?;
            return self.add_evicted(unread.into_iter().collect());
        }
        let mut all_unread = Vec::new();
        for matchers in &request.matcher_sets {
            let unread = head.try_read_in_steps(|read| {
                let Some(wanted) = self.begin(read.state()) else { return Ok(None) };
                let search = Search::in_steps(read, &request.tenant, matchers)?;
                self.add_matches(head, read, search, wanted).map(Some)
            })?;
            all_unread.extend(unread.filter(|it| !it.pages.is_empty()));
            self.make_room();
        }
        self.add_evicted(all_unread)
    }

    fn add_head_at_once(&mut self, head: &Head) -> Result<(), OpError> {
        if HiddenSeries::may_exist(head, self.request) {
            return Err(needs_thread());
        }
        let state = head.read();
        let read = &mut SteppedRead::of_locked(&state);
        if self.request.matcher_sets.is_empty() {
            let unread = self.add_indexed(head, read)?;
            return if unread.is_none_or(|it| it.pages.is_empty()) {
                Ok(())
            } else {
                Err(needs_thread())
            };
        }
        if self.begin(&state).is_none() {
            return Ok(());
        }
        let mut left = self.looks_left.unwrap_or_default();
        // These searches find no evicted series.
        for search in quick_searches(&state, self.request, &mut left).ok_or_else(needs_thread)? {
            if let Some(wanted) = self.begin(&state) {
                self.add_matches(head, read, search, wanted)?;
            }
        }
        Ok(())
    }

    /// Begins the search in a head. Returns `None` if the head lacks the tenant, the label or the time range.
    fn begin(&mut self, state: &State) -> Option<HeadTexts> {
        self.range = state.held(self.request.range);
        let tenant = state.index.find_tenant(self.request.tenant.as_str());
        let tenant = tenant.filter(|_| !self.range.is_empty())?;
        let name = self.label.and_then(|label| state.index.find_name(tenant, label));
        (self.label.is_none() || name.is_some()).then_some(HeadTexts {
            tenant,
            name,
            checked: [u32::MAX; CHECKED_PAIRS],
        })
    }

    /// Adds the texts of the series in memory that `search` finds.
    fn add_matches<'b>(
        &mut self,
        head: &'b Head,
        read: &mut SteppedRead<'_>,
        mut search: Search,
        mut wanted: HeadTexts,
    ) -> Result<UnreadPages<'b>, OpError> {
        let candidates = search.candidates();
        if let Some(missing) = self.missing_pairs(read, wanted.tenant, candidates)? {
            search.hint(read, missing)?;
        }
        self.look(search.checks())?;
        let range = self.range;
        let mut matches = search.matches(head, read, range)?;
        while let Some(step) = matches.next(read, || self.make_room())? {
            let state = read.state();
            for (visited, series) in (1_usize..).zip(step.refs) {
                // Only a read that keeps its lock has steps of this length.
                if visited.is_multiple_of(2 * SERIES_UNDER_LOCK) {
                    self.make_room();
                }
                if !self.hidden.contains(series) {
                    let pairs = state.pages.pairs(series);
                    let is_in_range = || has_samples(state, series, range);
                    self.add_series(&state.index, pairs, is_in_range, &mut wanted)?;
                }
            }
        }
        let mut pages = matches.into_evicted();
        if !pages.is_empty()
            && let Some(missing) = self.missing_pairs(read, wanted.tenant, candidates)?
        {
            pages.hint(read, &missing)?;
        }
        Ok(UnreadPages { pages, wanted })
    }

    /// The pairs of the wanted label whose values are not found yet, if it pays to skip those of this many `candidates` that
    /// have none of them.
    fn missing_pairs(
        &mut self,
        read: &mut SteppedRead<'_>,
        tenant: TenantNumber,
        candidates: u64,
    ) -> Result<Option<Vec<PairId>>, OpError> {
        let Some(label) = self.label.filter(|_| !self.found.is_empty()) else { return Ok(None) };
        let index = &read.state().index;
        let values = index.find_name(tenant, label).map_or(0, |it| index.pairs_of(it).len()) as u64;
        if candidates < values * CANDIDATES_PER_VALUE_MIN {
            return Ok(None);
        }
        self.look(values)?;
        let is_missing = |index: &Index, pair| !self.found.contains(index.value(pair));
        Ok(Some(PairWalk::new(tenant, label).filter(read, is_missing)?))
    }

    /// Adds the wanted texts of a series with these pairs, if it is in range.
    #[inline]
    fn add_series(
        &mut self,
        index: &Index,
        pairs: &[u32],
        is_in_range: impl Fn() -> bool,
        wanted: &mut HeadTexts,
    ) -> Result<(), OpError> {
        // The first pair is the root.
        for pair in pairs.get(1..).unwrap_or_default() {
            let (at, pair) = (*pair as usize % CHECKED_PAIRS, PairId(*pair));
            if wanted.checked[at] == pair.0 {
                continue;
            }
            let text = match wanted.name {
                None => Some(index.name_text(index.name(pair))),
                Some(name) => (index.name(pair) == name).then(|| index.value(pair)),
            };
            match text.filter(|text| !self.found.contains(*text)) {
                Some(text) if is_in_range() => self.insert(text)?,
                Some(_) => break,
                None => {}
            }
            wanted.checked[at] = pair.0;
        }
        Ok(())
    }

    /// Adds the texts of evicted series. The caller must not hold the head's lock.
    fn add_evicted(&mut self, mut unread: Vec<UnreadPages<'_>>) -> Result<(), OpError> {
        self.make_room();
        // The numbers of the last search also hold for those series of the earlier ones that still exist.
        let Some(UnreadPages { pages, mut wanted }) = unread.pop() else { return Ok(()) };
        let mut selections: Vec<_> = unread.into_iter().map(|it| it.pages).chain([pages]).collect();
        while visit_first_page(&mut selections, &mut |state, found, pairs| {
            self.add_unless_hidden(state, found.series, pairs, &mut wanted)
        })? {
            self.make_room();
        }
        Ok(())
    }

    /// Adds the texts of a series in range, unless it is hidden or another tenant's. Tenants share pages.
    fn add_unless_hidden(
        &mut self,
        state: &State,
        series: u32,
        pairs: &[u32],
        wanted: &mut HeadTexts,
    ) -> Result<(), OpError> {
        if state.index.tenant_of(pairs) != Some(wanted.tenant) || self.hidden.contains(series) {
            return Ok(());
        }
        self.add_series(&state.index, pairs, || true, wanted)
    }

    /// Counts work, and fails if it is too much for a list at once.
    fn look(&mut self, looks: u64) -> Result<(), OpError> {
        if let Some(left) = &mut self.looks_left {
            *left = left.checked_sub(looks).ok_or_else(needs_thread)?;
        }
        Ok(())
    }

    fn insert(&mut self, text: &str) -> Result<(), OpError> {
        self.look(INSERT_LOOKS)?;
        self.bytes += text_bytes(text);
        self.charge.as_mut().map_or(Ok(()), |charge| charge(self.bytes))?;
        self.found.insert(text.to_owned());
        Ok(())
    }

    /// Drops the texts beyond the limit, and lets a large set grow. Both take too long to do them under the head's lock.
    fn make_room(&mut self) {
        let limit = self.request.limit;
        if limit > 0 && self.found.len() >= limit.saturating_mul(2).max(GATHERED_MIN) {
            let first = self.take_sorted();
            self.bytes = first.iter().map(|text| text_bytes(text)).sum();
            self.found.extend(first);
        }
        if self.found.len() >= SERIES_UNDER_LOCK {
            self.found.reserve(2 * SERIES_UNDER_LOCK);
        }
    }
}

/// The set has room for up to twice its entries.
const fn text_bytes(text: &str) -> usize {
    text.len() + 2 * size_of::<String>()
}

fn has_samples(state: &State, series: u32, range: TimeRange) -> bool {
    in_range(state, &[series], range).count() > 0
}

/// Ends the attempt to make a list at once; no client sees it.
#[cold]
fn needs_thread() -> OpError {
    OpError::new(FailureKind::Internal, "err-varve-internal", "the list needs a worker thread")
}

#[cfg(test)]
mod tests;
