//! What makes the series of a tenant so many, over some heads of a node. Only those in memory count.
//!
//! Label name by label name, so that only the values of one are gathered at a time, and one head's lock is held
//! no longer than it takes to read them there. [`CardinalityMerger`] puts together what is reported here, be it of one node
//! or of many.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use hashbrown::HashMap;
use model::cardinality::{
    Cardinality, CardinalityMerger, Count, LABEL_PAIRS_MAX, LabelCardinality, PartialCardinality,
};
use model::{TenantId, TimeRange};

use crate::head::Head;
use crate::histograms::SeriesHistograms;
use crate::index::PairId;
use crate::select::hidden::HiddenSeries;
use crate::state::State;

/// How often each value of a label is there.
type Values = HashMap<String, u64>;

/// Counts the series of `tenant` and what they are made of.
pub fn cardinality(heads: &[Arc<Head>], tenant: &TenantId, top: usize) -> Cardinality {
    let mut merger = CardinalityMerger::new(top);
    while merger.add(vec![partial_cardinality(heads, tenant, merger.counted(), LABEL_PAIRS_MAX)]) {}
    merger.finish()
}

/// Counts the label names after `after`, until there are `pairs_max` pairs; at least one name.
pub fn partial_cardinality(
    heads: &[Arc<Head>],
    tenant: &TenantId,
    after: Option<&str>,
    pairs_max: usize,
) -> PartialCardinality {
    let mut partial = PartialCardinality::default();
    let hidden: Vec<_> = heads
        .iter()
        .map(|head| (head, HiddenSeries::in_memory(head, tenant, TimeRange::ALL)))
        .collect();
    if after.is_none() {
        hidden
            .iter()
            .for_each(|(head, hidden)| count_series(&head.read(), tenant, hidden, &mut partial));
    }
    let names = names(heads, tenant);
    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    let mut names = names.range::<str, _>((from, Bound::Unbounded)).peekable();
    let (mut values, mut pairs) = (Values::new(), 0);
    while let Some(name) = names.next() {
        let bytes = hidden
            .iter()
            .map(|(head, hidden)| gather(&head.read(), tenant, hidden, name, &mut values))
            .sum();
        if values.is_empty() {
            continue;
        }
        pairs += values.len();
        let values = values.drain().map(|(name, count)| Count { name, count }).collect();
        partial.labels.push(LabelCardinality { name: name.clone(), bytes, values });
        if pairs >= pairs_max && names.peek().is_some() {
            partial.upto = Some(name.clone());
            break;
        }
    }
    partial
}

/// The label names of all heads.
fn names(heads: &[Arc<Head>], tenant: &TenantId) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for head in heads {
        let state = head.read();
        if let Some(tenant) = state.index.find_tenant(tenant.as_str()) {
            let own = state.index.names(tenant);
            let own = own.filter(|name| state.index.pairs_in_memory(*name).next().is_some());
            let own = own.map(|name| state.index.name_text(name));
            names.extend(own.map(str::to_owned));
        }
    }
    names
}

/// Adds a head's series, and what of them is open.
fn count_series(
    state: &State,
    tenant: &TenantId,
    hidden: &HiddenSeries,
    partial: &mut PartialCardinality,
) {
    let tenant = state.index.find_tenant(tenant.as_str());
    let Some(root) = tenant.and_then(|tenant| state.index.root(tenant)) else { return };
    for series in state.index.postings(root).iter().filter(|it| !hidden.contains(*it)) {
        partial.series += 1;
        let Some((page, at)) = state.pages.find(series) else { continue };
        let floats = page.open(at);
        let histograms = state.histograms.of(series).and_then(SeriesHistograms::open);
        let histograms = histograms.map(|(first_ms, _)| first_ms);
        for first_ms in floats.first_ms().into_iter().chain(histograms) {
            partial.open_chunks += 1;
            let range = partial.range.get_or_insert(TimeRange::new(first_ms, first_ms));
            range.start_ms = range.start_ms.min(first_ms);
            range.end_ms = range.end_ms.max(floats.last_ms());
        }
    }
}

/// Adds a head's values of one label; returns the bytes that they take there.
fn gather(
    state: &State,
    tenant: &TenantId,
    hidden: &HiddenSeries,
    name: &str,
    values: &mut Values,
) -> u64 {
    let index = &state.index;
    let name = index.find_tenant(tenant.as_str()).and_then(|tenant| index.find_name(tenant, name));
    let (mut bytes, mut deleted) = (0, HashMap::<u32, u32>::new());
    let pairs = hidden.0.iter().flat_map(|series| state.pages.pairs(*series));
    for pair in pairs.filter(|pair| Some(index.name(PairId(**pair))) == name) {
        *deleted.entry(*pair).or_default() += 1;
    }
    for pair in name.into_iter().flat_map(|name| index.pairs_in_memory(name)) {
        let series = index.postings(pair).len() - deleted.get(&pair.0).copied().unwrap_or(0);
        if series == 0 {
            continue;
        }
        *values.entry_ref(index.value(pair)).or_default() += u64::from(series);
        bytes += index.pair_bytes(pair);
    }
    bytes
}
