//! Rules, alerts or targets of one tenant, from this cluster and its sources.

use axum::body::Body;
use futures::StreamExt;
use futures::future::{try_join, try_join_all};
use model::{Failure, Labels, TenantId, TimeRange, TimestampMs};
use promql::account::Account;
use sources::{
    Inventory, InventoryOrigin, InventoryQuery, InventoryReader, InventoryRequest, MergedInventory,
    SourceApi, SourceError, SourceSelection,
};

use super::{Member, SourceView};

/// The lists of the stores in `view`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GlobalInventory<'a> {
    pub(crate) view: &'a SourceView,
    pub(crate) query: &'a InventoryQuery,
    pub(crate) account: &'a Account,
}

impl GlobalInventory<'_> {
    /// The `data` of the response, and the warnings in `local`, which is this cluster's own response.
    ///
    /// # Errors
    /// When a required store fails, or the request exceeds a limit.
    pub(crate) async fn list(
        self,
        tenant: &TenantId,
        now_ms: TimestampMs,
        local: Option<Body>,
    ) -> Result<(Vec<u8>, Vec<String>), Failure> {
        // These lists describe the present, so a source that has only history is not read.
        let now = TimeRange::new(now_ms, now_ms);
        let mut members = self.view.members(tenant, self.query.selectors(), now).await;
        members.retain(|member| member.source.as_ref().is_none_or(|it| it.stock.is_none()));
        let mut reads = vec![];
        for member in &members {
            reads.push(self.read_source(member, &members));
        }
        let (mut local, lists) = try_join(self.read_local(local), try_join_all(reads)).await?;
        let (mut merged, mut warnings) = (MergedInventory::new(self.query, self.account), vec![]);
        for (member, mut lists) in members.iter().zip(lists) {
            if let Some(mut list) = local.take_if(|_| member.source.is_none()) {
                warnings.append(&mut list.warnings);
                lists.push(list);
            }
            let origin = InventoryOrigin {
                source: member.source.as_deref(),
                add_labels: |stored: &Labels| member.labels.apply(stored, &mut vec![]),
                replica_labels: &member.replica_labels,
            };
            let name = origin.source.map_or("local", |source| source.name.as_str());
            for list in lists {
                merged.add(list, &origin).map_err(|error| error.into_failure(name))?;
            }
        }
        Ok((merged.to_json()?, warnings))
    }

    async fn read_local(self, body: Option<Body>) -> Result<Option<Inventory>, Failure> {
        let Some(body) = body else { return Ok(None) };
        let Self { query, account, .. } = self;
        let failure = |error: SourceError| error.into_failure("local");
        let mut reader = InventoryReader::new(InventoryRequest { query, source: None, account });
        let mut pieces = body.into_data_stream();
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(SourceError::invalid);
            piece.and_then(|piece| reader.push(&piece)).map_err(failure)?;
        }
        reader.finish().map(Some).map_err(failure)
    }

    /// One list for each store that has responded; none for this cluster.
    async fn read_source(
        self,
        member: &Member,
        members: &[Member],
    ) -> Result<Vec<Inventory>, Failure> {
        let Self { view, query, account } = self;
        let Some(source) = member.source.as_deref() else { return Ok(vec![]) };
        let request = InventoryRequest { query, source: Some(source), account };
        let is_targets = matches!(query, InventoryQuery::Targets { .. });
        let api = if is_targets { SourceApi::Targets } else { SourceApi::Rules };
        let Some(selectors) = member.matcher_sets(query.selectors()) else { return Ok(vec![]) };
        let selection = SourceSelection { selectors: &selectors, ..SourceSelection::all(api) };
        let call =
            view.call(member, members, selection, |endpoint| endpoint.fetch_inventory(request));
        let mut lists = vec![];
        for (_, mut list) in view.read(member, members, Box::pin(call)).await?.unwrap_or_default() {
            view.warn(member, std::mem::take(&mut list.warnings))?;
            lists.push(list);
        }
        Ok(lists)
    }
}
