//! How many values the labels of chosen series have, and how many series have each, over some heads of a node. Only
//! series in memory count; all active ones are.
//!
//! Each head is asked by itself, under one lock, and tells names until it has told enough pairs. What all have told is
//! the answer; whoever asks goes on behind it.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashMap;
use model::cardinality::{
    Count, LABEL_PAIRS_MAX, LabelCardinality, LabelCardinalityQuery, PartialCardinality,
    labels_too_large,
};
use model::series::SeriesRequest;
use model::{Failure, TimeRange};

use super::labels::selected;
use crate::head::Head;
use crate::index::PairId;
use crate::select::hidden::HiddenSeries;
use crate::select::prematch::prematch_request;
use crate::state::State;

/// Pairs with how many of the chosen series have each.
type CountedPairs = Vec<(PairId, u64)>;

/// Counts the labels of the series that `request` chooses.
///
/// # Errors
/// When they take more bytes than `query` allows.
pub fn label_cardinality(
    heads: &[Arc<Head>],
    request: &SeriesRequest,
    query: &LabelCardinalityQuery,
) -> Result<PartialCardinality, Failure> {
    let answers = heads.iter().map(|head| {
        let request = &*prematch_request(head, request);
        let hidden = HiddenSeries::in_memory(head, &request.tenant, request.range);
        let state = head.read();
        let mut partial = count_labels(&state, request, query, &hidden)?;
        if query.after.is_none() {
            partial.series = count_all(&state, request, &hidden);
        }
        Ok(partial)
    });
    let answers = answers.collect::<Result<Vec<_>, Failure>>()?;
    if answers.iter().map(PartialCardinality::bytes).sum::<u64>() > query.bytes_max {
        return Err(labels_too_large(query.bytes_max));
    }
    Ok(PartialCardinality::join(answers))
}

/// The series of the tenant that have samples in the request's range, whatever its matchers are.
fn count_all(state: &State, request: &SeriesRequest, hidden: &HiddenSeries) -> u64 {
    if request.range != TimeRange::ALL || !hidden.0.is_empty() {
        let everything = SeriesRequest { matcher_sets: vec![], ..request.clone() };
        return selected(state, &everything, hidden).len() as u64;
    }
    let tenant = state.index.find_tenant(request.tenant.as_str());
    let root = tenant.and_then(|tenant| state.index.root(tenant));
    root.map_or(0, |root| u64::from(state.index.postings(root).len()))
}

/// Tells names and values until there are enough.
fn count_labels(
    state: &State,
    request: &SeriesRequest,
    query: &LabelCardinalityQuery,
    hidden: &HiddenSeries,
) -> Result<PartialCardinality, Failure> {
    let mut partial = PartialCardinality::default();
    let (mut pairs, mut bytes) = (0, 0);
    let mut names = names(state, request, query, hidden).into_iter().peekable();
    while let Some((name, counted)) = names.next() {
        let values = counted.into_iter().map(|(pair, count)| {
            let name = state.index.value(pair).to_owned();
            bytes += (size_of::<Count>() + name.len()) as u64;
            // It is refused before it fills the memory.
            (bytes <= query.bytes_max).then_some(Count { name, count })
        });
        let values = values.collect::<Option<Vec<Count>>>();
        let values = values.ok_or_else(|| labels_too_large(query.bytes_max))?;
        pairs += values.len();
        partial.labels.push(LabelCardinality { name: name.to_owned(), bytes: 0, values });
        if pairs >= LABEL_PAIRS_MAX && names.peek().is_some() {
            partial.upto = Some(name.to_owned());
            break;
        }
    }
    Ok(partial)
}

/// The pairs of the chosen series by label name, as far as the query is about them.
fn names<'a>(
    state: &'a State,
    request: &SeriesRequest,
    query: &LabelCardinalityQuery,
    hidden: &HiddenSeries,
) -> BTreeMap<&'a str, CountedPairs> {
    let index = &state.index;
    let Some(tenant) = index.find_tenant(request.tenant.as_str()) else { return BTreeMap::new() };
    let is_asked_for = |name: &str| {
        let is_named = query.names.is_empty() || query.names.iter().any(|asked| asked == name);
        is_named && query.after.as_deref().is_none_or(|after| name > after)
    };
    if request.matcher_sets.is_empty() && request.range == TimeRange::ALL && hidden.0.is_empty() {
        // Postings know how long they are.
        let names = index.names(tenant).map(|name| (index.name_text(name), name));
        let names = names.filter(|(text, _)| is_asked_for(text));
        let counted = names.map(|(text, name)| {
            let count = |pair| (pair, u64::from(index.postings(pair).len()));
            (text, index.pairs_in_memory(name).map(count).collect::<CountedPairs>())
        });
        return counted.filter(|(_, pairs)| !pairs.is_empty()).collect();
    }
    let mut counts = HashMap::<u32, u64>::new();
    for series in selected(state, request, hidden) {
        // The first pair is the same in all.
        for pair in state.pages.pairs(series).iter().skip(1) {
            *counts.entry(*pair).or_default() += 1;
        }
    }
    let mut names = BTreeMap::<&str, CountedPairs>::new();
    for (pair, count) in counts {
        let name = index.name_text(index.name(PairId(pair)));
        if is_asked_for(name) {
            names.entry(name).or_default().push((PairId(pair), count));
        }
    }
    names
}
