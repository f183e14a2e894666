//! What the routes for series, labels, metadata and exemplars share: the stores that a request reads, and its warnings.

use std::sync::Arc;

use cluster::client::IngesterReader;
use model::{Failure, Tenants, TimeRange};
use promql::account::Account;

use super::QueryApi;
use super::consistency::ReadSettings;
use crate::encode::put_list_body;
use crate::federation::global::SourceView;
use crate::federation::global::lists::GlobalIndex;
use crate::federation::tenants::FederatedIndex;
use crate::query::limiter::QueryLimiter;

/// The reads of one admitted request.
pub(super) struct ListReads<'a> {
    settings: &'a ReadSettings,
    client: &'a dyn IngesterReader,
    view: Option<Arc<SourceView>>,
    account: Account,
    archive_end_warning: Option<String>,
}

impl<'a> ListReads<'a> {
    pub(super) fn new(
        api: &'a QueryApi,
        settings: &'a ReadSettings,
        limiter: &Arc<QueryLimiter>,
    ) -> Self {
        let view = api.engine.view(&settings.sources);
        Self {
            settings,
            client: settings.client(api),
            view,
            account: limiter.account(),
            archive_end_warning: None,
        }
    }

    /// For a list of series or labels in `range`, which may have to wait for the archive.
    pub(super) async fn with_archive(
        api: &'a QueryApi,
        settings: &'a ReadSettings,
        limiter: &Arc<QueryLimiter>,
        range: TimeRange,
    ) -> Result<Self, Failure> {
        let mut reads = Self::new(api, settings, limiter);
        api.engine.enter_archive_from(range.start_ms, limiter).await?;
        reads.archive_end_warning =
            api.engine.archive_client().archive_end_warning(range.end_ms).await?;
        Ok(reads)
    }

    pub(super) fn index<'b>(&'b self, tenants: &'b Tenants) -> FederatedIndex<'b> {
        let stores =
            GlobalIndex { client: self.client, view: self.view.as_deref(), account: &self.account };
        FederatedIndex { stores, tenants }
    }

    /// Writes a response whose data `put` writes, with the warnings of the route and of the reads.
    pub(super) fn put_body(
        &self,
        out: &mut Vec<u8>,
        of_route: &[&str],
        put: impl FnOnce(&mut Vec<u8>),
    ) {
        let mut of_reads = self.settings.warnings();
        of_reads.extend(self.view.iter().flat_map(|view| view.warnings()));
        of_reads.extend(self.archive_end_warning.clone());
        let warnings: Vec<&str> =
            of_route.iter().copied().chain(of_reads.iter().map(String::as_str)).collect();
        let infos = self.view.as_ref().map(|view| view.infos()).unwrap_or_default();
        put_list_body(out, &warnings, &infos, put);
    }
}
