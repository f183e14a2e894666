//! The series filter of reads that do not add `query.labels`, such as federation and the tables of SQL.
//!
//! A filter refers to series as queries show them. Applied unchanged to stored series, `{region!="eu"}` would allow all
//! series of the cluster whose `query.labels` have that region.

use sources::Sources;

use super::QueryEngine;
use crate::federation::external_labels::ExternalLabels;
use crate::series_filter::SeriesFilter;

impl QueryEngine {
    /// The filter that allows, among the stored series of this cluster, those that `filter` allows in a query.
    pub(crate) fn stored_filter(&self, filter: SeriesFilter) -> SeriesFilter {
        let Some(set) = self.sources.get().and_then(Sources::current) else { return filter };
        let added = ExternalLabels::new(set.labels.clone());
        filter.rewritten(|part| added.matchers(part))
    }
}
