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
use crate::index::postings::Postings;
use crate::select::hidden::HiddenSeries;
use crate::select::steps::{SteppedRead, until_current};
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
    until_current(|locking| {
        let mut partial = PartialCardinality::default();
        let mut counter = PairCounter::new(after, pass_bytes);
        for head in heads {
            let hidden = HiddenSeries::in_memory(head, tenant, TimeRange::ALL);
            let read = &mut SteppedRead::new(head, locking);
            let index = &read.state().index;
            let Some(number) = index.find_tenant(tenant.as_str()) else { continue };
            let Some(root) = index.root(number) else { continue };
            let needs_series = after.is_none() || !hidden.0.is_empty();
            let all = if needs_series { index.postings(root).clone() } else { Postings::default() };
            let visible = all.iter().filter(|series| !hidden.contains(*series));
            if after.is_none() {
                read.visit_each(visible.clone(), |state, it| {
                    count_series(state, it, &mut partial);
                })?;
            }
            let series =
                if hidden.0.is_empty() { PairSeries::All } else { PairSeries::of(read, visible)? };
            counter.add(read, number, |_| true, &series)?;
        }
        Ok(counter.finish(partial))
    })
}

/// Adds a series, and its open chunks.
fn count_series(state: &State, series: u32, partial: &mut PartialCardinality) {
    partial.series += 1;
    let Some((page, at)) = state.pages.find(series) else { return };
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
