//! Reading heads: the samples of a selection, and what there is of series, labels, metadata and exemplars.
//!
//! ```text
//!  Fragment ─► plan ──────────────────────────┐
//!  Selection ─► matching (matchers → refs) ─► scan ─► chunks (and blocks) ─► decode, or summaries ─► SampleBlock
//!                 └► evicted (pages → series) ──┘└► scan_labels ─► roster, or groups (by the numbers of pairs)
//! ```
//!
//! A head is a [`SampleSource`], over which fragments run. [`RemainingFragment`] is what one of them has left to compute
//! for a caller that has the first steps from before.
//!
//! Guarantee: a selection sees one instant of its partition.

mod cardinality;
pub(crate) mod chunks;
pub(crate) mod decode;
pub(crate) mod evicted;
mod exemplars;
mod groups;
mod hidden;
mod label_cardinality;
mod label_texts;
mod labels;
pub(crate) mod matching;
mod pair_counter;
mod pieces;
pub(crate) mod plan;
mod prematch;
mod remaining;
pub(crate) mod scan;
mod scan_labels;
mod summaries;

use model::TimeRange;
use promql::fragment::{Fragment, SeriesPage};
use promql::op::OpError;
use promql::source::{SampleScan, SampleSource, Selection};

use crate::head::Head;
use crate::state::State;
use evicted::EvictedSelection;
use matching::Search;
use plan::ScanPlan;
use prematch::prematch;
use scan::HeadScan;

pub use cardinality::{cardinality, partial_cardinality};
pub use exemplars::exemplars;
pub use label_cardinality::label_cardinality;
pub use label_texts::{
    charged_label_values, label_names, label_names_at_once, label_values, label_values_at_once,
};
pub use labels::{charged_series, metadata, series, series_at_once};
pub use pair_counter::series_sets_bytes;
pub use remaining::RemainingFragment;

impl Head {
    /// Starts a scan over a selection, or over one page of its series.
    pub(crate) fn scan(
        &self,
        selection: &Selection<'_>,
        page: Option<&SeriesPage>,
        plan: ScanPlan,
    ) -> Result<Box<dyn SampleScan + '_>, OpError> {
        let matchers = prematch(self, selection.tenant, selection.matchers, selection.range);
        let state = self.read();
        let search = || Search::new(&state, selection.tenant, &matchers);
        let (mut scan, evicted) = self.begin_scan(&state, search, selection.range, page, plan);
        scan.hide_deleted(&state, selection.tenant);
        drop(state);
        scan.add_evicted(evicted, page, None)?;
        Ok(Box::new(scan))
    }

    /// A scan over what `search` finds in the memory of `state`, the head's, and what is to be added to it.
    fn begin_scan(
        &self,
        state: &State,
        search: impl FnOnce() -> Search,
        range: TimeRange,
        page: Option<&SeriesPage>,
        plan: ScanPlan,
    ) -> (HeadScan<'_>, EvictedSelection<'_>) {
        let search = (!state.held(range).is_empty()).then(search);
        let mut refs = search.as_ref().map_or_else(Vec::new, |search| search.find(state));
        if let Some(page) = page {
            refs.retain(|series| page.contains(state.index.texts(state.pages.pairs(*series))));
        }
        let evicted = EvictedSelection::new(self, state, search.as_slice(), range);
        (HeadScan::new(self, state, &refs, range, plan), evicted)
    }
}

impl SampleSource for Head {
    fn select(&self, selection: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError> {
        self.scan(selection, None, ScanPlan::ALL)
    }

    fn select_fragment(&self, fragment: &Fragment) -> Result<Box<dyn SampleScan + '_>, OpError> {
        let (tenant, matchers) = (&fragment.tenant, &fragment.selector.matchers);
        let selection = Selection { tenant, matchers, range: fragment.needs() };
        self.scan(&selection, fragment.page(), ScanPlan::of(fragment))
    }
}
