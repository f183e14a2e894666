//! Label names and label values, over all heads of a node.
//!
//! Most texts are in every head, so each head is searched only for those that the heads before it did not have. Series
//! are checked by the numbers of their pairs; a text is read about once for each pair.

use std::collections::BTreeSet;
use std::sync::Arc;

use hashbrown::HashSet;
use model::series::SeriesRequest;
use model::{FailureKind, TimeRange};
use promql::op::OpError;

use crate::head::Head;
use crate::index::{Index, NameId, PairId, TenantNumber};
use crate::select::evicted::{EvictedSelection, SERIES_UNDER_LOCK, visit_found};
use crate::select::hidden::HiddenSeries;
use crate::select::labels::{Charge, matching_refs, quick_searches, searches, truncate};
use crate::select::matching::Search;
use crate::select::prematch::prematch_request;
use crate::select::scan::{has_moved, in_range};
use crate::state::State;

/// Series and texts that may be checked for a list at once, in all heads together. Each takes some 30 ns.
const LOOKS_AT_ONCE_MAX: u64 = 16_384;

/// Copying and sorting a text takes as long as so many of these.
const INSERT_LOOKS: u64 = 8;

/// What a value takes in all: it is inserted once, and looked up in a few heads.
const VALUE_LOOKS: u64 = INSERT_LOOKS + 5;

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

/// What is wanted of one head's series.
struct HeadTexts {
    /// Of the state in which the numbers are valid.
    state_id: u64,
    tenant: TenantNumber,
    /// The label whose values are wanted; `None` for names.
    name: Option<NameId>,
    /// Pairs that are of another label, or whose text has been added. One that is displaced is checked again.
    checked: [u32; CHECKED_PAIRS],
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
        let prematched = self.looks_left.is_none().then(|| prematch_request(head, self.request));
        let request = prematched.as_deref().unwrap_or(self.request);
        match self.looks_left {
            None => self.hidden = HiddenSeries::of(head, request)?,
            Some(_) if HiddenSeries::may_exist(head, request) => return Err(needs_thread()),
            Some(_) => {}
        }
        let state = head.read();
        self.range = state.held(request.range);
        let tenant = state.index.find_tenant(request.tenant.as_str());
        let Some(tenant) = tenant.filter(|_| !self.range.is_empty()) else { return Ok(()) };
        let name = self.label.and_then(|label| state.index.find_name(tenant, label));
        if self.label.is_some() && name.is_none() {
            return Ok(());
        }
        let (state_id, checked) = (head.state_id(), [u32::MAX; CHECKED_PAIRS]);
        let (mut wanted, mut refs) = (HeadTexts { state_id, tenant, name, checked }, Vec::new());
        let evicted = if request.matcher_sets.is_empty() {
            self.add_indexed(&state, tenant, name)?;
            let unread = std::mem::take(&mut self.unread);
            EvictedSelection::of_pages(head, &state, unread, request.range)
        } else {
            let mut searches = match self.looks_left {
                Some(mut left) => {
                    quick_searches(&state, request, &mut left).ok_or_else(needs_thread)?
                }
                None => searches(&state, request),
            };
            self.hint_missing(&state.index, name, &mut searches)?;
            searches.iter().try_for_each(|search| self.look(search.checks()))?;
            refs = matching_refs(&state, &searches);
            refs.retain(|series| !self.hidden.contains(*series));
            let (first, range) = (refs.len().min(SERIES_UNDER_LOCK), self.range);
            for series in refs.drain(..first) {
                let is_in_range = || has_samples(&state, series, range);
                self.add_series(&state.index, state.pages.pairs(series), is_in_range, &mut wanted)?;
            }
            if !refs.is_empty() && self.looks_left.is_some() {
                return Err(needs_thread());
            }
            refs.retain(|series| has_samples(&state, *series, range));
            if first > 0 && state.evicted.may_overlap(range) {
                self.hint_missing(&state.index, name, &mut searches)?;
            }
            EvictedSelection::new(head, &state, &searches, request.range)
        };
        drop(state);
        self.add_rest(head, &refs, evicted, &mut wanted)
    }

    /// Without matchers, the index has the texts: all names, or the values of `name`.
    fn add_indexed(
        &mut self,
        state: &State,
        tenant: TenantNumber,
        name: Option<NameId>,
    ) -> Result<(), OpError> {
        let index = &state.index;
        let Some(name) = name else {
            return index.names(tenant).try_for_each(|name| {
                self.add_if_in_range(state, index.name_text(name), index.pairs_of(name))
            });
        };
        let pairs = index.pairs_of(name);
        // If it gave up later, a worker would repeat the work.
        let new_values = pairs.len().saturating_sub(self.found.len()) as u64;
        if self.looks_left.is_some_and(|left| new_values * VALUE_LOOKS > left) {
            return Err(needs_thread());
        }
        self.found.reserve(pairs.len().min(GATHERED_MIN).saturating_sub(self.found.len()));
        pairs.iter().try_for_each(|pair| self.add_if_in_range(state, index.value(*pair), &[*pair]))
    }

    /// Lets `searches` skip the series and evicted pages that have only values of `name` that are found already.
    fn hint_missing(
        &mut self,
        index: &Index,
        name: Option<NameId>,
        searches: &mut [Search],
    ) -> Result<(), OpError> {
        let Some(name) = name.filter(|_| !self.found.is_empty()) else { return Ok(()) };
        let pairs = index.pairs_of(name);
        let candidates_min = pairs.len() as u64 * CANDIDATES_PER_VALUE_MIN;
        for search in searches.iter_mut().filter(|it| it.candidates() >= candidates_min) {
            self.look(pairs.len() as u64)?;
            let missing = pairs.iter().filter(|pair| !self.found.contains(index.value(**pair)));
            search.hint(index, missing.copied().collect());
        }
        Ok(())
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

    /// Adds the texts of `refs` and of evicted series, and releases the head's lock in between so that writes continue.
    fn add_rest(
        &mut self,
        head: &Head,
        refs: &[u32],
        evicted: EvictedSelection<'_>,
        wanted: &mut HeadTexts,
    ) -> Result<(), OpError> {
        if refs.is_empty() && evicted.is_empty() {
            return Ok(());
        }
        if self.looks_left.is_some() {
            return Err(needs_thread());
        }
        // These series have all existed since the search, so equal numbers still mean equal pairs and names.
        visit_found(head, refs, evicted, &mut |state, series, pairs| {
            if head.state_id() != wanted.state_id {
                return Err(has_moved());
            }
            // Tenants share pages.
            if state.index.tenant_of(pairs) != Some(wanted.tenant) || self.hidden.contains(series) {
                return Ok(());
            }
            self.add_series(&state.index, pairs, || true, wanted)
        })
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
        // The set has room for up to twice its entries.
        let bytes = |text: &str| text.len() + 2 * size_of::<String>();
        let limit = self.request.limit;
        if limit > 0 && self.found.len() >= limit.saturating_mul(2).max(GATHERED_MIN) {
            let first = self.take_sorted();
            self.bytes = first.iter().map(|text| bytes(text)).sum();
            self.found.extend(first);
        }
        self.bytes += bytes(text);
        self.charge.as_mut().map_or(Ok(()), |charge| charge(self.bytes))?;
        self.found.insert(text.to_owned());
        Ok(())
    }

    /// Adds a text if a series with one of `pairs` is in range, or notes the pages that have to be read to find out.
    fn add_if_in_range(
        &mut self,
        state: &State,
        text: &str,
        pairs: &[PairId],
    ) -> Result<(), OpError> {
        self.look(1)?;
        if self.found.contains(text) {
            return Ok(());
        }
        let range = self.range;
        for postings in pairs.iter().map(|pair| state.index.postings(*pair)) {
            self.look(1)?;
            // The newest series first: the others may have ended long ago.
            for series in postings.last().into_iter().chain(postings.iter()) {
                if has_samples(state, series, range) && !self.hidden.contains(series) {
                    return self.insert(text);
                }
                self.look(1)?;
            }
        }
        let evicted = pairs.iter().filter(|_| state.evicted.may_overlap(range));
        let evicted = evicted.flat_map(|pair| state.index.evicted_pages(*pair).iter());
        let evicted = evicted.filter_map(|number| state.evicted.page(number));
        for page in evicted.clone() {
            self.look(1)?;
            if page.is_all_in(range) && !self.hidden.is_in_page(page.number()) {
                return self.insert(text);
            }
        }
        self.unread.extend(evicted.filter(|it| it.overlaps(range)).map(|it| it.number()));
        Ok(())
    }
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
mod tests {
    use model::{Matcher, TenantId};

    use super::*;
    use crate::testing::{BASE_MS, TestHead, labels, load, loaded_heads};

    fn everything() -> SeriesRequest {
        let (tenant, range) = (TenantId::anonymous(), TimeRange::ALL);
        SeriesRequest { tenant, matcher_sets: vec![], range, limit: 0 }
    }

    #[test]
    fn label_values_are_charged_as_they_are_gathered() {
        let too_large = || OpError::new(FailureKind::Execution, "err-varve-query-memory", "");
        let mut charge = |bytes| if bytes > 100 { Err(too_large()) } else { Ok(()) };
        let listed = charged_label_values(&loaded_heads(1), "instance", &everything(), &mut charge);
        assert_eq!(listed.unwrap_err().failure.id, "err-varve-query-memory");
    }

    #[test]
    fn texts_beyond_the_limit_are_dropped_early() {
        let request = SeriesRequest { limit: 2, ..everything() };
        let mut texts = Texts::new(&request, None);
        (0..2 * GATHERED_MIN).try_for_each(|i| texts.insert(&format!("{i:05}"))).unwrap();
        assert!(texts.found.len() <= GATHERED_MIN);
        assert_eq!(texts.take_sorted(), ["00000", "00001"]);
    }

    #[test]
    fn more_series_than_one_lock_covers_are_all_listed() {
        let (mut rig, series) = (TestHead::new(), SERIES_UNDER_LOCK + 10);
        rig.write(&(0..series).map(|i| (load(0, i), BASE_MS, 0)).collect::<Vec<_>>());
        let matcher_sets = vec![vec![Matcher::equal("__name__", "load")]];
        let request = SeriesRequest { matcher_sets, ..everything() };
        assert_eq!(label_values(&[rig.head], "id", &request).unwrap().len(), series);
    }

    #[test]
    fn a_long_list_is_not_begun_at_once() {
        let mut rig = TestHead::new();
        rig.write(&(0..1_500).map(|i| (load(0, i), BASE_MS, 0)).collect::<Vec<_>>());
        let request = everything();
        for (label, expected) in [("id", 0), ("instance", 3)] {
            let looks_left = Some(LOOKS_AT_ONCE_MAX);
            let mut texts = Texts { looks_left, ..Texts::new(&request, Some(label)) };
            assert_eq!(texts.add_head(&rig.head).is_ok(), expected > 0, "{label}");
            assert_eq!(texts.found.len(), expected, "{label}");
        }
    }

    #[test]
    fn later_heads_are_searched_only_for_missing_values() {
        let head = |partition, instances: &[&str]| {
            let sample = |i: usize| {
                let (id, instance) = (format!("{partition}-{i}"), instances[i % instances.len()]);
                let name = if instance == "other" { "up" } else { "load" };
                (labels(&[("__name__", name), ("id", &id), ("instance", instance)]), BASE_MS, 0)
            };
            let mut rig = TestHead::new();
            rig.write(&(0..60).map(sample).collect::<Vec<_>>());
            rig.head
        };
        let heads = [head(0, &["a", "b"]), head(1, &["a", "b", "c", "other"]), head(2, &["b"])];
        let matcher_sets = vec![vec![Matcher::equal("__name__", "load")]];
        let request = SeriesRequest { matcher_sets, ..everything() };
        assert_eq!(label_values(&heads, "instance", &request).unwrap(), ["a", "b", "c"]);

        let mut texts = Texts::new(&request, Some("instance"));
        texts.add_head(&heads[0]).unwrap();
        let state = heads[1].read();
        let tenant = state.index.find_tenant(request.tenant.as_str()).unwrap();
        let (name, mut searches) =
            (state.index.find_name(tenant, "instance"), searches(&state, &request));
        texts.hint_missing(&state.index, name, &mut searches).unwrap();
        assert_eq!(matching_refs(&state, &searches).len(), 15);
    }

    #[test]
    fn a_series_out_of_range_neither_adds_nor_hides_a_value() {
        let (mut rig, later_ms) = (TestHead::new(), BASE_MS + 60_000);
        // The first and the last one have the same instance.
        rig.write(&[(load(0, 0), BASE_MS, 0), (load(0, 1), BASE_MS, 0), (load(0, 3), later_ms, 0)]);
        let matcher_sets = vec![vec![Matcher::equal("__name__", "load")]];
        let range = TimeRange::new(later_ms, later_ms);
        let request = SeriesRequest { matcher_sets, range, ..everything() };
        assert_eq!(label_values(&[rig.head], "instance", &request).unwrap(), ["host-0"]);
    }
}
