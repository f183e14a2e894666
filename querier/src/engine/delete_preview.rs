//! The preview of a delete: its effective range, and what it would remove.

use model::{Failure, Matcher, TenantId, Tenants, TimeRange, TimestampMs};
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::QueryEngine;
use crate::storage::archive::DeleteCounts;

/// Serializes to the response of a dry run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DeletePreview {
    tenant: TenantId,
    requested: TimeRange,
    /// As [`QueryEngine::widened_delete`].
    pub(crate) widened: TimeRange,
    counts: DeleteCounts,
}

impl QueryEngine {
    /// `range`, extended to whole windows where it cuts a rollup whose finer data has expired. Query limits do not apply.
    ///
    /// # Errors
    /// When the archive cannot be read.
    pub(crate) async fn widened_delete(
        &self,
        tenant: &TenantId,
        selectors: &[Vec<Matcher>],
        range: TimeRange,
    ) -> Result<TimeRange, Failure> {
        Box::pin(self.shared.cache.origin().widened_delete(tenant, selectors, range)).await
    }

    /// Counts what the widened delete would remove, within the limits of a query.
    ///
    /// # Errors
    /// Those of a query.
    pub(crate) async fn preview_delete(
        &self,
        tenant: &TenantId,
        selectors: &[Vec<Matcher>],
        requested: TimeRange,
    ) -> Result<DeletePreview, Failure> {
        let (tenants, client) = (Tenants::from(tenant.clone()), self.shared.cache.origin());
        let preview = self.as_query(&tenants, |limiter| async move {
            self.enter_archive_from(requested.start_ms, &limiter).await?;
            let widened = self.widened_delete(tenant, selectors, requested).await?;
            let counts =
                Box::pin(client.count_delete(tenant, selectors, widened, limiter.account()))
                    .await?;
            Ok(DeletePreview { tenant: tenant.clone(), requested, widened, counts })
        });
        preview.await
    }
}

impl Serialize for DeletePreview {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let DeleteCounts { series, ingester_series, ingester_samples, tiers } = &self.counts;
        let tiers = tiers.iter().map(|(tier, found)| {
            (tier.name().to_owned(), json!({"series": found.series, "days": found.days}))
        });
        let preview = json!({
            "tenant": self.tenant.as_str(),
            "range": range_json(self.widened),
            "requestedRange": range_json(self.requested),
            "series": series,
            "ingesters": {"series": ingester_series, "samples": ingester_samples},
            "tiers": tiers.collect::<Map<_, _>>(),
        });
        preview.serialize(serializer)
    }
}

/// An unbounded end is `null`.
pub(crate) fn range_json(TimeRange { start_ms, end_ms }: TimeRange) -> Value {
    let bound = |t: TimestampMs| (t != TimestampMs::MIN && t != TimestampMs::MAX).then_some(t);
    json!({"startMs": bound(start_ms), "endMs": bound(end_ms)})
}
