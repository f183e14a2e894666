//! Counts the series of a tenant and their label pairs, over some heads of a node. Only series in memory count.
//!
//! [`CardinalityMerger`] puts the passes together, whether they are of one node or of many.

use std::sync::Arc;

use model::cardinality::{
    Cardinality, CardinalityMerger, PASS_BYTES, PairPosition, PartialCardinality,
};
use model::{TenantId, TimeRange};

use super::pair_counter::{PairCounter, PairSeries};
use crate::head::Head;
use crate::histograms::SeriesHistograms;
use crate::select::hidden::HiddenSeries;
use crate::state::State;

/// Counts the series of `tenant` and what they are made of.
pub fn cardinality(heads: &[Arc<Head>], tenant: &TenantId, top: usize) -> Cardinality {
    let mut merger = CardinalityMerger::new(top);
    while merger.add(vec![partial_cardinality(heads, tenant, merger.counted(), PASS_BYTES)]) {}
    merger.finish()
}

/// Counts the label pairs after `after`, as many as fit into `pass_bytes`.
pub fn partial_cardinality(
    heads: &[Arc<Head>],
    tenant: &TenantId,
    after: Option<&PairPosition>,
    pass_bytes: usize,
) -> PartialCardinality {
    let mut partial = PartialCardinality::default();
    let mut counter = PairCounter::new(after, pass_bytes);
    for head in heads {
        let hidden = HiddenSeries::in_memory(head, tenant, TimeRange::ALL);
        let state = head.read();
        let Some(number) = state.index.find_tenant(tenant.as_str()) else { continue };
        let Some(root) = state.index.root(number) else { continue };
        let visible = state.index.postings(root).iter().filter(|it| !hidden.contains(*it));
        if after.is_none() {
            count_series(&state, visible.clone(), &mut partial);
        }
        let series =
            if hidden.0.is_empty() { PairSeries::All } else { PairSeries::of(&state, visible) };
        counter.add(&state, state.index.names(number), &series);
    }
    counter.finish(partial)
}

/// Adds a head's series, and what of them is open.
fn count_series(state: &State, refs: impl Iterator<Item = u32>, partial: &mut PartialCardinality) {
    for series in refs {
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
