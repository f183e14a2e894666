//! Counts the values of the labels of chosen series, and the series of each, over some heads of a node. Only series in memory
//! count; all active ones are.

use std::sync::Arc;

use model::cardinality::{LabelCardinalityQuery, PartialCardinality, labels_too_large};
use model::series::SeriesRequest;
use model::{Failure, TimeRange};

use super::labels::selected;
use super::pair_counter::{PairCounter, PairSeries};
use crate::head::Head;
use crate::select::hidden::HiddenSeries;
use crate::select::prematch::prematch_request;
use crate::select::steps::{Outdated, SteppedRead, until_current};

/// Counts the labels of the series that `request` chooses, as many as fit into `pass_bytes`.
///
/// # Errors
/// When they take more bytes than `query` allows.
pub fn label_cardinality(
    heads: &[Arc<Head>],
    request: &SeriesRequest,
    query: &LabelCardinalityQuery,
    pass_bytes: usize,
) -> Result<PartialCardinality, Failure> {
    let is_asked_for =
        |name: &str| query.names.is_empty() || query.names.iter().any(|asked| asked == name);
    let partial = until_current(|locking| {
        let mut partial = PartialCardinality::default();
        let mut counter = PairCounter::new(query.after.as_ref(), pass_bytes);
        for head in heads {
            let request = &*prematch_request(head, request);
            let hidden = HiddenSeries::in_memory(head, &request.tenant, request.range);
            let read = &mut SteppedRead::new(head, locking);
            let tenant = read.state().index.find_tenant(request.tenant.as_str());
            let Some(tenant) = tenant else { continue };
            if query.after.is_none() {
                partial.series += count_all(head, read, request, &hidden)?;
            }
            let is_all = request.matcher_sets.is_empty() && request.range == TimeRange::ALL;
            let series = if is_all && hidden.0.is_empty() {
                PairSeries::All
            } else {
                let refs = selected(head, read, request, &hidden)?;
                PairSeries::of(read, refs.into_iter())?
            };
            counter.add(read, tenant, is_asked_for, &series)?;
        }
        Ok(counter.finish(partial))
    });
    if partial.bytes() > query.bytes_max {
        return Err(labels_too_large(query.bytes_max));
    }
    Ok(partial)
}

/// The series of the tenant that have samples in the request's range, whatever its matchers are.
fn count_all(
    head: &Head,
    read: &mut SteppedRead<'_>,
    request: &SeriesRequest,
    hidden: &HiddenSeries,
) -> Result<u64, Outdated> {
    if request.range != TimeRange::ALL || !hidden.0.is_empty() {
        let everything = SeriesRequest { matcher_sets: vec![], ..request.clone() };
        return Ok(selected(head, read, &everything, hidden)?.len() as u64);
    }
    let index = &read.state().index;
    let root = index.find_tenant(request.tenant.as_str()).and_then(|tenant| index.root(tenant));
    Ok(root.map_or(0, |root| u64::from(index.postings(root).len())))
}
