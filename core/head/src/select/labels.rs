//! Questions about labels and metadata, over all heads of a node.

use std::collections::BTreeSet;
use std::sync::Arc;

use hashbrown::HashSet;
use model::metadata::FamilyMetadata;
use model::series::SeriesRequest;
use model::{FailureKind, Labels, Matcher, TenantId, TimeRange};
use promql::op::OpError;
use promql::roster::labels_bytes;

use crate::head::Head;
use crate::index::{PairId, TenantNumber};
use crate::select::evicted::{EvictedSelection, SERIES_UNDER_LOCK, visit_found};
use crate::select::matching::Search;
use crate::select::scan::in_range;
use crate::state::State;

/// Values that may be looked at for an answer at once, in all heads together. Each takes a tenth of a microsecond or so.
const VALUES_AT_ONCE_MAX: usize = 1024;

/// Texts that are gathered before those beyond a request's limit are dropped.
const GATHERED_MIN: usize = 16_384;

/// Is called with the size of a list in bytes as it grows, and may refuse it.
type Charge<'a> = &'a mut dyn FnMut(usize) -> Result<(), OpError>;

/// Label names or values while they are gathered.
struct Texts<'a> {
    found: HashSet<String>,
    /// What they take in memory.
    bytes: usize,
    charge: Charge<'a>,
    /// How many are wanted; 0 for all.
    limit: usize,
    /// What the head that is asked now has of the request's range.
    range: TimeRange,
    /// Its evicted pages of which only some series are in range, and that may have other texts.
    unread: BTreeSet<u32>,
}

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
        let (refs, evicted) = find(head, &head.read(), request);
        visit_found(head, &refs, evicted, &mut |state, _, pairs| {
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

/// Label names of the series that a request asks for.
///
/// # Errors
/// When an evicted page cannot be read.
pub fn label_names(heads: &[Arc<Head>], request: &SeriesRequest) -> Result<Vec<String>, OpError> {
    let of_index = |state: &State, tenant, names: &mut Texts<'_>| {
        for name in state.index.names(tenant) {
            names.add_if_in_range(
                state,
                state.index.name_text(name),
                state.index.pairs_of(name),
            )?;
        }
        Ok(())
    };
    gather(heads, request, &mut |_| Ok(()), of_index, |state, pairs, names| {
        state.index.texts(pairs).try_for_each(|(name, _)| names.add(name))
    })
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
    charged_label_values(heads, name, request, &mut |_| Ok(()))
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
    let of_index = |state: &State, tenant, values: &mut Texts<'_>| {
        let name = state.index.find_name(tenant, name);
        for pair in name.map_or(&[][..], |name| state.index.pairs_of(name)) {
            values.add_if_in_range(state, state.index.value(*pair), &[*pair])?;
        }
        Ok(())
    };
    gather(heads, request, charge, of_index, |state, pairs, values| {
        let pair = state.index.texts(pairs).find(|(other, _)| *other == name);
        pair.map_or(Ok(()), |(_, value)| values.add(value))
    })
}

/// As [`label_values`], if that takes about as long as waking another thread: few values of all series, with one look
/// at each. So the newest series of each has to be in range.
pub fn label_values_at_once(
    heads: &[Arc<Head>],
    name: &str,
    request: &SeriesRequest,
) -> Option<Vec<String>> {
    if !request.matcher_sets.is_empty() {
        return None;
    }
    let (mut values, mut looks) = (BTreeSet::<String>::new(), 0);
    for head in heads {
        let state = head.read();
        let range = state.held(request.range);
        if range.is_empty() {
            continue;
        }
        let tenant = state.index.find_tenant(request.tenant.as_str());
        let name = tenant.and_then(|tenant| state.index.find_name(tenant, name));
        let pairs = name.map_or(&[][..], |name| state.index.pairs_of(name));
        looks += pairs.len();
        if looks > VALUES_AT_ONCE_MAX {
            return None;
        }
        for pair in pairs {
            let value = state.index.value(*pair);
            if values.contains(value) {
                continue;
            }
            if !is_newest_in_range(&state, *pair, range) {
                return None;
            }
            values.insert(value.to_owned());
        }
    }
    Some(listed(values, request.limit))
}

/// Metadata of a tenant's families, or of one: sorted, each family once.
pub fn metadata(
    heads: &[Arc<Head>],
    tenant: &TenantId,
    family: Option<&str>,
) -> Vec<FamilyMetadata> {
    crate::metadata::merge(heads.iter().map(|head| {
        let state = head.read();
        let tenant = state.index.find_tenant(tenant.as_str());
        tenant.map_or_else(Vec::new, |tenant| state.metadata.list(tenant, family))
    }))
}

/// Texts of all heads, sorted, each once, as many as wanted. Without matchers `of_index` finds most; `of_series` is shown the
/// pairs of those series that have to be looked at one by one.
fn gather(
    heads: &[Arc<Head>],
    request: &SeriesRequest,
    charge: Charge<'_>,
    of_index: impl Fn(&State, TenantNumber, &mut Texts<'_>) -> Result<(), OpError>,
    of_series: impl Fn(&State, &[u32], &mut Texts<'_>) -> Result<(), OpError>,
) -> Result<Vec<String>, OpError> {
    let (found, limit, range) = (HashSet::new(), request.limit, request.range);
    let mut texts = Texts { found, bytes: 0, charge, limit, range, unread: BTreeSet::new() };
    for head in heads {
        let state = head.read();
        texts.range = state.held(request.range);
        let tenant = state.index.find_tenant(request.tenant.as_str());
        let Some(tenant) = tenant.filter(|_| !texts.range.is_empty()) else { continue };
        let (refs, evicted) = if request.matcher_sets.is_empty() {
            of_index(&state, tenant, &mut texts)?;
            let unread = std::mem::take(&mut texts.unread);
            (Vec::new(), EvictedSelection::of_pages(head, &state, unread, request.range))
        } else {
            find(head, &state, request)
        };
        drop(state);
        visit_found(head, &refs, evicted, &mut |state, _, pairs| {
            // Tenants share pages.
            if state.index.tenant_of(pairs) == Some(tenant) {
                of_series(state, pairs, &mut texts)?;
            }
            Ok(())
        })?;
    }
    Ok(listed(texts.found.into_iter().collect(), request.limit))
}

fn listed(texts: BTreeSet<String>, limit: usize) -> Vec<String> {
    let mut texts: Vec<String> = texts.into_iter().collect();
    truncate(&mut texts, limit);
    texts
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
pub(super) fn selected(state: &State, request: &SeriesRequest) -> Vec<u32> {
    in_memory(state, &searches(state, request), request.range)
}

/// One for each of a request's sets of matchers; none if the head has nothing of its range.
fn searches(state: &State, request: &SeriesRequest) -> Vec<Search> {
    let search = |set: &[Matcher]| Search::new(state, &request.tenant, set);
    match &request.matcher_sets[..] {
        _ if state.held(request.range).is_empty() => Vec::new(),
        [] => vec![search(&[])],
        sets => sets.iter().map(|set| search(set)).collect(),
    }
}

fn in_memory(state: &State, searches: &[Search], range: TimeRange) -> Vec<u32> {
    let mut refs: Vec<u32> = searches.iter().flat_map(|search| search.find(state)).collect();
    if searches.len() > 1 {
        refs.sort_unstable();
        refs.dedup();
    }
    in_range(state, &refs, state.held(range)).map(|found| found.series).collect()
}

fn too_many_series(bytes_max: usize) -> OpError {
    let message = format!(
        "the labels of the series need more than {bytes_max} bytes on this ingester (--ingester.query-bytes-max); \
         select fewer series, a shorter time range, or set limit"
    );
    OpError::new(FailureKind::Execution, "err-varve-query-memory", message)
}

impl Texts<'_> {
    fn add(&mut self, text: &str) -> Result<(), OpError> {
        if self.found.contains(text) { Ok(()) } else { self.insert(text) }
    }

    fn insert(&mut self, text: &str) -> Result<(), OpError> {
        // The set has room for up to twice its entries.
        let bytes = |text: &str| text.len() + 2 * size_of::<String>();
        if self.limit > 0 && self.found.len() >= self.limit.saturating_mul(2).max(GATHERED_MIN) {
            let first = listed(self.found.drain().collect(), self.limit);
            self.bytes = first.iter().map(|text| bytes(text)).sum();
            self.found.extend(first);
        }
        self.bytes += bytes(text);
        (self.charge)(self.bytes)?;
        self.found.insert(text.to_owned());
        Ok(())
    }

    /// Adds a text if a series with one of `pairs` is in range, or notes the pages that have to be read to tell.
    fn add_if_in_range(
        &mut self,
        state: &State,
        text: &str,
        pairs: &[PairId],
    ) -> Result<(), OpError> {
        // Most texts are in every head; one of them answers for all.
        if self.found.contains(text) {
            return Ok(());
        }
        let range = self.range;
        let evicted = pairs.iter().filter(|_| state.evicted.may_overlap(range));
        let evicted = evicted.flat_map(|pair| state.index.evicted_pages(*pair).iter());
        let evicted = evicted.filter_map(|number| state.evicted.page(number));
        if pairs.iter().any(|pair| is_in_range(state, *pair, range))
            || evicted.clone().any(|page| page.is_all_in(range))
        {
            return self.insert(text);
        }
        self.unread.extend(evicted.filter(|it| it.overlaps(range)).map(|it| it.number()));
        Ok(())
    }
}

/// Whether any series in memory with the pair has samples in `range`.
fn is_in_range(state: &State, pair: PairId, range: TimeRange) -> bool {
    // The others may have ended long ago.
    is_newest_in_range(state, pair, range)
        || state.index.postings(pair).iter().any(|series| has_samples(state, series, range))
}

/// The same of the newest series alone.
fn is_newest_in_range(state: &State, pair: PairId, range: TimeRange) -> bool {
    state.index.postings(pair).last().is_some_and(|series| has_samples(state, series, range))
}

fn has_samples(state: &State, series: u32, range: TimeRange) -> bool {
    in_range(state, &[series], range).count() > 0
}

fn truncate<T>(list: &mut Vec<T>, limit: usize) {
    if limit > 0 {
        list.truncate(limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::loaded_heads;

    #[test]
    fn label_values_are_charged_as_they_are_gathered() {
        let (tenant, range) = (TenantId::anonymous(), TimeRange::ALL);
        let request = SeriesRequest { tenant, matcher_sets: vec![], range, limit: 0 };
        let mut charge = |bytes| if bytes > 100 { Err(too_many_series(100)) } else { Ok(()) };
        let refused = charged_label_values(&loaded_heads(1), "instance", &request, &mut charge);
        assert_eq!(refused.unwrap_err().failure.id, "err-varve-query-memory");
    }

    #[test]
    fn texts_beyond_the_limit_are_dropped_early() {
        let (found, unread, range) = (HashSet::new(), BTreeSet::new(), TimeRange::ALL);
        let mut charge = |_| Ok(());
        let mut texts = Texts { found, bytes: 0, charge: &mut charge, limit: 2, range, unread };
        (0..2 * GATHERED_MIN).try_for_each(|i| texts.add(&format!("{i:05}"))).unwrap();
        assert!(texts.found.len() <= GATHERED_MIN);
        assert_eq!(listed(texts.found.into_iter().collect(), 2), ["00000", "00001"]);
    }
}
