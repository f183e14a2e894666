//! Selects series in the tiers of a cover.

use std::sync::Arc;

use model::{Failure, Matcher, TenantId, Tier, TimeRange};

use super::super::catalog::TableKind;
use super::super::row_groups::Wanted;
use super::super::search::{SearchScope, SeriesSearch};
use super::super::selection::SelectionLimit;
use super::super::series_range::SeriesRange;
use super::super::series_subset::Selected;
use super::super::snapshot::ArchiveSnapshot;
use super::edges::EdgeSearch;
use super::{Cover, RolledSelection, Stretch, by_tier, tables_of};
use crate::raw::RollupNumber;

/// As [`SeriesSearch`], for the rollups of a cover.
#[derive(Debug)]
pub struct RolledSearch {
    search: SeriesSearch,
    snapshot: ArchiveSnapshot,
    tenant: TenantId,
    stretches: Vec<Stretch>,
    cover: Arc<Cover>,
    may_join: bool,
}

impl ArchiveSnapshot {
    /// The series that satisfy all matchers, and may have samples in the stretches of `cover`, which ascend and do not
    /// overlap.
    ///
    /// # Errors
    /// When a file or table cannot be read, or a day of the cover was set aside.
    #[chassis::boxed]
    pub async fn select_rolled(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        cover: &[Stretch],
    ) -> Result<RolledSelection, Failure> {
        self.search_rolled(tenant, matchers, cover).await?.select_in(SearchScope::ALL).await
    }

    /// Opens the files in which a query selects the series of [`Self::select_rolled`].
    ///
    /// # Errors
    /// As [`Self::select_rolled`].
    #[chassis::boxed]
    pub async fn search_rolled(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        cover: &[Stretch],
    ) -> Result<RolledSearch, Failure> {
        let stretches = by_tier(cover);
        let mut tables = tables_of(&stretches);
        // Usually one tier follows the other. In this order, their rollups need no sorting.
        tables.sort_by_key(|(_, ranges)| ranges.first().map(|range| range.start_ms));
        let range = match (cover.first(), cover.last()) {
            (Some(first), Some(last)) => TimeRange::new(first.range.start_ms, last.range.end_ms),
            _ => TimeRange::new(0, -1),
        };
        let wanted = Wanted { tenant, matcher_sets: &[matchers], tables: &tables };
        let groups = self.shared.row_groups(&self.archived, wanted).await?;
        let filter = self.delete_filter(tenant, matchers, range);
        // Deletes apply to single rollups. Joined floats would also lose their order among a series' histograms.
        let may_join =
            filter.is_empty() && groups.iter().all(|it| matches!(it.kind, TableKind::Numbers(_)));
        Ok(RolledSearch {
            search: SeriesSearch::new(&self.shared, matchers, groups, filter, range),
            snapshot: self.clone(),
            tenant: tenant.clone(),
            stretches: cover.to_vec(),
            cover: Arc::new(stretches),
            may_join,
        })
    }
}

impl RolledSearch {
    /// As [`SeriesSearch::select`].
    ///
    /// # Errors
    /// When a file cannot be read, or `limit` is exceeded.
    #[chassis::boxed]
    pub async fn select(
        &self,
        series: &SeriesRange,
        limit: Option<Arc<dyn SelectionLimit>>,
    ) -> Result<RolledSelection, Failure> {
        self.select_in(SearchScope { series, bytes_max: None, limit }).await
    }

    /// As [`SeriesSearch::select_up_to`].
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn select_up_to(
        &self,
        bytes_max: usize,
        limit: Arc<dyn SelectionLimit>,
    ) -> Result<Selected<RolledSelection>, Failure> {
        let scope = SearchScope {
            series: SeriesRange::ALL,
            bytes_max: Some(bytes_max),
            limit: Some(limit),
        };
        let series = self.select_in(scope).await?;
        Ok(Selected::new(series.subset(), series))
    }

    async fn select_in(&self, scope: SearchScope<'_>) -> Result<RolledSelection, Failure> {
        let series = scope.series;
        let (mut found, mut groups) = self.search.find(scope).await?;
        let mut edges = None;
        if found.has_deletes() {
            let search = EdgeSearch {
                tenant: &self.tenant,
                matchers: &self.search.matchers,
                cover: &self.stretches,
                series,
            };
            let selected = Box::pin(self.snapshot.select_edges(search, found, &mut groups)).await?;
            found = selected.0;
            edges = Some(Arc::new(selected.1));
        }
        Ok(RolledSelection {
            rows: self.search.finish(found, groups).await?,
            cover: Arc::clone(&self.cover),
            needed: RollupNumber::ALL.into(),
            coarsest_joined: Tier::Raw,
            may_join: self.may_join,
            edges,
        })
    }
}
