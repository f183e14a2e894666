//! The row groups of a read, in which its series are selected: all at once, or one range at a time.
//!
//! A search keeps its files, so all ranges come from the same ones, even if a merge or retention changes a table meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::deletes::DeleteFilter;
use model::{Failure, Matcher, TimeRange};

use super::row_cache::CacheShare;
use super::row_groups::RowGroup;
use super::selection::{ArchivedSeries, Selection, SelectionLimit};
use super::series_index::SeriesIndex;
use super::series_range::SeriesRange;
use super::series_subset::Selected;
use super::snapshot::Shared;

/// The row groups that may have the series of some matchers in a range of time.
#[derive(Debug)]
pub struct SeriesSearch {
    shared: Arc<Shared>,
    pub(super) matchers: Arc<[Matcher]>,
    groups: Vec<RowGroup>,
    filter: DeleteFilter,
    range: TimeRange,
    /// One share for all ranges of series, or else they would evict the indexes that the next ones need.
    cache: CacheShare,
    /// Whether labels had to be fetched. Then samples have to be fetched, too.
    is_cold: AtomicBool,
}

/// The series that one selection of a search takes.
#[derive(Debug)]
pub(super) struct SearchScope<'a> {
    pub(super) series: &'a SeriesRange,
    /// The size above which the selection becomes a subset.
    pub(super) bytes_max: Option<usize>,
    /// The limit of the query; `None` if no query is charged.
    pub(super) limit: Option<Arc<dyn SelectionLimit>>,
}

impl SearchScope<'_> {
    /// All series, for a caller without a query.
    pub(super) const ALL: Self = Self { series: SeriesRange::ALL, bytes_max: None, limit: None };
}

impl SeriesSearch {
    pub(super) fn new(
        shared: &Arc<Shared>,
        matchers: &[Matcher],
        groups: Vec<RowGroup>,
        filter: DeleteFilter,
        range: TimeRange,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            matchers: matchers.into(),
            groups,
            filter,
            range,
            cache: CacheShare::new(&shared.cache),
            is_cold: AtomicBool::new(false),
        }
    }

    /// Selects the matching series in the range `series`. The result keeps `limit` until it is dropped. Without a limit, the
    /// selection takes at most 1 GiB.
    ///
    /// # Errors
    /// When a file cannot be read, or `limit` is exceeded.
    #[chassis::boxed]
    pub async fn select(
        &self,
        series: &SeriesRange,
        limit: Option<Arc<dyn SelectionLimit>>,
    ) -> Result<ArchivedSeries, Failure> {
        self.select_in(SearchScope { series, bytes_max: None, limit }).await
    }

    /// Selects all matching series if they take at most `bytes_max`, and a subset of at most that size otherwise.
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn select_up_to(
        &self,
        bytes_max: usize,
        limit: Arc<dyn SelectionLimit>,
    ) -> Result<Selected<ArchivedSeries>, Failure> {
        let scope = SearchScope {
            series: SeriesRange::ALL,
            bytes_max: Some(bytes_max),
            limit: Some(limit),
        };
        let series = self.select_in(scope).await?;
        Ok(Selected::new(series.subset(), series))
    }

    pub(super) async fn select_in(
        &self,
        scope: SearchScope<'_>,
    ) -> Result<ArchivedSeries, Failure> {
        let (found, groups) = self.find(scope).await?;
        self.finish(found, groups).await
    }

    /// The series of `scope`, and the row groups that were searched for them.
    pub(super) async fn find(
        &self,
        scope: SearchScope<'_>,
    ) -> Result<(Selection, Vec<RowGroup>), Failure> {
        let SearchScope { series, bytes_max, limit } = scope;
        let groups = self.groups.iter().filter(|group| series.may_overlap(group));
        let groups: Vec<RowGroup> = groups.cloned().collect();
        let matchers = Arc::clone(&self.matchers);
        let range = series.clone();
        let add = move |found: &mut Selection, group: usize, index: &SeriesIndex| {
            found.add(group, index, range.narrow(index, &index.find(&matchers))?, bytes_max)
        };
        // Other queries may add to this count, which does no harm.
        let requests = || self.shared.objects.requests().count.load(Ordering::Relaxed);
        let before = requests();
        let found = Selection::new(self.filter.clone(), limit);
        let mut found =
            self.shared.look_at_series(&groups, series, &[&self.matchers], found, add).await?;
        self.is_cold.fetch_or(requests() > before, Ordering::Relaxed);
        found.is_cold = self.is_cold.load(Ordering::Relaxed);
        Ok((found, groups))
    }

    /// Sorts the series that were `found` in `groups`.
    pub(super) async fn finish(
        &self,
        found: Selection,
        groups: Vec<RowGroup>,
    ) -> Result<ArchivedSeries, Failure> {
        let selected = Arc::new(found.finish(groups, self.range).await?);
        Ok(ArchivedSeries { shared: Arc::clone(&self.shared), selected, cache: self.cache.clone() })
    }
}
