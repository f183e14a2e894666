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
//! Guarantees: a selection sees one instant of its partition. Yet a read holds the lock only for one of its [`steps`] at a time.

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
pub(crate) mod preserved;
mod remaining;
pub(crate) mod scan;
mod scan_labels;
pub(crate) mod steps;
mod summaries;

use promql::fragment::{Fragment, SeriesPage};
use promql::op::OpError;
use promql::source::{SampleScan, SampleSource, Selection};

use crate::head::Head;
use evicted::EvictedSelection;
use matching::Search;
use plan::ScanPlan;
use prematch::prematch;
use scan::{HeadScan, HeadSelection};

pub use cardinality::{cardinality, partial_cardinality};
pub use exemplars::exemplars;
pub use label_cardinality::label_cardinality;
pub use label_texts::{
    charged_label_values, label_names, label_names_at_once, label_values, label_values_at_once,
};
pub use labels::{charged_series, metadata, series, series_at_once};
pub use pair_counter::series_sets_bytes;
pub use remaining::{RefRange, RemainingFragment};

impl Head {
    /// Starts a scan over a selection, or over one page of its series.
    pub(crate) fn scan(
        &self,
        selection: &Selection<'_>,
        page: Option<&SeriesPage>,
        plan: ScanPlan,
    ) -> Result<Box<dyn SampleScan + '_>, OpError> {
        let matchers = prematch(self, selection.tenant, selection.matchers, selection.range);
        let prematched = Selection { matchers: &matchers, ..*selection };
        let (mut selection, evicted) = self.select_series(&prematched, page, plan);
        selection.add_evicted(evicted, page, None)?;
        Ok(Box::new(HeadScan::of(selection)))
    }

    /// The series in memory, and the evicted ones that are still to be added. No matcher may be slow.
    fn select_series(
        &self,
        selection: &Selection<'_>,
        page: Option<&SeriesPage>,
        plan: ScanPlan,
    ) -> (HeadSelection<'_>, EvictedSelection<'_>) {
        let Selection { tenant, matchers, range } = *selection;
        self.read_in_steps(|read| {
            let state = read.state();
            let mut selection =
                HeadSelection::new(self, state, range, plan).hiding_deleted(state, tenant);
            let evicted =
                selection.find(read, |read| Search::in_steps(read, tenant, matchers), page)?;
            Ok((selection, evicted))
        })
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
