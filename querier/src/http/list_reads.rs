//! What the routes for series, labels, metadata and exemplars share: the stores that a request reads, and its warnings.

use std::sync::Arc;

use cluster::client::IngesterReader;
use model::Tenants;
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
}

impl<'a> ListReads<'a> {
    pub(super) fn new(
        api: &'a QueryApi,
        settings: &'a ReadSettings,
        limiter: &Arc<QueryLimiter>,
    ) -> Self {
        let view = api.engine.view(&settings.sources);
        Self { settings, client: settings.client(api), view, account: limiter.account() }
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
        let warnings: Vec<&str> =
            of_route.iter().copied().chain(of_reads.iter().map(String::as_str)).collect();
        let infos = self.view.as_ref().map(|view| view.infos()).unwrap_or_default();
        put_list_body(out, &warnings, &infos, put);
    }
}
