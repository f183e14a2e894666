//! `GET /api/v1/status/archive/timeline`: which days each tier has of a tenant, and how long it keeps them.

use std::sync::Arc;
use std::time::Duration;

use archive::select::{DaySpan, TierTimeline};
use axum::extract::Request;
use axum::routing::get;
use chassis::access::Right;
use chassis::{Routes, status, tenant};
use model::{Day, Failure, TenantId, Tier};
use serde::Serialize;

use crate::storage::archive::Archive;

/// How long a tier keeps the samples of a tenant.
type TierRetention = dyn Fn(&TenantId, Tier) -> Duration + Send + Sync;

#[derive(Debug, Serialize)]
struct ShownTimeline {
    tiers: Vec<ShownTier>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownTier {
    resolution: &'static str,
    retention_seconds: u64,
    files: u64,
    bytes: u64,
    rows: u64,
    spans: Vec<ShownSpan>,
}

/// From one midnight to another, in seconds.
#[derive(Debug, Serialize)]
struct ShownSpan {
    start: i64,
    end: i64,
    files: u64,
    bytes: u64,
}

/// The route. It answers from what queries have read of the archive's tables.
pub(crate) fn router(
    archive: Archive,
    retention: Arc<TierRetention>,
    tenancy_enabled: bool,
) -> Routes {
    let show = async move |request: Request| match tenant::of(&request, tenancy_enabled) {
        Ok(tenant) => status::api(timeline(&archive, &tenant, &*retention).await),
        Err(failure) => status::api_error(&failure),
    };
    Routes::new().route("/api/v1/status/archive/timeline", Right::Read, get(show))
}

async fn timeline(
    archive: &Archive,
    tenant: &TenantId,
    retention: &TierRetention,
) -> Result<ShownTimeline, Failure> {
    let shown = |TierTimeline { tier, rows, spans }| ShownTier {
        resolution: tier.name(),
        retention_seconds: retention(tenant, tier).as_secs(),
        files: spans.iter().map(|span| span.files).sum(),
        bytes: spans.iter().map(|span| span.bytes).sum(),
        rows,
        spans: spans.into_iter().map(ShownSpan::from).collect(),
    };
    let tiers = archive.timeline(tenant).await?;
    Ok(ShownTimeline { tiers: tiers.into_iter().map(shown).collect() })
}

impl From<DaySpan> for ShownSpan {
    fn from(DaySpan { first, last, files, bytes }: DaySpan) -> Self {
        let end_of = |day: Day| day.end_ms() / 1000;
        Self { start: end_of(first.previous()), end: end_of(last), files, bytes }
    }
}
